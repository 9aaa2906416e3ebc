//! Circles in which few friends are reachable, and the others live behind routers (design D24).
//!
//! `NEBLO_ALL_SEEDS=1 cargo test -p neblo-sim --test sim circle::homes -- --nocapture` prints the figures.

use std::collections::BTreeSet;

use neblo_protocol::config::Resources;
use neblo_protocol::context::Peer;
use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

use super::*;
use crate::relayed::CIRCUIT;
use crate::speeds::{find_rate, list_relays, round};

/// Uploads in Mbit/s. The founder comes first, and leads.
const LINES: [u32; 14] = [40, 50, 10, 5, 20, 10, 40, 20, 5, 10, 20, 40, 10, 50];
/// These routers change ports. No hole leads from them to those with even numbers, which filter by port.
const SYMMETRIC: [u32; 2] = [8, 12];
/// The friend who is reachable in all circles but the first, and has a fast line.
const CURIOUS: u32 = 1;
/// Time for all checks, and for the draw after them.
const SETTLED: Duration = Duration::from_secs(30);

/// Friends with routers. The first `public` of them are reachable.
struct Homes {
    friends: Friends,
    public: u32,
    lines: [u32; 14],
}

impl Homes {
    fn found(seed: u64, public: u32, lines: [u32; 14]) -> Self {
        let policy = Config::default().path_policy().with_search_anew(None);
        let mut friends = Friends::found(seed, Config::default().with_path_policy(policy));
        friends.sim.model_idle_links(true);
        let mut homes = Self { friends, public, lines };
        let pairs = SYMMETRIC.into_iter().flat_map(|one| (0..14).step_by(2).map(move |other| (one, other)));
        for (one, other) in pairs.filter(|(one, other)| *one.min(other) >= public && one != other) {
            homes.friends.sim.block_direct(one, other, true);
        }
        homes
    }

    fn gather(seed: u64, public: u32, lines: [u32; 14]) -> Self {
        let mut homes = Self::found(seed, public, lines);
        homes.grow(14);
        homes
    }

    /// Lets friends join until there are so many, and waits for their draws.
    fn grow(&mut self, people: u32) {
        for peer in self.friends.chains.len() as u32..people {
            self.state_speed(peer);
            self.friends.invite(0, peer, 1);
            self.set_address(peer);
            self.friends.sim.run(Duration::from_millis(500));
        }
        self.friends.wait_until_together(&(0..people).collect::<Vec<_>>(), 30);
        self.friends.sim.run(SETTLED);
    }

    fn restart(&mut self, peer: u32) {
        self.state_speed(peer);
        self.friends.restart(peer);
        self.set_address(peer);
        self.friends.sim.run(SETTLED + SETTLED);
    }

    fn state_speed(&mut self, peer: u32) {
        let resources = Resources::default().with_bandwidth(Some(round(self.lines[peer as usize])));
        self.friends.config = self.friends.config.clone().with_resources(resources);
    }

    fn set_address(&mut self, peer: u32) {
        if peer >= self.public {
            self.friends.sim.set_origin(peer, CIRCUIT.to_vec());
        }
    }

    /// Returns the first relay of all paths of a friend.
    fn find_first(&self, owner: u32) -> u32 {
        let node = self.friends.sim.node(owner);
        let nodes = node.details().first_relay_nodes;
        assert!(nodes.len() == 1 && node.paths().ready() == Purpose::ALL, "{owner} has the first relays {nodes:?}");
        (0..14).find(|peer: &u32| nodes[0] == peer.to_bytes()).unwrap()
    }

    fn count_carriers(&self, owner: u32) -> usize {
        self.friends.sim.node(owner).status().carriers
    }

    fn is_blocked(&self, one: u32, other: u32) -> bool {
        let blocks = |one: u32, other: u32| SYMMETRIC.contains(&one) && other.is_multiple_of(2);
        one.min(other) >= self.public && (blocks(one, other) || blocks(other, one))
    }

