//! Measures what a leader reveals when it publishes as a guest of another subgroup (design D12).

use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::interface::{Announcement, Answer, Command};

use super::log::{Step, Tag, next_value};
use super::watched::{SETTLE, Watched, leaders};

/// Observations about a leader that publishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Guest {
    /// Whether a leader indexed the publication.
    pub published: bool,
    /// Paths that it started in the subgroup that it leads.
    pub begun_at_home: u32,
    /// Paths that it started elsewhere.
    pub begun_elsewhere: u32,
    /// Other members of its guest subgroup and of the one that it leads.
    pub among: (u32, u32),
    /// Leaders listed as guests of a subgroup.
    pub listed: u32,
    /// Listed leaders that neither publish nor search.
    pub listed_idle: u32,
    /// Number of leaders.
    pub leaders: u32,
}

/// Lets a leader publish in a network of `n` nodes, and counts the leaders listed as guests some hours later.
pub fn guest(seed: u64, n: u32, subgroup_size: usize, hours: u32) -> Guest {
    let mut watched =
        Watched::grown(seed, n, Config::default().with_subgroup_size(subgroup_size), Duration::from_millis(150));
    let all = leaders(&watched.sim);
    let Some(leader) = all.get(1).copied() else { return Guest::default() };
    let home = watched.sim.node(leader).subgroups().home().map(|home| home.subgroup());
    let mut found = Guest { leaders: all.len() as u32, ..Guest::default() };
    // A leader without a guest membership may refuse the first attempt and start looking for one.
    for _ in 0..2 {
        let announcement = Announcement { secret: [9; 32], payload: b"from a leader".to_vec(), expiry_day: u32::MAX };
        let token = watched.sim.command(leader, |token| Command::Announce { token, announcement, allow_weak: false });
        // Keep the recorded steps, because they show in which subgroup the paths start.
        watched.sim.run(SETTLE);
        found.published |= matches!(watched.sim.answers(leader, token), [Answer::Announced(_)]);
    }
    let steps = std::mem::take(&mut *watched.steps.borrow_mut());
    let values = |step: &Step| match step.tag {
        Tag::Value(value) => value,
        Tag::Connection(connection, _) => connection,
    };
    let handed: Vec<[u8; 16]> = watched
        .log
        .steps
        .iter()
        .chain(steps.iter().map(|(step, _)| step))
        .filter(|step| step.to == leader)
        .map(|step| next_value(&values(step)))
        .collect();
    for (step, subgroup) in steps.iter().filter(|(step, _)| step.from == leader) {
        let to_end = watched
            .sim
            .node(step.to)
            .subgroups()
            .home()
            .is_some_and(|home| home.subgroup() == *subgroup && watched.sim.node(step.to).subgroups().leads());
        if to_end || handed.contains(&values(step)) {
            continue;
        }
        match Some(*subgroup) == home {
            true => found.begun_at_home += 1,
            false => found.begun_elsewhere += 1,
        }
    }
    let size = |subgroup| {
        let led = all.iter().filter_map(|leader| watched.sim.node(*leader).subgroups().home());
        led.filter(|home| Some(home.subgroup()) == subgroup).map(|home| home.list.members.len() as u32 - 1).next()
    };
    let away = watched.sim.node(leader).subgroups().guest().map(|guest| guest.subgroup());
    found.among = (size(away).unwrap_or(0), size(home).unwrap_or(0));
    watched.steps.borrow_mut().clear();
    watched.sim.run(Duration::from_secs(3_600) * hours);
    let all = leaders(&watched.sim);
    found.leaders = all.len() as u32;
    for other in &all {
        let Some(list) = watched.sim.node(*other).subgroups().home().map(|home| home.list.clone()) else { continue };
        let guests = list.members.iter().filter(|member| member.guest).map(|member| member.contact.peer);
        for guest in guests.filter(|guest| all.contains(guest)) {
            found.listed += 1;
            found.listed_idle += u32::from(guest != leader);
        }
    }
    found
}
