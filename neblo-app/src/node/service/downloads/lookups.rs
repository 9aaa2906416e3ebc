//! Asks who offers some content, and whether there is a newer version of it.

use std::time::Duration;

use neblo_behaviour::protocol::interface::{Hit, in_turn};
use tokio::time::timeout;

use crate::{
    content::Root,
    metadata::{Metadata, versions::find_newer},
    node::service::{Service, search::LeaderCount},
    problem::{Code, Problem},
    query::Query,
};

/// Time to wait for leaders.
pub(super) const WINDOW: Duration = Duration::from_secs(5);
/// The same once a publisher was found. Lookups then repeat, and a dead leader must not delay each of them. Tuned by hand.
pub(super) const WINDOW_AGAIN: Duration = Duration::from_secs(2);
/// Time to collect more publications after the first. Tuned by hand: leaders answer within some tens of milliseconds.
const COLLECT: Duration = Duration::from_millis(300);
/// Most publications to try.
const MAX_TRIED: usize = 20;

/// The answers to a lookup of some content.
pub(super) struct Found {
    pub(super) publishers: Vec<(Hit, Metadata)>,
    /// Whether a publisher says that its source has changed.
    pub(super) has_changed: bool,
    pub(super) leaders: LeaderCount,
}

impl Service {
    /// Fails if somebody shares a newer version of this content. `has_changed` says that a publisher no longer has this one.
    pub(super) async fn check_for_change(
        &self,
        root: Root,
        allow_weak: bool,
        has_changed: bool,
    ) -> Result<(), Problem> {
        let newer = self.find_newer(&root, allow_weak).await;
        let why = "it has changed since this link was made";
        match newer.filter(|newer| !newer.is_changed()) {
            Some(newer) => {
                let link = newer.link(&self.config().network);
                Err(Problem::new(Code::NotFound, format!("{why}; the new version: neblo get {}", link.short())))
            }
            None if has_changed => {
                Err(Problem::new(Code::NotFound, format!("{why}, and its new version is not shared yet"))
                    .hint("ask its publisher to share it again"))
            }
            None => Ok(()),
        }
    }

    async fn find_newer(&self, root: &Root, allow_weak: bool) -> Option<Metadata> {
        let mut answers = self.ask_leaders(&find_newer(root), MAX_TRIED, WINDOW_AGAIN, allow_weak).ok()?;
        while let Ok(Some(found)) = answers.next().await {
            // A leader may send hits for other content.
            if let Some((_, newer)) = found.into_iter().find(|(_, it)| it.replaces(root)) {
                return Some(newer);
            }
        }
        None
    }

    /// Asks leaders for publications of `root`. It stops when all have answered, or some time after the first hit. It
    /// takes hits from each subgroup in turn, so a leader gains nothing by answering first or sending many
    /// (docs/threat-model.md). `on_first` gets the first hit at once.
    pub(super) async fn find(
        &self,
        root: Root,
        allow_weak: bool,
        window: Duration,
        on_first: impl FnOnce(Hit),
    ) -> Result<Found, Problem> {
        let mut answers = self.ask_leaders(&Query::Root(root), MAX_TRIED, window, allow_weak)?;
        let mut all = Vec::new();
        while let Some(mut found) = answers.next().await? {
            // A leader may send hits for other content.
            found.retain(|(_, metadata)| metadata.root == root);
            all.append(&mut found);
            if all.iter().any(|(_, metadata)| !metadata.is_changed()) {
                break;
            }
        }
        if let Some((first, _)) = all.iter().find(|(_, metadata)| !metadata.is_changed()) {
            on_first(first.clone());
        }
        let collect = async {
            while let Ok(Some(found)) = answers.next().await {
                all.extend(found.into_iter().filter(|(_, metadata)| metadata.root == root));
            }
        };
        // Late answers are ignored; the others suffice.
        let _in_time = timeout(COLLECT, collect).await;
        let count = all.len();
        all.retain(|(_, metadata)| !metadata.is_changed());
        let has_changed = all.len() < count;
        let mut publishers = in_turn(&mut rand::rng(), all, |(hit, _)| hit.subgroup);
        publishers.truncate(MAX_TRIED);
        Ok(Found { publishers, has_changed, leaders: answers.leaders })
    }
}
