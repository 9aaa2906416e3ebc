//! Finds the versions of a publication by their tags, and checks who has signed them.

use std::time::Duration;

use futures::StreamExt;
use memchr::memmem;
use neblo_behaviour::internal::{CatalogueState, HandleExt, Lookup, LookupEvent, ShelfRow};
use neblo_protocol::interface::Failure;

use super::Context;
use crate::{
    formats::{
        codes::follow::FollowKey,
        metadata::{
            Metadata,
            publisher::{Publisher, Signatures},
            signed::{SignedVersion, find_signed},
            unlisted::{is_unlisted_row, open_version},
            versions::find_newer,
        },
        query::Query,
        root::Root,
    },
    node::{failure, run_blocking},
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
    /// Finds publications with a root, or with a tag that names a version. Others may be among the hits.
    fn search_tag(&self, tag: Query, allow_weak: bool) -> Lookup {
        // Only queries with words can be too long.
        let query = tag.encode().unwrap_or_default();
        let needle = find_in_payload(&tag);
        // The tag is a hash, and no word of the user.
        let handle = self.choose_handle(allow_weak).with_asking_leaders(true).with_deadline(WINDOW);
        handle.search_rows(query, LIMIT, WINDOW, move |row| {
            // An unlisted row has no metadata, but spares the wait for a row that has.
            let is_unlisted = matches!(&tag, Query::Root(root) if is_unlisted_row(&row.payload, root, &row.key));
            is_unlisted || needle.find(&row.payload).is_some()
        })
    }

    fn search_at_home(&self, matches: impl Fn(&ShelfRow) -> bool + Send + Sync + 'static) -> Lookup {
        let handle = self.handle().clone().with_asking_leaders(false).with_deadline(WINDOW);
        handle.search_rows(Vec::new(), LIMIT, WINDOW, matches)
    }

    /// Returns the highest number that `key` has signed in the catalogue, or 0. It asks no leader, who would learn whose key this is.
    pub(in crate::node) async fn find_highest_number(&self, key: &FollowKey) -> u64 {
        if self.catalogue.state() != CatalogueState::Whole {
            return 0;
        }
        let found = self.find_signed_version(key, true, false).await;
        found
            .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot look for earlier versions"))
            .ok()
            .flatten()
            .map_or(0, |(version, _)| version.number)
    }

    /// Finds the latest version that `key` has signed. A key that `is_secret` opens sealed versions too, and goes to no leader.
    pub(in crate::node) async fn find_signed_version(
        &self,
        key: &FollowKey,
        is_secret: bool,
        allow_weak: bool,
    ) -> Result<Option<(SignedVersion, Metadata)>, NodeProblem> {
        let key = *key;
        let read = move |payload: &[u8]| open_version(payload, &key).or_else(|| Metadata::decode(payload).ok());
        let verify = move |payload: &[u8]| {
            let metadata = read(payload)?;
            Some((SignedVersion::verify(&metadata, &key)?, metadata))
        };
        if !is_secret && self.catalogue.state() == CatalogueState::Whole {
            let payloads = self.catalogue.signed.read().list(key);
            // Anybody can announce thousands of rows that name the key.
            let verify_all =
                move || Ok(payloads.iter().filter_map(|it| verify(it)).max_by_key(|(version, _)| version.number));
            let latest = run_blocking(verify_all).await?;
            if latest.is_some() {
                return Ok(latest);
            }
        }
        let mut lookup = if is_secret {
            let has_tag = find_in_payload(&find_signed(&key));
            self.search_at_home(move |row| {
                has_tag.find(&row.payload).is_some() || open_version(&row.payload, &key).is_some()
            })
        } else {
            self.search_tag(find_signed(&key), allow_weak)
        };
        let mut latest: Option<(SignedVersion, Metadata)> = None;
        while let Some(event) = lookup.next().await {
            match event {
                LookupEvent::Hits { hits, .. } => {
                    let signed = hits.iter().filter_map(|hit| verify(&hit.payload));
                    latest = signed.chain(latest).max_by_key(|(version, _)| version.number);
                }
                LookupEvent::Failed(failure) if latest.is_none() || !is_secret => return Err(explain_lookup(failure)),
                _ => break,
            }
        }
        Ok(latest)
    }

    /// Lists the rows that match a root or a tag, with their signatures. Others may be among them.
    pub(in crate::node) async fn list_signed_rows(
        &self,
        query: Query,
        allow_weak: bool,
    ) -> Vec<(Metadata, Signatures)> {
        let mut lookup = self.search_tag(query, allow_weak);
        let mut rows = Vec::new();
        while let Some(LookupEvent::Hits { hits, .. }) = lookup.next().await {
            for hit in hits.iter().filter(|hit| !self.is_revoked_copy(hit)) {
                if let Some(metadata) = Metadata::decode(&hit.payload).ok().filter(|it| !it.is_changed()) {
                    let signatures = Signatures::read(&hit.payload, &metadata);
                    rows.push((metadata, signatures));
                }
            }
        }
        rows
    }

    /// Lists the publisher of each listed row of some content.
    pub(in crate::node) async fn list_publishers(&self, root: Root) -> Vec<Publisher> {
        if self.catalogue.state() == CatalogueState::Whole {
            let listed = self.catalogue.read(move |listing| listing.list_publishers(root)).await.unwrap_or_default();
            if let Some(listed) = listed {
                return listed;
            }
        }
        let rows = self.list_signed_rows(Query::Root(root), false).await;
        rows.into_iter().filter(|(it, _)| it.root == root).map(|(_, signatures)| signatures.publisher).collect()
    }

    /// Finds the one publisher of some content. Only a whole catalogue shows that there is no other.
    pub(in crate::node) async fn find_publisher(&self, root: Root) -> Publisher {
        if self.catalogue.state() != CatalogueState::Whole {
            return Publisher::default();
        }
        Publisher::find_common(self.list_publishers(root).await)
    }

    /// Finds the latest version with which this publisher has replaced some content.
    pub(in crate::node) async fn find_newer(
        &self,
        root: &Root,
        publisher: &Publisher,
        allow_weak: bool,
    ) -> Option<Metadata> {
        if !publisher.is_known() {
            return None;
        }
        let mut rows = self.list_signed_rows(find_newer(root), allow_weak).await;
        rows.retain(|(metadata, signatures)| metadata.replaces(root) && signatures.publisher.is_same(publisher));
        rows.into_iter().max_by_key(|(_, signatures)| signatures.number).map(|(metadata, _)| metadata)
    }
}

/// Returns a quick test for the payloads that may match a root or a tag.
fn find_in_payload(query: &Query) -> memmem::Finder<'static> {
    let needle: &[u8] = match query {
        Query::Tag { key, .. } => key.as_bytes(),
        Query::Root(root) => root,
        _ => &[],
    };
    memmem::Finder::new(needle).into_owned()
}
