//! Plays one seed: a ring gets values, and then goes through some rounds of changes. A writer and a reader work meanwhile.

use std::cell::RefCell;

use neblo_behaviour::swarm::Mode;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::contract::{Rule, Rule::*, Verdicts};
use super::liars::{LIES, start_liar};
use super::network::{Program, find_owners, list_addresses};
use super::*;
use crate::faults::{Fault, choose};

const ROUNDS: usize = 6;
const FIRST_VALUES: usize = 40;
/// The contract's deadline.
const READABLE_WITHIN: Duration = MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Round {
    Joins,
    Leaves,
    /// Clients join, and a member becomes one.
    Clients,
    Kills,
    /// Up to all nodes but one crash, and start again with their values.
    Restarts,
    Split,
    PartialFaults,
    Liar,
}

const KINDS: [Round; 8] = [
    Round::Joins,
    Round::Leaves,
    Round::Clients,
    Round::Kills,
    Round::Restarts,
    Round::Split,
    Round::PartialFaults,
    Round::Liar,
];

impl Round {
    /// Returns whether no node fails in it.
    fn is_orderly(self) -> bool {
        matches!(self, Self::Joins | Self::Leaves | Self::Clients)
    }
}

/// The values of a story. Odd seeds have signed records, which get new versions.
struct Values {
    is_signed: bool,
    /// For each key, the last version that was tried and the last that was confirmed. The first is 1.
    versions: RefCell<Vec<(u64, u64)>>,
}

impl Values {
    fn create(&self, number: usize, version: u64) -> ([u8; 32], Vec<u8>) {
        if self.is_signed {
            let record = sign(number.to_string(), version);
            return (record.key(), record.to_bytes());
        }
        (ContentHash::key(create_value(number)), create_value(number))
    }

    fn list_confirmed(&self) -> Vec<(usize, u64)> {
        let versions = self.versions.borrow();
        versions.iter().map(|(_, confirmed)| *confirmed).enumerate().filter(|(_, confirmed)| *confirmed > 0).collect()
    }

    /// Lists the values of a key from a version on.
    fn list_since(&self, number: usize, version: u64) -> Vec<([u8; 32], Vec<u8>)> {
        let (tried, _) = self.versions.borrow()[number];
        (version..=tried).map(|version| self.create(number, version)).collect()
    }

    /// Puts a new key, or a new version of this one.
    async fn put(&self, store: &Store, update: Option<usize>) -> Result<(), Error> {
        let (number, version) = {
            let mut versions = self.versions.borrow_mut();
            let number = update.filter(|_| self.is_signed).unwrap_or(versions.len());
            if number == versions.len() {
                versions.push((0, 0));
            }
            versions[number].0 += 1;
            (number, versions[number].0)
        };
        let (key, value) = self.create(number, version);
        store.put(key, value, DAY).await?;
        let confirmed = &mut self.versions.borrow_mut()[number].1;
        *confirmed = version.max(*confirmed);
        Ok(())
    }

    /// Reads a key. Returns the version that it has got, or 0 for none.
    async fn get(&self, store: &Store, number: usize, verdicts: &Verdicts) -> Result<u64, Error> {
        let Some(value) = store.get(self.create(number, 1).0).await? else { return Ok(0) };
        let place = self.list_since(number, 1).iter().position(|(_, written)| *written == value);
        verdicts.check(OnlyWrittenValuesAreRead, place.is_some(), number);
        Ok(place.map_or(0, |place| place as u64 + 1))
    }

    /// Returns whether a backend has this version of a key, or a later one.
    fn is_in(&self, backend: &MemoryBackend, number: usize, version: u64) -> bool {
        self.list_since(number, version).iter().any(|(key, value)| holds(backend, key, value))
    }
}

struct Story<'a> {
    net: &'a Testnet,
    network: Network,
    liar: Option<Node>,
    rng: StdRng,
    values: &'a Values,
    verdicts: &'a Verdicts,
}

