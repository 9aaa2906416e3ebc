//! A keeper serves in the open. The tests play the program's part: they decide when it has a copy, and when a publisher hands over.

use std::collections::BTreeSet;

use neblo_protocol::interface::{Announcement, Failure, Hit, Purpose, Token};
use neblo_protocol::node::Input;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const PEOPLE: u32 = 12;
/// These two never sleep.
const KEEPER: u32 = 0;
const SPY: u32 = 1;
pub(super) const STEP: Duration = Duration::from_secs(900);
pub(super) const STEPS_A_DAY: usize = 96;
const DAYS: usize = 28;

fn describe(name: &str) -> Announcement {
    Announcement { secret: *blake3::hash(name.as_bytes()).as_bytes(), payload: name.into(), expiry_day: 30_000 }
}

/// Sends a command, and returns its answers up to the one that `is_last` accepts.
fn ask(
    sim: &mut Simulation,
    peer: u32,
    command: impl FnOnce(Token) -> Command<u32>,
    is_last: fn(&Answer) -> bool,
) -> Vec<Answer> {
    let token = sim.command(peer, command);
    sim.run_until(Duration::from_secs(30), |sim| sim.answers(peer, token).iter().any(is_last));
    sim.take_answers().remove(&(peer, token)).unwrap_or_default()
}

fn find(sim: &mut Simulation, peer: u32, row: &Announcement) -> Option<Hit> {
    let (query, window) = (row.payload.clone(), Duration::from_secs(3));
    let look_up = |token| Command::Lookup { token, query, limit: 5, window, allow_weak: true };
    let answers = ask(sim, peer, look_up, |it| matches!(it, Answer::LookupEnded { .. } | Answer::Failed(_)));
    let mut hits =
        answers.into_iter().flat_map(|it| if let Answer::Hits { hits, .. } = it { hits } else { Vec::new() });
    hits.find(|hit| *hit.payload == *row.payload)
}

/// Opens a stream to a row. `server` is the member that serves it in the open.
fn open(sim: &mut Simulation, peer: u32, row: &Announcement, server: Option<u32>, allow_weak: bool) -> Option<Answer> {
    let hit = Box::new(find(sim, peer, row)?);
    let connect = |token| match server {
        Some(server) => Command::ConnectToServer { token, hit, allow_weak, server },
        None => Command::Connect { token, hit, allow_weak },
    };
    ask(sim, peer, connect, |_| true).pop()
}

fn is_open(answer: Option<Answer>) -> bool {
    matches!(answer, Some(Answer::Ok))
}

fn serve_openly(sim: &mut Simulation, peer: u32, row: &Announcement) {
    sim.command(peer, |token| Command::AnnounceOpenly { token, announcement: row.clone() });
    sim.run(Duration::from_secs(3));
}

#[test]
fn a_member_or_the_leader_serves_in_the_open_and_outlasts_a_change_of_leader() {
    let mut friends = Friends::gather(5_800, 8, Config::default());
    let (sim, rows) = (&mut friends.sim, [(0, describe("of the leader")), (3, describe("of a member"))]);
    for (server, row) in &rows {
        serve_openly(sim, *server, row);
        for peer in 0..8 {
            assert!(is_open(open(sim, peer, row, Some(*server), true)), "{peer} does not reach {server}");
        }
    }
    // It fetches in the open too, from a publisher that hides.
    announce(sim, 5, b"hidden");
    sim.run(Duration::from_secs(5));
    let hit = Box::new(look_up(sim, 3, b"hidden").0.remove(0));
    assert!(is_open(ask(sim, 3, |token| Command::ConnectOpenly { token, hit }, |_| true).pop()));

    sim.kill(0);
    friends.wait_until_together(&(1..8).collect::<Vec<_>>(), 120);
    friends.sim.run(Duration::from_secs(30));
    assert!(is_open(open(&mut friends.sim, 6, &rows[1].1, Some(3), true)));
}

