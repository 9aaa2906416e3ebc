//! Finds the latest version behind a `neblo-follow:` link.

use futures::StreamExt;
use neblo_behaviour::swarm::{CatalogueState, LookupEvent};
use parking_lot::Mutex;

use super::lookups::{WINDOW, explain_lookup};
use crate::{
    codes::{
        follow::{FollowKey, FollowLink},
        link::{Link, LinkError},
    },
    metadata::{
        Metadata,
        signed::{SignedVersion, find_signed},
    },
    node::service::Service,
    problem::{Code, Problem},
    store::{Store, StoreError},
};

/// Hits that each leader sends: as many as it will, because anybody can announce others with the same tag.
const LIMIT: u16 = 256;

impl Service {
    /// Returns the plain link of the latest version. It is never older than one that this node has seen.
    pub(crate) async fn find_latest(&self, link: FollowLink, allow_weak: bool) -> Result<Link, Problem> {
        let (FollowLink { network, key }, here) = (link, self.config().network.clone());
        if network != here {
            return Err(Problem::usage(LinkError::ForeignNetwork { link: network, here }.to_string()));
        }
        self.check_nodes("fetch", allow_weak).await?;
        self.0.catalogue.wait_until_calm().await;
        let latest = self.find_signed_version(&key, allow_weak).await?;
        let missing = |what| Problem::new(Code::NotFound, what).hint("its publisher may come back: try again later");
        let (version, metadata) = latest.ok_or_else(|| missing("nobody shares this now"))?;
        if !self.store().run(move |store| remember(store, &key, &version)).await? {
            return Err(missing("only a version that cannot follow your last one is shared now"));
        }
        Ok(metadata.link(&network))
    }

    /// Returns the highest number that `key` has signed in the catalogue, or 0. It asks no leader, who would learn whose key this is.
    pub(in crate::node::service) async fn find_highest_number(&self, key: &FollowKey) -> u64 {
        if self.0.catalogue.state() != CatalogueState::Whole {
            return 0;
        }
        self.find_signed_version(key, false).await.ok().flatten().map_or(0, |(version, _)| version.number)
    }

    async fn find_signed_version(
        &self,
        key: &FollowKey,
        allow_weak: bool,
    ) -> Result<Option<(SignedVersion, Metadata)>, Problem> {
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

/// Reads the latest version of `key` that this node has seen.
pub(super) fn read_seen(store: &Store, key: &FollowKey) -> Result<Option<SignedVersion>, StoreError> {
    Ok(store.setting(&name_setting(key))?.and_then(|saved| serde_json::from_str(&saved).ok()))
}

fn name_setting(key: &FollowKey) -> String {
    format!("latest {}", hex::encode(key))
}

/// Saves a version as the latest one of its key. Returns `false` if it cannot follow the saved one.
fn remember(store: &Store, key: &FollowKey, version: &SignedVersion) -> Result<bool, StoreError> {
    // Two commands may follow the same link.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _held = ONE_AT_A_TIME.lock();
    match read_seen(store, key)? {
        Some(seen) if !version.may_follow(&seen) => Ok(false),
        Some(seen) if *version == seen => Ok(true),
        // Writing such a struct never fails.
        _ => store.set_setting(&name_setting(key), &serde_json::to_string(version).unwrap_or_default()).map(|()| true),
    }
}
