//! The two ends of a lane: it writes queued frames to one substream, and reads frames from another.

use std::io;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libp2p_core::upgrade::NegotiationError;
use libp2p_swarm::Stream;
use neblo_protocol::interface::Lane;

use super::events::ReaderId;
use super::frames::{FrameReader, FrameWriter, ReadError};
use super::lane_queues::LaneQueues;
use crate::swarm::counters::{Counters, add, count};

/// How often the remote may open a lane on one connection within [`REOPENED_WITHIN`]. Each time may end a link, which costs work.
const MAX_REOPENED: u8 = 32;
const REOPENED_WITHIN: Duration = Duration::from_secs(10);

/// Our outbound substream of a lane.
pub(super) struct LaneWriter {
    lane: Lane,
    state: State,
}

enum State {
    Closed,
    Opening,
    Open(Box<FrameWriter>),
}

/// Whether a lazily negotiated substream failed because the remote does not support the protocol.
pub(super) fn is_not_supported(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|error| error.downcast_ref::<NegotiationError>());
    matches!(inner, Some(NegotiationError::Failed))
}

impl LaneWriter {
    pub(super) fn new(lane: Lane) -> Self {
        Self { lane, state: State::Closed }
    }

    /// Returns true if the handler must request a substream now, and remembers that it does.
    ///
    /// The urgent lane opens as soon as the handler gets lanes, to show the remote that we speak NEBLO. The other lane opens for its
    /// first frame.
    pub(super) fn take_substream_request(&mut self, lanes: &LaneQueues) -> bool {
        let wanted = matches!(self.state, State::Closed) && (self.lane == Lane::Urgent || !lanes.is_empty(self.lane));
        if wanted {
            self.state = State::Opening;
        }
        wanted
    }

    pub(super) fn start(&mut self, mut stream: Stream, hello: Bytes) {
        stream.ignore_for_keep_alive();
        let mut frames = Box::new(FrameWriter::new(stream));
        frames.push(Vec::from(hello).into());
        self.state = State::Open(frames);
    }

    pub(super) fn close(&mut self) {
        self.state = State::Closed;
    }

    /// Writes frames from the lane to the substream. Returns how many, or the substream's error.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        lanes: &LaneQueues,
        max: usize,
        counters: &Counters,
    ) -> io::Result<usize> {
        let State::Open(frames) = &mut self.state else { return Ok(0) };
        // The remote sends nothing on this substream. Reading only detects its end or a failed lazy negotiation.
        if let Poll::Ready(error) = frames.poll_end(cx) {
            return Err(error);
        }
        let mut moved = 0;
        while let Poll::Ready(written) = frames.poll_write(cx) {
            written?;
            let before = moved;
            while frames.has_room()
                && let Some(frame) = lanes.pop(self.lane)
            {
                if frame.len() > max {
                    count(&counters.frames_dropped);
                    continue;
                }
                count(&counters.frames_out);
                add(&counters.frame_bytes_out, frame.len() as u64);
                frames.push(frame);
                moved += 1;
            }
            if moved == before {
                break;
            }
        }
        if let Poll::Ready(flushed) = frames.poll_flush(cx) {
            flushed?;
        }
        Ok(moved)
    }
}

/// The remote's substream of a lane.
pub(super) struct LaneReader {
    frames: Option<Box<FrameReader>>,
    pub(super) id: ReaderId,
    /// How often the remote has opened the lane since that time.
    reopened: Option<(u8, Instant)>,
    /// A Hello has arrived on this substream.
    pub(super) has_hello: bool,
}

/// The remote broke the framing.
#[derive(Debug)]
pub(super) struct FramingError;

impl LaneReader {
    pub(super) fn new(lane: Lane) -> Self {
        Self { frames: None, id: ReaderId { lane, number: 0 }, reopened: None, has_hello: false }
    }

    /// Replaces the lane's substream. False if the remote has reopened it too often.
    pub(super) fn replace_substream(&mut self, mut stream: Stream, now: Instant) -> bool {
        stream.ignore_for_keep_alive();
        self.frames = Some(Box::new(FrameReader::new(stream)));
        self.id.number += 1;
        self.has_hello = false;
        self.reopened.take_if(|(_, since)| now.saturating_duration_since(*since) > REOPENED_WITHIN);
        let (count, _) = self.reopened.get_or_insert((0, now));
        *count = count.saturating_add(1);
        *count <= MAX_REOPENED
    }

    /// Closes the substream. Its writer notices that.
    pub(super) fn close(&mut self) {
        self.frames = None;
    }

    /// Polls for the next frame. The end of the substream is not an error, because the remote may reopen it.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<u8>, FramingError>> {
        let Some(frames) = &mut self.frames else { return Poll::Pending };
        match frames.poll_next(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(frame)) => Poll::Ready(Ok(frame)),
            Poll::Ready(Err(end)) => {
                self.frames = None;
                match end {
                    ReadError::Framing => Poll::Ready(Err(FramingError)),
                    ReadError::Closed => Poll::Pending,
                }
            }
        }
    }
}