#[test]
fn a_keeper_is_not_the_first_relay_of_those_whom_it_serves() {
    let mut friends = Friends::gather(5_810, 8, Config::default());
    // Members draw their first relays for good.
    friends.sim.run(Duration::from_secs(30));
    let mut refused = BTreeSet::new();
    // Each member in turn serves. One of them is the first relay of host 7.
    for server in 0..7 {
        let row = describe(&format!("film {server}"));
        serve_openly(&mut friends.sim, server, &row);
        match open(&mut friends.sim, 7, &row, Some(server), false) {
            Some(Answer::Ok) => {}
            Some(Answer::Failed(Failure::ServerIsFirstRelay)) => drop(refused.insert(server)),
            other => panic!("{other:?}"),
        }
    }
    let [server] = Vec::from_iter(refused)[..] else { panic!("not exactly one member is its first relay") };
    let row = describe(&format!("film {server}"));
    assert!(is_open(open(&mut friends.sim, 7, &row, Some(server), true)));
    // Consent to a circle of fewer than four does not cover a keeper as first relay.
    friends.sim.command(7, |_| Command::AllowWeak);
    let answer = open(&mut friends.sim, 7, &row, Some(server), false);
    assert!(matches!(answer, Some(Answer::Failed(Failure::ServerIsFirstRelay))), "{answer:?}");
    friends.sim.command(7, |_| Command::AvoidFirstRelays { peers: vec![server] });
    friends.sim.run(Duration::from_secs(30));
    assert!(is_open(open(&mut friends.sim, 7, &row, Some(server), false)));
}

#[test]
fn a_member_leaves_its_first_relay_when_that_begins_to_serve_in_the_open() {
    let mut sim = Friends::gather(5_812, 8, Config::default()).sim;
    // Members draw their first relays for good.
    sim.run(Duration::from_secs(30));
    announce(&mut sim, 7, b"hidden");
    sim.run(Duration::from_secs(5));
    let server = crate::hostile::hops(&sim, 7, Purpose::Publishing)[1];
    let row = describe("film");
    serve_openly(&mut sim, server, &row);
    sim.run(Duration::from_secs(30));
    let answer = open(&mut sim, 7, &row, Some(server), false);
    assert!(matches!(answer, Some(Answer::Ok)), "{answer:?}");
}

#[test]
fn trust_among_three_covers_the_keeper_until_it_is_taken_back() {
    let (mut sim, row) = (Friends::gather(5_811, 3, Config::default()).sim, describe("film"));
    serve_openly(&mut sim, 1, &row);
    let is_refused = |answer| matches!(answer, Some(Answer::Failed(Failure::TooWeak { members: 3 })));
    assert!(is_refused(open(&mut sim, 2, &row, Some(1), false)));
    sim.command(2, |_| Command::AllowWeak);
    assert!(is_open(open(&mut sim, 2, &row, Some(1), false)));
    sim.command(2, |_| Command::RefuseWeak);
    assert!(is_refused(open(&mut sim, 2, &row, Some(1), false)));
}

/// Each stream shows the keeper a last relay, which is all that `roles` lets it see.
#[test]
fn among_four_streams_reach_the_keeper_over_every_kind_of_path() {
    for keeper in [0, 1] {
        let mut kinds = BTreeSet::new();
        for seed in all_seeds(5_830..5_854) {
            let (mut sim, row) = (Friends::gather(seed, 4, Config::default()).sim, describe("film"));
            (2..4).for_each(|peer| _ = sim.command(peer, |_| Command::AvoidFirstRelays { peers: vec![keeper] }));
            serve_openly(&mut sim, keeper, &row);
            for reader in 2..4 {
                assert!(is_open(open(&mut sim, reader, &row, Some(keeper), false)), "seed {seed}");
                let mut path = crate::hostile::hops(&sim, reader, Purpose::Downloading);
                path.pop();
                kinds.insert((path.len() - 1, path.last() == Some(&reader)));
                path.push(keeper);
                path.dedup();
                let stream = sim.streams().values().rfind(|stream| stream.accepted.is_some()).unwrap();
                assert_eq!(stream.hops, path, "seed {seed}");
            }
        }
        assert_eq!(kinds, BTreeSet::from([(1, false), (2, false), (2, true)]));
    }
}

