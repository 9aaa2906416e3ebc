//! Tests what happens to a leader's table when the leader changes: handover, copies and partitions (paths paper §4; design D9).

use super::*;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::directory::DirectoryMessage;
use neblo_protocol::interface::{Answer, Command};
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;
use neblo_protocol::subgroup::{DEPOSED_WITHIN, Lead, MemberList, Statement, SubgroupMessage};
use neblo_sim::StandInKeys;

fn home(sim: &Simulation, peer: u32) -> OverlayAddr {
    sim.node(peer).subgroups().home().unwrap().subgroup()
}

pub(crate) fn list(sim: &Simulation, peer: u32) -> MemberList<u32> {
    sim.node(peer).subgroups().home().unwrap().list.clone()
}

/// Picks a member that is not the next candidate, and a member of another subgroup. The next leader would publish elsewhere (design D12).
fn pick_lasting_pair(sim: &Simulation) -> (u32, u32) {
    let (first, _) = pick_strangers(sim);
    let publisher = list(sim, first).members.iter().skip(1).filter(|member| !member.guest).nth(3).unwrap().contact.peer;
    let requester = *members(sim).iter().find(|peer| home(sim, **peer) != home(sim, publisher)).unwrap();
    (publisher, requester)
}

fn leader_of(sim: &Simulation, subgroup: OverlayAddr) -> Option<u32> {
    leaders(sim).into_iter().find(|leader| home(sim, *leader) == subgroup)
}

/// All members that do not lead.
pub(crate) fn members(sim: &Simulation) -> Vec<u32> {
    let is_member = |peer: &u32| !sim.node(*peer).subgroups().leads() && sim.node(*peer).subgroups().home().is_some();
    sim.living().into_iter().filter(is_member).collect()
}

/// Lets every member announce something, and waits until each leader's candidates have copies of its rows.
///
/// Members with too few others to hide among are refused and left out.
pub(crate) fn all_announce(sim: &mut Simulation) -> Vec<(u32, Vec<u8>)> {
    let mut announced = Vec::new();
    for peer in members(sim) {
        let payload = format!("picture {peer}.").into_bytes();
        announce(sim, peer, &payload);
        announced.push((peer, payload));
    }
    sim.run(Duration::from_secs(4));
    let all = announced.len();
    announced.retain(|(peer, _)| sim.node(*peer).status().publications > 0);
    assert!(announced.len() * 2 > all, "{} of {all} announced", announced.len());
    announced
}

/// Searches until everything is found, and returns how long it took.
fn all_found(sim: &mut Simulation, requester: u32, what: &[(u32, Vec<u8>)], within: Duration) -> Duration {
    let began = sim.now();
    loop {
        let (hits, ..) = look_up(sim, requester, b"picture");
        let lost = what.iter().filter(|(_, payload)| !hits.iter().any(|hit| *hit.payload == payload[..])).count();
        let took = sim.now().since(began);
        if lost == 0 {
            return took;
        }
        if took >= within {
            for (peer, payload) in
                what.iter().filter(|(_, payload)| !hits.iter().any(|hit| *hit.payload == payload[..]))
            {
                let (node, home) = (sim.node(*peer), sim.node(*peer).subgroups().home());
                let leader = home.and_then(|home| Some(home.leader()?.contact.peer));
                let rows =
                    leader.map(|leader| (sim.node(leader).subgroups().leads(), sim.node(leader).directory().rows()));
                println!("{peer} {payload:?}: {leader:?} {rows:?} {:?}", node.status());
            }
        }
        assert!(took < within, "{lost} of {} lost for {took:?}", what.len());
        sim.run(Duration::from_millis(200));
    }
}

