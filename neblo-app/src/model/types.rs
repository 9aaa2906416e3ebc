//! Answers of `neblo up`, `neblo invite` and `neblo verify`.

use serde::{Deserialize, Serialize};

use crate::{config::Policy, formats::codes::address::Reach};

/// `neblo invite`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "CommandInvitation"))]
#[non_exhaustive]
pub struct Invitation {
    /// The code for `neblo join`.
    pub code: String,
    /// Name of the network.
    pub network: String,
    /// Its join cost.
    pub join_cost: u8,
    /// Its path policy.
    pub path_policy: Policy,
    /// Members at which its subgroups are full.
    pub subgroup_size: u8,
    /// Where the listed peers can be reached from.
    #[cfg_attr(test, schemars(with = "String", extend("enum" = ["machine", "lan", "internet"])))]
    pub reach: Reach,
    /// Peers to join through.
    pub peers: Vec<InvitedPeer>,
    /// The user's next step if the code does not work everywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next_step: Option<String>,
    /// The same step, typed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "super::hints::read_known_step")]
    pub(crate) next: Option<crate::problem::NextStep>,
    /// In a circle: most people that the code counts as. With 0, its computers count as the inviter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) people: Option<u8>,
    /// The IP addresses and host names of this computer that the code gives away.
    #[serde(default)]
    pub(crate) gives_away: Vec<String>,
}

/// A peer in an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InvitedPeer {
    /// The peer.
    pub peer_id: String,
    /// Where it is, without `/p2p/<peer id>`.
    pub addresses: Vec<String>,
}

/// `neblo up`: printed on stdout once others can join through this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listening {
    /// The node's libp2p identity.
    pub peer_id: String,
    /// Name of the network.
    pub network: String,
    /// Addresses for `--bootstrap`.
    pub bootstrap: Vec<String>,
}

/// `neblo verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verified {
    /// The file or folder that was read.
    pub(crate) path: String,
    /// Whether the root and length match the link.
    pub(crate) matches: bool,
    /// The difference, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    /// The first files that differ. Empty if the list of the folder's files is not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) differences: Vec<FileDifference>,
    /// Number of further files that differ.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) more: usize,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// A file that keeps a folder from matching its link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileDifference {
    /// Its path in the folder.
    pub(crate) path: String,
    /// How it differs.
    pub(crate) state: FileState,
}

/// How a file differs from the one in the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileState {
    /// It has other bytes.
    Changed,
    /// It is not there.
    Missing,
    /// It is not in the link.
    Added,
}

impl std::fmt::Display for FileDifference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let how = match self.state {
            FileState::Changed => "was changed",
            FileState::Missing => "is missing",
            FileState::Added => "is not in the link",
        };
        write!(f, "{} {how}", self.path)
    }
}
