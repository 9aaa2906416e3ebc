//! Holds connections to the contract in the docs of `net`.
//!
//! A seed draws a circle and some connections. `common` runs programs on them, and checks their history. An `endpoint` is either a
//! connection or the muxer that `net::Transport` gives to a swarm.

mod bad_histories;
mod common;
mod endpoint;

use std::ops::Range;

use futures::future::join;
use neblo_fuzz::Tally;
use neblo_testing::{Machine, Member, run_in_real_time, run_seeds};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use self::common::accidents::{Deaths, Victim};
use self::common::checker::{self, Rule, Rule::*};
use self::common::history::{Action, Action::*, History, Recorder, Setting, Side};
use self::common::program::Program;
use self::common::{RESUME_TIMEOUT, choose, draw_time, run_programs};
use self::endpoint::Embedded;
use super::*;

/// Some programs choose this time for a cut connection. It is longer than all accidents together.
const SHORT_RESUME_TIMEOUT: Duration = Duration::from_secs(200);
/// Bytes a second that each relay carries on the slowest lines.
const SLOWEST_RELAYS: u64 = 125_000;
/// The first members run the programs.
const ENDS: usize = 3;
/// An end that dies or leaves excuses lost bytes. So that happens only for a quarter of the seeds, with the second of these lists.
const ENDINGS: [&[Action]; 2] = [
    &[CloseConnection, CloseConnection, CloseConnection, DropConnection, Shutdown],
    &[CloseConnection, CloseConnection, DropConnection, Shutdown, Leave],
];

const USUAL_SEEDS: usize = 12;
/// How often each rule must apply in so many seeds.
const LEAST: [(Rule, usize); 15] = [
    (OnlyAcceptedBytesAreRead, 50),
    (ABrokenMessageNeverLooksFinished, 15),
    (AcceptedBytesArrive, 20),
    (AllBytesOfAConnectionArrive, 6),
    (AllBytesArriveAfterAnAccident, 3),
    (CloseFailsIfBytesAreLost, 2),
    (ShutdownFailsIfBytesAreLost, 1),
    (AReaderLearnsSoonOfALeave, 1),
    (NoCallHangs, 500),
    (ClosingEndsInTime, 12),
    (ACrashShowsInTime, 1),
    (AnErrorHasItsDocumentedKind, 80),
    (CallsOfStreamsSucceedInCalmTimes, 150),
    (CloseSucceedsInCalmTimes, 3),
    (ShutdownSucceedsInCalmTimes, 1),
];

impl Victim for Member {
    fn machine(&self) -> &Machine {
        self
    }

    async fn stop(&mut self) {
        Member::stop(self).await;
    }

    fn kill(&mut self) {
        Member::kill(self);
    }

    async fn restart(&mut self) {
        Member::restart(self).await;
    }
}

async fn start_circle(net: &Testnet, rng: &mut StdRng) -> (Vec<Member>, Setting) {
    net.set_delay(Duration::from_millis(choose(rng, &[1, 20, 20, 60])));
    let count = rng.random_range(4..=8);
    let rate = choose(rng, &[None, None, Some(500_000), Some(SLOWEST_RELAYS)]);
    let start =
        async move |builder: neblo_testing::neblo_host::Builder| Ok((builder.with_relay_rate(rate).start().await?, ()));
    let mut members = net.start_circle_with(count, start).await;
    // The founder leads, and may so get any role.
    members.rotate_left(rng.random_range(0..count));
    let setting = Setting {
        members: count,
        has_slowest_relays: rate == Some(SLOWEST_RELAYS),
        resume_timeout: choose(rng, &[RESUME_TIMEOUT, RESUME_TIMEOUT, SHORT_RESUME_TIMEOUT]),
        is_through_node: false,
    };
    (members, setting)
}