#[test]
fn the_table_is_copied_to_the_next_two_candidates_in_pieces_of_at_most_64_kib() {
    for seed in seeds(400..403) {
        let mut sim = start_ready_network(seed, 24, 8);
        let largest = std::rc::Rc::new(std::cell::Cell::new(0));
        let seen = largest.clone();
        sim.watch_frames(move |sent| {
            if matches!(sent.frame, Frame::Directory(_)) {
                seen.set(seen.get().max(sent.frame.to_bytes().len()));
            }
        });
        let (publisher, _) = pick_strangers(&sim);
        for nth in 0..40u8 {
            let mut payload = vec![nth; 7_000];
            payload[1] = publisher as u8;
            announce(&mut sim, publisher, &payload);
        }
        let other = members(&sim)[1];
        let withdrawn = announce(&mut sim, other, b"small");
        sim.run(Duration::from_secs(8));
        let all = list(&sim, publisher);
        let leader = all.leader().unwrap().contact.peer;
        let rows = sim.node(leader).directory().rows();
        assert!(rows >= 40, "seed {seed}: {rows}");
        for candidate in all.members.iter().skip(1).take(2) {
            let copied = sim.node(candidate.contact.peer).directory().copied_rows();
            assert_eq!(copied, rows, "seed {seed}");
        }
        // Withdrawn rows disappear from the copies too.
        let Answer::Announced(publication) = sim.answers(other, withdrawn)[0] else { panic!() };
        sim.command(other, |token| Command::Withdraw { token, publication });
        sim.run(Duration::from_secs(2));
        let at = list(&sim, other);
        let rows = sim.node(at.leader().unwrap().contact.peer).directory().rows();
        for candidate in at.members.iter().skip(1).take(2) {
            assert_eq!(sim.node(candidate.contact.peer).directory().copied_rows(), rows, "seed {seed}");
        }
        assert!((40_000..=64 * 1024).contains(&largest.get()), "{} bytes", largest.get());
    }
}

#[test]
fn a_copy_survives_lost_frames() {
    for seed in seeds(405..408) {
        let mut sim = start_ready_network(seed, 12, 8);
        let conditions = Conditions { loss: 0.1, ..Conditions::default() };
        sim.set_conditions(conditions);
        all_announce(&mut sim);
        sim.run(Duration::from_secs(5));
        sim.set_conditions(Conditions::default());
        sim.run(Duration::from_secs(20));
        for leader in leaders(&sim) {
            let rows = sim.node(leader).directory().rows();
            for candidate in list(&sim, leader).members.iter().skip(1).filter(|member| !member.guest).take(2) {
                assert_eq!(sim.node(candidate.contact.peer).directory().copied_rows(), rows, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_leader_that_leaves_hands_over_its_table() {
    for seed in seeds(410..416) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let (publisher, requester) = pick_lasting_pair(&sim);
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        let subgroup = home(&sim, publisher);
        let old = leader_of(&sim, subgroup).unwrap();
        let own = format!("picture {publisher}.").into_bytes();
        let hit = hits.into_iter().find(|hit| *hit.payload == own).unwrap();
        let rows = sim.node(old).directory().rows();
        let expected = list(&sim, old).members[1].contact.peer;
        let token = sim.command(old, |token| Command::Leave { token });
        let led = |sim: &Simulation| leader_of(sim, subgroup).is_some_and(|leader| leader != old);
        assert!(sim.run_until(Duration::from_secs(3), led), "seed {seed}");
        let new = leader_of(&sim, subgroup).unwrap();
        assert_eq!(new, expected, "seed {seed}: the first candidate");
        assert_eq!(sim.node(new).directory().rows(), rows, "seed {seed}: all rows at once");
        assert!(
            sim.run_until(Duration::from_secs(6), |sim| matches!(sim.answers(old, token), [Answer::Ok])),
            "seed {seed}"
        );
        sim.kill(old);
        let living: Vec<_> = announced.into_iter().filter(|(peer, _)| *peer != old).collect();
        let took = all_found(&mut sim, requester, &living, Duration::from_secs(4));
        let again = connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(8));
        println!("seed {seed}: all found after {took:?}, connected after {again:?}");
        assert!(sim.run_until(Duration::from_secs(5), all_in_subgroups), "seed {seed}");
    }
}

/// A candidate starts to lead with a list of its own. Its leader is alive and has not asked it to.
#[test]
fn no_member_follows_another_leader_while_its_own_lives() {
    for seed in seeds(420..424) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let old = leaders(&sim)[0];
        let before = list(&sim, old);
        let others: Vec<_> = before.members.iter().skip(1).map(|member| member.contact.peer).collect();
        let usurper = others[0];
        let requester = *members(&sim).iter().find(|peer| home(&sim, **peer) != before.subgroup).unwrap();
        let follows = |sim: &Simulation, leader: u32| {
            // A candidate that has stepped down may still be rejoining.
            let led_by = |peer: u32| sim.node(peer).subgroups().home()?.leader().map(|it| it.contact.peer);
            let follow = |peer: &&u32| led_by(**peer) == Some(leader);
            others.iter().filter(follow).count()
        };
        // The candidate runs normal code: it believes that it was told to lead, informs members and registry, and has the copy of the
        // table.
        let lead = Lead { subgroup: before.subgroup, term: before.term, leaving: false };
        sim.inject(old, usurper, Frame::Subgroup(SubgroupMessage::Lead(lead)));
        assert!(sim.node(usurper).subgroups().leads(), "seed {seed}");
        for _ in 0..100 {
            sim.run(Duration::from_millis(100));
            assert!(sim.node(old).subgroups().leads(), "seed {seed}: deposed at {:?}", sim.now());
            assert!(follows(&sim, usurper) <= 1, "seed {seed}: it has followers at {:?}", sim.now());
            // It may have one row, from a guest that lost it as a relay.
            assert!(sim.node(usurper).directory().rows() <= 1, "seed {seed}: it reads the table");
        }
        // An honest candidate, which a partition had separated from the leader, returns.
        assert!(
            sim.run_until(Duration::from_secs(30), |sim| all_in_subgroups(sim) && follows(sim, old) == others.len())
        );
        assert!(list(&sim, old).term > before.term, "seed {seed}");
        all_found(&mut sim, requester, &announced, Duration::from_secs(10));
    }
}

#[test]
fn a_hit_still_works_after_its_leader_died() {
    for seed in seeds(430..438) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let (publisher, requester) = pick_lasting_pair(&sim);
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        let subgroup = home(&sim, publisher);
        let hit = hits.into_iter().find(|hit| *hit.payload == format!("picture {publisher}.").into_bytes()).unwrap();
        let dead = leader_of(&sim, subgroup).unwrap();
        sim.kill(dead);
        // Wait longer than the new leader needs to prepare, without any lookup.
        let took = connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(10));
        let found = all_found(&mut sim, requester, &announced, Duration::from_secs(15));
        println!("seed {seed}: connected after {took:?}, all found {found:?} later");
        // The registration number is unchanged.
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        assert!(hits.iter().any(|again| again.registration == hit.registration), "seed {seed}");
    }
}

