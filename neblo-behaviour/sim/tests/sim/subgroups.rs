use super::*;
use neblo_protocol::List;
use neblo_protocol::OverlayAddr;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{JoinSubgroup, LeaveSubgroup, MemberList, Redirect, Statement, SubgroupMessage};
use neblo_sim::StandInKeys;

#[test]
fn subgroups_fill_up_and_others_are_created() {
    for seed in seeds(100..104) {
        let mut sim = start_network(seed, 16, 6);
        assert!(sim.run_until(Duration::from_secs(30), all_in_subgroups), "seed {seed}");
        assert!(sim.run_until(Duration::from_secs(40), leaders_know_each_other), "seed {seed}");
        let leaders = leaders(&sim);
        assert!((3..=4).contains(&leaders.len()), "seed {seed}: {} subgroups", leaders.len());
        for leader in leaders {
            let list = &sim.node(leader).subgroups().home().unwrap().list;
            assert!(list.members.iter().filter(|member| !member.guest).count() <= 6);
        }
    }
}

#[test]
fn another_leader_takes_over_when_it_dies() {
    for seed in seeds(110..114) {
        let mut sim = start_network(seed, 18, 6);
        assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
        let victim = *leaders(&sim).last().unwrap();
        let subgroup = sim.node(victim).subgroups().home().unwrap().subgroup();
        sim.kill(victim);
        let again = |sim: &Simulation| {
            all_in_subgroups(sim)
                && leaders(sim)
                    .iter()
                    .any(|leader| sim.node(*leader).subgroups().home().is_some_and(|home| home.subgroup() == subgroup))
        };
        assert!(sim.run_until(Duration::from_secs(15), again), "seed {seed}");
    }
}

#[test]
fn a_leader_that_stops_silently_is_replaced() {
    let mut sim = start_network(120, 12, 6);
    assert!(sim.run_until(Duration::from_secs(60), all_in_subgroups));
    let victim = *leaders(&sim).last().unwrap();
    let subgroup = sim.node(victim).subgroups().home().unwrap().subgroup();
    sim.freeze(victim, true);
    let replaced = sim.run_until(Duration::from_secs(20), |sim| {
        leaders(sim).iter().any(|leader| {
            *leader != victim && sim.node(*leader).subgroups().home().is_some_and(|home| home.subgroup() == subgroup)
        })
    });
    assert!(replaced);
}

/// Whether each subgroup has one leader.
fn one_leader_each(sim: &Simulation) -> bool {
    let mut led: Vec<_> =
        leaders(sim).iter().filter_map(|leader| Some(sim.node(*leader).subgroups().home()?.subgroup())).collect();
    let leaders = led.len();
    led.sort_unstable();
    led.dedup();
    led.len() == leaders
}

#[test]
fn a_member_that_was_silent_returns_to_its_leader() {
    for seed in seeds(130..142) {
        let mut sim = start_network(seed, 18, 6);
        assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
        // Small subgroups merge first.
        sim.run(Duration::from_secs(90));
        let before = leaders(&sim);
        let members: Vec<_> = sim.living().into_iter().filter(|peer| !before.contains(peer)).collect();
        let silent = members[sim.draw(members.len())];
        sim.freeze(silent, true);
        sim.run(Duration::from_secs(15));
        sim.freeze(silent, false);
        sim.run(Duration::from_secs(1));
        assert!(sim.run_until(Duration::from_secs(15), all_in_subgroups), "seed {seed}");
        // It did not become leader of its former subgroup.
        sim.run(Duration::from_secs(20));
        assert!(all_in_subgroups(&sim) && one_leader_each(&sim), "seed {seed}: {:?}", leaders(&sim));
        assert_eq!(leaders(&sim), before, "seed {seed}");
    }
}

#[test]
fn a_leader_that_returns_makes_way_for_its_successor() {
    for seed in seeds(150..158) {
        let mut sim = start_network(seed, 18, 6);
        assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
        sim.run(Duration::from_secs(10));
        let silent = *leaders(&sim).last().unwrap();
        sim.freeze(silent, true);
        sim.run(Duration::from_secs(20));
        sim.freeze(silent, false);
        sim.run(Duration::from_secs(1));
        let whole = |sim: &Simulation| all_in_subgroups(sim) && one_leader_each(sim);
        assert!(sim.run_until(Duration::from_secs(30), whole), "seed {seed}: {:?}", leaders(&sim));
        sim.run(Duration::from_secs(20));
        assert!(whole(&sim), "seed {seed}: {:?}", leaders(&sim));
    }
}

