//! Checks the anonymity figures of examples/simulation/README.md and docs/attacks.md. Colluders record the messages that production code
//! sends them.
//!
//! `simulation -- anonymity` measures the same with more samples. Where the code misses a target, the test checks the figure that it does
//! reach and says so.

use std::ops::Range;
use std::time::Duration;

use neblo_protocol::path::odds_of_exposure;
use neblo_sim::anonymity::formulas::{self, Walk};
use neblo_sim::anonymity::*;

const N: u32 = 100;
const P: f64 = 0.7;
const COLLUDERS: [u32; 4] = [5, 10, 20, 28];
/// Mean lifetime of a relay under churn.
const LIFE: Duration = Duration::from_secs(3_600);

fn near(what: &str, found: f64, wanted: f64, within: f64) {
    println!("{what}: {found:.4} ({wanted:.4})");
    assert!((found - wanted).abs() <= within, "{what}: {found:.4}, not {wanted:.4} within {within}");
}

// ---- the peer before the first colluder ------------------------------------------------------------------------------

#[test]
fn on_the_papers_paths_colluders_guess_the_owner_as_crowds_predicts() {
    for found in first_predecessor(1, Setting::paper(N, Ttl::Fixed(255)), &COLLUDERS, (500, 12), false) {
        let c = found.colluders;
        near(&format!("c = {c}"), found.posterior(), formulas::crowds(N, c, P), 0.01);
        let walk = Walk::code(N, c, P, None);
        near(&format!("c = {c}, paths seen"), found.seen_share(), walk.seen_coin_first(), 0.01);
    }
}

/// The relay count tells the first relay that it is the first. No other relay learns anything about the owner.
#[test]
fn the_first_relay_knows_the_owner_and_no_other_suspects_anybody() {
    for found in first_predecessor(2, Setting::hardened(N), &COLLUDERS, (120, 40), true) {
        let c = found.colluders;
        let named = found.certain as f64 / found.paths as f64;
        near(&format!("c = {c}, owners named"), named, odds_of_exposure(c as usize, N as usize - 1), 0.005);
        assert_eq!(found.certain, found.certain_right, "who is named is the owner");
        let walk = Walk::counted(N, c);
        near(&format!("c = {c}, paths seen"), found.seen_share(), walk.seen_mandatory(), 0.01);
        near(&format!("c = {c}, certain of those"), found.certain_share(), walk.certain(), 0.01);
    }
}

/// Without a relay count, the peer before the first colluder is the owner as often as Crowds predicts. Colluders see 1/p times as many
/// paths as in the paper's mechanism.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn without_a_relay_count_colluders_guess_the_owner_as_crowds_predicts() {
    let setting = Setting::hardened(N).with_uncounted(N);
    for found in first_predecessor(2, setting, &COLLUDERS, (120, 40), false) {
        let c = found.colluders;
        near(&format!("c = {c}"), found.posterior(), formulas::crowds(N, c, P), 0.01);
        let walk = Walk::code(N, c, P, None);
        near(&format!("c = {c}, paths seen"), found.seen_share(), walk.seen_mandatory(), 0.01);
    }
}

/// The same with whole nodes, which join, change leaders and lose connections.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn complete_nodes_reveal_as_much_as_their_paths_alone() {
    let (mut seen, mut right, mut members) = (0, 0, 0);
    for seed in 30..54 {
        let found = first_predecessor_of_nodes(seed, 37, 6, 60);
        (seen, right, members) = (seen + found.seen, right + found.right, found.members);
    }
    // A path never turns back. So only a first relay has the owner before it, and later relays are drawn from one member less.
    let [first, later] = [1, 2].map(|left_out| 6.0 / f64::from(members - left_out));
    let wanted = first / (1.0 - (1.0 - first) * (1.0 - later).powi(2));
    near(&format!("{members} members, 6 collude"), right as f64 / seen as f64, wanted, 0.03);
}

#[test]
fn a_ttl_reveals_more_than_a_third_of_the_owners() {
    let fixed = first_predecessor(3, Setting::paper(N, Ttl::Fixed(10)), &[10], (300, 12), true)[0];
    near("certain", fixed.certain_share(), Walk::crowds(N, 10, P, Some(10)).certain(), 0.01);
    near("degree", fixed.degree(), 0.624, 0.01);
    let random = first_predecessor(4, Setting::paper(N, Ttl::Between(7, 13)), &[10], (300, 12), true)[0];
    near("degree, 7 to 13", random.degree(), 0.726, 0.015);
    assert!(random.certain_share() < 0.2 * fixed.certain_share());
    for found in [fixed, random] {
        assert_eq!((found.worst, found.certain_right), (1.0, found.certain), "who is certain is right");
    }
}

