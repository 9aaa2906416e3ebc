//! Requests and answers of `neblo keep`.

use serde::{Deserialize, Deserializer, Serialize};

/// Makes a node a keeper, changes its settings, or ends that. A setting that is left out stays as it is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeepRequest {
    /// Most bytes of all copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) size: Option<u64>,
    /// Absolute path of a folder. The node goes on with the kept folder inside it, or makes a new one. Null for its data directory.
    #[serde(default, deserialize_with = "read_present", skip_serializing_if = "Option::is_none")]
    pub(crate) dir: Option<Option<String>>,
    /// Ends the keeper, and deletes all copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) off: Option<bool>,
}

/// Tells null from a field that is left out.
fn read_present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

impl KeepRequest {
    pub(crate) const OFF: Self = Self { size: None, dir: None, off: Some(true) };

    pub(crate) fn new(size: Option<u64>, dir: Option<String>) -> Self {
        Self { size, dir: dir.map(Some), off: None }
    }
}

/// Keeps a publication for good, although its publisher no longer renews it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AdoptRequest {
    /// Its name, link or root.
    pub(crate) target: String,
}

/// Saves the files of an adopted copy, also those that its publisher has deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SaveCopyRequest {
    /// Its name, link or root.
    pub(crate) target: String,
    /// The absolute path of the folder in which it gets its name.
    pub(crate) dir: String,
}

/// Refuses to keep a publication, or accepts it again.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RefuseRequest {
    /// Its name, link or root.
    pub(crate) target: String,
    pub(crate) refuse: bool,
}

/// `neblo keep`: the answer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeeperStatus {
    /// Most bytes of all copies. Null unless the node is a keeper.
    pub(crate) size: Option<u64>,
    /// Bytes that the copies take when they are whole.
    pub(crate) used: u64,
    /// Where they are.
    pub(crate) dir: Option<String>,
    pub(crate) trouble: Option<KeeperTrouble>,
    /// Publications that it has not begun to fetch. Their publishers may be away.
    pub(crate) waiting: usize,
    /// Publications for which its size has no room.
    pub(crate) no_room: usize,
    pub(crate) copies: Vec<KeptPublication>,
    /// The names of the publications that its user has refused.
    pub(crate) refused: Vec<String>,
    /// Copies that it has yet to read again, after an unclean stop or after a month.
    #[serde(default)]
    pub(crate) unchecked: usize,
    /// Whether other users of this computer can read the copies, because their disk has no rights.
    #[serde(default)]
    pub(crate) is_exposed: bool,
    /// The size of the whole disk, if that is less than `size`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) smaller_disk: Option<u64>,
    /// Earlier folders that still hold copies.
    #[serde(default)]
    pub(crate) left_behind: Vec<LeftFolder>,
}

/// A folder whose disk was missing or has failed when the user chose another one, or ended the keeper.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LeftFolder {
    pub(crate) dir: String,
    /// Whether its copies move to the keeper's folder when it is back. Otherwise, the node then deletes them.
    pub(crate) moves: bool,
}

/// A keeper's copies in numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeeperSummary {
    /// Most bytes of all copies.
    #[serde(default)]
    pub(crate) size: Option<u64>,
    pub(crate) trouble: Option<KeeperTrouble>,
    pub(crate) kept: usize,
    /// Those of `kept` that it has yet to read again.
    pub(crate) unchecked: usize,
    pub(crate) damaged: usize,
    /// Those that end within a week.
    pub(crate) ending: usize,
    pub(crate) ended: usize,
    /// Adopted ones with files that their publisher has deleted.
    #[serde(default)]
    pub(crate) retained: usize,
    /// Publications for which its size has no room.
    pub(crate) no_room: usize,
}

/// Says whether one of the keepers that are online will take a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeeperAnswer {
    /// None has room for it, can save it, or wants it.
    Declined,
    /// Their lists of what they decline are cut short, or cannot be read.
    Unknown,
    Expected,
}

/// The reason why a keeper cannot do its work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum KeeperTrouble {
    DiskMissing,
    DiskFull,
    Failed { reason: String },
}

/// A copy that a keeper has.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeptPublication {
    pub(crate) name: String,
    pub(crate) size: u64,
    /// Whether it is a folder.
    pub(crate) collection: bool,
    pub(crate) link: String,
    pub(crate) state: KeptState,
    /// It ends after this day unless it is renewed or adopted, in days since 1970.
    pub(crate) last_day: u32,
    /// Whether it ends within a week.
    #[serde(default)]
    pub(crate) ends_soon: bool,
    /// Whether the keeper holds it for good.
    #[serde(default)]
    pub(crate) is_adopted: bool,
    /// Whether its publisher has changed it since. It stays until the next version is whole.
    #[serde(default)]
    pub(crate) is_changed: bool,
    /// Whether it is adopted, and has files that its publisher has deleted. Nobody can fetch those, but the keeper can save them.
    #[serde(default)]
    pub(crate) has_retained_files: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeptState {
    Kept,
    Fetching,
    /// The keeper fetches some files again.
    Damaged,
    /// Nobody can fetch it. Its files wait for the next version.
    Replaced,
    /// Its lease has ended. Its files stay until their room is needed.
    Ended,
}
