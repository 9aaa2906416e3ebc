//! Tells the user of `neblo up` when the node becomes ready, when it is not ready any more, and why it waits.

use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::internal::HandleExt;
use neblo_protocol::client::AnonymitySet;

use super::circle_notices::list_warnings;
use crate::{
    frontend::{
        api::{Computers, Reached, Status},
        output::Output,
    },
    node::{
        DataDir, Net, Service,
        diagnosis::{explain_few, find_duplicate_id},
    },
    problem::{Code, Problem},
};

/// Shortest time between two reads of the status.
const LEAST_PAUSE: Duration = Duration::from_secs(1);
/// The pause grows by so much with each member, because a read takes longer and changes come more often.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(50);
/// Seconds without paths before the node says so. Most paths are rebuilt sooner.
const REPORT_LOSS_AFTER: u64 = 5;
/// Seconds before the node explains that other nodes are missing.
const EXPLAIN_NODES_AFTER: u64 = 2;
/// Seconds before the node explains that only its paths are missing.
const EXPLAIN_PATHS_AFTER: u64 = 20;

/// Explains that the computers of a circle belong to too few people.
fn explain_few_people(people: usize) -> Problem {
    let people = if people < 2 { "one person".to_owned() } else { format!("{people} people") };
    let message = format!(
        "the computers here count as {people}, because all behind one code count as one; with fewer than {}, the others can tell what \
         you do",
        AnonymitySet::LEAST
    );
    Problem::new(Code::Unreachable, message).hint(
        "if you trust them, add --allow-weak to your commands; otherwise wait for friends with codes of their own",
    )
}

/// Reports changes until the node stops.
pub(super) async fn report_readiness(service: Service, net: Arc<Net>, data: Arc<DataDir>, out: Output) {
    let clock = data.clock();
    let (mut was_ready, mut has_explained) = (false, false);
    let (mut had_twin, mut warned) = (false, Vec::new());
    let mut activity = net.host().watch_activity();
    let Ok(mut watcher) = net.host().handle().watch().await else { return };
    let mut unready_since = Some(clock.now());
    let mut explain_at = unready_since;
    let mut looked_at = clock.now();
    loop {
        let deadline = explain_at.take();
        tokio::select! {
            _ = activity.wait_for_change() => {}
            _ = watcher.changed() => {}
            () = clock.sleep_until(deadline.unwrap_or(looked_at)), if deadline.is_some() => {}
        }
        let members = u32::try_from(watcher.get().members.len()).unwrap_or_default();
        clock.sleep_until(looked_at + LEAST_PAUSE.max(PAUSE_PER_MEMBER * members)).await;
        looked_at = clock.now();
        let status = match service.report_status().await {
            Ok(status) => status,
            Err(problem) if problem.code == Code::NotRunning => return,
            // The node was suspended for a minute.
            Err(_) => continue,
        };
        let before = std::mem::replace(&mut warned, status.circle.as_ref().map(list_warnings).unwrap_or_default());
        for (_, warning) in warned.iter().filter(|warning| !before.contains(warning)) {
            out.say(format_args!("warning: {warning}"));
        }
        let twin = find_duplicate_id(&net, &data).map(Problem::from);
        let has_twin = twin.is_some();
        if let Some(twin) = twin.filter(|_| !had_twin) {
            out.say(format_args!("warning: {twin}"));
        }
        had_twin = has_twin;
        if has_twin && was_ready {
            // It loses its neighbours and finds them again, over and over.
            continue;
        }
        if status.ready {
            if !was_ready || has_explained {
                out.say(format_args!("ready: {}", describe_circle(&status)));
            }
            (was_ready, has_explained, unready_since) = (true, false, None);
            continue;
        }
        let since = *unready_since.get_or_insert(looked_at);
        if !has_explained {
            explain_at = choose_delay(was_ready, &status).map(|seconds| since + Duration::from_secs(seconds));
        }
        if explain_at.take_if(|time| *time <= looked_at).is_some() {
            let state = if was_ready { "no longer ready" } else { "not ready" };
            out.say(format_args!("{state}: {}", explain_wait(&status)));
            has_explained = true;
        }
    }
}

/// Returns the seconds after which the user learns why the node is not ready.
fn choose_delay(was_ready: bool, status: &Status) -> Option<u64> {
    if was_ready {
        return Some(REPORT_LOSS_AFTER);
    }
    // The joiner reports why a node is off the ring.
    let nodes = count_nodes(status)?;
    let is_missing_nodes = nodes < needed_nodes(status) && !knows_more(nodes, status);
    Some(if is_missing_nodes { EXPLAIN_NODES_AFTER } else { EXPLAIN_PATHS_AFTER })
}

/// Describes to users among how many others they are.
pub(crate) fn describe_circle(status: &Status) -> String {
    match (&status.computers, &status.circle) {
        (Some(computers), _) => computers.to_string(),
        (None, Some(circle)) if circle.people_here > 1 => format!("{} people are here", circle.people_here),
        (None, _) => "more than 8 computers are here".to_owned(),
    }
}

