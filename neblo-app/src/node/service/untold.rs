//! Remembers the codes that the user has taken back or closed, until a friend has heard of it. Friends let those in meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::{Mutex, watch};

use super::Service;
use crate::{problem::NodeProblem, storage::store::Store};

/// Name of the database setting that holds their numbers.
const SETTING: &str = "untold codes";
/// Members compare their removals when they meet. In this time, a node also notices that a friend has just gone.
const TOLD_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct UntoldCodes {
    numbers: watch::Sender<BTreeSet<usize>>,
    /// Locked from before a code is recorded until it has ended.
    pub(super) changing: Mutex<()>,
}

impl UntoldCodes {
    pub(super) async fn load(store: &Store) -> Result<Self, NodeProblem> {
        let saved = store.run(|store| store.read_json_setting(SETTING, "which removals nobody has heard of")).await?;
        Ok(Self { numbers: watch::Sender::new(saved.unwrap_or_default()), changing: Mutex::default() })
    }
}

impl Service {
    /// Lists their numbers. A friend who is here hears of each at once, and a founder without friends has nobody to tell.
    pub(super) fn list_untold_codes(&self) -> BTreeSet<usize> {
        if self.is_friend_here() || self.node.watcher.company().known.is_empty() {
            return BTreeSet::new();
        }
        self.untold.numbers.borrow().clone()
    }

    /// Records a code that is about to end. A full disk must not keep it valid, so this cannot fail.
    pub(super) async fn record_untold(&self, number: usize) {
        self.change_untold(|numbers| _ = numbers.insert(number)).await;
    }

    async fn change_untold(&self, change: impl FnOnce(&mut BTreeSet<usize>)) {
        self.untold.numbers.send_modify(change);
        let text = serde_json::to_string(&*self.untold.numbers.borrow()).unwrap_or_default();
        if let Err(error) = self.node.store().run(move |store| store.set_setting(SETTING, &text)).await {
            tracing::warn!(target: "neblo", %error, "cannot save which removals nobody has heard of");
        }
    }

    fn is_friend_here(&self) -> bool {
        let company = self.node.watcher.company();
        company.online.iter().any(|peer| company.known.contains(peer))
    }

    /// Forgets the codes once a friend has been here for a while, until the node stops.
    pub(super) async fn keep_telling_codes(self) {
        let (mut numbers, mut watcher) = (self.untold.numbers.subscribe(), self.node.watcher.clone());
        while numbers.wait_for(|numbers| !numbers.is_empty()).await.is_ok() {
            if !self.is_friend_here() {
                if watcher.changed().await.is_err() {
                    return;
                }
                continue;
            }
            self.node.clock().sleep(TOLD_AFTER).await;
            let _alone = self.untold.changing.lock().await;
            if self.is_friend_here() && numbers.has_changed().is_ok_and(|has_changed| !has_changed) {
                self.change_untold(BTreeSet::clear).await;
            }
        }
    }
}