/// Starts one settled subgroup. Returns its list.
fn start_subgroup(seed: u64) -> (Simulation, MemberList<u32>) {
    let mut sim = start_network(seed, 8, 12);
    let one = |sim: &Simulation| all_in_subgroups(sim) && leaders(sim).len() == 1;
    assert!(sim.run_until(Duration::from_secs(120), one));
    sim.run(Duration::from_secs(20));
    let list = sim.node(leaders(&sim)[0]).subgroups().home().unwrap().list.clone();
    (sim, list)
}

/// The leader has left. Another member names the next one, which is full and tells this member to create a subgroup.
#[test]
fn a_member_leaves_its_former_leader_although_the_next_one_is_full() {
    let (mut sim, old) = start_subgroup(160);
    let [former, next, other, .., member] = old.members.as_slice() else { panic!("too few members") };
    let [former, next, other, member] = [former, next, other, member].map(|listed| listed.contact.peer);
    sim.filter_frames(move |sent| {
        sent.from != former || !matches!(sent.frame, Frame::Subgroup(SubgroupMessage::SubgroupInfo(_)))
    });
    let members: Vec<_> =
        old.members.iter().filter(|listed| ![former, member].contains(&listed.contact.peer)).cloned().collect();
    let (subgroup, term, version) = (old.subgroup, old.term + 1, old.version + 1);
    let list = MemberList { subgroup, term, version, members: List::chop(members), signature: Default::default() };
    let list = list.sign(&StandInKeys::new(next));
    sim.inject(other, member, Frame::Subgroup(SubgroupMessage::Members(list)));
    // The member asks its silent leader twice.
    sim.run(Duration::from_secs(2));
    let created = OverlayAddr(7);
    let redirect = Redirect { subgroup, join: None, create: Some(created) };
    sim.inject(next, member, Frame::Subgroup(SubgroupMessage::Redirect(redirect)));
    assert_eq!(sim.node(member).subgroups().home().unwrap().subgroup(), created);
}

/// An earlier statement as a guest arrives late.
#[test]
fn a_member_that_is_listed_as_a_guest_corrects_the_list() {
    let (mut sim, list) = start_subgroup(161);
    let (leader, member) = (list.members[0].contact.peer, list.members[1].contact.peer);
    let expires = sim.unix() + 86_400;
    let statement = Statement::of(&StandInKeys::new(member), &contact(member), [0; 32], list.subgroup, expires, true);
    sim.inject(member, leader, Frame::Subgroup(SubgroupMessage::Join(JoinSubgroup { statement })));
    let is_guest = |sim: &Simulation| sim.node(leader).subgroups().home().unwrap().list.member(member).unwrap().guest;
    assert!(is_guest(&sim));
    assert!(sim.run_until(Duration::from_secs(10), |sim| !is_guest(sim)));
}

#[test]
fn a_peer_that_its_leader_has_removed_returns_at_once() {
    let mut sim = start_ready_network(162, 16, 8);
    let guest = leaders(&sim)[0];
    announce(&mut sim, guest, b"picture");
    assert!(sim.run_until(Duration::from_secs(20), |sim| sim.node(guest).subgroups().guest().is_some()));
    sim.run(Duration::from_secs(2));
    let list = sim.node(guest).subgroups().guest().unwrap().list.clone();
    let (leader, member) = (list.members[0].contact.peer, list.members[1].contact.peer);
    for peer in [guest, member] {
        let leave = LeaveSubgroup { subgroup: list.subgroup };
        sim.inject(peer, leader, Frame::Subgroup(SubgroupMessage::Leave(leave)));
        let is_listed = |sim: &Simulation| sim.node(leader).subgroups().home().unwrap().list.member(peer).is_some();
        assert!(sim.run_until(Duration::from_secs(1), |sim| !is_listed(sim)));
        assert!(sim.run_until(Duration::from_secs(1), is_listed));
    }
}
