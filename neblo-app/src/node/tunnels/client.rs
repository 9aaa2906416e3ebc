//! Tunnels to services of other nodes. Each link has one. The node dials it on demand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use neblo_behaviour::internal::AddressExt;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{internal::layers::Dialer, net::Address};
use neblo_protocol::interface::{Consent, Failure, Refusal};
use parking_lot::Mutex;

use crate::{
    formats::{codes::connect::ConnectLink, query::Query},
    model::{Pause, Services},
    node::{
        failure,
        pauses::{check_chosen_pause, convert_pause, fail_if_paused},
        tunnels::Tunnels,
    },
    problem::{Code, NextStep, NodeProblem},
    streams::tunnel::{Connection, Tunnel},
};

/// Most tunnels.
const MAX_LINKS: usize = 256;
/// With this many tunnels, those without a connection close before another one opens. Each takes a place at its relays.
const CLOSE_IDLE_AT: usize = 8;
/// Time to open a tunnel. A program waits meanwhile.
const OPEN_WITHIN: Duration = Duration::from_secs(20);
/// Tries to open a connection. The tunnel may have broken a moment ago.
const TRIES: u32 = 3;

/// Locked while the node opens the tunnel, so that all connections wait for the same one.
pub(super) type SharedTunnel = Arc<tokio::sync::Mutex<LinkTunnel>>;

/// A caller's choices for times when few are online. Only callers with the same ones share a tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Choices {
    /// Those whom its command has trusted.
    pub(super) consent: Option<Arc<Consent>>,
    pub(super) pause: Pause,
}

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
    problem: NodeProblem,
}

/// The tunnels of this node, by key and password. A link with a wrong password must not get the tunnel of the right one.
#[derive(Debug, Default)]
pub(super) struct OpenTunnels {
    by_address: Mutex<BTreeMap<(Address, Choices), SharedTunnel>>,
    pub(super) connections: Arc<AtomicUsize>,
}

impl OpenTunnels {
    /// Returns the tunnel to the service with this address. It may have to be opened first.
    pub(super) fn for_address(&self, address: Address, choices: &Choices) -> Result<SharedTunnel, NodeProblem> {
        let key = (address, choices.clone());
        let mut by_address = self.by_address.lock();
        if !by_address.contains_key(&key) && by_address.len() >= CLOSE_IDLE_AT {
            // The node is opening those that are locked.
            by_address.retain(|_, link_tunnel| {
                link_tunnel.try_lock().map_or(true, |it| it.tunnel.as_ref().is_some_and(Tunnel::is_busy))
            });
            if by_address.len() >= MAX_LINKS {
                return Err(NodeProblem::failed(format!("this node is connected to {MAX_LINKS} services already"))
                    .next(NextStep::Disconnect));
            }
        }
        Ok(by_address.entry(key).or_default().clone())
    }

    /// Lists the last tunnel of each address. Those that the node is opening are missing.
    fn list_tunnels(&self) -> Vec<(Address, Tunnel)> {
        let all = self.by_address.lock();
        all.iter()
            .filter_map(|((address, _), it)| Some((address.clone(), it.try_lock().ok()?.tunnel.clone()?)))
            .collect()
    }

    /// Finds an open tunnel of a link, or else one that has ended.
    pub(super) fn find_tunnel(&self, link: &ConnectLink) -> Option<Tunnel> {
        let wanted = Address::new(link.key, Some(link.password));
        let tunnels = self.list_tunnels().into_iter().filter(|(address, _)| *address == wanted);
        tunnels.map(|(_, tunnel)| tunnel).max_by_key(Tunnel::is_open)
    }
}

impl Tunnels {
    /// Ends all tunnels. Connections through them break at once.
    pub(crate) async fn end_tunnels(&self) {
        self.node.handle().close_connections().await;
    }

    /// Counts the open tunnels to services of others, and to those of this node.
    pub(in crate::node) fn count_tunnels(&self) -> usize {
        let outgoing = self.open.list_tunnels().iter().filter(|(_, tunnel)| tunnel.is_open()).count();
        outgoing.saturating_add(self.count_incoming_tunnels())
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
        choices: &Choices,
    ) -> Result<(Tunnel, Connection), NodeProblem> {
        for _ in 0..TRIES {
            let tunnel = self.tunnel(link, choices).await?;
            let opened = fail_if_paused(self.node.clock(), tunnel.connection(), tunnel.open()).await;
            if let Some(connection) = opened.map_err(|failure| explain_failure(&failure))? {
                return Ok((tunnel, connection));
            }
        }
        Err(NodeProblem::new(Code::Unreachable, "the path to the service breaks again and again")
            .next(NextStep::CheckConnection))
    }

