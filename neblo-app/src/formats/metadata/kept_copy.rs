//! The label of a kept folder, and its record of each copy. Both are a BLAKE3 hash, and then CBOR.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Metadata,
    lease::{Lease, LeaseId},
};
use crate::formats::{
    cbor::{self, CborError},
    codes::link::Kind,
    root::Root,
};

/// Longest record. It may name each file of a large folder.
pub(crate) const MAX_RECORD: usize = 64 << 20;
pub(crate) const MAX_LABEL: usize = 64 << 10;
/// Days on duty for which the files of a replaced version wait for the next one.
pub(crate) const REPLACED_FOR_DAYS: u32 = 7;

/// Says what the disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CopyState {
    /// It was never complete.
    Fetching,
    Whole,
    /// Some files are damaged or gone.
    Damaged,
}

/// Says how much its publisher has taken back, from nothing to all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Standing {
    Current,
    /// It is served without its withdrawn files, until the next version is whole.
    Changed,
    /// Nobody may fetch it since this day. Its files wait for the next version.
    Replaced(u32),
    /// The keeper deletes it as soon as the disk lets it.
    Removed,
}

/// A copy of one version of a publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeptCopy {
    pub(crate) metadata: Metadata,
    /// The day from which on it is shared.
    pub(crate) since_day: Option<u32>,
    pub(crate) lease: Lease,
    /// The lease before the last renewal, and the first day on which the row no longer shows it.
    pub(crate) earlier_lease: Option<Box<(Lease, u32)>>,
    pub(crate) state: CopyState,
    pub(crate) standing: Standing,
    /// The publisher's signed rows behind `standing` and `withdrawn`.
    pub(crate) revocations: Vec<Vec<u8>>,
    pub(crate) withdrawn: BTreeSet<Root>,
    /// Large files with some wrong bytes. Each stays until somebody has the right ones.
    pub(crate) corrupt: BTreeSet<Root>,
    /// Whether the user keeps it for good.
    pub(crate) is_adopted: bool,
    /// Bytes that it takes on the disk when it is whole, without the files that count for another version.
    pub(crate) space: u64,
    /// When the keeper took its first version, in seconds since 1970.
    pub(crate) admitted: u64,
    /// Is higher for a version that the keeper has taken later.
    pub(crate) sequence: u64,
    /// The last day on which some of its files arrived.
    pub(crate) active_day: u32,
    pub(crate) checked_day: u32,
    /// The keeper's check round at that time. Each unclean stop begins a new one. None has the number 0.
    pub(crate) check_round: u32,
    /// The time of the batch for which its row, or its renewal, waits. It counts seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) batch: Option<u64>,
    /// Whether it has no row until then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_hidden: bool,
    /// Whether it has files that nobody may fetch, and that stay only because it is adopted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_retained_files: bool,
}

impl KeptCopy {
    /// Describes a copy without files. `now` counts seconds since 1970.
    pub(crate) fn new(metadata: Metadata, since_day: Option<u32>, lease: Lease, now: u64) -> Self {
        Self {
            metadata,
            since_day,
            lease,
            earlier_lease: None,
            state: CopyState::Fetching,
            standing: Standing::Current,
            revocations: Vec::new(),
            withdrawn: BTreeSet::new(),
            corrupt: BTreeSet::new(),
            is_adopted: false,
            space: 0,
            admitted: now,
            sequence: 0,
            active_day: to_day(now),
            checked_day: to_day(now),
            check_round: 0,
            batch: None,
            is_hidden: false,
            has_retained_files: false,
        }
    }

    pub(crate) fn id(&self) -> LeaseId {
        self.lease.id
    }

    pub(crate) fn root(&self) -> Root {
        self.metadata.root
    }

    pub(crate) fn admitted_day(&self) -> u32 {
        to_day(self.admitted)
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.state == CopyState::Whole
    }

    pub(crate) fn is_folder(&self) -> bool {
        self.metadata.kind == Kind::Collection
    }

    /// A folder's previews have its key, but are no version of it.
    pub(crate) fn is_previews(&self) -> bool {
        !self.metadata.is_listed()
    }

    /// Returns whether its publisher still lets friends fetch any of it.
    pub(crate) fn is_shared(&self) -> bool {
        self.standing <= Standing::Changed
    }

