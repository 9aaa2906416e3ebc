//! Compares the state that one node holds for another in a snapshot, except paths.

use std::collections::BTreeSet;
use std::fmt::Debug;

use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::CatalogueState;

use super::checker::require;
use super::snapshot::{MemberList, Snapshot};
use super::*;

/// Successors that a member of a large ring knows.
const SUCCESSORS: usize = 8;

pub(super) fn check(snapshot: &Snapshot) -> Vec<Verdict> {
    let checks = [
        check_ring,
        check_subgroups,
        check_lists_of_members,
        check_lists_of_leaders,
        check_leaders,
        check_withdrawals,
        check_copies,
        check_catalogues,
        check_open_servers,
        check_circle,
    ];
    checks.iter().flat_map(|check| check(snapshot)).collect()
}

/// Compares what a node has with what it should have.
fn compare<T: Debug + Ord>(held: &BTreeSet<T>, wanted: &BTreeSet<T>) -> Result<(), String> {
    require(held == wanted, || {
        let lacking = Vec::from_iter(wanted.difference(held));
        let surplus = Vec::from_iter(held.difference(wanted));
        format!("it lacks {lacking:?}, and has {surplus:?} too many")
    })
}

/// Lists the members of the ring in the order of their addresses.
fn list_ring(snapshot: &Snapshot) -> Vec<(OverlayAddr, usize)> {
    let mut ring: Vec<_> = snapshot.iter().filter_map(|(number, node)| Some((node.address?, number))).collect();
    ring.sort_unstable();
    ring
}

fn check_ring(snapshot: &Snapshot) -> Vec<Verdict> {
    let ring: Vec<_> = list_ring(snapshot).into_iter().map(|(_, number)| number).collect();
    let check = |number: usize| {
        let node = &snapshot.nodes[number];
        let position = ring.iter().position(|member| *member == number).ok_or("it is on no ring")?;
        let others = [&ring[position + 1..], &ring[..position]].concat();
        let successors = &others[..others.len().min(SUCCESSORS)];
        require(node.successors == successors, || {
            format!("its successors are {:?}, not {successors:?}", node.successors)
        })?;
        let predecessor = others.last().copied();
        require(node.predecessor == predecessor, || {
            format!("its predecessor is {:?}, not {predecessor:?}", node.predecessor)
        })
    };
    snapshot.iter().map(|(number, _)| Verdict::new(TheRingIsWhole, format!("node {number}"), check(number))).collect()
}

fn check_subgroups(snapshot: &Snapshot) -> Vec<Verdict> {
    let check = |(number, _, subgroup)| {
        let rivals = snapshot
            .list_leaders()
            .filter(|(other, _, led)| *other != number && (*led == subgroup || snapshot.is_circle));
        let rivals: Vec<_> = rivals.map(|(other, ..)| other).collect();
        let outcome = require(rivals.is_empty(), || format!("the nodes {rivals:?} lead too"));
        Verdict::new(ASubgroupHasOneLeader, format!("leader {number} of {subgroup:?}"), outcome)
    };
    snapshot.list_leaders().map(check).collect()
}

fn check_lists_of_members(snapshot: &Snapshot) -> Vec<Verdict> {
    let check = |list: &MemberList| {
        let leader = list.members[0];
        let state = &snapshot.nodes[leader];
        let original = state.find_list(list.subgroup).filter(|_| state.leads == Some(list.subgroup));
        let original = original.ok_or_else(|| format!("it has {list}, but node {leader} does not lead that"))?;
        require(list == original, || format!("it has {list}, but leader {leader} has {original}"))
    };
    let mut verdicts = Vec::new();
    for (number, node) in snapshot.iter() {
        if node.lists.is_empty() {
            let outcome = Err("it is in no subgroup".to_owned());
            verdicts.push(Verdict::new(AMemberHasTheListOfItsLeader, format!("node {number}"), outcome));
        }
        for list in node.lists.iter().filter(|list| node.leads != Some(list.subgroup)) {
            verdicts.push(Verdict::new(
                AMemberHasTheListOfItsLeader,
                format!("node {number} in {:?}", list.subgroup),
                check(list),
            ));
        }
    }
    verdicts
}

fn check_lists_of_leaders(snapshot: &Snapshot) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    for (number, leader, subgroup) in snapshot.list_leaders() {
        let list = leader.find_list(subgroup).expect("a leader has its list");
        for member in &list.members {
            let subject = format!("leader {number} lists node {member}");
            let followed = snapshot.nodes[*member].find_list(subgroup).map(|list| list.members[0]);
            let outcome =
                require(followed == Some(number), || format!("that has the leader {followed:?} for {subgroup:?}"));
            verdicts.push(Verdict::new(AListedMemberKnowsItsPlace, &subject, outcome));
            let outcome = require(!list.outdated.contains(member), || "the list has a former address".to_owned());
            verdicts.push(Verdict::new(AListHasThePresentAddresses, subject, outcome));
        }
    }
    verdicts
}

