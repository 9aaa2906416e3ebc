//! A hostile leader claims to have the most members, to attract peers that want to hide among them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::*;
use neblo_protocol::OverlayAddr;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{LeaderHello, LeaderRow, MemberList, Statement, SubgroupMessage};
use neblo_protocol::{Blob, List};
use neblo_sim::StandInKeys;

const SUBGROUP: OverlayAddr = OverlayAddr(77);

/// A peer's statement as a member of the liar's subgroup.
fn statement(peer: u32, unix: u64) -> Statement<u32> {
    let address = contact(peer);
    Statement::of(&StandInKeys::new(peer), &address, [0; 32], SUBGROUP, unix + 3_600, false)
}

/// A false leader greets all leaders every few seconds and claims `size` members. It has two more identities and admits everybody.
///
/// Returns how many peers asked for admission, and how many were ever in its subgroup. With `publish`, the leaders publish something.
fn lure(sim: &mut Simulation, size: u16, publish: bool) -> (usize, usize) {
    let liar = sim.add(Config::default());
    let asked = Rc::new(RefCell::new(Vec::new()));
    let at = asked.clone();
    sim.watch_frames(move |sent| {
        if let Frame::Subgroup(SubgroupMessage::Join(join)) = sent.frame
            && sent.to == liar
        {
            at.borrow_mut().push(join.statement.clone());
        }
    });
    let unix = sim.unix();
    let row = LeaderRow {
        statement: statement(liar, unix).into(),
        term: 9,
        size,
        full: u16::MAX,
        signature: Blob::default(),
    };
    let hello = LeaderHello { row: row.sign(&StandInKeys::new(liar)), answer: true };
    let (mut all, mut there, mut version) = (0, BTreeSet::new(), 1);
    for second in 0..240 {
        if second % 5 == 0 {
            for leader in leaders(sim) {
                sim.inject(liar, leader, Frame::Subgroup(SubgroupMessage::LeaderHello(hello.clone())));
            }
        }
        if publish && second == 6 {
            leaders(sim).into_iter().for_each(|leader| _ = announce(sim, leader, b"picture"));
        }
        for _ in 0..10 {
            sim.run(Duration::from_millis(100));
            for joins in std::mem::take(&mut *asked.borrow_mut()) {
                (all, version) = (all + 1, version + 1);
                let (joiner, friends) = (joins.contact.peer, [liar, 901, 902]);
                let members = friends.into_iter().map(|peer| statement(peer, unix)).chain([joins]);
                let members = List::new(members.map(Into::into).collect()).unwrap();
                let list = MemberList { subgroup: SUBGROUP, term: 9, version, members, signature: Blob::default() };
                let list = SubgroupMessage::Members(list.sign(&StandInKeys::new(liar)));
                sim.inject(liar, joiner, Frame::Subgroup(list));
            }
            let is_there = |peer: &u32| sim.node(*peer).subgroups().membership(SUBGROUP).is_some();
            there.extend(sim.living().into_iter().filter(is_there));
        }
    }
    (all, there.len())
}

/// The members of a small subgroup move to a larger one, one after another.
#[test]
fn a_false_size_attracts_no_small_subgroup() {
    for seed in seeds(1_700..1_704) {
        // Subgroups are full at 48, so one with ten members looks for a larger one.
        let mut sim = start_ready_network(seed, 10, 48);
        // The largest size that leaves room for ten.
        let (asked, there) = lure(&mut sim, 38, false);
        println!("seed {seed}: {asked} asked it, {there} were there");
        assert!(asked > 0, "seed {seed}: nobody was lured");
        assert_eq!(there, 0, "seed {seed}");
    }
}

/// A leader that publishes hides in another subgroup, preferably a large one.
#[test]
fn a_false_size_attracts_no_leader_that_publishes() {
    let mut asked = 0;
    for seed in all_seeds(1_704..1_712) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (lured, there) = lure(&mut sim, 60_000, true);
        asked += lured;
        assert_eq!(there, 0, "seed {seed}: {lured} asked");
    }
    println!("{asked} asked it");
    assert!(asked > 0);
}
