//! Runs whole nodes and records every frame. This measures what colluders learn from timing, which path code alone cannot show.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use crate::{Sent, Simulation, network::Conditions};
use neblo_protocol::Config;
use neblo_protocol::OverlayAddr;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

use super::log::{Log, Step, Truth};

/// How often the run checks who leads, in simulated time.
const SLICE: Duration = Duration::from_millis(50);
/// Time for a node to join a subgroup and build its paths, also after a change of leader.
pub(super) const SETTLE: Duration = Duration::from_secs(30);

/// When a node closed a link towards the leader, which node it was, and the link's name.
pub(super) type Closed = (Time, (u32, u64));

/// A network that records every step of path setup, with the subgroup it belongs to.
pub(super) struct Watched {
    pub(super) sim: Simulation,
    pub(super) steps: Rc<RefCell<Vec<(Step, OverlayAddr)>>>,
    pub(super) closed: Rc<RefCell<Vec<Closed>>>,
    pub(super) log: Log,
    pub(super) truth: Truth,
}

impl Watched {
    pub(super) fn grown(seed: u64, n: u32, config: Config, between: Duration) -> Self {
        let mut sim = Simulation::new(seed, Conditions::default());
        sim.count_bytes(false);
        let steps: Rc<RefCell<Vec<(Step, OverlayAddr)>>> = Rc::default();
        let closed: Rc<RefCell<Vec<_>>> = Rc::default();
        let (into, into_closed) = (steps.clone(), closed.clone());
        sim.watch_frames(move |sent: Sent<'_>| {
            if let Frame::Path(PathMessage::Broken(broken)) = sent.frame
                && broken.up
            {
                into_closed.borrow_mut().push((sent.at, (sent.from, broken.id)));
            }
            if let Frame::Path(message) = sent.frame
                && let PathMessage::Open(open) = message
                && let Some(step) = Step::of_path(sent.at, (sent.from, sent.to), message)
            {
                into.borrow_mut().push((step, open.subgroup));
            }
        });
        let mut watched = Self { sim, steps, closed, log: Log::default(), truth: Truth::default() };
        watched.sim.join(config.clone(), &[]);
        for _ in 1..n {
            watched.run(between);
            watched.sim.join(config.clone(), &[0]);
        }
        watched.run(SETTLE);
        watched
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.sim.now() + time;
        while self.sim.now() < end {
            self.sim.run(SLICE);
            let leaders = leaders(&self.sim);
            for (step, _) in self.steps.borrow_mut().drain(..) {
                self.truth.learn_of(&step, leaders.contains(&step.to));
                self.log.steps.push(step);
            }
        }
    }

    pub(super) fn members(&self) -> Vec<u32> {
        self.sim.living().into_iter().filter(|peer| !self.sim.node(*peer).subgroups().leads()).collect()
    }

    /// The links of a path: sender, name and receiver of each.
    pub(super) fn links(&self, owner: u32, purpose: Purpose) -> Vec<(u32, u64, u32)> {
        let mut links = Vec::new();
        let mut link = self.sim.node(owner).paths().first_link(purpose);
        let mut before = owner;
        while let Some((at, name)) = link {
            links.push((before, name, at));
            let mut relayed = self.sim.node(at).paths().relayed_links();
            link = relayed.find(|(previous, _)| *previous == (before, name)).map(|(_, next)| next);
            before = at;
        }
        links
    }

    /// Kills the leader. All members then build new paths to the next one.
    pub(super) fn change_leader(&mut self) {
        self.log.steps.clear();
        if let Some(leader) = leaders(&self.sim).first() {
            self.sim.kill(*leader);
        }
        self.run(SETTLE);
    }
}

pub(super) fn leaders(sim: &Simulation) -> Vec<u32> {
    sim.living().into_iter().filter(|peer| sim.node(*peer).subgroups().leads()).collect()
}
