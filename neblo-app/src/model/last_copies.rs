//! The question that front ends put to the node before an order that deletes.

use serde::{Deserialize, Serialize};

use super::KeepRequest;

/// Orders that a user is about to give. The node answers with the names of the last copies that they would destroy, and changes nothing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct PlannedOrders {
    /// The links or roots to unpublish.
    pub(crate) unpublish: Vec<String>,
    /// The keeper's new settings.
    pub(crate) keep: Option<KeepRequest>,
    /// The names or links that the keeper is to refuse.
    pub(crate) refuse: Vec<String>,
    pub(crate) replace: Option<AlbumReplacement>,
    /// Whether the node leaves its circle, which ends all publications and the keeper.
    pub(crate) leave: bool,
}

/// A draft that replaces a dropped album, and does not add to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AlbumReplacement {
    pub(crate) draft: u32,
    /// The name of the album.
    pub(crate) name: String,
}

/// Entries of the folder of copies that the database does not know, as after an older one was restored. The node never deletes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UnknownCopies {
    pub(crate) dir: String,
    pub(crate) names: Vec<String>,
}
