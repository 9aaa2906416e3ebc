//! A keeper does not hide. So it shares no path with what its user hides, and must not be the first relay of those who come to it.

use futures::StreamExt;
use libp2p::identity::ed25519::Keypair;
use neblo_behaviour::internal::{Announcement, CatalogueState, HandleExt, Offer};

use super::searches::overfill_catalogue;
use super::stand_in::Circle;
use super::*;
use crate::{
    formats::metadata::{
        Metadata,
        keeper::{CopyMark, Declined, KeeperMark},
        lease::Lease,
        revocation::RevocationRow,
    },
    model::KeepRequest,
};

/// Time in which a node comes to a keeper, if it does.
const WATCHED_FOR: Duration = Duration::from_secs(20);

/// A member that the stand-in passes off as a keeper.
struct Keeper<'a> {
    circle: &'a Circle<'a>,
    identity: Keypair,
    row: Offer,
    /// Tells its files from those of the other keeper.
    number: u8,
}

impl<'a> Keeper<'a> {
    async fn list(circle: &'a Circle<'a>, member: &Files, number: u8) -> Self {
        let identity = member.node().data().identity().unwrap().try_into_ed25519().unwrap();
        let row = circle.offer(|key| KeeperMark::encode(&identity, key)).await;
        Self { circle, identity, row, number }
    }

    /// Creates one that signs copies, but has no keeper's row.
    async fn hide(circle: &'a Circle<'a>, member: &Files, number: u8) -> Self {
        let identity = member.node().data().identity().unwrap().try_into_ed25519().unwrap();
        let row = circle.offer(|_| b"no keeper".to_vec()).await;
        Self { circle, identity, row, number }
    }

    /// Returns whether a stream comes to one of these rows during a call.
    async fn has_caller(&self, rows: &[&Offer], call: impl Future) -> bool {
        let mut incoming = self.circle.incoming.lock().await;
        let calling = incoming.by_ref().any(async |stream| rows.iter().any(|row| row.id() == stream.publication));
        tokio::select! {
            _ = self.circle.net.clock().timeout(WATCHED_FOR, call) => false,
            has_caller = calling => has_caller,
        }
    }

    async fn get(&self, file: &Metadata) {
        let link = file.link(self.circle.network()).to_string();
        let to = self.circle.dir.path().join(hex::encode(file.root));
        self.circle.user.get(&link, to, |_, _| {}).await.unwrap_err();
    }

    fn write_copy(&self, leased: &[u8], key: &[u8; 32]) -> Vec<u8> {
        let lease = Lease::read(leased, &Metadata::decode(leased).unwrap()).unwrap();
        CopyMark::sign(&self.identity, key, lease.id, true).add_to(leased).unwrap()
    }

    async fn list_copy(&self, leased: &[u8]) -> Offer {
        self.circle.offer(|key| self.write_copy(leased, key)).await
    }

    /// Lets the user hear that a file is taken back. Returns that file.
    async fn revoke_file(&self) -> Metadata {
        let file = Metadata::file("revoked".into(), [self.number + 30; 32], 4);
        let lease = Lease::read(&self.circle.write_leased(&file, file.root), &file).unwrap();
        let revocation = RevocationRow::sign(file.root, lease.id.serial, lease.last_day, true);
        let _row = self.circle.offer(|_| revocation.encode()).await;
        self.circle.net.advance(Duration::from_secs(1)).await;
        file
    }

    async fn is_asked_for_copy_that_only_the_leader_lists(&self, file: &Metadata) -> bool {
        let blank = Announcement { secret: file.root, payload: Vec::new(), expiry_day: u32::MAX };
        let key = blank.key();
        let payload = self.write_copy(&self.circle.write_leased(file, file.root), &key);
        let copy = self.circle.stand_in.handle().offer_row(Announcement { payload, ..blank });
        copy.wait_until_held(Duration::from_secs(600)).await.unwrap();
        let is_asked = self.has_caller(&[&copy], self.get(file)).await;
        assert!(self.circle.user.handle().follow_rows().list().iter().all(|hit| hit.key != key));
        is_asked
    }

    async fn is_asked_for_whole_copy(&self) -> bool {
        let file = Metadata::file("whole".into(), [self.number; 32], 4);
        let copy = self.list_copy(&self.circle.write_leased(&file, file.root)).await;
        self.has_caller(&[&copy], self.get(&file)).await
    }

    async fn is_asked_for_growing_copy(&self) -> bool {
        let file = Metadata::file("growing".into(), [self.number + 10; 32], 1_000_000);
        let _publishers_row = self.circle.offer(|_| self.circle.write_leased(&file, file.root)).await;
        let write = |key: &_| Declined::default().add_to(KeeperMark::encode(&self.identity, key), &self.identity, key);
        let taking_all = self.circle.offer(write).await;
        self.has_caller(&[&self.row, &taking_all], self.get(&file)).await
    }

