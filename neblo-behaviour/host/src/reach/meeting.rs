//! Finds friends through the DHT of IPFS, if the user asks for that.
//!
//! Each member leaves a note under a key that only members can derive. The note holds its addresses, mostly reservations at public relays. The
//! key changes each day, so the hosts that keep the notes cannot follow a circle by its key.

mod note;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::kad::{self, GetProvidersOk, QueryId, QueryResult, RecordKey};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::is_tcp;
use neblo_behaviour::internal::address_policy::{judge_stranger, list_relay_addresses};
use neblo_protocol::backoff::Backoff;

use self::note::Note;
use super::reservations::Reservations;
use crate::behaviour::Dht;
use crate::swarm::AnySwarm;

const DAY: u64 = 86_400;
/// Seconds by which the clocks of friends may differ.
const CLOCKS_WITHIN: u64 = 3_600;
/// Pauses between searches. A friend who comes later finds this node, so they could become rare. But kubo forgets the addresses in a note
/// 15 minutes after its writer was last connected, and a search connects to the hosts that keep the note.
const SEARCH: Backoff = Backoff { first: Duration::from_secs(3), longest: Duration::from_secs(600) };
/// Longest pause while this node needs a relay. It gets to know relays by searching.
const SEARCH_FOR_RELAYS: Duration = Duration::from_secs(120);
/// Time for a note to arrive before a search looks for it.
const ARRIVES_WITHIN: Duration = Duration::from_secs(1);
/// Interval of passes during a walk. libp2p's Kademlia has no timer, and checks its time limits only when it is polled.
const WALK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Most hosts that the node remembers of one search.
const MAX_REMEMBERED: usize = 20;
/// Most writers of notes that one search dials. Hosts near the key can add false ones.
const MAX_DIALLED: usize = 32;
/// Most addresses of a friend to pass on.
const MAX_ADDRESSES: usize = 4;

/// The state of meeting through IPFS.
#[derive(Debug)]
pub(crate) struct Meeting {
    secret: [u8; 32],
    /// Hosts through which this node enters the DHT.
    entries: Vec<Multiaddr>,
    /// Reservations at public relays.
    pub(super) reservations: Reservations,
    note: Note,
    /// When a search checks that the note has arrived.
    check_due: Option<Instant>,
    searching: Vec<QueryId>,
    /// Whether the running search has found this node's note. `None` if the note was not sent when it began.
    has_found_note: Option<bool>,
    /// Hosts that have answered the last search, until somebody takes them.
    answered: Vec<Multiaddr>,
    /// When the last search ended, and how many have followed each other.
    searched: Option<(Instant, u32)>,
    /// When the next search begins.
    search_due: Option<Instant>,
    /// Whether any host has answered the last search. `None` before it has ended.
    pub(super) is_answered: Option<bool>,
    /// Writers of notes that the last search has dialled.
    dialled: BTreeSet<PeerId>,
    /// Those that speak NEBLO and are still connected, with the addresses that they state.
    found: BTreeMap<PeerId, Vec<Multiaddr>>,
    had_company: bool,
    clock: Clock,
}

impl Meeting {
    /// Prepares to meet the members of a network. Its full name contains its secret.
    pub(crate) fn new(full_network: &str, entries: Vec<Multiaddr>, clock: Clock) -> Self {
        Self {
            secret: blake3::derive_key("neblo 1 meeting", full_network.as_bytes()),
            entries,
            reservations: Reservations::among_strangers(),
            note: Note::new(clock.now()),
            clock,
            check_due: None,
            has_found_note: None,
            answered: Vec::new(),
            searching: Vec::new(),
            searched: None,
            search_due: None,
            is_answered: None,
            dialled: BTreeSet::new(),
            found: BTreeMap::new(),
            had_company: false,
        }
    }

    /// Derives the key of a day. It begins like the SHA-256 multihashes that name files in IPFS.
    fn derive_key(&self, day: u64) -> RecordKey {
        let hash = blake3::keyed_hash(&self.secret, &day.to_be_bytes());
        [&[0x12, 0x20], &hash.as_bytes()[..]].concat().into()
    }

    /// Lists the keys under which friends write at this time.
    fn list_keys(&self, unix: u64) -> Vec<RecordKey> {
        let days = unix.saturating_sub(CLOCKS_WITHIN) / DAY..=(unix + CLOCKS_WITHIN) / DAY;
        days.map(|day| self.derive_key(day)).collect()
    }

