//! Tunnels to services of other nodes. Each link has one. The node opens it on demand, and continues it over another stream when one is cut.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::{FutureExt, TryFutureExt, future::select_ok};
use neblo_behaviour::protocol::backoff::Backoff;
use neblo_behaviour::protocol::interface::{Failure, Hit, Refusal};
use neblo_behaviour::swarm::AnonymousStream;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::orderly_end::OrderlyEnd;
use crate::{
    api::Services,
    codes::connect::ConnectLink,
    node::{failure, tunnels::Tunnels},
    problem::{Code, NextStep, NodeProblem},
    query::Query,
    tasks,
    tunnel::{self, Connection, LastingStream, StreamSupply, Tunnel, TunnelId, WAIT_FOR_STREAM, send_greeting},
};

/// Most tunnels.
const MAX_LINKS: usize = 256;
/// With this many tunnels, those without a connection close before another one opens. Relays carry 32 streams of this node.
const CLOSE_IDLE_AT: usize = 8;
/// Time to open a tunnel. A program waits meanwhile.
const OPEN_WITHIN: Duration = Duration::from_secs(20);
/// Tries to open a connection. The tunnel may have broken a moment ago.
const TRIES: u32 = 3;
/// Time to reach a service at its last place. Then the node also searches for it. A stream usually opens within half a second.
const SEARCH_AFTER: Duration = Duration::from_millis(500);
/// Pauses before other tries to continue a tunnel. Each try asks all leaders, and the other node may sleep.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(8) };

/// Locked while the node opens the tunnel, so that all connections wait for the same one.
pub(super) type SharedTunnel = Arc<tokio::sync::Mutex<LinkTunnel>>;

/// The tunnel of a link, and the last failure to open one.
#[derive(Debug, Default)]
pub(super) struct LinkTunnel {
    pub(super) tunnel: Option<Tunnel>,
    failure: Option<OpenFailure>,
}

/// A failed try to open a tunnel.
#[derive(Debug)]
struct OpenFailure {
    at: Instant,
    /// Whether the try accepted weak anonymity.
    allow_weak: bool,
    problem: NodeProblem,
}

/// The tunnels of this node, by the key of the service.
#[derive(Debug, Default)]
pub(super) struct OpenTunnels {
    by_key: Mutex<BTreeMap<[u8; 32], SharedTunnel>>,
    pub(super) connections: Arc<AtomicUsize>,
    pub(super) orderly_end: Arc<OrderlyEnd>,
}

impl OpenTunnels {
    /// Returns the tunnel to the service with this key. It may have to be opened first.
    pub(super) fn for_key(&self, key: [u8; 32]) -> Result<SharedTunnel, NodeProblem> {
        let mut by_key = self.by_key.lock();
        if !by_key.contains_key(&key) && by_key.len() >= CLOSE_IDLE_AT {
            // The node is opening those that are locked.
            by_key.retain(|_, link_tunnel| {
                link_tunnel.try_lock().map_or(true, |it| it.tunnel.as_ref().is_some_and(Tunnel::is_busy))
            });
            if by_key.len() >= MAX_LINKS {
                return Err(NodeProblem::failed(format!("this node is connected to {MAX_LINKS} services already"))
                    .next(NextStep::Disconnect));
            }
        }
        Ok(by_key.entry(key).or_default().clone())
    }
}

impl Tunnels {
    /// Ends all tunnels. Connections through them break at once.
    pub(crate) async fn end_tunnels(&self) {
        self.open.orderly_end.run().await;
    }

    /// Counts exposed addresses and connections.
    pub(in crate::node) fn services(&self) -> Services {
        let exposed = self.exposed();
        Services {
            exposed: exposed.len(),
            incoming: exposed.iter().map(|exposed| exposed.connections).sum(),
            outgoing: self.open.connections.load(Ordering::Relaxed),
        }
    }

    /// Opens a connection to a service, in a tunnel with room for it.
    pub(super) async fn open_connection(
        &self,
        link: &ConnectLink,
        allow_weak: bool,
    ) -> Result<(Tunnel, Connection), NodeProblem> {
        for _ in 0..TRIES {
            let tunnel = self.tunnel(link, allow_weak).await?;
            if let Some(connection) = tunnel.open().await {
                return Ok((tunnel, connection));
            }
        }
        Err(NodeProblem::new(Code::Unreachable, "the path to the service breaks again and again")
            .next(NextStep::CheckConnection))
    }

