//! Paths avoid slow relays. This measures what downloads gain, and what a liar gains (design D33).

use std::collections::BTreeMap;

use neblo_protocol::config::Resources;
use neblo_protocol::interface::Purpose;

use super::*;

/// Uploads of usual home lines, in Mbit/s.
const LINES: [u32; 14] = [20, 50, 10, 40, 5, 10, 40, 20, 10, 50, 5, 20, 40, 10];
/// This host has a slow line, but claims the fastest.
const LIAR: u32 = 4;

/// Rounds a speed as a node does, to KiB a second.
pub(crate) fn round(line: u32) -> u32 {
    [427, 854, 1_709, 3_418].into_iter().rfind(|stated| *stated <= line * 122).unwrap()
}

/// Starts a network whose members state the speeds that `claim` gives.
fn start(seed: u64, n: usize, claim: impl Fn(u32) -> Option<u32>) -> Simulation {
    let mut sim = Simulation::new(seed, Conditions::default());
    sim.keep_events(false);
    sim.count_bytes(false);
    for peer in 0..n as u32 {
        let config = Config::default().with_resources(Resources::default().with_bandwidth(claim(peer)));
        let policy = config.path_policy().with_search_anew(None);
        sim.join(config.with_path_policy(policy), &[0][..usize::from(peer > 0)]);
        sim.run(Duration::from_millis(150));
    }
    sim.run(Duration::from_secs(25));
    sim
}

pub(crate) fn list_relays(sim: &Simulation, owner: u32, purpose: Purpose) -> Vec<u32> {
    let (mut relays, mut previous, mut link) = (Vec::new(), owner, sim.node(owner).paths().first_link(purpose));
    while let Some((relay, id)) = link.filter(|(next, _)| !sim.node(*next).subgroups().leads()) {
        relays.push(relay);
        (link, previous) = (sim.node(relay).paths().next_link((previous, id)), relay);
    }
    assert!(link.is_some() && (1..=3).contains(&relays.len()), "{owner} has no path");
    relays
}

fn find_line(peer: u32) -> u32 {
    LINES[peer as usize % LINES.len()]
}

/// Returns the rate of a stream that these nodes send on. A node that is twice on the way sends everything twice.
pub(crate) fn find_rate(senders: &[u32], find_line: impl Fn(u32) -> u32) -> f64 {
    let mut turns = BTreeMap::<u32, f64>::new();
    senders.iter().for_each(|sender| *turns.entry(*sender).or_default() += 1.0);
    turns.into_iter().map(|(sender, turns)| f64::from(find_line(sender)) / turns).fold(f64::MAX, f64::min)
}

/// Returns the median and the lowest tenth of what a download can get of a fast publisher's line.
fn measure_shares(n: usize, states_speeds: bool) -> (f64, f64) {
    let mut shares = Vec::new();
    for seed in seeds(5_200..5_206) {
        let sim = start(seed, n, |peer| states_speeds.then(|| round(find_line(peer))));
        for publisher in (1..n as u32).filter(|peer| find_line(*peer) >= 40) {
            for requester in (1..n as u32).filter(|peer| *peer != publisher) {
                let (down, up) = (
                    list_relays(&sim, publisher, Purpose::Publishing),
                    list_relays(&sim, requester, Purpose::Downloading),
                );
                let mut senders = [vec![publisher], down, up.into_iter().rev().collect()].concat();
                senders.dedup();
                shares.push(find_rate(&senders, find_line) / f64::from(find_line(publisher)));
            }
        }
    }
    shares.sort_by(f64::total_cmp);
    (shares[shares.len() / 2], shares[shares.len() / 10])
}

#[test]
fn downloads_get_twice_as_much_when_members_state_their_speeds() {
    for n in [14, 42] {
        let (blind, knowing) = (measure_shares(n, false), measure_shares(n, true));
        println!("{n} nodes: median and lowest tenth {blind:.2?} without speeds, {knowing:.2?} with them");
        assert!(knowing.0 >= 2.0 * blind.0 && knowing.1 >= 0.2);
    }
}

#[test]
fn a_liar_is_first_relay_no_more_often_than_the_status_says() {
    let claim = |peer| Some(if peer == LIAR { u32::MAX } else { round(find_line(peer)) });
    for states_speeds in [false, true] {
        let (mut his, mut stated, mut all) = ([0.0; 3], 0.0, 0.0);
        for seed in all_seeds(5_300..5_340) {
            let sim = start(seed, LINES.len(), |peer| claim(peer).filter(|_| states_speeds));
            for owner in (1..LINES.len() as u32).filter(|owner| *owner != LIAR) {
                let relays = list_relays(&sim, owner, Purpose::Publishing);
                let relays = [relays[0], relays[1], relays[relays.len() - 1]];
                his.iter_mut().zip(relays).for_each(|(count, relay)| *count += f64::from(relay == LIAR));
                stated += sim.node(owner).status().odds_of_exposure(1);
                all += 1.0;
            }
        }
        let (his, stated) = (his.map(|count| count / all), stated / all);
        println!(
            "speeds {states_speeds}: the liar is first, middle and last relay of {his:.2?}; the status says {stated:.2}"
        );
        assert!(his[0] < stated + 0.04 && stated < 2.01 / 12.0);
    }
}

#[test]
fn nobody_is_left_out_among_equal_lines_or_few_people() {
    let equal = start(seeds(5_400..5_401).start, 14, |_| Some(854));
    assert_eq!(equal.node(1).status().carriers, 12);
    let few = start(seeds(5_401..5_402).start, 8, |peer| Some(round(find_line(peer))));
    assert_eq!(few.node(1).status().carriers, 6);
}
