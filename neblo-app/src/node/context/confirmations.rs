//! Says what the user has taken back without a confirmation yet, and why it waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_behaviour::Failure;

use super::Context;
use crate::{
    formats::metadata::{Metadata, lease::LeaseKey},
    model::Unconfirmed,
    node::failure,
};

/// Time without progress after which a command stops waiting. A post can wait 15 s for its slot.
const PROGRESS_WITHIN: Duration = Duration::from_secs(20);
/// Longest wait of a command, even with progress.
const LONGEST_WAIT: Duration = Duration::from_secs(45);
/// Number of names at which those of confirmed revocations are dropped.
const MAX_NAMES: usize = 1_024;

pub(super) type Names = BTreeMap<LeaseKey, String>;

/// The reason why a revocation is not confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    UnderWay,
    CutOff,
    TooFewPeople,
    KeeperAway,
    Failed(Failure),
}

impl Delay {
    fn describe(&self) -> String {
        match self {
            Self::UnderWay => "your node is sending that now".to_owned(),
            Self::CutOff => "your node has reached nobody".to_owned(),
            Self::TooFewPeople => {
                "it waits, because with fewer than 4 here the others could tell that it is yours".to_owned()
            }
            Self::KeeperAway => "its keeper is away".to_owned(),
            Self::Failed(failure) => failure::describe(failure),
        }
    }
}

impl Context {
    /// Remembers the name of a publication whose revocations wait.
    pub(in crate::node) fn name_revocations(&self, key: LeaseKey, name: String) {
        let is_full = self.revoked_names.lock().len().is_multiple_of(MAX_NAMES);
        if is_full {
            let waiting: BTreeSet<_> = self.list_delays().into_iter().map(|(key, _)| key).collect();
            self.revoked_names.lock().retain(|key, _| waiting.contains(key));
        }
        self.revoked_names.lock().insert(key, name);
    }

    fn list_delays(&self) -> Vec<(LeaseKey, Delay)> {
        let is_cut_off = self.is_cut_off() || self.net.connected() == 0;
        let undelivered = self.list_undelivered_revocations().into_iter().map(|id| (id.key, Delay::UnderWay));
        let all = self.list_post_delays().into_iter().chain(undelivered);
        all.map(|(key, delay)| (key, if is_cut_off { Delay::CutOff } else { delay })).collect()
    }

    fn find_revoked_name(&self, key: LeaseKey) -> String {
        let find_listed = || {
            let leases = self.catalogue.leases.read();
            let row = leases.rows_with_key(key).next()?;
            Some(Metadata::decode(&row.hit.payload).ok()?.name)
        };
        let name = self.revoked_names.lock().get(&key).cloned();
        name.or_else(find_listed).unwrap_or_else(|| "something from before the node's start".to_owned())
    }

    /// Lists all that is taken back, but not confirmed.
    pub(in crate::node) fn list_unconfirmed(&self) -> Vec<Unconfirmed> {
        let delays = BTreeMap::from_iter(self.list_delays().into_iter().rev());
        let describe =
            |(key, delay): (_, Delay)| Unconfirmed { name: self.find_revoked_name(key), reason: delay.describe() };
        BTreeSet::from_iter(delays.into_iter().map(describe)).into_iter().collect()
    }

    /// Tells why the revocations under a key still wait. `None` if all are confirmed.
    pub(in crate::node) fn explain_delay(&self, key: LeaseKey) -> Option<String> {
        self.list_delays().into_iter().find(|(other, _)| *other == key).map(|(_, delay)| delay.describe())
    }

    /// Waits while the revocations under some keys make progress. It does not wait for those that only other people can move on.
    pub(in crate::node) async fn wait_for_confirmations(&self, is_meant: impl Fn(LeaseKey) -> bool) {
        let clock = self.clock();
        let began = clock.now();
        let (mut fewest, mut since) = (usize::MAX, began);
        let mut progress = self.watch_revocations();
        loop {
            let mut moving = self.list_delays();
            moving.retain(|(_, delay)| matches!(delay, Delay::UnderWay | Delay::Failed(_)));
            if !moving.iter().any(|(key, _)| is_meant(*key)) {
                return;
            }
            if moving.len() < fewest {
                (fewest, since) = (moving.len(), clock.now());
            }
            let deadline = (since + PROGRESS_WITHIN).min(began + LONGEST_WAIT);
            if clock.now() >= deadline || clock.timeout_at(deadline, progress.wait_for_change()).await.is_err() {
                return;
            }
        }
    }
}
