//! Members that are reachable only through a relay do not lead for long while their subgroup has a dialable member.

use super::leaders::members;
use super::*;
use neblo_protocol::interface::{Command, Purpose};
use neblo_protocol::node::Input;

/// How long such a member may still lead after a dialable one has joined.
const MAKES_WAY_WITHIN: Duration = Duration::from_secs(10);

/// `/ip4/203.0.113.7/tcp/4001/p2p/<relay>/p2p-circuit`.
pub(crate) const CIRCUIT: [u8; 16] = [4, 203, 0, 113, 7, 6, 0x0f, 0xa1, 0xa5, 0x03, 3, 0, 1, 7, 0xa2, 0x02];

/// Adds a host that joins through the first one.
fn join(sim: &mut Simulation, config: &Config, relayed: bool) -> u32 {
    let peer = sim.add(config.clone());
    if relayed {
        sim.set_origin(peer, CIRCUIT.to_vec());
    }
    let known = if peer == 0 { Vec::new() } else { vec![contact(0)] };
    sim.command(peer, |token| Command::Subscribe { token, known });
    peer
}

/// A leader that is reachable only through a relay although its subgroup has a dialable member.
fn wrong_leader(sim: &Simulation) -> Option<u32> {
    leaders(sim).into_iter().find(|leader| {
        let members = &sim.node(*leader).subgroups().home().unwrap().list.members;
        let dialable = members.iter().any(|member| !member.guest && !member.contact.is_relayed());
        members[0].contact.is_relayed() && dialable
    })
}

/// Runs the network and checks that every such leader soon steps down.
fn run(sim: &mut Simulation, time: Duration) {
    let end = sim.now() + time;
    while sim.now() < end {
        let right = sim.run_until(MAKES_WAY_WITHIN, |sim| wrong_leader(sim).is_none());
        assert!(right, "{:?} still leads at {:?}", wrong_leader(sim), sim.now());
        sim.run(Duration::from_secs(1));
    }
}

#[test]
fn a_relayed_leader_makes_way_for_a_dialable_member() {
    for seed in seeds(1_450..1_456) {
        let mut sim = Simulation::new(seed, Conditions::default());
        let config = Config::default().with_subgroup_size(8);
        // A quarter of the hosts are reachable only through a relay.
        for nth in 0..24 {
            join(&mut sim, &config, nth % 4 != 3);
            run(&mut sim, Duration::from_millis(300));
        }
        run(&mut sim, Duration::from_secs(60));
        assert!(all_in_subgroups(&sim), "seed {seed}");
        // The next leader is dialable too.
        for _ in 0..4 {
            let leaders = leaders(&sim);
            let victim = leaders[sim.draw(leaders.len())];
            let members = sim.node(victim).subgroups().home().unwrap().list.clone();
            let next = members.members.iter().skip(1).find(|member| !member.guest).unwrap();
            let any = members.members.iter().skip(1).any(|member| !member.guest && !member.contact.is_relayed());
            assert_eq!(any, !next.contact.is_relayed(), "seed {seed}: the first candidate");
            sim.kill(victim);
            run(&mut sim, Duration::from_secs(20));
        }
        // Small subgroups merge.
        run(&mut sim, Duration::from_secs(90));
        assert!(sim.run_until(Duration::from_secs(30), all_in_subgroups), "seed {seed}");
    }
}

/// This happens when a router loses a forwarded port for a short time.
///
/// Leaders must drop their multicast links to it. Otherwise they would not exchange messages with it when it leads again.
#[test]
fn the_multicast_reaches_a_leader_that_soon_leads_again() {
    for seed in seeds(1_460..1_464) {
        let mut sim = start_ready_network(seed, 24, 8);
        let leader = leaders(&sim)[0];
        let home = |sim: &Simulation, peer: u32| sim.node(peer).subgroups().home().map(|home| home.subgroup());
        let subgroup = home(&sim, leader);
        let members: Vec<_> =
            sim.living().into_iter().filter(|peer| *peer != leader && home(&sim, *peer) == subgroup).collect();
        let leads = |sim: &Simulation| sim.node(leader).subgroups().leads();
        sim.set_origin(leader, CIRCUIT.to_vec());
        assert!(sim.run_until(Duration::from_secs(90), |sim| !leads(sim)), "seed {seed}: keeps the lead");
        let stepped_down = sim.now();
        sim.set_origin(leader, leader.to_be_bytes().to_vec());
        members.iter().for_each(|member| sim.set_origin(*member, CIRCUIT.to_vec()));
        assert!(sim.run_until(Duration::from_secs(120), leads), "seed {seed}: does not lead again");
        assert!(
            sim.now().since(stepped_down) < Duration::from_secs(120),
            "seed {seed}: its links have ended by themselves"
        );
        // Wait until it has greeted the other leaders.
        sim.run(Duration::from_secs(10));
        let stranger =
            sim.living().into_iter().find(|peer| home(&sim, *peer) != subgroup && !sim.node(*peer).subgroups().leads());
        for requester in [members[0], stranger.unwrap()] {
            let began = sim.now();
            let (_, answered, asked) = look_up(&mut sim, requester, b"anything");
            let took = sim.now().since(began);
            assert_eq!((answered, asked), (leaders(&sim).len() as u32, answered), "seed {seed}: {requester}");
            // Leaders that the multicast misses are asked after a second.
            assert!(took < Duration::from_secs(1), "seed {seed}: {took:?}");
        }
    }
}