#[test]
fn a_registration_outlives_the_leader_and_its_first_candidate() {
    for seed in seeds(440..444) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let (publisher, requester) = pick_lasting_pair(&sim);
        let gone: Vec<_> = list(&sim, publisher).members.iter().take(2).map(|member| member.contact.peer).collect();
        gone.iter().for_each(|peer| sim.kill(*peer));
        let living: Vec<_> = announced.into_iter().filter(|(peer, _)| !gone.contains(peer)).collect();
        if gone.contains(&requester) {
            continue;
        }
        all_found(&mut sim, requester, &living, Duration::from_secs(20));
    }
}

/// The key keepers answer late, and no publisher announces again meanwhile. A lookup must wait for the key.
#[test]
fn a_search_waits_until_the_next_leader_can_read_its_copy() {
    for seed in seeds(460..464) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let (publisher, requester) = pick_lasting_pair(&sim);
        let subgroup = home(&sim, publisher);
        let leader = leader_of(&sim, subgroup).unwrap();
        let members: Vec<_> = list(&sim, publisher).members.iter().map(|member| member.contact.peer).collect();
        let (until, among) = (sim.now() + Duration::from_secs(2), members.clone());
        sim.filter_frames(move |sent| {
            let key = matches!(sent.frame, Frame::Directory(DirectoryMessage::TableKey(_)));
            let up = matches!(sent.frame, Frame::Path(PathMessage::Up(_))) && among.contains(&sent.from);
            sent.at >= until || !(key || up)
        });
        sim.kill(leader);
        let leads = |sim: &Simulation| leader_of(sim, subgroup).is_some_and(|next| next != leader);
        assert!(sim.run_until(Duration::from_secs(2), leads), "seed {seed}");
        // Wait until the requester's leader knows the new one.
        sim.run(Duration::from_millis(500));
        assert!(sim.now() < until, "seed {seed}");
        let (hits, answered, asked) = look_up(&mut sim, requester, b"picture");
        let next = leader_of(&sim, subgroup).unwrap();
        let there = |peer: &u32| members.contains(peer) && *peer != leader && *peer != next;
        for (peer, payload) in announced.iter().filter(|(peer, _)| there(peer)) {
            let found = hits.iter().any(|hit| *hit.payload == payload[..]);
            assert!(found, "seed {seed}: {peer}'s is not among {} hits, {answered} of {asked} answered", hits.len());
        }
    }
}

