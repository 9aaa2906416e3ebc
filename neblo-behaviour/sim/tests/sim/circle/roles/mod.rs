//! Measures how well each role can guess the owner of a path, with 4 to 13 people online (design D10).
//!
//! `cargo test -p neblo-sim --test sim circle::roles -- --include-ignored --nocapture` prints the table of the threat model, and the figures below it.

mod guess;

use guess::Position::{First, Last, Middle};
use guess::{Guess, LEADER, Path, Place, Position, Sight, judge, share_known_by_elimination};
use neblo_protocol::config::Resources;
use neblo_protocol::context::Peer;
use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

use super::*;
use crate::relayed::CIRCUIT;
use crate::speeds::round;

/// Paths for each figure. Its standard error is then about 0.01.
const PATHS: usize = 2_000;
/// Circles for each figure. Each has other first relays.
const CIRCLES: u64 = 24;
/// Mean life of the paths for searching and downloading.
const PATH_LIFE: Duration = Duration::from_secs(1);
/// The keeper that does not lead.
const KEEPER: u32 = 1;
/// Uploads of the homes in Mbit/s.
const LINES: [u32; 13] = [40, 50, 10, 5, 20, 10, 40, 20, 5, 10, 20, 40, 10];
/// These routers change ports. No hole leads from them to those with odd numbers from 3 on.
const SYMMETRIC: [u32; 2] = [2, 8];
/// Largest difference between a measured chance and a stated one: four standard errors.
const TOLERANCE: f64 = 0.045;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evening {
    LeaderKeeps,
    MemberKeeps,
    /// The leader keeps. All others live behind routers, and their lines differ.
    Homes,
}

/// The count of each `Open`, by sender, receiver and id.
type Counts = BTreeMap<(u32, u32, u64), u8>;

/// A circle whose path setups the test sees.
struct Watched {
    seed: u64,
    friends: Friends,
    counts: Rc<RefCell<Counts>>,
}

impl Watched {
    fn gather(seed: u64, people: u32, evening: Evening, path_life: Option<Duration>) -> Self {
        let policy = Config::default().path_policy().with_unchecked_search_anew(path_life);
        let mut friends = Friends::found(seed, Config::default().with_path_policy(policy));
        friends.sim.model_idle_links(true);
        let counts = Rc::<RefCell<Counts>>::default();
        let seen = counts.clone();
        friends.sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Open(open)) = sent.frame {
                seen.borrow_mut().extend(open.left.map(|left| ((sent.from, sent.to, open.id), left)));
            }
        });
        for peer in 1..people {
            if evening == Evening::Homes {
                let resources = Resources::default().with_bandwidth(Some(round(LINES[peer as usize])));
                friends.config = friends.config.clone().with_resources(resources);
                let blocked = SYMMETRIC.into_iter().filter(|_| peer >= 3 && peer % 2 == 1);
                blocked.for_each(|other| friends.sim.block_direct(peer, other, true));
            }
            friends.invite(LEADER, peer, 1);
            match evening {
                Evening::Homes => friends.sim.set_origin(peer, CIRCUIT.to_vec()),
                Evening::MemberKeeps if peer != KEEPER => {
                    friends.sim.command(peer, |_| Command::AvoidFirstRelays { peers: vec![KEEPER] });
                }
                _ => {}
            }
            friends.sim.run(Duration::from_millis(100));
        }
        friends.wait_until_together(&Vec::from_iter(0..people), 30);
        // Homes check their routers first. Paths that stay date from the draw of the first relay for good.
        friends.sim.run(Duration::from_secs(if evening == Evening::Homes || path_life.is_none() { 16 } else { 2 }));
        Self { seed, friends, counts }
    }

    /// Follows the ready paths of all members for these purposes. It returns each path only once.
    fn list_paths(&self, purposes: &[Purpose]) -> Vec<Path> {
        let (sim, members) = (&self.friends.sim, crate::hostile::members(&self.friends.sim));
        let find_first = |owner: &u32| {
            let nodes = sim.node(*owner).details().first_relay_nodes;
            let in_use = members.iter().copied().find(|member| nodes.contains(&member.to_bytes()));
            // All paths of an owner may skip its first relay, and so outlive that one. The next path takes a spare.
            let mut spares = sim.node(*owner).paths().first_relays().all().into_iter().map(|(_, relay)| relay);
            (*owner, in_use.or_else(|| spares.find(|relay| members.contains(relay))).expect("a first relay"))
        };
        let first_relays: BTreeMap<_, _> = members.iter().map(find_first).collect();
        let follow = |owner: u32, purpose: Purpose| {
            let (mut places, mut previous, (mut relay, mut id)) =
                (Vec::new(), owner, sim.node(owner).paths().first_link(purpose)?);
            self.counts.borrow().get(&(owner, relay, id))?;
            while relay != LEADER {
                let (next, next_id) = sim.node(relay).paths().next_link((previous, id)).expect("a whole path");
                let left = self.counts.borrow_mut().remove(&(previous, relay, id)).unwrap();
                places.push(Place { previous, relay, next, left });
                (previous, relay, id) = (relay, next, next_id);
            }
            Some(Path { seed: self.seed, owner, places, first_relays: first_relays.clone() })
        };
        members.iter().flat_map(|owner| purposes.iter().filter_map(|purpose| follow(*owner, *purpose))).collect()
    }
}

