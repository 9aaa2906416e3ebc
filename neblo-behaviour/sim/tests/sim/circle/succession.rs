//! Polls that meet a change of leader.

use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{SubgroupMessage, Vote};

use super::*;

const PEOPLE: u32 = 8;

fn find_leader(friends: &Friends) -> u32 {
    (0..PEOPLE).find(|peer| friends.sim.node(*peer).status().is_leader).unwrap()
}

fn send_vote(friends: &mut Friends, from: u32, to: u32, leader: u32) {
    let vote = Vote { subgroup: friends.sim.node(to).status().subgroup, leader: Some(contact(leader)), asks: false };
    friends.sim.inject(from, to, Frame::Subgroup(SubgroupMessage::Vote(vote)));
}

#[test]
fn a_successor_goes_on_leading_while_members_still_vote_for_its_predecessor() {
    for seed in 0..5 {
        let mut friends = Friends::gather(seed, PEOPLE, Config::default());
        let former = find_leader(&friends);
        let others = Vec::from_iter((0..PEOPLE).filter(|peer| *peer != former));
        let find_successor = |sim: &Simulation| others.iter().copied().find(|peer| sim.node(*peer).status().is_leader);
        friends.sim.command(former, |token| Command::Leave { token });
        assert!(friends.sim.run_until(Duration::from_secs(10), |sim| find_successor(sim).is_some()));
        let successor = find_successor(&friends.sim).unwrap();
        // Members ask the former leader before they follow the new one, so now they vote for it a little longer.
        friends.sim.freeze(former, true);
        send_vote(&mut friends, others[usize::from(others[0] == successor)], successor, former);
        assert!(!friends.sim.run_until(Duration::from_secs(20), |sim| !sim.node(successor).status().is_leader));
        friends.wait_until_together(&others, 10);
    }
}

#[test]
fn members_replace_a_leader_that_has_stepped_down_unnoticed() {
    for seed in 0..5 {
        let mut friends = Friends::gather(seed, PEOPLE, Config::default());
        let leader = find_leader(&friends);
        friends.sim.filter_frames(|sent| !matches!(sent.frame, Frame::Subgroup(SubgroupMessage::MoveTo(_))));
        // The first vote starts a poll, and the others decide it for a member that does not lead.
        for voter in (0..PEOPLE).chain(0..PEOPLE).filter(|peer| *peer != leader) {
            send_vote(&mut friends, voter, leader, (leader + 1) % PEOPLE);
        }
        assert!(friends.sim.run_until(Duration::from_secs(2), |sim| !sim.node(leader).status().is_leader));
        friends.wait_until_together(&Vec::from_iter(0..PEOPLE), 20);
    }
}

#[test]
fn a_leader_whose_clock_is_corrected_takes_members_at_once() {
    for days in [-3, 3, 400] {
        let mut friends = Friends::gather(1, 5, Config::default());
        (0..5).for_each(|member| friends.sim.kill(member));
        friends.sim.set_clock_offset(0, days * 86_400);
        friends.restart(0);
        friends.sim.run(Duration::from_secs(600));
        assert_eq!(leader_of(&friends.sim, 0), Some(0));

        friends.sim.set_clock_offset(0, 0);
        (1..5).for_each(|member| friends.restart(member));
        friends.wait_until_together(&[0, 1, 2, 3, 4], 5);
    }
}
