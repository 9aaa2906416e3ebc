//! Starts simulated networks, and lets their hosts publish, search and connect.

use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Announcement, Answer, Command, Hit, Purpose};
use neblo_sim::{Conditions, Simulation};

pub(crate) fn contact(peer: u32) -> Contact<u32> {
    Contact::new(peer, vec![peer.to_be_bytes().to_vec()])
}

/// Starts a network of `n` hosts, which join one after another.
pub(crate) fn start_network(seed: u64, n: usize, subgroup_size: usize) -> Simulation {
    start_network_with(seed, n, Config::default().with_subgroup_size(subgroup_size))
}

pub(crate) fn start_network_with(seed: u64, n: usize, config: Config) -> Simulation {
    let mut sim = Simulation::new(seed, Conditions::default());
    grow(&mut sim, n, &config);
    sim
}

/// Lets `n` hosts join one after another.
pub(crate) fn grow(sim: &mut Simulation, n: usize, config: &Config) {
    sim.join(config.clone(), &[]);
    for _ in 1..n {
        sim.run(Duration::from_millis(150));
        sim.join(config.clone(), &[0]);
    }
    let joined = sim
        .run_until(Duration::from_secs(60), |sim| sim.living().iter().all(|peer| sim.node(*peer).address().is_some()));
    assert!(joined, "not all joined");
}

/// Whether all living members form one ring and each address has one owner.
pub(crate) fn is_ideal(sim: &Simulation) -> bool {
    let mut members: Vec<_> =
        sim.living().into_iter().filter_map(|peer| Some((sim.node(peer).ring().range()?.0, peer))).collect();
    members.sort_by_key(|(range, _)| range.to);
    let ring: Vec<_> = members.iter().map(|(range, _)| range.to).collect();
    members.iter().enumerate().all(|(at, (range, peer))| {
        let before = ring[(at + ring.len() - 1) % ring.len()];
        let successors = sim.node(*peer).ring().successors();
        let right = successors
            .iter()
            .enumerate()
            .all(|(nth, successor)| successor.address == ring[(at + nth + 1) % ring.len()]);
        range.after == before && right && successors.len() == 8.min(ring.len() - 1)
    }) && ring.len() == sim.living().len()
}

/// Whether every living host is in a subgroup with a living leader that knows it.
pub(crate) fn all_in_subgroups(sim: &Simulation) -> bool {
    sim.living().into_iter().all(|peer| {
        let Some(home) = sim.node(peer).subgroups().home() else { return false };
        let Some(leader) = home.leader().map(|leader| leader.contact.peer) else { return false };
        let led = sim.node(leader).subgroups();
        sim.living().contains(&leader)
            && led.leads()
            && led
                .home()
                .is_some_and(|theirs| theirs.subgroup() == home.subgroup() && theirs.list.member(peer).is_some())
    })
}

pub(crate) fn leaders(sim: &Simulation) -> Vec<u32> {
    sim.living().into_iter().filter(|peer| sim.node(*peer).subgroups().leads()).collect()
}

pub(crate) fn leaders_know_each_other(sim: &Simulation) -> bool {
    let leaders = leaders(sim);
    leaders.iter().all(|leader| sim.node(*leader).subgroups().leaders().count() == leaders.len() - 1)
}

/// Starts a network whose members have all their paths, as they would after some hours.
pub(crate) fn start_ready_network(seed: u64, n: usize, size: usize) -> Simulation {
    start_ready_network_with(seed, n, Config::default().with_subgroup_size(size))
}

pub(crate) fn start_ready_network_with(seed: u64, n: usize, config: Config) -> Simulation {
    let policy = config.path_policy().with_search_anew(None);
    start_young_network(seed, n, config.with_path_policy(policy))
}

/// Starts a network whose members have only their first paths, because they have just joined.
pub(crate) fn start_young_network(seed: u64, n: usize, config: Config) -> Simulation {
    let mut sim = start_network_with(seed, n, config);
    let done = sim.run_until(Duration::from_secs(60), |sim| {
        all_in_subgroups(sim) && leaders_know_each_other(sim) && members_have_paths(sim)
    });
    let building = sim.living().into_iter().map(|peer| (peer, sim.node(peer).status().paths_building));
    let building: Vec<_> = building.filter(|(_, building)| !building.is_empty()).collect();
    assert!(
        done,
        "seed {seed}: not ready: in subgroups {}, leaders {}, paths {building:?}",
        all_in_subgroups(&sim),
        leaders_know_each_other(&sim),
    );
    sim
}

