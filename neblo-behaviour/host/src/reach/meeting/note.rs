//! Keeps this node's note in the DHT.
//!
//! libp2p's `start_providing` walks to the hosts near a key, and then sends the note only to those that are still connected. On the public
//! network a walk takes minutes, and idle connections close sooner. So a first walk finds the hosts, and a short second one begins there.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use libp2p::kad::{GetClosestPeersError, PeerInfo, QueryId, QueryResult, RecordKey};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::internal::address_policy::list_relay_addresses;
use neblo_protocol::backoff::Backoff;

use crate::behaviour::Dht;

/// Time for which the addresses must stay before the node writes its note. Its second relay follows the first after a second.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// Interval at which the node writes its note again. The hosts that keep it come and go.
const WRITE_EVERY: Duration = Duration::from_secs(3_600);
/// Pauses after writes that have not arrived.
const RETRY: Backoff = Backoff { first: Duration::from_secs(15), longest: Duration::from_secs(600) };
/// Time limit of the second walk. The connections that it has used must not have closed as idle.
const SENT_WITHIN: Duration = Duration::from_secs(8);
/// Most addresses of a host to keep.
const MAX_ADDRESSES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Nothing is known to have arrived.
    Unwritten,
    /// The first walk finds the hosts.
    Finding(QueryId),
    /// The second walk sends the note, at this time at the latest.
    Sending(QueryId, Instant),
    /// Hosts do not answer a note. Only a search shows that it has arrived.
    Sent,
}

#[derive(Debug)]
pub(super) struct Note {
    key: RecordKey,
    addresses: BTreeSet<Multiaddr>,
    due: Instant,
    step: Step,
    /// Writes in a row that have not arrived.
    failures: u32,
    /// Whether the last search after a write has found the note.
    pub(super) is_confirmed: bool,
}

impl Note {
    pub(super) fn new(now: Instant) -> Self {
        let (key, addresses) = (RecordKey::new(&[]), BTreeSet::new());
        Self { key, addresses, due: now, step: Step::Unwritten, failures: 0, is_confirmed: false }
    }

    /// Writes the note when that is due, or when its key or addresses have changed.
    pub(super) fn maintain(&mut self, dht: &mut Dht, key: RecordKey, addresses: BTreeSet<Multiaddr>, now: Instant) {
        if self.addresses != addresses || self.key != key {
            (self.addresses, self.key, self.due, self.failures) = (addresses, key, now + SETTLED_AFTER, 0);
        }
        match self.step {
            Step::Unwritten | Step::Sent if now >= self.due && !self.addresses.is_empty() => {
                (self.step, self.due) = (Step::Finding(dht.get_closest_peers(self.key.to_vec())), now + WRITE_EVERY);
            }
            // The note then goes to the nearest hosts that have answered.
            Step::Sending(query, deadline) if now >= deadline => {
                dht.query_mut(&query).iter_mut().for_each(|it| it.finish())
            }
            _ => {}
        }
    }

    /// Returns when the node writes it next.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn is_being_written(&self) -> bool {
        matches!(self.step, Step::Finding(_) | Step::Sending(..))
    }

    /// Whether a search that begins now should find the note.
    pub(super) fn is_sent(&self) -> bool {
        self.step == Step::Sent
    }

    /// Handles the end of a query. Returns the hosts to dial for the second walk.
    pub(super) fn on_query_end(
        &mut self,
        dht: &mut Dht,
        id: QueryId,
        result: &QueryResult,
        now: Instant,
    ) -> Vec<PeerId> {
        match (self.step, result) {
            (Step::Finding(query), QueryResult::GetClosestPeers(found)) if query == id => {
                let hosts = match found {
                    Ok(found) => &found.peers,
                    // Hosts near the key still do, and the next search shows whether they were near enough.
                    Err(GetClosestPeersError::Timeout { peers, .. }) => peers,
                };
                self.send(dht, hosts, now);
                return hosts.iter().map(|host| host.peer_id).collect();
            }
            (Step::Sending(query, _), QueryResult::StartProviding(sent)) if query == id => match sent {
                Ok(_) => self.step = Step::Sent,
                Err(_) => self.retry(now),
            },
            _ => {}
        }
        Vec::new()
    }

    fn send(&mut self, dht: &mut Dht, hosts: &[PeerInfo], now: Instant) {
        if hosts.is_empty() {
            return self.retry(now);
        }
        add_to_table(dht, &self.key, hosts);
        match dht.start_providing(self.key.clone()) {
            Ok(query) => self.step = Step::Sending(query, now + SENT_WITHIN),
            Err(_) => self.retry(now),
        }
        // The query goes on. Without this, libp2p would repeat the keys of all former days.
        dht.stop_providing(&self.key);
    }

    /// Records whether a search has found the note. That search began after it was sent.
    pub(super) fn record_search(&mut self, is_found: bool, now: Instant) {
        if is_found {
            (self.is_confirmed, self.failures) = (true, 0);
        } else if self.is_sent() {
            self.retry(now);
        }
    }

    fn retry(&mut self, now: Instant) {
        (self.step, self.is_confirmed) = (Step::Unwritten, false);
        self.due = self.due.min(now + RETRY.after(self.failures));
        self.failures = self.failures.saturating_add(1);
    }
}

