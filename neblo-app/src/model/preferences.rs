//! The settings that a user changes while the node runs.

use std::path::PathBuf;

use serde::{Deserialize, Deserializer, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// Changes of the preferences. One that is left out stays as it is, and null clears it.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PreferenceChanges {
    /// Most bytes a second for what this node shares and keeps. Null ends the limit.
    #[serde(default, deserialize_with = "read_present", skip_serializing_if = "Option::is_none")]
    pub(crate) upload_rate: Change<u64>,
    /// The same for its downloads.
    #[serde(default, deserialize_with = "read_present", skip_serializing_if = "Option::is_none")]
    pub(crate) download_rate: Change<u64>,
    /// The folder for wishes. Null chooses the folder NEBLO in the user's downloads.
    #[serde(default, deserialize_with = "read_present", skip_serializing_if = "Option::is_none")]
    pub(crate) download_folder: Change<PathBuf>,
    /// This one holds from the next start on. Null turns it off.
    #[serde(default, deserialize_with = "read_present", skip_serializing_if = "Option::is_none")]
    pub(crate) meet_through_ipfs: Change<bool>,
}

/// `None` keeps a setting, and `Some(None)` clears it.
type Change<T> = Option<Option<T>>;

/// Reads a field that is there, so that null differs from a missing one.
fn read_present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(field: D) -> Result<Change<T>, D::Error> {
    Option::deserialize(field).map(Some)
}
