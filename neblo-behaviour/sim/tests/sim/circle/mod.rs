//! Circles: networks of invited friends, one of whom may run any number of false nodes.

mod admission;
mod capture;
mod flights;
mod homes;
mod hours;
mod keepers;
mod leader_keys;
mod roles;
mod succession;
mod tickets;
mod topic_contract;
mod topics;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use neblo_protocol::OverlayAddr;
use neblo_protocol::circle::{Chain, Circle, CircleStatus, Closing, CodeKey};
use neblo_protocol::interface::{Answer, Command, Event};
use neblo_protocol::seal::Keys;
use neblo_sim::StandInKeys;

use super::*;

/// The state that a program keeps over a restart of its node.
#[derive(Clone, Default)]
struct Saved {
    memory: Vec<u8>,
    first_relays: Vec<(OverlayAddr, u32)>,
    known: Vec<u32>,
    /// The payloads of all posts that it has seen.
    posts: std::collections::BTreeSet<Vec<u8>>,
}

impl Saved {
    fn on_event(&mut self, event: &Event<u32>) -> Option<Vec<(Duration, Command<u32>)>> {
        match event {
            Event::CircleMemory(memory) => self.memory.clone_from(memory),
            Event::FirstRelays(relays) => self.first_relays.clone_from(relays),
            Event::Known(contact) if !self.known.contains(&contact.peer) => self.known.push(contact.peer),
            Event::PostAdded { entry, .. } => self.posts.extend(entry.payload().map(<[u8]>::to_vec)),
            Event::SavePosts { number, .. } => {
                return Some(vec![(Duration::ZERO, Command::PostsSaved { number: *number, is_saved: true })]);
            }
            _ => {}
        }
        None
    }
}

/// A simulated circle. Host 0 has founded it.
struct Friends {
    sim: Simulation,
    config: Config,
    chains: Vec<Chain>,
    saved: Rc<RefCell<BTreeMap<u32, Saved>>>,
}

/// Returns the keys of a code. Their numbers lie far above those of hosts.
fn code_keys(code: u32) -> StandInKeys {
    StandInKeys::new(1_000_000 + code)
}

impl Friends {
    fn found(seed: u64, config: Config) -> Self {
        let mut sim = Simulation::new(seed, Conditions::default());
        sim.keep_events(false);
        sim.count_bytes(false);
        let saved = Rc::<RefCell<BTreeMap<u32, Saved>>>::default();
        let disks = saved.clone();
        sim.set_application(Box::new(move |peer, event: &Event<u32>| {
            disks.borrow_mut().entry(peer).or_default().on_event(event)
        }));
        let chain = Chain::found(&StandInKeys::new(0));
        sim.join(config.clone().with_circle(Circle::new(chain.clone(), Vec::new())), &[]);
        sim.run(Duration::from_secs(1));
        Self { sim, config, chains: vec![chain], saved }
    }

    /// Founds a circle of so many people with one node each, and waits until they are together.
    fn gather(seed: u64, people: u32, config: Config) -> Self {
        let mut friends = Self::found(seed, config);
        for code in 1..people {
            friends.invite(0, code, 1);
            friends.sim.run(Duration::from_millis(300));
        }
        friends.wait_until_together(&(0..people).collect::<Vec<_>>(), 30);
        friends.sim.run(Duration::from_secs(3));
        friends
    }

    /// Lets a new host join with a code of `inviter`, through the inviter.
    fn invite(&mut self, inviter: u32, code: u32, people: u8) -> u32 {
        let newcomer = StandInKeys::new(self.chains.len() as u32).identity();
        let invite =
            self.chains[inviter as usize].invite(&StandInKeys::new(inviter), &code_keys(code), [0; 16], people);
        let chain = invite.unwrap().accept(&code_keys(code), &newcomer).unwrap();
        self.join(chain, inviter)
    }

    fn join(&mut self, chain: Chain, known: u32) -> u32 {
        self.chains.push(chain.clone());
        self.sim.join(self.config.clone().with_circle(Circle::new(chain, Vec::new())), &[known])
    }

    /// Starts a host again with all that it has saved.
    fn restart(&mut self, peer: u32) {
        let saved = self.saved.borrow().get(&peer).cloned().unwrap_or_default();
        let circle = Circle::new(self.chains[peer as usize].clone(), saved.memory);
        self.sim.restart(peer, self.config.clone().with_circle(circle));
        self.sim.command(peer, |_| Command::PreferRelays { relays: saved.first_relays });
        let known = saved.known.iter().rev().take(32).map(|known| contact(*known)).collect();
        self.sim.command(peer, |token| Command::Rejoin { token, known });
    }

    fn remove(&mut self, by: u32, code: u32) {
        let code = CodeKey::new(code_keys(code).identity()).unwrap();
        let token = self.sim.command(by, |token| Command::RemoveCode { token, code });
        assert!(matches!(self.sim.answers(by, token), [Answer::Ok]));
    }

    /// Closes a code for all but those whom its inviter knows.
    fn close(&mut self, by: u32, code: u32) {
        let key = CodeKey::new(code_keys(code).identity()).unwrap();
        let known = self.describe(by).codes.into_iter().find(|known| known.key == key).unwrap_or_default();
        let (keys, chain) = (StandInKeys::new(by), &self.chains[by as usize]);
        let closing = Closing::sign(&keys, chain, key, &known.members, self.sim.unix());
        let token = self.sim.command(by, |token| Command::AddClosing { token, closing });
        assert!(matches!(self.sim.answers(by, token), [Answer::Ok]));
    }

    /// Returns whether a member has heard that one of the founder's codes is closed.
    fn knows_closing(&self, peer: u32, code: u32) -> bool {
        let key = CodeKey::new(code_keys(code).identity()).unwrap();
        self.describe(peer).codes.iter().any(|known| known.key == key && known.is_closed)
    }

    fn describe(&self, peer: u32) -> CircleStatus {
        self.sim.node(peer).subgroups().describe_circle().unwrap()
    }

    #[track_caller]
    fn wait_until_together(&mut self, peers: &[u32], seconds: u64) {
        let is_done = self.sim.run_until(Duration::from_secs(seconds), |sim| are_together(sim, peers));
        let leaders: Vec<_> = peers.iter().map(|peer| (peer, leader_of(&self.sim, *peer))).collect();
        assert!(is_done, "at {:?}, their leaders are {leaders:?}", self.sim.now());
    }
}

fn leader_of(sim: &Simulation, peer: u32) -> Option<u32> {
    Some(sim.node(peer).subgroups().home()?.leader()?.contact.peer)
}

/// Returns whether all these peers follow one living leader, and have each other on their lists.
fn are_together(sim: &Simulation, peers: &[u32]) -> bool {
    let leader = leader_of(sim, peers[0]).filter(|leader| sim.living().contains(leader));
    let lists_all = |peer: &u32| {
        let home = sim.node(*peer).subgroups().home();
        home.is_some_and(|home| peers.iter().all(|other| home.list.member(*other).is_some()))
    };
    leader.is_some() && peers.iter().all(|peer| leader_of(sim, *peer) == leader && lists_all(peer))
}