    /// Returns the rates of all downloads between members in Mbit/s, and how many of them cross a circuit.
    ///
    /// The slowest reachable friend carries each circuit.
    fn measure_rates(&self) -> (Vec<f64>, usize) {
        let slowest = (0..self.public).min_by_key(|peer| self.lines[*peer as usize]).unwrap();
        let (mut rates, mut relayed) = (Vec::new(), 0);
        for (publisher, requester) in (1..14).flat_map(|one| (1..14).map(move |other| (one, other))) {
            if publisher == requester {
                continue;
            }
            let down = list_relays(&self.friends.sim, publisher, Purpose::Publishing);
            let up = list_relays(&self.friends.sim, requester, Purpose::Downloading);
            let mut hops = [vec![publisher], down, up.into_iter().rev().collect(), vec![requester]].concat();
            hops.dedup();
            let circuits = hops.windows(2).filter(|link| self.is_blocked(link[0], link[1])).count();
            hops.pop();
            hops.extend([slowest].repeat(circuits));
            rates.push(find_rate(&hops, |peer| self.lines[peer as usize]));
            relayed += usize::from(circuits > 0);
        }
        (rates, relayed)
    }
}

#[test]
fn no_reachable_friend_is_the_first_relay_of_everybody() {
    let mut before = [0; 14];
    for public in [1, 2, 4, 14] {
        let (mut his, mut stated, mut owners) = (0.0, 0.0, 0.0);
        let (mut rates, mut relayed, mut carriers) = (Vec::new(), 0, [0; 14]);
        for seed in seeds(4_500..4_560) {
            let homes = Homes::gather(seed, public, LINES);
            for owner in 1..14 {
                let (first, node) = (homes.find_first(owner), homes.friends.sim.node(owner));
                assert!(
                    !homes.is_blocked(owner, first) && !node.details().is_first_link_relayed,
                    "seed {seed}: {owner}"
                );
                assert!(
                    LINES[first as usize] >= if SYMMETRIC.contains(&owner) { 10 } else { 20 },
                    "seed {seed}: {first}"
                );
                carriers[owner as usize] = homes.count_carriers(owner);
                assert!(carriers[owner as usize] >= before[owner as usize].max(6), "seed {seed}: {carriers:?}");
                if owner != CURIOUS {
                    his += f64::from(first == CURIOUS);
                    stated += node.status().odds_of_exposure(1);
                    owners += 1.0;
                }
            }
            let measured = homes.measure_rates();
            rates.extend(measured.0);
            relayed += measured.1;
        }
        before = carriers;
        rates.sort_by(f64::total_cmp);
        let (his, stated, median) = (his / owners, stated / owners, rates[rates.len() / 2]);
        let (mean, relayed) = (rates.iter().sum::<f64>() / rates.len() as f64, relayed as f64 / rates.len() as f64);
        println!(
            "{public:2} reachable: one friend is first relay of {his:.2} of {owners} members, the status says {stated:.2}; possible \
             first relays {:?}; downloads get {median:.1} Mbit/s in the median, {mean:.1} on average, {relayed:.2} cross a circuit",
            &carriers[1..]
        );
        assert!(his < stated + 0.07 && median >= 8.0 && relayed < 0.05);
    }
}

#[test]
fn six_first_relays_are_possible_whoever_has_the_fast_lines() {
    // The fast lines are behind the routers that change ports, and the reachable ones are slow.
    let lines = [5, 5, 5, 5, 40, 10, 40, 20, 50, 40, 20, 10, 50, 40];
    for public in [1, 2, 4] {
        let homes = Homes::gather(seeds(4_570..4_571).start, public, lines);
        for owner in 1..14 {
            assert!(homes.count_carriers(owner) >= 6, "{public} reachable: {owner}");
            assert!(lines[homes.find_first(owner) as usize] > 5, "{public} reachable: {owner}");
        }
    }
}

