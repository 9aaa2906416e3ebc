//! A leader gives one member a key of its own, to recognise that member's requests.

use neblo_protocol::List;
use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{MemberList, Statement, SubgroupMessage};

use super::*;
use crate::leaders::{list, members};

const MARK: [u8; 32] = [9; 32];

/// Returns the next version of a list, with the marked key for its leader.
fn mark(old: MemberList<u32>) -> MemberList<u32> {
    let leader = old.members[0].clone();
    let keys = StandInKeys::new(leader.contact.peer);
    let mut members: Vec<_> = old.members.iter().cloned().collect();
    members[0] = Statement::of(&keys, &leader.contact, MARK, old.subgroup, leader.expires, false).into();
    MemberList { members: List::chop(members), version: old.version + 1, ..old }.sign(&keys)
}

/// Keeps members from passing lists on. A leader gets the same by giving the others later versions.
fn stop_forwarding_lists(sim: &mut Simulation) {
    sim.filter_frames(|sent| match sent.frame {
        Frame::Subgroup(SubgroupMessage::Members(list)) => list.members[0].contact.peer == sent.from,
        _ => true,
    });
}

fn give(sim: &mut Simulation, member: u32, list: &MemberList<u32>) {
    sim.inject(list.members[0].contact.peer, member, Frame::Subgroup(SubgroupMessage::Members(list.clone())));
}

fn uses_mark(sim: &Simulation, member: u32) -> bool {
    Purpose::ALL.into_iter().any(|purpose| sim.node(member).paths().leader_key(purpose) == Some(MARK))
}

#[test]
fn a_member_uses_a_new_key_only_after_two_other_people_have_shown_it() {
    for seed in all_seeds(4_500..4_504) {
        let mut sim = Friends::gather(seed, 4 + seed as u32 % 2, Config::default()).sim;
        let members = members(&sim);
        let (victim, marked) = (members[0], mark(list(&sim, members[0])));
        stop_forwarding_lists(&mut sim);
        for (nth, member) in members[..2].iter().enumerate() {
            give(&mut sim, *member, &marked);
            // Its first publication opens a new path.
            let token = announce(&mut sim, victim, b"photo");
            assert!(!sim.run_until(Duration::from_secs(20), |sim| uses_mark(sim, victim)), "seed {seed}, {nth} others");
            assert_eq!(list(&sim, victim).members[0].sealing, MARK, "seed {seed}: it has not taken the list");
            assert!(sim.answers(victim, token).is_empty(), "seed {seed}: the new path has not waited");
        }
        give(&mut sim, members[2], &marked);
        assert!(sim.run_until(Duration::from_secs(2 * 30), |sim| uses_mark(sim, victim)), "seed {seed}");
    }
}

#[test]
fn two_computers_of_one_person_are_one_witness() {
    let mut friends = Friends::gather(4_510, 4, Config::default());
    let [victim, accomplice, honest] = members(&friends.sim)[..] else { panic!("four people have three members") };
    let second = friends.invite(accomplice, 50, 1);
    friends.wait_until_together(&[victim, accomplice, honest, second], 30);
    let sim = &mut friends.sim;
    sim.run(Duration::from_secs(3));
    let marked = mark(list(sim, victim));
    stop_forwarding_lists(sim);
    for member in [victim, accomplice, second] {
        give(sim, member, &marked);
    }
    assert!(!sim.run_until(Duration::from_secs(20), |sim| uses_mark(sim, victim)));
    give(sim, honest, &marked);
    assert!(sim.run_until(Duration::from_secs(60), |sim| uses_mark(sim, victim)));
}

#[test]
fn a_second_computer_of_the_leader_or_of_the_member_is_no_witness() {
    for is_leaders in [true, false] {
        let mut friends = Friends::gather(4_511, 4, Config::default());
        let [victim, accomplice, honest] = members(&friends.sim)[..] else { panic!("four people have three members") };
        assert_eq!(leader_of(&friends.sim, victim), Some(0));
        // Each member has joined with the code of its own number.
        let second = if is_leaders { friends.invite(0, 50, 0) } else { friends.invite(0, victim, 1) };
        friends.wait_until_together(&[victim, accomplice, honest, second], 30);
        let sim = &mut friends.sim;
        sim.run(Duration::from_secs(3));
        let marked = mark(list(sim, victim));
        stop_forwarding_lists(sim);
        for member in [victim, accomplice, second] {
            give(sim, member, &marked);
        }
        assert!(!sim.run_until(Duration::from_secs(20), |sim| uses_mark(sim, victim)), "{is_leaders}");
        give(sim, honest, &marked);
        assert!(sim.run_until(Duration::from_secs(60), |sim| uses_mark(sim, victim)), "{is_leaders}");
    }
}

#[test]
fn a_newcomer_uses_no_key_that_only_it_has_got() {
    for seed in all_seeds(4_520..4_524) {
        let newcomer = 3 + seed as u32 % 2;
        let mut friends = Friends::gather(seed, newcomer, Config::default());
        let leader = leader_of(&friends.sim, 0).unwrap();
        friends.sim.filter_frames(move |sent| match sent.frame {
            Frame::Subgroup(SubgroupMessage::Members(_)) => sent.to != newcomer && sent.from != newcomer,
            _ => true,
        });
        friends.invite(0, newcomer, 1);
        let sim = &mut friends.sim;
        assert!(sim.run_until(Duration::from_secs(30), |sim| list(sim, leader).member(newcomer).is_some()));
        let marked = mark(list(sim, leader));
        give(sim, newcomer, &marked);
        assert!(!sim.run_until(Duration::from_secs(20), |sim| uses_mark(sim, newcomer)), "seed {seed}");
        assert_eq!(list(sim, newcomer).members[0].sealing, MARK, "seed {seed}: it has not taken the list");
    }
}

#[test]
fn a_member_that_is_gone_holds_up_no_key() {
    let mut sim = Friends::gather(4_530, 4, Config::default()).sim;
    let [member, other, gone] = members(&sim)[..] else { panic!("four people have three members") };
    let marked = mark(list(&sim, member));
    // The leader's next list would end the test.
    sim.filter_frames(|sent| {
        !matches!(sent.frame, Frame::Subgroup(SubgroupMessage::Members(_) | SubgroupMessage::Change(_)))
    });
    sim.freeze(gone, true);
    give(&mut sim, member, &marked);
    give(&mut sim, other, &marked);
    assert!(sim.run_until(Duration::from_secs(60), |sim| uses_mark(sim, member)));
}

#[test]
fn a_member_that_reaches_no_witness_uses_no_new_key() {
    let mut sim = Friends::gather(4_531, 4, Config::default()).sim;
    let [member, one, other] = members(&sim)[..] else { panic!("four people have three members") };
    let old = list(&sim, member);
    // The leader goes on listing both for this member, under a version that its true lists do not reach.
    let marked = mark(MemberList { version: old.version + 100, ..old });
    sim.filter_frames(|sent| {
        !matches!(sent.frame, Frame::Subgroup(SubgroupMessage::Members(_) | SubgroupMessage::Change(_)))
    });
    sim.freeze(one, true);
    sim.freeze(other, true);
    give(&mut sim, member, &marked);
    // Without relays, the member has no path that could show the key.
    assert!(!sim.run_until(Duration::from_secs(60), |sim| sim.node(member).trusts_leader_key(marked.subgroup, MARK)));
    assert_eq!(list(&sim, member).members[0].sealing, MARK, "it has not taken the list");
}
