//! The rows with which a publisher takes a version back from keepers, whole or file by file (design D38).
//!
//! Each row has a [`Revocation`], which alone ends a whole copy. A [`Change`] beside it names single files, and keepers then go on
//! serving the others.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    MAX_ENCODED,
    lease::{LeaseId, Revocation, derive_key, sign, to_keypair, verify},
};
use crate::formats::{cbor, root::Root};

/// Most files that one row withdraws. They take 4.6 kB.
const MAX_FILES_PER_ROW: usize = 512;

/// The first eight bytes of a file's root. If two files of a folder share them, both are withdrawn.
pub(crate) type RootPrefix = u64;

pub(crate) fn to_prefix(root: &Root) -> RootPrefix {
    root.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Says that a version has changed at its publisher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    #[serde(rename = "i")]
    id: LeaseId,
    #[serde(rename = "d")]
    last_day: u32,
    /// The files that are withdrawn. `None` stands for all.
    #[serde(rename = "x")]
    files: Option<Vec<RootPrefix>>,
    #[serde(rename = "s", with = "crate::formats::cbor::byte_array")]
    signature: [u8; 64],
    /// Says that the publisher has deleted all files. The signature above does not cover this field, so it has its own.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    deletion: Option<Box<Deletion>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Deletion {
    #[serde(rename = "s", with = "crate::formats::cbor::byte_array")]
    signature: [u8; 64],
}

fn encode_deletion(id: LeaseId) -> Vec<u8> {
    [b"neblo 1 deletion", &id.to_bytes()[..]].concat()
}

impl Change {
    fn encode_statement(&self) -> Vec<u8> {
        let is_total = [u8::from(self.files.is_none())];
        let head = [b"neblo 1 change", &self.id.to_bytes()[..], &self.last_day.to_be_bytes(), &is_total].concat();
        head.into_iter().chain(self.files.iter().flatten().flat_map(|file| file.to_be_bytes())).collect()
    }

    fn is_empty(&self) -> bool {
        self.files.as_ref().is_some_and(Vec::is_empty)
    }
}

#[derive(Serialize, Deserialize)]
struct WithChange<T> {
    c: T,
}

/// How much of a version a row takes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope<'a> {
    /// These files, which may be none.
    Files(&'a [RootPrefix]),
    /// All, unless a row for some of its files exists. A member may have passed that row on without its list.
    Unspecified,
    /// All. Keepers may use the files for the next version.
    Version,
    /// All, because its files are gone. Only a keeper that has adopted it retains them.
    Deleted,
    /// All, and no version follows.
    Final,
}

/// A row that takes back a version, or some of its files. Any member may pass it on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RevocationRow {
    pub(crate) id: LeaseId,
    /// No lease of the version lasts longer.
    pub(crate) last_day: u32,
    /// `None` if nothing is withdrawn.
    pub(crate) revocation: Option<Revocation>,
    change: Option<Change>,
}

impl From<Revocation> for RevocationRow {
    fn from(revocation: Revocation) -> Self {
        Self { id: revocation.id, last_day: revocation.last_day, revocation: Some(revocation), change: None }
    }
}

impl RevocationRow {
    /// Takes back a whole version.
    pub(crate) fn sign(secret: [u8; 32], serial: u64, last_day: u32, is_final: bool) -> Self {
        match is_final {
            true => Revocation::sign(secret, serial, last_day, true).into(),
            false => Self::sign_change(secret, serial, last_day, None),
        }
    }

    /// Takes back these files of a version. Without any, one row says that the version has changed.
    pub(crate) fn sign_files(secret: [u8; 32], serial: u64, last_day: u32, files: &BTreeSet<RootPrefix>) -> Vec<Self> {
        let files = Vec::from_iter(files.iter().copied());
        let parts = files.chunks(MAX_FILES_PER_ROW).chain(files.is_empty().then_some(&[][..]));
        parts.map(|part| Self::sign_change(secret, serial, last_day, Some(part.to_vec()))).collect()
    }

    fn sign_change(secret: [u8; 32], serial: u64, last_day: u32, files: Option<Vec<RootPrefix>>) -> Self {
        let id = LeaseId { key: derive_key(secret), serial };
        let mut change = Change { id, last_day, files, signature: [0; 64], deletion: None };
        change.signature = sign(&to_keypair(secret), &change.encode_statement());
        let revocation = (!change.is_empty()).then(|| Revocation::sign(secret, serial, last_day, false));
        Self { id, last_day, revocation, change: Some(change) }
    }

