//! Holds connections to the contract in the docs of `net`.
//!
//! A seed draws a circle, a random `program` for each end of some connections, and `accidents`. The programs record their calls in a
//! `history`. The `checker` reads only that. An `endpoint` is either a connection or the muxer that `net::Transport` gives to a swarm.

mod accidents;
mod checker;
mod endpoint;
mod history;
mod program;

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::{join, join_all};
use neblo_testing::{Member, run_seeds};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use self::history::{History, Recorder, Side};
use self::program::Program;
use super::*;

/// The programs' choice of how long a cut connection lasts. It is longer than any accident.
const RESUME_TIMEOUT: Duration = Duration::from_secs(200);
/// Time after which a call that still waits counts as hanging. It allows for the programs' pauses, and for slow relays.
const HANG_TIMEOUT: Duration = RESUME_TIMEOUT.saturating_add(Duration::from_secs(600));
/// Bytes a second that each relay carries on the slowest lines.
const SLOWEST_RELAYS: u64 = 125_000;

fn choose<T: Copy>(rng: &mut StdRng, options: &[T]) -> T {
    options[rng.random_range(0..options.len())]
}

/// Draws one of these times in milliseconds, and then a time up to it.
fn draw_time(rng: &mut StdRng, longest: &[u64]) -> Duration {
    let longest = choose(rng, longest);
    Duration::from_millis(rng.random_range(0..=longest))
}

async fn start_circle(net: &Testnet, rng: &mut StdRng) -> (Vec<Member>, Recorder) {
    net.set_delay(Duration::from_millis(choose(rng, &[1, 20, 20, 60])));
    let (count, rate) = (rng.random_range(4..=8), choose(rng, &[None, None, Some(500_000), Some(SLOWEST_RELAYS)]));
    let start =
        async move |builder: neblo_testing::neblo_host::Builder| Ok((builder.with_relay_rate(rate).start().await?, ()));
    let mut members = net.start_circle_with(count, start).await;
    // The founder leads, and may so get any role.
    members.rotate_left(rng.random_range(0..count));
    (members, Recorder::new(net.clock(), rate == Some(SLOWEST_RELAYS)))
}

async fn record_history(net: &Testnet) -> History {
    let rng = &mut StdRng::seed_from_u64(net.seed());
    let (mut members, recorder) = start_circle(net, rng).await;
    let (mut programs, mut listeners) = (Vec::new(), Vec::new());
    for connection in 0..rng.random_range(1..=2) {
        let ends = [0, rng.random_range(1..=2)];
        let [server, caller] = ends.map(|member| members[member].handle().clone().with_resume_timeout(RESUME_TIMEOUT));
        let endpoints = if rng.random_ratio(1, 4) {
            endpoint::connect_swarms(&server, &caller, rng).await
        } else {
            listeners.push(server.listen(&format!("service {connection}")).await.unwrap());
            endpoint::connect_directly(listeners.last_mut().unwrap(), &caller).await
        };
        if let Some(listener) = listeners.last().filter(|_| rng.random_ratio(1, 3)) {
            let _cancelled = net.clock().timeout(draw_time(rng, &[50, 1_500]), caller.dial(listener.address())).await;
        }
        for (member, endpoint) in ends.into_iter().zip(endpoints) {
            let program = Program { side: Side { connection, member }, recorder: recorder.clone() };
            programs.push(program.run(endpoint, members[member].host().clone(), StdRng::from_rng(rng)));
        }
    }
    let running = net.clock().timeout(HANG_TIMEOUT, join_all(programs.into_iter().map(tokio::spawn)));
    let (ended, ()) = join(running, accidents::cause(net, &mut members, &recorder, rng)).await;
    // The checker names the calls that hang.
    ended.into_iter().flatten().for_each(Result::unwrap);
    let count_places = |listener: &mut Listener| {
        while let Some(Ok(_unused)) = listener.accept().now_or_never() {}
        listener.count_connections()
    };
    net.wait_until(async || listeners.iter_mut().map(count_places).sum::<usize>() == 0).await;
    recorder.finish()
}

fn check_seeds(seeds: Range<u64>) {
    let (mut failed, mut outcomes) = (BTreeMap::<_, Vec<u64>>::new(), BTreeMap::<_, usize>::new());
    run_seeds(seeds, async |net| {
        let history = record_history(&net).await;
        if std::env::var_os("NEBLO_SEED").is_some() {
            history.calls.iter().for_each(|call| println!("{call:?}"));
            history.accidents.iter().for_each(|accident| println!("{accident:?}"));
        }
        for call in &history.calls {
            *outcomes.entry((call.action, call.outcome)).or_default() += 1;
        }
        for (rule, call) in checker::find_violations(&history) {
            println!("seed {}: {rule}: {call:?}", net.seed());
            failed.entry(rule).or_default().push(net.seed());
        }
    });
    outcomes.iter().for_each(|(outcome, count)| println!("{count:>8} {outcome:?}"));
    assert!(failed.is_empty(), "NEBLO_SEED repeats a seed, and prints its history: {failed:?}");
}

#[test]
fn a_few_seeds_keep_the_contract() {
    check_seeds(1..13);
}

#[test]
#[ignore = "takes many minutes"]
fn many_seeds_keep_the_contract() {
    let read = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"));
    let first = read("NEBLO_FIRST_SEED", 1);
    check_seeds(first..first + read("NEBLO_SEEDS", 2_000));
}

#[test]
fn a_seed_repeats_its_history() {
    let [first, second] = [(); 2].map(|()| run(async |net| record_history(&net).await));
    assert!(first == second);
}
