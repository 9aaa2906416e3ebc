//! The connection handler. It moves frames between substreams and the behaviour, and starts streams.

use std::collections::{BTreeMap, VecDeque};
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
    FullyNegotiatedOutbound, ProtocolsChange, StreamUpgradeError,
};
use libp2p_swarm::{Stream, SubstreamProtocol};
use neblo_protocol::WireError;
use neblo_protocol::interface::{Lane, MAX_FRAME, Refusal, StreamHeader};
use neblo_protocol::link::LinkMessage;
use neblo_protocol::node::{Frame, Hello};

use super::events::{InboundFrame, ReaderId, ToBehaviour, Violation};
use super::idle_timeout::{IdleTimeout, IdleTimeouts};
use super::lane_queues::LaneQueues;
use super::lanes::{FramingError, LaneReader, LaneWriter, is_not_supported};
use super::mailbox::{Job, KeepAlive, Mailbox};
use super::relay_limits::ask_for_limits;
use super::upgrade::{Negotiated, ProtocolNames, SubstreamKind, Upgrade};
use crate::swarm::clock::Sleep;
use crate::swarm::counters::{add, count};
use crate::swarm::shared::Shared;
use crate::swarm::stream::header::{self, ANSWER_TIMEOUT, HeaderError};
use crate::swarm::stream::{StreamRequest, Substream, Substreams};

/// Maximum frames in one event to the behaviour.
const BATCH_FRAMES: usize = 64;
/// Size at which a batch is full. Keep it well below Yamux's initial window, so that the behaviour handles frames while more arrive.
const BATCH_BYTES: usize = 64 * 1024;
/// Streams on one connection whose header we are reading or whose refusal we are sending.
const MAX_HANDSHAKES: usize = 32;
/// Wait before the handler reports that a lane has ended. If the whole connection is closing, the swarm reports that first.
const CLOSES_WITHIN: Duration = Duration::from_millis(100);

/// The purpose of an outbound substream. Its number tells whether it is still wanted when it opens.
#[derive(Debug)]
pub enum Opening {
    /// A lane, with the number of its attachment.
    Lane(Lane, u64),
    /// A stream, with the number of its request.
    Stream(u64),
    /// The question for a relay's limits.
    RelayHop,
}

/// The queues whose frames this connection carries.
struct Attachment {
    number: u64,
    lanes: Arc<LaneQueues>,
    hello: Bytes,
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
    events: VecDeque<ToBehaviour>,
    jobs: VecDeque<Job>,
    /// The last number of an attachment or request.
    last_number: u64,

    attachment: Option<Attachment>,
    /// Queues whose substream has ended, and the wait before their report.
    reset: Option<(Arc<LaneQueues>, Sleep)>,
    outbound: [LaneWriter; 2],
    inbound: [LaneReader; 2],
    /// The next batch. It waits until the behaviour has handled the last one.
    frames: Vec<InboundFrame>,
    frame_bytes: usize,
    /// The remote's limit on frame size.
    max_frame: usize,
    has_hello: bool,
    has_violation: bool,
    idle_timeout: IdleTimeout,