#[test]
fn the_next_leader_soon_drops_publications_of_a_dead_member() {
    for seed in seeds(445..448) {
        let mut sim = start_ready_network(seed, 24, 8);
        let announced = all_announce(&mut sim);
        let (publisher, requester) = pick_lasting_pair(&sim);
        let leader = leader_of(&sim, home(&sim, publisher)).unwrap();
        sim.kill(publisher);
        sim.kill(leader);
        let living: Vec<_> = announced.into_iter().filter(|(peer, _)| *peer != publisher).collect();
        // Relays take up to 68 s to report a broken path, and leaders wait another 20 s for its repair. So leaders stop naming the
        // publisher about 88 s after its death.
        let began = sim.now();
        sim.run(Duration::from_secs(83));
        while sim.now().since(began) < Duration::from_secs(93) {
            let (hits, ..) = look_up(&mut sim, requester, b"picture");
            let dead = hits.iter().any(|hit| *hit.payload == format!("picture {publisher}.").into_bytes());
            assert!(!dead, "seed {seed}");
            // A path allows a few lookups a second.
            sim.run(Duration::from_millis(200));
        }
        all_found(&mut sim, requester, &living, Duration::from_secs(10));
    }
}

// ---- a leader with two lists -----------------------------------------------------------------------------------------

/// A list with this version and these members, signed by the leader.
fn signed(leader: u32, old: &MemberList<u32>, version: u64, keep: impl Fn(u32) -> bool) -> MemberList<u32> {
    let mut list = old.clone();
    let kept: Vec<_> = old.members.iter().filter(|member| keep(member.contact.peer)).cloned().collect();
    list.members = neblo_protocol::List::chop(kept);
    list.version = version;
    list.sign(&StandInKeys::new(leader))
}

#[test]
fn a_leader_that_signs_two_lists_is_soon_deposed() {
    for seed in seeds(450..458) {
        let mut sim = start_ready_network(seed, 24, 10);
        sim.run(Duration::from_secs(5));
        let leader = leaders(&sim).into_iter().max_by_key(|leader| list(&sim, *leader).members.len()).unwrap();
        let (subgroup, old) = (home(&sim, leader), list(&sim, leader));
        let others: Vec<_> = old.members.iter().skip(1).map(|member| member.contact.peer).collect();
        // Half of the members, or a single one, get a list that lacks one member.
        let hidden = others[1];
        let few = if seed % 2 == 0 { 1 } else { others.len() / 2 };
        let misled: Vec<_> = others.iter().rev().take(few).copied().collect();
        let version = old.version + 3;
        for member in &others {
            let list = signed(leader, &old, version, |peer| peer != hidden || !misled.contains(member));
            sim.inject(leader, *member, Frame::Subgroup(SubgroupMessage::Members(list)));
        }
        let began = sim.now();
        let deposed = |sim: &Simulation| {
            others.iter().all(|member| {
                let there = sim.node(*member).subgroups().home();
                there.is_some_and(|home| home.leader().is_some_and(|other| other.contact.peer != leader))
            })
        };
        assert!(sim.run_until(DEPOSED_WITHIN, deposed), "seed {seed}");
        println!("seed {seed}: deposed after {:?}", sim.now().since(began));
        assert!(sim.run_until(Duration::from_secs(40), all_in_subgroups), "seed {seed}");
        for peer in sim.living() {
            let list = list(&sim, peer);
            assert!(list.subgroup != subgroup || list.member(leader).is_none(), "seed {seed}: it is back at {peer}");
        }
        assert_ne!(home(&sim, leader), subgroup, "seed {seed}");
    }
}

