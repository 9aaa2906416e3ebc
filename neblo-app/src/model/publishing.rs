//! Requests and answers of `neblo publish` and `neblo unpublish`, and the publications that `neblo list` prints.

use std::{collections::BTreeMap, io, path::Path};

use neblo_platform::file_id::identify;
use serde::{Deserialize, Serialize};

use crate::{
    formats::metadata::unlisted::UNLISTED_TAG,
    problem::{NodeProblem, Problem},
    storage::traces::{Cleaner, MAX_EXAMPLES},
};

/// `neblo publish`: the request.
///
/// By default, the node cleans photos, films and documents that name somebody, and tells no dates. It holds back what reveals something
/// and cannot be cleaned.
///
/// A choice for privacy holds for later versions too. So each has a second option that ends it. `false` chooses nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PublishOptions"))]
#[non_exhaustive]
pub struct PublishRequest {
    /// Absolute path of the file or folder. A draft needs none.
    #[serde(default)]
    pub path: String,
    /// Name to publish under; the file's own by default.
    pub name: Option<String>,
    /// Tags.
    #[serde(default)]
    pub tags: Vec<(String, String)>,
    /// Continue with fewer than four subgroup members.
    #[serde(default)]
    pub allow_weak: bool,
    /// Publish a folder's hidden files too.
    #[serde(default)]
    pub hidden: bool,
    /// Publish private keys, passwords and folders that hold them too.
    #[serde(default)]
    pub secrets: bool,
    /// The file that the user sees at the path. The node refuses if it sees another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<FileId>,
    /// Publish each new version too, and take the last one back.
    #[serde(default)]
    pub(crate) follow: bool,
    /// Publish it again with the tags and options of the last time.
    #[serde(default)]
    pub(crate) again: bool,
    /// Clean every file, songs too, and hold back all that cannot be cleaned.
    #[serde(default)]
    pub(crate) clean: bool,
    /// Publish the files as they are. Of later versions, it holds only for those with `again`, and for followed ones.
    #[serde(default)]
    pub(crate) no_clean: bool,
    /// Whether cleaned photos and films say when they were taken. Without it, as in the last version, or else not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keep_time: Option<bool>,
    /// Tell no dates, even if the last version did and this one comes with `again`.
    #[serde(default)]
    pub(crate) no_dates: bool,
    /// Tell on which days the files were last changed. It holds for the same later versions as `no_clean`.
    #[serde(default)]
    pub(crate) dates: bool,
    /// Do not let keepers hold a copy.
    #[serde(default)]
    pub(crate) no_copies: bool,
    /// Let them again, after `no_copies`.
    #[serde(default)]
    pub(crate) copies: bool,
    /// Whether a keeper holds it, and lists it with the next batch. Without it, as in the last version, or else not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) later: Option<bool>,
    /// Let only those find it who have the link.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unlisted: bool,
    /// List it again, after `unlisted`.
    #[serde(default)]
    pub(crate) listed: bool,
    /// Take back the earlier version with this name. For a draft, that is the folder of this name that was dropped before.
    #[serde(default)]
    pub(crate) replace: bool,
    /// For a draft: replace the dropped folder of this name, but keep its files. A document replaces one of the same name. Any other file
    /// whose name is taken gets a number.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) add: bool,
    /// Accept that it is on another drive than the last version, and that the files which are missing there are gone.
    #[serde(default)]
    pub(crate) moved: bool,
    /// Whether the node publishes this version by itself. Nobody can answer a question then.
    #[serde(skip)]
    pub(crate) is_automatic: bool,
}

impl PublishRequest {
    pub(crate) fn cleans(&self) -> bool {
        self.clean || !self.no_clean
    }

    /// Returns how its files are cleaned, if they are.
    pub(crate) fn cleaner(&self) -> Option<Cleaner> {
        self.cleans().then_some(Cleaner { keeps_time: self.keep_time == Some(true), is_strict: self.clean })
    }

    pub(crate) fn is_later(&self) -> bool {
        self.later == Some(true)
    }

