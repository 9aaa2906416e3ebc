//! Streams that break, stall, or are slow.

use std::fs;

use proptest::prelude::*;

use super::*;
use crate::storage::content::MemoryContent;
use crate::tasks;

/// A source with a single stream.
struct OnlyOnce(Publishers, bool);

impl Sources for OnlyOnce {
    type Stream = Duplex;

    async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
        if std::mem::replace(&mut self.1, true) {
            return Err(NoMoreSources { why: "there was one".into() });
        }
        self.0.open().await
    }
}

#[test]
fn a_cancelled_download_keeps_its_data() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(20_000_000)));
        let target = Target::new(&*content);
        let shelf = Shelf::of([content.clone() as Arc<dyn Content>]);
        let cancel = CancellationToken::new();
        let mut fetcher = Fetcher::new(Publishers::new(&net, [shelf]), options(&net));
        let error = fetcher.fetch(target.part.clone(), &cancel, &mut |_| cancel.cancel()).await.unwrap_err();
        assert!(matches!(error, FetchError::Cancelled));
        let Target { dir, part } = target;
        drop(fetcher);
        // The last write may still be in progress. Its end releases the lock.
        while Arc::strong_count(&part) > 1 {
            tokio::task::yield_now().await;
        }
        drop(part);
        let part = Target::open(&dir, &*content);
        assert!(part.is_resumed());
        assert!(part.present() < 20_000_000);
    });
}

#[test]
fn a_download_fails_if_publishers_stay_silent() {
    neblo_testing::run(async |net| {
        struct Silent(Vec<tokio::io::DuplexStream>);
        impl Sources for Silent {
            type Stream = Duplex;
            async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
                let (here, there) = tokio::io::duplex(1024);
                self.0.push(there);
                Ok(here.compat())
            }
        }
        let content = MemoryContent::new(data(50_000));
        let target = Target::new(&content);
        let quick =
            FetchOptions { idle: Duration::from_millis(5), no_progress: Duration::from_millis(30), ..options(&net) };
        let error = Fetcher::new(Silent(vec![]), quick)
            .fetch(target.part.clone(), &CancellationToken::new(), &mut |_| {})
            .await
            .unwrap_err();
        assert!(matches!(error, FetchError::Stalled { last: Some(StreamEnd::Idle(_)), .. }), "{error}");
    });
}

#[test]
fn a_download_does_not_fail_while_it_waits_for_its_turn() {
    neblo_testing::run(async |net| {
        const NO_PROGRESS: Duration = Duration::from_secs(1);
        /// It gives up its first turn.
        struct Busy {
            publishers: Publishers,
            turns: u32,
        }
        impl Sources for Busy {
            type Stream = Duplex;
            async fn wait_for_turn(&mut self) {
                self.publishers.clock.sleep(NO_PROGRESS + Duration::from_millis(100)).await;
                self.turns += 1;
            }
            fn has_turn(&self) -> bool {
                self.turns > 1
            }
            async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
                if !self.has_turn() {
                    return Err(NoMoreSources { why: "its publishers are away".into() });
                }
                self.publishers.open().await
            }
        }
        let content = Arc::new(MemoryContent::new(data(50_000)));
        let target = Target::new(&*content);
        let busy = Busy { publishers: Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]), turns: 0 };
        let mut fetcher = Fetcher::new(busy, FetchOptions { no_progress: NO_PROGRESS, ..options(&net) });
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
    });
}

#[test]
fn a_complete_download_ends_even_if_nobody_reads_its_last_requests() {
    neblo_testing::run(async |net| {
        /// Answers each window of a file once. Then it reads nothing more.
        struct Deaf(Arc<MemoryContent>);
        impl Sources for Deaf {
            type Stream = Duplex;
            async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
                // It holds less than one request.
                let (here, there) = tokio::io::duplex(32);
                let content = self.0.clone();
                tasks::spawn(async move {
                    let (mut stream, mut sent) = (there.compat(), 0);
                    while sent < content.len() {
                        let Ok(Some(wire::Request::Window(window))) = wire::read(&mut stream).await else { return };
                        let mut slice = Vec::new();
                        content.encode(window.start..window.end, &mut slice).unwrap();
                        wire::write(&mut stream, &wire::Response::Slice(slice.len() as u32)).await.unwrap();
                        futures::AsyncWriteExt::write_all(&mut stream, &slice).await.unwrap();
                        sent = window.end;
                    }
                    std::future::pending::<()>().await;
                });
                Ok(here.compat())
            }
        }
        let content = Arc::new(MemoryContent::new(data(1_060_000)));
        let target = Target::new(&*content);
        let quick = FetchOptions { idle: Duration::from_millis(500), ..options(&net) };
        let mut fetcher = Fetcher::new(Deaf(content), quick).with_padding(true);
        let fetched = net.clock().timeout(Duration::from_secs(20), fetch(&mut fetcher, target.part.clone())).await;
        fetched.expect("it does not wait for the padding").unwrap();
        target.part.finish(false).unwrap();
    });
}

