//! Finds friends through the DHT of IPFS, if the user asks for that.
//!
//! Each member leaves a note under a key that only members can derive. The note holds its addresses, mostly places at public relays. The
//! key changes each day, so the hosts that keep the notes cannot follow a circle by its key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use libp2p::kad::{self, GetProvidersOk, QueryId, QueryResult, RecordKey};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::protocol::backoff::Backoff;
use neblo_behaviour::swarm::address::has_public_host;

use super::reservations::Reservations;
use crate::behaviour::Dht;
use crate::swarm::AnySwarm;

const DAY: u64 = 86_400;
/// Seconds by which the clocks of friends may differ.
const CLOCKS_WITHIN: u64 = 3_600;
/// Pauses between searches. A friend who comes later finds this node, so they may become rare.
const SEARCH: Backoff = Backoff { first: Duration::from_secs(3), longest: Duration::from_secs(1_800) };
/// Longest pause while this node needs a relay. It gets to know relays by searching.
const SEARCH_FOR_RELAYS: Duration = Duration::from_secs(120);
/// Time for which the addresses must stay before the node writes its note. Its second relay follows the first after a second.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// Interval at which the node writes its note again. The hosts that keep it come and go.
const NOTE_EVERY: Duration = Duration::from_secs(3_600);
/// The same after no host has taken it.
const NOTE_AGAIN_AFTER: Duration = Duration::from_secs(30);
/// Most writers of notes that one search dials. Hosts near the key can add false ones.
const MAX_DIALLED: usize = 32;
/// Most addresses of a friend to pass on.
const MAX_ADDRESSES: usize = 4;

/// This node's note in the DHT.
#[derive(Debug)]
struct Note {
    day: u64,
    addresses: BTreeSet<Multiaddr>,
    due: Instant,
    writing: Option<QueryId>,
}

/// The state of meeting through IPFS.
#[derive(Debug)]
pub(crate) struct Meeting {
    secret: [u8; 32],
    /// Hosts through which this node enters the DHT.
    entries: Vec<Multiaddr>,
    /// Places at public relays.
    pub(super) places: Reservations,
    note: Note,
    searching: Vec<QueryId>,
    /// When the last search ended, and how many have followed each other.
    searched: Option<(Instant, u32)>,
    /// Whether any host has answered the last search. `None` before it has ended.
    pub(super) is_answered: Option<bool>,
    /// Writers of notes that the last search has dialled.
    dialled: BTreeSet<PeerId>,
    /// Those that speak NEBLO and are still connected, with the addresses that they state.
    found: BTreeMap<PeerId, Vec<Multiaddr>>,
    had_company: bool,
}

fn read_clock() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}

