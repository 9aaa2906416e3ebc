//! Holds messages until a forwarder decides on them (NEBLO paper §4.2).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::return_path::ReturnPath;
use super::timer_wheel::TimerWheel;
use super::{
    Message, Messaging, MessagingCtx, MessagingEvent, MessagingTimer, Payload, Request, Router, Subject, wait_of,
};
use crate::context::{Peer, Time};
use crate::interface::{Event, Failure, Passage, Passing};
use crate::shares::Shares;

/// Most messages that wait, in all and at one port.
///
/// When there is no room, the neighbour with the most messages loses one to another neighbour. Nobody hears of a lost message. For
/// a lost request or response, the requester hears that this peer is overloaded.
const MAX_PASSING: usize = 1_024;
const MAX_PER_PORT: usize = 64;
/// Most bytes that wait. Neighbours share them in the same way.
const MAX_BYTES: usize = 16 << 20;
/// Longest wait for a decision on a message. No requester waits for it.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// Length of a bucket. The messages in a bucket expire together.
const BUCKET_LENGTH: Duration = Duration::from_millis(50);

/// A waiting message. The forwarder has its payload.
#[derive(Clone, Debug)]
enum PausedMessage<P> {
    /// A message, and its previous hop on the ring.
    Message(Message, Option<P>),
    Request(Request, ReturnPath<P>),
    /// A response, by its return path.
    Response(ReturnPath<P>),
}

impl<P> PausedMessage<P> {
    fn passing(&self) -> Passing {
        match self {
            Self::Message(..) => Passing::Message,
            Self::Request(..) => Passing::Request,
            Self::Response(_) => Passing::Response,
        }
    }
}

#[derive(Clone, Debug)]
struct Paused<P> {
    message: PausedMessage<P>,
    port: u16,
    from: P,
    bytes: usize,
    since: Time,
    until: Time,
}

/// The forwarders, and the messages that wait for them.
#[derive(Clone, Debug)]
pub(super) struct Forwarders<P> {
    active: BTreeSet<(u16, Passing)>,
    paused: BTreeMap<u64, Paused<P>>,
    timer_wheel: TimerWheel,
    shares: Shares<P>,
    bytes: usize,
    /// The shares and the number of messages at each port.
    ports: BTreeMap<u16, (Shares<P>, usize)>,
}

impl<P: Peer> Default for Forwarders<P> {
    fn default() -> Self {
        Self {
            active: BTreeSet::new(),
            paused: BTreeMap::new(),
            timer_wheel: TimerWheel::new(BUCKET_LENGTH),
            shares: Shares::default(),
            bytes: 0,
            ports: BTreeMap::new(),
        }
    }
}

/// Whether there is room for another message.
enum Capacity<P> {
    Free,
    /// This neighbour must lose its newest message first. With a port, only messages there count.
    TakeFrom {
        loser: P,
        port: Option<u16>,
    },
    None,
}

impl<P: Peer> Forwarders<P> {
    pub(super) fn has(&self, port: u16, kind: Passing) -> bool {
        self.active.contains(&(port, kind))
    }

    pub(super) fn len(&self) -> usize {
        self.paused.len()
    }

    fn room(&self, from: P, port: u16, bytes: usize) -> Capacity<P> {
        let (loser, port) = match self.ports.get(&port) {
            Some((shares, count)) if *count >= MAX_PER_PORT => (shares.gives_way(from), Some(port)),
            _ if self.paused.len() >= MAX_PASSING || self.bytes + bytes > MAX_BYTES => {
                (self.shares.gives_way(from), None)
            }
            _ => return Capacity::Free,
        };
        loser.map_or(Capacity::None, |loser| Capacity::TakeFrom { loser, port })
    }

    /// Removes a neighbour's newest message, or its newest one at this port.
    fn take_newest(&mut self, from: P, port: Option<u16>) -> Option<Paused<P>> {
        let is_match = |paused: &Paused<P>| paused.from == from && port.is_none_or(|port| port == paused.port);
        let newest = self.paused.iter().rev().find(|(_, paused)| is_match(paused)).map(|(pass, _)| *pass)?;
        self.take(newest)
    }

    fn put(&mut self, ctx: &mut MessagingCtx<'_, P>, pass: u64, paused: Paused<P>) {
        self.shares.add(paused.from);
        self.bytes += paused.bytes;
        let (shares, count) = self.ports.entry(paused.port).or_default();
        shares.add(paused.from);
        *count += 1;
        if let Some((after, bucket)) = self.timer_wheel.add(ctx.now, paused.until, pass) {
            ctx.out.arm(after, MessagingTimer::StopPaused(bucket));
        }
        self.paused.insert(pass, paused);
    }

    fn take(&mut self, pass: u64) -> Option<Paused<P>> {
        let paused = self.paused.remove(&pass)?;
        self.timer_wheel.remove(paused.until, pass);
        self.shares.remove(paused.from);
        self.bytes = self.bytes.saturating_sub(paused.bytes);
        if let Some((shares, count)) = self.ports.get_mut(&paused.port) {
            shares.remove(paused.from);
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.ports.remove(&paused.port);
            }
        }
        Some(paused)
    }
}

/// Returns when a decision must come. An eighth of the time remains, so that the requester still hears of the result.
fn pause_until(now: Time, deadline: Time) -> Time {
    now + deadline.since(now) / 8 * 7
}

