//! Tests what a node makes of a member that writes false rows, or sends false bytes.

use std::sync::Arc;

use futures::StreamExt;
use libp2p::identity::ed25519::Keypair;

use neblo_behaviour::internal::HandleExt;

use super::stand_in::{Circle, CountedContent};
use super::*;
use crate::{
    formats::{
        codes::follow::FollowLink,
        metadata::{
            Metadata,
            keeper::{CopyMark, KeeperMark},
            lease::Lease,
            signed::Signer,
            unlisted::write_unlisted,
        },
    },
    model::GetRequest,
    streams::transfer::{
        RateLimiter, ServeOptions,
        keeping::{WITH_A_LEASE, receive_lease},
        serve,
    },
};

fn read_identity(node: &Files) -> Keypair {
    node.node().data().identity().unwrap().try_into_ed25519().unwrap()
}

/// Returns whether a call opens a stream to the stand-in before it ends.
async fn opens_stream(circle: &Circle<'_>, call: impl Future) -> bool {
    let mut incoming = circle.incoming.lock().await;
    tokio::select! {
        _ = call => false,
        stream = incoming.next() => stream.is_some(),
    }
}

/// Accepts the lease of each visitor, and shows it these bytes as the copy.
async fn answer_visits(circle: &Circle<'_>, copy: &CountedContent) {
    let clock = circle.stand_in.handle().clock();
    while let Some(stream) = circle.incoming.lock().await.next().await {
        let (mut stream, early) = stream.accept_early().await.unwrap();
        assert_eq!(early, WITH_A_LEASE);
        receive_lease(&mut stream, clock, async |_| true).await.unwrap();
        let options = ServeOptions { upload: RateLimiter::with_clock(None, clock.clone()), ..ServeOptions::default() };
        let _is_left = serve(stream, Arc::new(copy.clone()), options).await;
    }
}

#[test]
fn a_publisher_keeps_its_row_until_a_keeper_shows_the_right_bytes() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let note = circle.dir.path().join("note");
        fs::write(&note, "calm").unwrap();
        circle.user.publish(&note).await.unwrap();
        let catalogue = circle.stand_in.handle().follow_rows();
        net.wait_until(async || !catalogue.list().is_empty()).await;
        let leased = catalogue.list().remove(0).payload;
        let lease = Lease::read(&leased, &Metadata::decode(&leased).unwrap()).unwrap();
        let keeper = read_identity(&circle.stand_in);
        let _keepers_row = circle.offer(|key| KeeperMark::encode(&keeper, key)).await;
        let _copys_row =
            circle.offer(|key| CopyMark::sign(&keeper, key, lease.id, true).add_to(&leased).unwrap()).await;
        let has_row = async || circle.user.handle().status().await.unwrap().publications > 0;

        let wrong = CountedContent::new(b"wild".to_vec());
        net.clock().timeout(Duration::from_secs(20), answer_visits(&circle, &wrong)).await.unwrap_err();
        assert!(wrong.count_requested() > 0 && has_row().await);

        let right = CountedContent::new(b"calm".to_vec());
        tokio::select! {
            () = answer_visits(&circle, &right) => unreachable!("the stand-in's node runs"),
            _ = net.wait_until(async || !has_row().await) => {}
        }
    });
}

#[test]
fn a_member_with_a_keepers_row_is_no_possible_first_relay() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let count_possible = async || circle.user.handle().details().await.unwrap().possible_first_relays;
        // All five count, but for the user and the leader.
        net.wait_until(async || count_possible().await == 3).await;
        // A real keeper also holds posts and serves in the open, and is avoided for each of these too.
        let row = circle.offer(|key| KeeperMark::encode(&read_identity(&circle.stand_in), key)).await;
        net.wait_until(async || count_possible().await == 2).await;
        drop(row);
        net.wait_until(async || count_possible().await == 3).await;
    });
}

#[test]
fn the_previews_of_a_folder_need_the_key_of_its_lease() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let publishers = [1; 32];
        for (root, signer) in [([3; 32], [2; 32]), ([4; 32], publishers)] {
            let folder = Metadata::collection("album".into(), root, 50, 900);
            let previews = Metadata::previews(&root, signer, 900);
            let _folders_row = circle.offer(|_| circle.write_leased(&folder, publishers)).await;
            let _previews_row = circle.offer(|_| circle.write_leased(&previews, signer)).await;
            let link = folder.link(circle.network()).to_string();
            let reading = circle.user.node().service().downloads.read_thumbnail(&link);
            assert_eq!(opens_stream(&circle, reading).await, signer == publishers);
        }
    });
}

