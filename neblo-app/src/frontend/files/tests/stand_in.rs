//! A circle in which the test plays the part of one member: it writes that member's rows, and answers its streams.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use neblo_behaviour::internal::{Announcement, HandleExt, Incoming, Offer};

use super::*;
use crate::{
    formats::metadata::{
        Metadata,
        lease::{Lease, choose_last_day},
    },
    storage::content::{Content, ContentError, MemoryContent, Root},
    streams::transfer::Catalogue,
};

pub(super) struct Circle<'a> {
    pub(super) net: &'a Testnet,
    /// The member whose rows and streams belong to the test.
    pub(super) stand_in: Files,
    pub(super) incoming: futures::lock::Mutex<Incoming>,
    /// The member under test.
    pub(super) user: Files,
    pub(super) others: Vec<Files>,
    pub(super) dir: tempfile::TempDir,
}

impl<'a> Circle<'a> {
    pub(super) async fn start(net: &'a Testnet) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = vec![start_member(net, &net.add_machine(), &dir.path().join("0"), None).await];
        for number in 1..5 {
            let code = nodes[0].invite().await.unwrap();
            nodes.push(start_member(net, &net.add_machine(), &dir.path().join(number.to_string()), Some(&code)).await);
        }
        for node in &nodes {
            node.handle().ready().await.unwrap();
        }
        let user = nodes.pop().unwrap();
        let stand_in = nodes.pop().unwrap();
        let incoming = stand_in.handle().incoming().into();
        Self { net, stand_in, incoming, user, others: nodes, dir }
    }

    pub(super) fn network(&self) -> &str {
        &self.user.node().settings().network
    }

    /// Writes a row with a lease that this secret has signed.
    pub(super) fn write_leased(&self, metadata: &Metadata, secret: [u8; 32]) -> Vec<u8> {
        let today = u32::try_from(self.net.clock().unix_seconds() / 86_400).unwrap();
        let lease = Lease::sign(secret, 1, choose_last_day(today), metadata).unwrap();
        lease.add_to(&metadata.encode().unwrap()).unwrap()
    }

    /// Offers a row, and waits until the user has it. `write` gets the row's key, and returns its payload.
    pub(super) async fn offer(&self, write: impl FnOnce(&[u8; 32]) -> Vec<u8>) -> Offer {
        let blank = Announcement { secret: rand::random(), payload: Vec::new(), expiry_day: u32::MAX };
        let key = blank.key();
        let offer = self.stand_in.handle().offer_row(Announcement { payload: write(&key), ..blank });
        self.net.wait_until(async || self.user.handle().follow_rows().list().iter().any(|hit| hit.key == key)).await;
        offer
    }
}

/// Answers each request with the same content, and counts the bytes that it is asked for. Cheap to clone.
#[derive(Clone)]
pub(super) struct CountedContent {
    content: Arc<MemoryContent>,
    requested: Arc<AtomicU64>,
}

impl CountedContent {
    pub(super) fn new(bytes: Vec<u8>) -> Self {
        Self { content: Arc::new(MemoryContent::new(bytes)), requested: Arc::default() }
    }

    pub(super) fn count_requested(&self) -> u64 {
        self.requested.load(Ordering::Relaxed)
    }
}

impl Content for CountedContent {
    fn root(&self) -> Root {
        self.content.root()
    }

    fn len(&self) -> u64 {
        self.content.len()
    }

    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        self.requested.fetch_add(range.end - range.start, Ordering::Relaxed);
        self.content.encode(range, out)
    }
}

impl Catalogue for CountedContent {
    fn open(&self, _: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        Some(Ok(Arc::new(self.clone())))
    }
}
