//! Keeps a listener from answering, and a caller from calling, while too few people are online (design D18).

use std::pin::pin;
use std::sync::Arc;

use futures::future::{Either, select};
use neblo_protocol::interface::Failure;
use tokio::sync::{Notify, watch};

use crate::swarm::{
    Handle, Watcher,
    crowd::{Crowd, Pause, PauseRule, Trust},
};

/// The choices for one listener or caller.
#[derive(Clone, Debug, Default)]
pub(super) struct Policy {
    rule: PauseRule,
    trust: Trust,
}

impl Policy {
    pub(super) fn new(handle: &Handle, rule: PauseRule) -> Self {
        // What does not hide needs nobody to hide among.
        let rule = if handle.is_open { PauseRule::Never } else { rule };
        Self { rule, trust: handle.trust.clone() }
    }

    /// Returns what must pause now, and why.
    fn decide(&self, crowd: &Crowd) -> Option<(Pause, Failure)> {
        match self.rule {
            PauseRule::UnlessTrusted(pause) => Some((pause, crowd.find_pause_reason(&self.trust)?)),
            PauseRule::Chosen(pause) => Some((pause, crowd.find_shortage()?)),
            PauseRule::Never => None,
        }
    }
}

/// Follows the node's state for one listener.
#[derive(Debug)]
pub(super) struct PauseWatch {
    watcher: Watcher,
    crowd_changes: Arc<Notify>,
    policy: watch::Receiver<Policy>,
    last_decision: Option<(Pause, Failure)>,
}

impl PauseWatch {
    pub(super) fn new(handle: &Handle, watcher: Watcher, policy: watch::Receiver<Policy>) -> Self {
        Self { watcher, crowd_changes: handle.shared.crowd_changes.clone(), policy, last_decision: None }
    }

    /// Returns what must pause now, and why.
    pub(super) fn decide(&mut self) -> Option<(Pause, Failure)> {
        let policy = self.policy.borrow_and_update();
        self.last_decision = self.watcher.inspect_crowd(|crowd| policy.decide(crowd));
        self.last_decision.clone()
    }

    /// Waits for a change of the crowd, or a notification of the policy. Returns false if the listener's port has gone.
    pub(super) async fn wait_for_change(&mut self) -> bool {
        let crowd_changed = self.crowd_changes.notified();
        if self.watcher.inspect_crowd(|crowd| self.policy.borrow().decide(crowd)) != self.last_decision {
            return true;
        }
        match select(pin!(crowd_changed), pin!(self.policy.changed())).await {
            Either::Left(_) => true,
            Either::Right((changed, _)) => changed.is_ok(),
        }
    }
}

/// Tells a dialled connection when it must pause.
#[derive(Clone, Debug)]
pub(super) struct CallerGate {
    watcher: Watcher,
    policy: Policy,
}

impl CallerGate {
    pub(super) async fn start(handle: &Handle) -> Result<Self, Failure> {
        Ok(Self { watcher: handle.watch().await?, policy: Policy::new(handle, handle.dial_pause) })
    }

    pub(super) fn is_chosen(&self) -> bool {
        matches!(self.policy.rule, PauseRule::Chosen(_))
    }

    pub(super) fn pauses_all_traffic(&self) -> bool {
        matches!(self.policy.rule, PauseRule::Chosen(Pause::AllTraffic) | PauseRule::UnlessTrusted(Pause::AllTraffic))
    }

    pub(super) fn find_reason(&self) -> Option<Failure> {
        self.watcher.inspect_crowd(|crowd| self.policy.decide(crowd)).map(|(_, reason)| reason)
    }

    /// Returns why a dial cannot begin. Enough people may be online, but behind an obstacle.
    pub(super) fn find_dial_failure(&self) -> Option<Failure> {
        let reason = self.find_reason()?;
        Some(self.watcher.find_relay_shortage().unwrap_or(reason))
    }

    /// Waits until a dial can begin. It does not wait for an obstacle that will last.
    pub(super) async fn wait_to_dial(&self) -> Result<(), Failure> {
        let mut watcher = self.watcher.clone();
        while let Some(failure) = self.find_dial_failure() {
            if !failure.is_retryable() {
                return Err(failure);
            }
            watcher.changed().await?;
        }
        Ok(())
    }

    /// Returns false if the node has stopped before.
    pub(super) async fn wait_until_open(&self) -> bool {
        self.watcher.clone().wait_for(|_| self.find_reason().is_none()).await.is_ok()
    }

    /// Returns false if the node has stopped before.
    pub(super) async fn wait_until_paused(&self) -> bool {
        self.watcher.clone().wait_for(|_| self.find_reason().is_some()).await.is_ok()
    }
}