#[test]
fn previews_count_only_if_each_publisher_of_their_folder_has_signed_them() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let signers = [(); 2].map(|()| Signer::random(&mut rand::rng()));
        // Each case has the signers of the folder, those of the previews with their content, and whether they are fetched.
        let cases = [
            (&[0][..], &[(1, 7)][..], false),
            (&[0, 1], &[(1, 7)], false),
            (&[0, 1], &[(0, 6), (1, 7)], false),
            (&[0, 1], &[(0, 6), (1, 6)], true),
            (&[0], &[(0, 6)], true),
        ];
        for ((publishers, makers, is_fetched), number) in cases.into_iter().zip(10..) {
            let folder = Metadata::collection("album".into(), [number; 32], 50, 900);
            let mut rows = Vec::new();
            for publisher in publishers {
                let mut signed = folder.clone();
                signers[*publisher].clone().sign(&mut signed, 0).unwrap();
                rows.push(circle.offer(|_| signed.encode().unwrap()).await);
            }
            for (maker, content) in makers {
                let mut previews = Metadata::previews(&folder.root, [number * content; 32], 900);
                signers[*maker].sign_previews(&mut previews);
                rows.push(circle.offer(|_| previews.encode().unwrap()).await);
            }
            let link = folder.link(circle.network()).to_string();
            let reading = circle.user.node().service().downloads.read_thumbnail(&link);
            assert_eq!(opens_stream(&circle, reading).await, is_fetched, "{publishers:?} {makers:?}");
            // A fetch that has begun must not count for the next case.
            circle.user.node().service().downloads.forget_viewed().await.unwrap();
        }
    });
}

#[test]
fn nobody_learns_an_unlisted_root_by_copying_its_row() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        for (root, is_copied) in [([3; 32], true), ([4; 32], false)] {
            let _row = circle.offer(|key| write_unlisted(&root, if is_copied { &[9; 32] } else { key })).await;
            let target = Metadata::file("note".into(), root, 4).link(circle.network()).to_string();
            let output = circle.dir.path().join(hex::encode(root)).display().to_string();
            let options = GetRequest { target, output, timeout_ms: Some(10_000), ..GetRequest::default() };
            assert_eq!(opens_stream(&circle, circle.user.get_once(options, &mut |_, _| {})).await, !is_copied);
        }
    });
}

#[test]
fn a_followed_link_never_leads_back_to_an_older_version() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let mut signer = Signer::random(&mut rand::rng());
        let [first, second, third] = [1, 2, 3].map(|number| {
            let mut version = Metadata::file("note".into(), [number; 32], 4);
            signer.sign(&mut version, 0).unwrap();
            version
        });
        let forged = Metadata { root: [4; 32], ..third.clone() };
        for (version, is_followed) in [(second, true), (first, false), (forged, false), (third, true)] {
            net.wait_until(async || circle.user.handle().follow_rows().list().is_empty()).await;
            let _row = circle.offer(|_| version.encode().unwrap()).await;
            let link = FollowLink { network: circle.network().to_owned(), key: signer.key(), is_unlisted: false };
            let latest = circle.user.node().service().downloads.find_latest(link, false).await;
            assert_eq!(latest.ok().map(|link| link.root), is_followed.then_some(version.root));
        }
    });
}

#[cfg(feature = "page")]
#[test]
fn a_playlist_is_not_shown_as_a_film() {
    use axum::{body::Body, http::Request};
    use tower::ServiceExt;

    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let router = crate::frontend::api::build_media_router(circle.user.node().service().clone());
        for (name, bytes, is_shown) in [("film.mp4", "frames", true), ("list.mp4", "#EXTM3U\nfilm.mp4", false)] {
            let path = circle.dir.path().join(name);
            fs::write(&path, bytes).unwrap();
            let link = circle.others[1].publish(&path).await.unwrap();
            let escaped: String = link.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let request = Request::get(format!("/v1/view?target={escaped}")).body(Body::empty()).unwrap();
            assert_eq!(router.clone().oneshot(request).await.unwrap().status().is_success(), is_shown, "{name}");
        }
    });
}
