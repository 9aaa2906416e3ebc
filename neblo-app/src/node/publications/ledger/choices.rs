//! The choices of a user for one publication. They are saved with it, and hold for its later versions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::{
    formats::metadata::{Metadata, signed::Signer},
    problem::NodeProblem,
    storage::{
        content::{Extras, Root, Stamp},
        traces::Refused,
    },
};

/// Earlier releases saved fewer fields. An unknown one is an error, because it may be a choice with a damaged name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Choices {
    /// Whether to publish each new version.
    pub(crate) follow: bool,
    /// Whether the user has refused that.
    pub(crate) declined: bool,
    /// Whether to keep the dates of its files from others.
    pub(crate) no_dates: bool,
    /// Whether the user has asked to tell them.
    pub(crate) wants_dates: bool,
    /// Whether the user has asked to share the files as they are.
    pub(crate) no_clean: bool,
    /// Whether all its files have passed the cleaning. Earlier releases saved that only through the path of a copy's original.
    pub(crate) is_cleaned: bool,
    /// Whether the user has asked to clean every file, or else to hold it back.
    pub(crate) is_strict: bool,
    /// Whether cleaned photos and films say when they were taken.
    pub(crate) keeps_time: bool,
    /// The release that has read the files. Another one may find more.
    pub(crate) read_by: Option<String>,
    /// The number of files that others get in another form. Earlier releases saved none.
    pub(crate) cleaned_files: Option<usize>,
    /// The files that are held back.
    pub(crate) refused: Refused,
    /// The node does not try those again while they have these stamps.
    pub(crate) refused_stamps: BTreeMap<String, Stamp>,
    /// The files that tell a place, a name or a camera, sorted. `None` until the node has looked.
    pub(crate) revealing: Option<Vec<String>>,
    /// Whether keepers must not hold a copy.
    pub(crate) no_copies: bool,
    /// Whether only keepers list it, with a batch. This node must never announce it.
    pub(crate) is_later: bool,
    /// Whether it is a listed folder that may have photos. Those of earlier releases get no previews, which would show who has upgraded.
    pub(crate) has_previews: bool,
    pub(crate) hidden: bool,
    pub(crate) secrets: bool,
    /// Accepts and ignores a field in stored data of earlier releases.
    #[serde(skip_serializing)]
    pub(crate) withheld: IgnoredAny,
    /// Roots of earlier versions. The latest comes first.
    pub(crate) earlier: Vec<Root>,
    /// Signs the versions of a folder, or of a file that is followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signer: Option<Signer>,
    /// The digest of the user's files when the node last read them.
    pub(crate) digest: Option<Root>,
    /// The inode number of the published file or folder. It finds that again after a move.
    pub(crate) inode: Option<u64>,
    /// Names the files that the node has left out while no command listened.
    pub(crate) note: Option<String>,
}

impl Choices {
    pub(crate) fn extras(&self) -> Extras {
        Extras { hidden: self.hidden, secrets: self.secrets }
    }

    /// Adds the tags that lead to this version. `now` is in seconds since 1970.
    pub(crate) fn add_tags(&mut self, metadata: &mut Metadata, now: u64) -> Result<(), NodeProblem> {
        let mut signed = metadata.clone();
        if self.signer.as_mut().is_none_or(|signer| signer.sign(&mut signed, now).is_ok()) {
            *metadata = signed;
        } else if self.follow {
            return Err(
                NodeProblem::usage("its tags leave no room for a signature").advise("use fewer or shorter tags")
            );
        } else {
            self.signer = None;
        }
        metadata.replace(&self.earlier);
        Ok(())
    }

    pub(crate) fn encode(&self) -> String {
        // Writing such a struct never fails.
        serde_json::to_string(self).unwrap_or_default()
    }
}
