//! Padding: downloads of similar length send the same number of records.

use std::{ops::Range, sync::atomic::AtomicBool};

use super::*;
use crate::storage::content::{MemoryContent, MemoryTarget};
use crate::streams::transfer::padding::RECORD;

/// Fetches `lens` as one download. Returns the number of records that its streams need.
async fn count_records(net: &Testnet, lens: &[usize], rate: Option<u64>) -> u64 {
    let contents: Vec<_> = lens.iter().map(|len| Arc::new(MemoryContent::new(data(*len)))).collect();
    let shelf = Shelf::of(contents.iter().map(|content| content.clone() as Arc<dyn Content>));
    let publishers = Publishers::new(net, [shelf]);
    let sent = publishers.sent.clone();
    let limited = FetchOptions { download: limit(net, rate), ..options(net) };
    let mut fetcher = Fetcher::new(publishers, limited).with_padding(lens.len() == 1);
    for content in contents {
        let target = Arc::new(MemoryTarget::new(content.root(), content.len(), 1 << 24).unwrap());
        fetch(&mut fetcher, target.clone()).await.unwrap();
        assert_eq!(target.take().unwrap().len() as u64, content.len());
    }
    for task in fetcher.finish().await.tasks {
        task.await.unwrap().unwrap();
    }
    sent.load(Ordering::Relaxed).div_ceil(RECORD)
}

#[test]
fn files_within_one_step_send_equally_many_records() {
    neblo_testing::run(async |net| {
        for len in [985_000, 1_000_000, 1_015_808, 1_030_000] {
            assert_eq!(count_records(&net, &[len], None).await, 64, "{len}");
            assert_eq!(count_records(&net, &[len], Some(1 << 30)).await, 64, "{len}, with a rate limit");
        }
        assert_eq!(count_records(&net, &[1_060_000], None).await, 72);
        // The files of a folder are one download.
        assert_eq!(count_records(&net, &[400_000, 5_000, 600_000], None).await, 64);
        // Small downloads cost no padding.
        assert_eq!(count_records(&net, &[1_000], None).await, 1);
        assert_eq!(count_records(&net, &[200_000], None).await, 13);
    });
}

#[test]
fn a_stream_that_breaks_in_its_padding_is_no_error() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(1_060_000)));
        let target = Target::new(&*content);
        let mut publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        // With its hashes, the file takes less than this.
        publishers.cuts = [1_070_000].into();
        let mut fetcher = Fetcher::new(publishers, options(&net)).with_padding(true);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        target.part.finish(false).unwrap();
        assert_eq!(fetcher.finish().await.ends, [""; 0]);
    });
}

#[test]
fn refused_files_do_not_count_for_the_padding() {
    neblo_testing::run(async |net| {
        let contents = [400_000, 3_000_000, 600_000].map(|len| Arc::new(MemoryContent::new(data(len))));
        let offered = [&contents[0], &contents[2]].map(|content| content.clone() as Arc<dyn Content>);
        let publishers = Publishers::new(&net, [Shelf::of(offered)]);
        let sent = publishers.sent.clone();
        let mut fetcher = Fetcher::new(publishers, options(&net)).with_padding(false);
        let files =
            contents.map(|content| Arc::new(MemoryTarget::new(content.root(), content.len(), 1 << 24).unwrap()));
        let left_out = fetch_files(&mut fetcher, files).await;
        assert_eq!(left_out, [(1, Status::NotOffered)]);
        fetcher.finish().await.tasks.pop().unwrap().await.unwrap().unwrap();
        assert_eq!(sent.load(Ordering::Relaxed).div_ceil(RECORD), 64);
    });
}

#[test]
fn a_requester_rejects_too_much_padding() {
    neblo_testing::run(async |net| {
        /// Sends too much when it is asked for its start again.
        struct Swelling(MemoryContent, AtomicBool);
        impl Content for Swelling {
            fn root(&self) -> Root {
                self.0.root()
            }
            fn len(&self) -> u64 {
                self.0.len()
            }
            fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
                self.0.encode(range.clone(), out)?;
                if range.start == 0 && self.1.swap(true, Ordering::Relaxed) {
                    out.resize(3 << 20, 0);
                }
                Ok(())
            }
        }
        let content = Arc::new(Swelling(MemoryContent::new(data(1_060_000)), AtomicBool::new(false)));
        let target = Target::new(&*content);
        let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        let mut fetcher = Fetcher::new(publishers, options(&net)).with_padding(true);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        target.part.finish(false).unwrap();
        // The requester hangs up.
        assert!(fetcher.finish().await.tasks.pop().unwrap().await.unwrap().is_err());
    });
}

#[test]
fn zeros_do_not_cross_the_network() {
    neblo_testing::run(async |net| {
        let image = [data(400_000), vec![0; 8_000_000]].concat();
        let content = Arc::new(MemoryContent::new(image.clone()));
        let target = Target::new(&*content);
        let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        let sent = publishers.sent.clone();
        let mut fetcher = Fetcher::new(publishers, options(&net)).with_padding(true);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        assert!(std::fs::read(target.part.finish(false).unwrap()).unwrap() == image);
        for task in fetcher.finish().await.tasks {
            task.await.unwrap().unwrap();
        }
        // The padding still leads to a length that many downloads have.
        let records = sent.load(Ordering::Relaxed).div_ceil(RECORD);
        assert!(records <= 128 && records.is_multiple_of(8), "{records}");
    });
}

/// Both runs count, because a relay may have seen both.
#[test]
fn both_runs_of_a_download_make_one_length() {
    neblo_testing::run(async |net| {
        const EARLIER: u64 = 512 * 1024;
        let content = Arc::new(MemoryContent::new(data(1_000_000)));
        let target = Target::new(&*content);
        let mut slice = Vec::new();
        content.encode(0..EARLIER, &mut slice).unwrap();
        target.part.write_slice(0..EARLIER, &slice).unwrap();
        let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        let sent = publishers.sent.clone();
        let mut fetcher = Fetcher::new(publishers, options(&net)).with_padding(true);
        fetch(&mut fetcher, target.part.clone()).await.unwrap();
        for task in fetcher.finish().await.tasks {
            task.await.unwrap().unwrap();
        }
        // As many records as for the same file without a restart.
        assert_eq!((EARLIER + sent.load(Ordering::Relaxed)).div_ceil(RECORD), 64);
    });
}
