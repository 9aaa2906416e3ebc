//! Ring members that answer requests with lies, both as owners and as forwarders.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use super::*;
use neblo_protocol::Blob;
use neblo_protocol::context::Time;
use neblo_protocol::messaging::{MessagingMessage, Request, Response};
use neblo_protocol::node::Frame;

/// A liar's response to a request.
pub(super) enum Lie {
    Silence,
    Say(Vec<u8>),
}

/// Lies in transit: time, sender, receiver and frame.
type Due = Rc<RefCell<VecDeque<(Time, u32, u32, Frame<u32>)>>>;

/// Intercepts requests to liars before their nodes see them.
pub(super) struct Liars {
    due: Due,
}

impl Liars {
    /// Installs the liars. `lie` decides for each request and receiver. A lie arrives after `takes`, which includes both directions of the
    /// last link.
    pub(super) fn who(
        sim: &mut Simulation,
        takes: Duration,
        lie: impl Fn(u32, &Request) -> Option<Lie> + 'static,
    ) -> Self {
        let due = Due::default();
        let answers = due.clone();
        sim.filter_frames(move |sent| {
            let Frame::Messaging(MessagingMessage::Request(request)) = sent.frame else { return true };
            match lie(sent.to, request) {
                None => true,
                Some(Lie::Silence) => false,
                Some(Lie::Say(payload)) => {
                    let response = Response { track: request.track, payload: Blob::new(payload).unwrap(), onion: None };
                    let frame = Frame::Messaging(MessagingMessage::Response(response));
                    answers.borrow_mut().push_back((sent.at + takes, sent.to, sent.from, frame));
                    false
                }
            }
        });
        Self { due }
    }

    /// Runs the network and delivers the lies until `done`, but for at most `time`. True if `done` came true.
    pub(super) fn run_until(
        &self,
        sim: &mut Simulation,
        time: Duration,
        mut done: impl FnMut(&Simulation) -> bool,
    ) -> bool {
        let (end, mut look) = (sim.now() + time, sim.now());
        loop {
            if sim.now() >= look {
                if done(sim) {
                    return true;
                }
                look = sim.now() + Duration::from_millis(10);
            }
            let next = self.due.borrow().front().map(|(at, ..)| *at);
            if next.is_some_and(|at| at <= sim.now()) {
                let Some((_, from, to, frame)) = self.due.borrow_mut().pop_front() else { continue };
                sim.inject(from, to, frame);
            } else if !sim.step(next.map_or(end, |at| at.min(end))) && sim.now() >= end {
                return done(sim);
            }
        }
    }

    pub(super) fn run(&self, sim: &mut Simulation, time: Duration) {
        self.run_until(sim, time, |_| false);
    }
}
