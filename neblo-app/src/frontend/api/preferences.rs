//! The settings that a user changes while the node runs.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Preferences {
    /// Most bytes a second for what this node shares and keeps. Null without a limit.
    pub(crate) upload_rate: Option<u64>,
    /// The same for its downloads.
    pub(crate) download_rate: Option<u64>,
    /// The folder for wishes. Null for the folder NEBLO in the user's downloads.
    pub(crate) download_folder: Option<PathBuf>,
    /// This one holds from the next start on.
    pub(crate) meet_through_ipfs: bool,
}
