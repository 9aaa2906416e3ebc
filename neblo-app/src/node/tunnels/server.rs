//! Serves the tunnels to one exposed address.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use neblo_behaviour::Clock;
use neblo_behaviour::internal::ConnectionExt;
use neblo_behaviour::net::{self, Listener};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::streams::tunnel::{Connection, Endpoint, Rates, forward};

/// Time for the address to read the last bytes after a tunnel has ended.
const DELIVER_WITHIN: Duration = Duration::from_secs(120);
/// Time after which a tunnel without a connection ends. Callers end theirs sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Connects everybody who has the link to one address.
pub(super) struct TunnelServer {
    to: Endpoint,
    tunnels: Arc<AtomicUsize>,
    connections: Arc<AtomicUsize>,
    /// The reason why the address refused the last connection.
    refusal: Mutex<Option<String>>,
    rates: Rates,
    clock: Clock,
    /// Ends the tunnels of this address.
    stop: CancellationToken,
}

impl std::fmt::Debug for TunnelServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TunnelServer").finish_non_exhaustive()
    }
}

impl TunnelServer {
    pub(super) fn new(to: Endpoint, rates: Rates, clock: Clock) -> Self {
        Self {
            to,
            tunnels: Arc::default(),
            connections: Arc::default(),
            refusal: Mutex::default(),
            rates,
            clock,
            stop: CancellationToken::new(),
        }
    }

    /// A token that is cancelled when the address is no longer served. Cancelling it ends all its tunnels.
    pub(super) fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// Returns the number of tunnels.
    pub(super) fn tunnels(&self) -> usize {
        self.tunnels.load(Ordering::Relaxed)
    }

    /// Returns whether no program listens at the address.
    pub(super) fn is_unused(&self) -> bool {
        self.to.is_unused()
    }

    /// Returns the number of connections.
    pub(super) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Returns the reason if the address refused the last connection.
    pub(super) fn refusal(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    /// Accepts tunnels until the node stops, or the address is no longer served.
    pub(super) async fn accept_tunnels(self: Arc<Self>, mut listener: Listener) {
        let mut tunnels = JoinSet::new();
        while let Some(Ok(tunnel)) = self.stop.run_until_cancelled(listener.accept()).await {
            while tunnels.try_join_next().is_some() {}
            tunnels.spawn(self.clone().serve(tunnel));
        }
        drop(listener);
        self.stop.cancel();
        while tunnels.join_next().await.is_some() {}
    }

    /// Forwards the connections of a tunnel until it ends, and counts them.
    async fn serve(self: Arc<Self>, tunnel: net::Connection) {
        let _counted = Counted::new(&self.tunnels);
        tunnel.set_idle_timeout(IDLE_TIMEOUT);
        let mut forwarding = JoinSet::new();
        while let Some(Ok(stream)) = self.stop.run_until_cancelled(tunnel.accept_stream()).await {
            while forwarding.try_join_next().is_some() {}
            let (server, counted) = (self.clone(), Counted::new(&self.connections));
            let connection = Connection::new(stream);
            forwarding.spawn(async move {
                if let Err(error) = server.forward(connection).await {
                    tracing::debug!(target: "neblo", %error, "a connection to an exposed address broke");
                }
                drop(counted);
            });
        }
        if let Err(error) = tunnel.close().await {
            tracing::debug!(target: "neblo", %error, "the close of a tunnel is not confirmed");
        }
        if !tunnel.is_over_budget() {
            // Bytes that have arrived still reach the address, if it reads them in time.
            let delivering = async { while forwarding.join_next().await.is_some() {} };
            self.stop.run_until_cancelled(self.clock.timeout(DELIVER_WITHIN, delivering)).await;
        }
    }

    /// Forwards a connection to the address.
    async fn forward(&self, connection: Connection) -> io::Result<()> {
        let local = self.to.connect().await;
        *self.refusal.lock() = local.as_ref().err().map(|error| format!("nothing answers at {}: {error}", self.to));
        forward(connection, local?, &self.rates).await
    }
}

/// Counts a connection or tunnel until it is dropped.
pub(super) struct Counted(Arc<AtomicUsize>);

impl Counted {
    pub(super) fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