fn members_have_paths(sim: &Simulation) -> bool {
    sim.living().into_iter().all(|peer| {
        let node = sim.node(peer);
        let later = node.paths().later();
        // Two members cannot build paths. They wait for others or move to a subgroup with room.
        let alone = node.subgroups().home().is_some_and(|home| home.list.members.len() < 3);
        alone
            || node.subgroups().leads()
            || Purpose::ALL.iter().all(|purpose| later.contains(purpose) || node.is_ready(*purpose))
    })
}

pub(crate) fn announce(sim: &mut Simulation, peer: u32, payload: &[u8]) -> u64 {
    let expiry_day = (1_800_000_000 / 86_400) as u32 + 30;
    let announcement = Announcement { secret: [peer as u8; 32], payload: payload.to_vec(), expiry_day };
    sim.command(peer, |token| Command::Announce { token, announcement, allow_weak: false })
}

/// Searches. Returns the hits, how many leaders answered, and how many were asked.
pub(crate) fn look_up(sim: &mut Simulation, peer: u32, query: &[u8]) -> (Vec<Hit>, u32, u32) {
    look_up_for(sim, peer, query, Duration::from_secs(3))
}

pub(crate) fn look_up_for(sim: &mut Simulation, peer: u32, query: &[u8], window: Duration) -> (Vec<Hit>, u32, u32) {
    let query = query.to_vec();
    let token = sim.command(peer, |token| Command::Lookup { token, query, limit: 50, window, allow_weak: false });
    let ended = |sim: &Simulation| {
        matches!(sim.answers(peer, token).last(), Some(Answer::LookupEnded { .. } | Answer::Failed(_)))
    };
    assert!(sim.run_until(Duration::from_secs(20), ended));
    let mut hits = Vec::new();
    for answer in sim.answers(peer, token) {
        match answer {
            Answer::Hits { hits: some, .. } => hits.extend(some.clone()),
            Answer::LookupEnded { answered, asked } => return (hits, *answered, *asked),
            other => panic!("{other:?}"),
        }
    }
    unreachable!()
}

/// Picks a member, and a member of another subgroup.
pub(crate) fn pick_strangers(sim: &Simulation) -> (u32, u32) {
    let members: Vec<_> = sim.living().into_iter().filter(|peer| !sim.node(*peer).subgroups().leads()).collect();
    let home = |peer: u32| sim.node(peer).subgroups().home().unwrap().subgroup();
    let other = members.iter().find(|peer| home(**peer) != home(members[0])).unwrap();
    (members[0], *other)
}

pub(crate) fn connect(sim: &mut Simulation, peer: u32, hit: &Hit) -> Result<(), Answer> {
    let hit = Box::new(hit.clone());
    let token = sim.command(peer, |token| Command::Connect { token, hit, allow_weak: false });
    assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(peer, token).is_empty()));
    match &sim.answers(peer, token)[0] {
        Answer::Ok => Ok(()),
        other => Err(other.clone()),
    }
}

/// Retries until the connection succeeds. Returns how long that took.
pub(crate) fn connect_within(sim: &mut Simulation, seed: u64, peer: u32, hit: &Hit, within: Duration) -> Duration {
    let began = sim.now();
    while connect(sim, peer, hit).is_err() {
        let took = sim.now().since(began);
        assert!(took < within, "seed {seed}: {took:?}");
        sim.run(Duration::from_millis(100));
    }
    sim.now().since(began)
}

/// A stream between members of two subgroups.
pub(crate) struct Streaming {
    pub(crate) sim: Simulation,
    pub(crate) publisher: u32,
    pub(crate) requester: u32,
    pub(crate) hit: Hit,
    /// All hosts on its way, from the requester to the publisher.
    pub(crate) hops: Vec<u32>,
    /// The same without the two ends. A path may pass its own owner.
    pub(crate) relays: Vec<u32>,
}

pub(crate) fn start_stream(seed: u64, n: usize, size: usize) -> Streaming {
    let mut sim = start_ready_network(seed, n, size);
    let (publisher, requester) = pick_strangers(&sim);
    announce(&mut sim, publisher, b"picture");
    sim.run(Duration::from_secs(2));
    let (mut hits, ..) = look_up(&mut sim, requester, b"picture");
    let hit = hits.remove(0);
    connect(&mut sim, requester, &hit).unwrap();
    let hops = sim.streams().values().last().unwrap().hops.clone();
    let relays = hops.iter().filter(|hop| ![requester, publisher].contains(hop)).copied().collect();
    Streaming { sim, publisher, requester, hit, hops, relays }
}