    async fn is_visited_by_publisher(&self) -> bool {
        let name = format!("note {}", self.number);
        let note = self.circle.dir.path().join(&name);
        fs::write(&note, &name).unwrap();
        self.circle.user.publish(&note).await.unwrap();
        let catalogue = self.circle.stand_in.handle().follow_rows();
        let find_row = || {
            let mut rows = catalogue.list().into_iter();
            rows.find(|row| Metadata::decode(&row.payload).is_ok_and(|metadata| metadata.name == name))
        };
        self.circle.net.wait_until(async || find_row().is_some()).await;
        let copy = self.list_copy(&find_row().unwrap().payload).await;
        self.has_caller(&[&copy], std::future::pending::<()>()).await
    }
}

/// Returns the user's first relay, and another member.
async fn choose_members<'a>(circle: &'a Circle<'a>) -> [&'a Files; 2] {
    circle.net.advance(Duration::from_secs(60)).await;
    let relays = circle.user.handle().details().await.unwrap().first_relay_nodes;
    let candidates = [&circle.others[1], &circle.others[2], &circle.stand_in].into_iter();
    let (first, others): (Vec<&Files>, Vec<_>) = candidates
        .partition(|member| relays == [member.node().data().identity().unwrap().public().to_peer_id().to_bytes()]);
    [first[0], others[0]]
}

/// Lists two keepers. The first is the user's first relay.
async fn list_keepers<'a>(circle: &'a Circle<'a>) -> [Keeper<'a>; 2] {
    let [first_relay, other] = choose_members(circle).await;
    // Two keepers among three possible relays are too many to avoid.
    let other = Keeper::list(circle, other, 1).await;
    [Keeper::list(circle, first_relay, 2).await, other]
}

#[test]
fn neither_a_reader_nor_a_publisher_comes_to_a_keeper_that_is_its_first_relay() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let [first_relay, other] = list_keepers(&circle).await;
        for (keeper, may_come) in [(&first_relay, false), (&other, true)] {
            assert_eq!(keeper.is_asked_for_whole_copy().await, may_come, "a whole copy");
            assert_eq!(keeper.is_asked_for_growing_copy().await, may_come, "a growing copy");
            assert_eq!(keeper.is_visited_by_publisher().await, may_come, "a visit");
        }
    });
}

#[test]
fn a_reader_takes_no_copy_from_a_first_relay_that_is_not_listed_as_a_keeper() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let [first_relay, other] = choose_members(&circle).await;
        // The first relay withdraws a copy in its name openly. Without a second keeper, the user would then take another relay.
        let other = Keeper::list(&circle, other, 1).await;
        assert!(!Keeper::hide(&circle, first_relay, 2).await.is_asked_for_whole_copy().await);
        assert!(other.is_asked_for_whole_copy().await);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_reader_with_a_partial_catalogue_takes_no_copy_from_its_first_relay_and_no_revoked_one() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net).await;
        let [first_relay, other] = list_keepers(&circle).await;
        let revoked = other.revoke_file().await;
        let members: Vec<_> = circle.others.iter().chain([&circle.stand_in, &circle.user]).collect();
        let _offers = overfill_catalogue(&members);
        let catalogue = circle.user.handle().follow_rows();
        net.wait_until(async || catalogue.state() == CatalogueState::Partial).await;
        let [one, another] = [21, 22].map(|root| Metadata::file("unseen".into(), [root; 32], 4));
        assert!(!first_relay.is_asked_for_copy_that_only_the_leader_lists(&one).await, "its first relay");
        assert!(!other.is_asked_for_copy_that_only_the_leader_lists(&revoked).await, "a revoked copy");
        assert!(other.is_asked_for_copy_that_only_the_leader_lists(&another).await, "a valid copy");
    });
}

/// Whatever hides waits for four people. So a keeper that works among three, without a consent, uses none of its user's hidden paths.
#[test]
fn a_keeper_fetches_and_serves_in_the_open() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = vec![start_member(&net, &net.add_machine(), &dir.path().join("leader"), None).await];
        for name in ["keeper", "publisher"] {
            let code = nodes[0].invite().await.unwrap();
            nodes.push(start_member(&net, &net.add_machine(), &dir.path().join(name), Some(&code)).await);
        }
        let (keeper, publisher) = (&nodes[1], &nodes[2]);
        net.advance(Duration::from_secs(10)).await;
        keeper.node().service().keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        publisher.node().service().set_consent(true).await.unwrap();
        let note = dir.path().join("note");
        fs::write(&note, "calm").unwrap();
        publisher.publish(&note).await.unwrap();
        // The publisher gives up its row once it has checked the copy.
        net.wait_until(async || publisher.handle().status().await.unwrap().publications == 0).await;
    });
}
