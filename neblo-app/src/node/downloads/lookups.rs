//! Finds who offers some content. Leaders are asked only if the catalogue is partial.

use std::time::Duration;

use memchr::memmem;
use neblo_behaviour::internal::{Finder, HandleExt};
use neblo_protocol::interface::{Hit, in_turn};
use rand::Rng;

use crate::{
    formats::{
        metadata::{Metadata, unlisted::is_unlisted_row},
        query::Query,
    },
    node::{
        context::versions::{WINDOW, explain_lookup},
        downloads::Downloads,
    },
    problem::NodeProblem,
    storage::content::Root,
};

/// Time to wait for leaders once a publisher was found. Lookups then repeat, and a dead leader must not delay each of them.
pub(super) const WINDOW_AGAIN: Duration = Duration::from_secs(2);
/// Time for a publisher to announce a change or the version that follows it.
pub(super) const NEW_VERSION_WAIT: Duration = Duration::from_secs(5);
/// Hits that each leader sends.
const LIMIT: u16 = 20;

/// The answers to a lookup of some content.
pub(super) struct Found {
    /// An unlisted publication has no metadata.
    pub(super) publishers: Vec<(Hit, Option<Metadata>)>,
    /// Whether a publisher says that its source has changed.
    pub(super) has_changed: bool,
    /// Whether no leader has answered.
    pub(super) is_unanswered: bool,
}

impl Found {
    /// Reads the last lookup of a finder for `root`.
    pub(super) fn read(finder: &Finder, root: &Root, rng: &mut impl Rng) -> Self {
        let found = finder.found();
        let hits = in_turn(rng, found.hits.clone(), |hit| hit.subgroup);
        Self {
            publishers: hits
                .into_iter()
                .map(|hit| (read_metadata(&hit, root), hit))
                .map(|(it, hit)| (hit, it))
                .collect(),
            has_changed: found.others.iter().any(|hit| read_metadata(hit, root).is_some_and(|it| it.is_changed())),
            is_unanswered: found.answered == 0 && found.asked > 0,
        }
    }
}

/// Reads the metadata of a hit for `root`. A leader may send hits for other content.
fn read_metadata(hit: &Hit, root: &Root) -> Option<Metadata> {
    Metadata::decode(&hit.payload).ok().filter(|metadata| metadata.root == *root)
}

impl Downloads {
    /// Whether a lookup shows that nobody lists the content.
    pub(super) fn is_unshared(&self, found: &Found) -> bool {
        found.publishers.is_empty() && !found.is_unanswered && !self.node.is_cut_off()
    }

    /// Creates a finder for the publishers of `root`. It prefers keepers.
    pub(super) fn create_finder(&self, root: Root) -> Finder {
        // Only queries with words can be too long.
        let query = Query::Root(root).encode().unwrap_or_default();
        let (node, keepers) = (self.node.clone(), self.node.clone());
        let fits = move |hit: &Hit| {
            is_unlisted_row(&hit.payload, &root, &hit.key)
                || read_metadata(hit, &root).is_some_and(|it| !it.is_changed()) && !node.is_revoked_copy(hit)
        };
        let has_root = memmem::Finder::new(&root).into_owned();
        // A root is no word of the user, and a download must not depend on each leader's shard.
        let finder = self.node.handle().clone().with_asking_leaders(true).find(query, LIMIT, fits);
        finder.with_preference(move |hit| keepers.is_at_present_keeper(hit)).with_catalogue(move |row| {
            let is_listed = has_root.find(&row.payload).is_some() && Metadata::decode(&row.payload).is_ok();
            is_listed || is_unlisted_row(&row.payload, &root, &row.key)
        })
    }

    /// Looks once for publications of `root`.
    pub(super) async fn find(&self, root: Root, allow_weak: bool) -> Result<Found, NodeProblem> {
        let mut finder = self.create_finder(root);
        finder.set_weak_anonymity(self.node.has_command_consent(allow_weak));
        finder.look_up(WINDOW).await.map_err(explain_lookup)?;
        finder.collect().await;
        Ok(Found::read(&finder, &root, &mut self.node.rng()))
    }
}
