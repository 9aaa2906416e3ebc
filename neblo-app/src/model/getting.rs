//! Requests and answers of `neblo get` and `neblo transfers`.

use serde::{Deserialize, Serialize};

use super::{FileId, hints::ApiProblem};
use crate::problem::Problem;

/// `neblo get`: the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "GetOptions"))]
#[non_exhaustive]
pub struct GetRequest {
    /// A `neblo:` link or a root.
    pub target: String,
    /// Absolute path to write to. Inside an existing folder, the content keeps its own name.
    pub output: String,
    /// Replace an existing file.
    #[serde(default)]
    pub overwrite: bool,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub allow_weak: bool,
    /// Fetch hidden files too.
    #[serde(default)]
    pub hidden: bool,
    /// Abort after so many milliseconds without data; three minutes by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Report delays as [`GetEvent::Waiting`].
    #[serde(default)]
    pub waiting: bool,
    /// Send a file's bytes in order as [`GetEvent::Data`] instead of writing them. `output` is empty then.
    #[serde(default)]
    pub stream: bool,
    /// The folder of the destination. If the node sees another one, or may not write there, it sends a file's bytes as
    /// [`GetEvent::Data`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<UserFolder>,
    /// The rights that new files and folders do not give, as in the shell's `umask`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) umask: Option<u32>,
    /// Go on without the command: wait for a publisher who is away, and keep following a link.
    #[serde(default)]
    pub(crate) waits: bool,
}

/// A folder as the user sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UserFolder {
    /// Device number of the file system.
    pub(crate) device: u64,
    /// Inode number.
    pub(crate) inode: u64,
    /// Whether the user can write to it.
    pub(crate) is_writable: bool,
}

impl UserFolder {
    pub(crate) fn new(FileId { device, inode }: FileId, is_writable: bool) -> Self {
        Self { device, inode, is_writable }
    }

    pub(crate) fn id(&self) -> FileId {
        FileId { device: self.device, inode: self.inode }
    }
}

/// `neblo get`: the answer, one event a line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum GetEvent {
    /// A warning to show.
    Warning {
        /// Its text.
        message: String,
    },
    /// No data arrives at the moment.
    Waiting {
        /// Number of the transfer; 0 if the node writes no file.
        transfer: u64,
        /// The cause of the delay.
        reason: String,
    },
    /// The next bytes of a streamed file.
    Data {
        /// The bytes.
        base64: String,
    },
    /// The first data has arrived.
    Started {
        /// Number of the transfer; 0 if the node writes no file.
        transfer: u64,
        /// Name of the file or folder.
        name: String,
        /// Bytes on disk from an earlier run.
        resumed: u64,
        /// Bytes in all.
        total: u64,
        /// Publications with this content.
        publishers: usize,
    },
    /// More data has arrived.
    Progress {
        /// Verified bytes on disk.
        done: u64,
        /// Bytes in all.
        total: u64,
        /// Streams opened so far.
        streams: u64,
    },
    /// The stream broke; the node opens another.
    Retrying {
        /// The cause.
        reason: String,
        /// Number of retries so far.
        attempt: u32,
    },
    /// The download is complete and verified. The last line.
    Done {
        /// The file or folder.
        path: String,
        /// Root of the content's tree, 64 hex digits.
        root: String,
        /// Bytes written.
        bytes: u64,
        /// Time since a publisher was connected.
        milliseconds: u64,
        /// Number of retries.
        retries: u32,
    },
    /// The download failed. The last line.
    Error(Problem),
}

/// A line of `neblo transfers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Transfer {
    /// Its number.
    pub id: u64,
    /// Name of the file or folder.
    pub name: String,
    /// Root of the content's tree, 64 hex digits.
    pub root: String,
    /// Destination path.
    pub output: String,
    /// Its state.
    pub state: TransferState,
    /// Verified bytes on disk.
    pub done: u64,
    /// Bytes in all; 0 until the size of a folder is known.
    pub total: u64,
    /// The reason why it waits or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A [`Transfer`], as `neblo transfers` and the page list it. All are fields of one JSON object.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListedTransfer {
    #[serde(flatten)]
    pub(crate) transfer: Transfer,
    /// Whether it is a folder.
    #[serde(default)]
    pub(crate) collection: bool,
    /// Whether the node fetches each new version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follow: bool,
    /// The `neblo-follow:` link that it follows, or has followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) follow_link: Option<String>,
    /// For a part of a published folder: the root of that folder, and the path in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) inside: Option<(String, String)>,
    /// The latest conflict between a version and the user's own files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// Whether it waits for something that nobody shares any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unshared: bool,
    /// For a failed folder whose other files are in place: the number of files that it lacks.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) left_out: usize,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// A complete download that its user has moved or deleted, wholly or in part.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MissingDownload {
    pub(crate) id: u64,
    /// The files that its folder lacks. Empty if the download itself is gone.
    pub(crate) files: Vec<String>,
}

/// State of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TransferState {
    /// Looking for publishers.
    Searching,
    /// Data arrives.
    Running,
    /// The stream broke or no publisher was found. The node tries again.
    Waiting,
    /// Complete and verified.
    Done,
    /// Failed or stopped. The same command resumes it.
    Failed,
    /// Stopped by `neblo transfers --cancel`.
    Cancelled,
}

/// Number of a transfer.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TransferId {
    /// The number.
    pub(crate) id: u64,
}

/// Asks for downloads into the user's folder for them. If another file has the name, the node keeps both. A folder that the user has
/// from the same publisher gets what it lacks.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WishRequest {
    /// Links, which paths may follow.
    pub(crate) targets: Vec<String>,
    /// Fetch each new version behind `neblo-follow:` links.
    #[serde(default)]
    pub(crate) follow: bool,
}

/// A download that is not in the list of transfers yet.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListedWish {
    pub(crate) target: String,
    /// The reason why it waits or has failed.
    pub(crate) problem: Option<ApiProblem>,
    /// Whether the node has stopped trying.
    pub(crate) has_failed: bool,
    /// Whether it waits for something that nobody shares any more.
    pub(crate) is_unshared: bool,
}
