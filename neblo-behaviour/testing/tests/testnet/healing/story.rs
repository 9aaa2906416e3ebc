//! Plays one seed: a calm hour, and then some rounds of faults.

use futures::future::join_all;
use libp2p::swarm::SwarmEvent;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::history::{Attempt, History, Observation};
use super::network::{Network, Setting};
use super::programs::{Call, Programs};
use super::snapshot::Snapshot;
use super::*;
use crate::faults::Fault;

const ROUNDS: usize = 3;
/// All must be right this long after the network is.
const HEALS_WITHIN: Duration = MINUTE;
/// Time between the two snapshots of a check. A frame crosses a whole path and returns in less.
const SNAPSHOTS_APART: Duration = SECOND;
/// Time in which a new file must be in all catalogues. The catalogue promises changes "within seconds".
const LISTED_WITHIN: Duration = Duration::from_secs(10);
/// Time for a download of a listed file. It is the time limit of one call.
const FETCHED_WITHIN: Duration = Duration::from_secs(20);

const OPEN_CALLS: &[Call] =
    &[Call::Publish, Call::PublishOpenly, Call::Withdraw, Call::Withdraw, Call::Withdraw, Call::Download];
const CIRCLE_CALLS: &[Call] = &[Call::Post, Call::Post, Call::RemoveCode, Call::CloseCode];

/// A moment of a round.
enum Step {
    Cause(Fault),
    Mend(Fault),
    Begin(Call),
}

struct Story<'a> {
    net: &'a Testnet,
    network: &'a Network,
    programs: Programs<'a>,
    rng: StdRng,
    history: History,
    /// The name of the present round.
    round: String,
}

pub(super) async fn play(net: &Testnet) -> History {
    let mut rng = StdRng::seed_from_u64(net.seed());
    let setting = Setting::draw(net.seed(), &mut rng);
    let network = &Network::start(net, setting, &mut rng).await;
    let programs = Programs::start(network);
    let mut story =
        Story { net, network, programs, rng, history: History::default(), round: "the calm hour".to_owned() };
    story.note(format!("{setting:?}"));
    story.rest().await;
    for round in 1..=ROUNDS {
        story.round = format!("round {round}");
        story.note(format!("round {round} begins"));
        // After other faults, a dead connection might end during the stall.
        let may_stall = round == 1 && !setting.closes_connections;
        match story.rng.random_range(0..10) {
            0 => story.play_lasting_cut().await,
            1..=6 if may_stall => story.play_short_stall().await,
            _ => story.play_faults().await,
        }
        story.observe_new_files().await;
    }
    story.history
}

