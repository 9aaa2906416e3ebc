//! The content that a user wants, where it goes, and the options of its download.

use std::path::PathBuf;
use std::time::Duration;

use neblo_protocol::interface::Hit;

use crate::{
    formats::codes::{
        follow::{FollowKey, FollowLink},
        link::{Inside, Kind, Link},
    },
    formats::metadata::publisher::Publisher,
    problem::NodeProblem,
    storage::content::{Root, part_file, part_folder},
};

/// A download ends after this time without data, unless its user chose another time.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Debug)]
pub(super) struct DownloadRequest {
    pub(super) link: Link,
    /// Its place, if it is only a part of a published folder.
    pub(super) inside: Option<Inside>,
    pub(super) destination: PathBuf,
    pub(super) overwrite: bool,
    /// Whether to fetch a folder's hidden files.
    pub(super) hidden: bool,
    pub(super) allow_weak: bool,
    /// Longest time without data.
    pub(super) timeout: Duration,
    pub(super) known_hits: Vec<Hit>,
    /// Whether the node resumes it after a restart. Then no command waits for it, so nobody would see an error.
    pub(super) after_restart: bool,
    /// Whether it waits for its publishers as long as it takes. Commands then wait no longer than `timeout`.
    pub(super) waits: bool,
    /// The rights that new files do not give, if they differ from the node's.
    pub(super) umask: Option<u32>,
    /// The link that it follows. It then replaces only the files that it has written itself.
    pub(super) follow: Option<FollowKey>,
    /// The link of a folder whose latest version the user wants once.
    pub(super) follow_link: Option<FollowLink>,
    /// The keys of its publication, as far as they are known.
    pub(super) publisher: Publisher,
    /// The newer versions of its folder that it has taken its files from. The last one is in use.
    pub(super) sources: Vec<Link>,
    /// Whether it adds to the folder of an earlier download.
    pub(super) is_update: bool,
}

impl DownloadRequest {
    /// A request with the usual options.
    pub(super) fn new(link: Link, destination: PathBuf) -> Self {
        Self {
            link,
            inside: None,
            destination,
            overwrite: false,
            hidden: false,
            allow_weak: false,
            timeout: TIMEOUT,
            known_hits: Vec::new(),
            after_restart: false,
            waits: false,
            umask: None,
            follow: None,
            follow_link: None,
            publisher: Publisher::default(),
            sources: Vec::new(),
            is_update: false,
        }
    }

    /// Names its partial data. All versions of a followed link share theirs.
    pub(super) fn part_id(&self) -> &Root {
        self.follow.as_ref().unwrap_or(&self.link.root)
    }

    /// Whether its partial data is a folder.
    pub(super) fn has_staging(&self) -> bool {
        self.link.kind == Kind::Collection || self.follow.is_some()
    }

    /// Returns the path of its partial data. Blocks on the disk.
    pub(super) fn find_part(&self) -> Result<PathBuf, NodeProblem> {
        let find = if self.has_staging() { part_folder } else { part_file };
        find(&self.destination, self.part_id()).map_err(|error| NodeProblem::usage(error.to_string()))
    }

    /// The publication that has the content.
    pub(super) fn publication(&self) -> &Link {
        self.sources.last().unwrap_or(self.inside.as_ref().map_or(&self.link, |inside| &inside.folder))
    }
}