    /// Searches at once, and then as often as at first.
    pub(super) fn search_soon(&mut self) {
        self.searched = None;
    }

    /// Searches and writes when that is due. `has_company` tells whether a member is connected.
    pub(super) fn maintain(&mut self, swarm: &mut dyn AnySwarm, needs_relay: bool, has_company: bool, now: Instant) {
        if std::mem::replace(&mut self.had_company, has_company) && !has_company {
            self.searched = self.searched.map(|(at, _)| (at, 0));
        }
        let (unix, addresses) = (self.clock.unix_seconds(), swarm.external_addresses().cloned().collect());
        let Some(dht) = swarm.behaviour_mut().dht.as_mut().map(|dht| &mut dht.inner) else { return };
        let longest = if needs_relay { SEARCH_FOR_RELAYS } else { SEARCH.longest };
        self.search_due = self.searched.map(|(at, before)| at + SEARCH.after(before).min(longest));
        let is_due = self.search_due.is_none_or(|due| now >= due);
        if (is_due || self.check_due.is_some_and(|due| now >= due)) && self.searching.is_empty() {
            self.search(dht, unix, now);
        }
        let key = self.derive_key(unix / DAY);
        self.note.maintain(dht, key, addresses, now);
    }

    /// Lists when it searches, writes or asks a relay again, and when a running walk needs the next look.
    pub(super) fn list_deadlines(&self, now: Instant) -> impl Iterator<Item = Instant> {
        let is_walking = !self.searching.is_empty() || self.note.is_being_written();
        let walk_check = is_walking.then_some(now + WALK_CHECK_INTERVAL);
        let deadlines = [self.search_due, self.check_due, Some(self.note.due()), walk_check];
        deadlines.into_iter().flatten().chain(self.reservations.list_deadlines())
    }

    fn search(&mut self, dht: &mut Dht, unix: u64, now: Instant) {
        // The table may have lost them while this machine was offline.
        for entry in &self.entries {
            if let Some(Protocol::P2p(peer)) = entry.iter().last() {
                dht.add_address(&peer, entry.clone());
            }
        }
        self.dialled.clear();
        self.check_due = self.check_due.filter(|due| now < *due);
        self.has_found_note = (self.note.is_sent() && self.check_due.is_none()).then_some(false);
        self.searching = self.list_keys(unix).into_iter().map(|key| dht.get_providers(key)).collect();
    }

    pub(super) fn on_dht_event(&mut self, swarm: &mut dyn AnySwarm, event: &kad::Event, now: Instant) {
        let kad::Event::OutboundQueryProgressed { id, result, stats, step } = event else { return };
        if let QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. })) = result {
            providers.iter().for_each(|writer| self.dial(swarm, *writer));
        }
        if !step.last {
            return;
        }
        let Some(dht) = swarm.behaviour_mut().dht.as_mut().map(|dht| &mut dht.inner) else { return };
        if self.searching.contains(id) {
            self.searching.retain(|searching| searching != id);
            self.is_answered = Some(stats.num_successes() > 0);
            if self.searching.is_empty() {
                self.end_search(dht, now);
            }
            return;
        }
        let was_sent = self.note.is_sent();
        for host in self.note.on_query_end(dht, *id, result, now) {
            let _is_connected = swarm.dial(DialOpts::peer_id(host).build());
        }
        if self.note.is_sent() && !was_sent {
            // Of two friends that start together, the later one also finds the other in that search.
            (self.check_due, self.has_found_note) = (Some(now + ARRIVES_WITHIN), None);
        }
    }

    fn end_search(&mut self, dht: &mut Dht, now: Instant) {
        self.searched = Some((now, self.searched.map_or(0, |(_, before)| before.saturating_add(1))));
        if let Some(is_found) = self.has_found_note.take() {
            self.note.record_search(is_found, now);
        }
        self.answered = list_connected_hosts(dht);
    }

    /// Whether a search has found this node's note.
    pub(super) fn is_findable(&self) -> bool {
        self.note.is_confirmed
    }

    /// Returns hosts that have answered since the last call.
    pub(super) fn take_answered(&mut self) -> Vec<Multiaddr> {
        std::mem::take(&mut self.answered)
    }

    /// Dials the writer of a note. The DHT knows its addresses only while the search runs.
    fn dial(&mut self, swarm: &mut dyn AnySwarm, writer: PeerId) {
        if writer == *swarm.local_peer_id() {
            self.has_found_note = self.has_found_note.map(|_| true);
        } else if !swarm.is_connected(&writer) && self.dialled.len() < MAX_DIALLED && !self.dialled.contains(&writer) {
            // Another dial may be trying old addresses.
            let dial = swarm.dial(DialOpts::peer_id(writer).condition(PeerCondition::Disconnected).build());
            // A host may name a writer without its addresses, and the next one with them.
            self.dialled.extend(dial.is_ok().then_some(writer));
        }
    }

    /// Records where a peer that speaks NEBLO says it is. Notes of nodes that are off thus never reach the protocol.
    pub(super) fn record_member(&mut self, peer: PeerId, stated: &[Multiaddr]) {
        if self.dialled.contains(&peer) && self.found.len() < MAX_DIALLED {
            let usable = stated.iter().filter(|address| judge_stranger(address).is_ok()).take(MAX_ADDRESSES);
            self.found.insert(peer, usable.filter_map(|address| address.clone().with_p2p(peer).ok()).collect());
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        self.found.remove(peer);
    }

    /// Lists the addresses of the friends that the DHT has led to.
    pub(super) fn list_found(&self) -> Vec<Multiaddr> {
        self.found.values().flatten().cloned().collect()
    }
}

