//! Keeps a host's saved state in memory, across its restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p::identity::Keypair;
use neblo_host::circle::Membership;
use neblo_host::topic::PostRecord;
use neblo_host::{Error, SavedState, Storage};
use parking_lot::Mutex;

/// The storage of one machine. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryStorage {
    identity: Keypair,
    membership: Arc<Mutex<Option<Membership>>>,
    state: Arc<Mutex<SavedState>>,
    posts: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
}

impl MemoryStorage {
    pub(crate) fn new(identity: Keypair) -> Self {
        Self { identity, membership: Arc::default(), state: Arc::default(), posts: Arc::default() }
    }
}

impl Storage for MemoryStorage {
    fn load_identity(&self) -> Result<Keypair, Error> {
        Ok(self.identity.clone())
    }

    fn load_membership(&self) -> Result<Option<Membership>, Error> {
        Ok(self.membership.lock().clone())
    }

    fn save_membership(&self, membership: &Membership) -> Result<(), Error> {
        *self.membership.lock() = Some(membership.clone());
        Ok(())
    }

    fn load(&self) -> SavedState {
        self.state.lock().clone()
    }

    fn save(&self, state: &SavedState) {
        self.state.lock().clone_from(state);
    }

    fn load_posts(&self) -> Option<Vec<Vec<u8>>> {
        Some(self.posts.lock().values().cloned().collect())
    }

    fn save_posts(&self, records: &[PostRecord]) -> Result<(), Error> {
        let mut posts = self.posts.lock();
        for PostRecord { name, bytes, .. } in records {
            match bytes {
                Some(bytes) => posts.insert(name.clone(), bytes.clone()),
                None => posts.remove(name),
            };
        }
        Ok(())
    }
}
