//! Publishers that lie, refuse or lose their content, and faults that are not theirs.

use std::{
    fs,
    ops::{ControlFlow, Range},
};

use futures::future::{BoxFuture, FutureExt};

use super::*;
use crate::storage::content::{
    MemoryContent, MemoryTarget, OrderedTarget, Outboards, PartError, SourceFile, hash_file,
};
use crate::streams::transfer::wire::{self, Response};
use crate::tasks;

/// A publisher that flips a bit in every slice.
struct Liar(MemoryContent);

impl Content for Liar {
    fn root(&self) -> Root {
        self.0.root()
    }
    fn len(&self) -> u64 {
        self.0.len()
    }
    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        self.0.encode(range, out)?;
        if let Some(last) = out.last_mut() {
            *last ^= 1;
        }
        Ok(())
    }
}

#[test]
fn a_download_switches_to_another_publisher_after_wrong_data() {
    neblo_testing::run(async |net| {
        let bytes = data(3_000_000);
        let content = Arc::new(MemoryContent::new(bytes.clone()));
        let target = Target::new(&*content);
        let liar = Shelf::of([Arc::new(Liar(MemoryContent::new(bytes.clone()))) as Arc<dyn Content>]);
        let publishers = Publishers::new(&net, [liar.clone(), liar, Shelf::of([content as Arc<dyn Content>])]);
        let mut fetcher = Fetcher::new(publishers, options(&net));
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        target.part.finish(false).unwrap();
        assert_eq!(fs::read(target.out()).unwrap(), bytes);
        let ends = fetcher.finish().await.ends;
        assert_eq!(ends.len(), 2);
        assert!(ends.iter().all(|end| end.contains("wrong data")), "{ends:?}");
    });
}

#[test]
fn wrong_data_is_not_kept_and_fails_the_download() {
    neblo_testing::run(async |net| {
        let content = MemoryContent::new(data(100_000));
        let target = Target::new(&content);
        let liar = Shelf::of([Arc::new(Liar(content)) as Arc<dyn Content>]);
        let mut fetcher = Fetcher::new(Publishers::new(&net, [liar]), options(&net));
        let error = fetch(&mut fetcher, target.part.clone()).await.unwrap_err();
        assert!(error.is_integrity(), "{error}");
        assert_eq!(target.part.present(), 0);
        let on_disk = fs::read(target.part.part_path()).unwrap();
        assert!(on_disk.iter().all(|b| *b == 0));
    });
}

#[test]
fn a_publisher_notices_that_its_file_has_changed() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("source");
        let bytes = data(6_000_000);
        fs::write(&path, &bytes).unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        let hashed = hash_file(&path, &outboards, &mut |_| ControlFlow::Continue(())).unwrap();
        let outboard = outboards.path(&hashed.root);
        let source = SourceFile::open(&path, &hashed.root, hashed.fingerprint, &outboard).unwrap();
        let target = Target::new(&source);
        let shelf = Shelf::of([Arc::new(source) as Arc<dyn Content>]);
        let mut fetcher = Fetcher::new(Publishers::new(&net, [shelf.clone()]), options(&net));
        let mut windows = 0;
        let error = fetcher
            .fetch(target.part.clone(), &CancellationToken::new(), &mut |_| {
                windows += 1;
                if windows == 1 {
                    fs::write(&path, b"something else").unwrap();
                }
            })
            .await
            .unwrap_err();
        assert!(error.to_string().contains("has changed or is gone"), "{error}");
        assert!(shelf.failures.lock().unwrap()[0].contains("has changed since it was published"));

        // Earlier data is valid, and another publisher completes it.
        let present = target.part.present();
        assert!(present > 0 && present < 6_000_000);
        let content = Arc::new(MemoryContent::new(bytes.clone()));
        let others = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        let mut fetcher = Fetcher::new(others, options(&net));
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        target.part.finish(false).unwrap();
        assert_eq!(fs::read(target.out()).unwrap(), bytes);
        let served = fetcher.finish().await.tasks.pop().unwrap().await.unwrap().unwrap();
        assert_eq!(served.bytes, 6_000_000 - present);
    });
}

/// A publisher whose file has changed in one place.
struct Edited(MemoryContent);

