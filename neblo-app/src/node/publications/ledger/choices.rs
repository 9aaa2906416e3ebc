//! The choices of a user for one publication. They are saved with it, and hold for its later versions.

use serde::{Deserialize, Serialize};

use crate::{
    formats::metadata::{Metadata, signed::Signer},
    problem::NodeProblem,
    storage::{
        content::{Extras, Root},
        traces::{Refused, Sorts},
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
    /// Whether it is a cleaned copy. Earlier releases saved that only through the path of its original, which a draft lacks.
    pub(crate) is_cleaned: bool,
    /// Whether that copy says when photos and films were taken.
    pub(crate) keeps_time: bool,
    /// The files that it lacks.
    pub(crate) refused: Refused,
    /// Whether keepers must not hold a copy.
    pub(crate) no_copies: bool,
    /// Whether only keepers list it, with a batch. This node must never announce it.
    pub(crate) is_later: bool,
    /// Whether it is a listed folder that may have photos. Those of earlier releases get no previews, which would show who has upgraded.
    pub(crate) has_previews: bool,
    pub(crate) hidden: bool,
    pub(crate) secrets: bool,
    /// Traces that the user has never been warned of. The node does not publish a file with such traces by itself.
    pub(crate) withheld: Sorts,
    /// Roots of earlier versions. The latest comes first.
    pub(crate) earlier: Vec<Root>,
    /// Signs the versions of a source that is followed.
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
        if let Some(signer) = &mut self.signer {
            let no_room =
                |_| NodeProblem::usage("its tags leave no room for a signature").advise("use fewer or shorter tags");
            signer.sign(metadata, now).map_err(no_room)?;
        }
        metadata.replace(&self.earlier);
        Ok(())
    }

    pub(crate) fn encode(&self) -> String {
        // Writing such a struct never fails.
        serde_json::to_string(self).unwrap_or_default()
    }
}
