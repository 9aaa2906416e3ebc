//! The edge towards programs written for earlier releases. Released types never change, so this file fits everything newer into them:
//!
//! | private | leaves the node as |
//! |---|---|
//! | a frame | bytes in an event, or from [`Node::handle`] as much of it as a released [`Frame`] holds |
//! | a timer | a number in a released [`Timer`](crate::node::Timer) |
//! | how the first relay was drawn | one more entry in the list of first relays |
//!
//! The rest are former names and methods. Nothing else uses them.

use rand::Rng;

use crate::address::{AddrRange, OverlayAddr};
use crate::client::AnonymitySet;
use crate::context::{Contact, Ctx, Peer, Time};
use crate::cost::JoinCost;
use crate::directory::LeaderLookup;
use crate::interface::Event;
use crate::link::{DialFailure, LinkMessage, LinkTimer, Links};
use crate::messaging::Messaging;
use crate::node::{Frame, Input, Node, Output};
use crate::paper::PaperCast;
use crate::path::{Draw, FirstRelays, Paths};
use crate::ring::{Fingers, Ring, RingTimer, Rounds};
use crate::seal::Keys;
use crate::subgroup::{LeaderRow, ListRoot, Resources, Statement, Subgroups, Unregister};

impl<P: Peer> Node<P> {
    /// Handles one input like [`process`](Self::process), for callers that carry only a [`Frame`].
    ///
    /// The node then speaks like one of release 0.2.1. It leaves out the frames and fields that are newer.
    pub fn handle(&mut self, now: Time, unix: u64, rng: &mut dyn Rng, input: Input<P>, out: &mut Vec<Output<P>>) {
        let before = out.len();
        self.process(now, unix, rng, input, out);
        let new = out.split_off(before);
        out.extend(new.into_iter().filter_map(downgrade));
    }
}

/// Turns a private frame into the released one of its kind. Returns `None` if there is none.
fn downgrade<P: Peer>(output: Output<P>) -> Option<Output<P>> {
    let Output::Event(Event::SendFrame { to, lane, frame }) = output else { return Some(output) };
    Some(Output::Send { to, lane, frame: Box::new(Frame::from_bytes(&frame).ok()?) })
}

/// Begins the subgroup of the entry that records a [`Draw`]. The last four bytes are free.
const DRAW_MARK: u128 = u128::from_be_bytes(*b"first relay \0\0\0\0");
/// Within these, this bit is `has_slow`, and the lower ones count the people.
const HAS_SLOW: u32 = 1 << 31;

impl<P: Peer> FirstRelays<P> {
    /// Returns the list that programs save. Its last entry records the draw, and names a relay twice. So earlier releases skip it.
    pub(crate) fn save(&self) -> Vec<(OverlayAddr, P)> {
        let mut relays = self.all();
        if let Some((draw, (_, first))) = self.last_draw().zip(relays.first().copied()) {
            let bits = (draw.people as u32 & !HAS_SLOW) | if draw.has_slow { HAS_SLOW } else { 0 };
            relays.push((OverlayAddr(DRAW_MARK | u128::from(bits)), first));
        }
        relays
    }

    /// Takes over a saved list.
    pub(crate) fn restore(&mut self, mut relays: Vec<(OverlayAddr, P)>) {
        let mark = relays.pop_if(|(subgroup, _)| subgroup.0 >> 32 == DRAW_MARK >> 32).map(|(mark, _)| mark.0 as u32);
        self.prefer(
            relays,
            mark.map(|bits| Draw { people: (bits & !HAS_SLOW) as usize, has_slow: bits & HAS_SLOW != 0 }),
        );
    }
}

