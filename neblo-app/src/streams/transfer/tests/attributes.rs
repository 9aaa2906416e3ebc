//! Attributes of files, which arrive with the first window.

use super::*;
use crate::storage::content::{MAX_MANIFEST, MemoryContent, MemoryTarget};

/// A source with one open stream. It records how the stream ended.
struct Ready(Option<Duplex>, Option<String>);

impl Sources for Ready {
    type Stream = Duplex;

    async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
        self.0.take().ok_or_else(|| NoMoreSources { why: "there was one".into() })
    }

    fn report_end(&mut self, end: &StreamEnd) {
        self.1 = Some(end.to_string());
    }
}

#[test]
fn attributes_arrive_with_the_first_window() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(3_000_000)));
        for attributes in [vec![], vec![Attributes(true, Some(11_574)), Attributes(false, None)]] {
            let shelf = Shelf {
                contents: [(content.root(), content.clone() as Arc<dyn Content>)].into(),
                attributes: attributes.clone(),
                ..Shelf::default()
            };
            let mut fetcher = Fetcher::new(Publishers::new(&net, [Arc::new(shelf)]), options(&net));
            let cancel = CancellationToken::new();
            let got = fetch_with_attributes(&mut fetcher, content.root(), content.len(), MAX_MANIFEST, &cancel)
                .await
                .unwrap();
            assert_eq!(got, (data(3_000_000), attributes));
        }
    });
}

#[test]
fn long_or_unwanted_attributes_are_the_publishers_fault() {
    neblo_testing::run(async |net| {
        let content = MemoryContent::new(data(10));
        let mut slice = Vec::new();
        content.encode(0..10, &mut slice).unwrap();
        for (len, wants) in [(u32::MAX, true), (1, false)] {
            let (here, there) = tokio::io::duplex(64 * 1024);
            let mut there = there.compat();
            let described = wire::Response::Described(slice.len() as u32, len);
            wire::write(&mut there, &described).await.unwrap();
            futures::AsyncWriteExt::write_all(&mut there, &slice).await.unwrap();
            let target = Arc::new(MemoryTarget::new(content.root(), 10, 10).unwrap());
            if !wants {
                target.describe(Vec::new());
            }
            let mut fetcher = Fetcher::new(Ready(Some(here.compat()), None), options(&net));
            let failed = fetcher.fetch(target, &CancellationToken::new(), &mut |_| {}).await;
            assert!(matches!(failed, Err(FetchError::NoSources { .. })), "{failed:?}");
            assert!(fetcher.finish().await.1.unwrap().contains("not asked for"));
        }
    });
}
