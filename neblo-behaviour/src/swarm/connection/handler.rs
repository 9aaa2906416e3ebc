//! The connection handler. It moves frames between substreams and the behaviour, and starts streams.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use libp2p_identity::PeerId;
use libp2p_swarm::handler::{
    ConnectionEvent, ConnectionHandler, ConnectionHandlerEvent, DialUpgradeError, FullyNegotiatedInbound,
    FullyNegotiatedOutbound, StreamUpgradeError,
};
use libp2p_swarm::{Stream, SubstreamProtocol};

use super::events::{AnyFrame, ToBehaviour, Violation};
use super::idle_timeout::{IdleTimeout, IdleTimeouts};
use super::lane_queues::LaneQueues;
use super::lanes::{Broken, FramingError, LaneReader, LaneWriter, is_not_supported};
use super::mailbox::{Job, Mailbox};
use super::upgrade::{Negotiated, ProtocolNames, SubstreamKind, Upgrade};
use crate::protocol::WireError;
use crate::protocol::interface::{Lane, MAX_FRAME, Refusal, StreamHeader};
use crate::protocol::link::LinkMessage;
use crate::protocol::node::{Frame, Hello};
use crate::swarm::clock::Sleep;
use crate::swarm::counters::{add, count};
use crate::swarm::shared::Shared;
use crate::swarm::stream::header::{self, HeaderError};
use crate::swarm::stream::{StreamRequest, Substream, Substreams};

/// Maximum frames in one event to the behaviour.
const BATCH_FRAMES: usize = 64;
/// Size at which a batch is full. Keep it well below Yamux's initial window, so that the behaviour handles frames while more arrive.
const BATCH_BYTES: usize = 64 * 1024;
/// Streams on one connection whose header we are reading or whose refusal we are sending.
const MAX_HANDSHAKES: usize = 32;
/// How long the remote may take to answer our Hello with its own.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// The purpose of an outbound substream.
#[derive(Debug)]
pub enum Opening {
    /// A lane.
    Lane(Lane),
    /// A stream.
    Stream(Box<StreamRequest>),
}

/// The result of a task.
// The handler reads this value at once. Boxing it would cost more than its size.
#[allow(clippy::large_enum_variant)]
enum TaskResult {
    /// Reading the header of a requested stream succeeded or failed.
    Header(Result<(StreamHeader, Substream), HeaderError>),
    /// A refusal was sent.
    Refused,
    /// A stream that we opened has ended.
    Ended,
}

/// Carries frames and streams on one connection.
pub struct Handler {
    names: ProtocolNames,
    shared: Arc<Shared>,
    mailbox: Arc<Mailbox>,
    hello: Bytes,
    events: VecDeque<ToBehaviour>,
    jobs: VecDeque<Job>,

    lanes: Option<Arc<LaneQueues>>,
    outbound: [LaneWriter; 2],
    inbound: [LaneReader; 2],
    /// The next batch. It waits until the behaviour has handled the last one.
    frames: Vec<AnyFrame>,
    frame_bytes: usize,
    /// The remote's limit on frame size.
    max_frame: usize,
    has_hello: bool,
    has_violation: bool,
    /// Runs until the remote has answered our Hello.
    hello_timeout: Option<Sleep>,
    idle_timeout: IdleTimeout,

    tasks: FuturesUnordered<BoxFuture<'static, TaskResult>>,
    /// Streams whose header we are reading or whose refusal we are sending.
    handshakes: usize,
    substreams: Substreams,
}

impl Drop for Handler {
    fn drop(&mut self) {
        self.mailbox.close();
    }
}

impl std::fmt::Debug for Handler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handler")
            .field("has_hello", &self.has_hello)
            .field("tasks", &self.tasks.len())
            .finish_non_exhaustive()
    }
}

fn lane_index(lane: Lane) -> usize {
    match lane {
        Lane::Urgent => 0,
        Lane::App => 1,
    }
}

impl Handler {
    /// Creates a handler. `idle_timeouts` say how long an idle connection outlives its last frame if this node does not hold it.
    pub(crate) fn new(names: ProtocolNames, shared: Arc<Shared>, hello: Bytes, idle_timeouts: IdleTimeouts) -> Self {
        let mailbox = Arc::<Mailbox>::default();
        Self {
            substreams: Substreams::new(mailbox.activity.clone(), shared.clone()),
            idle_timeout: IdleTimeout::new(idle_timeouts, shared.clock.clone()),
            names,
            shared,
            hello,
            events: VecDeque::from([ToBehaviour::Ready(mailbox.clone())]),
            mailbox,
            jobs: VecDeque::new(),
            lanes: None,
            outbound: [LaneWriter::new(Lane::Urgent), LaneWriter::new(Lane::App)],
            inbound: Default::default(),
            frames: Vec::new(),
            frame_bytes: 0,
            max_frame: MAX_FRAME,
            has_hello: false,
            has_violation: false,
            hello_timeout: None,
            tasks: FuturesUnordered::new(),
            handshakes: 0,
        }
    }

