//! Keeps a host across restarts.

use libp2p::identity::Keypair;
use neblo_behaviour::topic::PostRecord;

use crate::saved_state::SavedState;
use crate::{error::Error, membership::Membership};

/// Keeps a node of one network across restarts. [`Folder`](crate::Folder) does so in files.
///
/// Report failures as [`Error::Storage`]. All methods but [`save`](Self::save) may block.
pub trait Storage: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the node's Ed25519 key. The first call creates it.
    fn load_identity(&self) -> Result<Keypair, Error>;

    /// Returns the membership of the node, if it has one.
    fn load_membership(&self) -> Result<Option<Membership>, Error>;

    /// Saves it, and returns once it would survive a power cut.
    fn save_membership(&self, membership: &Membership) -> Result<(), Error>;

    /// Returns the last saved state, or the default at the first start.
    fn load(&self) -> SavedState;

    /// Saves a state that has changed. The swarm waits meanwhile, so write to a disk on another thread.
    fn save(&self, state: &SavedState);

    /// Returns once the last state that [`save`](Self::save) has got would survive a power cut.
    ///
    /// The host calls it before it reports a removal, a closing or a code as done. The default does nothing. That is right only if `save`
    /// itself is durable.
    fn flush(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the content of all records of posts. [`PostFiles`](crate::PostFiles) implements this method and the next.
    ///
    /// The default is `None`. The node then keeps its circle's posts only in memory, and holds none for others.
    fn load_posts(&self) -> Option<Vec<Vec<u8>>> {
        None
    }

    /// Writes and deletes records of posts in this order, and stops at an error.
    fn save_posts(&self, _records: &[PostRecord]) -> Result<(), Error> {
        Ok(())
    }
}
