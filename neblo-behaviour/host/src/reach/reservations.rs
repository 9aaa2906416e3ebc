//! Reserves slots at relays, for a node that others cannot dial.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use libp2p::core::transport::ListenerId;
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::internal::address::prefix;
use neblo_behaviour::internal::address_policy::{RelayNeed, RelayVersions, choose_relay_address, serves_version};
use rand::seq::IndexedRandom;

use crate::swarm::AnySwarm;

/// Time for a relay to grant a reservation.
const RESERVED_WITHIN: Duration = Duration::from_secs(5);
/// Pause before the node asks for a further reservation. By then, a crowded relay has heard of the first one, and can keep its own for others.
const NEXT_AFTER: Duration = Duration::from_secs(1);
/// First backoff for a relay that refused or disconnected. It doubles each time.
const FIRST_BACKOFF: Duration = Duration::from_secs(10);
/// Longest backoff for a relay.
const LONGEST_BACKOFF: Duration = Duration::from_secs(600);
/// First backoff for a relay that has just served this node. A second shows whether the two are still connected.
const BACKOFF_AFTER_SERVICE: Duration = Duration::from_secs(1);
/// Relays to remember after their connections have closed.
const MAX_FORMER: usize = 16;

/// Time after which a public relay counts as steady. A busy one closes the connections of its clients within minutes.
const STEADY_AFTER: Duration = Duration::from_secs(1_800);

/// The place of a peer that relays.
#[derive(Debug)]
pub(super) struct Offer {
    /// The dialable addresses that it states.
    pub(super) addresses: Vec<Multiaddr>,
    /// The other end of this node's connection to it.
    pub(super) connected_at: Option<IpAddr>,
}

impl Offer {
    fn new(addresses: Vec<Multiaddr>) -> Self {
        Self { addresses, connected_at: None }
    }
}

/// A reservation at a relay.
#[derive(Debug)]
struct Reservation {
    listener: ListenerId,
    relay: PeerId,
    /// The address at which others dial the relay, without its peer id.
    address: Multiaddr,
    since: Instant,
    granted: bool,
}

/// Backoff for a relay that refused or disconnected.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    until: Instant,
    wait: Duration,
}

/// This node's reservations, and the relays that it can ask.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    all: Vec<Reservation>,
    /// Connected peers that relay, with their dialable addresses.
    offers: BTreeMap<PeerId, Offer>,
    /// Peers that relayed and are no longer connected, the latest last.
    former: VecDeque<(PeerId, Offer)>,
    /// Public relays whose last reservation has lasted for long. `None` among members, where all relays are alike in that.
    steady: Option<BTreeMap<PeerId, Offer>>,
    backoffs: BTreeMap<PeerId, Backoff>,
    /// Relays whose last answer was that they are full.
    full: BTreeSet<PeerId>,
    leader: Option<PeerId>,
    /// Listeners whose relays have not answered yet.
    pending: Vec<ListenerId>,
    /// Listeners that this node no longer needs.
    useless: Vec<ListenerId>,
    /// Granted reservations that this node has ended, until their listeners have closed. Their relays get no new request meanwhile,
    /// because libp2p would then go on advertising the old address.
    closing: Vec<(ListenerId, PeerId)>,
}

impl Reservations {
    /// Creates reservations at public relays. It returns to steady ones, because each change makes the addresses in codes stale.
    pub(super) fn among_strangers() -> Self {
        Self { steady: Some(BTreeMap::new()), ..Self::default() }
    }

    /// Records that a connected peer relays, and where others dial it.
    pub(super) fn add_offer(&mut self, peer: PeerId, offer: Offer) {
        let is_back = self.former.iter().any(|(former, _)| *former == peer);
        // A friend that was away for long has a long backoff, although it has refused nothing.
        if is_back && self.steady.is_none() && !self.full.contains(&peer) {
            self.backoffs.remove(&peer);
        }
        self.former.retain(|(former, _)| *former != peer);
        self.offers.insert(peer, offer);
    }

    /// Records that a connected peer does not relay.
    pub(super) fn remove_offer(&mut self, peer: &PeerId) {
        self.offers.remove(peer);
        self.former.retain(|(former, _)| former != peer);
    }

