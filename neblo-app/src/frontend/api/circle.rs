//! Requests and answers of `neblo invite` and `neblo remove` in a circle.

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
    /// Whether this node's user has founded it.
    pub is_founder: bool,
    /// Whether somebody has taken back a code through which this node came.
    pub is_removed: bool,
}

/// Says for whom a code is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct InviteRequest {
    /// The user's note, by which it takes the code back.
    #[serde(default)]
    pub(crate) name: Option<String>,
    /// Most people that a founder's code counts as; 0 for a computer of its own. Default 1.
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
    /// Whether the node had lost it, as after a restored backup. Its name, its age and its number of people are unknown then.
    #[serde(default)]
    pub(crate) is_recovered: bool,
}

/// Names the code to take back: its number, its name, or the code itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RemoveRequest {
    pub(crate) code: String,
}