    /// Whether it asks for an unlisted publication, by the option or by its tag.
    pub(crate) fn is_unlisted(&self) -> bool {
        self.unlisted || self.tags.iter().any(|(key, _)| key == UNLISTED_TAG.0)
    }

    /// Lists the tags of the publication, with the one that makes it unlisted.
    pub(crate) fn list_tags(&self) -> Vec<(String, String)> {
        let unlisted = self.unlisted.then(|| (UNLISTED_TAG.0.to_owned(), UNLISTED_TAG.1.to_owned()));
        self.tags.iter().cloned().chain(unlisted).collect()
    }
}

/// Friends would ask leaders for the root of an unlisted publication, and those could then fetch it.
pub(crate) fn explain_partial_catalogue() -> NodeProblem {
    NodeProblem::failed("cannot publish it unlisted: in this network, computers must ask others for a link")
        .advise("more is shared than a catalogue holds; share it in a smaller circle")
}

/// Identifies a file on a running system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FileId {
    /// Device number of the file system.
    pub device: u64,
    /// Inode number.
    pub inode: u64,
}

impl FileId {
    /// Identifies the file at this path.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        identify(path).map(|(device, inode)| Self { device, inode })
    }
}

/// `neblo publish`: the answer, one event a line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum PublishEvent {
    /// Reading and cleaning the source.
    Hashing {
        /// Bytes read.
        done: u64,
        /// Bytes in all.
        total: u64,
    },
    /// Announcing to the leader.
    Announcing,
    /// A warning to show.
    Warning {
        /// Its text.
        message: String,
    },
    /// A leader has acknowledged it. The last line.
    Published(Publication),
    /// Publishing failed. The last line.
    Error(Problem),
}

/// A publication, as `neblo publish` and `neblo list` print it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Publication {
    /// The `neblo:` link.
    pub link: String,
    /// Root of the content's tree, 64 hex digits.
    pub root: String,
    /// The published name.
    pub name: String,
    /// Size shown to the user.
    pub size: u64,
    /// Whether it is a folder.
    pub collection: bool,
    /// Where the source is.
    pub path: String,
    /// Whether it is offered.
    pub state: PublicationState,
    /// The reason why it is not offered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The day it expires on unless it is renewed, days since 1970.
    pub expiry_day: u32,
    /// Whether others get some of its files in a cleaned form.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cleaned: bool,
    /// The files that are held back, by the reason why they cannot be cleaned. With any, publishing is only partly done.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, Vec<String>>,
}

/// The shared files that tell a place, a name or a camera.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Revealing {
    /// Their number.
    pub(crate) files: usize,
    /// The names of the first few.
    pub(crate) examples: Vec<String>,
}

impl Revealing {
    /// `None` if there are none.
    pub(crate) fn describe(names: &[String]) -> Option<Self> {
        let examples = names.iter().take(MAX_EXAMPLES).cloned().collect();
        (!names.is_empty()).then_some(Self { files: names.len(), examples })
    }
}

/// A [`Publication`], as `neblo list` prints it. All are fields of one JSON object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListedPublication {
    /// The publication.
    #[serde(flatten)]
    pub(crate) publication: Publication,
    /// Whether the node publishes each new version.
    #[serde(default)]
    pub(crate) follow: bool,
    /// Whether only those find it who have the link.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unlisted: bool,
    /// The link to give to people. It is the `follow_link` if the node publishes each new version, and for a folder that was dropped.
    pub(crate) share_link: String,
    /// The link that leads to the latest version. Each folder has one, and each file that is followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) follow_link: Option<String>,
    /// Whether its folder has got files that this version lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_new_files: bool,
    /// Whether its drive has not answered in time, so that nobody knows if it has changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) drive_silent: bool,
    /// Whether its user has yet to say if the node publishes each new version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) undecided: bool,
    /// The user's file or folder, if `path` is a cleaned copy of it. Only releases up to 0.2.6 made those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) original: Option<String>,
    /// Whether cleaned photos and films say when they were taken.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_time: bool,
    /// Whether others learn on which days its files were last changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tells_dates: bool,
    /// Missing if no file reveals anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reveals: Option<Revealing>,
    /// Says what the node has left out of this version, or why it publishes no new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// Whether only keepers list it, each version with a batch.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) later: bool,
    /// When this version appears, in seconds since 1970. Missing until a keeper holds it, and once it is listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) appears_at: Option<u64>,
    /// Other computers that keep a checked copy. Missing if keepers must not hold one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copies: Option<usize>,
    /// The last day on which keepers serve it unless this node is online before, counted from 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kept_until: Option<u32>,
    /// Whether a keeper will take it. Missing if none is online, or if keepers must not hold a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keeper_answer: Option<super::KeeperAnswer>,
    /// Whether the node has only a copy that it got from the page or from standard input. Unpublishing deletes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_dropped: bool,
    /// Whether the node still makes thumbnails of its photos, or no keeper has those yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_previews: bool,
}

