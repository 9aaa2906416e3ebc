//! Collects the outputs of the parts. Frames and timers leave at once, while events wait for `Node`.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Frame, Output};
use crate::catalogue::{Catalogue, CatalogueEvent, CatalogueTimer};
use crate::client::{Client, ClientEvent, ClientTimer};
use crate::connectivity::{Connectivity, ConnectivityEvent, ConnectivityTimer};
use crate::context::{Contact, Part, Peer, Sink};
use crate::directory::{Directory, DirectoryEvent, DirectoryMessage, DirectoryTimer};
use crate::flight::{FlightEvent, FlightTimer, Flights};
use crate::line::{Line, LineEvent, LineTimer};
use crate::link::{LinkEvent, LinkTimer, Links};
use crate::messaging::{Messaging, MessagingEvent, MessagingTimer};
use crate::paper::{Paper, PaperEvent, PaperTimer};
use crate::path::{OneShotEvent, OpenPathEvent, PathEvent, PathMessage, PathTimer, Paths};
use crate::ring::{Ring, RingEvent, RingTimer};
use crate::subgroup::{SubgroupEvent, SubgroupMessage, SubgroupTimer, Subgroups};
use crate::topics::{TopicEvent, TopicTimer, Topics};

/// A timer of a node. It comes with [`Output::Arm`], and returns with [`Input::Expired`](super::Input::Expired). Callers need not know
/// its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer<P> {
    /// A timer of the ring.
    Ring(RingTimer),
    /// A timer of a link.
    Link(LinkTimer<P>),
    /// A timer of messaging.
    Messaging(MessagingTimer),
    /// A timer of subgroups.
    Subgroup(SubgroupTimer),
    /// A timer of paths.
    Path(PathTimer),
    /// A timer of the directory.
    Directory(DirectoryTimer),
    /// A timer of the client.
    Client(ClientTimer),
    /// A timer of the paper's mechanism.
    Paper(PaperTimer),
    /// Ask the owners of an interval again to restore lost data.
    RetryInterval(u64),
    /// Run a round of regular maintenance.
    RunUpkeep(u64),
    /// Check which connections to hold.
    RefreshConnections,
    /// Answer the `Leave` commands.
    AnswerLeave,
    /// A timer of the catalogue.
    Catalogue(CatalogueTimer),
    /// A timer of the line.
    Line(LineTimer),
    /// A timer of the checks for direct connections.
    Connectivity(ConnectivityTimer<P>),
    /// A timer of the client that does not hide.
    OpenClient(ClientTimer),
    /// A timer of topics.
    Topics(TopicTimer<P>),
    /// Ask further members for the leader's key.
    AskWitnesses,
    /// A timer of flights.
    Flight(FlightTimer),
    /// Send the hidden messages that wait.
    Depart,
}

/// An event of a part that `Node` has not handled yet.
pub(super) enum PartEvent<P> {
    Ring(RingEvent<P>),
    Link(LinkEvent<P>),
    Messaging(MessagingEvent<P>),
    Flight(FlightEvent<P>),
    Subgroup(SubgroupEvent<P>),
    Path(PathEvent<P>),
    OpenPath(OpenPathEvent),
    Directory(DirectoryEvent<P>),
    Client(ClientEvent),
    Catalogue(CatalogueEvent<P>),
    Line(LineEvent),
    Paper(PaperEvent<P>),
    Connectivity(ConnectivityEvent),
    Topics(TopicEvent<P>),
    OneShot(OneShotEvent<P>),
    /// This node has sent itself a message, as the only relay of its own path or as the leader of its open one.
    ToSelf(PathMessage<P>),
}

pub(super) struct NodeSink<'a, P> {
    pub(super) me: P,
    pub(super) out: &'a mut Vec<Output<P>>,
    pub(super) queue: &'a mut VecDeque<PartEvent<P>>,
    /// Decides how late timers expire, so that neighbours do not act in step.
    pub(super) random: u64,
}

