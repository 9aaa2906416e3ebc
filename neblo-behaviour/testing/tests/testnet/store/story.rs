//! Plays one seed: a ring of 2 to 12 gets values, and then goes through some rounds of changes. A writer and a reader work meanwhile.

use neblo_behaviour::store::MAX_VALUE_LEN;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::contract::{Rule, Rule::*, Verdicts};
use super::ledger::Ledger;
use super::liars::{LIES, start_liar};
use super::network::Program;
use super::values::{SECRET, find_winner};
use super::*;
use crate::faults::{Fault, choose};

const FIRST_VALUES: usize = 40;
const LARGE_VALUES: usize = 100;
/// The contract's deadline.
const READABLE_WITHIN: Duration = MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Round {
    Joins,
    Leaves,
    /// Clients join, and a member becomes one.
    Clients,
    /// Members without the store join, and some of them die.
    Bystanders,
    Kills,
    /// Up to all nodes but one crash, and start again with their values.
    Restarts,
    /// All nodes crash. One is alone for a while, and then the others start again.
    RestartOfAll,
    Split,
    PartialFaults,
    Liar,
    /// One clock jumps by days or a year, on a node that runs or starts.
    WrongClock,
    /// Many large values are put at once on slow lines, and then nodes join.
    LargeValues,
    /// Nodes are off while records are replaced by short-lived ones.
    Absence,
    /// Two nodes put different records with one version.
    Races,
}

fn is_signed(seed: u64) -> bool {
    seed % 2 == 1
}

/// Returns the rounds of a seed. An odd seed and the next one share all kinds between them.
fn draw_rounds(seed: u64, rng: &mut StdRng) -> Vec<Round> {
    use Round::*;
    let mut of_any_rule =
        [Joins, Leaves, Clients, Bystanders, Kills, Restarts, RestartOfAll, Split, PartialFaults, Liar, WrongClock];
    of_any_rule.shuffle(&mut StdRng::seed_from_u64(seed.div_ceil(2)));
    let (of_signed, of_hashed) = of_any_rule.split_at(5);
    let mut rounds =
        if is_signed(seed) { [of_signed, &[Absence, Races]].concat() } else { [of_hashed, &[LargeValues]].concat() };
    rounds.shuffle(rng);
    rounds
}

impl Round {
    /// Returns whether no node with the store fails in it.
    fn is_orderly(self) -> bool {
        matches!(self, Self::Joins | Self::Leaves | Self::Clients | Self::Bystanders | Self::Races)
    }

    /// Returns whether all holders of a value may be off or out of reach.
    fn may_hide_values(self) -> bool {
        matches!(self, Self::Restarts | Self::RestartOfAll | Self::Split | Self::PartialFaults)
    }
}

struct Story<'a> {
    net: &'a Testnet,
    network: Network,
    liar: Option<Node>,
    rng: StdRng,
    delay: Duration,
    /// Keys outside the ledger have the numbers after this one.
    last_number: usize,
    ledger: &'a Ledger,
    verdicts: &'a Verdicts,
}

pub(super) async fn play(net: &Testnet, verdicts: &Verdicts) {
    let mut rng = StdRng::seed_from_u64(net.seed());
    let ledger = &Ledger::new(is_signed(net.seed()));
    let build = if ledger.is_signed { build_signed } else { build_hashed };
    let network = Network::start(net, choose(&mut rng, &[2, 3, 3, 4, 4, 5, 5, 6, 8, 10, 12]), build).await;
    let delay = Duration::from_millis(choose(&mut rng, &[5, 50]));
    net.set_delay(delay);
    net.set_lossy_closes(rng.random());
    join_all((0..FIRST_VALUES).map(async |_| ledger.put(network.store(0), None).await.unwrap())).await;
    let mut story = Story { net, network, liar: None, rng, delay, last_number: 1 << 20, ledger, verdicts };
    for round in draw_rounds(net.seed(), &mut story.rng) {
        story.play_round(round).await;
    }
}