impl Meeting {
    /// Prepares to meet the members of a network. Its full name contains its secret.
    pub(crate) fn new(full_network: &str, entries: Vec<Multiaddr>) -> Self {
        let now = Instant::now();
        Self {
            secret: blake3::derive_key("neblo 1 meeting", full_network.as_bytes()),
            entries,
            places: Reservations::default(),
            note: Note { day: 0, addresses: BTreeSet::new(), due: now, writing: None },
            searching: Vec::new(),
            searched: None,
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
        let (unix, addresses) = (read_clock(), swarm.external_addresses().cloned().collect());
        let Some(dht) = swarm.behaviour_mut().dht.as_mut().map(|dht| &mut dht.inner) else { return };
        let longest = if needs_relay { SEARCH_FOR_RELAYS } else { SEARCH.longest };
        let is_due = self.searched.is_none_or(|(at, before)| now >= at + SEARCH.after(before).min(longest));
        if is_due && self.searching.is_empty() {
            self.search(dht, unix);
        }
        self.write_note(dht, addresses, unix / DAY, now);
    }

    fn search(&mut self, dht: &mut Dht, unix: u64) {
        // The table may have lost them while this machine was offline.
        for entry in &self.entries {
            if let Some(Protocol::P2p(peer)) = entry.iter().last() {
                dht.add_address(&peer, entry.clone());
            }
        }
        self.dialled.clear();
        self.searching = self.list_keys(unix).into_iter().map(|key| dht.get_providers(key)).collect();
    }

    fn write_note(&mut self, dht: &mut Dht, addresses: BTreeSet<Multiaddr>, day: u64, now: Instant) {
        let note = &mut self.note;
        if note.addresses != addresses || note.day != day {
            (note.addresses, note.day, note.due) = (addresses, day, now + SETTLED_AFTER);
        }
        if now < note.due || note.writing.is_some() || note.addresses.is_empty() {
            return;
        }
        let key = self.derive_key(day);
        (self.note.writing, self.note.due) = (dht.start_providing(key.clone()).ok(), now + NOTE_EVERY);
        // The query goes on. Without this, libp2p would repeat the keys of all former days.
        dht.stop_providing(&key);
    }

    pub(super) fn on_dht_event(&mut self, swarm: &mut dyn AnySwarm, event: &kad::Event, now: Instant) {
        let kad::Event::OutboundQueryProgressed { id, result, stats, step } = event else { return };
        if let QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. })) = result {
            providers.iter().for_each(|writer| self.dial(swarm, *writer));
        }
        if !step.last {
            return;
        }
        let is_answered = stats.num_successes() > 0;
        if self.note.writing.take_if(|writing| writing == id).is_some() {
            if !is_answered {
                self.note.due = self.note.due.min(now + NOTE_AGAIN_AFTER);
            } else if !self.had_company {
                // Of two friends that start together, the later one finds the other now.
                self.search_soon();
            }
        } else if self.searching.contains(id) {
            self.searching.retain(|searching| searching != id);
            self.is_answered = Some(is_answered);
            if self.searching.is_empty() {
                self.searched = Some((now, self.searched.map_or(0, |(_, before)| before.saturating_add(1))));
            }
        }
    }

    /// Dials the writer of a note. The DHT knows its addresses only while the search runs.
    fn dial(&mut self, swarm: &mut dyn AnySwarm, writer: PeerId) {
        let is_new = writer != *swarm.local_peer_id() && !swarm.is_connected(&writer);
        if is_new && self.dialled.len() < MAX_DIALLED && self.dialled.insert(writer) {
            // Another dial may be trying old addresses.
            let _no_address = swarm.dial(DialOpts::peer_id(writer).condition(PeerCondition::Disconnected).build());
        }
    }

    /// Records where a peer that speaks NEBLO says it is. Notes of nodes that are off thus never reach the protocol.
    pub(super) fn record_member(&mut self, peer: PeerId, stated: &[Multiaddr]) {
        if self.dialled.contains(&peer) && self.found.len() < MAX_DIALLED {
            let usable = stated.iter().filter(|address| has_public_host(address)).take(MAX_ADDRESSES);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_changes_with_day_and_secret() {
        let [one, same, other] = ["a/secret", "a/secret", "a/another"].map(|name| Meeting::new(name, Vec::new()));
        assert_eq!(one.derive_key(7), same.derive_key(7));
        assert!(one.derive_key(7) != one.derive_key(8) && one.derive_key(7) != other.derive_key(7));
        assert_eq!(one.list_keys(7 * DAY + DAY / 2), [one.derive_key(7)]);
        for around_midnight in [8 * DAY - 60, 8 * DAY + 60] {
            assert_eq!(one.list_keys(around_midnight), [one.derive_key(7), one.derive_key(8)]);
        }
    }

    #[test]
    fn only_writers_of_notes_are_passed_on_with_their_public_addresses() {
        let (mut meeting, writer) = (Meeting::new("a/secret", Vec::new()), PeerId::random());
        let stated = ["/ip4/127.0.0.1/tcp/80", "/ip4/203.0.113.7/tcp/1"].map(|address| address.parse().unwrap());
        meeting.dialled.insert(writer);
        [writer, PeerId::random()].into_iter().for_each(|peer| meeting.record_member(peer, &stated));
        assert_eq!(meeting.list_found(), [stated[1].clone().with(Protocol::P2p(writer))]);
        meeting.on_disconnected(&writer);
        assert!(meeting.list_found().is_empty());
    }
}
