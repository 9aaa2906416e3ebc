//! Finds the versions of a publication by their tags.

use std::time::Duration;

use futures::StreamExt;
use memchr::memmem;
use neblo_behaviour::swarm::{CatalogueState, Lookup, LookupEvent};
use neblo_protocol::interface::Failure;

use super::Context;
use crate::{
    formats::{
        codes::follow::FollowKey,
        metadata::{
            Metadata,
            signed::{SignedVersion, find_signed},
        },
        query::Query,
    },
    node::failure,
    problem::NodeProblem,
};

/// Time to wait for leaders.
pub(in crate::node) const WINDOW: Duration = Duration::from_secs(5);
/// Hits that each leader sends: as many as it will, because anybody can announce others with the same tag.
const LIMIT: u16 = 256;

pub(in crate::node) fn explain_lookup(failure: Failure) -> NodeProblem {
    failure::explain("search", &failure)
}

impl Context {
    /// Finds publications with a tag that names a version. Others may be among the hits.
    pub(in crate::node) fn search_tag(&self, tag: Query, limit: u16, window: Duration, allow_weak: bool) -> Lookup {
        // Only queries with words can be too long.
        let query = tag.encode().unwrap_or_default();
        let key = memmem::Finder::new(if let Query::Tag { key, .. } = &tag { key.as_str() } else { "" }).into_owned();
        // The tag is a hash, and no word of the user.
        let handle = self.choose_handle(allow_weak).with_asking_leaders(true).with_deadline(window);
        handle.search(query, limit, window, move |row| key.find(&row.payload).is_some())
    }

    /// Returns the highest number that `key` has signed in the catalogue, or 0. It asks no leader, who would learn whose key this is.
    pub(in crate::node) async fn find_highest_number(&self, key: &FollowKey) -> u64 {
        if self.catalogue.state() != CatalogueState::Whole {
            return 0;
        }
        let found = self.find_signed_version(key, false).await;
        found
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot look for earlier versions"))
            .ok()
            .flatten()
            .map_or(0, |(version, _)| version.number)
    }

    pub(in crate::node) async fn find_signed_version(
        &self,
        key: &FollowKey,
        allow_weak: bool,
    ) -> Result<Option<(SignedVersion, Metadata)>, NodeProblem> {
        let mut lookup = self.search_tag(find_signed(key), LIMIT, WINDOW, allow_weak);
        let mut latest: Option<(SignedVersion, Metadata)> = None;
        while let Some(event) = lookup.next().await {
            match event {
                LookupEvent::Hits { hits, .. } => {
                    let found = hits.iter().filter_map(|hit| Metadata::decode(&hit.payload).ok());
                    let signed = found.filter_map(|it| Some((SignedVersion::verify(&it, key)?, it)));
                    latest = signed.chain(latest).max_by_key(|(version, _)| version.number);
                }
                LookupEvent::Failed(failure) => return Err(explain_lookup(failure)),
                _ => break,
            }
        }
        Ok(latest)
    }
}
