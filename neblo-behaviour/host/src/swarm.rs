//! A swarm, whatever behaviour a program has added to it. The code that drives it thus compiles once.

use std::io;
use std::task::{Context, Poll};

use futures::StreamExt;
use libp2p::core::transport::ListenerId;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, TransportError};

use crate::behaviour::{Behaviour, BehaviourEvent};

/// The methods of [`Swarm`] that a host needs.
pub(crate) trait AnySwarm: Send {
    fn behaviour(&self) -> &Behaviour;
    fn behaviour_mut(&mut self) -> &mut Behaviour;
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<SwarmEvent<BehaviourEvent>>;
    fn local_peer_id(&self) -> &PeerId;
    fn listen_on(&mut self, address: Multiaddr) -> Result<ListenerId, TransportError<io::Error>>;
    fn remove_listener(&mut self, listener: ListenerId);
    fn external_addresses(&self) -> Box<dyn Iterator<Item = &Multiaddr> + '_>;
    fn add_external_address(&mut self, address: Multiaddr);
    fn remove_external_address(&mut self, address: &Multiaddr);
    fn dial(&mut self, opts: DialOpts) -> Result<(), DialError>;
    fn is_connected(&self, peer: &PeerId) -> bool;
    fn list_connected(&self) -> Vec<PeerId>;
    fn close_connection(&mut self, connection: ConnectionId);
    /// Closes all connections to a peer, if it has any.
    fn disconnect(&mut self, peer: PeerId);
}

/// A behaviour that contains the host's own one, and has its events.
pub(crate) trait HasHost: NetworkBehaviour<ToSwarm = BehaviourEvent> + Send {
    fn host(&self) -> &Behaviour;
    fn host_mut(&mut self) -> &mut Behaviour;
}

impl HasHost for Behaviour {
    fn host(&self) -> &Behaviour {
        self
    }

    fn host_mut(&mut self) -> &mut Behaviour {
        self
    }
}

impl<B: HasHost> AnySwarm for Swarm<B> {
    fn behaviour(&self) -> &Behaviour {
        self.behaviour().host()
    }

    fn behaviour_mut(&mut self) -> &mut Behaviour {
        self.behaviour_mut().host_mut()
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<SwarmEvent<BehaviourEvent>> {
        match self.poll_next_unpin(cx) {
            Poll::Ready(Some(event)) => Poll::Ready(event),
            // A swarm never ends.
            _ => Poll::Pending,
        }
    }

    fn local_peer_id(&self) -> &PeerId {
        self.local_peer_id()
    }

    fn listen_on(&mut self, address: Multiaddr) -> Result<ListenerId, TransportError<io::Error>> {
        self.listen_on(address)
    }

    fn remove_listener(&mut self, listener: ListenerId) {
        self.remove_listener(listener);
    }

    fn external_addresses(&self) -> Box<dyn Iterator<Item = &Multiaddr> + '_> {
        Box::new(self.external_addresses())
    }

    fn add_external_address(&mut self, address: Multiaddr) {
        self.add_external_address(address);
    }

    fn remove_external_address(&mut self, address: &Multiaddr) {
        self.remove_external_address(address);
    }

    fn dial(&mut self, opts: DialOpts) -> Result<(), DialError> {
        self.dial(opts)
    }

    fn is_connected(&self, peer: &PeerId) -> bool {
        self.is_connected(peer)
    }

    fn list_connected(&self) -> Vec<PeerId> {
        self.connected_peers().copied().collect()
    }

    fn close_connection(&mut self, connection: ConnectionId) {
        self.close_connection(connection);
    }

    fn disconnect(&mut self, peer: PeerId) {
        let _has_gone = self.disconnect_peer_id(peer);
    }
}
