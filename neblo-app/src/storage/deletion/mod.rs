//! The one place that deletes. Nothing goes without proof, and whatever is merely unknown stays.
//!
//! A user's data ends for one of two reasons. Its user has ordered that, or a file was seen on a drive and is now missing on that very
//! drive. Only a [`Sighting`] can tell the second. Before an order, the front ends ask the node which last copies it would destroy.
//!
//! | what ends | proof | decided in |
//! |---|---|---|
//! | a publication, with its lease | its user unpublishes it, replaces it, or forbids copies | `publications::unpublish`, `replacement` |
//! | the leases of a removed member | the founder's order | `publications::ledger::revocations` |
//! | files of a publication, or all of it | [`MissingFiles`] | `publications::losses` |
//! | a version that its successor does not have whole | [`MissingFiles`], or `--moved` | `publications::losses` |
//! | a copy in the data directory | the database has made it, and no publication has it any more | `contents::copies` |
//! | a keeper's copy | its publisher's signed revocation, or the keeper's refusal, size or end | `keeper::ledger`, `keeper::copies::place` |
//! | an unfinished download | its user cancels it | `downloads::destination` |
//!
//! All revocations leave through the ledger's `send_revocations`. All files go through the functions here, which `.ci/layers` enforces.

mod sighting;

use std::path::Path;
use std::{fs, io};

pub(crate) use self::sighting::{MissingFiles, Sighting, SourceFiles};

/// The reason why deleting a file loses nothing that anybody wants.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proof {
    /// The user has ordered this very deletion.
    Order,
    /// The node's records say that an order, a revocation or a proven loss has ended it.
    Ended,
    /// Another file has the same bytes, or a source has the right ones.
    Duplicate,
    /// The node has made it from data that stays, or has never finished it.
    Scratch,
}

pub(crate) fn delete_file(path: impl AsRef<Path>, proof: Proof) -> io::Result<()> {
    let path = path.as_ref();
    tracing::trace!(target: "neblo", ?path, ?proof, "deleting a file");
    fs::remove_file(path)
}

/// Deletes a folder with all that it holds.
pub(crate) fn delete_folder(path: impl AsRef<Path>, proof: Proof) -> io::Result<()> {
    let path = path.as_ref();
    tracing::trace!(target: "neblo", ?path, ?proof, "deleting a folder");
    fs::remove_dir_all(path)
}

/// Deletes a file or a folder.
pub(crate) fn delete(path: &Path, proof: Proof) -> io::Result<()> {
    if path.is_dir() { delete_folder(path, proof) } else { delete_file(path, proof) }
}