/// Adds the former names of its items to a module, where programs look for them.
macro_rules! former_names {
    (protocol) => {
        /// The former place of [`leader_rpc`].
        #[deprecated(note = "use `protocol::leader_rpc`")]
        #[doc(hidden)]
        pub mod errand {
            pub use crate::leader_rpc::*;

            /// The former name of [`LeaderRequest`].
            #[deprecated(note = "use `protocol::leader_rpc::LeaderRequest`")]
            pub type Errand = LeaderRequest;

            /// The former name of [`LeaderReply`].
            #[deprecated(note = "use `protocol::leader_rpc::LeaderReply`")]
            pub type Notice = LeaderReply;

            /// The former pair of [`REPAIRING_RELAYS`] and [`REPAIRS_PER_RELAY`].
            #[deprecated(note = "use `REPAIRING_RELAYS` and `REPAIRS_PER_RELAY`")]
            pub const RESUMABLE: (usize, u8) = (REPAIRING_RELAYS, REPAIRS_PER_RELAY);
        }

        /// The former place of [`context`].
        #[deprecated(note = "use `protocol::context`")]
        pub mod io {
            pub use crate::context::*;
        }

        /// The former place of [`Frame`](node::Frame) and [`Hello`](node::Hello).
        #[deprecated(note = "use `protocol::node`")]
        pub mod wire {
            pub use crate::node::{Frame, Hello};
        }
    };
    (interface) => {
        pub use crate::node::{Input, Output};
    };
    (leader_rpc) => {
        /// The former type of [`PathEnd`].
        #[deprecated(note = "use `PathEnd`")]
        pub type End<P> = (P, u64);
    };
    (directory) => {
        /// The former name of [`LeaderLookup`].
        #[deprecated(note = "use `LeaderLookup`")]
        pub type LookupCast<P> = LeaderLookup<P>;

        /// The former name of [`LeaderHits`].
        #[deprecated(note = "use `LeaderHits`")]
        pub type Found = LeaderHits;

        former_names!(set_contact Directory);
    };
    (subgroup) => {
        /// The former name of [`AskSubgroup`].
        #[deprecated(note = "use `AskSubgroup`")]
        pub type Which = AskSubgroup;

        /// The former name of [`SubgroupInfo`].
        #[deprecated(note = "use `SubgroupInfo`")]
        pub type InSubgroup<P> = SubgroupInfo<P>;

        /// The former name of [`Redirect`].
        #[deprecated(note = "use `Redirect`")]
        pub type Elsewhere = Redirect;

        /// The former name of [`EquivocationProof`].
        #[deprecated(note = "use `EquivocationProof`")]
        pub type TwoLists = EquivocationProof;

        /// The former name of [`MAX_TIME_WITHOUT_SUBGROUP`].
        #[deprecated(note = "use `MAX_TIME_WITHOUT_SUBGROUP`")]
        pub const SEATED_WITHIN: std::time::Duration = MAX_TIME_WITHOUT_SUBGROUP;

        former_names!(set_contact Subgroups);
    };
    (paper) => {
        former_names!(set_contact Paper);
    };
    (set_contact $part:ident) => {
        impl<P: Peer> $part<P> {
            /// Names this peer. The part reads its current addresses from the context of each call.
            #[deprecated(note = "pass the contact as `me` in the context")]
            pub fn set_contact(&mut self, me: Contact<P>) {
                self.me = me.peer;
            }
        }
    };
    (publisher) => {
        impl<P: Peer> Client<P> {
            /// Proves to the leader that this peer owns the announced key.
            #[deprecated(note = "the client adds the proof when it announces")]
            pub fn add_proof(&self, keys: &dyn crate::seal::Keys<P>, leader_key: &[u8; 32], request: &mut LeaderRequest) {
                let LeaderRequest::Announce(announce) = request else { return };
                let id = publication_id(&announce.key, announce.expiry_day, &announce.payload);
                if let Some(publication) = self.publications.get(id) {
                    announce.proof = prove_ownership(keys, &publication.announcement.secret, leader_key);
                }
            }
        }
    };
    (requester) => {
        impl<P: Peer> Client<P> {
            /// Records that the caller has sent a request of this client. The client then waits for its answer.
            #[deprecated(note = "the client records the requests that it sends")]
            pub fn on_request_sent(&mut self, ctx: &mut crate::context::Ctx<'_, P, Self>, request: &LeaderRequest) {
                let now = ctx.now;
                let path = |second| if second { Purpose::PublishingAgain } else { Purpose::Publishing };
                let timers = match request {
                    LeaderRequest::Lookup(Lookup { request, .. }) => {
                        self.lookups.get_mut(request).map(|lookup| lookup.mark_sent(now).to_vec())
                    }
                    LeaderRequest::Resolve(Resolve { request, .. })
                    | LeaderRequest::SealedResolve(SealedResolve { request, .. }) => {
                        self.streams.get_mut(request).map(|stream| vec![stream.mark_sent(now)])
                    }
                    LeaderRequest::Announce(it) => {
                        return self.on_publish_request_sent(now, path(it.second), it.request, &[it.registration]);
                    }
                    LeaderRequest::Renew(it) => {
                        return self.on_publish_request_sent(now, path(it.second), it.request, &it.registrations);
                    }
                    LeaderRequest::Withdraw(_) | LeaderRequest::Vouch(_) | LeaderRequest::Resume(_) => None,
                };
                timers.into_iter().flatten().for_each(|(after, timer)| ctx.out.arm(after, timer));
            }
        }
    };
    (client) => {
        /// The former name of [`AnonymitySet`].
        #[deprecated(note = "use `AnonymitySet`")]
        pub type Cover = AnonymitySet;
    };
    (messaging) => {
        /// The former name of [`Router`].
        #[deprecated(note = "use `Router`")]
        pub type Around<'a, P> = Router<'a, P>;
    };
    (path) => {
        /// The former name of [`FirstRelays`].
        #[deprecated(note = "use `FirstRelays`")]
        pub type Pinned<P> = FirstRelays<P>;
    };
    (ring) => {
        /// The former name of [`HandoverStep`].
        #[deprecated(note = "use `HandoverStep`")]
        pub type Handover = HandoverStep;

        /// The former name of [`RangeStart`].
        #[deprecated(note = "use `RangeStart`")]
        pub type Start<P> = RangeStart<P>;
    };
}

