//! Keeps libp2p's behaviours from dialling private addresses that peers state.
//!
//! Identify and the DHT remember each address that a peer names, and hole punching (DCUtR) dials them at once. So strangers could make this node
//! connect to its own machine or home network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::task::{Context, Poll};

use libp2p::core::{Endpoint, transport::PortUse};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, DialFailure, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::internal::address_policy::judge_stranger;

/// Most addresses of a peer to dial. libp2p's hole punching names no more.
const MAX_STATED: usize = 20;

fn is_allowed(address: &Multiaddr) -> bool {
    judge_stranger(address).is_ok()
}

/// A behaviour that dials only public addresses.
pub(crate) struct PublicOnly<B> {
    pub(crate) inner: B,
    /// Dials that the behaviour has just asked for.
    dials: BTreeSet<ConnectionId>,
    /// Dials without their private addresses, each with the one that it replaces.
    replaced: BTreeMap<ConnectionId, ConnectionId>,
    queue: VecDeque<DialOpts>,
}

impl<B> PublicOnly<B> {
    /// Wraps a behaviour.
    pub(crate) fn new(inner: B) -> Self {
        Self { inner, dials: BTreeSet::new(), replaced: BTreeMap::new(), queue: VecDeque::new() }
    }

    /// Dials a peer again, at its public addresses alone.
    fn replace(&mut self, dial: ConnectionId, peer: PeerId, public: Vec<Multiaddr>, role: Endpoint) {
        let opts = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(public);
        let opts = match role {
            Endpoint::Dialer => opts.build(),
            Endpoint::Listener => opts.override_role().build(),
        };
        self.replaced.insert(opts.connection_id(), dial);
        self.queue.push_back(opts);
    }
}

impl<B: NetworkBehaviour> NetworkBehaviour for PublicOnly<B> {
    type ConnectionHandler = B::ConnectionHandler;
    type ToSwarm = B::ToSwarm;

    delegate!(inner: handle_established_inbound_connection, on_connection_handler_event);

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let may_dial = addresses.len() <= MAX_STATED && addresses.iter().all(is_allowed);
        if self.dials.remove(&connection) && !may_dial {
            let public = addresses.iter().filter(|address| is_allowed(address));
            let public: Vec<_> = public.take(MAX_STATED).cloned().collect();
            if let Some(peer) = peer.filter(|_| !public.is_empty()) {
                self.replace(connection, peer, public, role);
            }
            return Err(ConnectionDenied::new(io::Error::other("not a public address")));
        }
        let mut known = self.inner.handle_pending_outbound_connection(connection, peer, addresses, role)?;
        known.retain(is_allowed);
        known.truncate(MAX_STATED);
        Ok(known)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.replaced.remove(&connection);
        self.inner.handle_established_outbound_connection(connection, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let FromSwarm::DialFailure(failure) = event else { return self.inner.on_swarm_event(event) };
        let dial = failure.connection_id;
        self.dials.remove(&dial);
        if self.replaced.values().any(|replaced| *replaced == dial) {
            // The other dial may succeed.
            return;
        }
        let connection_id = self.replaced.remove(&dial).unwrap_or(dial);
        self.inner.on_swarm_event(FromSwarm::DialFailure(DialFailure { connection_id, ..failure }));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some(opts) = self.queue.pop_front() {
            return Poll::Ready(ToSwarm::Dial { opts });
        }
        let polled = self.inner.poll(cx);
        if let Poll::Ready(ToSwarm::Dial { opts }) = &polled {
            self.dials.insert(opts.connection_id());
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use libp2p::swarm::DialError;

    use super::*;

    const PUBLIC: &str = "/ip4/203.0.113.7/tcp/1";
    const PRIVATE: &str = "/ip4/127.0.0.1/tcp/80";

    /// A behaviour that believes its peers.
    #[derive(Default)]
    struct Naive {
        stated: Vec<Multiaddr>,
        dial: Option<DialOpts>,
        failed: Vec<ConnectionId>,
    }

    impl NetworkBehaviour for Naive {
        type ToSwarm = std::convert::Infallible;

        use_no_connection!();

        fn handle_pending_outbound_connection(
            &mut self,
            _: ConnectionId,
            _: Option<PeerId>,
            _: &[Multiaddr],
            _: Endpoint,
        ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
            Ok(self.stated.clone())
        }

        fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
            if let FromSwarm::DialFailure(failure) = event {
                self.failed.push(failure.connection_id);
            }
        }

        fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
            self.dial.take().map_or(Poll::Pending, |opts| Poll::Ready(ToSwarm::Dial { opts }))
        }
    }