/// Nodes that must be here before this one shares anything.
fn needed_nodes(status: &Status) -> usize {
    if status.allows_weak == Some(true) { 2 } else { AnonymitySet::LEAST }
}

/// Nodes on the ring that this one can see, itself included.
fn count_nodes(status: &Status) -> Option<usize> {
    status.ring.as_ref().map(|ring| ring.successors.saturating_add(1))
}

/// Whether this node is connected to others that are not on its ring of `nodes` yet.
fn knows_more(nodes: usize, status: &Status) -> bool {
    status.connections >= nodes
}

/// Explains why a node is not ready.
pub(crate) fn explain_wait(status: &Status) -> Problem {
    if let (Some(trouble), Some(next)) = (&status.trouble, &status.next_step) {
        return Problem::new(Code::Unreachable, trouble).hint(next);
    }
    if status.reachability.state == Reached::Unreachable {
        let cause = status.places.as_deref().unwrap_or("no friend with an open port relays for it");
        let own_step = status.reachability.to_do.as_ref().map(|to_do| format!("; or {to_do}")).unwrap_or_default();
        return Problem::new(Code::Unreachable, format!("further friends cannot reach this computer: {cause}"))
            .hint(format!("ask the friend with an open port to come online, and to leave limits.relay on{own_step}"));
    }
    let needed = needed_nodes(status);
    let (message, next) = match count_nodes(status) {
        None => (
            format!("the node is not connected to the others yet{}", describe_trouble(status)),
            "joining takes up to a minute; after that, check that a friend's node is running, and what its status says",
        ),
        Some(nodes) if nodes < needed && knows_more(nodes, status) => (
            format!("{} computers are here, but not all in one network yet", status.connections + 1),
            "meeting takes up to a minute; after that, compare the network's name in `neblo status`",
        ),
        Some(nodes) if nodes < needed => {
            return explain_few(status.computers.as_ref().unwrap_or(&Computers { here: nodes, away: Vec::new() }))
                .into();
        }
        // Computers that are on the ring, but not in the subgroup, are not counted yet.
        Some(_)
            if needed > 2
                && status.subgroup.as_ref().is_some_and(|subgroup| subgroup.members >= needed)
                && status.circle.as_ref().is_some_and(|circle| (1..needed).contains(&circle.people_here)) =>
        {
            return explain_few_people(status.count_people().unwrap_or(1));
        }
        Some(_) => (
            "the node is still finding ways to the others".to_owned(),
            "that takes up to a minute, and `neblo paths` shows it; after that, some friends cannot reach each other, and one more of you must open a port",
        ),
    };
    Problem::new(Code::Unreachable, message).hint(next)
}

fn describe_trouble(status: &Status) -> String {
    status.trouble.as_ref().map(|trouble| format!(": {trouble}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::api::{Circle, Ring, Role, Subgroup};

    #[test]
    fn codes_get_the_blame_only_if_enough_computers_are_in_the_subgroup() {
        let explain = |members: Option<usize>| {
            let subgroup = members.map(|members| Subgroup {
                id: String::new(),
                role: Role::Member,
                leader: None,
                members,
                candidate: None,
            });
            let ring = Some(Ring { successors: 3, ..Ring::default() });
            let circle = Some(Circle { people_here: 1, ..Circle::default() });
            explain_wait(&Status { ring, subgroup, circle, ..Status::default() }).message
        };
        assert_eq!(explain(None), "the node is still finding ways to the others");
        assert_eq!(explain(Some(1)), "the node is still finding ways to the others");
        assert!(explain(Some(4)).starts_with("the computers here count as one person"));
    }

    #[test]
    fn each_reason_to_wait_has_its_own_next_step() {
        let (trouble, next_step) = (Some("no network".to_owned()), Some("plug it in".to_owned()));
        let cut_off = Status { ring: Some(Ring::default()), trouble, next_step, ..Status::default() };
        assert_eq!(explain_wait(&cut_off).to_string(), "no network\n  next: plug it in");
        let explain = |ring| explain_wait(&Status { ring, ..Status::default() }).to_string();
        let with_successors = |successors| explain(Some(Ring { successors, ..Ring::default() }));
        assert!(explain(None).contains("check that a friend's node is running"));
        assert!(with_successors(0).contains("neblo invite"));
        assert!(with_successors(2).contains("--allow-weak"));
        assert!(with_successors(3).contains("neblo paths"));
        let joining = Status { ring: Some(Ring::default()), connections: 5, ..Status::default() };
        assert!(explain_wait(&joining).to_string().contains("up to a minute"));
        let mut unreachable = joining;
        unreachable.reachability.state = Reached::Unreachable;
        assert!(explain_wait(&unreachable).to_string().contains("no friend with an open port"));
    }
}