impl AnonymitySet {
    /// The former name of [`NON_CARRIERS`](Self::NON_CARRIERS).
    #[deprecated(note = "use `NON_CARRIERS`")]
    pub const NO_CARRIERS: usize = Self::NON_CARRIERS;
}

impl<P: Peer> Fingers<P> {
    /// The former name of [`is_backed_off`](Self::is_backed_off).
    #[deprecated(note = "use `is_backed_off`")]
    pub fn is_shunned(&self, peer: P) -> bool {
        self.is_backed_off(peer)
    }

    /// The former name of [`back_off`](Self::back_off).
    #[deprecated(note = "use `back_off`")]
    pub fn shun(&mut self, peer: P, now: Time) {
        self.back_off(peer, now);
    }

    /// The former name of [`end_back_offs`](Self::end_back_offs).
    #[deprecated(note = "use `end_back_offs`")]
    pub fn forgive(&mut self, now: Time, reached: Option<P>) {
        self.end_back_offs(now, reached);
    }

    /// The former name of [`add`](Self::add).
    #[deprecated(note = "use `add`")]
    pub fn learn(&mut self, level: u8, contact: Contact<P>) -> bool {
        self.add(level, contact)
    }

    /// The former name of [`count_forwarded`](Self::count_forwarded).
    #[deprecated(note = "use `count_forwarded`")]
    pub fn carried(&mut self, peer: P) {
        self.count_forwarded(peer);
    }

    /// The former name of [`take_due_requests`](Self::take_due_requests).
    #[deprecated(note = "use `take_due_requests`")]
    pub fn wanted_after(&mut self, rounds: u32) -> usize {
        self.take_due_requests(rounds)
    }
}

impl Rounds {
    /// The former name of [`hurry`](Self::hurry).
    #[deprecated(note = "use `hurry`")]
    pub fn stirred(&mut self) -> bool {
        self.hurry()
    }

    /// The former name of [`interval`](Self::interval).
    #[deprecated(note = "use `interval`")]
    pub fn waited(&self) -> u32 {
        self.interval()
    }
}

impl<P: Peer> Links<P> {
    /// The former name of [`on_message`](Self::on_message).
    #[deprecated(note = "use `on_message`")]
    pub fn received(&mut self, ctx: &mut Ctx<'_, P, Self>, from: P, message: LinkMessage) {
        self.on_message(ctx, from, message);
    }

    /// The former name of [`on_timer`](Self::on_timer).
    #[deprecated(note = "use `on_timer`")]
    pub fn expired(&mut self, ctx: &mut Ctx<'_, P, Self>, timer: LinkTimer<P>) {
        self.on_timer(ctx, timer);
    }

