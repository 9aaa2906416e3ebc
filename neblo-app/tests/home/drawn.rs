//! Draws whole circles from kinds of home, computer and overnight change, and plays them with real nodes.
//!
//! `draw` turns a seed into a circle, and `world` builds it in the lab. `ways` finds the ways in with plain sockets.
//! `play` checks that the nodes use them, or name the cause from `causes`. `disclosure` checks which addresses they tell.

mod causes;
mod disclosure;
mod draw;
mod play;
mod requests;
mod ways;
mod world;

use std::thread;

use self::draw::Draw;
use self::play::Record;
use crate::harness::enforce_time_limits;
use crate::nodes::do_at_once;

const COMMAND: &str = "cargo test -p neblo-app --test home drawn::many -- --ignored --nocapture";

/// The seeds of the usual run. One has UPnP and a new address at home, the other DynDNS and NAT64. Both have a VPN user.
const USUAL_SEEDS: [u64; 2] = [1, 5];
/// The seeds of the long run. Fewer say little about the share of circles with a way in.
const SEEDS: u64 = 60;
/// Circles at once. Most of the time, their nodes wait for timers.
const THREADS: u64 = 5;

pub(crate) fn two_circles_form_and_stay_together() {
    play_seeds(&USUAL_SEEDS, USUAL_SEEDS.len());
}

pub(crate) fn odd_vpns_hide_their_homes() {
    let mut record = Record::default();
    play::play(&Draw::with_odd_vpns(), &mut record);
    assert!(record.has_way_in);
}

pub(crate) fn many_circles_form_and_stay_together() {
    enforce_time_limits();
    let first = read_number("NEBLO_FIRST_SEED", 1);
    let count = read_number("NEBLO_SEEDS", SEEDS);
    let threads = read_number("NEBLO_THREADS", THREADS);
    let seeds: Vec<_> = (first..first + count).collect();
    let with_way_in = play_seeds(&seeds, threads as usize);
    assert!(count < SEEDS || 3 * with_way_in >= 2 * seeds.len(), "fewer than two thirds had a way in");
}

fn read_number(variable: &str, default: u64) -> u64 {
    let Ok(text) = std::env::var(variable) else { return default };
    text.parse().unwrap_or_else(|error| panic!("{variable}: {error}"))
}

/// Plays all seeds, also after a failure. Returns how many had a way in.
fn play_seeds(seeds: &[u64], threads: usize) -> usize {
    let results = do_at_once(threads, seeds, |seed| play_seed(*seed));
    let with_way_in = results.iter().filter(|record| record.has_way_in).count();
    let failed: Vec<_> = results.iter().filter(|record| record.has_failed).map(|record| record.seed).collect();
    println!("{with_way_in} of {} circles had a way in for everybody; {} failed", seeds.len(), failed.len());
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    with_way_in
}

fn play_seed(seed: u64) -> Record {
    let draw = Draw::from_seed(seed);
    let mut record = Record { seed, ..Record::default() };
    let result = thread::scope(|scope| {
        let thread = thread::Builder::new().name(format!("seed {seed}"));
        thread.spawn_scoped(scope, || play::play(&draw, &mut record)).expect("a thread").join()
    });
    record.has_failed = result.is_err();
    let events = record.events.join(", ");
    match result {
        Ok(()) => println!("seed {seed} ok: {draw} | {events}"),
        Err(panic) => {
            let reason = panic.downcast_ref::<String>().map_or("see above", String::as_str);
            let repeat = format!("NEBLO_FIRST_SEED={seed} NEBLO_SEEDS=1 {COMMAND}");
            println!("seed {seed} FAILED: {draw} | {events} | {reason}\n  to repeat it: {repeat}");
        }
    }
    record
}
