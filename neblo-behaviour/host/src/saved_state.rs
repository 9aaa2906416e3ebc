//! The state that a host keeps across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::address::is_circuit;
use neblo_behaviour::internal::address_policy::choose_forgotten;

use crate::address::find_peer;

/// Most remembered peers, and addresses of each.
const MAX_KNOWN: usize = 32;
const MAX_ADDRESSES: usize = 4;
/// Most remembered hosts of IPFS. Many of them stay for months.
const MAX_IPFS_HOSTS: usize = 32;
/// Most remembered addresses from the user's codes and messages. The oldest makes way.
pub(crate) const MAX_GIVEN_OUT: usize = 8;

/// A host's saved state for one network. It names peers, so keep it private.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavedState {
    /// The port chosen for each listen address with port 0.
    pub ports: BTreeMap<Multiaddr, u16>,
    /// Addresses of members. The latest come last.
    pub known: Vec<Multiaddr>,
    /// The first relay in each subgroup. A new one at each start would give more peers a look at this node's paths.
    pub first_relays: Vec<(OverlayAddr, PeerId)>,
    /// Whether this node has made the first ring. It does so again if nobody else has one.
    pub has_founded: bool,
    /// Public addresses at which others last reached this node.
    pub public_addresses: Vec<Multiaddr>,
    /// Friends, removals and closings of this node's circle.
    pub circle: Vec<u8>,
    /// Hosts of IPFS that have answered, the latest last. They lead into the DHT if its bootstrap peers are gone.
    pub ipfs_hosts: Vec<Multiaddr>,
    /// This node's public addresses in its user's codes and messages, the latest last. It may tell them although no peer has seen them.
    pub given_out: Vec<IpAddr>,
    /// Whether this node has told members of a public address. It then keeps its port open while it reaches nobody.
    pub has_told_address: bool,
    /// Whether this node has joined through a VPN. It then stays silent without one.
    pub needs_vpn: bool,
}

impl SavedState {
    /// Remembers an address of a member.
    ///
    /// When the list is full, a relayed peer is dropped first, because its relay may have changed. Otherwise the oldest peer goes.
    pub fn add_peer(&mut self, address: Multiaddr) {
        let known = &mut self.known;
        // Moving a known address to the end is not worth saving the state.
        if known.contains(&address) {
            return;
        }
        let peer = find_peer(&address);
        // The addresses of a peer stay together, at the end.
        let (mut its, others): (Vec<_>, Vec<_>) = known.drain(..).partition(|known| find_peer(known) == peer);
        its.push(address);
        while its.len() > MAX_ADDRESSES {
            its.remove(choose_forgotten(&its));
        }
        *known = others;
        while count_peers(known) >= MAX_KNOWN {
            let Some(goes) = known.iter().find(|address| is_circuit(address)).or(known.first()).map(find_peer) else {
                break;
            };
            known.retain(|address| find_peer(address) != goes);
        }
        known.extend(its);
    }

    pub(crate) fn add_given_out(&mut self, hosts: impl IntoIterator<Item = IpAddr>) {
        for host in hosts {
            if !self.given_out.contains(&host) {
                self.given_out.push(host);
            }
        }
        self.given_out.drain(..self.given_out.len().saturating_sub(MAX_GIVEN_OUT));
    }

    pub(crate) fn add_ipfs_hosts(&mut self, hosts: &[Multiaddr]) {
        if hosts.iter().all(|host| self.ipfs_hosts.contains(host)) {
            return;
        }
        self.ipfs_hosts.retain(|known| !hosts.contains(known));
        self.ipfs_hosts.extend_from_slice(hosts);
        self.ipfs_hosts.drain(..self.ipfs_hosts.len().saturating_sub(MAX_IPFS_HOSTS));
    }
}

fn count_peers(known: &[Multiaddr]) -> usize {
    known.iter().map(find_peer).collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_moves_each_night_stays_known_by_its_host_name() {
        let (mut saved, peer) = (SavedState::default(), PeerId::random());
        let address = |host: String| format!("{host}/tcp/1/p2p/{peer}").parse::<Multiaddr>().unwrap();
        let named = address("/dns4/example.org".into());
        saved.add_peer(named.clone());
        (1..=9).for_each(|night| saved.add_peer(address(format!("/ip4/203.0.113.{night}"))));
        assert_eq!((saved.known.len(), &saved.known[0]), (MAX_ADDRESSES, &named));
        assert_eq!(saved.known.last(), Some(&address("/ip4/203.0.113.9".into())));
    }

    #[test]
    fn thirty_two_peers_are_known_with_their_latest_addresses_and_relayed_ones_go_first() {
        let mut saved = SavedState::default();
        let peers: Vec<_> = (0..MAX_KNOWN + 8).map(|_| PeerId::random()).collect();
        let address = |peer: usize, port: usize| {
            let relay = if peer.is_multiple_of(8) { format!("/p2p/{}/p2p-circuit", peers[1]) } else { String::new() };
            format!("/ip4/127.0.0.1/tcp/{port}{relay}/p2p/{}", peers[peer]).parse::<Multiaddr>().unwrap()
        };
        for peer in 0..peers.len() {
            (1..=MAX_ADDRESSES + 2).for_each(|port| saved.add_peer(address(peer, port)));
        }
        let known = &saved.known;
        assert_eq!((count_peers(known), known.len()), (MAX_KNOWN, MAX_KNOWN * MAX_ADDRESSES));
        let missing = (0..peers.len()).filter(|peer| !known.contains(&address(*peer, MAX_ADDRESSES + 2)));
        assert_eq!(missing.collect::<Vec<_>>(), [0, 1, 2, 3, 8, 16, 24, 32]);
        assert_eq!(known.last(), Some(&address(peers.len() - 1, MAX_ADDRESSES + 2)));
        assert!(!known.contains(&address(peers.len() - 1, 1)));
    }
}
