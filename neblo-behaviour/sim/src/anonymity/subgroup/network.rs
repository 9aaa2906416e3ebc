//! The simulated network around the path code of one subgroup.

use std::time::Duration;

use neblo_protocol::context::{Contact, Part, Sink, Time};
use neblo_protocol::leader_rpc::{Envelope, LeaderRequest};
use neblo_protocol::paper::{Paper, PaperEvent, PaperMessage, PaperTimer};
use neblo_protocol::path::{PathEvent, PathMessage, PathTimer, Paths};
use neblo_protocol::seal::KeyCtx;
use rand_chacha::ChaCha8Rng;

use crate::anonymity::log::{Log, RelayCounts};
use crate::{BEGINS, StandInKeys, queue::Queue};

/// One-way latency in microseconds: the minimum, and the range above it.
const LATENCY: (u64, u64) = (5_000, 55_000);

/// The latency between two peers. It is a hash of both, so messages on one link arrive in order.
pub(super) fn latency(a: u32, b: u32) -> Duration {
    crate::latency::between(a, b, LATENCY)
}

pub(super) enum Member {
    Hardened(Box<Paths<u32>>),
    Paper(Box<Paper<u32>>),
}

pub(super) enum Message {
    Path(PathMessage<u32>),
    Paper(PaperMessage<u32>),
}

pub(super) enum Due {
    Message {
        from: u32,
        to: u32,
        message: Message,
    },
    Path(u32, PathTimer),
    Paper(u32, PaperTimer),
    /// A neighbour notices that a peer has died.
    Dead {
        peer: u32,
        gone: u32,
    },
}

/// The subgroup's state without its members.
pub(super) struct Network {
    pub(super) now: Time,
    pub(super) queue: Queue<Due>,
    pub(super) log: Log,
    pub(super) counts: RelayCounts,
    /// Requests that reached the leader over paths, with the last relay of each.
    pub(super) arrived: Vec<(u32, LeaderRequest)>,
    pub(super) rng: ChaCha8Rng,
}

/// Collects the outputs of one member's path code.
pub(super) struct Outbox {
    pub(super) peer: u32,
    pub(super) sent: Vec<(u32, Message)>,
    pub(super) armed: Vec<(Duration, Due)>,
    pub(super) arrived: Vec<(u32, LeaderRequest)>,
}

impl Sink<u32, Paths<u32>> for Outbox {
    fn send(&mut self, to: &Contact<u32>, message: PathMessage<u32>) {
        self.sent.push((to.peer, Message::Path(message)));
    }
    fn arm(&mut self, after: Duration, timer: PathTimer) {
        self.armed.push((after, Due::Path(self.peer, timer)));
    }
    fn emit(&mut self, event: PathEvent<u32>) {
        if let PathEvent::RequestArrived { end, envelope } = event {
            let Envelope { request, .. } = *envelope;
            self.arrived.push((end.last_relay, request));
        }
    }
}

impl Sink<u32, Paper<u32>> for Outbox {
    fn send(&mut self, to: &Contact<u32>, message: PaperMessage<u32>) {
        self.sent.push((to.peer, Message::Paper(message)));
    }
    fn arm(&mut self, after: Duration, timer: PaperTimer) {
        self.armed.push((after, Due::Paper(self.peer, timer)));
    }
    fn emit(&mut self, _: PaperEvent<u32>) {}
}

/// Arguments for a call of the path code.
pub(super) struct Context<'a> {
    pub(super) now: Time,
    pub(super) rng: &'a mut ChaCha8Rng,
    pub(super) keys: &'a StandInKeys,
    pub(super) me: Contact<u32>,
    pub(super) outbox: &'a mut Outbox,
}

impl Context<'_> {
    pub(super) fn lend<X: Part<u32>>(&mut self) -> KeyCtx<'_, u32, X>
    where
        Outbox: Sink<u32, X>,
    {
        let Self { now, rng, keys, me, outbox } = self;
        KeyCtx { now: *now, unix: BEGINS + now.0 / 1_000_000, rng: &mut **rng, keys: *keys, me, out: &mut **outbox }
    }
}
