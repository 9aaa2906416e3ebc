//! The network between the parts: event queue, latencies and counters.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use neblo_protocol::context::{Contact, Sink, Time};
use neblo_protocol::interface::StreamHeader;
use neblo_protocol::node::Frame;
use neblo_protocol::paper::{Paper, PaperEvent, PaperMessage, PaperTimer, Ping};

use super::Scenario;
use super::counts::{Hour, kind};
use crate::queue::Queue;
use crate::traces::Latencies;

/// A scheduled event.
pub(super) enum Due {
    /// Any message except a ping.
    Message { from: u32, to: u32, message: Box<PaperMessage<u32>> },
    /// A ping. Most messages are pings, with millions in transit at once, so this variant is small.
    Ping { from: u32, to: u32, ping: Ping },
    /// A timer of a part. The part may have been replaced since.
    Timer { peer: u32, part: u32, timer: PaperTimer },
    /// A lookup from another leader arrives.
    Cast { to: u32, bytes: Box<[u8]> },
    /// The next hop is asked for a download's stream.
    Stream { from: u32, to: u32, hops: u64, header: Box<StreamHeader> },
    /// A peer arrives or leaves.
    Turn { peer: u32 },
    /// A peer starts its next query, unless it has been offline since.
    Ask { peer: u32, stay: u32 },
    /// A peer retries a query.
    Retry { query: u64 },
}

pub(super) struct Network {
    pub(super) now: Time,
    pub(super) queue: Queue<Due>,
    pub(super) hour: Hour,
    shortest: u64,
    span: u64,
    matrix: Option<Arc<Latencies>>,
    count_bytes: bool,
}

impl Network {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let (shortest, longest) = scenario.world.latency;
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Self {
            now: Time(0),
            queue: Queue::default(),
            hour: Hour::default(),
            shortest: micros(shortest),
            span: micros(longest - shortest) + 1,
            matrix: scenario.world.matrix.clone(),
            count_bytes: scenario.count_bytes,
        }
    }

    /// The latency between two peers, from the matrix or a hash of both.
    pub(super) fn latency(&self, a: u32, b: u32) -> Duration {
        if let Some(matrix) = &self.matrix {
            return matrix.between(a, b);
        }
        crate::latency::between(a, b, (self.shortest, self.span))
    }

    pub(super) fn after(&mut self, after: Duration, due: Due) {
        self.queue.push(self.now + after, due);
    }

    fn send(&mut self, from: u32, to: u32, message: PaperMessage<u32>) {
        let kind = kind(&message);
        self.hour.messages[kind] += 1;
        let mut message = message;
        if self.count_bytes {
            let frame = Frame::Paper(message);
            self.hour.bytes[kind] += frame.encoded_len() as u64;
            let Frame::Paper(again) = frame else { return };
            message = again;
        }
        let due = match message {
            PaperMessage::Ping(ping) => Due::Ping { from, to, ping },
            message => Due::Message { from, to, message: Box::new(message) },
        };
        self.after(self.latency(from, to), due);
    }
}

/// Collects the outputs of one peer's part.
pub(super) struct Outbox<'a> {
    pub(super) network: &'a mut Network,
    pub(super) happened: &'a mut VecDeque<(u32, PaperEvent<u32>)>,
    pub(super) peer: u32,
    pub(super) part: u32,
}

impl Sink<u32, Paper<u32>> for Outbox<'_> {
    fn send(&mut self, to: &Contact<u32>, message: PaperMessage<u32>) {
        self.network.send(self.peer, to.peer, message);
    }
    fn arm(&mut self, after: Duration, timer: PaperTimer) {
        self.network.after(after, Due::Timer { peer: self.peer, part: self.part, timer });
    }
    fn emit(&mut self, event: PaperEvent<u32>) {
        self.happened.push_back((self.peer, event));
    }
}