impl Story<'_> {
    fn check(&self, rule: Rule, holds: bool, case: impl std::fmt::Debug) {
        self.verdicts.check(rule, holds, case);
    }

    fn take_numbers(&mut self, count: usize) -> std::ops::Range<usize> {
        self.last_number += count;
        self.last_number - count..self.last_number
    }

    fn draw_other(&mut self) -> usize {
        self.rng.random_range(1..self.network.nodes.len())
    }

    /// Lists the confirmed values that some running node holds.
    fn list_held(&self) -> Vec<(usize, usize)> {
        let backends: Vec<_> = self.network.programs.iter().map(|program| program.backend.clone()).collect();
        let mut held = self.ledger.list_confirmed();
        held.retain(|(number, version)| self.ledger.count_holders(&backends, *number, *version) > 0);
        held
    }

    /// Lets nodes join until so many are members.
    async fn fill_up(&mut self, members: usize) {
        let missing = members.saturating_sub(self.network.list_members().await.len());
        self.network.add(missing, Mode::Server).await;
    }

    async fn play_round(&mut self, round: Round) {
        let (nodes, bystanders) = (self.network.nodes.len(), self.network.bystanders.len());
        self.verdicts.begin_round(format!("{round:?} at {:?} among {nodes}+{bystanders}", self.net.elapsed()));
        let held = self.list_held();
        let (store, rng) = (self.network.store(0).clone(), StdRng::from_rng(&mut self.rng));
        let using = use_store(self.ledger, self.verdicts, store, &held, rng, round);
        tokio::select! { biased; () = self.change(round) => {}, () = using => {} }
        self.fill_up(2).await;
        self.net.advance(READABLE_WITHIN).await;
        let still_held = self.list_held();
        for (number, _) in &held {
            self.check(NoValueIsLost, still_held.iter().any(|(other, _)| other == number), number);
        }
        self.check_values().await;
        if self.liar.take().is_some() || round == Round::WrongClock {
            self.network.nodes.iter().for_each(|node| node.set_clock_offset(0));
            self.net.advance(READABLE_WITHIN).await;
            self.check_values().await;
        }
    }

    /// Takes out up to so many nodes. The first one stays.
    fn take_some(&mut self, most: usize) -> Vec<(Node, Program)> {
        let mut taken = Vec::new();
        for _ in 0..self.rng.random_range(1..=most.min(self.network.nodes.len() - 1)) {
            let number = self.draw_other();
            taken.push(self.network.take(number));
        }
        taken
    }

    async fn change(&mut self, round: Round) {
        match round {
            Round::Joins => self.network.add(self.rng.random_range(1..=4), Mode::Server).await,
            Round::Leaves => self.play_leaves().await,
            Round::Clients => {
                let number = self.draw_other();
                self.network.nodes[number].with_swarm(|swarm| swarm.behaviour_mut().set_mode(Some(Mode::Client)));
                self.network.add(2, Mode::Client).await;
                self.net.advance(10 * SECOND).await;
            }
            Round::Bystanders => {
                self.network.add_bystanders(choose(&mut self.rng, &[1, 2, 4, 10])).await;
                self.net.advance(10 * SECOND).await;
                self.network.bystanders.truncate(self.rng.random_range(1..=10));
            }
            Round::Kills => {
                for (node, _) in self.take_some(2) {
                    if self.rng.random() {
                        self.net.isolate(&node);
                    }
                }
                self.net.advance(20 * SECOND).await;
            }
            Round::Restarts => {
                let stopped = self.take_some(usize::MAX);
                stopped.iter().for_each(|(node, _)| node.kill());
                self.net.advance(Duration::from_secs(choose(&mut self.rng, &[0, 2, 40]))).await;
                self.network.restart(stopped).await;
            }
            Round::RestartOfAll => self.play_restart_of_all().await,
            Round::Split => self.play_split().await,
            Round::PartialFaults => self.play_faults().await,
            Round::Liar => self.liar = Some(start_liar(self.net, &self.network, choose(&mut self.rng, &LIES)).await),
            Round::WrongClock => self.play_wrong_clock().await,
            Round::LargeValues => self.play_large_values().await,
            Round::Absence => self.play_absence().await,
            Round::Races => self.play_races().await,
        }
        if round.is_orderly() || round == Round::Liar {
            self.fill_up(2).await;
            self.net.advance(5 * SECOND).await;
        }
    }

    async fn play_leaves(&mut self) {
        let leavers = self.take_some(4);
        let staying = &self.network.list_members().await;
        let leave = async |(node, program): (Node, Program)| {
            let (mut own, backend) = (self.ledger.list_confirmed(), [program.backend]);
            own.retain(|(number, version)| self.ledger.count_holders(&backend, *number, *version) > 0);
            let left = node.handle().shutdown().await;
            self.check(AnOrderlyLeaveSucceeds, left.is_ok(), &left);
            own
        };
        for (number, version) in join_all(leavers.into_iter().map(leave)).await.into_iter().flatten() {
            self.check(
                LeaversHaveHandedTheirValuesOver,
                self.ledger.count_holders(staying, number, version) > 0,
                number,
            );
        }
    }

    async fn play_restart_of_all(&mut self) {
        let mut stopped: Vec<_> = (0..self.network.nodes.len()).map(|_| self.network.take(0)).collect();
        stopped.iter().for_each(|(node, _)| node.kill());
        self.network.bystanders.clear();
        self.net.advance(10 * MINUTE).await;
        let first = stopped.swap_remove(self.rng.random_range(0..stopped.len()));
        self.network.restart(vec![first]).await;
        let store = self.network.store(0);
        let (put, got) = futures::join!(self.ledger.put(store, None), store.get("absent"));
        self.check(ALoneNodeSaysNeitherOkNorNone, put.is_err() && got.is_err(), (put, got));
        self.network.restart(stopped).await;
    }

    /// Both sides put values, and may succeed.
    async fn play_split(&mut self) {
        let first_far = self.draw_other();
        let (near, far) = self.network.nodes.split_at(first_far);
        let near: Vec<_> = near.iter().chain(&self.network.bystanders).collect();
        let list_links = || near.iter().flat_map(|one| far.iter().map(move |other| (one, other)));
        list_links().for_each(|(one, other)| self.net.cut(one, other));
        let putting = async {
            for number in 0..=usize::MAX {
                let update = (number % 2 == 0).then_some(number % FIRST_VALUES);
                let _may_fail = self.ledger.put(self.network.store(first_far), update).await;
                self.net.advance(5 * SECOND).await;
            }
        };
        let lasts = Duration::from_secs(choose(&mut self.rng, &[20, 60, 150]));
        tokio::select! { biased; () = self.net.advance(lasts) => {}, () = putting => {} }
        list_links().for_each(|(one, other)| self.net.heal(one, other));
    }

    async fn play_faults(&mut self) {
        self.fill_up(3).await;
        let nodes = &self.network.nodes;
        let mut faults = Vec::new();
        for _ in 0..self.rng.random_range(1..=3) {
            let fault = Fault::draw(nodes.len(), &mut self.rng, |rng| rng.random_range(0..nodes.len()));
            self.verdicts.note(&fault);
            faults.push((Duration::from_millis(self.rng.random_range(0..15_000)), fault));
        }
        let play = async |(start, fault): (Duration, Fault)| {
            tokio::time::sleep(start).await;
            fault.cause(self.net, nodes);
            tokio::time::sleep(fault.lasts).await;
            fault.mend(self.net, nodes);
        };
        join_all(faults.into_iter().map(play)).await;
    }

    async fn play_wrong_clock(&mut self) {
        let (number, days) = (self.draw_other(), choose(&mut self.rng, &[-365, -2, 2, 2, 365, 365]));
        self.verdicts.note(format!("{days} days"));
        self.network.nodes[number].set_clock_offset(days * 24 * 3600);
        if self.rng.random() {
            let stopped = self.network.take(number);
            stopped.0.kill();
            let before = list_addresses(&stopped.1.backend);
            self.network.restart(vec![stopped]).await;
            let after = list_addresses(&self.network.programs.last().unwrap().backend);
            self.check(NoValueIsLost, before.iter().all(|address| after.contains(address)), "at a start");
        }
        self.net.advance(30 * SECOND).await;
    }

    async fn play_large_values(&mut self) {
        let values: Vec<_> = self.take_numbers(LARGE_VALUES).map(|number| Value::hash(number, MAX_VALUE_LEN)).collect();
        let store = self.network.store(0).clone();
        self.net.set_delay(SECOND / 2);
        let mut confirmed: Vec<&Value> = Vec::new();
        for (value, put) in values.iter().zip(join_all(values.iter().map(|value| value.put(&store, 10 * MINUTE))).await)
        {
            self.check(ManyLargePutsSucceed, put.is_ok(), &put);
            confirmed.extend(put.ok().map(|_| value));
        }
        let verdicts = self.verdicts;
        let reading = async {
            for value in confirmed.iter().cycle().take(30) {
                let got = store.get(&value.key).await;
                verdicts.check(NoneIsTrue, !matches!(got, Ok(None)), "a large value");
                tokio::time::sleep(2 * SECOND).await;
            }
        };
        let joining = async {
            // A join needs its answers within two seconds.
            self.net.set_delay(self.delay);
            self.network.add(self.rng.random_range(1..=4), Mode::Server).await;
            self.net.set_delay(SECOND / 2);
        };
        futures::join!(joining, reading);
        self.net.set_delay(self.delay);
        self.net.advance(10 * MINUTE).await;
    }

    async fn play_absence(&mut self) {
        let (numbers, store) = (self.take_numbers(10), &self.network.store(0).clone());
        let put_all = async |version, lifetime| {
            join_all(numbers.clone().map(async |number| Value::sign(number, version, "").put(store, lifetime).await))
                .await
        };
        put_all(1, DAY).await;
        let absent = self.take_some(2);
        absent.iter().for_each(|(node, _)| node.kill());
        self.fill_up(2).await;
        let replaced = put_all(2, MINUTE).await;
        self.net.advance(choose(&mut self.rng, &[2, 16]) * MINUTE).await;
        self.network.restart(absent).await;
        self.net.advance(READABLE_WITHIN).await;
        for is_put_again in [false, true] {
            if is_put_again {
                put_all(1, DAY).await;
            }
            for (number, _) in numbers.clone().zip(&replaced).filter(|(_, put)| put.is_ok()) {
                let got = store.get(Value::sign(number, 1, "").key).await.map(|value| value.is_some());
                self.check(NoOlderVersionReturns, matches!(got, Ok(false)), (is_put_again, got));
            }
        }
    }

    async fn play_races(&mut self) {
        for number in self.take_numbers(10) {
            let (other, lead) = (self.draw_other(), Duration::from_millis(choose(&mut self.rng, &[0, 0, 20, 2_000])));
            let [one, rival] = ["one", "rival"].map(|text| Value::sign(number, 1, text));
            let (of_one, of_rival) = futures::join!(one.put(self.network.store(0), DAY), async {
                tokio::time::sleep(lead).await;
                rival.put(self.network.store(other), DAY).await
            });
            let (winner, lost) = if of_one.is_ok() { (&one, &of_rival) } else { (&rival, &of_one) };
            let got = self.network.store(0).get(&one.key).await.ok().flatten();
            let agree = find_winner(lost) == Some(&winner.bytes[..]) && got.as_ref() == Some(&winner.bytes);
            self.check(
                OneOfTwoPutsWins,
                of_one.is_ok() != of_rival.is_ok() && agree,
                (of_one.is_ok(), of_rival.is_ok()),
            );
        }
    }

    /// Checks the state at the deadline.
    async fn check_values(&mut self) {
        let (members, programs) = (self.network.list_members().await, &self.network.programs);
        let liars = usize::from(self.liar.is_some());
        let mut reads = Vec::new();
        for (number, version) in self.list_held() {
            let holders = self.ledger.count_holders(&members, number, version);
            let has_all = holders + liars >= COPIES.min(members.len() + liars);
            self.check(AValueLiesOnThreeNodes, has_all && holders <= COPIES, (number, holders, members.len()));
            reads.push((number, version, self.rng.random_range(0..programs.len())));
        }
        let read = async |(number, version, reader): (usize, usize, usize)| {
            let got = self.ledger.get(&programs[reader].store, number, self.verdicts).await;
            let is_readable = got.as_ref().is_ok_and(|got| *got >= version);
            self.check(AHeldValueIsReadable, is_readable, (number, version, reader, got));
        };
        futures::stream::iter(reads).for_each_concurrent(16, read).await;
        for number in (0..4).filter(|_| self.liar.is_none()) {
            let began = self.net.elapsed();
            let got = programs[0].store.get(format!("absent {number}")).await;
            self.check(AnAbsentKeyIsNotFound, matches!(got, Ok(None)) && self.net.elapsed() - began < 5 * SECOND, got);
        }
        for mut backend in members {
            let Some(address) = list_addresses(&backend).pop() else { continue };
            let body = backend.read(address).unwrap().unwrap();
            self.check(NoOwnerCanReadAValue, !String::from_utf8_lossy(&body).contains(SECRET), address);
        }
    }
}