/// Peers leave a full TTL unchanged three times out of four. Then no owner is certain, and the highest posterior is about a half.
#[test]
fn a_full_ttl_that_rarely_changes_reveals_nobody() {
    let found = first_predecessor(10, Setting::paper(N, Ttl::Sticky(10, 75)), &[10], (300, 12), true)[0];
    assert_eq!(found.certain, 0);
    near("worst", found.worst, 0.533, 0.01);
    near("degree", found.degree(), 0.731, 0.015);
    near("the owner", found.posterior(), formulas::crowds(N, 10, P), 0.015);
}

// ---- members behind routers -------------------------------------------------------------------------------------------

/// A third of the members are dialable, including all colluders. Holes lead to the others, so the colluders gain nothing.
#[test]
fn colluders_that_can_be_dialled_are_on_no_more_paths() {
    let (n, dialable, c) = (75, 25, 7);
    let share = f64::from(c) / f64::from(n);
    let equal = places(15, Setting::hardened(n).into(), c, (40, 20));
    let found = places(15, Setting::hardened(n).with_relayed(n - dialable), c, (40, 20));
    for (owners, places) in
        [("all can be dialled", equal[0]), ("public owners", found[0]), ("owners at home", found[1])]
    {
        let [first, last, both] = places.shares();
        println!("{owners}: {:.3?}", [first, last, both]);
        near(&format!("{owners}: first relay"), first, share, 0.01);
        near(&format!("{owners}: last relay"), last, share, 0.01);
        near(&format!("{owners}: both"), both, share * share, 0.005);
    }
}

// ---- again and again -------------------------------------------------------------------------------------------------

#[test]
#[ignore = "runs in .ci/long-tests"]
fn the_predecessor_attack_takes_as_many_rounds_as_published() {
    for (attack, wanted) in
        [(Attack::PaperSeesTtl(10), [20.0, 11.0, 5.0]), (Attack::PaperHidden(10), [72.0, 33.0, 13.0])]
    {
        for (c, wanted) in [5, 10, 20].into_iter().zip(wanted) {
            let found = predecessor_attack(5, N, c, attack, (150, 6));
            let median = found.median().map_or(f64::INFINITY, f64::from);
            near(&format!("{attack:?}, c = {c}: rounds"), median, wanted, 1.5 + 0.15 * wanted);
        }
    }
}

/// Owners with a colluding first relay, c / (n - 1) of all, are found in the first round. Later rounds find nobody else.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn behind_a_pinned_first_relay_new_paths_reveal_no_owner() {
    for c in [10, 20] {
        let unpinned = predecessor_attack(6, N, c, Attack::Unpinned, (60, 4));
        assert!(unpinned.found_within(60) > 0.9, "c = {c}: without a pin {:.3} are found", unpinned.found_within(60));
        for attack in [Attack::Rebuilt, Attack::Repaired] {
            // Each round breaks every path. So a rare owner switches to a spare first relay, and more would if this lasted longer.
            let (found, last_behind_pin) = attack_pinned_owners(6, N, c, attack, (40, 4));
            near(&format!("{attack:?}, c = {c}"), found.found_within(40), f64::from(c) / 99.0, 0.04);
            assert_eq!(last_behind_pin, 1, "{attack:?}, c = {c}");
            assert!(found.found_within(40) - found.found_within(1) < 0.01, "{attack:?}, c = {c}");
            assert!(found.wrong as usize * 50 <= found.until.len(), "{} of {} wrong", found.wrong, found.until.len());
        }
    }
}

/// Relays here live for an hour and never return. A pinned first relay protects only as long as it lives. Colluders stay online. In the
/// end an owner therefore pins a colluder.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn under_churn_a_colluder_is_first_relay_after_some_lifetimes() {
    check_exposure(7..8);
}

#[test]
#[ignore = "takes a minute"]
fn under_churn_a_colluder_is_first_relay_after_some_lifetimes_with_all_seeds() {
    check_exposure(7..11);
}