/// Lets circles of one size set up paths again and again.
fn collect_paths(people: u32, evening: Evening) -> Vec<Path> {
    let mut paths = Vec::new();
    for (circle, seed) in (1..).zip(all_seeds(6_500..6_500 + CIRCLES)) {
        let mut watched = Watched::gather(seed + 100 * u64::from(people), people, evening, Some(PATH_LIFE));
        while paths.len() < circle * PATHS / CIRCLES as usize {
            watched.friends.sim.run(PATH_LIFE / 2);
            paths.extend(watched.list_paths(&[Purpose::Searching, Purpose::Downloading]));
        }
    }
    paths
}

/// Lists the sights of the relays in a position. An owner that relays for itself guesses nothing.
fn show_to_relays(paths: &[Path], position: Position) -> Vec<(&Path, Sight)> {
    let mut sights = Vec::new();
    for path in paths {
        let relays = list_others(path).filter(|member| path.find_position(*member) == Some(position));
        sights.extend(relays.map(|relay| (path, path.show_to(relay, false))));
    }
    sights
}

fn list_others(path: &Path) -> impl Iterator<Item = u32> {
    path.first_relays.keys().copied().filter(|member| *member != path.owner)
}

fn judge_relays(paths: &[Path], position: Position) -> Option<Guess> {
    judge(&Vec::from_iter(show_to_relays(paths, position).into_iter().map(|(_, sight)| sight)))
}

fn judge_leader(paths: &[Path], add: fn(Sight, &Path) -> Sight) -> Guess {
    judge(&Vec::from_iter(paths.iter().map(|path| add(path.show_to(LEADER, true), path)))).unwrap()
}

/// Judges the members at the other end of a stream. They may relay it too, but as first relays they have a column of their own.
fn judge_other_ends(paths: &[Path], is_end: fn(u32) -> bool) -> Guess {
    let mut sights = Vec::new();
    for path in paths {
        let is_first = |member| path.find_position(member) == Some(First);
        sights.extend(list_others(path).filter(|it| is_end(*it) && !is_first(*it)).map(|it| path.show_to(it, true)));
    }
    judge(&sights).unwrap()
}

/// Checks the promise for a role other than the first relay.
#[track_caller]
fn check_hidden(guess: Option<Guess>, what: &str) {
    assert!(guess.is_none_or(|guess| guess.suspects >= 2 && !guess.rules_out_strangers), "{what}: {guess:?}");
}

/// Checks that the last relay tells the leader nothing.
#[track_caller]
fn check_blind(guess: Guess, people: u32, what: &str) {
    assert!(guess.chance < 1.0 / f64::from(people - 1) + TOLERANCE, "{what}: {guess:?}");
}

