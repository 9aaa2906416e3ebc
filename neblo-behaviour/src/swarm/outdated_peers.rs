//! Remembers the peers that this node has refused because their release is too old, so that it can say who must upgrade.

use std::time::Duration;

use hashlink::LruCache;
use libp2p_identity::PeerId;
use neblo_protocol::context::Time;

/// Most peers to remember. The oldest refusal makes way.
const MAX_PEERS: usize = 64;
/// How long a refusal counts. A peer that is online is refused again sooner, because both sides keep dialling.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// The refused peers, each with the time of its last refusal.
#[derive(Debug)]
pub(crate) struct OutdatedPeers(LruCache<PeerId, Time>);

impl Default for OutdatedPeers {
    fn default() -> Self {
        Self(LruCache::new(MAX_PEERS))
    }
}

impl OutdatedPeers {
    pub(crate) fn record(&mut self, now: Time, peer: PeerId) {
        self.0.insert(peer, now);
    }

    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.0.remove(&peer);
    }

    /// Lists the peers whose refusal still counts, in the order of their ids.
    pub(crate) fn list(&self, now: Time) -> Vec<PeerId> {
        let recent = self.0.iter().filter(|(_, refused_at)| now.since(**refused_at) < REMEMBERED_FOR);
        let mut peers: Vec<_> = recent.map(|(peer, _)| *peer).collect();
        peers.sort_unstable();
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_remembers_the_latest_refusals_for_an_hour() {
        let mut outdated = OutdatedPeers::default();
        let peers: Vec<_> = (0..=MAX_PEERS).map(|_| PeerId::random()).collect();
        for peer in &peers {
            outdated.record(Time(0), *peer);
        }
        let listed = outdated.list(Time(0));
        assert_eq!(listed.len(), MAX_PEERS);
        assert!(!listed.contains(&peers[0]));

        outdated.record(Time(1), peers[7]);
        assert_eq!(outdated.list(Time(1)), listed);
        assert_eq!(outdated.list(Time(0) + REMEMBERED_FOR), [peers[7]]);
    }
}