impl Story<'_> {
    fn note(&mut self, text: impl std::fmt::Display) {
        self.history.note(self.net, text);
    }

    fn observe(&mut self, observation: Observation) {
        self.history.observations.push((self.round.clone(), observation));
    }

    fn observe_attempts(&mut self, attempts: Vec<Attempt>, kind: fn(Attempt) -> Observation) {
        let failed = attempts.iter().filter(|attempt| attempt.outcome.is_err()).count();
        self.note(format!("{failed} of {} have failed", attempts.len()));
        attempts.into_iter().for_each(|attempt| self.observe(kind(attempt)));
    }

    fn begin(&mut self, call: Call) {
        let text = self.programs.begin(call, &mut self.rng);
        self.note(text);
    }

    /// Publishes some things, and lets an hour pass. All repeats then have their longest intervals.
    async fn rest(&mut self) {
        self.programs.publish_everywhere(&mut self.rng);
        self.programs.publish_everywhere(&mut self.rng);
        if self.network.setting.is_circle {
            self.begin(Call::Post);
        }
        // The faults should meet the periodic timers at any phase.
        let phase = Duration::from_millis(self.rng.random_range(0..60_000));
        self.observe_state(HOUR + phase).await;
    }

    /// Plays up to three faults, which may overlap. Each comes with some calls.
    async fn play_faults(&mut self) {
        if self.network.setting.is_quic {
            self.history.faults.push(LossyCloses);
        }
        let began = self.net.elapsed();
        for (at, step) in self.draw_steps() {
            self.net.advance((began + at).saturating_sub(self.net.elapsed())).await;
            match step {
                Step::Cause(fault) => {
                    self.note(&fault);
                    self.history.faults.push(fault.kind);
                    fault.cause(self.net, &self.network.nodes);
                }
                Step::Mend(fault) => fault.mend(self.net, &self.network.nodes),
                Step::Begin(call) => self.begin(call),
            }
        }
        self.note("all faults have ended");
        self.observe_state(HEALS_WITHIN).await;
    }

    /// Draws the steps of a round, in the order of their times. No call comes after the last fault has ended.
    fn draw_steps(&mut self) -> Vec<(Duration, Step)> {
        let rng = &mut self.rng;
        let calls =
            if self.network.setting.is_circle { [OPEN_CALLS, CIRCLE_CALLS].concat() } else { OPEN_CALLS.to_vec() };
        let mut steps = Vec::new();
        for _ in 0..rng.random_range(1..=3) {
            // Half of the faults hit a leader, because it holds most state for others.
            let fault = Fault::draw(self.network.nodes.len(), rng, |rng| {
                let leader = self.network.list_by_role(true).into_iter().choose(rng).filter(|_| rng.random_ratio(1, 2));
                leader.unwrap_or_else(|| self.network.draw_node(rng))
            });
            let start = SECOND + Duration::from_millis(rng.random_range(0..15_000));
            let end = start + fault.lasts;
            steps.push((start, Step::Cause(fault.clone())));
            for _ in 0..rng.random_range(2..=5) {
                let at = match rng.random_range(0..3) {
                    // Its frames are on their way when the fault comes.
                    0 => start - self.network.setting.delay.mul_f64(rng.random_range(0.0..6.0)),
                    // Nobody has noticed the fault yet.
                    1 => end.min(start + SECOND.mul_f64(rng.random())),
                    _ => start + fault.lasts.mul_f64(rng.random()),
                };
                steps.push((at, Step::Begin(choose(rng, &calls))));
            }
            steps.push((end, Step::Mend(fault)));
        }
        steps.sort_by_key(|(at, _)| *at);
        steps
    }

    /// Stalls one event loop for a few seconds, mostly while all nodes download.
    async fn play_short_stall(&mut self) {
        self.history.faults.push(ShortStall);
        if self.rng.random_ratio(3, 4) {
            for node in 0..self.network.nodes.len() {
                let text = self.programs.begin_download(node, &mut self.rng);
                self.note(text);
            }
            self.net.advance(3 * SECOND).await;
        }
        self.take_closed_connections();
        let node = self.network.draw_node(&mut self.rng);
        let time = Duration::from_millis(self.rng.random_range(3_000..=10_000));
        self.note(format!("the event loop of node {node} stalls for {time:?}"));
        self.network.nodes[node].stall_event_loop(time);
        self.net.advance(time).await;
        self.note("the event loop goes on");
        self.observe_state(HEALS_WITHIN).await;
        let closed = self.take_closed_connections();
        self.observe(Observation::Stall { node, time, closed });
    }

    /// Takes all events of the swarms, and describes those of closed connections.
    fn take_closed_connections(&self) -> Vec<String> {
        let nodes = &self.network.nodes;
        let mut closed = Vec::new();
        for (number, node) in nodes.iter().enumerate() {
            while let Some(Some(event)) = node.next_event().now_or_never() {
                if let SwarmEvent::ConnectionClosed { peer_id, cause, .. } = event {
                    let peer = nodes.iter().position(|node| node.peer_id() == peer_id).expect("all peers are nodes");
                    let verb = if cause.is_none() { "closes" } else { "loses" };
                    closed.push(format!("node {number} {verb} a connection to node {peer}"));
                }
            }
        }
        closed
    }

    /// Cuts two members apart that lead nothing. Meanwhile, each node downloads from each other one.
    async fn play_lasting_cut(&mut self) {
        self.history.faults.push(LastingCut);
        let files = self.programs.publish_everywhere(&mut self.rng);
        self.net.advance(LISTED_WITHIN).await;
        let pair = self.network.list_by_role(false).into_iter().sample(&mut self.rng, 2);
        let [one, other] = [pair[0], pair[1]].map(|node| &self.network.nodes[node]);
        self.note(format!("the nodes {pair:?} are cut apart"));
        self.net.cut(one, other);
        let pause = Duration::from_secs(choose(&mut self.rng, &[0, 20, 90]));
        self.net.advance(pause).await;

        self.note("each node downloads from each other one");
        let programs = &self.programs;
        let downloads = (0..files.len()).flat_map(|reader| {
            let others = files.iter().filter(move |file| file.publisher != reader);
            others.map(move |file| programs.fetch(reader, file, HEALS_WITHIN))
        });
        let attempts = join_all(downloads).await;
        self.observe_attempts(attempts, Observation::DownloadDuringCut);
        self.net.heal(one, other);
        self.observe_state(HEALS_WITHIN).await;
    }

    /// Lets this time pass, and records the state of all nodes at its end.
    async fn observe_state(&mut self, after: Duration) {
        self.net.advance(after - SNAPSHOTS_APART).await;
        let earlier = Snapshot::take(self.network, &self.programs).await;
        self.net.advance(SNAPSHOTS_APART).await;
        let last = Snapshot::take(self.network, &self.programs).await;
        self.note(format!("the state is checked:\n{last}"));
        self.observe(Observation::State(Box::new([earlier, last])));
    }

    /// Lets each node publish a file. All fetch one of these files, and each also fetches that of the next node.
    async fn observe_new_files(&mut self) {
        let files = self.programs.publish_everywhere(&mut self.rng);
        let readers = 0..files.len();
        self.note("each node publishes a file, and looks for those of all");
        let programs = &self.programs;
        let listings = readers
            .clone()
            .flat_map(|reader| files.iter().map(move |file| programs.wait_until_listed(reader, file, LISTED_WITHIN)));
        let attempts = join_all(listings).await;
        self.observe_attempts(attempts, Observation::Listing);

        let common = self.network.draw_node(&mut self.rng);
        self.note(format!("each node downloads from node {common}, and from the next node"));
        let wanted = readers.flat_map(|reader| [(reader, common), (reader, (reader + 1) % files.len())]);
        let wanted = wanted.filter(|(reader, publisher)| reader != publisher);
        let downloads =
            wanted.map(|(reader, publisher)| self.programs.fetch(reader, &files[publisher], FETCHED_WITHIN));
        let attempts = join_all(downloads).await;
        self.observe_attempts(attempts, Observation::Download);
    }
}
