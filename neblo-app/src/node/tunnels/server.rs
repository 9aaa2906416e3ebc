//! Serves the tunnels to one exposed address.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::{AsyncRead, AsyncWrite, AsyncWriteExt, StreamExt};
use neblo_behaviour::swarm::{AnonymousStream, Incoming, IncomingStream};
use neblo_host::{Account, MemoryBudget};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::orderly_end::{END_WITHIN, OrderlyEnd};
use crate::{
    codes::connect::Password,
    node::served_streams::{ActiveStream, Activity, ServedStream, ServedStreams, ServedTunnel},
    tunnel::{self, Connection, Endpoint, LastingStream, Rates, StreamSupply, TunnelId, WAIT_FOR_STREAM, forward},
};

/// Time for the address to read the last bytes after a tunnel has ended.
const DELIVER_WITHIN: Duration = Duration::from_secs(120);
/// Time for the greeting.
const GREET_WITHIN: Duration = Duration::from_secs(10);

/// Connects everybody who has the link to one address.
pub(super) struct TunnelServer {
    to: Endpoint,
    password: Password,
    connections: Arc<AtomicUsize>,
    /// The reason why the address refused the last connection.
    refusal: Mutex<Option<String>>,
    rates: Rates,
    budget: MemoryBudget,
    /// All streams to this node, also those to other addresses.
    served_streams: Arc<ServedStreams>,
    tunnels: LastingTunnels<AnonymousStream>,
    /// Ends the tunnels of this address.
    stop: CancellationToken,
    orderly_end: Arc<OrderlyEnd>,
}

impl std::fmt::Debug for TunnelServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TunnelServer").finish_non_exhaustive()
    }
}

impl TunnelServer {
    pub(super) fn new(
        to: Endpoint,
        password: Password,
        rates: Rates,
        budget: MemoryBudget,
        served_streams: Arc<ServedStreams>,
        orderly_end: Arc<OrderlyEnd>,
    ) -> Self {
        Self {
            to,
            password,
            connections: Arc::default(),
            refusal: Mutex::default(),
            rates,
            budget,
            served_streams,
            tunnels: LastingTunnels::default(),
            stop: orderly_end.token(),
            orderly_end,
        }
    }