    /// Adds to the revocation of a whole version that its files are gone.
    pub(crate) fn mark_deleted(mut self, secret: [u8; 32]) -> Self {
        let signature = sign(&to_keypair(secret), &encode_deletion(self.id));
        self.change.iter_mut().for_each(|change| change.deletion = Some(Box::new(Deletion { signature })));
        self
    }

    pub(crate) fn scope(&self) -> Scope<'_> {
        match &self.change {
            Some(Change { files: None, deletion: Some(_), .. }) => Scope::Deleted,
            Some(change) => change.files.as_deref().map_or(Scope::Version, Scope::Files),
            None if self.revocation.is_some_and(|revocation| revocation.is_final) => Scope::Final,
            None => Scope::Unspecified,
        }
    }

    pub(crate) fn is_for_whole_version(&self) -> bool {
        !matches!(self.scope(), Scope::Files(_))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let encoded = match (&self.revocation, &self.change) {
            (Some(revocation), Some(change)) => cbor::add_key(&revocation.encode(), "c", change, MAX_ENCODED),
            (Some(revocation), None) => Ok(revocation.encode()),
            (None, change) => cbor::encode(&WithChange { c: change }, MAX_ENCODED),
        };
        // `MAX_FILES_PER_ROW` keeps it below the limit.
        encoded.unwrap_or_default()
    }

    /// Encodes it with a wrong signature. The last byte of each row belongs to one.
    #[cfg(test)]
    pub(crate) fn encode_forged(&self) -> Vec<u8> {
        let mut bytes = self.encode();
        *bytes.last_mut().unwrap() ^= 1;
        assert_eq!(Self::decode_unverified(&bytes).map(|row| row.id), Some(self.id));
        bytes
    }

    /// Tells it from the other rows of its version.
    pub(crate) fn digest(&self) -> [u8; 32] {
        blake3::hash(&self.encode()).into()
    }

    /// Decodes an untrusted row, if its signatures are right.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        Self::decode_unverified(payload).filter(Self::is_signed)
    }

    /// Decodes a row without checking its signatures.
    pub(crate) fn decode_unverified(payload: &[u8]) -> Option<Self> {
        let revocation = cbor::decode::<Revocation>(payload, MAX_ENCODED).ok();
        let Ok(WithChange::<Change> { c: change }) = cbor::decode(payload, MAX_ENCODED) else {
            return revocation.map(Self::from);
        };
        let (id, last_day) = (change.id, change.last_day);
        let fits = match revocation {
            Some(it) => !change.is_empty() && (it.id, it.last_day, it.is_final) == (id, last_day, false),
            None => change.is_empty(),
        };
        let is_short = change.files.as_ref().is_none_or(|files| files.len() <= MAX_FILES_PER_ROW);
        (fits && is_short).then_some(Self { id, last_day, revocation, change: Some(change) })
    }

    pub(crate) fn is_signed(&self) -> bool {
        let is_signed = |change: &Change| {
            verify(&self.id.key, &change.encode_statement(), &change.signature)
                && change
                    .deletion
                    .as_ref()
                    .is_none_or(|it| verify(&self.id.key, &encode_deletion(self.id), &it.signature))
        };
        self.revocation.as_ref().is_none_or(Revocation::is_signed) && self.change.as_ref().is_none_or(is_signed)
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn sign_files(files: impl IntoIterator<Item = RootPrefix>) -> Vec<RevocationRow> {
        RevocationRow::sign_files([1; 32], 7, 100, &files.into_iter().collect())
    }

    fn list_samples() -> Vec<RevocationRow> {
        let whole = [true, false].map(|is_final| RevocationRow::sign([1; 32], 7, 100, is_final));
        [sign_files([]), sign_files([3, u64::MAX]), whole.to_vec()].concat()
    }

    #[test]
    fn a_keeper_of_release_0_2_2_stops_serving_only_if_something_is_withdrawn() {
        let read = |row: &RevocationRow| cbor::decode::<Revocation>(&row.encode(), MAX_ENCODED).ok();
        let read = list_samples().iter().map(read).collect::<Vec<_>>();
        assert!(read.iter().flatten().all(Revocation::is_signed));
        let finals: Vec<_> = read.iter().map(|it| it.map(|it| it.is_final)).collect();
        assert_eq!(finals, [None, Some(false), Some(true), Some(false)]);
    }

    #[test]
    fn many_files_take_several_rows() {
        let rows = sign_files((0..1_200).map(|file| u64::MAX - file));
        let count = |row: &RevocationRow| match RevocationRow::decode(&row.encode()).unwrap().scope() {
            Scope::Files(files) => files.len(),
            _ => 0,
        };
        assert_eq!(rows.iter().map(count).collect::<Vec<_>>(), [512, 512, 176]);
    }

    #[test]
    fn nobody_else_can_change_what_a_row_withdraws() {
        let row = sign_files([3, 4]).remove(0);
        for files in [None, Some(vec![3]), Some(vec![])] {
            let change = row.change.clone().map(|change| Change { files, ..change });
            assert_eq!(RevocationRow::decode(&RevocationRow { change, ..row.clone() }.encode()), None);
        }
        let other = RevocationRow::sign_files([1; 32], 8, 100, &[3].into()).remove(0);
        assert_eq!(RevocationRow::decode(&RevocationRow { change: other.change, ..row }.encode()), None);
    }

    #[test]
    fn each_kind_of_row_arrives_with_its_scope_and_has_a_digest_of_its_own() {
        let replaced = RevocationRow::sign([1; 32], 7, 100, false);
        let cases = [
            (sign_files([]).remove(0), Scope::Files(&[]), false),
            (sign_files([to_prefix(&[3; 32])]).remove(0), Scope::Files(&[0x0303_0303_0303_0303]), false),
            (replaced.revocation.unwrap().into(), Scope::Unspecified, true),
            (replaced.clone(), Scope::Version, true),
            (replaced.mark_deleted([1; 32]), Scope::Deleted, true),
            (RevocationRow::sign([1; 32], 7, 100, true), Scope::Final, true),
        ];
        let mut digests = BTreeSet::new();
        for (row, scope, is_whole) in cases {
            let read = RevocationRow::decode(&row.encode()).unwrap();
            assert_eq!((read.scope(), read.is_for_whole_version()), (scope, is_whole));
            assert!(digests.insert(read.digest()), "{scope:?}");
        }
    }

    #[test]
    fn a_deletion_counts_only_from_the_publisher_and_for_its_version() {
        let row = RevocationRow::sign([1; 32], 7, 100, false);
        for (secret, serial, is_valid) in [([1; 32], 7, true), ([2; 32], 7, false), ([1; 32], 8, false)] {
            let deleted = RevocationRow::sign([1; 32], serial, 100, false).mark_deleted(secret);
            let change =
                row.change.clone().map(|change| Change { deletion: deleted.change.unwrap().deletion, ..change });
            assert_eq!(RevocationRow::decode(&RevocationRow { change, ..row.clone() }.encode()).is_some(), is_valid);
        }
    }

    #[test]
    fn a_signed_row_is_refused_if_it_is_too_long_or_its_parts_disagree() {
        let sign = |files| RevocationRow::sign_change([1; 32], 7, 100, Some(vec![3; files]));
        let revoke = |last_day, is_final| Some(Revocation::sign([1; 32], 7, last_day, is_final));
        for row in [
            sign(MAX_FILES_PER_ROW + 1),
            RevocationRow { revocation: revoke(100, false), ..sign(0) },
            RevocationRow { revocation: revoke(101, false), ..sign(1) },
            RevocationRow { revocation: revoke(100, true), ..sign(1) },
            RevocationRow { revocation: None, ..sign(1) },
        ] {
            assert!(row.is_signed());
            assert_eq!(RevocationRow::decode(&row.encode()), None);
        }
    }

    fn fuzz(run: Run) {
        let samples: Vec<_> = list_samples().iter().map(RevocationRow::encode).collect();
        run.fuzz("revocations", &samples, |bytes| {
            let row = RevocationRow::decode(bytes);
            row.inspect(|row| assert_eq!(RevocationRow::decode(&row.encode()).as_ref(), Some(row))).is_some()
        });
    }

    fuzz_tests!(fuzz);
}