/// Lists some hosts of the routing table that are connected now, each with one address.
fn list_connected_hosts(dht: &mut Dht) -> Vec<Multiaddr> {
    let mut hosts = Vec::new();
    for bucket in dht.kbuckets() {
        for entry in bucket.iter().filter(|entry| entry.status == kad::NodeStatus::Connected) {
            let usable = list_relay_addresses(entry.node.value.iter()).into_iter();
            let best = usable.min_by_key(|address| !is_tcp(address));
            hosts.extend(best.and_then(|address| address.with_p2p(*entry.node.key.preimage()).ok()));
        }
    }
    hosts.truncate(MAX_REMEMBERED);
    hosts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_changes_with_day_and_secret() {
        let [one, same, other] =
            ["a/secret", "a/secret", "a/another"].map(|name| Meeting::new(name, Vec::new(), Clock::system()));
        assert_eq!(one.derive_key(7), same.derive_key(7));
        assert!(one.derive_key(7) != one.derive_key(8) && one.derive_key(7) != other.derive_key(7));
        assert_eq!(one.list_keys(7 * DAY + DAY / 2), [one.derive_key(7)]);
        for around_midnight in [8 * DAY - 60, 8 * DAY + 60] {
            assert_eq!(one.list_keys(around_midnight), [one.derive_key(7), one.derive_key(8)]);
        }
    }

    #[tokio::test]
    async fn a_writer_is_dialled_once_a_host_names_its_addresses() {
        let (builder, _dir) = crate::host::tests::open_builder();
        let mut builder = builder.with_ipfs([]);
        let crate::host::start::Parts { transport, behaviour, config } =
            crate::host::start::build_parts(&mut builder).unwrap();
        let mut swarm = libp2p::Swarm::new(transport, behaviour, builder.identity.public().to_peer_id(), config);
        let (mut meeting, writer) = (Meeting::new("a/secret", Vec::new(), Clock::system()), PeerId::random());
        meeting.dial(&mut swarm, writer);
        assert!(meeting.dialled.is_empty());
        // No transport supports it, so nothing leaves this machine.
        swarm.behaviour_mut().dht.as_mut().unwrap().inner.add_address(&writer, "/memory/1".parse().unwrap());
        meeting.dial(&mut swarm, writer);
        assert!(meeting.dialled.contains(&writer));
    }

    #[test]
    fn only_writers_of_notes_are_passed_on_with_their_public_addresses() {
        let (mut meeting, writer) = (Meeting::new("a/secret", Vec::new(), Clock::system()), PeerId::random());
        let stated = ["/ip4/127.0.0.1/tcp/80", "/ip4/203.0.113.7/tcp/1"].map(|address| address.parse().unwrap());
        meeting.dialled.insert(writer);
        [writer, PeerId::random()].into_iter().for_each(|peer| meeting.record_member(peer, &stated));
        assert_eq!(meeting.list_found(), [stated[1].clone().with(Protocol::P2p(writer))]);
        meeting.on_disconnected(&writer);
        assert!(meeting.list_found().is_empty());
    }
}