impl<P: Peer> Messaging<P> {
    /// Adds or removes a forwarder. A removed one may still decide on messages that wait for it.
    pub fn set_forwarder(&mut self, port: u16, kind: Passing, on: bool) {
        if on {
            self.forwarders.active.insert((port, kind));
        } else {
            self.forwarders.active.remove(&(port, kind));
        }
    }

    /// Returns the number of messages, requests and responses that wait for a decision.
    pub fn passing(&self) -> usize {
        self.forwarders.len()
    }

    /// Passes a message to the forwarder of its port.
    pub(super) fn pause_message(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        from: P,
        previous: Option<P>,
        mut message: Message,
    ) {
        let payload = std::mem::take(&mut message.payload);
        let subject = Subject { port: message.port, to: message.to, copy: message.copy };
        let until = ctx.now + LONGEST_PAUSE;
        self.pause(ctx, from, subject, payload, until, PausedMessage::Message(message, previous));
    }

    /// Passes a request to the forwarder of its port.
    pub(super) fn pause_request(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        from: P,
        mut request: Request,
        return_path: ReturnPath<P>,
    ) {
        let payload = std::mem::take(&mut request.payload);
        let subject = request.subject();
        let until = pause_until(ctx.now, ctx.now + wait_of(&request));
        self.pause(ctx, from, subject, payload, until, PausedMessage::Request(request, return_path));
    }

    /// Passes a response to the forwarder of its port.
    pub(super) fn pause_response(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        from: P,
        subject: Subject,
        payload: Payload,
        return_path: ReturnPath<P>,
        until: Time,
    ) {
        let until = pause_until(ctx.now, until);
        self.pause(ctx, from, subject, payload, until, PausedMessage::Response(return_path));
    }

    fn pause(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        from: P,
        subject: Subject,
        payload: Payload,
        until: Time,
        message: PausedMessage<P>,
    ) {
        let Subject { port, to, copy } = subject;
        let (kind, bytes) = (message.passing(), payload.len());
        loop {
            let replaced = match self.forwarders.room(from, port, bytes) {
                Capacity::Free => break,
                Capacity::None => None,
                Capacity::TakeFrom { loser, port } => self.forwarders.take_newest(loser, port),
            };
            let Some(replaced) = replaced else { return self.stop(ctx, message, Failure::Overloaded) };
            self.stop(ctx, replaced.message, Failure::Overloaded);
        }
        let pass = self.next_number();
        let paused = Paused { message, port, from, bytes, since: ctx.now, until };
        self.forwarders.put(ctx, pass, paused);
        let payload = payload.into_inner();
        ctx.out.emit(MessagingEvent::Application(Event::Passing { pass, kind, port, to, copy, payload, from }));
    }

    /// Applies a forwarder's decision, or its failure. A late decision has no effect.
    pub fn pass(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        pass: u64,
        passage: Result<Passage, Failure>,
    ) {
        let Some(paused) = self.forwarders.take(pass) else { return };
        let (bytes, is_forwarded) = match passage {
            Ok(Passage::Forward(bytes)) => (bytes, true),
            Ok(Passage::Answer(bytes)) => (bytes, false),
            Ok(Passage::Suppress) => return self.stop(ctx, paused.message, Failure::Suppressed),
            Err(failure) => return self.stop(ctx, paused.message, failure),
        };
        // A forwarder may return more than 64 KiB.
        let Some(payload) = Payload::new(bytes) else { return self.stop(ctx, paused.message, Failure::Refused) };
        match paused.message {
            PausedMessage::Message(mut message, previous) if is_forwarded => {
                message.payload = payload;
                self.forward_message(ctx, router, paused.from, previous, message);
            }
            PausedMessage::Message(..) => {}
            PausedMessage::Request(mut request, return_path) if is_forwarded => {
                request.payload = payload;
                let paused_for = u32::try_from(ctx.now.since(paused.since).as_millis()).unwrap_or(u32::MAX);
                request.wait = request.wait.saturating_sub(paused_for);
                self.forward_request(ctx, router, request, return_path);
            }
            PausedMessage::Request(_, return_path) | PausedMessage::Response(return_path) => {
                self.send_response(ctx, return_path, Ok(payload))
            }
        }
    }

    /// Stops a message, and tells a waiting requester why.
    fn stop(&mut self, ctx: &mut MessagingCtx<'_, P>, message: PausedMessage<P>, failure: Failure) {
        match message {
            PausedMessage::Message(..) if failure == Failure::Suppressed => {}
            PausedMessage::Message(..) => ctx.out.emit(MessagingEvent::Dropped("messages dropped at a busy forwarder")),
            PausedMessage::Request(_, return_path) | PausedMessage::Response(return_path) => {
                self.send_response(ctx, return_path, Err(failure))
            }
        }
    }

    /// Stops messages whose forwarder has not decided in time.
    pub(super) fn stop_paused(&mut self, ctx: &mut MessagingCtx<'_, P>, bucket: u64) {
        for pass in self.forwarders.timer_wheel.expire(bucket) {
            if let Some(paused) = self.forwarders.take(pass) {
                self.stop(ctx, paused.message, Failure::Overloaded);
            }
        }
    }
}