/// Writes and reads until it is dropped. `held` has the values that were there before the round.
async fn use_store(
    ledger: &Ledger,
    verdicts: &Verdicts,
    store: Store,
    held: &[(usize, usize)],
    mut rng: StdRng,
    round: Round,
) {
    let pause = match round {
        Round::LargeValues | Round::Absence | Round::RestartOfAll => 20 * SECOND,
        round if round.is_orderly() => SECOND / 2,
        _ => 2 * SECOND,
    };
    loop {
        let (updated, _) = choose(&mut rng, held);
        let putting = ledger.put(&store, rng.random::<bool>().then_some(updated));
        let numbers: Vec<usize> = (0..4).map(|_| choose(&mut rng, held).0).collect();
        let read = async |number: usize| {
            let confirmed = ledger.find_confirmed(number);
            let got = ledger.get(&store, number, verdicts).await;
            if round.is_orderly() {
                verdicts.check(AReadSucceedsDuringAChange, got.is_ok(), &got);
            }
            if let Some(got) = got.ok().filter(|_| !round.may_hide_values()) {
                verdicts.check(NoneIsTrue, got > 0, number);
                verdicts.check(NoOlderVersionReturns, got == 0 || got >= confirmed, (number, confirmed, got));
            }
        };
        let (put, _) = futures::join!(putting, join_all(numbers.into_iter().map(read)));
        if round.is_orderly() {
            verdicts.check(APutSucceedsDuringAChange, put.is_ok(), put);
        }
        tokio::time::sleep(pause).await;
    }
}
