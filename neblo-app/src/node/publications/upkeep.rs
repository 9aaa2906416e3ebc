//! The choices of a user for one publication. They are saved with it, and hold for its later versions.

use serde::{Deserialize, Serialize};

use crate::{
    formats::metadata::{Metadata, signed::Signer},
    problem::NodeProblem,
    storage::{
        content::{Extras, Root},
        store::{PublicationRow, Store, StoreError},
        traces::{Refused, Sorts},
    },
};

/// The options with which the node publishes a source again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Upkeep {
    /// Whether to publish each new version.
    pub(super) follow: bool,
    /// Whether the user has refused that.
    pub(super) declined: bool,
    /// Whether to keep the dates of its files from others.
    pub(super) no_dates: bool,
    /// Whether it is a cleaned copy. Earlier releases saved that only through the path of its original, which a draft lacks.
    pub(super) is_cleaned: bool,
    /// Whether that copy says when photos and films were taken.
    pub(super) keeps_time: bool,
    /// The files that it lacks.
    pub(super) refused: Refused,
    /// Whether keepers must not hold a copy.
    pub(super) no_copies: bool,
    /// Whether only keepers list it, with a batch. This node must never announce it.
    pub(super) is_later: bool,
    /// Whether it is a listed folder that may have photos. Those of earlier releases get no previews, which would show who has upgraded.
    pub(super) has_previews: bool,
    pub(super) hidden: bool,
    pub(super) secrets: bool,
    /// Traces that the user has never been warned of. The node does not publish a file with such traces by itself.
    pub(super) withheld: Sorts,
    /// Roots of earlier versions. The latest comes first.
    pub(super) earlier: Vec<Root>,
    /// Signs the versions of a source that is followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) signer: Option<Signer>,
    /// The [digest](super::scan::Scan::digest) of the user's files when the node last read them.
    pub(super) digest: Option<Root>,
    /// The inode number of the published file or folder. It finds that again after a move.
    pub(super) inode: Option<u64>,
    /// Names the files that the node has left out while no command listened.
    pub(super) note: Option<String>,
}

impl Upkeep {
    /// Reads the upkeep of a publication. Earlier releases saved none.
    pub(super) fn read(store: &Store, row: PublicationRow) -> Self {
        let saved = store.publication_upkeep(row).ok().flatten();
        saved.and_then(|saved| serde_json::from_str(&saved).ok()).unwrap_or_default()
    }

    pub(super) fn extras(&self) -> Extras {
        Extras { hidden: self.hidden, secrets: self.secrets }
    }

    /// Adds the tags that lead to this version. `now` is in seconds since 1970.
    pub(super) fn add_tags(&mut self, metadata: &mut Metadata, now: u64) -> Result<(), NodeProblem> {
        if let Some(signer) = &mut self.signer {
            let no_room =
                |_| NodeProblem::usage("its tags leave no room for a signature").advise("use fewer or shorter tags");
            signer.sign(metadata, now).map_err(no_room)?;
        }
        metadata.replace(&self.earlier);
        Ok(())
    }

    pub(super) fn encode(&self) -> String {
        // Writing such a struct never fails.
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn save(&self, store: &Store, row: PublicationRow) -> Result<(), StoreError> {
        store.set_publication_upkeep(row, &self.encode())
    }
}
