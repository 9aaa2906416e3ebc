//! Hostile owners of registry addresses. They lie about a subgroup's leader, and may choose their ring address for that.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::liars::{Liars, Lie};
use super::*;
use crate::messaging::{find_owner, start_ring};
use neblo_protocol::interface::Command;
use neblo_protocol::messaging::{MessagingMessage, placement};
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{LeaderRow, RegistryRequest, Rows, Statement, SubgroupMessage};
use neblo_protocol::{AddrRange, OverlayAddr};
use neblo_protocol::{Blob, List};
use neblo_sim::StandInKeys;

/// The registry's port.
const REGISTRY: u16 = 1;

/// Builds a false entry that claims the longest leadership.
fn own_row(liar: u32, subgroup: OverlayAddr, expires: u64) -> Vec<u8> {
    let keys = StandInKeys::new(liar);
    let statement = Statement::of(&keys, &contact(liar), [0; 32], subgroup, expires, false);
    let row =
        LeaderRow { statement: statement.into(), term: 40, size: 3, full: 75, signature: Blob::default() }.sign(&keys);
    Rows { rows: List::new(vec![row]).unwrap(), same: false }.to_bytes()
}

/// Observations while peers join through the registry.
#[derive(Default)]
struct Seen {
    ranges: BTreeMap<u32, AddrRange>,
    subgroups: BTreeSet<OverlayAddr>,
    /// The true leaders of each subgroup.
    leaders: BTreeSet<(OverlayAddr, u32)>,
    /// The peer that is joining now.
    newcomer: u32,
    liars: BTreeSet<u32>,
    /// Newcomers that asked the registry for a subgroup's leader: the subgroup, and whether they have since asked somebody for admission.
    finding: BTreeMap<u32, (OverlayAddr, bool)>,
    misled: u32,
    led_right: u32,
}

/// Lets newcomers ask the registry for leaders while some owners lie. `lies` gets whether the owner is a liar, and the copy's number.
///
/// Returns the share of newcomers that first asked a false leader for admission, and their total number.
fn joiners(
    seeds: std::ops::Range<u64>,
    takes: Duration,
    liars: impl Fn(&Simulation) -> BTreeSet<u32>,
    lies: impl Fn(bool, u8) -> bool + Copy + 'static,
) -> (f64, u32) {
    let (mut misled, mut all) = (0, 0);
    for seed in seeds {
        let mut sim = start_ready_network(seed, 24, 8);
        let seen = Rc::new(RefCell::new(Seen::default()));
        seen.borrow_mut().liars = liars(&sim);
        let at = seen.clone();
        let expires = sim.unix() + 24 * 3_600;
        let lying = Liars::who(&mut sim, takes, move |to, request| {
            let seen = at.borrow();
            let place = placement(request.to, request.copy);
            let owns = seen.ranges.get(&to).is_some_and(|range| range.contains(place));
            let lies = request.port == REGISTRY
                && owns
                && seen.subgroups.contains(&request.to)
                && lies(seen.liars.contains(&to), request.copy);
            let finds = matches!(RegistryRequest::<u32>::from_bytes(&request.payload), Ok(RegistryRequest::Find(_)));
            (lies && finds).then(|| Lie::Say(own_row(to, request.to, expires)))
        });
        let at = seen.clone();
        sim.watch_frames(move |sent| {
            let mut seen = at.borrow_mut();
            match sent.frame {
                Frame::Messaging(MessagingMessage::Request(request))
                    if request.port == REGISTRY
                        && sent.from == seen.newcomer
                        && seen.subgroups.contains(&request.to) =>
                {
                    seen.finding.entry(sent.from).or_insert((request.to, false));
                }
                Frame::Subgroup(SubgroupMessage::Join(join))
                    if seen.finding.get(&sent.from) == Some(&(join.statement.subgroup, false)) =>
                {
                    // Only the first request counts, since an admitted newcomer asks nobody else.
                    let subgroup = join.statement.subgroup;
                    seen.finding.insert(sent.from, (subgroup, true));
                    let owns = |peer: &u32| {
                        let range = seen.ranges.get(peer);
                        range.is_some_and(|range| (0..3).any(|copy| range.contains(placement(subgroup, copy))))
                    };
                    // A leader that owns a copy of its own entry has no reason to lie.
                    let honest = seen.leaders.iter().any(|(led, leader)| *led == subgroup && owns(leader));
                    let right = seen.leaders.contains(&(subgroup, sent.to));
                    seen.misled += u32::from(!right && !honest);
                    seen.led_right += u32::from(right && !honest);
                }
                _ => {}
            }
        });
        for nth in 24..36 {
            {
                let mut seen = seen.borrow_mut();
                let living = sim.living();
                let range = |peer: u32| Some((peer, sim.node(peer).ring().range()?.0));
                seen.ranges = living.iter().filter_map(|peer| range(*peer)).collect();
                let home = |peer: &u32| Some(sim.node(*peer).subgroups().home()?.subgroup());
                seen.newcomer = nth;
                let leads = |peer: u32| Some((sim.node(peer).subgroups().home()?.subgroup(), peer));
                seen.leaders = leaders(&sim).into_iter().filter_map(leads).collect();
                seen.subgroups = living.iter().filter_map(home).collect();
            }
            assert_eq!(sim.join(Config::default().with_subgroup_size(8), &[0]), nth);
            lying.run(&mut sim, Duration::from_secs(3));
        }
        misled += seen.borrow().misled;
        all += seen.borrow().misled + seen.borrow().led_right;
    }
    (f64::from(misled) / f64::from(all.max(1)), all)
}