    /// Checks that a new caller can use a service. The open tunnel of an earlier one does not show that enough people are online now.
    pub(super) async fn check_service(&self, link: &ConnectLink, choices: &Choices) -> Result<(), NodeProblem> {
        check_chosen_pause(&self.node.watcher, "connect", choices.pause)?;
        self.tunnel(link, choices).await?;
        if choices.consent.is_some() {
            return Ok(());
        }
        self.node.check_nodes("connect", false).await?;
        self.node.handle().clone().with_deadline(OPEN_WITHIN).ready().await.map_err(|failure| explain_failure(&failure))
    }

    /// Returns the tunnel of a link. Opens one if none works.
    async fn tunnel(&self, link: &ConnectLink, choices: &Choices) -> Result<Tunnel, NodeProblem> {
        self.node.check_network(&link.network)?;
        let clock = self.node.handle().clock();
        let began = clock.now();
        let link_tunnel = self.open.for_address(Address::new(link.key, Some(link.password)), choices)?;
        let mut link_tunnel = link_tunnel.lock().await;
        if let Some(tunnel) = link_tunnel.tunnel.as_ref().filter(|tunnel| tunnel.has_room()) {
            return Ok(tunnel.clone());
        }
        // Everybody who waited for this try shares its failure. Otherwise, they would all try one after the other.
        if let Some(failure) = link_tunnel.failure.as_ref().filter(|failure| failure.at > began) {
            return Err(failure.problem.clone());
        }
        self.node.check_nodes("connect", choices.consent.is_some()).await?;
        let opened = self.open_tunnel(link, choices).await;
        match &opened {
            Ok(tunnel) => link_tunnel.tunnel = Some(tunnel.clone()),
            Err(problem) => {
                link_tunnel.failure = Some(OpenFailure { at: clock.now(), problem: problem.clone() });
            }
        }
        opened
    }

    /// Opens a tunnel, which lasts until nobody uses it.
    async fn open_tunnel(&self, link: &ConnectLink, choices: &Choices) -> Result<Tunnel, NodeProblem> {
        let query = Query::Root(link.tag()).encode().map_err(|error| NodeProblem::failed(error.to_string()))?;
        let handle = self.node.handle().clone().with_deadline(OPEN_WITHIN);
        let mut handle = handle.with_dial_pause_rule(convert_pause(choices.pause));
        if let Some(consent) = &choices.consent {
            handle = handle.with_consent(consent.clone());
        }
        let dialer = Dialer::for_exposed_port(handle, &Address::new(link.key, Some(link.password)), query);
        dialer.dial().await.map(Tunnel::adopt).map_err(|failure| explain_failure(&failure))
    }
}

/// Explains why no tunnel opened. If this node was ready, the other one may be offline.
fn explain_failure(failure: &Failure) -> NodeProblem {
    let problem = match failure {
        Failure::NotFound => NodeProblem::new(Code::NotFound, "nobody exposes this now"),
        // A service stays silent for a wrong password, so that it tells strangers nothing.
        Failure::StreamRefused(Refusal::Unreachable) => NodeProblem::new(
            Code::Unreachable,
            "the service does not answer: the path broke, or the link's password is wrong",
        ),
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

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::time::timeout;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;
    use crate::streams::tunnel::tests::{accept, open_tunnel};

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
            tunnels.for_address(Address::new([key; 32], None), &Choices::default()).unwrap().lock().await.tunnel =
                Some(open_tunnel(stream.compat()));
            services.push(crate::tasks::spawn(accept(service.compat(), drop)));
        }
        let busy = tunnels
            .for_address(Address::new([0; 32], None), &Choices::default())
            .unwrap()
            .lock()
            .await
            .tunnel
            .clone()
            .unwrap();
        let _connection = busy.open().await.unwrap();
        tunnels.for_address(Address::new([99; 32], None), &Choices::default()).unwrap();
        let left: Vec<_> = tunnels.by_address.lock().keys().map(|(address, _)| address.key()[0]).collect();
        assert_eq!(left, [0, 99]);
        for service in services.iter_mut().skip(1) {
            timeout(Duration::from_secs(20), service).await.expect("in time").unwrap();
        }
        assert!(busy.is_open());
    }
}