    /// Returns whether its files stay when its publisher deletes hers.
    pub(crate) fn retains_files(&self) -> bool {
        self.is_adopted
            && !self.is_previews()
            && self.state != CopyState::Fetching
            && self.standing != Standing::Removed
    }

    /// Returns whether its publisher has signed its leases. Anybody may have written to a disk.
    pub(crate) fn is_signed(&self) -> bool {
        let mut leases = self.earlier_lease.as_deref().map(|(lease, _)| lease).into_iter().chain([&self.lease]);
        leases.all(|lease| lease.id == self.id() && lease.is_signed_for(&self.metadata))
    }

    /// Writes the publisher's row with this lease.
    pub(crate) fn write_row(&self, lease: &Lease) -> Option<Vec<u8>> {
        let plain = self.since_day.map_or_else(|| self.metadata.encode(), |day| self.metadata.encode_since(day));
        lease.add_to(&plain.ok()?)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, CborError> {
        encode_checked(self, MAX_RECORD)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        decode_checked(bytes, MAX_RECORD).filter(|copy: &Self| copy.metadata.check().is_ok())
    }
}

fn to_day(seconds: u64) -> u32 {
    u32::try_from(seconds / 86_400).unwrap_or(u32::MAX)
}

/// The node that uses a kept folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// A hash of its network's name and secret. No other circle may get the copies.
    pub(crate) network: String,
    pub(crate) peer: String,
    pub(crate) data_dir: String,
}

/// All that another node needs to go on with a kept folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) owner: Owner,
    /// Most bytes of all copies.
    pub(crate) size: u64,
    /// The days on which the keeper was on duty.
    pub(crate) duty_days: BTreeSet<u32>,
}

impl Label {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, CborError> {
        encode_checked(self, MAX_LABEL)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        decode_checked(bytes, MAX_LABEL)
    }
}

fn encode_checked<T: Serialize>(value: &T, max: usize) -> Result<Vec<u8>, CborError> {
    let bytes = cbor::encode(value, max.saturating_sub(blake3::OUT_LEN))?;
    Ok([blake3::hash(&bytes).as_bytes(), &bytes[..]].concat())
}

fn decode_checked<T: DeserializeOwned>(bytes: &[u8], max: usize) -> Option<T> {
    let (_, bytes) = bytes.split_first_chunk().filter(|(hash, rest)| blake3::hash(rest).as_bytes() == *hash)?;
    cbor::decode(bytes, max).ok()
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn describe_copy() -> KeptCopy {
        let photo = Metadata::file("photo.jpg".into(), [3; 32], 9);
        let lease = Lease::sign([1; 32], 7, 100, &photo).unwrap();
        KeptCopy {
            standing: Standing::Replaced(80),
            earlier_lease: Some(Box::new((lease, 77))),
            revocations: vec![vec![1, 200]],
            withdrawn: [[4; 32]].into(),
            ..KeptCopy::new(photo, Some(70), lease, 70 * 86_400)
        }
    }

    #[test]
    fn a_damaged_or_forged_record_is_noticed() {
        let (copy, bytes) = (describe_copy(), describe_copy().encode().unwrap());
        assert!(copy.is_signed() && KeptCopy::decode(&bytes).as_ref() == Some(&copy));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(KeptCopy::decode(&damaged), None);
        }
        assert!(!KeptCopy { metadata: Metadata::file("other".into(), [3; 32], 9), ..copy }.is_signed());
    }

    fn fuzz(run: Run) {
        let owner = Owner { network: "n".into(), peer: "p".into(), data_dir: "/d".into() };
        let label = Label { owner, size: 5, duty_days: [3, 4].into() };
        let samples = [describe_copy().encode(), label.encode()].map(|bytes| bytes.unwrap().split_off(blake3::OUT_LEN));
        run.fuzz("records of a kept folder", &samples, |bytes| {
            let bytes = [blake3::hash(bytes).as_bytes(), bytes].concat();
            let copy = KeptCopy::decode(&bytes);
            copy.iter().for_each(|it| assert_eq!(KeptCopy::decode(&it.encode().unwrap()).as_ref(), Some(it)));
            let label = Label::decode(&bytes);
            label.iter().for_each(|it| assert_eq!(Label::decode(&it.encode().unwrap()).as_ref(), Some(it)));
            copy.is_some() || label.is_some()
        });
    }

    fuzz_tests!(fuzz);
}
