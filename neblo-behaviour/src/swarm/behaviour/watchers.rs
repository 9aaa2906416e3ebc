//! Publishes the node's facts to those who watch it. Without a watcher or an offer, it reads none.

use std::task::Context;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use neblo_protocol::interface::Failure;
use tokio::sync::watch;

use super::Behaviour;
use crate::swarm::clock::{Clock, Sleep};
use crate::swarm::handle::{Facts, Sleeps};

/// Time after a sleep for which a node counts as behind. By then it has noticed that the others have gone on without it.
const BEHIND_AFTER_SLEEP: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Watchers {
    sender: Option<watch::Sender<Facts>>,
    /// New watchers. Each poll reads a limited number of requests, and answers these.
    pub(super) waiting: Vec<oneshot::Sender<Result<watch::Receiver<Facts>, Failure>>>,
    /// Whether the facts may differ from the published ones.
    pub(super) is_stale: bool,
    time_asleep: Duration,
    /// Runs while the node counts as behind after a sleep.
    waking: Option<Sleep>,
    /// Stands for the status of a node whose inputs a script answers.
    #[cfg(test)]
    scripted_status: Option<neblo_protocol::interface::Status>,
}

impl Watchers {
    pub(super) fn record_sleep(&mut self, slept: Duration, clock: &Clock) {
        self.time_asleep = self.time_asleep.saturating_add(slept);
        self.waking = Some(clock.sleep(BEHIND_AFTER_SLEEP));
        self.is_stale = true;
    }
}

impl Behaviour {
    pub(super) fn read_facts(&self) -> Facts {
        let sleeps = Sleeps { total: self.watchers.time_asleep, has_just_woken: self.watchers.waking.is_some() };
        let offer_answers = self.shared.offers.lock().count_answers();
        let status = self.node.status();
        #[cfg(test)]
        let status = self.watchers.scripted_status.clone().unwrap_or(status);
        let too_few_before = self.shared.crowd.lock().too_few;
        Facts::new(status, &self.details(), sleeps, offer_answers, self.time.ahead(), too_few_before)
    }

    #[cfg(test)]
    pub(in crate::swarm) fn script_status(&mut self, status: neblo_protocol::interface::Status) {
        self.watchers.scripted_status = Some(status);
    }

    pub(super) fn publish_facts(&mut self, cx: &mut Context<'_>) {
        if self.watchers.waking.take_if(|timer| timer.poll_unpin(cx).is_ready()).is_some() {
            self.watchers.is_stale = true;
        }
        let is_watched = self.watchers.sender.as_ref().is_some_and(|sender| !sender.is_closed());
        let is_needed = is_watched || !self.shared.offers.lock().is_empty();
        if self.watchers.waiting.is_empty() && !(is_needed && self.watchers.is_stale) {
            return;
        }
        let facts = self.read_facts();
        self.watchers.is_stale = false;
        let has_crowd_changed = *self.shared.crowd.lock() != facts.crowd;
        if has_crowd_changed {
            *self.shared.crowd.lock() = facts.crowd.clone();
        }
        if self.shared.offers.lock().review(&facts.crowd) {
            cx.waker().wake_by_ref();
        }
        let sender = self.watchers.sender.get_or_insert_with(|| watch::Sender::new(facts.clone()));
        if *sender.borrow() != facts {
            self.shared.wake_order.notify_waiters();
            sender.send_replace(facts);
        }
        if has_crowd_changed {
            self.shared.crowd_changes.notify_waiters();
        }
        for reply in self.watchers.waiting.drain(..) {
            let _has_gone = reply.send(Ok(sender.subscribe()));
        }
    }
}
