//! Padding of folders.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::io::DuplexStream;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use super::*;
use crate::{
    storage::content::{Content, ContentError, MemoryContent, MemoryTarget},
    streams::transfer::{
        Catalogue, FetchOptions, Fetcher, NoMoreSources, RateLimiter, ServeOptions, Sources, Status, serve,
        tests::fetch_files,
    },
    tasks,
};

/// Content that counts the bytes of its answers.
struct Counted {
    content: MemoryContent,
    sent: Arc<AtomicU64>,
}

impl Content for Counted {
    fn root(&self) -> Root {
        self.content.root()
    }

    fn len(&self) -> u64 {
        self.content.len()
    }

    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        self.content.encode(range, out)?;
        self.sent.fetch_add(out.len() as u64 + HEADER, Ordering::Relaxed);
        Ok(())
    }
}

struct Shelf(BTreeMap<Root, Arc<dyn Content>>);

impl Catalogue for Shelf {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        self.0.get(root).cloned().map(Ok)
    }
}

/// A publisher behind a stream that holds all padding while nobody reads.
struct Publisher {
    shelf: Arc<Shelf>,
    sent: Arc<AtomicU64>,
    streams: Arc<AtomicU64>,
}

impl Publisher {
    fn of(files: &[&Vec<u8>]) -> Self {
        let sent = Arc::<AtomicU64>::default();
        let offer = |bytes: &&Vec<u8>| {
            let content = Counted { content: MemoryContent::new(bytes.to_vec()), sent: sent.clone() };
            (content.root(), Arc::new(content) as Arc<dyn Content>)
        };
        let shelf = Arc::new(Shelf(files.iter().map(offer).collect()));
        Self { shelf, sent, streams: Arc::default() }
    }
}

impl Sources for Publisher {
    type Stream = Compat<DuplexStream>;

    async fn open(&mut self) -> Result<Self::Stream, NoMoreSources> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        let (here, there) = tokio::io::duplex(1 << 20);
        tasks::spawn(serve(there.compat(), self.shelf.clone(), ServeOptions::default()));
        Ok(here.compat())
    }
}

fn file(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i / 3 + i / 16_384) as u8).collect()
}

/// Fetches a folder. Returns the files that the publisher refused.
async fn fetch_folder(fetcher: &mut Fetcher<Publisher>, files: &[Vec<u8>]) -> Vec<(usize, Status)> {
    let target = |bytes: &Vec<u8>| {
        let content = MemoryContent::new(bytes.clone());
        Arc::new(MemoryTarget::new(content.root(), content.len(), 1 << 24).unwrap())
    };
    let targets: Vec<_> = files.iter().map(target).collect();
    let refused = fetch_files(fetcher, targets.clone()).await;
    for (place, (target, bytes)) in targets.iter().zip(files).enumerate() {
        let arrived = refused.iter().all(|(refused, _)| *refused != place).then(|| bytes.clone());
        assert!(target.take() == arrived, "file {place}");
    }
    refused
}

#[test]
fn a_folder_gets_its_padding_before_the_stream_pauses() {
    neblo_testing::run(async |net| {
        let files = [300_000, 5_000, 100_000, 1_060_000, 200_000].map(file);
        let publisher = Publisher::of(&files.iter().collect::<Vec<_>>());
        let (sent, streams) = (publisher.sent.clone(), publisher.streams.clone());
        let mut fetcher = Fetcher::new(publisher, FetchOptions::default()).with_padding(false);
        assert!(fetch_folder(&mut fetcher, &files).await.is_empty());
        // The files need 103 records. The requester asks for nothing more during the pause.
        net.wait_until(async || sent.load(Ordering::Relaxed).div_ceil(RECORD) == 104).await;
        let all = sent.load(Ordering::Relaxed);
        fetcher.finish().await;
        assert_eq!((sent.load(Ordering::Relaxed), streams.load(Ordering::Relaxed)), (all, 1));
    });
}

#[tokio::test]
async fn a_stream_stays_usable_if_the_padding_is_refused() {
    let (offered, refused, next) = (file(400_000), file(3_000_000), file(700_000));
    let publisher = Publisher::of(&[&offered, &next]);
    let streams = publisher.streams.clone();
    let mut fetcher = Fetcher::new(publisher, FetchOptions::default()).with_padding(false);
    assert_eq!(fetch_folder(&mut fetcher, &[offered, refused]).await, [(1, Status::NotOffered)]);
    assert!(fetch_folder(&mut fetcher, &[next]).await.is_empty());
    fetcher.finish().await;
    assert_eq!(streams.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn with_a_rate_limit_the_end_of_a_folder_hides_the_length_of_all_of_it() {
    let (most, last) = (file(985_000), file(5_000));
    let publisher = Publisher::of(&[&most, &last]);
    let sent = publisher.sent.clone();
    let limited = FetchOptions { download: RateLimiter::new(Some(1 << 30)), ..FetchOptions::default() };
    let mut fetcher = Fetcher::new(publisher, limited).with_padding(false);
    // Some files wait for all others, for example those whose names differ only in case.
    for files in [[most], [last]] {
        assert!(fetch_folder(&mut fetcher, &files).await.is_empty());
    }
    fetcher.finish().await;
    // The files need 61 records.
    assert_eq!(sent.load(Ordering::Relaxed).div_ceil(RECORD), 64);
}