    /// Streams whose substream is being opened.
    requests: BTreeMap<u64, Box<StreamRequest>>,
    tasks: FuturesUnordered<BoxFuture<'static, TaskResult>>,
    /// Streams whose header we are reading or whose refusal we are sending.
    handshakes: usize,
    substreams: Substreams,
    /// The open question for the remote's limits as a relay.
    relay_question: Option<BoxFuture<'static, Option<bool>>>,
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
    pub(crate) fn new(names: ProtocolNames, shared: Arc<Shared>, idle_timeouts: IdleTimeouts) -> Self {
        let mailbox = Arc::<Mailbox>::default();
        Self {
            substreams: Substreams::new(mailbox.activity.clone(), shared.clone()),
            idle_timeout: IdleTimeout::new(idle_timeouts, shared.clock.clone()),
            names,
            shared,
            events: VecDeque::from([ToBehaviour::Ready(mailbox.clone())]),
            mailbox,
            jobs: VecDeque::new(),
            last_number: 0,
            attachment: None,
            reset: None,
            outbound: [LaneWriter::new(Lane::Urgent), LaneWriter::new(Lane::App)],
            inbound: [LaneReader::new(Lane::Urgent), LaneReader::new(Lane::App)],
            frames: Vec::new(),
            frame_bytes: 0,
            max_frame: MAX_FRAME,
            has_hello: false,
            has_violation: false,
            requests: BTreeMap::new(),
            tasks: FuturesUnordered::new(),
            handshakes: 0,
            relay_question: None,
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Reports a violation. The handler then accepts no more substreams.
    fn report_violation(&mut self, violation: Violation) {
        if !self.has_violation {
            self.has_violation = true;
            self.inbound.iter_mut().for_each(LaneReader::close);
            self.events.push_back(ToBehaviour::Violation(violation));
        }
    }

    fn detach(&mut self) -> Option<Attachment> {
        self.outbound.iter_mut().for_each(LaneWriter::close);
        self.attachment.take()
    }

    /// Closes our lanes and all streams. The substreams of other behaviours stay.
    fn end_link(&mut self) {
        self.detach();
        self.requests.clear();
        self.tasks.clear();
        self.handshakes = 0;
        self.substreams = Substreams::new(self.mailbox.activity.clone(), self.shared.clone());
    }

    fn report_foreign(&mut self) {
        self.detach();
        self.events.push_back(ToBehaviour::Foreign);
    }

    /// Handles a lane that has failed. `is_refused` tells whether the remote lacks its protocol.
    fn on_lane_failed(&mut self, is_refused: bool) {
        if is_refused && !self.has_hello {
            self.report_foreign();
        } else if let Some(attachment) = self.detach() {
            self.reset = Some((attachment.lanes, self.shared.clock.sleep(CLOSES_WITHIN)));
        }
    }

    fn poll_reset(&mut self, cx: &mut Context<'_>) {
        if let Some((lanes, _)) = self.reset.take_if(|(_, wait)| Pin::new(wait).poll(cx).is_ready()) {
            self.events.push_back(ToBehaviour::LaneReset(lanes));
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
            _ if self.has_violation => {}
            SubstreamKind::RelayHop => {}
            SubstreamKind::Frames(lane) => {
                if !self.inbound[lane_index(lane)].replace_substream(stream, self.shared.clock.now()) {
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
            Opening::Lane(lane, number) => {
                if let Some(attachment) = self.attachment.as_ref().filter(|attachment| attachment.number == number) {
                    self.outbound[lane_index(lane)].start(stream, attachment.hello.clone());
                }
            }
            Opening::Stream(number) => {
                let Some(request) = self.requests.remove(&number) else { return };
                let shared = self.shared.clone();
                let stream = self.substreams.add(stream);
                self.tasks.push(Box::pin(async {
                    request.run(stream, shared).await;
                    TaskResult::Ended
                }));
            }
            Opening::RelayHop => {
                let clock = self.shared.clock.clone();
                self.relay_question = Some(Box::pin(async move {
                    let answer = clock.timeout(ANSWER_TIMEOUT, ask_for_limits(stream)).await;
                    let answer = answer.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
                    answer.inspect_err(|error| tracing::debug!(%error, "a relay has not named its limits")).ok()
                }));
            }
        }
    }

    fn poll_relay_question(&mut self, cx: &mut Context<'_>) {
        if let Some(Poll::Ready(has_limits)) = self.relay_question.as_mut().map(|question| question.as_mut().poll(cx)) {
            self.relay_question = None;
            self.events.push_back(ToBehaviour::RelayAnswer(has_limits));
        }
    }

    fn on_substream_failed(&mut self, opening: Opening, error: StreamUpgradeError<Infallible>) {
        match opening {
            Opening::Lane(_, number) => {
                if self.attachment.as_ref().is_some_and(|attachment| attachment.number == number) {
                    self.on_lane_failed(matches!(error, StreamUpgradeError::NegotiationFailed));
                }
            }
            Opening::Stream(number) => {
                if let Some(request) = self.requests.remove(&number) {
                    self.fail_request(*request, Refusal::Unreachable);
                }
            }
            Opening::RelayHop => self.events.push_back(ToBehaviour::RelayAnswer(None)),
        }
    }

    fn on_frame(&mut self, lane: Lane, bytes: &Bytes) -> Result<(), Violation> {
        let inbound = &mut self.inbound[lane_index(lane)];
        let reader = inbound.id;
        let frame = Frame::<PeerId>::from_shared(bytes);
        if !std::mem::replace(&mut inbound.has_hello, true) {
            let Ok(Frame::Hello(hello)) = frame else { return Err(Violation::Hello) };
            self.on_hello(reader, hello);
            return Ok(());
        }
        let frame = match frame {
            Ok(Frame::Hello(_)) => return Err(Violation::Hello),
            Ok(frame) => Some(Box::new(frame)),
            Err(WireError::UnknownKind) => {
                count(&self.shared.counters.frames_unknown);
                None
            }
            Err(error) => return Err(Violation::Malformed(error)),
        };
        if let Some(Frame::Link(LinkMessage { answer: false, .. })) = frame.as_deref() {
            self.idle_timeout.record_probe();
        }
        self.frames.push(InboundFrame { reader, frame });
        self.frame_bytes += bytes.len();
        Ok(())
    }

    fn on_hello(&mut self, reader: ReaderId, hello: Hello) {
        if hello.versions & Hello::VERSION_1 == 0 {
            return self.report_foreign();
        }
        self.max_frame = usize::try_from(hello.max_frame).map_or(MAX_FRAME, |max| max.min(MAX_FRAME));
        self.has_hello = true;
        self.frames.push(InboundFrame { reader, frame: Some(Box::new(Frame::Hello(hello))) });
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
        let attachment = self.attachment.as_ref()?;
        let (lanes, number) = (attachment.lanes.clone(), attachment.number);
        lanes.waker.register(cx.waker());
        for lane in [Lane::Urgent, Lane::App] {
            let outbound = &mut self.outbound[lane_index(lane)];
            match outbound.poll(cx, &lanes, self.max_frame, &self.shared.counters) {
                Ok(0) => {}
                Ok(_) => self.idle_timeout.record_use(),
                Err(error) => {
                    self.on_lane_failed(is_not_supported(&error));
                    return None;
                }
            }
            if outbound.take_substream_request(&lanes) {
                return Some(Opening::Lane(lane, number));
            }
        }
        None
    }

    /// Carries out the behaviour's jobs, up to the next stream to open.
    fn poll_jobs(&mut self, cx: &mut Context<'_>) -> Option<Opening> {
        self.mailbox.waker.register(cx.waker());
        self.jobs.append(&mut self.mailbox.take());
        while let Some(job) = self.jobs.pop_front() {
            match job {
                Job::Attach(lanes, hello) => {
                    self.detach();
                    self.attachment = Some(Attachment { number: self.next_number(), lanes, hello });
                }
                Job::CloseReader(id) => {
                    self.inbound.iter_mut().filter(|reader| reader.id == id).for_each(LaneReader::close);
                }
                Job::EndLink => self.end_link(),
                Job::LetGo => self.idle_timeout.stop(),
                Job::Refuse(stream, reason) => self.refuse(stream, reason),
                Job::AskRelay => return Some(Opening::RelayHop),
                Job::Open(request) => {
                    let number = self.next_number();
                    self.requests.insert(number, request);
                    return Some(Opening::Stream(number));
                }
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
        // libp2p asks this after each poll, but only while no stream is open or being opened.
        self.mailbox.set_idle(true);
        let is_kept = match self.mailbox.keep_alive() {
            KeepAlive::Never => false,
            KeepAlive::WhileUsed => self.idle_timeout.is_running(),
            KeepAlive::Always => true,
        };
        is_kept || !self.tasks.is_empty()
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Upgrade, Opening, ToBehaviour>> {
        self.mailbox.set_idle(false);
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
            }
            if let Some(opening) = self.poll_jobs(cx).or_else(|| self.poll_outbound(cx)) {
                let kind = match &opening {
                    Opening::Lane(lane, _) => SubstreamKind::Frames(*lane),
                    Opening::Stream(_) => SubstreamKind::Stream,
                    Opening::RelayHop => SubstreamKind::RelayHop,
                };
                let protocol = SubstreamProtocol::new(self.names.request(kind), opening);
                return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
            }
            self.poll_inbound(cx);
            self.poll_reset(cx);
            self.poll_relay_question(cx);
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
            ConnectionEvent::RemoteProtocolsChange(ProtocolsChange::Added(mut added)) => {
                let ours = self.names.name(SubstreamKind::Stream);
                if !self.has_hello && added.any(|protocol| *protocol == ours) {
                    self.events.push_back(ToBehaviour::ProtocolNamed);
                }
            }
            _ => {}
        }
    }
}
