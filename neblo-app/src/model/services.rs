//! Requests and answers of `neblo expose`, `neblo connect` and `neblo stop`.

use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// How many others use a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeUse {
    /// Streams over which others are fetching this node's publications. One download can have several.
    pub uploads: usize,
    /// Connections to services that this node exposes.
    pub connections: usize,
    /// Downloads of this node. They resume after the next start.
    pub downloads: usize,
}

/// A [`NodeUse`] with what only this node can serve. All are fields of one JSON object.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NodeNeed {
    #[serde(flatten)]
    pub(crate) users: NodeUse,
    /// The names of its publications that no keeper has.
    #[serde(default)]
    pub(crate) only_here: Vec<String>,
    /// The publications that the user has taken back, and that a keeper may still show.
    #[serde(default)]
    pub(crate) unconfirmed: Vec<super::Unconfirmed>,
    /// The codes of whose end no friend has heard.
    #[serde(default)]
    pub(crate) untold_codes: usize,
}

impl NodeUse {
    /// Tells the user what the end of the node means for others, a sentence a line.
    pub fn describe_end(&self) -> String {
        let sentences = [
            (self.uploads > 0, "somebody is fetching from you: that download goes on once your node is back"),
            (self.connections > 0, "somebody is connected to a service of yours: that connection ends"),
            (self.downloads > 0, "your own downloads go on once your node is back"),
        ];
        let sentences: Vec<_> = sentences.into_iter().filter_map(|(holds, text)| holds.then_some(text)).collect();
        sentences.join("\n")
    }
}

/// How a service or caller pauses while fewer than four people are online.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "commands", derive(clap::ValueEnum))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Pause {
    /// Begin no new connection, unless you trust all who are online
    #[default]
    Auto,
    /// Begin no new connection, whomever you trust; open ones go on
    NewCallers,
    /// Pause open connections too, for up to 15 minutes
    AllTraffic,
    /// Go on however few are online, who can then tell that it is you
    Never,
}

impl Pause {
    /// Returns whether it is a pause that no consent lifts.
    pub(crate) fn is_chosen(self) -> bool {
        matches!(self, Self::NewCallers | Self::AllTraffic)
    }
}

/// Exposes a local address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ExposeOptions"))]
#[non_exhaustive]
pub struct ExposeRequest {
    /// A port of this machine, an IP address with a port, or `unix:/path`.
    pub to: String,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub allow_weak: bool,
    /// Without it, an exposed address keeps its choice, and a new one has `auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pause: Option<Pause>,
}

/// An [`Exposed`], as `neblo list` and the page show it. All are fields of one JSON object.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListedExposure {
    #[serde(flatten)]
    pub(crate) exposed: Exposed,
    /// The same as its link, in the form of a listener's address.
    #[serde(default)]
    pub(crate) address: String,
    /// The host name that `neblo visit` and `neblo proxy` send to it.
    #[serde(default)]
    pub(crate) host: String,
    #[serde(default)]
    pub(crate) pause: Pause,
    /// Whether its user has agreed to serve among those who are online. That lifts only the pause `auto`.
    #[serde(default)]
    pub(crate) allows_weak: bool,
    /// Whether no program listens at its address.
    #[serde(default)]
    pub(crate) is_unused: bool,
}

/// Stops exposing the address of a link.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnexposeRequest {
    /// The link.
    pub link: String,
}

/// A local address that others reach by a link.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Exposed {
    /// The link. Everybody who has it can connect.
    pub link: String,
    /// The address.
    pub to: String,
    /// Whether a leader knows the service, so that others find it.
    pub offered: bool,
    /// The reason why others cannot use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Number of connections to it.
    pub connections: usize,
    /// A warning to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Opens the service of a link at a local address.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ConnectRequest"))]
#[non_exhaustive]
pub struct ConnectRequest {
    /// The link, or the address of a listener.
    pub link: String,
    /// A port of this machine (0 takes a free one) or `unix:/path`.
    pub at: String,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub allow_weak: bool,
    /// Take a single connection. The answer ends with it, and with an error if it broke.
    #[serde(default)]
    pub once: bool,
    /// The default is `auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pause: Option<Pause>,
    /// The id of another user of this computer, whose programs may use the port too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<u32>,
}

/// A service of another node that this one keeps at a local address.
#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KeptConnection {
    pub(crate) link: String,
    /// The address, once it takes connections.
    pub(crate) at: Option<String>,
    /// Whether a tunnel is open. Otherwise, the next connection opens one.
    pub(crate) is_connected: bool,
    /// Whether the service cannot be used until the user connects again.
    pub(crate) has_ended: bool,
    /// The reason for that, or why the last connection has failed.
    pub(crate) problem: Option<super::hints::ApiProblem>,
}

/// Events of an opened service. The node closes the local address when their reader goes away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum ConnectEvent {
    /// A warning to show.
    Warning {
        /// Its text.
        message: String,
    },
    /// The service answers, and the address takes connections.
    Listening {
        /// The address.
        at: String,
    },
    /// A connection failed.
    Failed(Problem),
    /// The service cannot be used. The last line.
    Error(Problem),
}

/// Numbers of exposed addresses and connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Services {
    /// Exposed local addresses.
    pub exposed: usize,
    /// Connections to them.
    pub incoming: usize,
    /// Connections to services of other nodes.
    pub outgoing: usize,
}