    fn parse(all: &[&str]) -> Vec<Multiaddr> {
        all.iter().map(|address| address.parse().unwrap()).collect()
    }

    fn next_dial(node: &mut PublicOnly<Naive>) -> Option<DialOpts> {
        match node.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(ToSwarm::Dial { opts }) => Some(opts),
            _ => None,
        }
    }

    fn fail(node: &mut PublicOnly<Naive>, connection_id: ConnectionId) {
        let failure = DialFailure { peer_id: None, error: &DialError::Aborted, connection_id };
        node.on_swarm_event(FromSwarm::DialFailure(failure));
    }

    #[test]
    fn private_addresses_that_a_peer_states_join_no_dial() {
        let circuit = format!("{PUBLIC}/p2p/{}/p2p-circuit", PeerId::random());
        let stated = parse(&[PRIVATE, PUBLIC, "/ip6/::1/tcp/80", "/ip4/10.0.0.1/tcp/80", &circuit]);
        let mut node = PublicOnly::new(Naive { stated, ..Naive::default() });
        let dial = ConnectionId::new_unchecked(1);
        let added = node.handle_pending_outbound_connection(dial, Some(PeerId::random()), &[], Endpoint::Dialer);
        assert_eq!(added.unwrap(), parse(&[PUBLIC, &circuit]));
    }

    #[test]
    fn a_dial_goes_on_without_the_private_addresses() {
        let peer = PeerId::random();
        let both = parse(&[PRIVATE, PUBLIC]);
        let dial = DialOpts::peer_id(peer).addresses(both.clone()).build();
        let first = dial.connection_id();
        let mut node = PublicOnly::new(Naive { dial: Some(dial), ..Naive::default() });
        assert_eq!(next_dial(&mut node).unwrap().connection_id(), first);
        assert!(node.handle_pending_outbound_connection(first, Some(peer), &both, Endpoint::Dialer).is_err());
        fail(&mut node, first);
        assert!(node.inner.failed.is_empty());
        let second = next_dial(&mut node).unwrap();
        let text = format!("{second:?}");
        assert!(text.contains("203.0.113.7") && !text.contains("127.0.0.1"), "{text}");
        let (second, public) = (second.connection_id(), parse(&[PUBLIC]));
        assert!(node.handle_pending_outbound_connection(second, Some(peer), &public, Endpoint::Dialer).is_ok());
        // The behaviour knows only its own dial.
        fail(&mut node, second);
        assert_eq!(node.inner.failed, [first]);
    }

    #[test]
    fn a_peer_cannot_make_this_node_dial_many_addresses() {
        let peer = PeerId::random();
        let many: Vec<Multiaddr> =
            (1..99).map(|port| format!("/ip4/203.0.113.7/tcp/{port}").parse().unwrap()).collect();
        let dial = DialOpts::peer_id(peer).addresses(many.clone()).build();
        let first = dial.connection_id();
        let mut node = PublicOnly::new(Naive { dial: Some(dial), ..Naive::default() });
        next_dial(&mut node).unwrap();
        assert!(node.handle_pending_outbound_connection(first, Some(peer), &many, Endpoint::Dialer).is_err());
        assert_eq!(format!("{:?}", next_dial(&mut node).unwrap()).matches("203.0.113.7").count(), MAX_STATED);
    }

    #[test]
    fn a_dial_to_private_addresses_alone_fails() {
        let (peer, private) = (PeerId::random(), parse(&[PRIVATE]));
        let dial = DialOpts::peer_id(peer).addresses(private.clone()).build();
        let first = dial.connection_id();
        let mut node = PublicOnly::new(Naive { dial: Some(dial), ..Naive::default() });
        next_dial(&mut node).unwrap();
        assert!(node.handle_pending_outbound_connection(first, Some(peer), &private, Endpoint::Dialer).is_err());
        fail(&mut node, first);
        assert!(next_dial(&mut node).is_none());
        assert_eq!(node.inner.failed, [first]);
    }
}
