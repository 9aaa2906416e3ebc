//! Announces a publication: as a row with its metadata and rows with a folder's files, or as one unlisted row.

use neblo_behaviour::protocol::interface::{Announcement, Failure};
use neblo_behaviour::swarm::Offer;

use super::{lessor::Lessor, upkeep::Upkeep};
use crate::{
    formats::{
        codes::link::Kind,
        metadata::{Metadata, inside::FileList, unlisted::write_unlisted},
    },
    node::publications::Publications,
    storage::store::{Entry, Publication, PublicationRow, PublicationState},
};

/// The rows of one publication. Dropping this withdraws them.
#[derive(Debug)]
pub(super) struct OfferedRows {
    /// The row that streams lead to.
    pub(super) offer: Offer,
    /// The rows that list a folder's files.
    pub(super) lists: Vec<Offer>,
    /// Number of files in them.
    pub(super) listed_files: usize,
}

impl Publications {
    /// Keeps a publication announced until the result is dropped. `files` are those of a folder.
    pub(super) fn offer(
        &self,
        publication: &Publication,
        files: &[Entry],
        lessor: Option<&Lessor>,
    ) -> Result<OfferedRows, Failure> {
        let Publication { metadata, secret_key: secret, expiry_day, state, .. } = publication;
        if lessor.is_some_and(|lessor| lessor.later.is_some()) {
            return Err(Failure::Invalid("only keepers list a publication for later"));
        }
        let handle = self.node.handle().clone().with_weak_anonymity(publication.allow_weak);
        let announce = |secret, payload| Announcement { secret, payload, expiry_day: *expiry_day };
        let since = u32::try_from(publication.created / 86_400).ok().filter(|day| *day > 0);
        let since = since.unwrap_or_else(|| self.node.today());
        let payload = match (state, metadata.is_unlisted()) {
            (PublicationState::Published, false) => metadata
                .encode_since(since)
                .map(|plain| lessor.and_then(|lessor| lessor.sign(metadata)?.add_to(&plain)).unwrap_or(plain)),
            (PublicationState::SourceLost, false) => metadata.as_changed().encode_since(since),
            (PublicationState::Published, true) => {
                Ok(write_unlisted(&metadata.root, &announce(*secret, Vec::new()).key()))
            }
            (PublicationState::SourceLost, true) => {
                return Err(Failure::Invalid("the notice of a change would name the root"));
            }
        };
        let offer = handle.offer(announce(*secret, payload.map_err(|_| Failure::Invalid("metadata"))?));
        let (lists, listed_files) = encode_lists(metadata, files);
        let offer_list = |list: Vec<u8>| handle.offer(announce(derive_list_key(secret, &list), list));
        Ok(OfferedRows { offer, lists: lists.into_iter().map(offer_list).collect(), listed_files })
    }

    /// Returns whether only keepers may list a publication. If the database does not answer, the node lists nothing.
    pub(super) async fn is_for_later(&self, row: PublicationRow) -> bool {
        self.node.store().run(move |store| Ok(Upkeep::read(store, row).is_later)).await.unwrap_or(true)
    }

    /// Does the same as [`offer`](Self::offer) for a saved publication.
    pub(super) async fn offer_saved(&self, publication: &Publication) -> Result<OfferedRows, Failure> {
        let row = publication.row;
        let files = match publication.metadata.kind {
            // Without its files, the folder itself is still found.
            Kind::Collection => self.node.store().run(move |store| store.entries(row)).await.unwrap_or_default(),
            Kind::File => Vec::new(),
        };
        let lessor = self.node.store().run(move |store| Ok(Lessor::read(store, row))).await.unwrap_or_default();
        self.offer(publication, &files, lessor.as_ref())
    }
}

/// Returns the secret keys of all rows of a publication.
pub(super) fn list_secret_keys(publication: &Publication, files: &[Entry]) -> Vec<[u8; 32]> {
    let (secret, (lists, _)) = (&publication.secret_key, encode_lists(&publication.metadata, files));
    lists.iter().map(|list| derive_list_key(secret, list)).chain([*secret]).collect()
}

/// Encodes the rows that list a folder's files. Also returns the number of files in them.
fn encode_lists(metadata: &Metadata, files: &[Entry]) -> (Vec<Vec<u8>>, usize) {
    let files = files.iter().filter(|_| !metadata.is_unlisted()).map(|file| (file.name.as_str(), file.fingerprint.len));
    FileList::encode_all(metadata.root, files)
}

fn derive_list_key(secret: &[u8; 32], list: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(secret, list).as_bytes()
}
