//! Holds topics to their contract, which is in the docs of `neblo_behaviour::topic`.
//!
//! `weeks` plays a seeded story, `world` carries it out and writes down what programs see, and `checker` reads only that.

mod checker;
mod weeks;
mod world;

use std::ops::Range;

fn check_seeds(seeds: Range<u64>) {
    let (mut failed, mut calls) = (Vec::new(), std::collections::BTreeMap::new());
    for seed in seeds {
        let history = weeks::play(seed);
        for call in history.notes.iter().flat_map(|note| note.calls.iter().chain(&note.withdrawals)) {
            *calls.entry(format!("{:?}", call.result.as_ref().map(drop))).or_insert(0) += 1;
        }
        let faults = checker::find_faults(&history);
        faults.iter().for_each(|(kind, example)| println!("NEBLO_FIRST_SEED={seed}: {kind}: {example}"));
        failed.extend((!faults.is_empty()).then_some(seed));
    }
    println!("calls: {calls:?}");
    assert!(failed.is_empty(), "these seeds break the contract: {failed:?}");
}

#[test]
fn a_few_seeds_keep_the_contract() {
    check_seeds(crate::all_seeds(0..4));
}

#[test]
#[ignore = "takes minutes: cargo test -p neblo-sim --test sim topic_contract::many -- --ignored --nocapture"]
fn many_seeds_keep_the_contract() {
    let read = |name, default| std::env::var(name).map_or(default, |value: String| value.parse().unwrap());
    let first = read("NEBLO_FIRST_SEED", 0);
    check_seeds(first..first + read("NEBLO_SEEDS", 500));
}