/// Among four, only one member besides the keeper can be a first relay. A dial to it can fail, for example just after its restart.
#[test]
fn among_four_a_failed_dial_does_not_make_the_keeper_the_first_relay() {
    let (keeper, reader, other) = (1, 2, 3);
    for seed in all_seeds(5_860..5_868) {
        let (mut sim, row) = (Friends::gather(seed, 4, Config::default()).sim, describe("film"));
        // The reader draws its first relays before the keeper is one.
        sim.run(Duration::from_secs(30));
        assert!(find(&mut sim, reader, &row).is_none());
        assert!(sim.node(reader).paths().first_relays().all().iter().any(|(_, peer)| *peer == keeper));
        sim.command(reader, |_| Command::AvoidFirstRelays { peers: vec![keeper] });
        serve_openly(&mut sim, keeper, &row);
        assert!(is_open(open(&mut sim, reader, &row, Some(keeper), false)), "seed {seed}");
        sim.hand_in(reader, Input::Unreachable(other));
        let answer = open(&mut sim, reader, &row, Some(keeper), false);
        assert!(matches!(answer, Some(Answer::Ok)), "seed {seed}: {answer:?}");
    }
}

/// Draws the steps in which a laptop is on: on 3 to 7 days a week, for 1 to 6 hours, mostly in the evening. These hours are assumed.
pub(super) fn draw_hours(rng: &mut ChaCha8Rng, days: usize) -> BTreeSet<usize> {
    let (often, mut on) = (rng.random_range(3.0 / 7.0..1.0), BTreeSet::new());
    for day in 0..days {
        if rng.random_bool(often) {
            // The sum is close to a normal distribution with a deviation of two hours.
            let deviation: usize = (0..3).map(|_| rng.random_range(0..=16)).sum();
            let start = day * STEPS_A_DAY + if rng.random_bool(0.75) { 19 * 4 } else { 11 * 4 } + deviation - 24;
            on.extend(start..start + rng.random_range(4..=24));
        }
    }
    on
}

struct Shared {
    publisher: u32,
    born: usize,
    row: Announcement,
    /// The keeper's row, once it has a copy.
    copy: Option<Announcement>,
    /// Steps in which the keeper has reached the publisher. It needs two, which is half an hour.
    fetched: u32,
    suspects: BTreeSet<u32>,
}

impl Shared {
    fn is_available(&self, sim: &mut Simulation, peer: u32, allow_weak: bool) -> bool {
        let server = self.copy.is_some().then_some(KEEPER);
        is_open(open(sim, peer, self.copy.as_ref().unwrap_or(&self.row), server, allow_weak))
    }
}

#[derive(Debug)]
#[expect(dead_code, reason = "the test prints them")]
struct Month {
    wishes: usize,
    /// Share of the downloads that start at once, if people trust a small circle.
    at_once: f64,
    /// The same if they wait until enough others are here.
    at_once_hidden: f64,
    /// Of the ten laptops, for each publication that the spy tries in every step.
    suspects: Vec<usize>,
}

