//! The row by which an exit tells all members where it is, and which topics it serves.

use libp2p_gossipsub::TopicHash;
use libp2p_identity::PeerId;
use neblo_protocol::context::Contact;
use prost::Message as _;

/// Begins the payload. No name of a service has a control character.
pub(super) const PREFIX: &[u8] = b"gossip exit\0";
/// Most topics in a row. They fit a publication.
const MAX_TOPICS: usize = 512;

#[derive(Clone, PartialEq, prost::Message)]
struct ExitRow {
    #[prost(bytes = "vec", tag = "1")]
    peer: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    addresses: Vec<Vec<u8>>,
    #[prost(fixed64, repeated, tag = "3")]
    topics: Vec<u64>,
}

fn hash_topic(topic: &TopicHash) -> u64 {
    let hash = blake3::derive_key("neblo 1 gossip topic", topic.as_str().as_bytes());
    u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
}

pub(super) fn encode<'a>(exit: &Contact<PeerId>, topics: impl Iterator<Item = &'a TopicHash>) -> Vec<u8> {
    let row = ExitRow {
        peer: exit.peer.to_bytes(),
        addresses: exit.addresses().map(<[u8]>::to_vec).collect(),
        topics: topics.take(MAX_TOPICS).map(hash_topic).collect(),
    };
    [PREFIX, &row.encode_to_vec()].concat()
}

/// Returns the exit of a row, if that serves this topic.
pub(super) fn find_exit(payload: &[u8], topic: &TopicHash) -> Option<Contact<PeerId>> {
    let row =
        ExitRow::decode(payload.strip_prefix(PREFIX)?).ok().filter(|row| row.topics.contains(&hash_topic(topic)))?;
    Some(Contact::new(PeerId::from_bytes(&row.peer).ok()?, row.addresses))
}
