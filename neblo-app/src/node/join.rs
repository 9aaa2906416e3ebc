//! Joins the ring, and joins it again after the node has lost it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::swarm::address::is_circuit;
use neblo_behaviour::{protocol::interface::Failure, swarm::Handle};
use tokio::time::{Instant, sleep};

use super::{
    datadir::DataDir,
    name_lookup::look_up_names,
    net::Net,
    trouble::{find_local_trouble, find_trouble},
};
use crate::{config::Config, output::Output, problem::Problem, tasks};

/// Interval between checks for new errors.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// First pause before the node explains again why it waits. It grows fourfold each time.
const FIRST_REMINDER_AFTER: Duration = Duration::from_secs(20);
/// Longest pause before the node explains again why it waits.
const LONGEST_REMINDER_AFTER: Duration = Duration::from_secs(6 * 3_600);
/// First pause between attempts. It grows by half each time.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause between attempts.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Time for nodes on the home network to answer. Tuned by hand: mDNS queries reach them within a second.
const NEIGHBOURS_WITHIN: Duration = Duration::from_secs(3);
/// Most different errors to show.
const MAX_ERRORS: usize = 16;

/// Joins the ring on behalf of a node.
#[derive(Debug)]
pub(super) struct Joiner {
    pub(super) config: Config,
    pub(super) net: Arc<Net>,
    pub(super) data: Arc<DataDir>,
    pub(super) handle: Handle,
    pub(super) out: Output,
}

impl Joiner {
    /// Joins the ring, and returns only on failure. The protocol rejoins by itself when it loses all neighbours.
    pub(super) async fn keep_joined(self) -> Problem {
        let naming = async {
            self.name_new_peers().await;
            Ok(())
        };
        match tokio::try_join!(self.join(), naming) {
            Err(problem) => problem,
            Ok(_) => std::future::pending().await,
        }
    }

    /// Tells the protocol about peers that this node finds later: nodes on the home network or in the DHT, which may have a ring of their own, and
    /// bootstrap peers that have moved.
    async fn name_new_peers(&self) {
        let (mut named, mut looked_up) = (Vec::new(), Instant::now());
        loop {
            sleep(POLL_EVERY).await;
            let mut found = self.net.list_found();
            if self.net.connected() == 0 && looked_up.elapsed() > LONGEST_PAUSE {
                found.extend(look_up_names(&self.config.bootstrap).await);
                looked_up = Instant::now();
            }
            if found.iter().all(|address| named.contains(address)) {
                continue;
            }
            match self.handle.add_known_peers(found.clone()).await {
                Ok(()) => named = found,
                Err(Failure::Closed) => return,
                Err(failure) => tracing::debug!(target: "neblo", %failure, "cannot name peers yet"),
            }
        }
    }

    /// Tries until the node is on a ring. Pauses grow, because the other nodes or this node's own network may be down for long.
    async fn join(&self) -> Result<(), Problem> {
        let mut messages = Messages::new(Instant::now());
        let mut pause = FIRST_PAUSE;
        loop {
            let mut targets = self.wait_for_targets().await;
            let knows_nobody = targets.is_empty();
            targets.extend(look_up_names(&self.config.bootstrap).await);
            if !knows_nobody {
                self.net.make_reachable(targets.clone()).await;
            }
            let joined = async {
                // The first node of a network creates the ring. So does a former member, if none of its known peers is on one.
                if self.config.bootstrap.is_empty() || self.was_member() {
                    self.handle.rejoin(targets).await
                } else {
                    self.handle.subscribe(targets).await
                }
            };
            tokio::pin!(joined);
            // The protocol tries each address several times. Meanwhile the user sees the errors.
            let result = loop {
                tokio::select! {
                    result = &mut joined => break result,
                    () = sleep(POLL_EVERY) => self.report_trouble(&mut messages),
                }
            };
            match result {
                // The last attempt may have succeeded just when its time was up.
                Ok(_) | Err(Failure::AlreadySubscribed) => {
                    if self.config.bootstrap.is_empty() {
                        self.data.remember(|remembered| _ = remembered.founded.insert(self.config.network.clone()));
                    }
                    self.record_entry().await;
                    if !knows_nobody {
                        self.report_new_ring().await;
                    }
                    return Ok(());
                }
                Err(Failure::Closed) => return Err(Problem::failed("the node's network task has stopped")),
                Err(failure) => tracing::debug!(target: "neblo", %failure, "cannot join yet"),
            }
            self.report_trouble(&mut messages);
            pause = if self.wait_for_another_address(pause).await {
                FIRST_PAUSE
            } else {
                (pause * 3 / 2).min(LONGEST_PAUSE)
            };
        }
    }

