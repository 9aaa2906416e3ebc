//! Requests and answers of `neblo keep`.

use serde::{Deserialize, Serialize};

/// Makes a node a keeper, or ends that.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeepRequest {
    /// Most bytes of all copies. Without it, the node deletes them.
    pub(crate) size: Option<u64>,
    /// Absolute path of a folder. The node keeps the copies in a new folder inside it.
    pub(crate) dir: Option<String>,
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
    /// It ends after this day unless its publisher renews it, in days since 1970.
    pub(crate) last_day: u32,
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
}