    /// The former name of [`on_connected`](Self::on_connected).
    #[deprecated(note = "use `on_connected`")]
    pub fn connected(&mut self, now: Time, peer: P) {
        self.on_connected(now, peer);
    }

    /// The former name of [`on_disconnected`](Self::on_disconnected).
    #[deprecated(note = "use `on_disconnected`")]
    pub fn closed(&mut self, ctx: &mut Ctx<'_, P, Self>, peer: P) -> bool {
        self.on_disconnected(ctx, peer)
    }

    /// The former name of [`on_peer_unreachable`](Self::on_peer_unreachable).
    #[deprecated(note = "use `on_peer_unreachable`")]
    pub fn unreachable(&mut self, ctx: &mut Ctx<'_, P, Self>, peer: P, no_room: bool) {
        self.on_peer_unreachable(ctx, peer, if no_room { DialFailure::NoRoom } else { DialFailure::Unreachable });
    }

    /// The former name of [`record_traffic`](Self::record_traffic).
    #[deprecated(note = "use `record_traffic`")]
    pub fn heard(&mut self, at: Time, peer: P) {
        self.record_traffic(at, peer);
    }

    /// The former name of [`expect_answer`](Self::expect_answer).
    #[deprecated(note = "use `expect_answer`")]
    pub fn awaits(&mut self, ctx: &mut Ctx<'_, P, Self>, peer: P) {
        self.expect_answer(ctx, peer);
    }

    /// The former name of [`on_forwarded`](Self::on_forwarded).
    #[deprecated(note = "use `on_forwarded`")]
    pub fn used(&mut self, ctx: &mut Ctx<'_, P, Self>, peer: P) {
        self.on_forwarded(ctx, peer);
    }

    /// The former name of [`on_reported_dead`](Self::on_reported_dead).
    #[deprecated(note = "use `on_reported_dead`")]
    pub fn missed(&mut self, ctx: &mut Ctx<'_, P, Self>, peer: P) {
        self.on_reported_dead(ctx, peer);
    }
}

impl<P: Peer> Messaging<P> {
    /// The former name of [`pending_answers`](Self::pending_answers).
    #[deprecated(note = "use `pending_answers`")]
    pub fn owed(&self) -> usize {
        self.pending_answers()
    }
}

impl<P: Peer> Paths<P> {
    /// The former name of [`first_relays`](Self::first_relays).
    #[deprecated(note = "use `first_relays`")]
    pub fn pinned(&self) -> &FirstRelays<P> {
        self.first_relays()
    }
}

impl<P: Peer> Ring<P> {
    /// The former name of [`is_epoch_known`](Self::is_epoch_known).
    #[deprecated(note = "use `is_epoch_known`")]
    pub fn is_heard(&self) -> bool {
        self.is_epoch_known()
    }

    /// The former name of [`pending_range`](Self::pending_range).
    #[deprecated(note = "use `pending_range`")]
    pub fn claimed(&self) -> Option<(AddrRange, RingTimer)> {
        self.pending_range()
    }
}

impl<P: Peer> Subgroups<P> {
    /// The former name of [`candidate_rank`](Self::candidate_rank).
    #[deprecated(note = "use `candidate_rank`")]
    pub fn place(&self) -> Option<usize> {
        self.candidate_rank()
    }

    /// Returns the leader if this peer is the first candidate to replace it.
    #[deprecated(note = "use `candidate_rank` and `home`")]
    pub fn leader_to_replace(&self) -> Option<&Contact<P>> {
        let leader = self.home()?.leader()?;
        (self.candidate_rank() == Some(1)).then_some(&leader.contact)
    }

    /// The former name of [`registry_rows`](Self::registry_rows).
    #[deprecated(note = "use `registry_rows`")]
    pub fn registered(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &LeaderRow<P>)> {
        self.registry_rows(now)
    }

    /// The former name of [`vacant_subgroups`](Self::vacant_subgroups).
    #[deprecated(note = "use `vacant_subgroups`")]
    pub fn vacant(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &Contact<P>)> {
        self.vacant_subgroups(now)
    }
}

