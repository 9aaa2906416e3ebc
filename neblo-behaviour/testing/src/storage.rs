//! Keeps a host's saved state in memory, across its restarts.

use std::sync::Arc;

use libp2p::identity::Keypair;
use neblo_host::circle::Membership;
use neblo_host::{Error, SavedState, Storage};
use parking_lot::Mutex;

/// The storage of one machine. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryStorage {
    identity: Keypair,
    membership: Arc<Mutex<Option<Membership>>>,
    state: Arc<Mutex<SavedState>>,
}

impl MemoryStorage {
    pub(crate) fn new(identity: Keypair) -> Self {
        Self { identity, membership: Arc::default(), state: Arc::default() }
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
}