fn check_exposure(seeds: Range<u64>) {
    let mut found = Exposure::default();
    found.extend(seeds.map(|seed| hours_until_exposed(seed, (N, 10, 40), Keeping::Hardened, LIFE, 30.0)));
    println!(
        "hardened: mean {:.1} h, median {:?} h, {:.2} exposed in 30 h",
        found.mean(),
        found.median(),
        found.share()
    );
    assert!((7.0..16.0).contains(&found.mean()), "{:.1} h", found.mean());
    assert_eq!(found.bare, 0);
    // Sooner or later the paper's paths have no relay left, and then nothing breaks them.
    let paper = hours_until_exposed(7, (N, 10, 40), Keeping::Paper, LIFE, 30.0);
    println!("paper: {:.2} exposed, {} of 40 linked with the leader itself", paper.share(), paper.bare);
    assert!(paper.bare >= 20 && paper.share() < 0.4);
}

// ---- what the leader sees --------------------------------------------------------------------------------------------

#[test]
fn hardened_paths_have_relays_and_end_at_their_owner_only_by_chance() {
    let paper = ends(8, Setting::paper(N, Ttl::Fixed(10)), 100);
    near("paper: no relay", paper.bare_share(), 0.3, 0.02);
    near("paper: the last is the owner", paper.last_is_owner_share(), 0.307, 0.02);
    let hardened = ends(9, Setting::hardened(N), 60);
    assert_eq!(hardened.bare, 0);
    // A path may return to its owner.
    near("hardened: the last is the owner", hardened.last_is_owner_share(), 1.0 / f64::from(N), 0.004);
}

#[test]
fn values_spent_tell_the_leader_nothing_about_the_place_of_a_relay() {
    let found = resumes(10, 40, 12);
    println!(
        "{} repairs, correlation {:.3}, guessed {:.3}",
        found.places.len(),
        found.correlation(),
        found.leader_guesses()
    );
    assert!(found.places.len() > 250);
    assert_eq!(found.unknown, 0, "each value is one of those that the owner vouched for");
    assert!(found.correlation().abs() < 0.12, "{:.3}", found.correlation());
    near("the leader guesses the place", found.leader_guesses(), 1.0 / 24.0, 0.03);
    assert_eq!(found.twice, 0, "no value is spent twice");
    // Colluding relays can tell that they are on the same path, and how many relays lie between them. They learn nothing about its owner.
    assert_eq!((found.counted, found.mixed_up), (found.pairs, 0));
}

/// Both paths share one pinned first relay. It becomes the last relay no more often than any other member.
#[test]
fn a_leader_links_publishing_and_searching_only_by_chance() {
    let found = linked_by_last(11, N, 25);
    assert_eq!(found.shared, 0, "no name is on two paths");
    near("linked by the last relay", found.share(), 1.0 / f64::from(N), 0.01);
}

/// A member's paths share their first relay. If it were the last relay too, it would see both ends of a path. Only small subgroups
/// accept that.
#[test]
fn the_last_relay_is_never_the_first() {
    const MEMBERS: u32 = 25;
    let (mut paths, mut same) = (0, 0);
    for seed in 0..40 {
        let mut subgroup = Subgroup::new(seed, Setting::hardened(MEMBERS));
        let owners = subgroup.members();
        owners.iter().for_each(|owner| subgroup.open(*owner));
        subgroup.run(Duration::from_secs(3));
        for owner in owners {
            let path = subgroup.path(owner);
            assert_eq!(path.len(), 5, "{path:?}");
            (paths, same) = (paths + 1, same + u32::from(path[1] == path[3]));
        }
    }
    println!("{same} of {paths} paths");
    assert_eq!((same, paths), (0, 40 * MEMBERS));
}

