//! `neblo-address:` messages, by which a member tells its friends where the circle is reachable now.
//!
//! Version 1 has these fields in its envelope: the network's name, the sender's [`Chain`], the peers as in a join code, and a signature.
//! The chain starts with its length in two bytes. The sender signs `neblo 1 addresses` and all fields before the signature.

use std::{fmt, str::FromStr};

use libp2p::Multiaddr;
use libp2p::identity::{Keypair, PublicKey};
use neblo_behaviour::swarm::circle::Chain;

use super::envelope::{self, Fields, push_field, push_long_field};
use super::join_code::{list_addresses, push_peers, read_peers};
use super::network::is_network_name;
use super::{CodeError, InvitedPeer, MAX_ADDRESSES, MAX_PEERS, Scheme};

const VERSION: u8 = 1;
/// Longest signature, as in the protocol.
const MAX_SIGNATURE: usize = 96;

/// The present addresses of a circle, signed by a member. It has neither the circle's secret nor a code, so it lets nobody in.
///
/// Parse it from pasted text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressMessage {
    network: String,
    pub(crate) sender: Chain,
    peers: Vec<InvitedPeer>,
    signature: Vec<u8>,
}

impl AddressMessage {
    pub(crate) fn sign(identity: &Keypair, network: String, sender: Chain, peers: Vec<InvitedPeer>) -> Self {
        let unsigned = Self { network, sender, peers, signature: Vec::new() };
        Self { signature: identity.sign(&unsigned.write_signed()).unwrap_or_default(), ..unsigned }
    }

    /// Returns the name of its network.
    pub fn network(&self) -> &str {
        &self.network
    }

    /// Returns the addresses of all peers, each ending in `/p2p/<peer id>`.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        list_addresses(&self.peers)
    }

    /// Returns whether the member at the end of its chain has signed it.
    pub(crate) fn is_signed(&self) -> bool {
        let key = PublicKey::try_decode_protobuf(self.sender.member());
        key.is_ok_and(|key| key.verify(&self.write_signed(), &self.signature))
    }

    fn encode_unsigned(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        push_field(&mut bytes, self.network.as_bytes());
        push_long_field(&mut bytes, &self.sender.to_bytes());
        push_peers(&mut bytes, &self.peers);
        bytes
    }

    fn write_signed(&self) -> Vec<u8> {
        [b"neblo 1 addresses".as_slice(), &self.encode_unsigned()].concat()
    }

    fn encode(&self) -> Vec<u8> {
        [self.encode_unsigned(), self.signature.clone()].concat()
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodeError> {
        let mut fields = Fields(bytes);
        let network = fields.read_name(is_network_name)?;
        let sender = Chain::from_bytes(fields.read_long_field()?);
        let sender = sender.map_err(|_| CodeError::Invalid("it does not say who has sent it"))?;
        let peers = read_peers(&mut fields)?;
        if !(1..=MAX_PEERS).contains(&peers.len()) || peers.iter().any(|peer| peer.addresses.len() > MAX_ADDRESSES) {
            return Err(CodeError::Invalid("it names no address, or too many"));
        }
        if fields.0.len() > MAX_SIGNATURE {
            return Err(CodeError::Invalid("it has more data than its version allows"));
        }
        Ok(Self { network, sender, peers, signature: fields.rest().to_vec() })
    }
}

impl fmt::Display for AddressMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&envelope::write(Scheme::Address, VERSION, &self.encode()))
    }
}

impl FromStr for AddressMessage {
    type Err = CodeError;

    /// Parses a pasted message, in either case, with or without other words around it.
    fn from_str(text: &str) -> Result<Self, CodeError> {
        let (VERSION, bytes) = envelope::read(Scheme::Address, text)? else { return Err(CodeError::Newer) };
        Self::decode(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_behaviour::swarm::circle;
    use neblo_fuzz::{Run, fuzz_tests};

    fn sign_message() -> AddressMessage {
        let founder = Keypair::ed25519_from_bytes([1; 32]).unwrap();
        let peer = InvitedPeer::new(founder.public().to_peer_id(), vec!["/ip4/192.0.2.7/tcp/4001".parse().unwrap()]);
        AddressMessage::sign(&founder, "chess".into(), circle::found(&founder), vec![peer])
    }

    #[test]
    fn a_pasted_message_reads_back_and_nobody_can_change_its_addresses() {
        let mut message: AddressMessage = format!("New address:\n> {}\nBye", sign_message()).parse().unwrap();
        assert!(message == sign_message() && message.is_signed());
        message.peers[0].addresses = vec!["/ip4/192.0.2.8/tcp/4001".parse().unwrap()];
        assert!(!message.is_signed());
    }

    #[test]
    fn a_message_names_its_network_and_the_peer_of_each_address() {
        let message = sign_message();
        let address = format!("/ip4/192.0.2.7/tcp/4001/p2p/{}", message.peers[0].id);
        assert_eq!(message.network(), "chess");
        assert_eq!(message.addresses(), [address.parse::<Multiaddr>().unwrap()]);
    }

    #[test]
    fn peers_addresses_and_the_signature_are_accepted_up_to_their_limits() {
        let sample = sign_message();
        for (peers, addresses, signature, is_accepted) in [
            (1, 1, 64, true),
            (MAX_PEERS, MAX_ADDRESSES, MAX_SIGNATURE, true),
            (0, 1, 64, false),
            (MAX_PEERS + 1, 1, 64, false),
            (1, MAX_ADDRESSES + 1, 64, false),
            (1, 1, MAX_SIGNATURE + 1, false),
        ] {
            let peer = InvitedPeer::new(sample.peers[0].id, vec![sample.peers[0].addresses[0].clone(); addresses]);
            let message = AddressMessage { peers: vec![peer; peers], signature: vec![0; signature], ..sample.clone() };
            assert_eq!(
                AddressMessage::decode(&message.encode()).is_ok(),
                is_accepted,
                "{peers}, {addresses}, {signature}"
            );
        }
    }

    fn fuzz(run: Run) {
        let sample = sign_message();
        run.fuzz("address message", &[sample.encode()], |bytes| {
            let Ok(message) = AddressMessage::decode(bytes) else { return false };
            assert_eq!(message.to_string().parse().as_ref(), Ok(&message));
            assert!(message == sample || !message.is_signed());
            true
        });
    }

    fuzz_tests!(fuzz);
}