    fn report_violation(&mut self, violation: Violation) {
        if !self.has_violation {
            self.has_violation = true;
            self.events.push_back(ToBehaviour::Violation(violation));
        }
    }

    fn detach(&mut self) {
        self.lanes = None;
        self.hello_timeout = None;
        for outbound in &mut self.outbound {
            outbound.close();
        }
    }

    fn report_foreign(&mut self) {
        self.detach();
        self.events.push_back(ToBehaviour::Foreign);
    }

    fn on_lane_failed(&mut self, lane: Lane) {
        if let Err(Broken) = self.outbound[lane_index(lane)].record_failure(self.shared.clock.now()) {
            if self.has_hello {
                self.detach();
                self.events.push_back(ToBehaviour::Broken);
            } else {
                self.report_foreign();
            }
        }
    }

    fn refuse(&mut self, stream: Substream, reason: Refusal) {
        count(&self.shared.counters.streams_refused);
        // Over this limit, drop the stream without an answer.
        if self.handshakes < 2 * MAX_HANDSHAKES {
            self.handshakes += 1;
            self.tasks.push(Box::pin(async move {
                header::refuse(stream, reason).await;
                TaskResult::Refused
            }));
        }
    }

    fn fail_request(&mut self, request: StreamRequest, reason: Refusal) {
        self.tasks.push(Box::pin(async move {
            request.fail(reason).await;
            TaskResult::Ended
        }));
    }

    fn on_inbound_substream(&mut self, Negotiated { kind, stream }: Negotiated) {
        match kind {
            SubstreamKind::Frames(lane) => {
                if !self.inbound[lane_index(lane)].replace_substream(stream) {
                    self.report_violation(Violation::Reopened);
                }
            }
            SubstreamKind::Stream if self.handshakes < MAX_HANDSHAKES => {
                self.handshakes += 1;
                let stream = self.substreams.add(stream);
                self.tasks.push(Box::pin(async { TaskResult::Header(header::read_header(stream).await) }));
            }
            SubstreamKind::Stream => {
                let stream = self.substreams.add(stream);
                self.refuse(stream, Refusal::Full);
            }
        }
    }

    fn on_outbound_substream(&mut self, stream: Stream, opening: Opening) {
        match opening {
            Opening::Lane(lane) => {
                if self.lanes.is_none() {
                    return;
                }
                self.outbound[lane_index(lane)].start(stream, self.hello.clone(), self.shared.clock.now());
                if !self.has_hello && self.hello_timeout.is_none() {
                    self.hello_timeout = Some(self.shared.clock.sleep(HELLO_TIMEOUT));
                }
            }
            Opening::Stream(request) => {
                let shared = self.shared.clone();
                let stream = self.substreams.add(stream);
                self.tasks.push(Box::pin(async {
                    request.run(stream, shared).await;
                    TaskResult::Ended
                }));
            }
        }
    }

    fn on_substream_failed(&mut self, opening: Opening, error: StreamUpgradeError<Infallible>) {
        match opening {
            Opening::Lane(_) if self.lanes.is_none() => {}
            Opening::Lane(_) if matches!(error, StreamUpgradeError::NegotiationFailed) && !self.has_hello => {
                self.report_foreign()
            }
            Opening::Lane(lane) => self.on_lane_failed(lane),
            Opening::Stream(request) => self.fail_request(*request, Refusal::Unreachable),
        }
    }

    fn on_frame(&mut self, lane: Lane, bytes: &Bytes) -> Result<(), Violation> {
        let inbound = &mut self.inbound[lane_index(lane)];
        if !inbound.has_hello {
            let Ok(Frame::<PeerId>::Hello(hello)) = Frame::from_shared(bytes) else { return Err(Violation::Hello) };
            inbound.has_hello = true;
            self.on_hello(hello);
            return Ok(());
        }
        let frame = match Frame::<PeerId>::read_private(bytes) {
            Err(WireError::UnknownKind) => Frame::from_shared(bytes).map(|frame| AnyFrame::Released(Box::new(frame))),
            private => private.map(AnyFrame::Private),
        };
        match frame {
            Ok(frame) => {
                if let AnyFrame::Released(frame) = &frame {
                    match **frame {
                        Frame::Hello(_) => return Err(Violation::Hello),
                        Frame::Link(LinkMessage { answer: false, .. }) => self.idle_timeout.record_probe(),
                        _ => {}
                    }
                }
                self.frames.push(frame);
                self.frame_bytes += bytes.len();
            }
            Err(WireError::UnknownKind) => count(&self.shared.counters.frames_unknown),
            Err(error) => return Err(Violation::Malformed(error)),
        }
        Ok(())
    }

    fn on_hello(&mut self, hello: Hello) {
        if hello.versions & Hello::VERSION_1 == 0 {
            return self.report_foreign();
        }
        self.max_frame = usize::try_from(hello.max_frame).map_or(MAX_FRAME, |max| max.min(MAX_FRAME));
        self.has_hello = true;
        self.hello_timeout = None;
        self.events.push_back(ToBehaviour::Hello(hello));
    }

