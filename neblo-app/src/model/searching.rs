//! Requests and answers of `neblo search`, and of `neblo list` with a link.

use serde::{Deserialize, Serialize};

use crate::{formats::metadata::publisher::Publisher, problem::Problem, storage::index::Order};

/// `neblo search`: the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SearchOptions"))]
#[non_exhaustive]
pub struct SearchRequest {
    /// The query as typed.
    pub query: String,
    /// Maximum number of hits.
    pub limit: usize,
    /// Time to wait for the catalogue or for leaders, in milliseconds.
    pub timeout_ms: u64,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub allow_weak: bool,
    /// Send the query to all leaders if the catalogue is partial. They read it, but do not learn who asks. Without this, such a search
    /// fails after the hits that the node has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ask_leaders: bool,
    /// Whether the command numbers the hits. The node then remembers them for `neblo get NUMBER`.
    #[serde(default)]
    pub(crate) numbered: bool,
    /// The terminal that shows these numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) terminal: Option<u64>,
    /// The order of the hits.
    #[serde(default)]
    pub(crate) order: Order,
    /// Whether files inside folders are hits too.
    #[serde(default)]
    pub(crate) looks_inside: bool,
    /// Files to name with each folder.
    #[serde(default)]
    pub(crate) preview: usize,
    /// Whether the user is still typing. The node then answers at once, and asks no leader.
    #[serde(default)]
    pub(crate) is_typing: bool,
}

/// A [`SearchEvent`] for a command. All are fields of one JSON object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CommandSearchEvent {
    /// The event.
    #[serde(flatten)]
    pub(crate) event: SearchEvent,
    /// For a hit: the day from which on it is shared, in days since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) since_day: Option<u32>,
    /// For a hit: whether all who share it have a newer version.
    #[serde(default)]
    pub(crate) is_outdated: bool,
    /// For a hit: the folder that it is, or that it lies in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<SharedFolder>,
    /// For a hit: whether a keeper that is here has it.
    #[serde(default)]
    pub(crate) is_kept: bool,
    /// For a file inside a folder: the folder's name, and the subfolders after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) inside: Option<String>,
    /// For a folder: path and size of its first files, and how many the catalogue has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) first_files: Vec<(String, u64)>,
    #[serde(default)]
    pub(crate) files: usize,
    /// For the last line: whether the catalogue answers alone.
    #[serde(default)]
    pub(crate) is_at_home: bool,
}

impl From<SearchEvent> for CommandSearchEvent {
    fn from(event: SearchEvent) -> Self {
        Self {
            event,
            since_day: None,
            is_outdated: false,
            folder: None,
            is_kept: false,
            inside: None,
            first_files: Vec::new(),
            files: 0,
            is_at_home: false,
        }
    }
}

/// `neblo search`: the answer, one event a line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum SearchEvent {
    /// A warning to show.
    Warning {
        /// Its text.
        message: String,
    },
    /// Something was found.
    Hit(SearchHit),
    /// Progress: leaders that have answered so far.
    Answered {
        /// Leaders that answered.
        answered: u32,
        /// Leaders that were asked.
        asked: u32,
    },
    /// The search is over. The last line.
    Done {
        /// Hits with different roots.
        hits: usize,
        /// Whether leaders have more hits than the limit.
        #[serde(default)]
        more: bool,
        /// Leaders that answered. The catalogue counts as one.
        answered: u32,
        /// Leaders that were asked.
        asked: u32,
        /// Time from the query to the last answer.
        milliseconds: u64,
    },
    /// The search failed. The last line.
    Error(Problem),
}

/// A search result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchHit {
    /// Published name.
    pub name: String,
    /// Size shown to the user.
    pub size: u64,
    /// Media type.
    #[serde(rename = "type")]
    pub media_type: String,
    /// Whether it is a folder.
    pub collection: bool,
    /// Root of the content's tree, 64 hex digits.
    pub root: String,
    /// The `neblo:` link.
    pub link: String,
    /// Tags, by key.
    pub tags: std::collections::BTreeMap<String, String>,
}

/// A folder that a search has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SharedFolder {
    pub(crate) link: String,
    pub(crate) name: String,
    /// The size of all its files.
    pub(crate) size: u64,
    pub(crate) root: String,
    /// The link that leads to its latest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) follow_link: Option<String>,
    /// It is empty if several people share the folder.
    #[serde(default)]
    pub(crate) publisher: Publisher,
}

/// What has become of such a folder.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderState {
    /// Whether the node knows that nobody shares this version any more.
    pub(crate) is_unshared: bool,
    /// The version with which its publisher has replaced it.
    pub(crate) newer: Option<SharedFolder>,
}

/// Asks for the plain link of the latest version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LatestRequest {
    /// A `neblo-follow:` link.
    pub(crate) link: String,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// `neblo list LINK`: the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderRequest {
    /// A link, which a path may follow, or a root.
    pub(crate) target: String,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// `neblo list LINK`: the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderListing {
    /// The link of the publication.
    pub(crate) link: String,
    /// Path and size of each file. Empty if the publication is a single file.
    pub(crate) files: Vec<(String, u64)>,
}

/// The files of a shared folder, as far as the node knows them now.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct KnownFiles {
    /// Path and size of each.
    pub(crate) files: Vec<(String, u64)>,
    /// Whether the node has checked this list. Otherwise it is from the catalogue, and may lack files. Ask again then.
    pub(crate) is_whole: bool,
    /// The reason why the node's last try to fetch the list has failed.
    pub(crate) trouble: Option<String>,
}