/// This happens when a router loses a forwarded port for good. Holes or circuits still lead to the first relay.
#[test]
fn a_member_that_becomes_relayed_keeps_its_first_relay() {
    for seed in seeds(1_470..1_474) {
        let mut sim = start_ready_network(seed, 16, 16);
        let owner = members(&sim)[0];
        let list_first =
            |sim: &Simulation| Purpose::ALL.map(|purpose| sim.node(owner).paths().first_link(purpose).unwrap().0);
        // In an open network, a node draws for good when it first finds itself at home.
        sim.set_origin(owner, CIRCUIT.to_vec());
        sim.run(Duration::from_secs(30));
        let drawn = list_first(&sim);
        sim.set_origin(owner, owner.to_be_bytes().to_vec());
        sim.run(Duration::from_secs(90));
        [drawn[0], owner].iter().for_each(|peer| sim.set_origin(*peer, CIRCUIT.to_vec()));
        sim.block_direct(owner, drawn[0], true);
        sim.run(Duration::from_secs(90));
        assert_eq!(list_first(&sim), [drawn[0]; 3], "seed {seed}");
        assert!(sim.node(owner).details().is_first_link_relayed, "seed {seed}");
    }
}

/// Until then, nobody can reach the node through this relay, and the node reserves no other.
#[test]
fn a_node_soon_disconnects_from_a_libp2p_relay_that_dies_silently() {
    for seed in seeds(1_480..1_484) {
        let mut sim = start_ready_network(seed, 40, 8);
        let node = members(&sim)[0];
        let is_watched = |sim: &Simulation, peer: u32| sim.node(node).links().is_watched(peer);
        let relay = sim.living().into_iter().find(|peer| *peer != node && !is_watched(&sim, *peer)).unwrap();
        sim.hand_in(node, Input::CircuitRelays(vec![relay]));
        sim.run(Duration::from_secs(60));
        assert!(is_watched(&sim, relay), "seed {seed}: a living relay stays connected");
        sim.vanish(relay);
        assert!(sim.run_until(Duration::from_secs(15), |sim| !is_watched(sim, relay)), "seed {seed}");
    }
}

/// Returns how much of the time a colluder leads a subgroup of 24. Its three colluders stay online. Every 2 minutes, one of the others
/// leaves and comes back a minute later.
fn measure_colluding_leaders(public: u32) -> f64 {
    let config = Config::default().with_subgroup_size(24);
    let (mut colluding, mut all) = (0, 0);
    for seed in seeds(1_470..1_476) {
        let mut sim = Simulation::new(seed, Conditions::default());
        // Colluders are as old as the others.
        let mut order: Vec<u32> = (0..24).collect();
        order.sort_by_key(|nth| (nth * 7 + seed as u32 * 5) % 24);
        let peers: Vec<u32> = order.iter().map(|nth| join(&mut sim, &config, *nth >= public)).collect();
        let is_colluder = |peer: u32| order[peers.iter().position(|other| *other == peer).unwrap()] < 3;
        sim.run(Duration::from_secs(120));
        for _ in 0..120 {
            let honest: Vec<u32> = peers.iter().copied().filter(|peer| !is_colluder(*peer)).collect();
            let away = honest[sim.draw(honest.len())];
            sim.kill(away);
            sim.run(Duration::from_secs(60));
            sim.restart(away, config.clone());
            if order[peers.iter().position(|other| *other == away).unwrap()] >= public {
                sim.set_origin(away, CIRCUIT.to_vec());
            }
            let known = peers.iter().copied().filter(|peer| *peer != away).take(8).map(contact).collect();
            sim.command(away, |token| Command::Rejoin { token, known });
            sim.run(Duration::from_secs(60));
            for leader in leaders(&sim) {
                all += 1;
                colluding += usize::from(is_colluder(leader));
            }
        }
    }
    colluding as f64 / all as f64
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn colluders_that_stay_lead_most_of_the_time() {
    let [third, everybody] = [8, 24].map(measure_colluding_leaders);
    println!("a colluder leads {third:.2} of the time with 8 public nodes, {everybody:.2} with 24");
    assert!(everybody > 3.0 / 24.0 && third >= everybody - 0.1, "{third} {everybody}");
}
