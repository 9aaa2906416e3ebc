//! Finds setups that cannot work, so that calls fail at once and say why.

use libp2p_identity::{KeyType, Keypair, PeerId};
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};
use neblo_protocol::Config;
use neblo_protocol::interface::Failure;
use neblo_protocol::node::Hello;

const WRONG_KEY_TYPE: &str = "the swarm's key must be Ed25519 or secp256k1, because members sign with it";
const OTHER_KEY: &str = "NEBLO's key is not that of the swarm: pass the swarm's own key to `Behaviour::new`";
const SECOND_CIRCLE: &str =
    "a swarm can hold only one circle, because all circles have the same protocol: use another swarm";

/// An id that no peer can have, as an identity multihash.
///
/// A behaviour cannot see the others of its swarm, but all hear of a failed dial. So a circle's node dials this id once, without an
/// address. Nothing leaves the machine. A node that hears of that before its own dial is the second one.
const CIRCLE_MARKER: &[u8] = b"\x00\x0cneblo circle";

/// The peers' reports about this node's identity. A behaviour cannot see the swarm's key itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Identity {
    Unconfirmed,
    /// A peer that this node has dialled knows it under another one.
    Contradicted,
    Confirmed,
}

#[derive(Debug)]
pub(in crate::swarm::behaviour) struct Setup {
    fault: Option<&'static str>,
    /// The id that a circle's node has yet to dial.
    marker: Option<PeerId>,
    short_id: [u8; 8],
    identity: Identity,
    has_warned: bool,
}

/// Returns the last bytes of a peer id. They are part of its key or of that key's hash.
pub(in crate::swarm::behaviour) fn shorten_peer_id(peer: PeerId) -> [u8; 8] {
    peer.to_bytes().last_chunk().copied().unwrap_or_default()
}

impl Setup {
    pub(super) fn new(keypair: &Keypair, config: &Config) -> Self {
        let signs = config.subgroups() || config.circle().is_some();
        let mut setup = Self {
            fault: None,
            marker: config.circle().and_then(|_| PeerId::from_bytes(CIRCLE_MARKER).ok()),
            short_id: shorten_peer_id(keypair.public().to_peer_id()),
            identity: Identity::Unconfirmed,
            has_warned: false,
        };
        if signs && !matches!(keypair.key_type(), KeyType::Ed25519 | KeyType::Secp256k1) {
            setup.refuse(WRONG_KEY_TYPE);
        }
        setup
    }

    fn refuse(&mut self, fault: &'static str) {
        tracing::error!(target: "neblo", "this node cannot join: {fault}");
        self.fault = Some(fault);
        self.marker = None;
    }

    /// Returns why this node can never join.
    pub(in crate::swarm::behaviour) fn find_fault(&self) -> Option<Failure> {
        self.fault.map(Failure::Invalid)
    }

    /// Returns the same, or what peers say. A single liar cannot keep this node out, because any other peer overrules it.
    pub(in crate::swarm::behaviour) fn find_likely_fault(&self) -> Option<Failure> {
        let by_peers = (self.identity == Identity::Contradicted).then_some(OTHER_KEY);
        self.fault.or(by_peers).map(Failure::Invalid)
    }

    /// Returns the dial that shows this circle's node to the other behaviours, once.
    pub(in crate::swarm::behaviour) fn take_marker_dial(&mut self) -> Option<DialOpts> {
        Some(DialOpts::peer_id(self.marker.take()?).condition(PeerCondition::Always).addresses(Vec::new()).build())
    }

    pub(super) fn on_dial_failed(&mut self, peer: Option<PeerId>) {
        if peer.is_some() && peer == self.marker {
            self.refuse(SECOND_CIRCLE);
        }
    }

    /// Returns false if the sender of a `Hello` knows this node under another identity. `is_dialled` says that this node has chosen it.
    pub(in crate::swarm::behaviour) fn check_identity(&mut self, hello: &Hello, is_dialled: bool) -> bool {
        let Some(receiver) = hello.receiver.filter(|_| self.identity != Identity::Confirmed) else { return true };
        if receiver == self.short_id {
            self.identity = Identity::Confirmed;
            return true;
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(target: "neblo", "a peer says that {OTHER_KEY}");
        }
        if is_dialled {
            self.identity = Identity::Contradicted;
        }
        false
    }
}
