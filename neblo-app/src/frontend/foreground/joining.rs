//! Lets the host join its network, and tells the user why that takes long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_host::Joined;
use tokio::task::JoinHandle;

use crate::{
    config::Config,
    frontend::output::Output,
    node::{
        DataDir, Net, Node,
        diagnosis::{diagnose, diagnose_locally},
    },
    problem::{NodeProblem, Problem},
    tasks,
};

/// First pause before the node explains again why it waits. It grows fourfold each time.
const FIRST_REMINDER_AFTER: Duration = Duration::from_secs(20);
/// Longest pause before the node explains again why it waits.
const LONGEST_REMINDER_AFTER: Duration = Duration::from_secs(6 * 3_600);
/// Time after which a peer that has answered counts as silent. The host tries at least this often.
const SILENT_AFTER: Duration = Duration::from_secs(60);
/// Most different errors to show.
const MAX_ERRORS: usize = 16;

impl Node {
    /// Starts a task that joins the ring and rejoins when needed. It ends only on failure.
    pub fn join(&mut self, out: Output) -> JoinHandle<Problem> {
        let joiner = Joiner {
            config: self.settings().clone(),
            net: self.net().clone(),
            data: self.data().clone(),
            out: out.for_node(),
        };
        let task = tasks::spawn(joiner.keep_joined());
        self.adopt_task(task.abort_handle());
        task
    }
}

/// Joins the ring on behalf of a node.
#[derive(Debug)]
pub(crate) struct Joiner {
    pub(crate) config: Config,
    pub(crate) net: Arc<Net>,
    pub(crate) data: Arc<DataDir>,
    pub(crate) out: Output,
}

impl Joiner {
    /// Joins the ring, and returns only on failure. The protocol rejoins by itself when it loses all neighbours.
    pub(crate) async fn keep_joined(self) -> Problem {
        let mut messages = Messages::new(self.data.clock().now());
        let joined = match self.net.host().join_despite_refusal(|| self.report_trouble(&mut messages)).await {
            Ok(joined) => joined,
            Err(error) => return NodeProblem::from(error).into(),
        };
        if joined == Joined::Alone {
            self.out.say("no known peer answers: this node starts alone, and joins the others once one answers");
        }
        std::future::pending().await
    }

    /// Shows new errors immediately, and repeats from time to time why the node waits.
    fn report_trouble(&self, messages: &mut Messages) {
        let clock = self.data.clock();
        let trouble = self.explain_wait();
        let is_new = |it: &Problem| messages.errors.len() < MAX_ERRORS && messages.errors.insert(it.message.clone());
        let is_new = trouble.as_ref().is_some_and(is_new);
        let is_due = clock.now() >= messages.next_reminder;
        if is_due {
            messages.pause = (messages.pause * 4).min(LONGEST_REMINDER_AFTER);
        }
        if is_new || is_due {
            messages.next_reminder = clock.now() + messages.pause;
            let trouble = trouble.unwrap_or_else(|| self.guess_cause());
            self.out.say(format_args!("warning: cannot join yet, trying again: {trouble}"));
        }
    }

    /// Explains why the node waits. A former member's friends get some time to answer first.
    fn explain_wait(&self) -> Option<Problem> {
        let trouble = match self.net.host().was_member() {
            true => diagnose_locally(&self.net, &self.data),
            false => diagnose(&self.net, &self.data, &self.config),
        };
        trouble.map(Problem::from)
    }

    /// Names the likely cause of a long wait.
    fn guess_cause(&self) -> Problem {
        if self.net.host().was_connected(SILENT_AFTER) {
            Problem::failed("your friend's node answers, but has not joined the others itself")
                .hint("ask your friend what `neblo status` says there")
        } else {
            diagnose(&self.net, &self.data, &self.config).map(Problem::from).unwrap_or_else(|| {
                Problem::failed("no known peer answers")
                    .hint("check that a friend's node is running; if it is on your home network, add --lan")
            })
        }
    }
}

/// Messages about the attempts to join.
#[derive(Debug)]
struct Messages {
    /// Errors that the user has seen.
    errors: BTreeSet<String>,
    /// When the node explains again why it waits.
    next_reminder: Instant,
    /// The pause before that.
    pause: Duration,
}

impl Messages {
    fn new(now: Instant) -> Self {
        Self { errors: BTreeSet::new(), next_reminder: now + FIRST_REMINDER_AFTER, pause: FIRST_REMINDER_AFTER }
    }
}
