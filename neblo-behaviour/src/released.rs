//! Former names of public items of the binding, so that programs written for earlier releases still compile. Nothing else uses them.

use std::panic::{RefUnwindSafe, UnwindSafe};

use libp2p_core::Multiaddr;

use crate::{OverlayAddr, swarm::keys::SwarmKeys};

// Programs pass keys into `catch_unwind`. The lock of `parking_lot` inside them would forbid that.
impl UnwindSafe for SwarmKeys {}
impl RefUnwindSafe for SwarmKeys {}

impl crate::swarm::Handle {
    /// The former name of [`create_ring`](Self::create_ring).
    ///
    /// # Errors
    ///
    /// The same as for [`subscribe`](Self::subscribe).
    #[deprecated(note = "use `create_ring`")]
    pub async fn found(&self, known_peers: Vec<Multiaddr>) -> Result<OverlayAddr, crate::Failure> {
        self.create_ring(known_peers).await
    }
}