/// He carries the circuits, and so can make all hole punching fail. Then he lets holes through again, to move the others on.
#[test]
fn a_friend_who_blocks_all_holes_is_first_relay_of_one_in_six() {
    let (mut his, mut owners) = (0.0, 0.0);
    for seed in seeds(4_600..4_660) {
        let mut homes = Homes::found(seed, 2, LINES);
        let block = |homes: &mut Homes, is_blocked: fn(u32, u32) -> bool| {
            let pairs = (2..14).flat_map(|one| (2..one).map(move |other| (one, other)));
            pairs.for_each(|(one, other)| homes.friends.sim.block_direct(one, other, is_blocked(one, other)));
        };
        block(&mut homes, |_, _| true);
        homes.grow(14);
        let list_first = |homes: &Homes| (2..14).map(|owner| homes.find_first(owner)).collect::<Vec<_>>();
        let drawn = list_first(&homes);
        for (owner, first) in (2..14).zip(&drawn) {
            assert_eq!(homes.count_carriers(owner), 6, "seed {seed}");
            assert_eq!(homes.friends.sim.node(owner).details().is_first_link_relayed, *first != CURIOUS);
            his += f64::from(*first == CURIOUS);
            owners += 1.0;
        }
        for is_blocked in [|one, other| (one + other) % 2 == 0, |one, other| (one + other) % 2 == 1, |_, _| false] {
            block(&mut homes, is_blocked);
            homes.friends.sim.run(SETTLED);
            assert_eq!(list_first(&homes), drawn, "seed {seed}");
        }
    }
    println!("he blocks all holes, and is first relay of {:.2} of {owners} members", his / owners);
    assert!(his / owners < 1.0 / 6.0 + 0.07);
}

#[test]
fn a_first_relay_from_release_0_2_1_is_drawn_again_once() {
    let mut homes = Homes::gather(seeds(4_670..4_671).start, 2, LINES);
    let subgroup = homes.friends.sim.node(0).status().subgroup.unwrap();
    let mut drawn = BTreeSet::new();
    for owner in 2..10 {
        homes.friends.saved.borrow_mut().get_mut(&owner).unwrap().first_relays = vec![(subgroup, CURIOUS)];
        homes.restart(owner);
        let (first, carriers) = (homes.find_first(owner), homes.count_carriers(owner));
        assert!(carriers >= 6);
        homes.restart(owner);
        assert_eq!((homes.find_first(owner), homes.count_carriers(owner)), (first, carriers));
        drawn.insert(first);
    }
    assert!(drawn.len() > 2, "{drawn:?}");
}

#[test]
fn a_growing_circle_draws_again_among_six_and_says_so() {
    let mut drawn = BTreeSet::new();
    for seed in seeds(4_680..4_696) {
        let mut homes = Homes::found(seed, 1, [20; 14]);
        homes.grow(4);
        let early = homes.find_first(3);
        homes.grow(7);
        homes.restart(3);
        let possible = homes.friends.sim.node(3).details().possible_first_relays;
        assert_eq!((homes.find_first(3), homes.count_carriers(3), possible), (early, 2, 5), "seed {seed}");
        homes.grow(8);
        let last = homes.find_first(3);
        homes.grow(14);
        assert_eq!((homes.find_first(3), homes.count_carriers(3)), (last, 6), "seed {seed}");
        drawn.insert(last);
    }
    assert!(drawn.iter().any(|first| *first > 3), "{drawn:?}");
}

/// Each further first relay is another chance for an attacker.
#[test]
fn a_newcomer_shows_its_paths_to_one_friend() {
    for seed in seeds(4_700..4_716) {
        let mut homes = Homes::found(seed, 2, LINES);
        homes.grow(13);
        let seen = Rc::<RefCell<BTreeSet<u32>>>::default();
        let first_relays = seen.clone();
        homes.friends.sim.watch_frames(move |sent| {
            if sent.from == 13 && matches!(sent.frame, Frame::Path(PathMessage::Open(open)) if open.left == Some(3)) {
                first_relays.borrow_mut().insert(sent.to);
            }
        });
        homes.grow(14);
        assert_eq!(seen.take(), BTreeSet::from([homes.find_first(13)]), "seed {seed}");
    }
}

#[test]
fn homes_check_each_other_once_and_streams_arrive() {
    let mut homes = Homes::gather(seeds(4_720..4_721).start, 2, LINES);
    let sim = &mut homes.friends.sim;
    let checks = sim.frames["connectivity"];
    // The router of 8 lets no hole through to 2, 4, 6, 10 and 12.
    assert_eq!([8, 4, 3].map(|peer| sim.node(peer).details().relayed_members), [5, 2, 0]);
    announce(sim, 8, b"picture");
    sim.run(Duration::from_secs(600));
    let (hits, ..) = look_up(sim, 12, b"picture");
    connect(sim, 12, &hits[0]).unwrap();
    assert_eq!(sim.frames["connectivity"], checks);
}
