//! Requests and answers of `neblo grant` and `neblo tokens`.

use serde::{Deserialize, Serialize};

/// The permissions of one program.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Grant {
    /// The user's name for the program.
    pub(crate) name: String,
    /// Services that it may dial. A request has links or addresses. The node keeps only their host names, which hold no password.
    #[serde(default)]
    pub(crate) dial: Vec<String>,
    /// Names whose listeners it may find and dial.
    #[serde(default)]
    pub(crate) find: Vec<String>,
    /// Names under which it may listen.
    #[serde(default)]
    pub(crate) listen: Vec<String>,
    /// Topics that it may read and post to.
    #[serde(default)]
    pub(crate) topics: Vec<String>,
    /// The id of another user of this computer, who may use the token too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<u32>,
}

/// A new token. The node keeps only its hash.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NewToken {
    /// `neblo-token:PORT:SECRET`. A request carries all of it, after `Authorization: Bearer`.
    pub(crate) token: String,
    /// The port of 127.0.0.1 at which it works.
    pub(crate) port: u16,
}

/// The tokens of a node.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TokenList {
    pub(crate) tokens: Vec<Grant>,
    /// Their port. It is missing if there is no token, or if another program has taken it.
    pub(crate) port: Option<u16>,
}

/// Names the token to take back.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RevokeRequest {
    pub(crate) name: String,
}
