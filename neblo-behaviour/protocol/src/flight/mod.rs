//! Flights: a sealed message crosses two relays to an exit, without a handshake, and the reply comes back the same way (design D56).
//!
//! ```text
//! sender ─▶ first relay ─▶ last relay ─▶ exit
//! ```
//!
//! The sender draws the route among its neighbours on the ring, along connections that exist already. Each hop has a slot that only it
//! can open. Only the exit can read the cargo. No hop can tell its position, and two flights share no id and no key.
//!
//! The sender can also choose an exit that runs a *service* in the open, with a key of its own. The last relay dials it if necessary.
//!
//! | a peer | in |
//! |---|---|
//! | learns the keys and links of its neighbours | `neighbours` |
//! | lets its clients find each other | `introductions` |
//! | waits before it dials an unreachable neighbour again | `back_offs` |
//! | draws routes | `pool` |
//! | sends, relays and answers flights | `forwarding`, `pending` |

mod back_offs;
mod forwarding;
mod introductions;
mod message;
mod neighbours;
mod pending;
mod pool;

use std::collections::BTreeSet;
use std::time::Duration;

use back_offs::BackOffs;
pub use forwarding::{Caller, Expectation, Surroundings};
pub use message::*;
pub use neighbours::Position;
use neighbours::{Neighbours, SETTLED_AFTER};
use pending::PendingFlights;
pub use pool::{Hop, Routes};
use pool::{Member, Pool};
use rand::Rng;

use crate::address::OverlayAddr;
use crate::circle::People;
use crate::context::{Contact, Part, Peer, Time};
use crate::interface::Failure;
use crate::rate::{Limit, Rates};
use crate::seal::KeyCtx;
use crate::seen::Seen;

/// Most slots that a node remembers. They take about 2 MB.
const MAX_SEEN: usize = 32_768;
/// How long it remembers one: as long as a key opens slots.
const SEEN_FOR: Duration = Duration::from_secs(13 * 3_600);

/// Flights from one neighbour that a relay sends to peers that are no neighbours. Each may cost a dial.
const DIALS_PER_NEIGHBOUR: Limit = Limit { per_second: 20, burst: 256 };

/// Pause between two rounds of introductions. Their pace allows one more by then.
const INTRODUCE_EVERY: Duration = Duration::from_millis(400);

/// Timers of flights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FlightTimer {
    /// Forget the flights that nobody waits for any more.
    Expire,
    /// Check whether the neighbours have stopped changing.
    Settle,
    /// Choose a peer again that has not answered.
    Retry,
    /// Introduce further clients to each other.
    Introduce,
}

/// Events of flights.
#[derive(Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum FlightEvent<P> {
    /// This node is the exit of a flight.
    Arrived {
        /// Identifies the flight for [`Flights::reply`], if the sender expects a reply.
        flight: Option<u64>,
        /// The neighbour that has brought it.
        from: P,
        cargo: Vec<u8>,
        /// Whether the sender has chosen this node's service. Otherwise, the cargo is for the ring.
        is_for_service: bool,
    },
    /// An own flight has ended.
    Ended { caller: Caller, reply: Result<Vec<u8>, Failure> },
    /// A neighbour has sent an advert, or a pause is over. [`Flights::update`] takes that into account.
    UpdateDue,
    /// Flights that wait may be able to leave now.
    NeighboursChanged,
    /// A neighbour takes a flight further.
    Forwarded(P),
    /// This node has refused a flight.
    Dropped,
}

/// The flights of one peer: its own, and those that it relays or unloads.
pub struct Flights<P> {
    neighbours: Neighbours<P>,
    back_offs: BackOffs<P>,
    pool: Pool<P>,
    pending: PendingFlights<P>,
    /// The slots that this node has opened.
    seen: Seen,
    /// Limits the bytes that it carries for each neighbour.
    rates: Rates<P>,
    dial_rates: Rates<P>,
    /// The X25519 secret of this node's service.
    service_secret: Option<[u8; 32]>,
    is_expiry_armed: bool,
    is_settling: bool,
    is_introducing: bool,
}

