//! The requests and responses of a store, as CBOR. `docs/protocol-extensions.md` describes them.

use neblo_protocol::address::OverlayAddr;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;

use super::record::{Digest, Fingerprint, Record};
use super::span::Span;
use super::view::Tag;

/// Most spans in one request. A comparison splits a span that differs into so many parts.
pub(super) const PARTS: u8 = 16;
/// Most entries in one response.
pub(super) const MAX_LISTED: usize = 1_024;
/// Bytes of records in one message, as they count in the quota. A larger record travels alone.
pub(super) const BATCH_SIZE: u64 = 48 << 10;
/// Most records in one message.
pub(super) const MAX_BATCH_LEN: usize = 256;
/// Most members of a store. Their addresses fit into one response.
pub(super) const MAX_MEMBERS: usize = 3_800;
/// Most members that one greeting calls gone.
pub(super) const MAX_GONE: usize = 16;

pub(super) type Address = ByteArray<16>;

pub(super) fn write_address(address: OverlayAddr) -> Address {
    address.to_bytes().into()
}

pub(super) fn read_address(address: Address) -> OverlayAddr {
    OverlayAddr::from_bytes(*address)
}

/// Asks whether a node runs the store. Nobody believes what it says about members before asking those.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Greeting {
    /// The sender, if it is a member.
    pub(super) from: Option<Address>,
    /// Whether the sender does not count the receiver as a member yet. It may have stored values without it.
    pub(super) is_new: bool,
    pub(super) gone: Vec<Address>,
    /// The tag of the members that the sender knows. It asks for the receiver's, if those differ.
    pub(super) known: Option<Tag>,
}

/// `owners` is the tag of the owners as the sender knows them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Greet(Greeting),
    /// A former member hands its records over, or has done so.
    Leave {
        member: Address,
        is_done: bool,
    },
    Read {
        address: Address,
        owners: Tag,
    },
    Write {
        record: Record,
        owners: Tag,
    },
    /// Asks for a fingerprint of each span.
    Compare {
        spans: Vec<Span>,
        owners: Tag,
    },
    /// Asks for the first entries in a span.
    List(Span),
    Fetch(Vec<Address>),
    /// Hands records over.
    Take(Vec<Record>),
}

/// An owner's answer to a reader.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    pub(super) record: Option<Record>,
    /// Whether it knows the same owners as the reader, and has received all data of the address.
    pub(super) is_settled: bool,
    /// Whether it has had no room for some of its records.
    pub(super) is_full: bool,
}

/// A member's answer to a comparison.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    /// `None` stands for too many records.
    pub(super) fingerprints: Vec<Option<Fingerprint>>,
    /// Whether it knows the same owners as the sender.
    pub(super) agrees: bool,
    /// Whether it still fetches its records.
    pub(super) is_receiving: bool,
}

/// A record's address, digest and size.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Listed(pub(super) Address, pub(super) Digest, pub(super) u64);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    /// The receiver's address and time, and perhaps all members that it knows.
    Member {
        address: Address,
        time: u64,
        members: Option<Vec<Address>>,
    },
    Noted,
    Read(Reading),
    /// The outcome of a write, and the record that stays in place of the written one.
    Written(Outcome, Option<Record>),
    Summary(Summary),
    /// The entries up to `last`.
    Entries {
        last: Address,
        entries: Vec<Listed>,
    },
    /// The records of the first addresses. `None` stands for one that has gone.
    Records(Vec<Option<Record>>),
    /// An outcome for each record.
    Taken(Vec<Outcome>),
    /// The receiver knows other owners, still receives its records, or is busy.
    NotYet,
    /// The owner's backend has failed.
    Failed,
}

/// The fate of a record at its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    #[serde(rename = "Ok")]
    Stored,
    /// The owner has a newer value.
    Superseded,
    /// The owner has another value of the same age.
    Tied,
    Expired,
    TooLong,
    Invalid,
    Full,
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    // Only a lack of memory can make this fail.
    cbor4ii::serde::to_vec(Vec::new(), message).unwrap_or_default()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    cbor4ii::serde::from_slice(bytes).inspect_err(|error| tracing::debug!(%error, "undecodable data of a store")).ok()
}