    /// Reads frames of a lane until the batch is full.
    fn read_lane(&mut self, cx: &mut Context<'_>, lane: Lane) -> Result<(), Violation> {
        while self.frames.len() < BATCH_FRAMES && self.frame_bytes < BATCH_BYTES {
            let Poll::Ready(frame) = self.inbound[lane_index(lane)].poll_next(cx) else { break };
            let frame = Bytes::from(frame.map_err(|FramingError| Violation::Framing)?);
            self.idle_timeout.record_use();
            count(&self.shared.counters.frames_in);
            add(&self.shared.counters.frame_bytes_in, frame.len() as u64);
            self.on_frame(lane, &frame)?;
        }
        Ok(())
    }

    /// Reads a batch of frames, urgent ones first. It fills the next batch while the behaviour handles the last.
    fn poll_inbound(&mut self, cx: &mut Context<'_>) {
        if self.has_violation {
            return;
        }
        for lane in [Lane::Urgent, Lane::App] {
            if let Err(violation) = self.read_lane(cx, lane) {
                return self.report_violation(violation);
            }
        }
        if !self.frames.is_empty()
            && let Some(guard) = self.mailbox.start_batch()
        {
            self.frame_bytes = 0;
            self.events.push_back(ToBehaviour::Frames(std::mem::take(&mut self.frames), guard));
        }
    }

    /// Writes queued frames. Returns a lane that needs a substream.
    fn poll_outbound(&mut self, cx: &mut Context<'_>) -> Option<Opening> {
        let lanes = self.lanes.clone()?;
        lanes.waker.register(cx.waker());
        for lane in [Lane::Urgent, Lane::App] {
            let outbound = &mut self.outbound[lane_index(lane)];
            match outbound.poll(cx, &lanes, self.max_frame, &self.shared.counters) {
                Ok(0) => {}
                Ok(_) => self.idle_timeout.record_use(),
                Err(error) if is_not_supported(&error) && !self.has_hello => self.report_foreign(),
                Err(_) => self.on_lane_failed(lane),
            }
            if self.lanes.is_some() && self.outbound[lane_index(lane)].take_substream_request(&lanes) {
                return Some(Opening::Lane(lane));
            }
        }
        None
    }

    /// Carries out the behaviour's jobs, up to the next stream to open.
    fn poll_jobs(&mut self, cx: &mut Context<'_>) -> Option<Opening> {
        self.mailbox.waker.register(cx.waker());
        if self.jobs.is_empty() {
            self.jobs = self.mailbox.take();
        }
        while let Some(job) = self.jobs.pop_front() {
            match job {
                Job::Attach(lanes) => self.lanes = Some(lanes),
                Job::Detach => self.detach(),
                Job::Refuse(stream, reason) => self.refuse(stream, reason),
                Job::Open(request) => return Some(Opening::Stream(request)),
            }
        }
        None
    }

    fn poll_tasks(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(result)) = self.tasks.poll_next_unpin(cx) {
            match result {
                TaskResult::Ended => {}
                TaskResult::Refused | TaskResult::Header(Err(HeaderError::Cut)) => self.handshakes -= 1,
                TaskResult::Header(Err(HeaderError::Malformed)) => {
                    self.handshakes -= 1;
                    self.report_violation(Violation::Header);
                }
                TaskResult::Header(Ok(request)) => {
                    self.handshakes -= 1;
                    self.events.push_back(ToBehaviour::InboundStream(Box::new(request)));
                }
            }
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Infallible;
    type ToBehaviour = ToBehaviour;
    type InboundProtocol = Upgrade;
    type OutboundProtocol = Upgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Opening;

    fn listen_protocol(&self) -> SubstreamProtocol<Upgrade> {
        SubstreamProtocol::new(self.names.accept_all(), ())
    }

    fn connection_keep_alive(&self) -> bool {
        self.mailbox.is_kept_alive() || self.idle_timeout.is_running() || !self.tasks.is_empty()
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Upgrade, Opening, ToBehaviour>> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
            }
            if let Some(opening) = self.poll_jobs(cx).or_else(|| self.poll_outbound(cx)) {
                let kind = match &opening {
                    Opening::Lane(lane) => SubstreamKind::Frames(*lane),
                    Opening::Stream(_) => SubstreamKind::Stream,
                };
                let protocol = SubstreamProtocol::new(self.names.request(kind), opening);
                return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
            }
            self.poll_inbound(cx);
            if let Some(timeout) = &mut self.hello_timeout
                && Pin::new(timeout).poll(cx).is_ready()
            {
                self.report_foreign();
            }
            if self.has_hello {
                self.idle_timeout.poll(cx);
            }
            self.poll_tasks(cx);
            if self.events.is_empty() {
                return Poll::Pending;
            }
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Upgrade, Upgrade, (), Opening>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol, .. }) => {
                self.on_inbound_substream(protocol)
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                self.on_outbound_substream(protocol.stream, info);
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                self.on_substream_failed(info, error)
            }
            _ => {}
        }
    }
}