#[test]
fn a_low_upload_limit_breaks_no_stream() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(100_000)));
        let target = Target::new(&*content);
        let mut publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        // The transfer takes more than two seconds, but never pauses that long.
        publishers.rate = Some(40_000);
        let quick =
            FetchOptions { idle: Duration::from_secs(1), longest_idle: Duration::from_secs(1), ..options(&net) };
        let mut fetcher = Fetcher::new(publishers, quick);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        target.part.finish(false).unwrap();
        assert_eq!(fetcher.finish().await.ends, [""; 0]);
    });
}

#[test]
fn a_stream_whose_handshake_was_slow_may_pause_for_longer() {
    neblo_testing::run(async |net| {
        for (handshake_time, is_replaced) in [(Duration::ZERO, true), (Duration::from_secs(5), false)] {
            let content = Arc::new(MemoryContent::new(data(60_000)));
            let target = Target::new(&*content);
            let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
            let publishers = Publishers { rate: Some(4_000), handshake_time, ..publishers };
            let impatient = FetchOptions { idle: Duration::from_millis(10), ..options(&net) };
            let mut fetcher = Fetcher::new(publishers, impatient);
            fetch(&mut fetcher, target.part.clone()).await.unwrap();
            assert_eq!(!fetcher.finish().await.ends.is_empty(), is_replaced);
        }
    });
}

#[test]
fn a_publisher_stops_sending_when_the_requester_leaves() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(2 << 20)));
        let (here, there) = tokio::io::duplex(1024);
        let capped = ServeOptions { upload: limit(&net, Some(16 * 1024)), ..ServeOptions::default() };
        let serving = serve(there.compat(), Shelf::of([content.clone() as Arc<dyn Content>]), capped);
        let leaves = async {
            let mut stream = here.compat();
            let window = wire::Window {
                root: content.root(),
                len: content.len(),
                start: 0,
                end: content.len(),
                attributes: false,
                packed: false,
            };
            wire::write(&mut stream, &wire::Request::Window(window)).await.unwrap();
            wire::read::<_, wire::Response>(&mut stream).await.unwrap();
        };
        // At this rate the whole window takes two minutes, and its first 256 KiB take 16 s.
        let both = async { tokio::join!(serving, leaves) };
        let (served, ()) = net.clock().timeout(Duration::from_secs(8), both).await.expect("it ends with its requester");
        served.unwrap_err();
    });
}

#[test]
fn a_requester_that_leaves_or_talks_nonsense_ends_its_stream_alone() {
    neblo_testing::run(async |_| {
        use futures::io::AsyncWriteExt;
        for (said, gone) in [(&b""[..], true), (b"\0\0\0\x04evil", false), (b"\xff\xff\xff\xff", false)] {
            let (mut here, there) = tokio::io::duplex(1024);
            let task = tasks::spawn(serve(there.compat(), Shelf::of([]), ServeOptions::default()));
            let mut stream = (&mut here).compat();
            stream.write_all(said).await.unwrap();
            drop(here);
            let error = task.await.unwrap().unwrap_err();
            assert_eq!(matches!(error, ServeError::Gone), gone, "{error}");
        }
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_download_continues_wherever_its_stream_breaks(
        len in 1usize..3_000_000,
        cuts in prop::collection::vec(0usize..1_500_000, 1..6),
        restart: bool,
    ) {
        neblo_testing::run(async |net| {
            let bytes = data(len);
            let content = Arc::new(MemoryContent::new(bytes.clone()));
            let mut target = Target::new(&*content);
            let shelf = Shelf::of([content.clone() as Arc<dyn Content>]);
            if restart {
                // The publisher disconnects after the first cut, and the program ends.
                let mut lost = Publishers::new(&net, [shelf.clone()]);
                lost.cuts.push_back(cuts[0]);
                let mut fetcher = Fetcher::new(OnlyOnce(lost, false), options(&net));
                let _ = fetcher.fetch(target.part.clone(), &CancellationToken::new(), &mut |_| {}).await;
                let present = target.part.present();
                drop(target.part);
                target.part = Target::open(&target.dir, &*content);
                prop_assert_eq!(target.part.present(), present);
            }
            let mut publishers = Publishers::new(&net, [shelf]);
            publishers.cuts = cuts.into();
            let mut fetcher = Fetcher::new(publishers, options(&net));
            fetch(&mut fetcher, target.part.clone()).await.unwrap();
            target.part.finish(false).unwrap();
            prop_assert_eq!(fs::read(target.out()).unwrap(), bytes);
            Ok(())
        })?;
    }
}