/// Otherwise the leader would see which paths restart.
#[test]
fn another_key_for_one_member_breaks_no_path() {
    for seed in seeds(1_530..1_533) {
        let mut sim = start_ready_network(seed, 16, 8);
        let (member, _) = pick_strangers(&sim);
        let old = list(&sim, member);
        let leader = old.members[0].clone();
        let keys = StandInKeys::new(leader.contact.peer);
        let other = Statement::of(&keys, &leader.contact, [9; 32], old.subgroup, leader.expires, false);
        let mut members: Vec<_> = old.members.iter().cloned().collect();
        members[0] = other.into();
        let members = neblo_protocol::List::chop(members);
        let list = MemberList { members, version: old.version + 1, signature: Default::default(), ..old }.sign(&keys);
        let before = sim.node(member).paths().ready();
        let opened = std::rc::Rc::<std::cell::Cell<u32>>::default();
        let seen = opened.clone();
        sim.watch_frames(move |sent| {
            let opens = matches!(sent.frame, Frame::Path(PathMessage::Open(_))) && sent.from == member;
            seen.set(seen.get() + u32::from(opens));
        });
        sim.inject(leader.contact.peer, member, Frame::Subgroup(SubgroupMessage::Members(list.clone())));
        sim.run(Duration::from_secs(4));
        assert_eq!(super::leaders::list(&sim, member).version, list.version, "seed {seed}: it did not take the list");
        assert_eq!((sim.node(member).paths().ready(), opened.get()), (before, 0), "seed {seed}");
    }
}

#[test]
fn a_forged_proof_deposes_nobody() {
    let mut sim = start_ready_network(460, 24, 8);
    let leader = leaders(&sim)[0];
    let old = list(&sim, leader);
    let others: Vec<_> = old.members.iter().skip(1).map(|member| member.contact.peer).collect();
    // The first proof is signed by a member instead of the leader. The others contain lists of different versions or the same list.
    let first = signed(leader, &old, old.version, |_| true).list_root();
    let forged = signed(others[0], &old, old.version, |peer| peer != others[1]).list_root();
    let later = signed(leader, &old, old.version + 1, |peer| peer != others[1]).list_root();
    for second in [forged, later, first.clone()] {
        let proof = neblo_protocol::subgroup::EquivocationProof { first: first.clone(), second };
        for member in &others {
            sim.inject(others[0], *member, Frame::Subgroup(SubgroupMessage::EquivocationProof(proof.clone())));
        }
    }
    sim.run(Duration::from_secs(20));
    assert!(all_in_subgroups(&sim) && sim.node(leader).subgroups().leads());
}

/// The next leader must use a higher term and version. After the largest number, there would be none.
#[test]
fn members_refuse_a_list_that_leaves_no_number_for_the_next() {
    let mut sim = start_ready_network(461, 24, 8);
    let leader = leaders(&sim)[0];
    let old = list(&sim, leader);
    let others: Vec<_> = old.members.iter().skip(1).map(|member| member.contact.peer).collect();
    let (end, step) = (u64::MAX, 1 << 20);
    let told = |sim: &mut Simulation, (term, version): (u64, u64)| {
        let list = MemberList { term, version, signature: Default::default(), ..old.clone() };
        let list = list.sign(&StandInKeys::new(leader));
        for member in &others {
            sim.inject(leader, *member, Frame::Subgroup(SubgroupMessage::Members(list.clone())));
        }
    };
    for (term, version) in [(end, old.version), (old.term, end), (end, end), (old.term + step + 1, old.version + 1)] {
        told(&mut sim, (term, version));
        for member in &others {
            let there = list(&sim, *member);
            assert_eq!((there.term, there.version), (old.term, old.version), "{term}, {version}");
        }
    }
    // Members accept this step as the largest. The next leader can still go higher, and all follow.
    told(&mut sim, (old.term + step, old.version + step));
    assert!(others.iter().all(|member| list(&sim, *member).version == old.version + step));
    sim.kill(leader);
    let next = |sim: &Simulation| {
        let there: Vec<_> = others.iter().filter_map(|member| sim.node(*member).subgroups().home()).collect();
        there.len() == others.len() && there.iter().all(|home| home.list.term > old.term + step)
    };
    assert!(sim.run_until(Duration::from_secs(40), next));
    assert!(all_in_subgroups(&sim));
}

