//! What author and exit say to each other: a message as the specification of libp2p's pubsub has it, and a verdict.

use libp2p_gossipsub::{RawMessage, TopicHash};
use libp2p_identity::{Keypair, PeerId, PublicKey};
use prost::Message as _;
use rand::{Rng, RngExt};

/// The specification puts this before the bytes that a source signs.
const SIGNING_PREFIX: &[u8] = b"libp2p-pubsub:";

/// The specification's `Message`. It needs no `key`, because an Ed25519 source contains its own.
#[derive(Clone, PartialEq, prost::Message)]
struct WireMessage {
    #[prost(bytes = "vec", optional, tag = "1")]
    from: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    data: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    seqno: Option<Vec<u8>>,
    #[prost(string, required, tag = "4")]
    topic: String,
    #[prost(bytes = "vec", optional, tag = "5")]
    signature: Option<Vec<u8>>,
}

/// The exit's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Its gossipsub has forwarded the message.
    Accepted = 1,
    /// Its gossipsub has had the message before.
    Duplicate = 2,
    Invalid = 3,
    /// It is over its rate, or has no peer in the topic.
    Unavailable = 4,
}

impl Verdict {
    pub(super) fn encode(self) -> Vec<u8> {
        vec![self as u8]
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        let known = [Self::Accepted, Self::Duplicate, Self::Invalid];
        known.into_iter().find(|verdict| verdict.encode() == bytes).unwrap_or(Self::Unavailable)
    }
}

/// Creates a message without a source.
pub(super) fn create_message(topic: TopicHash, data: Vec<u8>) -> RawMessage {
    RawMessage { source: None, data, sequence_number: None, topic, signature: None, key: None, validated: false }
}

/// Signs a message with a key that serves for nothing else.
pub(super) fn sign_with_new_key(mut message: RawMessage, rng: &mut impl Rng) -> Option<RawMessage> {
    let key = Keypair::ed25519_from_bytes(rng.random::<[u8; 32]>()).ok()?;
    message.source = Some(key.public().to_peer_id());
    message.sequence_number = Some(1);
    message.signature = Some(key.sign(&list_signed_bytes(&message)).ok()?);
    Some(message)
}

fn to_wire(message: &RawMessage) -> WireMessage {
    WireMessage {
        from: message.source.map(PeerId::to_bytes),
        data: Some(message.data.clone()),
        seqno: message.sequence_number.map(|number| number.to_be_bytes().to_vec()),
        topic: message.topic.to_string(),
        signature: message.signature.clone(),
    }
}

fn list_signed_bytes(message: &RawMessage) -> Vec<u8> {
    [SIGNING_PREFIX, &WireMessage { signature: None, ..to_wire(message) }.encode_to_vec()].concat()
}

pub(super) fn encode(message: &RawMessage) -> Vec<u8> {
    to_wire(message).encode_to_vec()
}

/// Decodes a message that the exit's peers will accept from it: a validly signed one, or else one without any source.
pub(super) fn decode(bytes: &[u8], is_signed: bool) -> Option<RawMessage> {
    let wire = WireMessage::decode(bytes).ok()?;
    let mut message = create_message(TopicHash::from_raw(wire.topic), wire.data?);
    if !is_signed {
        return (wire.from.is_none() && wire.seqno.is_none() && wire.signature.is_none()).then_some(message);
    }
    let source = PeerId::from_bytes(&wire.from?).ok()?;
    let key = PublicKey::try_decode_protobuf(source.as_ref().digest()).ok().filter(|key| key.to_peer_id() == source)?;
    let signature = wire.signature?;
    message.source = Some(source);
    message.sequence_number = Some(u64::from_be_bytes(wire.seqno?.try_into().ok()?));
    if !key.verify(&list_signed_bytes(&message), &signature) {
        return None;
    }
    Some(RawMessage { signature: Some(signature), ..message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_takes_only_the_form_that_its_peers_accept() {
        let bare = create_message(TopicHash::from_raw("news"), b"hello".to_vec());
        let signed = sign_with_new_key(bare.clone(), &mut rand::rng()).unwrap();
        assert_eq!(decode(&encode(&bare), false), Some(bare.clone()));
        assert_eq!(decode(&encode(&signed), true), Some(signed.clone()));
        assert_eq!(decode(&encode(&bare), true), None);
        assert_eq!(decode(&encode(&signed), false), None);
        let bytes = encode(&signed);
        assert_eq!(bytes.len(), signed.raw_protobuf_len());
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(decode(&changed, true), None, "byte {at}");
            assert_eq!(decode(&bytes[..at], true), None, "{at} bytes");
        }
    }
}
