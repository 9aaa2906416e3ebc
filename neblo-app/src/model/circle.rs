//! Requests and answers of `neblo invite`, `neblo remove`, `neblo address` and `neblo recover` in a circle.

use serde::{Deserialize, Serialize};

/// The circle in `neblo status`: a network founded with `neblo new`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Circle {
    /// Its name, as its founder typed it.
    pub title: String,
    /// People who are here now, this node's user included. All computers behind one of the founder's codes count as one.
    pub people_here: usize,
    /// People that this node knows, here or not.
    pub people_known: usize,
    /// Whether this node has founded it, or has taken its recovery text.
    pub is_founder: bool,
    /// Whether somebody has taken back a code through which this node came, or had closed it before.
    pub is_removed: bool,
    /// Whether it is removed because such a code was closed.
    #[serde(default)]
    pub is_latecomer: bool,
    /// Whether this node has lost the identity that was a member.
    #[serde(default)]
    pub has_new_identity: bool,
    /// Whether this node is the founder, and has never shown its recovery text.
    #[serde(default)]
    pub needs_recovery_text: bool,
    /// Whether this node has taken a recovery text, and has not found a member yet.
    #[serde(default)]
    pub is_recovering: bool,
    /// Whether friends know only an old address of this node, and no other way in.
    #[serde(default)]
    pub has_moved: bool,
    /// This node's codes that more computers have used than they have people, until its user closes or removes them.
    #[serde(default)]
    pub overused_codes: usize,
    /// This node's codes that were taken back or closed while no friend was here. Friends still let those in.
    #[serde(default)]
    pub(crate) untold_codes: usize,
    /// Whether as many computers are online as it has room for, this one included.
    #[serde(default)]
    pub is_full: bool,
    /// Whether it has no room for this computer.
    #[serde(default)]
    pub is_turned_away: bool,
}

impl Circle {
    /// Whether only a new code gives this node a place again.
    pub(crate) fn needs_code(&self) -> bool {
        self.is_removed || self.has_new_identity
    }
}

/// Says for whom a code is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct InviteRequest {
    /// The user's note, by which it takes the code back.
    #[serde(default)]
    pub(crate) name: Option<String>,
    /// Most people that a founder's code lets in; 0 for a computer of its own. Default 1. It closes once they are in, or after two weeks.
    #[serde(default)]
    pub(crate) people: Option<u8>,
}

/// A line of `neblo remove`: a code that this node has made.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListedCode {
    /// Its number, from 1.
    pub(crate) number: usize,
    pub(crate) name: Option<String>,
    /// Most people that it counts as. With 0, its computers count as this node's user.
    pub(crate) people: u8,
    /// Seconds since it was made.
    pub(crate) age: u64,
    /// Known computers that came through it, or through their codes.
    pub(crate) computers: usize,
    /// Those of them that are here now.
    pub(crate) here: usize,
    pub(crate) is_removed: bool,
    /// Whether the node had lost it, as after a restored backup or a recovery. Its name and its age are unknown then.
    #[serde(default)]
    pub(crate) is_recovered: bool,
    /// Whether it lets no further computer in.
    #[serde(default)]
    pub(crate) is_closed: bool,
    /// Whether more computers have used it than it has people, until its user closes it or takes it back.
    #[serde(default)]
    pub(crate) is_overused: bool,
    /// Whether no friend has heard yet that it is taken back or closed.
    #[serde(default)]
    pub(crate) is_untold: bool,
    /// Whether it is for another computer of the founder, such as the one before a recovery.
    #[serde(default)]
    pub(crate) is_own: bool,
    /// Peer ids of the computers that have used the code itself, the earliest first.
    #[serde(default)]
    pub(crate) used_by: Vec<String>,
}

/// Names the code to close or take back: its number, its name, or the code itself.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CodeRequest {
    pub(crate) code: String,
}

/// `neblo recover --print`.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Recovery {
    /// Anybody who has it is the founder.
    pub(crate) text: String,
    /// The addresses of friends that it names.
    pub(crate) addresses: Vec<String>,
}

/// `neblo address`.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AddressMessage {
    /// The `neblo-address:` text for members.
    pub(crate) message: String,
    /// The addresses that it names, in the format of `--bootstrap`.
    pub(crate) addresses: Vec<String>,
    /// The IP addresses and host names of this computer among them.
    #[serde(default)]
    pub(crate) gives_away: Vec<String>,
    /// Why friends elsewhere cannot use the message, and what would help.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

/// Gives a running node new addresses of its circle.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AddressRequest {
    /// A `neblo-address:` message, or a code for this circle.
    pub(crate) text: String,
}

/// The addresses that a running node has taken.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AcceptedAddresses {
    pub(crate) addresses: Vec<String>,
}
