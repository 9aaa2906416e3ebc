//! Sharing among a few computers, where the others can tell what each one does. It needs the user's consent.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use neblo_behaviour::swarm::Details;
use neblo_behaviour::{Failure, State};
use neblo_protocol::{client::AnonymitySet, interface::Status};

use super::Context;
use crate::{
    model::Privacy,
    node::{diagnosis::explain_few, failure},
    problem::NodeProblem,
};

/// Subgroup size below which users are warned (design D18).
const WARN_BELOW: usize = 13;

/// People among whom a first relay should be drawn. The protocol draws again when it gets so many (design D24).
const ENOUGH_FIRST_RELAYS: usize = 6;

/// Fewest nodes that can share anything.
const LEAST_NODES: usize = 2;

/// Time that a computer may take to come back after it has changed its network. In the tests with home routers, moved laptops need up to
/// 15 s.
const MOVES_WITHIN: Duration = Duration::from_secs(15);

/// Nodes on the ring that this one can see, itself included: nine at most.
pub(in crate::node) fn count_nodes(status: &Status) -> usize {
    status.successors.saturating_add(1)
}

/// Judges who can tell what this node's user shares, if so many `people` are here. `None` before it has any relay to choose.
pub(in crate::node) fn judge_privacy(people: Option<usize>, drawn_among: usize, details: &Details) -> Option<Privacy> {
    Some(match drawn_among {
        _ if people.is_some_and(|people| people < AnonymitySet::LEAST) => Privacy::TooFew,
        0 => return None,
        1 => Privacy::OneRelay,
        _ if details.is_first_link_relayed => Privacy::RelayedLink,
        few if few < details.possible_first_relays.min(ENOUGH_FIRST_RELAYS) => Privacy::DrawnEarly,
        _ => Privacy::FirstRelay,
    })
}

impl Context {
    /// Returns whether fewer than four are here, and the user has agreed to share among so few.
    pub(in crate::node) fn shares_among_few(&self, status: &Status) -> bool {
        self.allows_weak() == Some(true) && status.anonymity_set < AnonymitySet::LEAST
    }

    /// Returns whether what the node sends by itself must wait, because too few are online and its user has not agreed to that.
    pub(in crate::node) fn is_among_few(&self) -> bool {
        *self.has_too_few.borrow() && self.allows_weak() != Some(true)
    }

    /// Follows the protocol's verdict on the number of people, until the node stops.
    pub(in crate::node) async fn keep_counting_people(self: Arc<Self>) {
        let mut states = self.handle().clone().with_weak_anonymity(false).states();
        while let Some(state) = states.next().await {
            let has_too_few = match state {
                // A removed member hides among nobody any more.
                State::Ready { .. } | State::Removed => false,
                State::TooFewPeople { .. } | State::LeadsAlone | State::CircleFull => true,
                _ => continue,
            };
            self.has_too_few.send_if_modified(|before| std::mem::replace(before, has_too_few) != has_too_few);
        }
    }

    /// Returns whether programs are told that the node is ready. The status must not say so earlier.
    pub(in crate::node) fn is_ready(&self) -> bool {
        matches!(self.watcher.get().state, State::Ready { .. })
    }

    /// Waits until enough people are here to hide this node, or its user has agreed to fewer.
    pub(in crate::node) async fn wait_for_people(&self) {
        let _has_stopped = self.watcher.clone().wait_for(|now| matches!(now.state, State::Ready { .. })).await;
    }

    /// Returns how many nodes must be here before this one shares.
    pub(in crate::node) fn needed_nodes(&self, allow_weak: bool) -> usize {
        if allow_weak || self.allows_weak() == Some(true) { LEAST_NODES } else { AnonymitySet::LEAST }
    }

    /// Fails if the circle has no room for this computer. The node is then alone, however many are online.
    pub(in crate::node) async fn check_room(&self) -> Result<(), NodeProblem> {
        if self.is_ready() {
            return Ok(());
        }
        match self.handle().details().await.unwrap_or_default().exclusion {
            Some(full @ Failure::CircleFull) => Err(failure::explain("get in", &full)),
            _ => Ok(()),
        }
    }

    /// Fails if the network has too few nodes for `what` (as in "cannot search"). Waiting would not help, unless one has just left.
    pub(in crate::node) async fn check_nodes(&self, what: &str, allow_weak: bool) -> Result<(), NodeProblem> {
        self.check_room().await?;
        let clock = self.clock();
        let began = clock.now();
        let mut watcher = self.watcher.clone();
        loop {
            let status = self.protocol_status().await?;
            let nodes = count_nodes(&status);
            // A node that has not joined yet may find more nodes on the ring.
            if status.address.is_none() || nodes >= self.needed_nodes(allow_weak) {
                return Ok(());
            }
            let computers = self.count_computers(&status).unwrap_or_default();
            let away_for = computers.away.first().map_or(MOVES_WITHIN, |seconds| Duration::from_secs(*seconds));
            let patience = MOVES_WITHIN.saturating_sub(away_for.max(clock.elapsed(began)));
            if patience.is_zero() {
                let few = explain_few(&computers);
                let message = format!("cannot {what}: {}", few.message);
                return Err(self.find_cause(what, NodeProblem { message, ..few }));
            }
            let _is_late = clock.timeout(patience, watcher.changed()).await;
        }
    }

    /// Whether the subgroup is too small to publish, search and fetch, because the user has not agreed to that.
    pub(in crate::node) async fn is_weak(&self) -> bool {
        self.allows_weak() != Some(true)
            && self.protocol_status().await.is_ok_and(|status| status.anonymity_set < AnonymitySet::LEAST)
    }

    /// Returns a warning if the subgroup is small, once for each network. Later, users read it in `neblo status` alone: a group of four can do
    /// nothing about it.
    pub(in crate::node) async fn check_anonymity(&self) -> Result<Option<String>, NodeProblem> {
        if self.data.has_warned(&self.config().network) {
            return Ok(None);
        }
        let status = self.protocol_status().await?;
        let is_enough = status.anonymity_set >= WARN_BELOW && status.carriers >= ENOUGH_FIRST_RELAYS;
        // A leader counts the peers of the subgroup in which it will take a place.
        if status.address.is_none() || is_enough || self.shares_among_few(&status) {
            return Ok(None);
        }
        let mut is_new = false;
        self.data.remember(|remembered| is_new = remembered.warned.insert(self.config().network.clone()));
        let why = match status.anonymity_set < WARN_BELOW {
            true => format!("with fewer than {WARN_BELOW} here"),
            false => "with few possible first relays".to_owned(),
        };
        Ok(is_new.then(|| format!("weak anonymity: {why}, others may guess that it is you")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn privacy_follows_the_draw_and_not_the_number_of_people() {
        let mut details = Details::default();
        details.possible_first_relays = 7;
        let judged = [0, 1, 3, 6].map(|drawn_among| judge_privacy(Some(14), drawn_among, &details));
        assert_eq!(judged, [None, Some(Privacy::OneRelay), Some(Privacy::DrawnEarly), Some(Privacy::FirstRelay)]);
        assert_eq!(judge_privacy(Some(3), 2, &details), Some(Privacy::TooFew));
        details.is_first_link_relayed = true;
        assert_eq!(judge_privacy(None, 7, &details), Some(Privacy::RelayedLink));
    }
}
