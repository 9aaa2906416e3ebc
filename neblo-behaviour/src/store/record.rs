//! A value with its key and its end, and the short entry that stands for it.

use neblo_protocol::address::OverlayAddr;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;

use super::backend::Header;
use super::error::Error;
use super::rule::Rule;
use super::span::Span;

/// Most bytes of a key.
pub const MAX_KEY_LEN: usize = 256;
/// Most bytes of a value. With its key, it fits into one request.
pub const MAX_VALUE_LEN: usize = 64_000;
/// Bytes that a record counts beside its key and value, for its address, header and encoding.
const OVERHEAD: u64 = 128;

/// A hash that is long enough against a second preimage.
pub(super) type Digest = ByteArray<16>;

fn finish(hasher: &blake3::Hasher) -> Digest {
    let mut digest = [0; 16];
    hasher.finalize_xof().fill(&mut digest);
    digest.into()
}

/// Returns the address of a key's first copy.
pub(super) fn locate(key: &[u8]) -> OverlayAddr {
    OverlayAddr::hash(&[key])
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(rename = "k", with = "serde_bytes")]
    pub(super) key: Vec<u8>,
    #[serde(rename = "v", with = "serde_bytes")]
    pub(super) value: Vec<u8>,
    /// The second since 1970 from which it is gone.
    #[serde(rename = "e")]
    pub(super) expires: u64,
}

impl Record {
    pub(super) fn address(&self) -> OverlayAddr {
        locate(&self.key)
    }

    pub(super) fn check(&self, rule: &dyn Rule) -> Result<(), Error> {
        if self.key.len() > MAX_KEY_LEN || self.value.len() > MAX_VALUE_LEN {
            return Err(Error::TooLarge);
        }
        if rule.is_valid(&self.key, &self.value) { Ok(()) } else { Err(Error::Invalid) }
    }

    /// Returns its bytes in the quota.
    pub(super) fn size(&self) -> u64 {
        (self.key.len() + self.value.len()) as u64 + OVERHEAD
    }

    pub(super) fn to_entry(&self) -> Entry {
        let address = self.address();
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 digest of a record");
        hasher.update(&address.to_bytes()).update(&self.expires.to_be_bytes()).update(&self.value);
        Entry { address, digest: finish(&hasher), expires: self.expires, size: self.size() }
    }
}

/// Stands for a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) address: OverlayAddr,
    pub(super) digest: Digest,
    pub(super) expires: u64,
    /// The record's bytes in the quota.
    pub(super) size: u64,
}

impl Entry {
    /// A header has the digest, the end and the size, the last two in big-endian order.
    pub(super) fn from_header(address: OverlayAddr, header: Header) -> Self {
        fn cut<const N: usize>(header: &Header, start: usize) -> [u8; N] {
            std::array::from_fn(|at| header[start + at])
        }
        let (expires, size) = (u64::from_be_bytes(cut(&header, 16)), u64::from_be_bytes(cut(&header, 24)));
        Self { address, digest: cut(&header, 0).into(), expires, size }
    }

    pub(super) fn to_header(self) -> Header {
        let mut header = Header::default();
        header[..16].copy_from_slice(&*self.digest);
        header[16..24].copy_from_slice(&self.expires.to_be_bytes());
        header[24..].copy_from_slice(&self.size.to_be_bytes());
        header
    }
}

/// Returns those of the sorted entries that lie in a span.
pub(super) fn select(entries: &[Entry], span: Span) -> &[Entry] {
    let start = entries.partition_point(|entry| entry.address < span.first);
    let end = entries.partition_point(|entry| entry.address <= span.last);
    &entries[start..end]
}

/// The number of records in a span, and the hash of their digests. Two nodes with the same fingerprint have the same records there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint(pub(super) usize, Digest);

impl Fingerprint {
    pub(super) fn new(entries: &[Entry]) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 fingerprint of records");
        for entry in entries {
            hasher.update(&*entry.digest);
        }
        Self(entries.len(), finish(&hasher))
    }
}