/// Each laptop shares something once a week. Others want it within the following week.
fn run_month(seed: u64, has_keeper: bool) -> Month {
    const WATCHED: usize = 10;
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let hours: Vec<_> = (0..PEOPLE).map(|_| draw_hours(&mut rng, DAYS)).collect();
    // Slow rounds change nothing here, and save most of the run's time.
    let config =
        Config::default().with_stabilise_every(Duration::from_secs(20)).with_probe_after(Duration::from_secs(60));
    let mut friends = Friends::gather(seed, PEOPLE, config);
    friends.sim.model_idle_links(true);
    let (mut all, mut results) = (Vec::<Shared>::new(), Vec::new());
    let offer = |sim: &mut Simulation, it: &Shared| {
        sim.command(it.publisher, |token| Command::Announce { token, announcement: it.row.clone(), allow_weak: true });
    };
    for step in 0..DAYS * STEPS_A_DAY {
        let (began, before) = (friends.sim.now(), friends.sim.living());
        let on: BTreeSet<u32> = (SPY + 1..PEOPLE).filter(|peer| hours[*peer as usize].contains(&step)).collect();
        for peer in SPY + 1..PEOPLE {
            match (before.contains(&peer), on.contains(&peer)) {
                (true, false) => friends.sim.kill(peer),
                (false, true) => {
                    friends.restart(peer);
                    if has_keeper {
                        friends.sim.command(peer, |_| Command::AvoidFirstRelays { peers: vec![KEEPER] });
                    }
                    all.iter()
                        .filter(|it| it.publisher == peer && it.copy.is_none())
                        .for_each(|it| offer(&mut friends.sim, it));
                }
                _ => {}
            }
        }
        let sim = &mut friends.sim;
        for &publisher in &on {
            if all.iter().all(|it| it.publisher != publisher || step >= it.born + 7 * STEPS_A_DAY)
                && rng.random_bool(0.1)
            {
                let row = describe(&format!("<{}>", all.len()));
                all.push(Shared { publisher, born: step, row, copy: None, fetched: 0, suspects: on.clone() });
                offer(sim, &all[all.len() - 1]);
            }
        }
        sim.run(Duration::from_secs(180));
        for it in all.iter_mut().filter(|it| has_keeper && it.copy.is_none()) {
            let Some(hit) = find(sim, KEEPER, &it.row).map(Box::new) else { continue };
            let publication = hit.id();
            it.fetched +=
                u32::from(is_open(ask(sim, KEEPER, |token| Command::ConnectOpenly { token, hit }, |_| true).pop()));
            if it.fetched == 2 {
                serve_openly(sim, KEEPER, it.copy.insert(describe(&format!("copy of {:?}", it.row.payload))));
                sim.command(it.publisher, |token| Command::Withdraw { token, publication });
            }
        }
        // The spy sees whose row it is. A stream to the publisher's clears all who are away.
        for it in all.iter_mut().take(WATCHED).filter(|it| it.suspects.len() > 1) {
            if is_open(open(sim, SPY, &it.row, None, true)) {
                it.suspects.retain(|peer| on.contains(peer));
            }
        }
        for &peer in on.iter().filter(|_| step % 3 == 0) {
            let is_wanted =
                |it: &&Shared| it.publisher != peer && (it.born + 1..it.born + 7 * STEPS_A_DAY).contains(&step);
            if let Some(it) = all.iter().filter(is_wanted).choose(&mut rng) {
                let is_hidden = it.is_available(sim, peer, false);
                results.push((is_hidden || it.is_available(sim, peer, true), is_hidden));
            }
        }
        sim.run(STEP.saturating_sub(sim.now().since(began)));
    }
    assert!(all.iter().all(|it| it.suspects.contains(&it.publisher)), "seed {seed}: the spy has cleared a publisher");
    let share = |holds: fn(&&(bool, bool)) -> bool| results.iter().filter(holds).count() as f64 / results.len() as f64;
    let suspects = all.iter().take(WATCHED).map(|it| it.suspects.len()).collect();
    Month { wishes: results.len(), at_once: share(|it| it.0), at_once_hidden: share(|it| it.1), suspects }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn with_a_keeper_downloads_start_at_once_for_a_month() {
    let (with, without) = (run_month(5_820, true), run_month(5_820, false));
    println!("with a keeper: {with:.2?}\nwithout: {without:.2?}");
    assert!(with.at_once >= 0.95 && without.at_once < 0.5);
    assert!(with.suspects.iter().sum::<usize>() > without.suspects.iter().sum());
}