impl<P> std::fmt::Debug for Flights<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Flights").finish_non_exhaustive()
    }
}

impl<P: Peer> Part<P> for Flights<P> {
    type Message = FlightMessage<P>;
    type Timer = FlightTimer;
    type Event = FlightEvent<P>;
}

type FlightCtx<'a, P> = KeyCtx<'a, P, Flights<P>>;

impl<P: Peer> Flights<P> {
    /// Creates the state. `carry_rate` is how many bytes a second to carry for a neighbour.
    pub fn new(carry_rate: u64) -> Self {
        Self {
            neighbours: Neighbours::default(),
            back_offs: BackOffs::default(),
            pool: Pool::default(),
            pending: PendingFlights::default(),
            seen: Seen::new(MAX_SEEN, SEEN_FOR),
            rates: Rates::new(Limit::per_second(carry_rate)),
            dial_rates: Rates::new(DIALS_PER_NEIGHBOUR),
            service_secret: None,
            is_expiry_armed: false,
            is_settling: false,
            is_introducing: false,
        }
    }

    /// Handles a message of a peer.
    pub fn on_message(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        node: &Surroundings<'_, P>,
        from: P,
        message: FlightMessage<P>,
    ) {
        match message {
            FlightMessage::Advert(advert) => {
                self.neighbours.record_advert(ctx.now, from, advert);
                ctx.out.emit(FlightEvent::UpdateDue);
            }
            FlightMessage::Flight(flight) => self.on_flight(ctx, node, from, flight),
            FlightMessage::Reply(reply) => self.on_reply(ctx, from, reply.id, Ok(reply.cargo)),
            FlightMessage::Lost(lost) => {
                let failure = if lost.is_overloaded { Failure::Overloaded } else { Failure::NextHopDied };
                self.on_reply(ctx, from, lost.id, Err(failure));
            }
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut FlightCtx<'_, P>, timer: FlightTimer) {
        match timer {
            FlightTimer::Expire => self.expire(ctx),
            FlightTimer::Settle => {
                self.is_settling = false;
                self.report_change(ctx);
            }
            FlightTimer::Retry => ctx.out.emit(FlightEvent::UpdateDue),
            FlightTimer::Introduce => {
                self.is_introducing = false;
                ctx.out.emit(FlightEvent::UpdateDue);
            }
        }
    }

    /// Takes the ring's present state and the latest adverts, and tells the `linked` neighbours of any change.
    pub fn update(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        mut position: Position<P>,
        linked: &BTreeSet<P>,
        people: &People<P>,
    ) {
        let me = Member::new(ctx.me.peer, position.key, position.range, Vec::new());
        let listed_keys = std::mem::take(&mut position.listed_keys);
        self.back_offs.retain(|peer| !linked.contains(&peer) && position.chosen.contains(&Contact::bare(peer)));
        position.chosen.retain(|contact| !self.back_offs.is_paused(ctx.now, contact.peer));
        self.neighbours.update(ctx, position, linked);
        self.pool = Pool::new(me, &self.neighbours.list_members(), &listed_keys, people);
        if self.neighbours.introductions.has_pending() && !std::mem::replace(&mut self.is_introducing, true) {
            ctx.out.arm(INTRODUCE_EVERY, FlightTimer::Introduce);
        }
        self.report_change(ctx);
    }

    fn report_change(&mut self, ctx: &mut FlightCtx<'_, P>) {
        ctx.out.emit(FlightEvent::NeighboursChanged);
        if !self.neighbours.is_settled(ctx.now) && !std::mem::replace(&mut self.is_settling, true) {
            ctx.out.arm(SETTLED_AFTER, FlightTimer::Settle);
        }
    }

    /// Forgets a peer whose link has ended, and fails the flights that went there. Returns whether it was a neighbour.
    pub fn on_link_ended(&mut self, ctx: &mut FlightCtx<'_, P>, peer: P) -> bool {
        self.fail_flights_to(ctx, peer);
        self.pool.remove(peer);
        self.neighbours.remove(peer)
    }

    /// Stops choosing a peer for some time, because it has not answered this client.
    pub fn back_off(&mut self, ctx: &mut FlightCtx<'_, P>, peer: P) {
        if self.neighbours.is_chosen(peer) && !self.back_offs.is_paused(ctx.now, peer) {
            let pause = self.back_offs.record(ctx.now, peer);
            ctx.out.arm(pause, FlightTimer::Retry);
            ctx.out.emit(FlightEvent::UpdateDue);
        }
    }

    /// Records that the release of a linked peer has no flights.
    pub fn record_outdated(&mut self, peer: P) {
        self.neighbours.record_outdated(peer);
    }

    /// Forgets that when the link ends.
    pub fn forget_outdated(&mut self, peer: P) {
        self.neighbours.forget_outdated(peer);
    }

    /// Sets the secret with which this node takes the flights to its service.
    pub fn set_service(&mut self, secret: Option<[u8; 32]>) {
        self.service_secret = secret;
    }

    /// Returns whether this node runs a service.
    pub fn has_service(&self) -> bool {
        self.service_secret.is_some()
    }

    /// Makes this node choose neighbours from now on. Returns whether that is new.
    pub fn wake(&mut self) -> bool {
        !std::mem::replace(&mut self.neighbours.is_awake, true)
    }

    /// Returns whether a program uses this ring.
    pub fn is_awake(&self) -> bool {
        self.neighbours.is_awake
    }

    /// Returns whether this node has nothing to do with flights so far.
    pub fn is_idle(&self) -> bool {
        !self.neighbours.is_awake && self.neighbours.is_empty() && self.pending.is_empty()
    }

    /// Returns whether this node wants a peer as its neighbour.
    pub fn is_chosen(&self, peer: P) -> bool {
        self.neighbours.is_chosen(peer)
    }

    /// Returns the peers that a member has suggested to this client.
    pub fn find_suggestions(&self, member: P) -> &[Contact<P>] {
        self.neighbours.find_suggestions(member)
    }

    /// Lists the peers to stay connected to, with their addresses if it knows them. A peer can appear twice.
    pub fn list_neighbours(&self) -> impl Iterator<Item = (P, Option<&Contact<P>>)> {
        self.neighbours.list_held()
    }

    /// Lists the nodes among which this one draws its routes, including itself.
    pub fn list_pool(&self) -> impl Iterator<Item = P> {
        self.pool.list()
    }

    /// Lists the linked peers whose release has no flights.
    pub fn list_outdated(&self) -> impl Iterator<Item = P> {
        self.neighbours.list_outdated()
    }

    /// Returns the most nodes that two neighbours each say they are among. They count the clients that a client cannot reach.
    pub fn count_shown(&self) -> usize {
        self.neighbours.count_shown()
    }

    /// Returns whether a chosen peer has yet to send its advert.
    pub fn awaits_advert(&self) -> bool {
        self.neighbours.awaits_advert()
    }

    /// Returns whether the neighbours have stopped changing.
    pub fn is_settled(&self, now: Time) -> bool {
        self.neighbours.is_settled(now)
    }

    /// Returns whether the neighbours have enough links for a route.
    pub fn has_route(&self, people: &People<P>) -> bool {
        self.pool.has_route(people)
    }

    /// Picks the relays to a chosen exit. They stay the same for one `seed`. Returns `None` if the neighbours have too few links.
    pub fn pick_lasting_relays(&self, people: &People<P>, seed: &[u8; 32], exit: P) -> Option<Vec<Hop<P>>> {
        let mut relays = self.pool.pick_lasting_relays(people, seed)?;
        relays.pop_if(|last| last.contact.peer == exit);
        Some(relays)
    }

    /// Draws the routes of messages to these places on the ring. Returns `None` if the neighbours have too few links.
    pub fn draw_routes(&self, rng: &mut dyn Rng, people: &People<P>, places: &[OverlayAddr]) -> Option<Routes<P>> {
        self.pool.draw(rng, people, places)
    }
}