/// Puts the hosts near a key into the routing table, so that all further walks begin there. Other hosts make room in their bucket.
fn add_to_table(dht: &mut Dht, key: &RecordKey, hosts: &[PeerInfo]) {
    let bucket = dht.kbucket(key.to_vec());
    let mut others: Vec<_> = bucket.iter().flat_map(|it| it.iter().map(|entry| *entry.node.key.preimage())).collect();
    others.retain(|other| hosts.iter().all(|host| host.peer_id != *other));
    for other in others.iter().skip(libp2p::kad::K_VALUE.get().saturating_sub(hosts.len())) {
        dht.remove_peer(other);
    }
    for PeerInfo { peer_id, addrs } in hosts {
        for address in list_relay_addresses(addrs).into_iter().take(MAX_ADDRESSES) {
            dht.add_address(peer_id, address);
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p::kad::{AddProviderError, AddProviderOk};

    use neblo_behaviour::Clock;

    use super::*;
    use crate::behaviour::build_dht;

    /// A note and its DHT, at a time that the test sets.
    struct Writer(Note, Dht, Instant);

    impl Writer {
        fn wait(&mut self, time: Duration) -> Step {
            self.2 += time;
            let addresses = ["/ip4/203.0.113.7/tcp/1".parse().unwrap()].into();
            self.0.maintain(&mut self.1, RecordKey::new(b"key"), addresses, self.2);
            self.0.step
        }

        /// Ends the first walk at its time limit, and the second one with this result.
        fn write(&mut self, is_sent: bool) {
            let Step::Finding(id) = self.0.step else { panic!("{:?}", self.0.step) };
            let host = PeerInfo { peer_id: PeerId::random(), addrs: vec!["/ip4/203.0.113.8/tcp/1".parse().unwrap()] };
            let found = Err(GetClosestPeersError::Timeout { key: Vec::new(), peers: vec![host.clone()] });
            let dialled = self.0.on_query_end(&mut self.1, id, &QueryResult::GetClosestPeers(found), self.2);
            assert!(dialled == [host.peer_id] && self.1.remove_peer(&host.peer_id).is_some(), "the walk begins there");
            let (Step::Sending(id, _), key) = (self.0.step, self.0.key.clone()) else { panic!("{:?}", self.0.step) };
            let sent = if is_sent { Ok(AddProviderOk { key }) } else { Err(AddProviderError::Timeout { key }) };
            self.0.on_query_end(&mut self.1, id, &QueryResult::StartProviding(sent), self.2);
        }
    }

    #[tokio::test]
    async fn a_note_counts_only_once_a_search_has_found_it() {
        let mut writer = Writer(Note::new(Clock::system().now()), build_dht(PeerId::random()), Clock::system().now());
        assert_eq!(writer.wait(Duration::ZERO), Step::Unwritten);
        writer.wait(SETTLED_AFTER);
        writer.write(false);
        writer.wait(RETRY.after(0));
        writer.write(true);
        assert!(writer.0.is_sent() && !writer.0.is_confirmed);
        writer.0.record_search(false, writer.2);
        assert_eq!(writer.wait(RETRY.after(0)), Step::Unwritten, "the pauses grow");
        writer.wait(RETRY.after(1));
        writer.write(true);
        writer.0.record_search(true, writer.2);
        assert!(writer.0.is_confirmed && writer.wait(RETRY.longest) == Step::Sent);
        assert!(matches!(writer.wait(WRITE_EVERY), Step::Finding(_)));
    }
}
