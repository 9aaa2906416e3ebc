//! Measures how often a leader can match a member's publishing path with its searching path.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::context::Time;
use neblo_protocol::interface::{Command, Purpose};

use super::subgroup::{Setting, Subgroup};
use super::watched::{SETTLE, Watched, leaders};

/// How often the simulation checks for newcomers with a searching path. Short enough to tell paths apart.
const LOOKED: Duration = Duration::from_secs(1);

/// How many pairs of paths the leader matched.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Linking {
    /// Members with both paths.
    pub pairs: u32,
    /// Link names that two paths share.
    pub shared_names: u32,
    /// Expected number of correct guesses from the last relay. Without a match, the leader picks at random.
    pub by_last_relay: f64,
    /// Correct guesses if the leader picks the path that opened closest in time.
    pub by_moment: u32,
    /// The same if the leader also follows replacements: it assumes that the newest path before each end replaced the old one.
    pub by_chain: u32,
    /// Expected number of correct guesses by chance.
    pub chance: f64,
}

/// The last link of a path: its last relay and opening time.
type End = (u32, Time);

/// The last links of both paths, for each member that has both.
fn ends(watched: &Watched) -> Vec<(u32, End, End)> {
    let opened: BTreeMap<(u32, u64), Time> =
        watched.log.steps.iter().map(|step| ((step.from, step.name), step.at)).collect();
    let end = |owner: u32, purpose: Purpose| {
        let (last, name, _) = *watched.links(owner, purpose).last()?;
        Some((last, *opened.get(&(last, name))?))
    };
    let both = |owner: u32| Some((owner, end(owner, Purpose::Publishing)?, end(owner, Purpose::Searching)?));
    watched.members().into_iter().filter_map(both).collect()
}

fn apart(one: Time, other: Time) -> Duration {
    one.since(other).max(other.since(one))
}

fn link_up(watched: &Watched) -> Linking {
    let ends = ends(watched);
    let all = watched.members().into_iter();
    let mut names: Vec<u64> = all
        .flat_map(|owner| Purpose::ALL.map(|purpose| watched.links(owner, purpose)))
        .flatten()
        .map(|(_, name, _)| name)
        .collect();
    let named = names.len();
    names.sort_unstable();
    names.dedup();
    let chains = Chains::seen_by(watched);
    let chance = 1.0 / ends.len().max(1) as f64;
    let mut found = Linking {
        pairs: ends.len() as u32,
        shared_names: (named - names.len()) as u32,
        chance: chance * ends.len() as f64,
        ..Linking::default()
    };
    for (owner, publishing, searching) in &ends {
        let same = ends.iter().filter(|(_, _, other)| other.0 == publishing.0).count();
        found.by_last_relay += match same {
            0 => chance,
            _ if searching.0 == publishing.0 => 1.0 / same as f64,
            _ => 0.0,
        };
        let nearest = ends.iter().min_by_key(|(_, _, other)| apart(other.1, publishing.1));
        found.by_moment += u32::from(nearest.is_some_and(|(nearest, ..)| nearest == owner));
        found.by_chain += u32::from(chains.follow(*publishing) == Some(*searching));
    }
    found
}

/// Opening and closing times of paths, as the leader sees them. It knows each path by its last relay and opening time.
struct Chains {
    /// Paths in order of opening, with their closing times.
    paths: Vec<(End, Option<Time>)>,
}

impl Chains {
    fn seen_by(watched: &Watched) -> Self {
        let leaders = leaders(&watched.sim);
        let closed: BTreeMap<(u32, u64), Time> =
            watched.closed.borrow().iter().map(|(at, link)| (*link, *at)).collect();
        let ends = watched.log.steps.iter().filter(|step| leaders.contains(&step.to));
        let mut paths: Vec<_> =
            ends.map(|step| ((step.from, step.at), closed.get(&(step.from, step.name)).copied())).collect();
        paths.sort_by_key(|((_, at), _)| *at);
        Self { paths }
    }

    /// Finds the path that opened closest in time and follows its replacements to the current one.
    fn follow(&self, publishing: End) -> Option<End> {
        let others = self.paths.iter().filter(|(path, _)| *path != publishing);
        let (mut path, mut ended) = *others.min_by_key(|((_, at), _)| apart(*at, publishing.1))?;
        while let Some(at) = ended {
            let next = self.paths.iter().rev().find(|((_, opened), _)| *opened < at && *opened > path.1);
            (path, ended) = *next?;
        }
        Some(path)
    }
}

fn config(n: u32) -> Config {
    Config::default().with_subgroup_size(n as usize)
}

/// Time after which every path with a random start has opened.
fn all_begun(config: &Config) -> Duration {
    config.path_policy().search_anew().unwrap_or_default() * 2 + SETTLE
}

/// Lets `n` nodes join one subgroup, `between` apart, and counts which paths the leader can match.
///
/// The first result is for several hours later, the second for the same time after a change of leader.
pub fn linking(seed: u64, n: u32, between: Duration, hours: u32) -> [Linking; 2] {
    let mut watched = Watched::grown(seed, n, config(n), between);
    watched.run(all_begun(&config(n)).max(Duration::from_secs(3_600) * hours));
    let later = link_up(&watched);
    watched.change_leader();
    watched.run(all_begun(&config(n)));
    [later, link_up(&watched)]
}