    /// Returns the tunnel of a link. Opens one if none works.
    pub(super) async fn tunnel(&self, link: &ConnectLink, allow_weak: bool) -> Result<Tunnel, NodeProblem> {
        self.node.check_network(&link.network)?;
        let began = Instant::now();
        let link_tunnel = self.open.for_key(link.key)?;
        let mut link_tunnel = link_tunnel.lock().await;
        if let Some(tunnel) = link_tunnel.tunnel.as_ref().filter(|tunnel| tunnel.has_room()) {
            return Ok(tunnel.clone());
        }
        // Everybody who waited for this try shares its failure. Otherwise, they would all try one after the other.
        if let Some(failure) = link_tunnel.failure.as_ref().filter(|it| it.at > began && it.allow_weak == allow_weak) {
            return Err(failure.problem.clone());
        }
        self.node.check_nodes("connect", allow_weak).await?;
        let opened = self.open_tunnel(link, allow_weak).await;
        match &opened {
            Ok(tunnel) => link_tunnel.tunnel = Some(tunnel.clone()),
            Err(problem) => {
                link_tunnel.failure = Some(OpenFailure { at: Instant::now(), allow_weak, problem: problem.clone() });
            }
        }
        opened
    }

    /// Opens a tunnel, which lasts until nobody uses it.
    async fn open_tunnel(&self, link: &ConnectLink, allow_weak: bool) -> Result<Tunnel, NodeProblem> {
        let Reached { mut stream, can_last, hit } = self.reach(link, allow_weak, None).await?;
        let account = self.node.net.host().memory_budget().open_anonymous(link.key);
        if !can_last {
            return Ok(Tunnel::with_account(stream, account));
        }
        let begin = async {
            tunnel::send_tunnel(&mut stream, None).await?;
            tunnel::read_tunnel(&mut stream).await?.ok_or(io::ErrorKind::InvalidData.into())
        };
        let begun = timeout(OPEN_WITHIN, begin).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let id = begun.map_err(|error| explain_cut(&error))?;
        let (stream, supply) = LastingStream::with_account(stream, &account);
        let keeper = TunnelKeeper { tunnels: self.clone(), link: link.clone(), allow_weak, id, hit };
        tasks::spawn(keeper.run(supply));
        Ok(Tunnel::lasting(stream))
    }

    /// Opens a stream to a service, and proves that this node has the link. Without an answer at the place where the service was `before`, it
    /// searches again.
    async fn reach(&self, link: &ConnectLink, allow_weak: bool, before: Option<&Hit>) -> Result<Reached, NodeProblem> {
        let query = Query::Root(link.tag()).encode().map_err(|error| NodeProblem::failed(error.to_string()))?;
        let allow_weak = allow_weak || self.node.allows_weak() == Some(true);
        let handle = self.node.handle().clone().with_weak_anonymity(allow_weak).with_deadline(OPEN_WITHIN);
        let search = async {
            if before.is_some() {
                sleep(SEARCH_AFTER).await;
            }
            handle.open_key_early(query, link.key, tunnel::EARLY).await
        };
        let opened = match before {
            None => search.await,
            Some(hit) => {
                let again = handle.connect_early(hit, allow_weak, tunnel::EARLY);
                let again = again.map_ok(|(stream, can_last)| (stream, can_last, hit.clone()));
                select_ok([again.boxed(), search.boxed()]).await.map(|(opened, _)| opened)
            }
        };
        let (mut stream, can_last, hit) = opened.map_err(|failure| explain_failure(&failure))?;
        send_greeting(&mut stream, &link.password).await.map_err(|error| explain_cut(&error))?;
        Ok(Reached { stream, can_last, hit })
    }
}

/// A stream to a service.
struct Reached {
    stream: AnonymousStream,
    /// Whether a tunnel can go on over other streams.
    can_last: bool,
    /// Where the service is.
    hit: Hit,
}

