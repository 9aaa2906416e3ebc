//! False repairs: reused values, and a relay that keeps redirecting a path to itself (design D11).

use super::*;
use neblo_protocol::leader_rpc::{Envelope, LeaderRequest, Resume};
use neblo_protocol::node::Frame;
use neblo_protocol::path::{Open, PathMessage, Up};
use neblo_protocol::seal::Keys;
use neblo_protocol::{Blob, interface::Event};
use neblo_sim::StandInKeys;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Hashes `value` as relays do.
fn hash(label: &str, parts: &[&[u8]]) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new_derive_key(label);
    for part in parts {
        hasher.update(part);
    }
    let mut first = [0; 16];
    hasher.finalize_xof().fill(&mut first);
    first
}

pub(super) fn seal(sim: &mut Simulation, to: &[u8; 32], envelope: &Envelope) -> Blob<16_384> {
    let mut rng = ChaCha8Rng::seed_from_u64(sim.draw(usize::MAX) as u64);
    let bytes = envelope.to_bytes();
    let mut plain = (bytes.len() as u32).to_be_bytes().to_vec();
    plain.extend(bytes);
    let overhead = StandInKeys::new(0).seal(&mut rng, to, &[]).len();
    plain.resize(1_024 - overhead, 0);
    Blob::new(StandInKeys::new(0).seal(&mut rng, to, &plain)).unwrap()
}

/// Repair values of path setups, by sender and path name.
type Values = Rc<RefCell<BTreeMap<(u32, u64), [u8; 16]>>>;

struct Stage {
    sim: Simulation,
    owner: u32,
    leader: u32,
    /// The hostile relay, which is the path's first, and its repair value.
    relay: u32,
    value: [u8; 16],
}

fn stage(seed: u64) -> Stage {
    let values = Values::default();
    let kept = values.clone();
    let mut sim = Simulation::new(seed, Conditions::default());
    sim.watch_frames(move |sent| {
        if let Frame::Path(PathMessage::Open(open)) = sent.frame {
            kept.borrow_mut().insert((sent.from, open.id), open.resume);
        }
    });
    grow(&mut sim, 20, &Config::default().with_subgroup_size(20));
    sim.run(Duration::from_secs(20));
    let owner = *members(&sim).iter().find(|peer| sim.node(**peer).is_ready(Purpose::Publishing)).unwrap();
    announce(&mut sim, owner, b"picture");
    sim.run(Duration::from_secs(2));
    let hops = hops(&sim, owner, Purpose::Publishing);
    let (relay, leader) = (hops[1], *hops.last().unwrap());
    let link = sim.node(owner).paths().first_link(Purpose::Publishing).unwrap();
    let value = values.borrow()[&(owner, link.1)];
    Stage { sim, owner, leader, relay, value }
}

impl Stage {
    /// The hostile relay builds its own path to the leader and claims that it is the owner's. True if the leader accepts it.
    fn resume(&mut self, value: [u8; 16]) -> bool {
        let id = self.sim.draw(usize::MAX) as u64;
        let home = self.sim.node(self.owner).subgroups().home().unwrap();
        let (subgroup, key) = (home.subgroup(), home.leader().unwrap().sealing);
        let open = PathMessage::Open(Open { id, subgroup, resume: [1; 16], left: None });
        self.sim.inject(self.relay, self.leader, Frame::Path(open));
        // A leader ignores a record that it has already received.
        let envelope = Envelope { reply: [id as u8; 32], request: LeaderRequest::Resume(Resume { value }) };
        let sealed = seal(&mut self.sim, &key, &envelope);
        let broken: Rc<RefCell<bool>> = Rc::default();
        let (seen, leader) = (broken.clone(), self.leader);
        self.sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Broken(broken)) = sent.frame {
                *seen.borrow_mut() |= sent.from == leader && broken.id == id;
            }
        });
        self.sim.inject(self.relay, self.leader, Frame::Path(PathMessage::Up(Up { id, sealed, ticket: None })));
        self.sim.run(Duration::from_millis(200));
        !*broken.borrow()
    }

    fn lost(&self) -> usize {
        let lost =
            |peer: u32, event: &Event<u32>| peer == self.owner && matches!(event, Event::PathLost(Purpose::Publishing));
        self.sim.events().iter().filter(|(_, peer, event)| lost(*peer, event)).count()
    }
}

#[test]
fn used_and_invented_repair_values_are_refused() {
    let mut stage = stage(740);
    let value = hash("neblo 1 resume value", &[&stage.value, &[0]]);
    assert!(stage.resume(value), "the relay may repair the path once with this");
    assert!(!stage.resume(value), "and not again");
    assert!(!stage.resume([7; 16]));
    // A relay cannot compute the values of earlier relays. The publication therefore stays with the relay's path or returns to its owner.
    stage.sim.run(Duration::from_secs(20));
    let requester = members(&stage.sim).into_iter().rfind(|peer| *peer != stage.owner && *peer != stage.relay).unwrap();
    assert_eq!(look_up(&mut stage.sim, requester, b"picture").0.len(), 1);
}

/// The first relay can compute all later values, four for each of 24 relays. After 16 repairs the leader refuses, and the owner must
/// rebuild its path.
#[test]
fn a_relay_that_keeps_taking_over_a_path_loses_it() {
    let mut stage = stage(741);
    let before = stage.lost();
    let mut taken = 0;
    let mut value = stage.value;
    'all: for _ in 0..24 {
        for n in 0..4u8 {
            match stage.resume(hash("neblo 1 resume value", &[&value, &[n]])) {
                true => taken += 1,
                false => break 'all,
            }
        }
        value = hash("neblo 1 resume chain", &[&value]);
    }
    println!("{taken} repairs to itself before the leader refused");
    assert_eq!(taken, 16);
    // The owner soon announces again, because nobody answers its renewals.
    stage.sim.run(Duration::from_secs(700));
    println!("paths lost to the owner: {}", stage.lost() - before);
    let requester = members(&stage.sim).into_iter().rfind(|peer| *peer != stage.owner && *peer != stage.relay).unwrap();
    assert_eq!(look_up(&mut stage.sim, requester, b"picture").0.len(), 1);
}