impl<P: Peer> NodeSink<'_, P> {
    fn send_frame(&mut self, to: &Contact<P>, frame: Frame<P>) {
        if to.peer == self.me
            && let Frame::Path(message) = frame
        {
            return self.queue.push_back(PartEvent::ToSelf(message));
        }
        self.out.push(Output::Send { to: to.clone(), lane: frame.lane(), frame: Box::new(frame) });
    }

    fn arm_timer(&mut self, after: Duration, timer: Timer<P>) {
        self.out.push(Output::Arm { after, timer });
    }
}

macro_rules! sinks {
    ($($part:ident: $name:ident, $frame:expr, $jitter_steps:expr;)*) => {$(
        impl<P: Peer> Sink<P, $part<P>> for NodeSink<'_, P> {
            fn send(&mut self, to: &Contact<P>, message: <$part<P> as Part<P>>::Message) {
                let frame: fn(<$part<P> as Part<P>>::Message) -> Frame<P> = $frame;
                self.send_frame(to, frame(message));
            }
            fn arm(&mut self, after: Duration, timer: <$part<P> as Part<P>>::Timer) {
                let steps = self.random.checked_rem($jitter_steps).unwrap_or(0) as u32;
                let jitter = after / 64 * steps;
                self.arm_timer(after + jitter, Timer::$name(timer));
            }
            fn emit(&mut self, event: <$part<P> as Part<P>>::Event) {
                self.queue.push_back(PartEvent::$name(event));
            }
        }
    )*};
}

/// Timers may expire up to an eighth late, in steps of 1/64. Nodes that start together then drift apart.
const JITTER_STEPS: u64 = 9;
/// Requests must end exactly at their time-out, so their timers have no delay.
const NO_JITTER: u64 = 0;

sinks! {
    Ring: Ring, Frame::Ring, JITTER_STEPS;
    Links: Link, Frame::Link, JITTER_STEPS;
    Messaging: Messaging, Frame::Messaging, NO_JITTER;
    Flights: Flight, Frame::Flight, NO_JITTER;
    Subgroups: Subgroup, Frame::Subgroup, JITTER_STEPS;
    Paths: Path, Frame::Path, JITTER_STEPS;
    Directory: Directory, Frame::Directory, JITTER_STEPS;
    Client: Client, |never| void::unreachable(never), JITTER_STEPS;
    Catalogue: Catalogue, |message| Frame::Directory(DirectoryMessage::Catalogue(message)), JITTER_STEPS;
    Line: Line, |message| Frame::Subgroup(SubgroupMessage::Line(message)), NO_JITTER;
    Paper: Paper, Frame::Paper, JITTER_STEPS;
    Connectivity: Connectivity, Frame::Connectivity, JITTER_STEPS;
    Topics: Topics, Frame::Topics, NO_JITTER;
}

/// The sink of the open client. Its timers must not wake the other client, or the leader could match their requests by time.
pub(super) struct OpenClientSink<'a, P>(pub(super) NodeSink<'a, P>);

impl<P: Peer> Sink<P, Client<P>> for OpenClientSink<'_, P> {
    fn send(&mut self, _: &Contact<P>, never: void::Void) {
        void::unreachable(never)
    }

    fn arm(&mut self, after: Duration, timer: ClientTimer) {
        self.0.arm_timer(after, Timer::OpenClient(timer));
    }

    fn emit(&mut self, event: ClientEvent) {
        self.0.queue.push_back(PartEvent::Client(event));
    }
}

impl<P: Peer> Sink<P, Paths<P>> for OpenClientSink<'_, P> {
    fn send(&mut self, to: &Contact<P>, message: PathMessage<P>) {
        self.0.send_frame(to, Frame::Path(message));
    }

    fn arm(&mut self, after: Duration, timer: PathTimer) {
        self.0.arm_timer(after, Timer::Path(timer));
    }

    fn emit(&mut self, event: PathEvent<P>) {
        self.0.queue.push_back(PartEvent::Path(event));
    }
}
