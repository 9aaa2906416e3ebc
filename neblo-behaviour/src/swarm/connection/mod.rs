//! One connection: its frames, and the start of its streams.
//!
//! A frame passes these types:
//!
//! ```text
//! in    substream ─▶ FrameReader ─▶ LaneReader ─▶ Handler ─▶ Behaviour ─▶ Node
//! out   Node ─▶ Behaviour ─▶ LaneQueues ─▶ Handler ─▶ LaneWriter ─▶ FrameWriter ─▶ substream
//! ```
//!
//! There are two *lanes*, so that urgent frames never wait for those of applications. Each lane has one long-lived substream in each
//! direction.
//!
//! The behaviour sends jobs to a handler through a [`Mailbox`] instead of `NotifyHandler`. With `NotifyHandler`, one event that cannot be
//! delivered would stop the swarm from polling any behaviour.

mod events;
mod frames;
mod handler;
mod idle_timeout;
pub(crate) mod lane_queues;
mod lanes;
mod mailbox;
mod relay_limits;
pub(crate) mod upgrade;

pub(crate) use self::events::{InboundFrame, ReaderId, ToBehaviour};
pub(crate) use self::handler::Handler;
pub(crate) use self::idle_timeout::IdleTimeouts;
pub(crate) use self::mailbox::{BatchGuard, Job, KeepAlive, Mailbox};