    /// Records that the connection to a peer has closed. If no connected peer has a reservation, this node may ask the peer again.
    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        let Some(offer) = self.offers.remove(peer) else { return };
        self.former.push_back((*peer, offer));
        if self.former.len() > MAX_FORMER {
            self.former.pop_front();
        }
    }

    pub(super) fn set_leader(&mut self, leader: PeerId) {
        self.leader = Some(leader);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Lists when a relay's time to answer ends, and when this node may ask another one.
    pub(super) fn list_deadlines(&self) -> impl Iterator<Item = Instant> {
        let answers = self.all.iter().map(|reservation| reservation.since + RESERVED_WITHIN);
        let next = self.all.last().map(|last| last.since + NEXT_AFTER);
        answers.chain(next).chain(self.backoffs.values().map(|backoff| backoff.until))
    }

    /// Returns the relays that have granted a reservation.
    pub(super) fn list_relays(&self) -> Vec<PeerId> {
        self.all.iter().filter(|reservation| reservation.granted).map(|reservation| reservation.relay).collect()
    }

    /// Returns the same with the addresses at which others dial them.
    pub(super) fn list_addresses(&self) -> Vec<Multiaddr> {
        let granted = self.all.iter().filter(|reservation| reservation.granted);
        granted.map(|reservation| reservation.address.clone().with(Protocol::P2p(reservation.relay))).collect()
    }

    /// Counts the relays that have no reservation left for this node.
    pub(super) fn count_full(&self) -> usize {
        self.full.len()
    }

    /// Returns dialable addresses of connected relays, with their peer ids.
    pub(super) fn list_offers(&self) -> Vec<Multiaddr> {
        let named = |(peer, offer): (&PeerId, &Offer)| {
            let peer = *peer;
            offer.addresses.clone().into_iter().filter_map(move |address| address.with_p2p(peer).ok())
        };
        self.offers.iter().flat_map(named).collect()
    }

    /// Records that a relay granted a reservation. Returns false if the listener belongs to none.
    pub(super) fn grant(&mut self, listener: ListenerId) -> bool {
        self.pending.retain(|pending| *pending != listener);
        let Some(reservation) = self.all.iter_mut().find(|reservation| reservation.listener == listener) else {
            return false;
        };
        reservation.granted = true;
        self.backoffs.remove(&reservation.relay);
        self.full.remove(&reservation.relay);
        true
    }

    /// Handles the end of a listener. Its reservation is lost or refused.
    pub(super) fn on_closed(&mut self, listener: ListenerId, is_full: bool, now: Instant) {
        if let Some(Reservation { relay, .. }) = self.all.iter().find(|reservation| reservation.listener == listener) {
            self.full.remove(relay);
            self.full.extend(is_full.then_some(*relay));
        }
        self.pending.retain(|pending| *pending != listener);
        self.useless.retain(|useless| *useless != listener);
        self.closing.retain(|(closing, _)| *closing != listener);
        self.lose(listener, now);
    }

    /// Gives up a reservation, and leaves its relay alone for a while.
    fn lose(&mut self, listener: ListenerId, now: Instant) {
        let Some(at) = self.all.iter().position(|reservation| reservation.listener == listener) else { return };
        let Reservation { relay, since, granted, address, .. } = self.all.remove(at);
        if let Some(steady) = &mut self.steady {
            steady.remove(&relay);
            if granted && now >= since + STEADY_AFTER && steady.len() < MAX_FORMER {
                steady.insert(relay, Offer::new(vec![address]));
                return;
            }
        }
        let wait = match self.backoffs.get(&relay) {
            Some(backoff) => (backoff.wait * 2).min(LONGEST_BACKOFF),
            // This machine may have slept, or be in another network now.
            None if granted && now > since + FIRST_BACKOFF => BACKOFF_AFTER_SERVICE,
            None => FIRST_BACKOFF,
        };
        self.backoffs.insert(relay, Backoff { until: now + wait, wait });
    }

    /// Lets this node ask all relays again. While it was offline, none could answer.
    pub(super) fn end_backoffs(&mut self, now: Instant) {
        // The waits stay, so a relay that refuses again is left alone for even longer.
        self.backoffs.values_mut().for_each(|backoff| backoff.until = backoff.until.min(now));
    }

    /// Reserves as many relays as this node needs, and ends all other reservations.
    pub(super) fn maintain(&mut self, swarm: &mut dyn AnySwarm, need: RelayNeed, now: Instant) {
        let useless = self.remove_useless(need, now);
        self.useless.extend(useless);
        for listener in self.take_closable() {
            swarm.remove_listener(listener);
        }
        while self.all.len() < need.relays && self.all.last().is_none_or(|last| now >= last.since + NEXT_AFTER) {
            let Some((relay, address)) = self.choose(need.over, now) else { break };
            let circuit = address.clone().with(Protocol::P2p(relay)).with(Protocol::P2pCircuit);
            match swarm.listen_on(circuit) {
                Ok(listener) => {
                    self.pending.push(listener);
                    self.all.push(Reservation { listener, relay, address, since: now, granted: false });
                }
                Err(error) => {
                    tracing::debug!(target: "neblo", %error, "cannot ask a relay");
                    self.backoffs.insert(relay, Backoff { until: now + FIRST_BACKOFF, wait: FIRST_BACKOFF });
                }
            }
        }
    }

    /// Removes and returns the useless listeners that may close now.
    ///
    /// The others wait for their relays. libp2p's client panics if a slow relay grants a reservation whose listener has closed. It ends
    /// unanswered requests after a minute.
    fn take_closable(&mut self) -> Vec<ListenerId> {
        let pending = &self.pending;
        self.useless.extract_if(.., |listener| !pending.contains(listener)).collect()
    }

    /// Whether others can still dial the relay over the IP version of this reservation.
    fn is_dialable(&self, reservation: &Reservation) -> bool {
        let Some(offer) = self.offers.get(&reservation.relay) else { return false };
        let mut versions = [false, true].into_iter().filter(|is_v6| serves_version(&reservation.address, *is_v6));
        versions.any(|is_v6| offer.addresses.iter().any(|address| serves_version(address, is_v6)))
    }

    /// Removes reservations that no relay granted in time, those at relays that others can no longer dial, and those that this node does
    /// not need. Returns their listeners.
    fn remove_useless(&mut self, need: RelayNeed, now: Instant) -> Vec<ListenerId> {
        self.backoffs.retain(|_, backoff| now < backoff.until + LONGEST_BACKOFF);
        self.full.retain(|relay| self.backoffs.contains_key(relay));
        let granted = self.all.iter().filter(|reservation| reservation.granted);
        let granted: Vec<_> = granted.map(|reservation| (reservation.listener, reservation.relay)).collect();
        let is_lost = |it: &&Reservation| {
            // The reservation itself lasts as long as the connection. A new relay may not have stated its addresses yet.
            now >= it.since + RESERVED_WITHIN && !(it.granted && self.is_dialable(it))
        };
        let mut useless: Vec<_> = self.all.iter().filter(is_lost).map(|it| it.listener).collect();
        useless.iter().for_each(|listener| self.lose(*listener, now));
        let mut kept = 0;
        let unneeded = self.all.extract_if(.., |reservation| {
            let is_needed = kept < need.relays && need.over.allows(&reservation.address);
            kept += usize::from(is_needed);
            !is_needed
        });
        useless.extend(unneeded.map(|reservation| reservation.listener));
        self.closing.extend(granted.into_iter().filter(|(listener, _)| useless.contains(listener)));
        useless
    }

    /// Chooses a relay and its address: a steady or a connected one if possible, then a former one, and last of all one that has failed.
    fn choose(&self, over: RelayVersions, now: Instant) -> Option<(PeerId, Multiaddr)> {
        let former = |has_failed: bool| {
            let all = self.former.iter().map(|(peer, offer)| (peer, offer));
            all.filter(move |(peer, _)| self.backoffs.contains_key(peer) == has_failed)
        };
        self.choose_among(self.steady.iter().flatten(), over, now)
            .or_else(|| self.choose_among(self.offers.iter(), over, now))
            .or_else(|| self.choose_among(former(false), over, now))
            .or_else(|| self.choose_among(former(true), over, now))
    }

    /// Prefers relays in another network than those in use. Avoids the leader, who would see which peers talk to us.
    fn choose_among<'a>(
        &self,
        offers: impl Iterator<Item = (&'a PeerId, &'a Offer)>,
        over: RelayVersions,
        now: Instant,
    ) -> Option<(PeerId, Multiaddr)> {
        let has = |v6: bool| self.all.iter().any(|reservation| serves_version(&reservation.address, v6));
        let prefers_v6 = over == RelayVersions::V6 || over == RelayVersions::Each && has(false) && !has(true);
        let is_used = |peer: &PeerId| self.all.iter().any(|reservation| reservation.relay == *peer);
        let is_closing = |peer: &PeerId| self.closing.iter().any(|(_, relay)| relay == peer);
        let backs_off = |peer: &PeerId| self.backoffs.get(peer).is_some_and(|backoff| backoff.until > now);
        let used = self.all.iter().filter_map(|reservation| self.offers.get(&reservation.relay));
        let networks: BTreeSet<_> = used.flat_map(|offer| &offer.addresses).filter_map(prefix).collect();
        let offers = offers.filter(|(peer, _)| !is_used(peer) && !is_closing(peer) && !backs_off(peer));
        let offers = offers.filter_map(|(peer, offer)| {
            let best = choose_relay_address(&offer.addresses, offer.connected_at, over, prefers_v6)?;
            let near = offer.addresses.iter().filter_map(prefix).any(|prefix| networks.contains(&prefix));
            Some(((near, self.leader == Some(*peer), !serves_version(&best, prefers_v6)), *peer, best))
        });
        let offers: Vec<_> = offers.collect();
        let best = offers.iter().map(|(rank, ..)| *rank).min()?;
        let offers: Vec<_> = offers.into_iter().filter(|(rank, ..)| *rank == best).collect();
        offers.choose(&mut rand::rng()).map(|(_, peer, address)| (*peer, address.clone()))
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    const V4: &str = "/ip4/203.0.113.7/tcp/1";
    const V6: &str = "/ip6/2001:db8::7/tcp/1";

    fn add_offer(reservations: &mut Reservations, addresses: &[&str]) -> PeerId {
        let peer = PeerId::random();
        reservations.add_offer(peer, Offer::new(addresses.iter().map(|address| address.parse().unwrap()).collect()));
        peer
    }

    fn add(reservations: &mut Reservations, v6: bool, since: Instant) -> ListenerId {
        let (listener, relay) = (ListenerId::next(), PeerId::random());
        let address = if v6 { V6 } else { V4 }.parse().unwrap();
        reservations.all.push(Reservation { listener, relay, address, since, granted: false });
        listener
    }

    #[test]
    fn a_relay_is_asked_again_only_after_its_last_reservation_has_closed() {
        let mut reservations = Reservations::default();
        let now = Clock::system().now();
        let listener = add(&mut reservations, false, now);
        let relay = add_offer(&mut reservations, &[V4, V6]);
        reservations.all[0].relay = relay;
        reservations.grant(listener);
        assert_eq!(reservations.remove_useless(RelayNeed::new(1, RelayVersions::V6), now), [listener]);
        assert_eq!(reservations.choose(RelayVersions::V6, now), None);
        reservations.on_closed(listener, false, now);
        assert_eq!(reservations.choose(RelayVersions::V6, now), Some((relay, V6.parse().unwrap())));
    }

    #[test]
    fn others_can_dial_the_address_of_a_relay() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let both = add_offer(&mut reservations, &[V6, "/ip4/203.0.113.7/udp/1/quic-v1", V4]);
        let choose = |reservations: &Reservations, over| {
            reservations.choose(over, now).map(|(relay, address)| (relay, address.to_string()))
        };
        for (over, address) in
            [(RelayVersions::V4, V4), (RelayVersions::V6, V6), (RelayVersions::Any, V4), (RelayVersions::Each, V4)]
        {
            assert_eq!(choose(&reservations, over), Some((both, address.to_owned())), "{over:?}");
        }
        add(&mut reservations, false, now);
        assert_eq!(choose(&reservations, RelayVersions::Any), Some((both, V4.to_owned())));
        // The second relay of a host without IPv4 is one for hosts like itself.
        add_offer(&mut reservations, &["/ip4/198.51.100.7/tcp/1"]);
        assert_eq!(choose(&reservations, RelayVersions::Each), Some((both, V6.to_owned())));
        reservations.remove_offer(&both);
        assert!(
            choose(&reservations, RelayVersions::Each).is_some() && choose(&reservations, RelayVersions::V6).is_none()
        );
    }

    #[test]
    fn a_reservation_over_the_wrong_ip_version_ends() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let listeners = [false, true, true].map(|v6| add(&mut reservations, v6, now));
        // Others can dial this node over IPv4 now.
        let useless = reservations.remove_useless(RelayNeed::new(1, RelayVersions::V6), now);
        assert_eq!(useless, [listeners[0], listeners[2]]);
        assert!(reservations.grant(listeners[1]) && !reservations.grant(listeners[0]));
        assert_eq!(reservations.remove_useless(RelayNeed::new(0, RelayVersions::Any), now), [listeners[1]]);
    }

    #[test]
    fn a_relay_that_does_not_answer_is_left_alone_for_a_while() {
        let (mut reservations, start) = (Reservations::default(), Clock::system().now());
        let need = RelayNeed::new(2, RelayVersions::Any);
        let listener = add(&mut reservations, false, start);
        let relay = reservations.all[0].relay;
        reservations.add_offer(relay, Offer::new(vec![V4.parse().unwrap()]));
        let late = start + RESERVED_WITHIN;
        assert!(reservations.list_deadlines().any(|deadline| deadline == late));
        assert!(reservations.remove_useless(need, late - Duration::from_millis(1)).is_empty());
        assert_eq!(reservations.remove_useless(need, late), [listener]);
        assert_eq!(reservations.choose(need.over, late), None);
        assert!(reservations.choose(need.over, late + FIRST_BACKOFF).is_some());
        assert!(reservations.remove_useless(need, late + FIRST_BACKOFF + LONGEST_BACKOFF).is_empty());
        assert!(reservations.backoffs.is_empty());
    }

    #[test]
    fn the_listener_of_a_slow_relay_closes_after_its_answer() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let [granted, refused] = [(); 2].map(|()| add(&mut reservations, false, now));
        reservations.pending = vec![granted, refused];
        reservations.useless = reservations.remove_useless(RelayNeed::new(0, RelayVersions::Any), now);
        assert!(reservations.take_closable().is_empty());
        assert!(!reservations.grant(granted), "the node needs it no longer");
        assert_eq!(reservations.take_closable(), [granted]);
        reservations.on_closed(refused, false, now);
        assert!(reservations.take_closable().is_empty() && reservations.useless.is_empty());
    }

    #[test]
    fn a_reservation_ends_when_its_relay_stops_relaying() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let need = RelayNeed::new(1, RelayVersions::Any);
        let listener = add(&mut reservations, false, now);
        let relay = reservations.all[0].relay;
        reservations.add_offer(relay, Offer::new(vec![V4.parse().unwrap()]));
        reservations.grant(listener);
        assert!(reservations.remove_useless(need, now).is_empty());
        reservations.remove_offer(&relay);
        assert!(reservations.remove_useless(need, now).is_empty(), "it may not have stated its addresses yet");
        assert_eq!(reservations.remove_useless(need, now + 2 * RESERVED_WITHIN), [listener]);
    }

    #[test]
    fn a_reservation_ends_when_its_relay_loses_the_address() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let need = RelayNeed::new(1, RelayVersions::Any);
        let listener = add(&mut reservations, false, now);
        let relay = reservations.all[0].relay;
        reservations.add_offer(relay, Offer::new(vec![V4.parse().unwrap(), V6.parse().unwrap()]));
        reservations.grant(listener);
        assert!(reservations.remove_useless(need, now).is_empty());
        // A firewall blocks IPv4.
        reservations.add_offer(relay, Offer::new(vec![V6.parse().unwrap()]));
        assert_eq!(reservations.remove_useless(need, now + 2 * RESERVED_WITHIN), [listener]);
    }

    #[test]
    fn a_relay_that_has_served_this_node_is_asked_again_after_a_second() {
        let (mut reservations, start) = (Reservations::default(), Clock::system().now());
        for (served, wait) in
            [(Duration::from_secs(60), BACKOFF_AFTER_SERVICE), (Duration::from_secs(1), FIRST_BACKOFF)]
        {
            let listener = add(&mut reservations, false, start);
            let relay = reservations.all[0].relay;
            reservations.add_offer(relay, Offer::new(vec![V4.parse().unwrap()]));
            reservations.grant(listener);
            let lost = start + served;
            reservations.lose(listener, lost);
            assert_eq!(reservations.choose(RelayVersions::Any, lost), None);
            assert!(reservations.choose(RelayVersions::Any, lost + wait).is_some_and(|(chosen, _)| chosen == relay));
            reservations.remove_offer(&relay);
        }
    }

    #[test]
    fn a_public_relay_that_has_kept_a_reservation_for_long_is_asked_first() {
        let (mut reservations, start) = (Reservations::among_strangers(), Clock::system().now());
        let other = add_offer(&mut reservations, &[V4]);
        let choose =
            |reservations: &Reservations, at| reservations.choose(RelayVersions::Any, at).map(|(relay, _)| relay);
        let listener = add(&mut reservations, false, start);
        let (steady, lost) = (reservations.all[0].relay, start + STEADY_AFTER);
        reservations.grant(listener);
        reservations.lose(listener, lost);
        assert_eq!(choose(&reservations, lost), Some(steady));
        // This time it does not answer.
        let listener = add(&mut reservations, false, lost);
        reservations.all[0].relay = steady;
        reservations.lose(listener, lost);
        assert_eq!(choose(&reservations, lost + LONGEST_BACKOFF), Some(other));
    }

    #[test]
    fn without_a_connected_relay_a_former_one_is_asked() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let [lost, other, connected] = [V4; 3].map(|address| add_offer(&mut reservations, &[address]));
        let choose =
            |reservations: &Reservations, at| reservations.choose(RelayVersions::Any, at).map(|(relay, _)| relay);
        [lost, other].iter().for_each(|relay| reservations.on_disconnected(relay));
        assert_eq!(choose(&reservations, now), Some(connected));
        reservations.remove_offer(&connected);
        // The first one has just failed.
        reservations.backoffs.insert(lost, Backoff { until: now, wait: FIRST_BACKOFF });
        assert_eq!(choose(&reservations, now), Some(other));
        reservations.backoffs.insert(other, Backoff { until: now + FIRST_BACKOFF, wait: FIRST_BACKOFF });
        assert_eq!(choose(&reservations, now), Some(lost));
        // It is back, but relays no longer.
        reservations.remove_offer(&lost);
        assert_eq!(choose(&reservations, now), None);
        (0..MAX_FORMER).map(|_| add_offer(&mut reservations, &[V4])).collect::<Vec<_>>().iter().for_each(|relay| {
            reservations.on_disconnected(relay);
        });
        assert_eq!(reservations.former.len(), MAX_FORMER);
    }

    #[test]
    fn a_friend_that_returns_is_asked_at_once_unless_it_was_full() {
        for was_full in [false, true] {
            let mut reservations = Reservations::default();
            let now = Clock::system().now();
            let relay = add_offer(&mut reservations, &[V4]);
            reservations.on_disconnected(&relay);
            reservations.backoffs.insert(relay, Backoff { until: now + LONGEST_BACKOFF, wait: LONGEST_BACKOFF });
            reservations.full.extend(was_full.then_some(relay));
            reservations.add_offer(relay, Offer::new(vec![V4.parse().unwrap()]));
            assert_eq!(reservations.choose(RelayVersions::Any, now).is_none(), was_full);
        }
    }

    #[test]
    fn relays_are_asked_again_as_soon_as_this_node_is_back_online() {
        let (mut reservations, now) = (Reservations::default(), Clock::system().now());
        let relay = add_offer(&mut reservations, &[V4]);
        reservations.on_disconnected(&relay);
        reservations.backoffs.insert(relay, Backoff { until: now + LONGEST_BACKOFF, wait: LONGEST_BACKOFF });
        assert_eq!(reservations.choose(RelayVersions::Any, now), None);
        reservations.end_backoffs(now);
        assert!(reservations.choose(RelayVersions::Any, now).is_some_and(|(chosen, _)| chosen == relay));
    }
}