    /// A token that is cancelled when the address is no longer served. Cancelling it ends all its tunnels.
    pub(super) fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// Returns the number of connections.
    pub(super) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Returns the reason if the address refused the last connection.
    pub(super) fn refusal(&self) -> Option<String> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.refusal.lock()
    }

    /// Accepts streams until the node stops, or the address is no longer served.
    pub(super) async fn accept_tunnels(self: Arc<Self>, mut incoming: Incoming) {
        let mut tunnels = JoinSet::new();
        loop {
            let stream = tokio::select! {
                stream = incoming.next() => stream,
                () = self.stop.cancelled() => break,
            };
            let Some(stream) = stream else { return self.stop.cancel() };
            while tunnels.try_join_next().is_some() {}
            let (publication, now) = (stream.publication, Instant::now());
            let (activity, served) = (Activity::new(now), Arc::new(ServedTunnel::new(now, self.stop.child_token())));
            let task = tunnels.spawn(self.clone().serve(stream, activity.clone(), served.clone()));
            self.served_streams.add(ServedStream { publication, activity, tunnel: Some(served), task }, now);
        }
        while tunnels.join_next().await.is_some() {}
    }

    /// Serves a stream, which begins a tunnel or continues one.
    async fn serve(self: Arc<Self>, stream: IncomingStream, activity: Activity, served: Arc<ServedTunnel>) {
        let account = self.budget.open_anonymous(stream.publication.0);
        let greeting = timeout(GREET_WITHIN, self.read_greeting(stream));
        let greeting = tokio::select! {
            greeting = greeting => greeting,
            () = served.stop.cancelled() => return,
        };
        match greeting {
            Ok(Ok(Greeted::Once(stream))) => {
                tokio::select! {
                    () = self.carry(ActiveStream::new(stream, activity), account, &served.connections) => {}
                    () = served.stop.cancelled() => {}
                }
            }
            Ok(Ok(Greeted::First(stream, id))) => {
                let _open = self.orderly_end.add();
                let (stream, mut supply) = LastingStream::with_account(stream, &account);
                self.tunnels.lock().insert(id.clone(), supply.clone());
                let mut carrying = pin!(self.carry(ActiveStream::new(stream, activity), account, &served.connections));
                let is_over = tokio::select! {
                    () = &mut carrying => true,
                    () = self.wait_for_end(&served, &mut supply) => false,
                };
                self.tunnels.lock().remove(&id);
                drop(supply);
                if !is_over {
                    // Without a supply, the stream ends in order.
                    let _late = timeout(END_WITHIN, carrying).await;
                }
            }
            Ok(Ok(Greeted::Next(stream, id))) => {
                if let Err(mut stream) = self.tunnels.resume(&id, stream).await {
                    // An orderly end tells the requester that the tunnel is over.
                    let _gone = timeout(GREET_WITHIN, stream.close()).await;
                }
            }
            _ => tracing::debug!(target: "neblo", "a tunnel was opened without the link's password"),
        }
    }

    /// Checks that the requester has the link, and reads what it wants.
    async fn read_greeting(&self, stream: IncomingStream) -> io::Result<Greeted> {
        let (mut stream, early) = stream.accept_early().await?;
        if !tunnel::check_greeting(&mut stream, &self.password).await? {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if early.is_empty() {
            return Ok(Greeted::Once(stream));
        }
        if let Some(id) = tunnel::read_tunnel(&mut stream).await? {
            return Ok(Greeted::Next(stream, id));
        }
        let id = TunnelId::draw();
        tunnel::send_tunnel(&mut stream, Some(&id)).await?;
        Ok(Greeted::First(stream, id))
    }

    /// Waits until somebody stops the tunnel, or it has been without a stream for too long.
    async fn wait_for_end(&self, served: &ServedTunnel, supply: &mut StreamSupply<AnonymousStream>) {
        let abandoned = async {
            while supply.wait_for_cut().await {
                served.is_cut.store(true, Ordering::Relaxed);
                self.served_streams.end_idle(Instant::now());
                if timeout(WAIT_FOR_STREAM, supply.wait_until_open()).await.is_err() {
                    return;
                }
                served.is_cut.store(false, Ordering::Relaxed);
            }
            // The tunnel has ended by itself.
            pending().await
        };
        tokio::select! {
            () = abandoned => {}
            () = served.stop.cancelled() => {}
        }
    }

    /// Carries the connections of a tunnel until it ends, and counts them.
    async fn carry<S>(self: &Arc<Self>, stream: S, account: Account, connections: &Arc<AtomicUsize>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut forwarding = JoinSet::new();
        tunnel::accept_with_account(stream, account.clone(), |connection| {
            while forwarding.try_join_next().is_some() {}
            let (server, counted) = (self.clone(), [&self.connections, connections].map(Counted::new));
            forwarding.spawn(async move {
                if let Err(error) = server.forward(connection).await {
                    tracing::debug!(target: "neblo", %error, "a connection to an exposed address broke");
                }
                drop(counted);
            });
        })
        .await;
        if account.is_cut_off() {
            return;
        }
        // Bytes that have arrived still reach the address, if it reads them in time.
        let delivering = async { while forwarding.join_next().await.is_some() {} };
        let _too_slow = timeout(DELIVER_WITHIN, delivering).await;
    }

    /// Forwards a connection to the address.
    async fn forward(&self, connection: Connection) -> io::Result<()> {
        let local = self.to.connect().await;
        *self.lock() = local.as_ref().err().map(|error| format!("nothing answers at {}: {error}", self.to));
        forward(connection, local?, &self.rates).await
    }
}

/// The tunnels that can go on over another stream.
#[derive(Debug)]
struct LastingTunnels<S>(Mutex<BTreeMap<TunnelId, StreamSupply<S>>>);

impl<S> Default for LastingTunnels<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S> LastingTunnels<S> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TunnelId, StreamSupply<S>>> {
        self.0.lock()
    }

    /// Lets a tunnel go on over this stream. Returns the stream if nobody has such a tunnel.
    async fn resume(&self, id: &TunnelId, stream: S) -> Result<(), S> {
        let supply = self.lock().get(id).cloned();
        match supply {
            Some(supply) => {
                supply.replace(stream).await;
                Ok(())
            }
            None => Err(stream),
        }
    }
}

/// A stream after its greeting.
enum Greeted {
    /// The requester's release cannot continue tunnels. If the stream is cut, the tunnel ends.
    Once(AnonymousStream),
    /// It begins a tunnel.
    First(AnonymousStream, TunnelId),
    /// It continues a tunnel.
    Next(AnonymousStream, TunnelId),
}

/// Counts a connection until it is dropped.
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

#[cfg(test)]
mod tests {
    use futures::AsyncReadExt;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[tokio::test]
    async fn a_service_continues_only_tunnels_that_it_knows() {
        let (tunnels, id) = (LastingTunnels::default(), TunnelId::draw());
        let (first, _open) = duplex(64);
        let (mut stream, supply) = LastingStream::new(first.compat());
        tunnels.lock().insert(id.clone(), supply);
        let (here, mut there) = duplex(64);
        let here = tunnels.resume(&TunnelId::draw(), here.compat()).await.unwrap_err();
        tunnels.resume(&id, here).await.unwrap();
        // A report, and three bytes of data.
        there.write_all(&[&[0; 10][..], &[0, 3], b"new"].concat()).await.unwrap();
        let mut data = [0; 3];
        timeout(Duration::from_secs(20), stream.read_exact(&mut data)).await.expect("in time").unwrap();
        assert_eq!(&data, b"new");
    }
}