/// Gives a tunnel another stream whenever one is cut.
struct TunnelKeeper {
    tunnels: Tunnels,
    link: ConnectLink,
    allow_weak: bool,
    id: TunnelId,
    /// Where the service was last.
    hit: Hit,
}

impl TunnelKeeper {
    /// Runs until the tunnel ends or the node stops.
    async fn run(mut self, mut supply: StreamSupply<AnonymousStream>) {
        let orderly_end = self.tunnels.open.orderly_end.clone();
        let _open = orderly_end.add();
        let keeping = async {
            while supply.wait_for_cut().await {
                let Ok(Some(stream)) = timeout(WAIT_FOR_STREAM, self.reopen()).await else { return };
                supply.replace(stream).await;
            }
        };
        orderly_end.token().run_until_cancelled(keeping).await;
        supply.end().await;
    }

    /// Opens another stream. Returns `None` if the service cannot continue the tunnel.
    async fn reopen(&mut self) -> Option<AnonymousStream> {
        let (began, mut failures) = (Instant::now(), 0_u32);
        loop {
            match self.tunnels.reach(&self.link, self.allow_weak, Some(&self.hit)).await {
                Ok(Reached { can_last: false, .. }) => return None,
                Ok(Reached { mut stream, hit, .. }) => {
                    self.hit = hit;
                    if tunnel::send_tunnel(&mut stream, Some(&self.id)).await.is_ok() {
                        tracing::debug!(target: "neblo", after = ?began.elapsed(), "a tunnel goes on over another stream");
                        return Some(stream);
                    }
                }
                Err(problem) => tracing::debug!(target: "neblo", %problem, "a tunnel waits for another stream"),
            }
            sleep(PAUSE.after(failures)).await;
            failures = failures.saturating_add(1);
        }
    }
}

/// Explains why no tunnel opened. If this node was ready, the other one may be offline.
fn explain_failure(failure: &Failure) -> NodeProblem {
    let problem = match failure {
        Failure::NotFound => NodeProblem::new(Code::NotFound, "nobody exposes this now"),
        failure => failure::explain("connect", failure),
    };
    match failure {
        Failure::NotFound
        | Failure::TimedOut
        | Failure::NextHopDied
        | Failure::NoReceiver
        | Failure::Gone
        | Failure::StreamRefused(Refusal::Unknown | Refusal::Unreachable | Refusal::Withdrawn) => {
            problem.next(NextStep::AskAboutService)
        }
        _ => problem,
    }
}

/// Explains that a stream was cut before it carried a connection.
fn explain_cut(error: &io::Error) -> NodeProblem {
    NodeProblem::new(Code::Unreachable, format!("the path to the service broke: {error}"))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};
    use tokio::time::timeout;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[test]
    fn a_node_that_does_not_answer_may_be_offline() {
        let suspects_other = |failure| explain_failure(&failure).next == Some(NextStep::AskAboutService);
        assert!(suspects_other(Failure::TimedOut) && suspects_other(Failure::StreamRefused(Refusal::Unreachable)));
        assert!(!suspects_other(Failure::NotSubscribed) && !suspects_other(Failure::StreamRefused(Refusal::Full)));
    }

    #[tokio::test]
    async fn tunnels_without_a_connection_make_room_for_others() {
        let (tunnels, mut services) = (OpenTunnels::default(), Vec::new());
        for key in (0..).take(CLOSE_IDLE_AT) {
            let (stream, service) = duplex(1024);
            tunnels.for_key([key; 32]).unwrap().lock().await.tunnel = Some(Tunnel::new(stream.compat()));
            services.push(service);
        }
        let busy = tunnels.for_key([0; 32]).unwrap().lock().await.tunnel.clone().unwrap();
        let _connection = busy.open().await.unwrap();
        tunnels.for_key([99; 32]).unwrap();
        let left: Vec<_> = tunnels.by_key.lock().keys().map(|key| key[0]).collect();
        assert_eq!(left, [0, 99]);
        for service in services.iter_mut().skip(1) {
            let mut last_bytes = Vec::new();
            let closed = timeout(Duration::from_secs(20), service.read_to_end(&mut last_bytes)).await;
            closed.expect("in time").unwrap();
        }
        assert!(busy.is_open());
    }
}