/// Measures one row of the threat model's table, and compares the two.
fn check_row(people: u32) {
    let (paths, apart) = (collect_paths(people, Evening::LeaderKeeps), collect_paths(people, Evening::MemberKeeps));
    let is_keeper_first = |path: &Path| path.find_position(KEEPER) == Some(First);
    assert!(!apart.iter().any(is_keeper_first));
    let [leader, both] = [&apart, &paths].map(|paths| judge_leader(paths, |sight, _| sight));
    let [first, middle, last] = [First, Middle, Last].map(|position| judge_relays(&paths, position));
    let (keeper, other_end) = (judge_other_ends(&apart, |it| it == KEEPER), judge_other_ends(&paths, |_| true));
    let row = [first, middle, last, Some(leader), Some(keeper), Some(both), Some(other_end)];
    let timed = judge_leader(&paths, Sight::with_length);
    let later = [show_to_relays(&paths, Middle), show_to_relays(&paths, Last)].concat();
    let own = paths.iter().filter(|path| path.last_relay() == path.owner).count() as f64 / paths.len() as f64;
    let write = |guess: Option<Guess>| guess.map_or("none".into(), |it| format!("{:.2} ({})", it.chance, it.suspects));
    println!(
        "| {people} | {} |\n    own last relay {own:.2}; a leader with a clock {}; later relays know by elimination {:.2}",
        row.map(write).join(" | "),
        write(Some(timed)),
        share_known_by_elimination(&later),
    );

    row[1..].iter().for_each(|guess| check_hidden(*guess, &format!("{people} online")));
    [leader, both].into_iter().for_each(|guess| check_blind(guess, people, "the leader"));
    assert!((own - 1.0 / f64::from(people - 1)).abs() < TOLERANCE && timed.suspects >= 2);

    let document = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/threat-model.md")).unwrap();
    let stated = document.lines().find_map(|line| line.strip_prefix(&format!("| {people} | "))).expect("a row");
    let cells: Vec<_> = stated.trim_end_matches(" |").split(" | ").collect();
    assert_eq!(cells.len(), row.len());
    for (cell, guess) in cells.into_iter().zip(row) {
        let is_right = match (cell.split_once(' '), guess) {
            (Some((chance, suspects)), Some(guess)) => {
                (chance.parse::<f64>().unwrap() - guess.chance).abs() < TOLERANCE
                    && suspects == format!("({})", guess.suspects)
            }
            (stated, guess) => stated.is_none() && guess.is_none(),
        };
        assert!(is_right, "{people} online: the threat model says {cell}, but the run gives {guess:?}");
    }
}

#[test]
fn four_online_match_the_threat_model() {
    check_row(4);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn five_to_thirteen_online_match_the_threat_model() {
    (5..=13).for_each(check_row);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn slow_lines_and_routers_tell_the_leader_nothing() {
    for people in [4, 5, 6, 9] {
        let paths = collect_paths(people, Evening::Homes);
        let leader = judge_leader(&paths, |sight, _| sight.with_names());
        let named = |position| {
            Vec::from_iter(show_to_relays(&paths, position).into_iter().map(|(_, sight)| sight.with_names()))
        };
        let [middle, last] = [Middle, Last].map(|position| judge(&named(position)).map(|guess| guess.chance));
        println!(
            "{people} homes, lines and routers known: leader {:.2}, middle {middle:.2?}, last {last:.2?}",
            leader.chance
        );
        check_blind(leader, people, "homes");
        for guess in
            [judge_relays(&paths, Middle), judge_relays(&paths, Last), Some(judge_other_ends(&paths, |_| true))]
        {
            check_hidden(guess, &format!("{people} homes"));
        }
    }
}

/// Relays repair the paths through a member that dies. If four are left, owners also replace the paths with a middle relay.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn paths_hide_their_owners_after_a_member_has_died() {
    for people in [4, 5, 8] {
        let mut paths = Vec::new();
        for seed in all_seeds(8_000..8_000 + 480 / u64::from(people)) {
            let mut watched = Watched::gather(seed, people + 1, Evening::LeaderKeeps, None);
            watched.friends.sim.kill(people);
            watched.friends.sim.run(Duration::from_secs(5));
            let after = watched.list_paths(&Purpose::ALL);
            assert_eq!(after.len(), Purpose::ALL.len() * (people as usize - 1), "seed {seed}");
            paths.extend(after);
        }
        let leader = judge_leader(&paths, |sight, _| sight);
        println!("{people} left: the leader names {:.2} of {} owners", leader.chance, paths.len());
        check_blind(leader, people, "after a death");
        for guess in
            [judge_relays(&paths, Middle), judge_relays(&paths, Last), Some(judge_other_ends(&paths, |_| true))]
        {
            check_hidden(guess, &format!("{people} left"));
        }
    }
}

/// The leader knows that a path from the time of three belongs to one of two.
#[test]
fn no_path_outlasts_the_arrival_of_the_fourth() {
    let mut watched = Watched::gather(8_200, 3, Evening::LeaderKeeps, Some(Duration::from_secs(3_600)));
    let friends = &mut watched.friends;
    friends.sim.command(1, |_| Command::AllowWeak);
    announce(&mut friends.sim, 1, b"photo");
    friends.sim.run(Duration::from_secs(3));
    let hit = look_up(&mut friends.sim, 1, b"photo").0.remove(0);
    connect(&mut friends.sim, 1, &hit).unwrap();
    let list_links = |sim: &Simulation| Purpose::ALL.map(|purpose| sim.node(1).paths().first_link(purpose));
    let before = list_links(&friends.sim);
    friends.invite(LEADER, 3, 1);
    friends.wait_until_together(&[0, 1, 2, 3], 30);
    friends.sim.run(Duration::from_secs(2));
    assert!(before.iter().zip(list_links(&friends.sim)).all(|(old, new)| old.is_some() && *old != new));
}
