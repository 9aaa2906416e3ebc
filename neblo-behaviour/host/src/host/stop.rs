//! Frees the storage and the ports of a host that has stopped.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::Clock;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{storage::Storage, udp_sockets::UdpSockets};

/// Time for QUIC's tasks to send the packets that close their connections. Without those, peers notice the end some seconds later.
const LAST_PACKETS_WITHIN: Duration = Duration::from_millis(50);

/// The storage of a running host. A write may keep it a little longer than the swarm's task does.
#[derive(Debug)]
pub(super) struct HeldStorage {
    storage: Arc<dyn Storage>,
    /// It is dropped after the storage.
    _running: Arc<DropGuard>,
}

impl HeldStorage {
    pub(super) fn new(storage: Arc<dyn Storage>, running: &Arc<DropGuard>) -> Arc<Self> {
        Arc::new(Self { storage, _running: running.clone() })
    }
}

impl Deref for HeldStorage {
    type Target = dyn Storage;

    fn deref(&self) -> &Self::Target {
        &*self.storage
    }
}

/// Returns a guard, and a token that is cancelled once all clones of that are dropped.
pub(super) fn watch_stop() -> (Arc<DropGuard>, CancellationToken) {
    let stopped = CancellationToken::new();
    (stopped.clone().drop_guard().into(), stopped)
}

/// Closes QUIC's sockets after the swarm's task has ended in any way.
pub(super) async fn close_sockets_after(
    swarm: JoinHandle<()>,
    sockets: Option<UdpSockets>,
    clock: Clock,
    _running: Arc<DropGuard>,
) {
    let _aborted_or_panicked = swarm.await;
    if let Some(sockets) = sockets {
        clock.sleep(LAST_PACKETS_WITHIN).await;
        sockets.close();
    }
}