/// Newcomers trust the leader that the owners of two of three copies name, without waiting for the third. A liar, however fast, misleads
/// them only if it owns two copies.
#[test]
fn owners_that_lie_about_a_subgroup_need_two_of_three_copies() {
    for f in [0.1, 0.25] {
        let members = move |sim: &Simulation| -> BTreeSet<u32> {
            let mut members = members(sim);
            let count = (sim.living().len() as f64 * f).round() as usize;
            let start = members.len() / 3;
            members.rotate_left(start);
            members.into_iter().take(count).collect()
        };
        let (alike, asked) = joiners(seeds(850..854), Duration::from_millis(65), members, |liar, _| liar);
        let (quick, also) = joiners(seeds(850..854), Duration::ZERO, members, |liar, _| liar);
        let bound = f * f * (3.0 - 2.0 * f);
        println!(
            "{f} of the members lie as owners: {alike:.2} of {asked} finds misled by liars as quick as others, {quick:.2} of \
             {also} by quicker ones (two of three copies {bound:.3})"
        );
        assert!(alike <= bound + 0.1 && quick <= bound + 0.1, "{alike} {quick} {bound}");
    }
}

/// A peer that chooses its address can own the copies that it wants.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_peer_that_chooses_its_address_can_name_a_false_leader() {
    for copies in 0..=3u8 {
        // A peer has chosen its address to own each of the first copies.
        let nobody = |_: &Simulation| BTreeSet::new();
        let chosen = move |_, copy| copy < copies;
        // Cases between always and never need more runs.
        let runs = if copies == 1 || copies == 2 { 860..884 } else { 860..864 };
        let (alike, asked) = joiners(seeds(runs.clone()), Duration::from_millis(65), nobody, chosen);
        println!("{copies} of 3 copies owned by choice: {alike:.2} of {asked} finds misled");
        if copies == 1 {
            // One seed can mislead several newcomers, so a part of the seeds would not show the rate.
            let (quick, asked) = joiners(all_seeds(runs), Duration::ZERO, nobody, chosen);
            println!("1 of 3, and its answer takes no time: {quick:.2} of {asked} finds misled");
            assert!(quick <= 0.1, "{quick}");
        }
        assert!(if copies < 2 { alike <= 0.1 } else { alike >= 0.6 }, "{alike}");
        assert!(copies > 0 || alike == 0.0, "{alike}");
    }
}

/// A peer that keeps drawing random addresses needs about as many joins as there are members. If it could choose, one would be enough.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn owning_a_chosen_address_takes_about_as_many_joins_as_members() {
    let n = 24;
    let mut all = Vec::new();
    for seed in seeds(865..885) {
        let mut sim = start_ring(seed, n, Config::default());
        let target = OverlayAddr::hash(&[b"some subgroup", &seed.to_le_bytes()]);
        for copy in 0..3u8 {
            let place = placement(target, copy);
            let settler = sim.join(Config::default().with_subgroups(false), &[0]);
            let mut draws = 0u32;
            loop {
                draws += 1;
                let in_ring = |sim: &Simulation| sim.node(settler).address().is_some();
                assert!(sim.run_until(Duration::from_secs(20), in_ring), "seed {seed}");
                sim.run(Duration::from_secs(1));
                if find_owner(&sim, place) == settler {
                    break;
                }
                sim.command(settler, |token| Command::Leave { token });
                sim.run(Duration::from_secs(2));
                sim.command(settler, |token| Command::Subscribe { token, known: vec![contact(0)] });
            }
            all.push(draws);
        }
    }
    all.sort_unstable();
    let median = all[all.len() / 2];
    println!("a chosen address among {n} members: {median} joins in the median of {}, {all:?}", all.len());
    assert!(median < 3 * n as u32, "{all:?}");
}