impl RingTimer {
    /// The former name of [`RepeatOffers`](Self::RepeatOffers).
    #[allow(non_upper_case_globals)]
    #[deprecated(note = "use `RepeatOffers`")]
    pub const Repeat: Self = Self::RepeatOffers;
}

impl JoinCost {
    /// The former name of [`find_proof`](Self::find_proof).
    #[deprecated(note = "use `find_proof`")]
    pub fn pay(&self, identity: &[u8], week: u64, first: u64, tries: u64) -> Option<u64> {
        self.find_proof(identity, week, first, tries)
    }
}

impl<P: Peer> Statement<P> {
    /// The former name of [`new`](Self::new).
    #[deprecated(note = "use `new`")]
    pub fn stated(
        keys: &dyn Keys<P>,
        me: &Contact<P>,
        sealing: [u8; 32],
        subgroup: OverlayAddr,
        expires: u64,
        guest: bool,
        claims: (Resources, u64),
    ) -> Self {
        Self::new(keys, me, sealing, subgroup, expires, guest, claims)
    }

    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds(&self, keys: &dyn Keys<P>, cost: &JoinCost, unix: u64) -> bool {
        self.is_valid(keys, cost, unix)
    }
}

impl<P: Peer> LeaderRow<P> {
    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds(&self, keys: &dyn Keys<P>, cost: &JoinCost, unix: u64) -> bool {
        self.is_valid(keys, cost, unix)
    }
}

impl ListRoot {
    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds<P: Peer>(&self, keys: &dyn Keys<P>, leader: &Statement<P>) -> bool {
        self.is_valid(keys, leader)
    }
}

impl Unregister {
    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds<P: Peer>(&self, keys: &dyn Keys<P>, row: &LeaderRow<P>) -> bool {
        self.is_valid(keys, row)
    }
}

impl<P: Peer> LeaderLookup<P> {
    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds(&self, keys: &dyn Keys<P>) -> bool {
        self.is_valid(keys)
    }
}

impl<P: Peer> PaperCast<P> {
    /// The former name of [`is_valid`](Self::is_valid).
    #[deprecated(note = "use `is_valid`")]
    pub fn holds(&self, keys: &dyn Keys<P>) -> bool {
        self.is_valid(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{WireError, choice, from_bytes, record, to_bytes};
    use crate::interface::Lane;

    record! { struct LongerProbe { 1 => nonce: u64, 2 => answer: bool, 3 => patient: bool, 4 => more: Option<u8> } }
    choice! { enum LaterFrame { 1 => Link(LongerProbe), 99 => Unheard(LongerProbe) } }

    #[test]
    fn a_released_caller_sends_no_later_field_and_no_later_frame() {
        let longer = LongerProbe { nonce: 7, answer: true, patient: true, more: Some(1) };
        let send = |frame: LaterFrame| {
            let event = Event::SendFrame { to: Contact::bare(1_u32), lane: Lane::Urgent, frame: to_bytes(&frame) };
            downgrade(Output::Event(event))
        };
        let Some(Output::Send { frame, .. }) = send(LaterFrame::Link(longer.clone())) else { panic!("no frame") };
        assert_eq!(*frame, Frame::Link(LinkMessage { nonce: 7, answer: true, patient: true }));
        assert_eq!(from_bytes(&frame.to_bytes()), Ok(LaterFrame::Link(LongerProbe { more: None, ..longer.clone() })));
        assert_eq!(Frame::<u32>::read_private(&frame.to_bytes()), Err(WireError::UnknownKind));
        assert!(send(LaterFrame::Unheard(longer)).is_none());
    }

    #[test]
    fn a_saved_list_keeps_its_draw() {
        let relays = vec![(OverlayAddr(1), 5_u32), (OverlayAddr(1), 6)];
        for draw in [None, Some(Draw { people: 7, has_slow: false }), Some(Draw { people: 3, has_slow: true })] {
            let (mut before, mut after) = (FirstRelays::default(), FirstRelays::default());
            before.prefer(relays.clone(), draw);
            after.restore(before.save());
            assert_eq!((after.all(), after.last_draw()), (relays.clone(), draw));
        }
    }
}
