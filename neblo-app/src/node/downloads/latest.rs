//! Finds the latest version behind a `neblo-follow:` link.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::{
    formats::{
        codes::{
            follow::{FollowKey, FollowLink},
            link::Link,
        },
        metadata::signed::SignedVersion,
    },
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
    storage::store::{Store, StoreError},
};

/// Begins the name of each saved version in the database.
const SETTING_PREFIX: &str = "latest ";

impl Downloads {
    /// Returns the plain link of the latest version. It is never older than one that this node has seen.
    pub(crate) async fn find_latest(&self, link: FollowLink, allow_weak: bool) -> Result<Link, NodeProblem> {
        let FollowLink { network, key, is_unlisted } = link;
        self.node.check_network(&network)?;
        self.node.check_nodes("fetch", allow_weak).await?;
        self.node.catalogue.wait_until_calm().await;
        let latest = self.node.find_signed_version(&key, is_unlisted, allow_weak).await?;
        let missing =
            |what| NodeProblem::new(Code::NotFound, what).advise("its publisher may come back: try again later");
        let (version, metadata) = latest.ok_or_else(|| missing("nobody shares this now"))?;
        if !self.node.store().run(move |store| remember(store, &key, &version)).await? {
            return Err(missing("only a version that cannot follow your last one is shared now"));
        }
        Ok(metadata.link(&network))
    }
}

/// Reads the latest version of `key` that this node has seen.
pub(super) fn read_seen(store: &Store, key: &FollowKey) -> Result<Option<SignedVersion>, StoreError> {
    // If a damaged one counted as none, anybody could bring back an older version.
    let decode = |saved: String| serde_json::from_str(&saved).map_err(|_| store.row_error("version"));
    store.setting(&name_setting(key))?.map(decode).transpose()
}

/// Forgets the versions of links that the user has only looked at.
pub(super) fn forget_unused_versions(store: &Store) -> Result<(), StoreError> {
    let (mut roots, mut followed) = (BTreeSet::new(), BTreeSet::new());
    for download in store.downloads()? {
        roots.insert(download.root);
        let link = store.follow(download.id)?.and_then(|follow| follow.link.parse::<FollowLink>().ok());
        followed.extend(link.map(|link| name_setting(&link.key)));
    }
    store.retain_settings(SETTING_PREFIX, |name, saved| {
        followed.contains(name) || serde_json::from_str(saved).is_ok_and(|it: SignedVersion| roots.contains(&it.root))
    })
}

fn name_setting(key: &FollowKey) -> String {
    format!("{SETTING_PREFIX}{}", hex::encode(key))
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
