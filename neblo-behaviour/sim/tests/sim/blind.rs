//! Checks which overlay addresses a peer can learn (design D6): those of its neighbours on the ring and no others.
//!
//! The test searches every frame, byte by byte, for the address of every past and present member. An address may only appear if it
//! belongs to the receiver's neighbourhood. That starts at the second member before it, because a member inherits the range of its
//! predecessor. It ends r + 1 members after it: its own successor list and that of its first successor.
//!
//! The test ignores one field, the target of a message or request, because forwarders must read it. It is a member's address in two cases:
//! a joining peer looks for the owner of its future address, and a member that looks for other rings asks for its own. The forwarder then
//! learns an address, but not whose it is.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use neblo_protocol::OverlayAddr;
use neblo_protocol::address::AddrRange;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Command;
use neblo_protocol::messaging::MessagingMessage;
use neblo_protocol::node::Frame;

use super::*;

/// Members before and after a peer whose addresses it may learn.
const BEFORE: usize = 2;
const AFTER: usize = 9;
/// How long frames may still contain addresses of an old neighbourhood.
const STALE: Duration = Duration::from_secs(30);
/// Maximum fingers for each level (design D6).
const A_LEVEL: usize = 2;

struct Seen {
    at: Time,
    to: u32,
    bytes: Vec<u8>,
    what: String,
}

/// Records all frames to hosts, without the target addresses of messages.
fn record(sim: &mut Simulation, fingers_asked: Rc<RefCell<u64>>) -> Rc<RefCell<Vec<Seen>>> {
    let seen = Rc::new(RefCell::new(Vec::new()));
    let into = seen.clone();
    sim.watch_frames(move |sent| {
        let mut frame = sent.frame.clone();
        match &mut frame {
            Frame::Messaging(MessagingMessage::Message(message)) => message.to = OverlayAddr(0),
            Frame::Messaging(MessagingMessage::Request(request)) => {
                // Port 0 belongs to the ring. The payload is an array of two, and 1 requests a finger.
                let asks = request.port == 0 && request.payload.starts_with(&[0x82, 0x01]);
                *fingers_asked.borrow_mut() += u64::from(asks);
                request.to = OverlayAddr(0);
            }
            _ => {}
        }
        let what = format!("{:?}", frame).chars().take(400).collect();
        into.borrow_mut().push(Seen { at: sent.at, to: sent.to, bytes: frame.to_bytes(), what });
    });
    seen
}

/// The neighbourhoods of each host, with their start times.
#[derive(Default)]
struct Arcs(BTreeMap<u32, Vec<(Time, AddrRange)>>);

impl Arcs {
    fn look(&mut self, sim: &Simulation) {
        let mut members: Vec<_> =
            sim.living().into_iter().filter_map(|host| Some((sim.node(host).address()?, host))).collect();
        members.sort();
        let n = members.len();
        for (at, (_, host)) in members.iter().enumerate() {
            let first = members[(at + n - BEFORE) % n].0;
            let arc = AddrRange { after: OverlayAddr(first.0.wrapping_sub(1)), to: members[(at + AFTER) % n].0 };
            let arcs = self.0.entry(*host).or_default();
            if arcs.last().is_none_or(|(_, last)| *last != arc) {
                arcs.push((sim.now(), arc));
            }
        }
    }

    fn holds(&self, host: u32, at: Time, address: OverlayAddr) -> bool {
        let Some(arcs) = self.0.get(&host) else { return true };
        // An old neighbourhood still counts for a while.
        let ends = arcs.iter().skip(1).map(|(since, _)| Some(*since)).chain([None]);
        arcs.iter()
            .zip(ends)
            .any(|((_, arc), end)| end.is_none_or(|end| at.since(end) < STALE) && arc.contains(address))
    }
}

#[test]
fn a_peer_that_writes_everything_down_learns_only_its_neighbourhood() {
    const HOSTS: u32 = 48;
    let config = Config::default().with_subgroups(false);
    let mut sim = Simulation::new(300, Conditions::default());
    sim.join(config.clone(), &[]);
    for _ in 1..HOSTS {
        sim.run(Duration::from_millis(500));
        sim.join(config.clone(), &[0]);
    }
    // Use a large ring, because all members of a small one know each other (design D2).
    assert!(sim.run_until(Duration::from_secs(60), is_ideal));
    let fingers_asked = Rc::new(RefCell::new(0));
    let seen = record(&mut sim, fingers_asked.clone());
    let mut arcs = Arcs::default();
    let mut addresses: BTreeMap<[u8; 16], u32> = BTreeMap::new();
    let (mut searched, mut found) = (0, 0);
    // First two bytes of each address. They rule out most positions in a frame quickly.
    let mut starts = vec![false; 1 << 16];
    let began = sim.now();
    let frames_before: u64 = sim.frames.values().sum();
    let bytes_before: u64 = sim.bytes.values().sum();
    for round in 0..600u32 {
        if round % 15 == 7 {
            let living = sim.living();
            let picked = living[1 + sim.draw(living.len() - 1)];
            match sim.draw(4) {
                0 | 1 => drop(sim.join(config.clone(), &[picked])),
                2 => drop(sim.command(picked, |token| Command::Leave { token })),
                _ => sim.kill(picked),
            }
        }
        sim.run(Duration::from_secs(1));
        arcs.look(&sim);
        for host in sim.living() {
            if let Some(me) = sim.node(host).ring().me() {
                addresses.insert(me.address.to_bytes(), host);
                starts[(me.address.0 >> 112) as usize] = true;
            }
            let mut levels = BTreeMap::new();
            for finger in sim.node(host).fingers().iter() {
                *levels.entry(finger.level).or_insert(0) += 1;
            }
            assert!(levels.values().all(|count| *count <= A_LEVEL), "host {host}: {levels:?}");
            // At most one level for each doubling of the distance beyond the successor list.
            assert!(levels.len() <= 8, "host {host}: {levels:?}");
        }
        for frame in seen.borrow_mut().drain(..) {
            searched += 1;
            for window in frame.bytes.windows(16) {
                if !starts[usize::from(window[0]) << 8 | usize::from(window[1])] {
                    continue;
                }
                let window: [u8; 16] = window.try_into().unwrap();
                let Some(owner) = addresses.get(&window).filter(|owner| **owner != frame.to) else { continue };
                found += 1;
                let address = OverlayAddr::from_bytes(window);
                assert!(
                    arcs.holds(frame.to, frame.at, address),
                    "{:.3} s: {} learns the address {address:?} of {owner}: {}",
                    frame.at.0 as f64 / 1e6,
                    frame.to,
                    frame.what
                );
            }
        }
    }
    let minutes = sim.now().since(began).as_secs_f64() / 60.0 * f64::from(HOSTS);
    let frames = sim.frames.values().sum::<u64>() - frames_before;
    let bytes = sim.bytes.values().sum::<u64>() - bytes_before;
    let fingers = *fingers_asked.borrow() as f64 / minutes;
    println!(
        "{searched} frames, {found} addresses in them; a node and minute: {:.1} frames, {:.0} bytes, {fingers:.2} of them \
         requests for fingers",
        frames as f64 / minutes,
        bytes as f64 / minutes,
    );
    assert!(found > 1_000, "nothing was found: is the search broken?");
    // Each hop takes a request and an answer.
    assert!(fingers < 20.0, "{fingers} requests for fingers a node and minute");
}