    /// Records that this node has a ring. If the next invitation leads to another one, `neblo join` then asks the user.
    async fn record_entry(&self) {
        let (data, network) = (self.data.clone(), self.config.network.clone());
        let recorded =
            tasks::spawn_blocking(move || if data.is_only_invited(&network) { data.set_invited(None) } else { Ok(()) });
        if let Ok(Err(error)) = recorded.await {
            tracing::warn!(target: "neblo", %error, "cannot record that the node has joined");
        }
    }

    /// Returns true as soon as this machine gets another address or finds other nodes, and false after this time.
    async fn wait_for_another_address(&self, pause: Duration) -> bool {
        let (until, before) = (Instant::now() + pause, (self.net.addresses(), self.net.list_found()));
        while Instant::now() < until {
            sleep(POLL_EVERY).await;
            if (self.net.addresses(), self.net.list_found()) != before {
                return true;
            }
        }
        false
    }

    /// Returns the peers to join through. If mDNS is on, it gives nodes on the home network a moment to answer.
    async fn wait_for_targets(&self) -> Vec<Multiaddr> {
        let until = Instant::now() + NEIGHBOURS_WITHIN;
        loop {
            let targets = self.list_targets();
            if !targets.is_empty() || !self.config.lan || Instant::now() >= until {
                return targets;
            }
            sleep(POLL_EVERY / 10).await;
        }
    }

    async fn report_new_ring(&self) {
        if self.handle.status().await.is_ok_and(|status| status.successors == 0) {
            self.out.say("no known peer answers: this node starts alone, and joins the others once one answers");
        }
    }

    /// Shows new errors immediately, and repeats from time to time why the node waits.
    fn report_trouble(&self, messages: &mut Messages) {
        let trouble = self.explain_wait();
        let is_new = |it: &Problem| messages.errors.len() < MAX_ERRORS && messages.errors.insert(it.message.clone());
        let is_new = trouble.as_ref().is_some_and(is_new);
        let is_due = Instant::now() >= messages.next_reminder;
        if is_due {
            messages.pause = (messages.pause * 4).min(LONGEST_REMINDER_AFTER);
        }
        if is_new || is_due {
            messages.next_reminder = Instant::now() + messages.pause;
            let trouble = trouble.unwrap_or_else(|| self.guess_trouble());
            self.out.say(format_args!("warning: cannot join yet, trying again: {trouble}"));
        }
    }

    /// Peers to join through: bootstrap peers, nodes that it has found, then remembered members. Of the last,
    /// dialable and recent ones come first.
    fn list_targets(&self) -> Vec<Multiaddr> {
        let remembered = self.data.remembered();
        let known = remembered.known.get(&self.config.network);
        let mut known: Vec<_> = known.into_iter().flatten().rev().collect();
        known.sort_by_key(|address| is_circuit(address));
        let own = Protocol::P2p(self.net.peer_id());
        let near = self.net.list_found();
        let all = self.config.bootstrap.iter().chain(&near).chain(known);
        all.filter(|address| address.iter().last() != Some(own.clone())).cloned().collect()
    }

    fn was_member(&self) -> bool {
        let remembered = self.data.remembered();
        remembered.founded.contains(&self.config.network)
            || remembered.known.get(&self.config.network).is_some_and(|known| !known.is_empty())
    }

    /// Explains why the node waits. A former member's friends get some time to answer first.
    fn explain_wait(&self) -> Option<Problem> {
        if self.was_member() {
            find_local_trouble(&self.net, &self.data, &self.config)
        } else {
            find_trouble(&self.net, &self.data, &self.config)
        }
    }

    /// Names the likely cause of a long wait.
    fn guess_trouble(&self) -> Problem {
        if self.net.was_connected(LONGEST_PAUSE) {
            Problem::failed("your friend's node answers, but has not joined the others itself")
                .hint("ask your friend what `neblo status` says there")
        } else {
            find_trouble(&self.net, &self.data, &self.config).unwrap_or_else(|| {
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