impl Content for Edited {
    fn root(&self) -> Root {
        self.0.root()
    }
    fn len(&self) -> u64 {
        self.0.len()
    }
    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        if range.contains(&1_000_000) {
            return Err(ContentError::SourceChanged { path: "a".into(), what: "its content is different" });
        }
        self.0.encode(range, out)
    }
}

#[test]
fn an_edited_file_ends_a_stream_in_order_unless_another_publisher_has_it() {
    neblo_testing::run(async |net| {
        let bytes = data(3_000_000);
        let content = Arc::new(MemoryContent::new(bytes.clone()));
        let edited = || Shelf::of([Arc::new(Edited(MemoryContent::new(bytes.clone()))) as Arc<dyn Content>]);
        let open = || {
            let (sender, reader) = mpsc::channel(99);
            (Arc::new(OrderedTarget::new(content.root(), content.len(), sender).unwrap()), reader)
        };
        let (target, _reader) = open();
        let mut fetcher = Fetcher::new(Publishers::new(&net, [edited()]), options(&net));
        let error = fetch(&mut fetcher, target.clone()).await.unwrap_err();
        assert!(error.to_string().contains("has changed or is gone"), "{error}");
        assert!((1..=1_000_000).contains(&target.present()), "{}", target.present());

        let (target, mut reader) = open();
        let whole = Shelf::of([content.clone() as Arc<dyn Content>]);
        let mut fetcher = Fetcher::new(Publishers::new(&net, [edited(), whole]), options(&net));
        fetch(&mut fetcher, target).await.unwrap();
        let mut received = Vec::new();
        while let Ok(window) = reader.try_recv() {
            received.extend(window);
        }
        assert!(received == bytes, "the bytes differ");
    });
}

#[test]
fn refusals_say_why() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(50_000)));
        let ask = async |root: Root, len: u64| {
            let dir = tempfile::tempdir().unwrap();
            let part = PartFile::open(&dir.path().join("x"), root, len, false).unwrap();
            let shelf = Shelf::of([content.clone() as Arc<dyn Content>]);
            let mut fetcher = Fetcher::new(Publishers::new(&net, [shelf]), options(&net));
            fetch(&mut fetcher, Arc::new(part)).await.unwrap_err().to_string()
        };
        let other = ask([7; 32], 50_000).await;
        assert!(other.contains("stopped sharing"), "{other}");
        let longer = ask(content.root(), 50_001).await;
        assert!(longer.contains("another length"), "{longer}");
    });
}

/// Content that its publisher takes back while it is fetched.
struct TakenBack {
    content: Arc<dyn Content>,
    is_over: CancellationToken,
}

impl Catalogue for TakenBack {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        (self.content.root() == *root).then(|| Ok(self.content.clone()))
    }

    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        self.is_over.cancelled().map(|()| Status::NotOffered).boxed()
    }
}

/// A source of one stream.
struct OneStream(Option<Duplex>);

impl Sources for OneStream {
    type Stream = Duplex;

    async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
        self.0.take().ok_or_else(|| NoMoreSources { why: "it ended".into() })
    }
}

#[test]
fn nothing_more_goes_out_once_a_publication_has_ended() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(30_000_000)));
        // The end comes within a slice, between two, and before the first.
        for (rate, stop_at) in [(Some(2_000_000), 1), (Some(2_000_000), 1_000_000), (None, 1), (None, 0)] {
            let is_over = CancellationToken::new();
            let (here, there) = tokio::io::duplex(1_000);
            let catalogue = Arc::new(TakenBack { content: content.clone(), is_over: is_over.clone() });
            let options = ServeOptions { upload: limit(&net, rate), ..ServeOptions::default() };
            let serving = tasks::spawn(serve(there.compat(), catalogue, options));
            if stop_at == 0 {
                is_over.cancel();
            }
            let mut fetcher = Fetcher::new(OneStream(Some(here.compat())), super::options(&net));
            let (sender, mut arrived) = mpsc::channel(99);
            let target = Arc::new(OrderedTarget::new(content.root(), content.len(), sender).unwrap());
            let reading = async { while arrived.recv().await.is_some() {} };
            let mut present = 0;
            let mut progress = |report: Progress| {
                present = report.present;
                if present >= stop_at {
                    is_over.cancel();
                }
            };
            let never = CancellationToken::new();
            let fetching = async { fetcher.fetch(target, &never, &mut progress).await.unwrap_err() };
            let both = futures::future::join(fetching, reading);
            let (error, ()) = net.clock().timeout(Duration::from_secs(20), both).await.expect("it ends soon");
            assert!(error.to_string().contains("stopped sharing it"), "{rate:?}, {stop_at}: {error}");
            assert!(present < 10_000_000, "{rate:?}, {stop_at}: {present}");
            assert!(matches!(serving.await.unwrap(), Err(ServeError::Stopped)));
        }
    });
}

