//! Measures how often a member that reads a hidden message guesses its sender.
//!
//! Each reader uses all that it has seen of the call: who has brought each flight and each message, and in a small ring who owns the copies.
//! So a relay always matches a flight with its message. From the first half of the calls, it learns the best guess for each sight.

use std::collections::BTreeMap;

use neblo_protocol::messaging::placement;

use super::clients::add_client;
use super::*;
use crate::relayed::CIRCUIT;

const CALLS: usize = 4_000;
/// Up to this size, and beside clients, readers tell all members apart. In a larger ring, they go by distances, which the draw treats alike.
const SMALL_RING: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Exit,
    Forwarder,
    Owner,
    /// It has one of the roles above, and leads the subgroup.
    Leader,
    /// It has one of those roles, and is the last client's gateway.
    Gateway,
}

/// What one reader has seen of one call. Members appear as [`Ring::describe`] names them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sight {
    reader: usize,
    /// Who has brought something, and whether it was a flight.
    arrivals: BTreeSet<(usize, bool)>,
    owners: BTreeSet<usize>,
}

struct Observation {
    sight: Sight,
    roles: Vec<Role>,
    sender: usize,
}

struct Ring {
    sim: Simulation,
    /// The hosts in the order of their addresses.
    order: Vec<u32>,
    leader: Option<u32>,
    gateway: Option<u32>,
}

#[derive(Debug)]
struct Odds {
    by_role: BTreeMap<Role, f64>,
    /// Number of calls that the first of two relays can read.
    first_relay_reads: usize,
}

impl Ring {
    fn start(servers: usize, has_subgroups: bool) -> Self {
        Self::start_with(servers as u64, servers, has_subgroups)
    }

    /// Starts a ring without a small range. Its owner would read too few calls for a sample.
    fn start_even(servers: usize) -> Self {
        (0..).map(|seed| Self::start_with(seed, servers, true)).find(Self::is_even).unwrap()
    }

    fn is_even(&self) -> bool {
        let least = u128::MAX / 2 / self.order.len() as u128;
        let mut ranges = self.order.iter().filter_map(|host| self.sim.node(*host).ring().range());
        ranges.all(|(range, _)| range.after.distance_to(range.to).wrapping_sub(1) >= least)
    }

    fn start_with(seed: u64, servers: usize, has_subgroups: bool) -> Self {
        let mut sim = start_network_with(seed, servers, Config::default().with_subgroups(has_subgroups));
        assert!(sim.run_until(Duration::from_secs(120), is_ideal));
        for host in sim.living() {
            set_handler(&mut sim, host, HandlerKind::RequestReceiver, true);
        }
        sim.run(2 * SETTLING);
        sim.keep_events(false);
        sim.count_bytes(false);
        let mut order = sim.living();
        order.sort_by_key(|host| sim.node(*host).address());
        Self { leader: leaders(&sim).first().copied(), gateway: None, order, sim }
    }

    fn add_clients(mut self, count: usize, address: Option<&[u8]>) -> Self {
        for _ in 0..count {
            let client = add_client(&mut self.sim, Config::default(), address);
            self.sim.run(2 * SETTLING);
            let address = self.sim.node(client).find_joined_address().unwrap();
            assert_eq!(self.sim.node(client).address(), None);
            self.gateway = Some(find_owner(&self.sim, address));
            self.order.push(client);
        }
        self.sim.run(2 * SETTLING);
        self
    }

    fn tells_members_apart(&self) -> bool {
        self.order.len() <= SMALL_RING || self.gateway.is_some()
    }

    /// Names a host as the reader sees it.
    fn describe(&self, reader: u32, host: u32) -> usize {
        let find = |host| self.order.iter().position(|other| *other == host).unwrap();
        let origin = if self.tells_members_apart() { 0 } else { find(reader) };
        (find(host) + self.order.len() - origin) % self.order.len()
    }

    fn observe(&self, hops: &[Hop], reader: u32, sender: u32, owners: &BTreeSet<u32>) -> Option<Observation> {
        let count = |is_match: &dyn Fn(&Hop) -> bool, is_flight: bool| {
            hops.iter().filter(|hop| is_match(hop) && hop.flight.is_some() == is_flight).count()
        };
        let is_exit = count(&|hop| hop.to == reader, true) > count(&|hop| hop.from == reader, true);
        let is_owner = owners.contains(&reader);
        let is_forwarder = !is_owner && count(&|hop| hop.to == reader, false) > 0;
        if reader == sender || !(is_exit || is_owner || is_forwarder) {
            return None;
        }
        let roles = [
            (Role::Exit, is_exit),
            (Role::Forwarder, is_forwarder),
            (Role::Owner, is_owner),
            (Role::Leader, self.leader == Some(reader)),
            (Role::Gateway, self.gateway == Some(reader)),
        ];
        let arrivals = hops.iter().filter(|hop| hop.to == reader);
        let known_owners = owners.iter().filter(|_| self.tells_members_apart());
        let sight = Sight {
            reader: self.describe(reader, reader),
            arrivals: arrivals.map(|hop| (self.describe(reader, hop.from), hop.flight.is_some())).collect(),
            owners: known_owners.map(|owner| self.describe(reader, *owner)).collect(),
        };
        let roles = roles.into_iter().filter(|(_, has_role)| *has_role).map(|(role, _)| role).collect();
        Some(Observation { sight, roles, sender: self.describe(reader, sender) })
    }