async fn record_history(net: &Testnet) -> History {
    let rng = &mut StdRng::seed_from_u64(net.seed());
    let (mut members, setting) = start_circle(net, rng).await;
    let recorder = Recorder::new(net.clock(), setting);
    let are_ends_mortal = matches!(net.seed() % 12, 0 | 3 | 9);
    let endings = ENDINGS[usize::from(are_ends_mortal)];
    let mut programs = Vec::new();
    let mut listeners = Vec::new();
    for connection in 0..rng.random_range(1..=2) {
        let side = Side { connection, member: 0, opposite: rng.random_range(1..ENDS) };
        let [server, caller] = [side.member, side.opposite].map(|member| match members[member].handle().clone() {
            handle if setting.resume_timeout == RESUME_TIMEOUT => handle,
            handle => handle.with_resume_timeout(setting.resume_timeout),
        });
        let links = if rng.random_ratio(1, 4) {
            endpoint::connect_swarms(&server, &caller, rng).await
        } else {
            listeners.push(server.listen(&format!("service {connection}")).await.unwrap());
            endpoint::connect_directly(listeners.last_mut().unwrap(), &caller).await
        };
        if let Some(listener) = listeners.last().filter(|_| rng.random_ratio(1, 3)) {
            let _cancelled = net.clock().timeout(draw_time(rng, &[50, 1_500]), caller.dial(listener.address())).await;
        }
        for (side, link) in [side, side.flip()].into_iter().zip(links) {
            let endpoint = Embedded { link, host: members[side.member].host().clone() };
            programs.push(Program { side, recorder: recorder.clone(), endings }.run(endpoint, StdRng::from_rng(rng)));
        }
    }
    let mortal = if are_ends_mortal { 0..ENDS } else { ENDS..members.len() };
    let deaths = Deaths { mortal, begin_with_crash: net.seed().is_multiple_of(12) };
    run_programs(net, programs, &mut members, deaths, &recorder, rng).await;
    let count_places = |listener: &mut Listener| {
        while let Some(Ok(_unused)) = listener.accept().now_or_never() {}
        listener.count_connections()
    };
    net.wait_until(async || listeners.iter_mut().map(count_places).sum::<usize>() == 0).await;
    recorder.finish()
}

fn check_seeds(seeds: Range<u64>) {
    let mut tally = Tally::default();
    run_seeds(seeds, async |net| {
        let history = record_history(&net).await;
        history.print_if_repeated();
        tally.begin_seed(net.seed());
        checker::check(&history, &mut tally);
    });
    let applies_mostly =
        [AllBytesOfAConnectionArrive, AllBytesArriveAfterAnAccident].map(|rule| tally.applies_mostly(rule));
    tally.conclude(&LEAST, USUAL_SEEDS);
    assert!(applies_mostly == [true; 2] || std::env::var_os("NEBLO_SEED").is_some(), "most connections have an excuse");
}

fn read_seeds(usual_count: u64) -> Range<u64> {
    let read = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"));
    let first = read("NEBLO_FIRST_SEED", 1);
    first..first + read("NEBLO_SEEDS", usual_count)
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_few_seeds_keep_the_contract() {
    check_seeds(1..1 + USUAL_SEEDS as u64);
}

#[test]
#[ignore = "takes many minutes"]
fn many_seeds_keep_the_contract() {
    check_seeds(read_seeds(2_000));
}

/// Yamux enlarges its windows only in real time. The seeds mostly wait, so all run at once.
#[test]
#[ignore = "takes up to 20 minutes on a quiet machine"]
fn seeds_in_real_time_keep_the_contract() {
    let start =
        |seed| (seed, std::thread::spawn(move || run_in_real_time(seed, async |net| record_history(&net).await)));
    let mut tally = Tally::default();
    for (seed, thread) in Vec::from_iter(read_seeds(36).map(start)) {
        tally.begin_seed(seed);
        checker::check(&thread.join().unwrap(), &mut tally);
    }
    // Chance decides more here, so a rule may apply a third as often.
    tally.conclude(&LEAST, 3 * USUAL_SEEDS);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_seed_repeats_its_history() {
    let [first, second] = [(); 2].map(|()| run(async |net| record_history(&net).await));
    assert!(first == second);
}