impl ListedPublication {
    /// The path that its user has published.
    pub(crate) fn source_path(&self) -> &str {
        self.original.as_deref().unwrap_or(&self.publication.path)
    }
}

/// Selects the publications that match any of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct PublicationFilter {
    /// A root, a `neblo:` link or a `neblo-follow:` link.
    pub(crate) link: Option<String>,
    /// An absolute path. All whose saved path has `..` match too, because they may lead there.
    pub(crate) path: Option<String>,
    /// A published name.
    pub(crate) name: Option<String>,
    /// Also all in whose source the node's last check has found a change or a fault.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) changed: bool,
}

/// The user's answer whether the node publishes each new version of these publications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FollowRequest {
    /// Their paths.
    pub(crate) paths: Vec<String>,
    pub(crate) follow: bool,
}

/// State of a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PublicationState {
    /// A leader has acknowledged it.
    Offered,
    /// It is being announced.
    Announcing,
    /// The source has changed, so the node does not serve it.
    Changed,
    /// The source is gone, so the node cannot serve it.
    Missing,
}

/// `neblo unpublish`: the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct UnpublishRequest {
    /// A `neblo:` link or a root.
    pub target: String,
    /// Whether it goes with the next batch, or at once. A publication for later needs this choice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later: Option<bool>,
}

/// The next batch of the circle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Batch {
    /// Its time, in seconds since 1970.
    pub(crate) appears_at: u64,
    /// The keepers that are online, and hold for it.
    pub(crate) keepers: usize,
}

/// `neblo unpublish`: the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "UnpublishResult"))]
#[non_exhaustive]
pub struct Unpublished {
    /// The publications withdrawn.
    pub unpublished: Vec<Publication>,
    /// Copies of the same content that friends can still fetch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) still_kept: Vec<StillKept>,
}

/// A copy that a keeper still serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct StillKept {
    /// The name of the file or folder.
    pub(crate) name: String,
    /// The last day on which the keeper serves it without a renewal, counted from 1970.
    pub(crate) last_day: u32,
    /// Why this node has not ended it.
    pub(crate) cause: KeptCause,
    /// With `not_told`: why its revocation still waits, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// A publication or version that is taken back, although no keeper or leader has confirmed that.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Unconfirmed {
    /// The name of the file or folder.
    pub(crate) name: String,
    /// Why its revocation still waits, in words.
    pub(crate) reason: String,
}

/// Words unconfirmed revocations, with one sentence for each reason.
pub(crate) fn describe_unconfirmed(all: &[Unconfirmed]) -> Vec<String> {
    let mut by_reason = std::collections::BTreeMap::<_, Vec<_>>::new();
    for Unconfirmed { name, reason } in all {
        by_reason.entry(reason).or_default().push(name.as_str());
    }
    let describe = |(reason, names): (_, Vec<_>)| {
        format!("taken back, but not confirmed, so a keeper may still show it: {}; {reason}", names.join(", "))
    };
    by_reason.into_iter().map(describe).collect()
}

/// Why a keeper still serves a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeptCause {
    /// Nobody has confirmed its revocation. This node tells the circle as soon as it can.
    NotTold,
    /// Another node has published the same content, or this one before it lost its data directory.
    OtherPublisher,
    /// It goes with the next batch.
    NextBatch,
    /// This node cannot read the key that takes copies back. It does not know whether a keeper has one.
    LostKey,
}