    fn measure(&mut self, copies: u8) -> Odds {
        let watched = watch_hops(&mut self.sim);
        let mut observations = Vec::new();
        let mut first_relay_reads = 0;
        for call in 0..CALLS {
            let (sender, to) = (self.order[call % self.order.len()], name_address(call));
            let owners = (0..copies).map(|copy| find_owner(&self.sim, placement(to, copy))).collect();
            let token = start_request(&mut self.sim, sender, copies, to, false);
            assert!(wait_result(&mut self.sim, sender, token).is_ok());
            if copies > 1 {
                self.sim.run(Duration::from_millis(300));
            }
            self.sim.take_answers();
            let hops = watched.take();
            assert!((1..=3 * usize::from(copies)).contains(&count_flights(&hops)), "hiding adds three hops at most");
            if count_flights(&hops) == 3 * usize::from(copies) {
                first_relay_reads += usize::from(self.observe(&hops, hops[0].to, sender, &owners).is_some());
            }
            let readers: BTreeSet<u32> = hops.iter().map(|hop| hop.to).collect();
            observations.extend(readers.into_iter().filter_map(|reader| self.observe(&hops, reader, sender, &owners)));
        }
        Odds { by_role: guess(&observations), first_relay_reads }
    }
}

/// Returns the share of right guesses for each role.
fn guess(observations: &[Observation]) -> BTreeMap<Role, f64> {
    let (earlier, later) = observations.split_at(observations.len() / 2);
    let mut senders = BTreeMap::<&Sight, BTreeMap<usize, u32>>::new();
    for observation in earlier {
        *senders.entry(&observation.sight).or_default().entry(observation.sender).or_default() += 1;
    }
    let mut results = BTreeMap::<Role, Vec<bool>>::new();
    for observation in later {
        let likeliest = senders.get(&observation.sight).and_then(|all| all.iter().max_by_key(|(_, count)| **count));
        for role in &observation.roles {
            results.entry(*role).or_default().push(likeliest.is_some_and(|(sender, _)| *sender == observation.sender));
        }
    }
    let share = |results: &[bool]| results.iter().filter(|is_right| **is_right).count() as f64 / results.len() as f64;
    results.into_iter().map(|(role, results)| (role, share(&results))).collect()
}

/// Checks that no role guesses much better than `expected`. The margin covers the chance of the sample.
fn check(name: &str, odds: &Odds, expected: f64) {
    println!("{name}: {odds:.3?}");
    assert!(odds.by_role.contains_key(&Role::Exit) && odds.by_role.contains_key(&Role::Owner), "{name}");
    assert!(odds.by_role.values().all(|share| *share <= expected + 0.05), "{name}: {odds:?}");
    assert_eq!(odds.first_relay_reads, 0, "{name}: {odds:?}");
}

#[test]
fn among_4_and_5_nodes_a_reader_guesses_no_better_than_blindly() {
    for count in [4, 5] {
        let mut ring = Ring::start(count, true);
        for copies in [1, 3] {
            check(&format!("{count} nodes, {copies} copies"), &ring.measure(copies), 1.0 / (count - 1) as f64);
        }
    }
}

#[test]
fn among_10_20_and_64_nodes_a_reader_guesses_one_sender_in_nine_at_most() {
    for count in [10, 20, 64] {
        check(&format!("{count} nodes"), &Ring::start(count, true).measure(1), 1.0 / 9.0);
    }
}

#[test]
fn a_ring_without_subgroups_hides_as_well() {
    check("5 nodes without subgroups", &Ring::start(5, false).measure(1), 0.25);
    check("20 nodes without subgroups", &Ring::start(20, false).measure(1), 1.0 / 9.0);
}

#[test]
fn a_gateway_guesses_no_better_than_blindly() {
    for servers in [3, 4] {
        let odds = Ring::start(servers, true).add_clients(1, None).measure(1);
        assert!(odds.by_role.contains_key(&Role::Gateway));
        check(&format!("{servers} servers and a client"), &odds, 1.0 / servers as f64);
    }
}

#[test]
fn beside_clients_that_reach_each_other_a_reader_guesses_no_better_than_blindly() {
    for (servers, clients) in [(1, 3), (1, 4), (1, 12), (2, 2), (2, 3), (3, 10)] {
        let mut ring = Ring::start_even(servers).add_clients(clients, Some(&CIRCUIT));
        for copies in [1, 3] {
            let name = format!("{servers} servers, {clients} linked clients, {copies} copies");
            check(&name, &ring.measure(copies), 1.0 / (servers + clients - 1) as f64);
        }
    }
}

#[test]
fn beside_clients_that_reach_only_servers_a_reader_guesses_blindly_unless_all_servers_read() {
    for (servers, clients) in [(2, 3), (2, 10), (3, 2), (3, 10), (4, 10)] {
        let mut ring = Ring::start_even(servers).add_clients(clients, None);
        for copies in [1, 3] {
            let name = format!("{servers} servers, {clients} clients, {copies} copies");
            let blind = 1.0 / (servers + clients - 1) as f64;
            let can_all_read = usize::from(copies) >= servers;
            check(&name, &ring.measure(copies), if can_all_read { 0.5 } else { blind });
        }
    }
}

/// Otherwise, the owner of a record would name its signer as the one who is never an exit.
#[test]
fn a_regular_sender_is_the_exit_as_often_as_the_others() {
    let mut ring = Ring::start(5, true);
    let to = ring.sim.node(0).address().unwrap();
    let hops = watch_hops(&mut ring.sim);
    let mut exits = [0; 5];
    for _ in 0..1_200 {
        assert!(ask(&mut ring.sim, 1, to).is_ok());
        exits[hops.take().iter().rfind(|hop| hop.flight.is_some()).unwrap().to as usize] += 1;
    }
    assert!(exits[1..].iter().all(|count| (160..240).contains(count)), "{exits:?}");
}
