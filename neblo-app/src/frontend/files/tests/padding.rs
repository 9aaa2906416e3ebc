//! Tests that each way to fetch hides the length. The test plays the publisher, and counts what it sends.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};

use super::stand_in::{Circle, CountedContent};
use super::*;
use crate::{
    formats::metadata::Metadata,
    model::{GetRequest, KeepRequest},
    storage::content::{Content, GROUP, Manifest, ManifestEntry},
    storage::disks::Disk,
    streams::transfer::{EarlyRequest, RateLimiter, ServeOptions, serve_from},
};

/// So many bytes fill 33 records, and the next step has 36.
const LEN: usize = 530_000;
const LEAST_PADDING: u64 = 3 * GROUP;

/// Offers content, and serves one stream while `fetch` downloads it. Checks that the stream is padded and ends cleanly.
///
/// Returns whether the padding was requested before `fetch` had the content. Otherwise, relays see a pause at its end.
async fn check_padding(
    circle: &Circle<'_>,
    (metadata, content): (Metadata, CountedContent),
    fetch: impl AsyncFnOnce(String),
) -> bool {
    let _row = circle.offer(|_| circle.write_leased(&metadata, [1; 32])).await;
    circle.net.set_delay(Duration::from_millis(20));
    let least = content.len() + LEAST_PADDING;
    let serving = async {
        let (stream, early) = circle.incoming.lock().await.next().await.unwrap().accept_early().await.unwrap();
        let upload = RateLimiter::with_clock(None, circle.stand_in.handle().clock().clone());
        let options = ServeOptions { upload, ..ServeOptions::default() };
        serve_from(
            &Disk::default(),
            stream,
            EarlyRequest::decode(&early, content.root()),
            Arc::new(content.clone()),
            options,
        )
        .await
    };
    let fetching = async {
        fetch(metadata.link(circle.network()).to_string()).await;
        content.count_requested() >= least
    };
    let (served, is_immediate) = futures::join!(serving, fetching);
    let bytes = served.unwrap().bytes;
    assert!(bytes >= least, "{bytes} bytes have left for {}", content.len());
    is_immediate
}

fn create_file(byte: u8) -> (Metadata, CountedContent) {
    let content = CountedContent::new(vec![byte; LEN]);
    (Metadata::file("photo.jpg".into(), content.root(), content.len()), content)
}

/// Creates a folder whose list is about as long as such a file.
fn create_folder() -> (Metadata, CountedContent) {
    let encode = |count: usize| {
        let describe =
            |number| ManifestEntry { path: format!("{number:04}{}", "x".repeat(240)), root: [1; 32], len: 1 };
        Manifest::new((0..count).map(describe).collect()).unwrap().encode().unwrap()
    };
    let count = LEN / (encode(2).len() - encode(1).len());
    let list = CountedContent::new(encode(count));
    (Metadata::collection("album".into(), list.root(), list.len(), count as u64), list)
}

#[test]
fn a_saved_a_piped_and_a_viewed_file_are_padded_without_a_pause() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let user = &circle.user;
        let save = async |link: String| _ = user.get(&link, circle.dir.path().join("saved"), |_, _| {}).await.unwrap();
        assert!(check_padding(&circle, create_file(1), save).await);

        let pipe = async |target: String| {
            user.get_once(GetRequest { target, stream: true, ..GetRequest::default() }, &mut |_, _| {}).await.unwrap();
        };
        assert!(check_padding(&circle, create_file(2), pipe).await);

        let view = async |link: String| {
            let downloads = &user.node().service().downloads;
            let pieces = downloads.read_view(downloads.find_view(&link).await.unwrap(), None).unwrap();
            assert!(pieces.try_collect::<Vec<_>>().await.unwrap().concat() == vec![3; LEN]);
        };
        assert!(check_padding(&circle, create_file(3), view).await);
    });
}

#[test]
fn the_list_of_a_folder_is_padded() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let (metadata, list) = create_folder();
        let path = format!("{}/0000{}", metadata.link(circle.network()).short(), "x".repeat(240));
        let open = async |_| _ = circle.user.node().service().downloads.find_view(&path).await.unwrap();
        check_padding(&circle, (metadata, list), open).await;
    });
}

#[test]
fn a_keepers_fetch_is_padded() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let keeper = &circle.user.node().service().keeper;
        let keep = async |_| keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        check_padding(&circle, create_file(1), keep).await;
    });
}