/// Opening times match publishing with searching paths no better than chance. This holds for old members, also after a change of leader,
/// and for newcomers.
///
/// A member that searches while it joins reveals itself.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn moments_link_publishing_and_searching_only_for_hasty_newcomers() {
    for linked in linking(12, 30, Duration::from_secs(5), 4) {
        println!("{linked:?}");
        assert!(linked.pairs >= 25 && linked.shared_names == 0, "{linked:?}");
        assert!(linked.by_moment * 6 <= linked.pairs && linked.by_chain * 6 <= linked.pairs, "{linked:?}");
    }
    let newcomers = linking_of_newcomers(12, 20, 20, Duration::from_secs(600));
    println!("newcomers {newcomers:?}");
    assert!(newcomers.pairs >= 18 && newcomers.by_moment <= 4, "{newcomers:?}");
    // This shows that the estimators find a match when there is one.
    let hasty = linking_of_hasty(12, 30, Duration::from_secs(5));
    println!("hasty {hasty:?}");
    assert!(hasty.by_moment * 2 >= hasty.pairs, "{hasty:?}");
}

/// Three simultaneous path setups would tell a first relay who their owner is. Owners avoid them unless they need all paths at once.
#[test]
fn a_first_relay_sees_no_three_paths_start_at_once() {
    for found in moments(13, 30, Duration::from_secs(5)) {
        println!("{found:?}");
        assert!(found.owners > 20 && found.named * 10 <= found.owners, "{found:?}");
    }
}

#[test]
fn a_leader_that_publishes_starts_no_path_in_its_subgroup() {
    for seed in 14..17 {
        let found = guest(seed, 18, 6, 0);
        println!("{found:?}");
        assert!(found.published && found.begun_elsewhere > 0, "{found:?}");
        assert_eq!(found.begun_at_home, 0);
    }
}

/// Being a guest reveals nothing about a leader, because all leaders become guests sooner or later.
#[test]
fn hours_later_leaders_are_guests_whether_they_publish_or_not() {
    let found = guest(17, 18, 6, 5);
    println!("{found:?}");
    assert!(found.listed_idle + 1 >= found.leaders && found.leaders > 2, "{found:?}");
}

/// A forged list moves no path. Breaking the path gains the forger no first relay either, because members left off the list still accept
/// paths.
#[test]
fn a_forged_list_gains_no_first_relay() {
    let found = forged_list(18, N, 10);
    println!("{found:?}");
    assert!(found.before * 4 < found.members, "{found:?}");
    assert_eq!([found.left_alone, found.during, found.after], [found.before; 3]);
}

// ---- the ring --------------------------------------------------------------------------------------------------------

#[test]
fn a_forwarder_rarely_guesses_the_sender() {
    for delta in [0.25, 0.5, 1.0] {
        let found = senders(19, (256, 3), delta, 1_500);
        let hops = found.mean_hops();
        near(&format!("delta {delta}: {hops:.2} hops"), found.posterior(), 1.0 / hops, 0.05);
        println!("mean set {:.1}, {:.2} bits, alone {:.3}", found.mean_set(), found.mean_bits(), found.share_to(1));
        assert!(found.mean_bits() > 3.0 && found.share_to(1) < 0.2, "delta {delta}");
    }
}

#[test]
fn colluding_members_learn_only_the_addresses_of_their_neighbours() {
    let n = 512;
    for c in [1, 10, 50] {
        let found = mapped(20, (n, c), 0.5, 4);
        println!("{c} of {n}: {found:?}");
        // A predecessor and eight successors each, minus overlaps.
        let most = 9.0 * f64::from(c) / f64::from(n - c);
        assert!(found.known <= most && found.known > 0.6 * most.min(0.6), "{c}: {}", found.known);
    }
}

// ---- Sybils ----------------------------------------------------------------------------------------------------------

#[test]
fn sybils_that_join_like_others_are_spread_by_chance() {
    assert_eq!(formulas::colluders_borne(75, P), 20);
    let (mut members, mut sybils, mut broken, mut subgroups) = (0, 0, 0, 0);
    for seed in 21..25 {
        let found = joined(seed, (40, 8), 12).expect("all are in subgroups");
        members += found.subgroups.iter().map(|(n, _)| n).sum::<u32>();
        sybils += found.subgroups.iter().map(|(_, c)| c).sum::<u32>();
        broken += found.broken(P);
        subgroups += found.subgroups.len();
    }
    let borne = formulas::colluders_borne(11, P);
    let wanted = formulas::binomial_above(11, 8.0 / 48.0, borne);
    println!("{broken} of {subgroups} subgroups broken ({wanted:.2} by chance)");
    near("Sybils among members", f64::from(sybils) / f64::from(members), 8.0 / 48.0, 0.04);
    near("broken", f64::from(broken) / subgroups as f64, wanted, 0.25);
}
