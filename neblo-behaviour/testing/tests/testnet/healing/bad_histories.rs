//! Each rule rejects a short history.

use std::collections::BTreeSet;

use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::CatalogueState;

use super::history::{Attempt, History, Observation};
use super::snapshot::{Hop, MemberList, NodeState, Row, Snapshot};
use super::*;

/// Makes the nodes disagree in one way.
type Damage = fn(&mut [NodeState]);

const SUBGROUPS: [OverlayAddr; 2] = [OverlayAddr(5), OverlayAddr(15)];

/// Returns an open network in which all agree.
///
/// Node 0 leads node 1, and node 2 leads only itself. Node 1 offers a file without hiding, and has withdrawn another.
fn create_snapshot() -> Snapshot {
    let create_node = |number: usize, subgroup, members: &[usize]| NodeState {
        is_ready: true,
        address: Some(OverlayAddr(10 * (number as u128 + 1))),
        predecessor: Some((number + 2) % 3),
        successors: vec![(number + 1) % 3, (number + 2) % 3],
        lists: vec![MemberList { subgroup, members: members.to_vec(), ..MemberList::default() }],
        leads: (members[0] == number).then_some(subgroup),
        catalogue: [(SUBGROUPS[0], "file".to_owned())].into(),
        catalogue_state: CatalogueState::Whole,
        removals: ["removal".to_owned()].into(),
        posts: ["post".to_owned()].into(),
        ..NodeState::default()
    };
    let end = Hop { peer: 1, id: 7 };
    let first = Hop { peer: 0, id: 7 };
    let leader = NodeState {
        known_leaders: [(SUBGROUPS[1], 2)].into(),
        registrations: [(SUBGROUPS[0], 0)].into(),
        path_ends: vec![end],
        rows: vec![Row { number: 3, file: "file".to_owned(), ends: vec![end] }],
        candidates: vec![1],
        followers: vec![1],
        links: vec![1],
        open_servers: vec![1],
        ..create_node(0, SUBGROUPS[0], &[0, 1])
    };
    let member = NodeState {
        registrations: [(SUBGROUPS[1], 2)].into(),
        publishing_path: Some(first),
        own_paths: vec![first],
        copied_rows: [3].into(),
        ..create_node(1, SUBGROUPS[0], &[0, 1])
    };
    let other_leader = NodeState { known_leaders: [(SUBGROUPS[0], 0)].into(), ..create_node(2, SUBGROUPS[1], &[2]) };
    let mut snapshot = Snapshot { nodes: vec![leader, member, other_leader], ..Snapshot::default() };
    snapshot.expectations.offered.insert("file".to_owned(), 1);
    snapshot.expectations.withdrawn.insert("former".to_owned(), 1);
    snapshot.expectations.open_servers.insert(1);
    snapshot
}

fn list_broken(observation: Observation) -> BTreeSet<Rule> {
    let history = History { observations: vec![("round 1".to_owned(), observation)], ..History::default() };
    checker::check(&history).iter().filter(|verdict| verdict.is_violation()).map(|verdict| verdict.rule).collect()
}

fn list_broken_by(damage: impl FnOnce(&mut [NodeState])) -> BTreeSet<Rule> {
    let mut snapshot = create_snapshot();
    damage(&mut snapshot.nodes);
    list_broken(Observation::State(Box::new([snapshot.clone(), snapshot])))
}

#[test]
fn each_rule_rejects_a_disagreement() {
    assert_eq!(list_broken_by(|_| ()), [].into());
    let damages: [(Rule, Damage); 19] = [
        (TheRingIsWhole, |nodes| nodes[1].successors.truncate(1)),
        (ASubgroupHasOneLeader, |nodes| nodes[1].leads = nodes[0].leads),
        (AMemberHasTheListOfItsLeader, |nodes| nodes[0].lists[0].version += 1),
        (AListedMemberKnowsItsPlace, |nodes| nodes[2].lists[0].members.push(1)),
        (AListHasThePresentAddresses, |nodes| nodes[0].lists[0].outdated.push(1)),
        (LeadersKnowEachOther, |nodes| nodes[2].known_leaders.clear()),
        (TheRegistryNamesTheLeader, |nodes| nodes[1].registrations.clear()),
        (TheNextHopHoldsAPath, |nodes| nodes[0].path_ends.clear()),
        (ThePreviousHopHoldsAPath, |nodes| nodes[0].path_ends.push(Hop { peer: 1, id: 8 })),
        (ARowLeadsToItsPublisher, |nodes| nodes[0].rows[0].ends[0].id = 8),
        (AWithdrawnFileIsGone, |nodes| _ = nodes[2].catalogue.insert((SUBGROUPS[1], "former".to_owned()))),
        (ACandidateHasTheTable, |nodes| nodes[1].copied_rows.clear()),
        (AMemberHasTheCatalogueOfItsLeader, |nodes| nodes[1].catalogue.clear()),
        (ALeaderHasTheOtherShards, |nodes| nodes[2].catalogue.clear()),
        (AllKnowTheRemovals, |nodes| nodes[1].removals.clear()),
        (AllKnowTheOpenServers, |nodes| nodes[0].open_servers.clear()),
        (AllHaveThePosts, |nodes| nodes[2].posts.clear()),
        (ReadyIsTrue, |nodes| nodes[0].followers.clear()),
        (ReadyIsTrue, |nodes| nodes[1].is_ready = false),
    ];
    for (rule, damage) in damages {
        assert!(list_broken_by(damage).contains(&rule), "{rule:?}");
    }
}

#[test]
fn a_named_wait_excuses_only_its_own_node() {
    for (waiting, broken) in [(1, Vec::new()), (0, vec![ARowLeadsToItsPublisher])] {
        let found = list_broken_by(|nodes| {
            nodes[0].rows[0].ends.clear();
            nodes[waiting].has_named_wait = true;
        });
        assert_eq!(Vec::from_iter(found), broken);
    }
}

#[test]
fn each_rule_rejects_a_failed_call_or_a_closed_connection() {
    let outcome = Err("it has failed".to_owned());
    let attempt = Attempt { reader: 0, publisher: 1, file: "file".to_owned(), outcome, has_named_wait: false };
    assert_eq!(list_broken(Observation::Listing(attempt.clone())), [ANewFileIsListed].into());
    assert_eq!(list_broken(Observation::Download(attempt.clone())), [ANewFileCanBeFetched].into());
    assert_eq!(list_broken(Observation::DownloadDuringCut(attempt)), [ALastingCutStopsNoDownload].into());
    let stall = Observation::Stall { node: 0, time: 3 * SECOND, closed: vec!["node 1 closes".to_owned()] };
    assert_eq!(list_broken(stall), [AShortStallClosesNoConnection].into());
}