/// The same if every node searches as soon as it has joined. Random start times cannot hide that.
pub fn linking_of_hasty(seed: u64, n: u32, between: Duration) -> Linking {
    let mut watched = Watched::grown(seed, 4, config(n), between);
    for _ in 4..n {
        let joined = watched.sim.join(config(n), &[0]);
        watched.sim.run_until(SETTLE, |sim| sim.node(joined).is_ready(Purpose::Publishing));
        let query = b"picture".to_vec();
        let window = Duration::from_secs(1);
        watched.sim.command(joined, |token| Command::Lookup { token, query, limit: 10, window, allow_weak: true });
        watched.run(between);
    }
    watched.run(SETTLE);
    link_up(&watched)
}

/// Lets `newcomers` join an old subgroup of `n` nodes, `between` apart.
///
/// As soon as a newcomer has a searching path, the leader guesses which of all searching paths it is.
pub fn linking_of_newcomers(seed: u64, n: u32, newcomers: u32, between: Duration) -> Linking {
    let config = config(n + newcomers);
    let mut watched = Watched::grown(seed, n, config.clone(), Duration::from_secs(5));
    watched.run(all_begun(&config) * 2);
    let mut waiting = BTreeSet::new();
    let mut found = Linking::default();
    let mut next = watched.sim.now();
    let last = next + between * newcomers + all_begun(&config);
    while watched.sim.now() < last {
        if watched.sim.now() >= next && watched.sim.living().len() < (n + newcomers) as usize {
            waiting.insert(watched.sim.join(config.clone(), &[0]));
            next = next + between;
        }
        watched.run(LOOKED);
        let begun = |peer: &u32| watched.sim.node(*peer).paths().first_link(Purpose::Searching).is_some();
        let fresh: Vec<u32> = waiting.iter().filter(|peer| begun(peer)).copied().collect();
        if fresh.is_empty() {
            continue;
        }
        let ends = ends(&watched);
        for peer in fresh {
            waiting.remove(&peer);
            let Some((_, publishing, _)) = ends.iter().find(|(owner, ..)| *owner == peer) else { continue };
            // A searching path never opens before the publishing path of the same member.
            let since = ends.iter().filter(|(_, _, other)| other.1 >= publishing.1);
            let nearest = since.min_by_key(|(_, _, other)| apart(other.1, publishing.1));
            found.pairs += 1;
            found.chance += 1.0 / ends.len() as f64;
            found.by_moment += u32::from(nearest.is_some_and(|(nearest, ..)| *nearest == peer));
        }
    }
    found
}

/// How often a leader can match a member's publishing path with its searching path.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkedByLast {
    /// Members with both paths.
    pub pairs: u64,
    /// Link names or repair values that two paths of one owner share.
    pub shared: u64,
    /// Expected number of correct guesses. The leader picks a searching path with the same last relay, or any if there is none.
    pub right: f64,
}

impl LinkedByLast {
    /// Share of correct guesses.
    pub fn share(&self) -> f64 {
        self.right / self.pairs as f64
    }
}

/// Builds a publishing and a searching path for every member, `rounds` times. As in real nodes, both start at the same first relay.
///
/// The leader then guesses from the last relays alone.
pub fn linked_by_last(seed: u64, members: u32, rounds: u32) -> LinkedByLast {
    let mut subgroup = Subgroup::new(seed, Setting::hardened(members));
    let leader = subgroup.leader();
    let mut found = LinkedByLast::default();
    for round in 0..rounds {
        if round > 0 {
            subgroup.forget_all();
        }
        let owners = subgroup.members();
        for owner in &owners {
            subgroup.open_for(*owner, Purpose::Publishing);
            subgroup.open_for(*owner, Purpose::Searching);
        }
        subgroup.run(Duration::from_millis(1_400));
        subgroup.take_log();
        let last = |owner: u32, purpose: Purpose| {
            let links = subgroup.links(owner, purpose);
            let [.., (last, _), (end, _)] = *links.as_slice() else { return None };
            (end == leader).then_some(last)
        };
        let pairs: Vec<(u32, u32)> = owners
            .iter()
            .filter_map(|owner| Some((last(*owner, Purpose::Publishing)?, last(*owner, Purpose::Searching)?)))
            .collect();
        for owner in &owners {
            let names = |purpose: Purpose| subgroup.links(*owner, purpose).into_iter().map(|(_, name)| name);
            found.shared += names(Purpose::Publishing)
                .filter(|name| names(Purpose::Searching).any(|other| other == *name))
                .count() as u64;
        }
        for (publishing, searching) in &pairs {
            let alike = pairs.iter().filter(|(_, other)| other == publishing).count();
            found.pairs += 1;
            found.right += match alike {
                0 => 1.0 / pairs.len() as f64,
                _ if searching == publishing => 1.0 / alike as f64,
                _ => 0.0,
            };
        }
    }
    found
}