pub(super) async fn play(net: &Testnet, verdicts: &Verdicts) {
    let mut rng = StdRng::seed_from_u64(net.seed());
    let values = &Values { is_signed: net.seed() % 2 == 1, versions: RefCell::default() };
    let build = if values.is_signed { build_signed } else { build_hashed };
    let network = Network::start(net, choose(&mut rng, &[3, 5, 7, 10, 14]), build).await;
    net.set_delay(Duration::from_millis(choose(&mut rng, &[5, 50])));
    net.set_lossy_closes(rng.random());
    join_all((0..FIRST_VALUES).map(async |_| values.put(&network.programs[0].store, None).await.unwrap())).await;
    let mut story = Story { net, network, liar: None, rng, values, verdicts };
    for number in 0..ROUNDS {
        // Any two seeds in a row have all kinds.
        let in_turn = KINDS.get((net.seed() as usize % 2) + 2 * number).copied();
        let round = in_turn.filter(|_| net.seed() < 3).unwrap_or_else(|| choose(&mut story.rng, &KINDS));
        story.play_round(round).await;
    }
}

impl Story<'_> {
    fn check(&self, rule: Rule, holds: bool, case: impl std::fmt::Debug) {
        self.verdicts.check(rule, holds, case);
    }

    /// Lists the confirmed values that some running node holds.
    fn list_held(&self) -> Vec<(usize, u64)> {
        let is_held = |(number, version): &(usize, u64)| {
            self.network.programs.iter().any(|program| self.values.is_in(&program.backend, *number, *version))
        };
        self.values.list_confirmed().into_iter().filter(is_held).collect()
    }

    async fn play_round(&mut self, round: Round) {
        if self.network.nodes.len() < 3 {
            self.network.add(2, Mode::Server).await;
        }
        self.verdicts
            .begin_round(round, format!("{round:?} at {:?} among {}", self.net.elapsed(), self.network.nodes.len()));
        let held = self.list_held();
        let (store, rng) = (self.network.programs[0].store.clone(), StdRng::from_rng(&mut self.rng));
        let using = use_store(self.values, self.verdicts, store, &held, rng, round.is_orderly());
        tokio::select! { biased; () = self.change(round) => {}, () = using => {} }
        self.net.advance(READABLE_WITHIN).await;
        if !matches!(round, Round::Kills | Round::Liar) {
            let still_held = self.list_held();
            for (number, _) in &held {
                self.check(OnlyADeathLosesAValue, still_held.iter().any(|(other, _)| other == number), number);
            }
        }
        self.check_values().await;
        if self.liar.take().is_some() {
            self.net.advance(READABLE_WITHIN).await;
            self.check_values().await;
        }
    }

    /// Takes out up to so many nodes. The first one stays.
    fn take_some(&mut self, most: usize) -> Vec<(Node, Program)> {
        let count = self.rng.random_range(1..=most.min(self.network.nodes.len() - 1));
        (0..count).map(|_| self.network.take(self.rng.random_range(1..self.network.nodes.len()))).collect()
    }

    async fn change(&mut self, round: Round) {
        match round {
            Round::Joins => self.network.add(self.rng.random_range(1..=4), Mode::Server).await,
            Round::Leaves => self.play_leaves().await,
            Round::Clients => {
                let node = &self.network.nodes[self.rng.random_range(1..self.network.nodes.len())];
                node.with_swarm(|swarm| swarm.behaviour_mut().set_mode(Some(Mode::Client)));
                self.network.add(2, Mode::Client).await;
                self.net.advance(10 * SECOND).await;
            }
            Round::Kills => {
                for (node, _) in self.take_some(2) {
                    if self.rng.random() {
                        self.net.isolate(&node);
                    }
                }
            }
            Round::Restarts => {
                let stopped = self.take_some(usize::MAX);
                stopped.iter().for_each(|(node, _)| node.kill());
                self.net.advance(Duration::from_secs(choose(&mut self.rng, &[0, 2, 40]))).await;
                self.network.restart(stopped).await;
            }
            Round::Split => self.play_split().await,
            Round::PartialFaults => self.play_faults().await,
            Round::Liar => self.liar = Some(start_liar(self.net, &self.network, choose(&mut self.rng, &LIES)).await),
        }
        if round.is_orderly() || round == Round::Liar {
            self.net.advance(5 * SECOND).await;
        }
    }

    async fn play_leaves(&mut self) {
        let leavers = self.take_some(4);
        let others = self.network.programs.iter().chain(leavers.iter().map(|(_, program)| program));
        let backends: &Vec<_> = &others.map(|program| program.backend.clone()).collect();
        let leave = async |(node, program): (Node, Program)| {
            let mut own = self.values.list_confirmed();
            own.retain(|(number, version)| self.values.is_in(&program.backend, *number, *version));
            let left = node.handle().shutdown().await;
            self.check(AnOrderlyLeaveSucceeds, left.is_ok(), &left);
            for (number, version) in own.into_iter().filter(|_| left.is_ok()) {
                let is_kept = !self.values.is_in(&program.backend, number, version)
                    && backends.iter().any(|backend| self.values.is_in(backend, number, version));
                self.check(ALeaverHasHandedItsValuesOver, is_kept, number);
            }
        };
        join_all(leavers.into_iter().map(leave)).await;
    }

    /// Both sides put values, and may succeed.
    async fn play_split(&mut self) {
        let (near, far) = self.network.nodes.split_at(self.rng.random_range(1..self.network.nodes.len()));
        let list_links = || near.iter().flat_map(|one| far.iter().map(move |other| (one, other)));
        list_links().for_each(|(one, other)| self.net.cut(one, other));
        let far_store = &self.network.programs[near.len()].store;
        let putting = async {
            for number in 0..=usize::MAX {
                let _may_fail = self.values.put(far_store, (number % 2 == 0).then_some(number % FIRST_VALUES)).await;
                self.net.advance(5 * SECOND).await;
            }
        };
        let lasts = Duration::from_secs(choose(&mut self.rng, &[20, 60, 150]));
        tokio::select! { biased; () = self.net.advance(lasts) => {}, () = putting => {} }
        list_links().for_each(|(one, other)| self.net.heal(one, other));
    }

    async fn play_faults(&mut self) {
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

    /// Checks the state at the deadline.
    async fn check_values(&mut self) {
        let (ranges, programs) = (self.network.list_ranges().await, &self.network.programs);
        let mut reads = Vec::new();
        for (number, version) in self.list_held() {
            let owners = find_owners(&ranges, locate(self.values.create(number, 1).0));
            let is_of_liar = |owner: &&Option<usize>| owner.is_none() && self.liar.is_some();
            if owners.iter().filter(is_of_liar).count() > 1 {
                self.verdicts.excuse(AHeldValueIsReadable);
                continue;
            }
            let has_copy = |owner: &Option<usize>| {
                is_of_liar(&owner)
                    || owner.is_some_and(|owner| self.values.is_in(&programs[owner].backend, number, version))
            };
            self.check(AHeldValueHasAllItsCopies, owners.iter().all(has_copy), (number, &owners));
            reads.push((number, version, self.rng.random_range(0..programs.len())));
        }
        let read = async |(number, version, reader): (usize, u64, usize)| {
            let got = self.values.get(&programs[reader].store, number, self.verdicts).await;
            self.check(
                AHeldValueIsReadable,
                got.as_ref().is_ok_and(|got| *got >= version),
                (number, version, reader, got),
            );
        };
        if self.liar.is_none() {
            for (node, program) in programs.iter().enumerate() {
                let is_owned = |address: &OverlayAddr| find_owners(&ranges, *address).contains(&Some(node));
                self.check(ANodeHoldsOnlyWhatItOwns, list_addresses(&program.backend).iter().all(is_owned), node);
            }
        }
        futures::stream::iter(reads).for_each_concurrent(16, read).await;
        for number in (0..4).filter(|_| self.liar.is_none()) {
            let began = self.net.elapsed();
            let got = programs[0].store.get(format!("absent {number}")).await;
            self.check(AnAbsentKeyIsNotFound, matches!(got, Ok(None)) && self.net.elapsed() - began < 5 * SECOND, got);
        }
    }
}

/// Writes and reads until it is dropped. `held` has the values that were there before the round.
async fn use_store(
    values: &Values,
    verdicts: &Verdicts,
    store: Store,
    held: &[(usize, u64)],
    mut rng: StdRng,
    is_orderly: bool,
) {
    loop {
        let (updated, _) = choose(&mut rng, held);
        let putting = values.put(&store, rng.random::<bool>().then_some(updated));
        let numbers: Vec<usize> = (0..4).map(|_| choose(&mut rng, held).0).collect();
        let read = async |number: usize| {
            let (_, confirmed) = values.versions.borrow()[number];
            let got = values.get(&store, number, verdicts).await;
            if is_orderly {
                verdicts.check(
                    AChangeHidesNoValue,
                    got.as_ref().is_ok_and(|got| *got >= confirmed),
                    (number, confirmed, got),
                );
            }
        };
        let (put, _) = futures::join!(putting, join_all(numbers.into_iter().map(read)));
        if is_orderly {
            verdicts.check(APutSucceedsDuringAChange, put.is_ok(), put);
        }
        tokio::time::sleep(if is_orderly { SECOND / 5 } else { 2 * SECOND }).await;
    }
}
