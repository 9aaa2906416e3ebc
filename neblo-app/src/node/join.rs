//! Joins the ring, and joins it again after the node has lost it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::swarm::address::is_circuit;
use neblo_behaviour::{protocol::interface::Failure, swarm::Handle};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

use super::{datadir::DataDir, name_lookup::look_up_names, net::Net, trouble::find_local_trouble};
use crate::{
    codes::address::Reach,
    config::{Config, bootstrap_peer},
    output::Output,
    problem::{Code, Problem},
};

/// Interval between checks for new errors.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// First pause before the node explains again why it waits. It grows fourfold each time. Tuned by hand.
const FIRST_REMINDER_AFTER: Duration = Duration::from_secs(20);
/// Longest pause before the node explains again why it waits. Tuned by hand.
const LONGEST_REMINDER_AFTER: Duration = Duration::from_secs(6 * 3_600);
/// First pause between attempts. It grows by half each time. Tuned by hand.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause between attempts. Tuned by hand.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Time for nodes on the home network to answer. Tuned by hand: mDNS queries reach them within a second.
const NEIGHBOURS_WITHIN: Duration = Duration::from_secs(3);
/// Most different errors to show. Tuned by hand.
const MAX_ERRORS: usize = 16;

/// Explains that all addresses in a code are private ones.
const ONLY_AT_HOME: &str = "your code works only in the home network of the friend who made it";
/// The ways out.
const ASK_ANOTHER: &str = "ask a friend whose computer others can reach for a code, or your friend to open a port: `neblo invite` there says how";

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
        if let Err(problem) = self.join().await {
            return problem;
        }
        self.name_new_peers().await;
        std::future::pending().await
    }

    /// Tells the protocol about peers that this node finds later: nodes on the home network, which may have a ring of their own, and
    /// bootstrap peers that have moved.
    async fn name_new_peers(&self) {
        let (mut named, mut looked_up) = (Vec::new(), Instant::now());
        loop {
            sleep(NEIGHBOURS_WITHIN).await;
            let mut found = self.net.neighbours();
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
            spawn_blocking(move || if data.is_only_invited(&network) { data.set_invited(None) } else { Ok(()) });
        if let Ok(Err(error)) = recorded.await {
            tracing::warn!(target: "neblo", %error, "cannot record that the node has joined");
        }
    }

    /// Returns true as soon as this machine gets another address, and false if it gets none in this time.
    async fn wait_for_another_address(&self, pause: Duration) -> bool {
        let (until, before) = (Instant::now() + pause, self.net.addresses());
        while Instant::now() < until {
            sleep(POLL_EVERY).await;
            if self.net.addresses() != before {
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
        let errors = self.explain_dial_errors();
        if !errors.is_empty() && messages.errors.is_empty() && is_for_one_home(&self.config.bootstrap) {
            self.out.say(format_args!("warning: {ONLY_AT_HOME}\n  next: {ASK_ANOTHER}"));
        }
        for trouble in errors {
            if messages.errors.len() < MAX_ERRORS && messages.errors.insert(trouble.clone()) {
                self.out.say(format_args!("cannot join through {trouble}; trying again"));
            }
        }
        if Instant::now() >= messages.next_reminder {
            messages.pause = (messages.pause * 4).min(LONGEST_REMINDER_AFTER);
            messages.next_reminder = Instant::now() + messages.pause;
            self.out.say(self.explain_wait());
        }
    }

    /// Peers to join through: bootstrap peers, nodes on the home network, then remembered members. Of the last,
    /// dialable and recent ones come first.
    fn list_targets(&self) -> Vec<Multiaddr> {
        let remembered = self.data.remembered();
        let known = remembered.known.get(&self.config.network);
        let mut known: Vec<_> = known.into_iter().flatten().rev().collect();
        known.sort_by_key(|address| is_circuit(address));
        let own = Protocol::P2p(self.net.peer_id());
        let near = self.net.neighbours();
        let all = self.config.bootstrap.iter().chain(&near).chain(known);
        all.filter(|address| address.iter().last() != Some(own.clone())).cloned().collect()
    }

    fn was_member(&self) -> bool {
        let remembered = self.data.remembered();
        remembered.founded.contains(&self.config.network)
            || remembered.known.get(&self.config.network).is_some_and(|known| !known.is_empty())
    }

    /// Lists the bootstrap addresses that failed, with the reasons.
    fn explain_dial_errors(&self) -> Vec<String> {
        let failed = self.config.bootstrap.iter().filter_map(|address| {
            let peer = bootstrap_peer(address).ok()?;
            let why = self.net.dial_error(&peer)?;
            let plain = address.to_string();
            let at = plain.split("/p2p/").next().unwrap_or(&plain);
            let why = why.replace(&plain, at);
            Some(match why.strip_prefix(&format!("{at}: ")) {
                Some(cause) => format!("{at}: {cause}"),
                None => format!("{at}: {why}"),
            })
        });
        failed.collect()
    }

    fn explain_wait(&self) -> String {
        let network = &self.config.network;
        if self.net.connected() == 0 && is_for_one_home(&self.config.bootstrap) {
            return format!("warning: {ONLY_AT_HOME}\n  next: {ASK_ANOTHER}");
        }
        let ask_again = format!(
            "check that the other node runs `neblo up --network {network}`, and ask for a new code from `neblo invite`, because \
             addresses change; if it is on your home network, add --lan"
        );
        let errors = self.explain_dial_errors();
        let trouble = match find_local_trouble(&self.net, &self.data, &self.config) {
            Some(trouble) => trouble.to_string(),
            None if !errors.is_empty() => {
                format!("none of the addresses can be reached: {}\n  next: {ask_again}", errors.join("; "))
            }
            None if self.net.was_connected(LONGEST_PAUSE) => format!(
                "a known peer answers, but does not let this node in: it is in another network, or has not joined yet\n  next: compare \
                 the network in `neblo status` there with this one, {network}, or ask for a new code from `neblo invite`"
            ),
            None => format!("no known peer answers\n  next: {ask_again}"),
        };
        format!("warning: still not connected, trying again: {trouble}")
    }
}

/// Whether a node can join through these addresses only in the home network to which they belong.
fn is_for_one_home(addresses: &[Multiaddr]) -> bool {
    addresses.iter().map(Reach::of).max() == Some(Some(Reach::Lan))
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

/// Explains why a bootstrap address failed, for `neblo status`.
pub(super) fn explain_dial_error(config: &Config, net: &Net) -> Option<Problem> {
    let problem = |text: String| Problem::new(Code::Unreachable, text);
    config.bootstrap.iter().find_map(|address| {
        let why = net.dial_error(&bootstrap_peer(address).ok()?)?;
        Some(if is_for_one_home(&config.bootstrap) {
            problem(ONLY_AT_HOME.to_owned()).hint(ASK_ANOTHER)
        } else {
            problem(format!("cannot reach the other node: {why}"))
        })
    })
}
