//! A value with its key and its end, and the short entry that stands for it.

use std::cmp::Ordering;

use neblo_protocol::address::OverlayAddr;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;

use super::backend::Header;
use super::cipher;
use super::error::Error;
use super::rule::Rule;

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

/// Returns the address of a public key.
pub(super) fn locate(key: &[u8]) -> OverlayAddr {
    OverlayAddr::hash(&[key])
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(rename = "k", with = "serde_bytes")]
    pub(super) key: Vec<u8>,
    #[serde(rename = "v", with = "serde_bytes")]
    pub(super) value: Vec<u8>,
    /// The second since 1970 from which no reader gets it. It is 0 for a marker, which only keeps older values out.
    #[serde(rename = "e")]
    pub(super) expires: u64,
    /// Until this second, it stays as a marker. It is 0 unless that is after `expires`.
    #[serde(rename = "m", default, skip_serializing_if = "is_zero")]
    pub(super) remembered: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// How a record stands to the one that was there first.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Merge {
    /// Both have one value. This record has the later ends.
    Same(Record),
    /// This record replaces the first, and remembers it.
    Newer(Record),
    Older,
    /// The values differ, and neither is newer.
    Tied,
}

impl Record {
    pub(super) fn address(&self) -> OverlayAddr {
        locate(&self.key)
    }

    pub(super) fn check(&self, rule: &dyn Rule) -> Result<(), Error> {
        if self.key.len() > MAX_KEY_LEN || self.value.len() > MAX_VALUE_LEN + cipher::OVERHEAD {
            return Err(Error::TooLarge);
        }
        if !rule.is_valid(&self.key, &self.value) || rule.end(&self.value).is_some_and(|end| self.expires > end) {
            return Err(Error::Invalid);
        }
        Ok(())
    }

    pub(super) fn is_marker(&self) -> bool {
        self.expires == 0
    }

    /// Returns the second from which nothing is left of it.
    pub(super) fn forgotten(&self) -> u64 {
        self.expires.max(self.remembered)
    }

    /// Lets it stay until this second at least.
    pub(super) fn remember_until(self, end: u64) -> Self {
        // A header has room for 136 years more.
        let remembered = self.remembered.max(end).min(self.expires.saturating_add(u32::MAX.into()));
        Self { remembered: if remembered > self.expires { remembered } else { 0 }, ..self }
    }

    /// Returns what is left of it at a time: the record, its marker, or nothing.
    pub(super) fn age(self, rule: &dyn Rule, now: u64) -> Option<Self> {
        if self.forgotten() <= now {
            return None;
        }
        if self.is_marker() || self.expires > now {
            return Some(self.remember_until(0));
        }
        let value = rule.to_marker(&self.value).unwrap_or(self.value);
        Some(Self { value, expires: 0, ..self }.remember_until(0))
    }

    /// Decides between this record and one that comes later. Both are valid, and [aged](Self::age).
    pub(super) fn merge(&self, rule: &dyn Rule, new: &Self) -> Merge {
        if self.key != new.key {
            return Merge::Older;
        }
        let marker = rule.to_marker(&self.value);
        if self.value == new.value || marker.is_some() && marker == rule.to_marker(&new.value) {
            let longer = if new.expires > self.expires { new } else { self };
            return Merge::Same(longer.clone().remember_until(self.forgotten().max(new.forgotten())));
        }
        let mut order = rule.compare(&self.key, &new.value, &self.value);
        if marker.is_none() {
            // The key of an expired value is free again, such as a name for another signer.
            order = order.then(self.is_marker().cmp(&new.is_marker()));
        }
        match order {
            Ordering::Greater => Merge::Newer(new.clone().remember_until(self.forgotten())),
            Ordering::Less => Merge::Older,
            Ordering::Equal => Merge::Tied,
        }
    }

    /// Returns its bytes in the quota.
    pub(super) fn size(&self) -> u64 {
        (self.key.len() + self.value.len()) as u64 + OVERHEAD
    }

    pub(super) fn to_entry(&self) -> Entry {
        let address = self.address();
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 digest of a record");
        hasher.update(&address.to_bytes()).update(&self.expires.to_be_bytes()).update(&self.value);
        if self.remembered > 0 {
            hasher.update(&self.remembered.to_be_bytes());
        }
        let (expires, forgotten) = (self.expires, self.forgotten());
        Entry { address, digest: finish(&hasher), expires, forgotten, size: self.size() }
    }
}

/// Stands for a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) address: OverlayAddr,
    pub(super) digest: Digest,
    pub(super) expires: u64,
    pub(super) forgotten: u64,
    /// The record's bytes in the quota.
    pub(super) size: u64,
}

impl Entry {
    /// Returns the second in which its record becomes a marker, or goes.
    pub(super) fn find_next_change(self) -> u64 {
        if self.expires > 0 { self.expires } else { self.forgotten }
    }

    /// A header has the digest, the end, the seconds from there until it is forgotten, and the size. Numbers are big-endian.
    pub(super) fn from_header(address: OverlayAddr, header: Header) -> Self {
        fn cut<const N: usize>(header: &Header, start: usize) -> [u8; N] {
            std::array::from_fn(|at| header[start + at])
        }
        let expires = u64::from_be_bytes(cut(&header, 16));
        let forgotten = expires.saturating_add(u32::from_be_bytes(cut(&header, 24)).into());
        let size = u32::from_be_bytes(cut(&header, 28)).into();
        Self { address, digest: cut(&header, 0).into(), expires, forgotten, size }
    }

    pub(super) fn to_header(self) -> Header {
        let mut header = Header::default();
        header[..16].copy_from_slice(&*self.digest);
        header[16..24].copy_from_slice(&self.expires.to_be_bytes());
        let narrow = |number: u64| u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
        header[24..28].copy_from_slice(&narrow(self.forgotten - self.expires));
        header[28..].copy_from_slice(&narrow(self.size));
        header
    }
}

/// The number of records in a span, and the hash of their digests. Two nodes with the same fingerprint have the same records there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint(pub(super) usize, pub(super) Digest);

impl Fingerprint {
    pub(super) fn new(entries: &[Entry]) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 fingerprint of records");
        for entry in entries {
            hasher.update(&*entry.digest);
        }
        Self(entries.len(), finish(&hasher))
    }
}
