//! Founds circles, and makes and accepts their invitations (design D28).
//!
//! A circle is a network that only invited nodes get into. However many nodes a member runs, together they count as one.
//!
//! ```
//! use libp2p::identity::Keypair;
//! use neblo_behaviour::swarm::circle::{self, Circle, Invite};
//! use neblo_behaviour::Config;
//!
//! let (founder, friend) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
//! let founders_chain = circle::found(&founder);
//! // These bytes let their holder in, so they travel privately, together with the network's name.
//! let bytes = circle::invite(&founder, &founders_chain, 1).unwrap().to_bytes();
//!
//! let chain = circle::accept(&friend, &Invite::from_bytes(&bytes).unwrap()).unwrap();
//! let config = Config::default().with_network("photos/a long random secret").with_circle(Circle::new(chain, Vec::new()));
//! # assert!(config.circle().is_some());
//! ```
//!
//! Each node keeps its chain, and the bytes of [`Event::CircleMemory`](super::Event::CircleMemory), for its next start.
//! [`remove_code`] takes an invitation back. The crate `neblo-host` also closes invitations that have been used.

use libp2p_identity::Keypair;
use neblo_protocol::interface::Failure;
use neblo_protocol::seal::Keys;

use super::Handle;
use super::keys::SwarmKeys;
pub use neblo_protocol::circle::{Chain, Circle, CircleStatus, CodeKey, Invite, KnownCode, KnownNode, MAX_STEPS};

/// Founds a circle. Returns the founder's chain.
pub fn found(identity: &Keypair) -> Chain {
    Chain::found(&SwarmKeys::new(identity.clone()))
}

/// Makes an invitation. Returns `None` if the inviter's own chain has [`MAX_STEPS`] already.
///
/// The founder says for how many `people` it is, or 0 for a further computer of its own. Nodes that others invite count as part of
/// their inviter.
pub fn invite(identity: &Keypair, chain: &Chain, people: u8) -> Option<Invite> {
    invite_with_secret(identity, chain, people, rand::random())
}

/// Makes an invitation like [`invite`], from 16 random bytes of yours. Anybody who knows them can enter the circle.
pub fn invite_with_secret(identity: &Keypair, chain: &Chain, people: u8, secret: [u8; 16]) -> Option<Invite> {
    chain.invite(&SwarmKeys::new(identity.clone()), &derive_code_keys(secret)?, secret, people)
}

/// Returns the chain with which this identity enters the circle, or `None` if the invitation is forged.
pub fn accept(identity: &Keypair, invite: &Invite) -> Option<Chain> {
    invite.accept(&derive_code_keys(invite.seed)?, &identity.public().encode_protobuf())
}

/// Returns the public key of an invitation. It lets nobody in, but is enough to take the invitation back.
#[doc(alias("code_id"))]
pub fn name_code(invite: &Invite) -> CodeKey {
    derive_code_keys(invite.seed).and_then(|keys| CodeKey::new(keys.identity())).unwrap_or_default()
}

/// Returns whether a node has heard that one of its codes was taken back, or closed before it came. It then needs a new invitation.
pub fn is_removed(identity: &Keypair, circle: &Circle) -> bool {
    circle.is_removed(&SwarmKeys::new(identity.clone()), identity.public().to_peer_id())
}

/// Returns whether a node would let in the member at the end of `chain`, as far as its memory tells.
pub fn admits(identity: &Keypair, circle: &Circle, chain: &Chain) -> bool {
    circle.admits(&SwarmKeys::new(identity.clone()), identity.public().to_peer_id(), chain)
}

/// Returns who belongs to a running node's circle, or `None` in an open network.
///
/// # Errors
///
/// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
pub async fn describe(neblo: &Handle) -> Result<Option<CircleStatus>, Failure> {
    neblo.describe_circle().await
}

/// Takes back a code that this node has made, or one that came from those whom it has invited.
///
/// All nodes that came through the code are removed. Members that are away learn it from any other when they return.
///
/// # Errors
///
/// - [`Invalid`](Failure::Invalid): the network is open, or this node's person has taken back too many codes.
/// - [`Closed`](Failure::Closed): the node has stopped.
/// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
pub async fn remove_code(neblo: &Handle, code: CodeKey) -> Result<(), Failure> {
    neblo.remove_code(code).await
}

fn derive_code_keys(seed: [u8; 16]) -> Option<SwarmKeys> {
    Keypair::ed25519_from_bytes(blake3::derive_key("neblo 1 code key", &seed)).ok().map(SwarmKeys::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_gets_in_by_a_code_that_a_stranger_has_signed_in_the_founders_name() {
        let [founder, stranger, newcomer] = [(); 3].map(|()| Keypair::generate_ed25519());
        let chain = found(&founder);
        let circle = Circle::new(chain.clone(), Vec::new());
        let gets_in = |signer: &Keypair| {
            let code = invite(signer, &chain, 1).unwrap();
            accept(&newcomer, &code).is_some_and(|newcomers| admits(&founder, &circle, &newcomers))
        };
        assert!(gets_in(&founder));
        assert!(!gets_in(&stranger));
    }
}
