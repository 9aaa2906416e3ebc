//! Feeds the async range handlers: each hears of all changes of the node's range, and of all work on ranges.

use std::sync::Arc;

use futures::channel::oneshot;
use libp2p_identity::PeerId;
use neblo_protocol::address::AddrRange;
use neblo_protocol::interface::{Cause, Failure, Limit, RangeWork};
use neblo_protocol::node::Node;
use tokio::sync::mpsc;

use super::jobs::PendingRange;

/// Most async range handlers. Further ones are refused.
const MAX_TASKS: usize = 256;
/// Jobs that wait for one handler.
pub(super) const MAX_JOBS: usize = 256;
/// Places that positions leave free for work. The node hands out 32 jobs at once. A position without a place is sent later.
const RESERVED_FOR_WORK: usize = 64;

/// The node's place on the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// Whether it is a member or a client, so that it can send.
    pub(super) is_joined: bool,
    pub(super) range: Option<AddrRange>,
    pub(super) epoch: u64,
    pub(super) is_receiving: bool,
}

impl Position {
    pub(crate) fn read(node: &Node<PeerId>) -> Self {
        let owned = node.ring().range();
        Self {
            is_joined: node.find_joined_address().is_some(),
            range: owned.map(|(range, _)| range),
            epoch: owned.map_or(0, |(_, epoch)| epoch),
            is_receiving: node.ring().is_receiving(),
        }
    }
}

pub(super) enum RangeJob {
    Position(Position),
    Work(RangeWork, Arc<PendingRange>),
    /// The node has left. The answer says why the handler still has data.
    CheckLeftovers(oneshot::Sender<Result<(), Cause>>),
}

/// The checks for data that is left after leaving.
#[derive(Debug)]
pub(crate) struct LeftoverChecks {
    /// Whether a closure migrates. It cannot report that data is left.
    pub(crate) has_closure: bool,
    pub(crate) answers: Vec<oneshot::Receiver<Result<(), Cause>>>,
}

/// How the program has set a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskKind {
    /// With `handle_ranges`. A node may have several.
    Async,
    MigrationClosure,
    RegenerationClosure,
}

/// The way to one handler. Dropping it ends that handler.
pub(crate) struct RangeTask {
    pub(super) kind: TaskKind,
    pub(super) jobs: mpsc::Sender<RangeJob>,
    pub(super) sent_position: Option<Position>,
}

#[derive(Default)]
pub(crate) struct RangeTasks(Vec<RangeTask>);

impl RangeTasks {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_other_than(&self, kind: TaskKind) -> bool {
        self.0.iter().any(|task| task.kind != kind)
    }

    /// Adds a handler. A closure replaces the earlier one of its kind.
    pub(crate) fn add(&mut self, task: RangeTask) -> Result<(), Failure> {
        self.0.retain(|other| other.kind == TaskKind::Async || other.kind != task.kind);
        if self.0.len() >= MAX_TASKS {
            return Err(Limit::Held { what: "range handlers", max: MAX_TASKS }.into());
        }
        self.0.push(task);
        Ok(())
    }

    pub(crate) fn remove_ended(&mut self) {
        self.0.retain(|task| !task.jobs.is_closed());
    }

    /// Sends the position to each handler that knows another one.
    pub(crate) fn send_position(&mut self, position: Position) {
        for task in self.0.iter_mut().filter(|task| task.sent_position != Some(position)) {
            if task.jobs.capacity() > RESERVED_FOR_WORK && task.jobs.try_send(RangeJob::Position(position)).is_ok() {
                task.sent_position = Some(position);
            }
        }
    }

    pub(super) fn send_work(&self, what: RangeWork, pending: &Arc<PendingRange>) {
        for task in &self.0 {
            if task.jobs.try_send(RangeJob::Work(what, pending.clone())).is_err() {
                tracing::debug!("a range handler has ended, or does not run");
            }
        }
    }

    /// Asks each async handler whether it has data left. One that cannot be asked drops its answer.
    pub(crate) fn check_leftovers(&self) -> LeftoverChecks {
        let mut answers = Vec::new();
        for task in self.0.iter().filter(|task| task.kind == TaskKind::Async) {
            let (reply, answer) = oneshot::channel();
            let _full = task.jobs.try_send(RangeJob::CheckLeftovers(reply));
            answers.push(answer);
        }
        let has_closure = self.0.iter().any(|task| task.kind == TaskKind::MigrationClosure);
        LeftoverChecks { has_closure, answers }
    }
}
