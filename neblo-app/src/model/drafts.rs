//! Requests and answers for files that the user drops on the page.

use serde::{Deserialize, Serialize};

use super::PublishRequest;

/// Begins a draft.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NewDraft {
    /// Name of the file or folder.
    pub(crate) name: String,
}

/// A file of a draft. The body of the request has its bytes.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DraftFile {
    /// Begins with the name of the draft.
    pub(crate) path: String,
    /// Time of its last change, in milliseconds since 1970.
    pub(crate) modified: Option<u64>,
}

/// A draft of one small file, with all its bytes.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SmallDraft {
    /// Its number.
    pub(crate) draft: u32,
    pub(crate) preview: Preview,
}

/// One of several drafts to publish.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DraftOrder {
    /// Its number.
    pub(crate) draft: u32,
    #[serde(default)]
    pub(crate) options: PublishRequest,
}

/// A draft that a leader has acknowledged.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PublishedDraft {
    /// The `neblo:` link.
    pub(crate) link: String,
    pub(crate) warnings: Vec<String>,
}

/// The files of a draft whose names a dropped folder has too.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Namesakes {
    /// Texts and documents. They replace those in the folder.
    pub(crate) replacing: Vec<String>,
    /// All other files. One that differs gets a number, and both stay.
    pub(crate) numbered: Vec<String>,
}

/// The content that others would get.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Preview {
    pub(crate) files: usize,
    pub(crate) size: u64,
    pub(crate) warnings: Vec<String>,
    /// Whether the node would clean some file, or hold it back.
    pub(crate) traces: bool,
    /// The photos and films that say when they were taken. Cleaning removes that, unless it is asked not to.
    pub(crate) timed: usize,
    /// The files that cleaning would hold back, by the reason.
    pub(crate) left_out: crate::storage::traces::Refused,
    /// The files for which the last three took too long to find out. Publishing cleans them all the same.
    pub(crate) untried: usize,
}