/// Checks what the leaders of an open network know of each other. A circle has no registry.
fn check_leaders(snapshot: &Snapshot) -> Vec<Verdict> {
    let ring = list_ring(snapshot);
    let mut verdicts = Vec::new();
    for (number, leader, subgroup) in snapshot.list_leaders().filter(|_| !snapshot.is_circle) {
        let subject = format!("leader {number} of {subgroup:?}");
        let others = || snapshot.list_leaders().filter(|(.., led)| *led != subgroup);
        let known = leader.known_leaders.clone().into_iter().collect();
        let outcome = compare(&known, &others().map(|(other, _, led)| (led, other)).collect());
        verdicts.push(Verdict::new(LeadersKnowEachOther, &subject, outcome));

        let held = leader.catalogue.iter().filter(|(shard, _)| *shard != subgroup).collect();
        let originals =
            others().flat_map(|(_, other, led)| other.catalogue.iter().filter(move |(shard, _)| *shard == led));
        verdicts.push(Verdict::new(ALeaderHasTheOtherShards, &subject, compare(&held, &originals.collect())));

        let Some((_, owner)) = ring.iter().find(|(address, _)| *address >= subgroup).or(ring.first()) else { continue };
        let registered = snapshot.nodes[*owner].registrations.get(&subgroup);
        let outcome = require(registered == Some(&number), || {
            format!("node {owner} owns that address, and names {registered:?}")
        });
        verdicts.push(Verdict::new(TheRegistryNamesTheLeader, subject, outcome));
    }
    verdicts
}

fn check_withdrawals(snapshot: &Snapshot) -> Vec<Verdict> {
    let check = |(file, publisher): (&String, &usize)| {
        let listing = snapshot.iter().filter(|(_, node)| node.catalogue.iter().any(|(_, listed)| listed == file));
        let listing: Vec<_> = listing.map(|(number, _)| number).collect();
        let holding =
            snapshot.iter().filter(|(_, node)| node.rows.iter().any(|row| row.file == *file && !row.ends.is_empty()));
        let holding: Vec<_> = holding.map(|(number, _)| number).collect();
        let is_gone = listing.is_empty() && holding.is_empty();
        let outcome = require(is_gone, || {
            format!("the nodes {listing:?} list it, and the leaders {holding:?} have a working row")
        });
        let verdict = Verdict::new(AWithdrawnFileIsGone, format!("node {publisher} has withdrawn {file}"), outcome);
        let publisher = &snapshot.nodes[*publisher];
        verdict.excuse_if(publisher.has_named_wait || publisher.has_withdrawal_wait)
    };
    snapshot.expectations.withdrawn.iter().map(check).collect()
}

fn check_copies(snapshot: &Snapshot) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    for (number, leader, _) in snapshot.list_leaders() {
        let name = |row: &u64| {
            leader
                .rows
                .iter()
                .find(|known| known.number == *row)
                .map_or(format!("row {row:x}"), |known| known.file.clone())
        };
        let table = leader.rows.iter().map(|row| row.file.clone()).collect();
        for candidate in &leader.candidates {
            let copy = snapshot.nodes[*candidate].copied_rows.iter().map(name).collect();
            let subject = format!("node {candidate} copies from leader {number}");
            verdicts.push(Verdict::new(ACandidateHasTheTable, subject, compare(&copy, &table)));
        }
    }
    verdicts
}

fn check_catalogues(snapshot: &Snapshot) -> Vec<Verdict> {
    let check = |number: usize, leader: usize| {
        let node = &snapshot.nodes[number];
        let original = &snapshot.nodes[leader];
        compare(&node.catalogue, &original.catalogue)?;
        require(number == leader || original.followers.contains(&number), || "it is no follower there".to_owned())?;
        require(node.catalogue_state == CatalogueState::Whole, || {
            format!("its catalogue is {:?}", node.catalogue_state)
        })?;
        require(!node.is_behind, || "it says that it is behind".to_owned())
    };
    let pairs = snapshot.iter().filter_map(|(number, node)| Some((number, node.find_leader()?)));
    let judge = |(number, leader)| {
        Verdict::new(
            AMemberHasTheCatalogueOfItsLeader,
            format!("node {number} follows node {leader}"),
            check(number, leader),
        )
    };
    pairs.map(judge).collect()
}

/// A server tells a member on each link. One without a link hears of it before a path through that server can open.
fn check_open_servers(snapshot: &Snapshot) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    for server in &snapshot.expectations.open_servers {
        let fellows: BTreeSet<_> = snapshot.nodes[*server].lists.iter().flat_map(|list| &list.members).collect();
        for fellow in fellows.into_iter().filter(|fellow| snapshot.nodes[**fellow].links.contains(server)) {
            let is_known = snapshot.nodes[*fellow].open_servers.contains(server);
            let outcome = require(is_known, || "it does not know that".to_owned());
            let subject = format!("node {fellow} shares a subgroup with the open server {server}");
            verdicts.push(Verdict::new(AllKnowTheOpenServers, subject, outcome));
        }
    }
    verdicts
}

fn check_circle(snapshot: &Snapshot) -> Vec<Verdict> {
    let removals = &snapshot.nodes[0].removals;
    let held_posts = snapshot.nodes.iter().flat_map(|node| &node.posts);
    let posts: BTreeSet<_> = held_posts.chain(&snapshot.expectations.posts).cloned().collect();
    let mut verdicts = Vec::new();
    for (number, node) in snapshot.iter() {
        if number > 0 && !removals.is_empty() {
            let subject = format!("node {number} against the founder");
            verdicts.push(Verdict::new(AllKnowTheRemovals, subject, compare(&node.removals, removals)));
        }
        if !posts.is_empty() {
            verdicts.push(Verdict::new(AllHaveThePosts, format!("node {number}"), compare(&node.posts, &posts)));
        }
    }
    verdicts
}
