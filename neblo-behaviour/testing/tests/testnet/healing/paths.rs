//! Compares the hops of all paths in a snapshot, and checks what depends on whole paths.

use super::checker::require;
use super::snapshot::{Hop, NodeState, Snapshot};
use super::*;

/// More hops than any path has.
const MAX_HOPS: usize = 16;

pub(super) fn check(snapshot: &Snapshot) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    for (number, node) in snapshot.iter() {
        verdicts.extend(list_next_hops(node).map(|next| check_next_hop(snapshot, number, next)));
        verdicts.extend(list_previous_hops(node).map(|previous| check_previous_hop(snapshot, number, previous)));
        let readiness = Verdict::new(ReadyIsTrue, format!("node {number}"), check_readiness(snapshot, number));
        verdicts.push(readiness.excuse_if(node.has_named_wait && !node.is_ready));
    }
    for (file, publisher) in &snapshot.expectations.offered {
        let outcome = check_row(snapshot, file, *publisher);
        let verdict = Verdict::new(ARowLeadsToItsPublisher, format!("{file} of node {publisher}"), outcome);
        verdicts.push(verdict.excuse_if(snapshot.nodes[*publisher].has_named_wait));
    }
    verdicts
}

fn list_next_hops(node: &NodeState) -> impl Iterator<Item = Hop> {
    node.own_paths.iter().copied().chain(node.relayed_paths.iter().map(|(_, next)| *next))
}

fn list_previous_hops(node: &NodeState) -> impl Iterator<Item = Hop> {
    node.path_ends.iter().copied().chain(node.relayed_paths.iter().map(|(previous, _)| *previous))
}

fn check_next_hop(snapshot: &Snapshot, number: usize, next: Hop) -> Verdict {
    let back = Hop { peer: number, id: next.id };
    let is_held = list_previous_hops(&snapshot.nodes[next.peer]).any(|previous| previous == back);
    let role = if snapshot.nodes[number].own_paths.contains(&next) { "owns" } else { "relays" };
    let subject = format!("node {number} {role} the path {:x} to node {}", next.id, next.peer);
    Verdict::new(TheNextHopHoldsAPath, subject, require(is_held, || format!("node {} does not know it", next.peer)))
}

fn check_previous_hop(snapshot: &Snapshot, number: usize, previous: Hop) -> Verdict {
    let forth = Hop { peer: number, id: previous.id };
    let other = &snapshot.nodes[previous.peer];
    let is_held = list_next_hops(other).any(|next| next == forth) || other.delayed_breaks.contains(&forth);
    let role = if snapshot.nodes[number].path_ends.contains(&previous) { "ends" } else { "relays" };
    let subject = format!("node {number} {role} the path {:x} from node {}", previous.id, previous.peer);
    let outcome = require(is_held, || format!("node {} does not know it", previous.peer));
    Verdict::new(ThePreviousHopHoldsAPath, subject, outcome)
}

/// Follows a path from its owner. Returns the nodes on it, and the last hop as its leader has it, if the path is whole.
pub(super) fn follow(snapshot: &Snapshot, owner: usize, first: Hop) -> (Vec<usize>, Option<Hop>) {
    let mut route = Vec::new();
    let mut sender = owner;
    let mut hop = first;
    while route.len() < MAX_HOPS {
        route.push(hop.peer);
        let back = Hop { peer: sender, id: hop.id };
        let node = &snapshot.nodes[hop.peer];
        if node.leads.is_some() && node.path_ends.contains(&back) {
            return (route, Some(back));
        }
        let Some((_, next)) = node.relayed_paths.iter().find(|(previous, _)| *previous == back) else { break };
        sender = hop.peer;
        hop = *next;
    }
    (route, None)
}

fn check_row(snapshot: &Snapshot, file: &str, publisher: usize) -> Result<(), String> {
    let routes: Vec<_> =
        snapshot.nodes[publisher].own_paths.iter().map(|first| follow(snapshot, publisher, *first)).collect();
    let mut complaints = Vec::new();
    for (number, leader, subgroup) in snapshot.list_leaders() {
        for row in leader.rows.iter().filter(|row| row.file == file) {
            let is_of_row = |(route, end): &(Vec<usize>, Option<Hop>)| {
                route.last() == Some(&number) && end.is_some_and(|end| row.ends.contains(&end))
            };
            if !routes.iter().any(is_of_row) {
                complaints.push(format!(
                    "leader {number} has a row with the ends {:x?}, but no path of the publisher ends there",
                    row.ends
                ));
            } else if !leader.catalogue.contains(&(subgroup, file.to_owned())) {
                complaints.push(format!("leader {number} has a working row, but does not list it"));
            } else {
                return Ok(());
            }
        }
    }
    if complaints.is_empty() {
        return Err("no leader has a row".to_owned());
    }
    Err(complaints.join("; "))
}

fn check_readiness(snapshot: &Snapshot, number: usize) -> Result<(), String> {
    let node = &snapshot.nodes[number];
    require(node.is_ready, || "it is not ready".to_owned())?;
    let home = node.lists.first().ok_or("it says ready, but has no subgroup")?;
    if node.leads.is_none() {
        let leader = home.members[0];
        let state = &snapshot.nodes[leader];
        require(state.leads == Some(home.subgroup), || format!("it says ready, but node {leader} does not lead it"))?;
        let is_listed = state.find_list(home.subgroup).is_some_and(|list| list.members.contains(&number));
        require(is_listed, || format!("it says ready, but is not on the list of leader {leader}"))?;
        require(state.followers.contains(&number), || format!("it says ready, but gets no news of leader {leader}"))?;
    }
    let Some(first) = node.publishing_path else {
        // A leader sets up its paths when it needs them.
        return require(node.leads.is_some(), || "it says ready, but has no path for publishing".to_owned());
    };
    let (route, end) = follow(snapshot, number, first);
    require(end.is_some(), || format!("it says ready, but its path for publishing breaks at the last of {route:?}"))
}