#[test]
fn a_requester_on_a_full_path_still_learns_that_the_publication_has_ended() {
    neblo_testing::run(async |net| {
        let is_over = CancellationToken::new();
        is_over.cancel();
        let (here, there) = tokio::io::duplex(1);
        let catalogue = Arc::new(TakenBack { content: Arc::new(MemoryContent::new(data(1))), is_over });
        let options = ServeOptions { upload: limit(&net, None), ..ServeOptions::default() };
        let _serving = tasks::spawn(serve(there.compat(), catalogue, options));
        net.advance(Duration::from_secs(60)).await;
        let response = wire::read(&mut here.compat()).await.unwrap();
        assert!(matches!(response, Some(Response::Refused(Status::NotOffered))));
    });
}

#[test]
fn refused_files_are_left_out_and_the_others_arrive() {
    neblo_testing::run(async |net| {
        let contents: Vec<_> = (0..300).map(|i| Arc::new(MemoryContent::new(data(i * 100 + 1)))).collect();
        let refused = [0, 7, 299];
        let offered = contents.iter().enumerate().filter(|(place, _)| !refused.contains(place));
        let shelf = Shelf::of(offered.map(|(_, content)| content.clone() as Arc<dyn Content>));
        let mut publishers = Publishers::new(&net, [shelf]);
        // Refused content is requested only once, even if the stream breaks.
        publishers.cuts = [1_000_000, usize::MAX].into();
        let mut fetcher = Fetcher::new(publishers, options(&net));
        let targets: Vec<_> = contents
            .iter()
            .map(|content| Arc::new(MemoryTarget::new(content.root(), content.len(), 1 << 20).unwrap()))
            .collect();
        let left_out = fetch_files(&mut fetcher, targets.clone()).await;
        assert_eq!(left_out, refused.map(|place| (place, Status::NotOffered)));
        for (place, target) in targets.iter().enumerate() {
            assert_eq!(target.take().is_some(), !refused.contains(&place), "{place}");
        }
        assert_eq!(fetcher.finish().await.tasks.len(), 2);
    });
}

#[test]
fn a_full_disk_or_lost_folder_is_not_blamed_on_the_publisher() {
    neblo_testing::run(async |net| {
        struct Full(MemoryContent);
        impl Sink for Full {
            fn root(&self) -> Root {
                self.0.root()
            }
            fn len(&self) -> u64 {
                self.0.len()
            }
            fn missing(&self) -> Vec<Range<u64>> {
                std::iter::once(0..self.0.len()).collect()
            }
            fn present(&self) -> u64 {
                0
            }
            fn write_slice(&self, _: Range<u64>, _: &[u8]) -> Result<(), PartError> {
                Err(PartError::DiskFull { part: "x.neblo-part".into(), what: "no space".into() })
            }
            fn save(&self) -> Result<(), PartError> {
                Ok(())
            }
        }
        let content = Arc::new(MemoryContent::new(data(1_060_000)));
        let shelf = Shelf::of([content.clone() as Arc<dyn Content>]);
        let mut fetcher = Fetcher::new(Publishers::new(&net, [shelf]), options(&net)).with_padding(true);
        let full = Arc::new(Full(MemoryContent::new(data(1_060_000))));
        let error = fetch(&mut fetcher, full).await.unwrap_err();
        assert!(matches!(error, FetchError::Part(PartError::DiskFull { .. })));
        assert!(error.to_string().contains("disk is full"));
        // The next stream does not wait for the padding of the last one.
        let target = Target::new(&*content);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        assert!(fetcher.finish().await.ends.is_empty());
    });
}
