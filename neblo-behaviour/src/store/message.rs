//! The requests and responses of a store, as CBOR. `docs/protocol-extensions.md` describes them.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteArray, ByteBuf};

use super::error::Error;
use super::record::{Digest, Fingerprint, Record};
use super::span::Span;

/// Parts into which a comparison splits a span that differs.
pub(super) const PARTS: u8 = 16;
/// Most digests in one request.
pub(super) const MAX_DIGESTS: usize = 64;
/// Bytes of records in one message, as they count in the quota. A larger record travels alone.
pub(super) const BATCH_SIZE: u64 = 48 << 10;

/// Differs for the owners of one address, and says nothing else about them.
pub(super) type OwnerTag = ByteArray<8>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the value at the request's address.
    Get,
    Put(Vec<Record>),
    /// Asks for the fingerprints of the owner's part of a span: one, or those of [`PARTS`] parts.
    Summarise {
        span: Span,
        is_split: bool,
    },
    /// Names the requester's records in a span. It asks which of them the owner lacks, and perhaps for the owner's others.
    Exchange {
        span: Span,
        digests: Vec<Digest>,
        wants_records: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    /// The value, and whether the owner has all data of that address.
    Get(Option<ByteBuf>, bool),
    /// An outcome for each record.
    Put(OwnerTag, Vec<Outcome>),
    /// `span` is the part that the owner has looked at.
    Summary { span: Span, fingerprints: Vec<Fingerprint>, is_receiving: bool },
    /// `span` is the part that the owner has looked at. `lacks` has the places of the digests that it has not found there.
    Exchange { span: Span, lacks: Vec<usize>, records: Vec<Record> },
    /// The owner's backend has failed.
    Failed,
}

/// The fate of a record at its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    #[serde(rename = "Ok")]
    Stored,
    Superseded,
    Expired,
    TooLong,
    Invalid,
    Full,
}

impl Outcome {
    pub(super) fn check(self) -> Result<(), Error> {
        match self {
            Self::Stored => Ok(()),
            Self::Superseded => Err(Error::Superseded),
            Self::Expired | Self::TooLong => Err(Error::Lifetime),
            Self::Invalid => Err(Error::Invalid),
            Self::Full => Err(Error::Full),
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    // Only a lack of memory can make this fail.
    cbor4ii::serde::to_vec(Vec::new(), message).unwrap_or_default()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    cbor4ii::serde::from_slice(bytes).inspect_err(|error| tracing::debug!(%error, "undecodable data of a store")).ok()
}
