//! Encodes a publication: as a row with its metadata and rows with a folder's files, or as unlisted rows.

use neblo_protocol::interface::{Announcement, Failure};

use super::ledger::Lessor;
use crate::{
    formats::metadata::{
        inside::FileList,
        unlisted::{seal_version, write_unlisted},
    },
    storage::store::{Entry, Publication, PublicationState},
};

/// Returns the row that streams lead to, the rows that list a folder's `files`, and the number of files in those.
pub(super) fn encode_rows(
    publication: &Publication,
    files: &[Entry],
    lessor: Option<&Lessor>,
    today: u32,
) -> Result<(Announcement, Vec<Announcement>, usize), Failure> {
    let Publication { metadata, secret_key: secret, expiry_day, state, .. } = publication;
    let create = |secret, payload| Announcement { secret, payload, expiry_day: *expiry_day };
    let since = u32::try_from(publication.created / 86_400).ok().filter(|day| *day > 0).unwrap_or(today);
    let add_lease = |plain: Vec<u8>| lessor.and_then(|lessor| lessor.sign(metadata)?.add_to(&plain)).unwrap_or(plain);
    let payload = match state {
        _ if metadata.is_unlisted() => Ok(write_unlisted(&metadata.root, &create(*secret, Vec::new()).key())),
        PublicationState::Published => metadata.encode_since(since).map(add_lease),
        PublicationState::SourceLost => metadata.as_changed().encode_since(since),
    };
    let (lists, listed_files) = encode_lists(publication, files);
    let lists = lists.into_iter().map(|list| create(derive_list_key(secret, &list), list)).collect();
    Ok((create(*secret, payload.map_err(|_| Failure::Invalid("metadata"))?), lists, listed_files))
}

/// Returns the secret keys of all rows of a publication.
pub(super) fn list_secret_keys(publication: &Publication, files: &[Entry]) -> Vec<[u8; 32]> {
    let (secret, (lists, _)) = (&publication.secret_key, encode_lists(publication, files));
    lists.iter().map(|list| derive_list_key(secret, list)).chain([*secret]).collect()
}

/// Encodes the rows that list a folder's files, or its sealed version if it is unlisted. Also returns the number of files that they cover.
fn encode_lists(Publication { metadata, secret_key, .. }: &Publication, files: &[Entry]) -> (Vec<Vec<u8>>, usize) {
    if metadata.is_unlisted() {
        return (Vec::from_iter(seal_version(metadata, secret_key)), files.len());
    }
    let files = files.iter().map(|file| (file.name.as_str(), file.len()));
    FileList::encode_all(metadata.root, files)
}

fn derive_list_key(secret: &[u8; 32], list: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(secret, list).as_bytes()
}