// ---- two leaders of one subgroup -------------------------------------------------------------------------------------

#[test]
fn two_leaders_after_a_partition_become_one_and_nothing_is_lost() {
    for seed in seeds(470..478) {
        let mut sim = start_ready_network(seed, 24, 12);
        let announced = all_announce(&mut sim);
        let subgroup = home(&sim, members(&sim)[0]);
        // One side keeps the leader, and the other elects a new one.
        let conditions = Conditions::default();
        let partition = (0..24).map(|peer| u8::from((peer as u64 + seed).is_multiple_of(3))).collect();
        sim.set_conditions(Conditions { partition, ..conditions.clone() });
        sim.run(Duration::from_secs(40));
        let both = leaders(&sim).into_iter().filter(|leader| home(&sim, *leader) == subgroup).count();
        sim.set_conditions(conditions);
        let began = sim.now();
        let one_each = |sim: &Simulation| {
            let leaders = leaders(sim);
            let mut led: Vec<_> = leaders.iter().map(|leader| home(sim, *leader)).collect();
            led.sort_unstable();
            led.dedup();
            led.len() == leaders.len() && all_in_subgroups(sim)
        };
        let healed = |sim: &Simulation| one_each(sim) && is_ideal(sim);
        let done = sim.run_until(Duration::from_secs(60), healed);
        let led: Vec<_> = leaders(&sim).into_iter().map(|leader| (leader, home(&sim, leader))).collect();
        assert!(done, "seed {seed}: {led:?}, ideal: {}, in subgroups: {}", is_ideal(&sim), all_in_subgroups(&sim));
        let took = sim.now().since(began);
        sim.run(Duration::from_secs(15));
        assert!(one_each(&sim), "seed {seed}: again two");
        let requester = members(&sim)[0];
        let found = all_found(&mut sim, requester, &announced, Duration::from_secs(40));
        println!("seed {seed}: {both} leaders, one after {took:?}, all found {found:?} later");
    }
}

#[test]
fn two_members_that_take_over_at_once_leave_one_leader() {
    for seed in seeds(480..484) {
        let mut sim = start_ready_network(seed, 16, 8);
        let old = leaders(&sim)[0];
        let all = list(&sim, old);
        let subgroup = all.subgroup;
        let candidates: Vec<_> =
            all.members.iter().skip(1).filter(|member| !member.guest).map(|member| member.contact.peer).collect();
        let both = [candidates[0], candidates[1]];
        // A dying leader tells both candidates to lead at the same moment.
        for candidate in both {
            let lead = Lead { subgroup, term: all.term, leaving: false };
            sim.inject(old, candidate, Frame::Subgroup(SubgroupMessage::Lead(lead)));
        }
        sim.kill(old);
        let resolved = |sim: &Simulation| {
            let led: Vec<_> = leaders(sim).into_iter().filter(|leader| home(sim, *leader) == subgroup).collect();
            led.len() == 1 && both.contains(&led[0]) && all_in_subgroups(sim)
        };
        assert!(sim.run_until(Duration::from_secs(20), resolved), "seed {seed}: {both:?}");
        sim.run(Duration::from_secs(20));
        assert!(resolved(&sim), "seed {seed}: again two");
    }
}

#[test]
fn a_leader_learns_at_once_that_another_subgroup_can_hide_it() {
    for seed in seeds(1_540..1_544) {
        let config = Config::default().with_subgroup_size(4);
        let mut sim = start_ready_network_with(seed, 4, config.clone());
        let leader = sim.living().into_iter().find(|peer| sim.node(*peer).subgroups().leads()).unwrap();
        for size in 1..=3 {
            // Young leaders look for others more often.
            sim.run(Duration::from_secs(20));
            let newcomer = sim.join(config.clone(), &[0]);
            let has_joined = |sim: &Simulation| sim.node(newcomer).status().members >= size;
            assert!(sim.run_until(Duration::from_secs(30), has_joined), "seed {seed}");
        }
        let knows_size = |sim: &Simulation| sim.node(leader).subgroups().leaders().any(|row| row.size == 3);
        assert!(sim.run_until(Duration::from_secs(1), knows_size), "seed {seed}");
    }
}
