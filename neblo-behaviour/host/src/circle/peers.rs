//! Chooses the peers that newcomers join through.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::swarm::address::{ip, is_circuit, is_tcp};

use crate::address::{Reach, is_named};
use crate::code::{InvitedPeer, MAX_ADDRESSES, MAX_PEERS};
use crate::reachability::Reached;
use crate::{host::Host, saved_state::SavedState};

/// A peer that the invitation may name.
#[derive(Clone, Debug)]
struct Candidate {
    id: PeerId,
    /// Its addresses, each with the place from which it is reachable.
    addresses: Vec<(Reach, Multiaddr)>,
}

/// Chooses the peers of an invitation, and returns from where they are reachable. This node comes first if others can
/// dial it, or could when it last ran. Bootstrap peers, relays and known members follow, the connected ones before
/// those that are away. Peers that only some newcomers could reach are left out.
pub(super) fn choose_invited_peers(
    host: &Host,
    bootstrap: &[Multiaddr],
    saved: SavedState,
) -> (Option<Reach>, Vec<InvitedPeer>) {
    let first_relays = &saved.first_relays.iter().map(|(_, peer)| *peer).collect();
    let state = host.reachability().state;
    let mut own = judge_own(host.addresses(), &host.public_addresses());
    if state == Reached::Local {
        // Nobody is here who could tell whether these addresses still work.
        own.extend(judge(saved.public_addresses));
    }
    // They come first, because this node has them only if few friends could dial it.
    own.splice(..0, host.public_circuits().into_iter().map(|circuit| (Reach::Internet, circuit)));
    let mut candidates = vec![Candidate { id: host.peer_id(), addresses: own }];
    for address in list_current(bootstrap, host.relays()).iter().chain(saved.known.iter().rev()) {
        let Some(Protocol::P2p(id)) = address.iter().last() else { continue };
        let judged = judge([address.clone()]);
        match candidates.iter_mut().find(|candidate| candidate.id == id) {
            Some(candidate) => candidate.addresses.extend(judged),
            None => candidates.push(Candidate { id, addresses: judged.collect() }),
        }
    }
    let connected: BTreeSet<_> = host.peers().into_iter().map(|peer| peer.id).collect();
    let is_away = |candidate: &Candidate| candidate.id != host.peer_id() && !connected.contains(&candidate.id);
    candidates.sort_by_key(is_away);
    let (reach, mut peers) = choose_discreetly(candidates, first_relays);
    if state == Reached::Forwarded
        && let Some(own) = peers.iter_mut().find(|peer| peer.id == host.peer_id())
    {
        add_home_address(own, host.addresses());
    }
    (reach, peers)
}

/// Lists those addresses of this node that work from farthest away.
pub(super) fn list_own_addresses(host: &Host) -> Vec<Multiaddr> {
    let own = judge_own(host.addresses(), &host.public_addresses());
    let farthest = own.iter().map(|(reach, _)| *reach).max();
    own.into_iter().filter(|(reach, _)| Some(*reach) == farthest).map(|(_, address)| address).collect()
}

/// Returns the addresses of bootstrap peers and relays. A relay states its current addresses, so older ones are left out.
fn list_current(bootstrap: &[Multiaddr], relays: Vec<Multiaddr>) -> Vec<Multiaddr> {
    let is_current = |address: &&Multiaddr| {
        ip(address).is_none() || relays.iter().all(|relay| relay.iter().last() != address.iter().last())
    };
    let kept: Vec<_> = bootstrap.iter().filter(is_current).cloned().collect();
    kept.into_iter().chain(relays).collect()
}

/// Adds this node's address on the home network. Many routers let nobody at home dial the port that they forward.
fn add_home_address(own: &mut InvitedPeer, addresses: Vec<Multiaddr>) {
    let home = judge(addresses).find(|(reach, address)| *reach == Reach::Lan && is_tcp(address));
    if let Some((_, home)) = home {
        own.addresses.truncate(MAX_ADDRESSES - 1);
        own.addresses.push(home);
    }
}

/// Leaves out this node's first relays, because they know which paths are its own. It names them only if fewer than two peers would remain.
fn choose_discreetly(
    mut candidates: Vec<Candidate>,
    first_relays: &BTreeSet<PeerId>,
) -> (Option<Reach>, Vec<InvitedPeer>) {
    let all = choose_peers(candidates.clone());
    candidates.retain(|candidate| !first_relays.contains(&candidate.id));
    let others = choose_peers(candidates);
    if others.0 == all.0 && others.1.len() >= 2 { others } else { all }
}

/// Chooses the peers reachable from farthest away, and the best addresses of each.
fn choose_peers(candidates: Vec<Candidate>) -> (Option<Reach>, Vec<InvitedPeer>) {
    let addresses = candidates.iter().flat_map(|candidate| &candidate.addresses);
    let Some(farthest) = addresses.map(|(reach, _)| *reach).max() else { return (None, Vec::new()) };
    let peers = candidates.into_iter().map(|Candidate { id, addresses }| {
        let mut handy: Vec<Multiaddr> = Vec::new();
        for (_, address) in addresses.into_iter().filter(|(reach, _)| *reach == farthest) {
            if !handy.contains(&address) {
                handy.push(address);
            }
        }
        // TCP passes more firewalls than UDP. A host name survives a move.
        handy.sort_by_key(|address| (address.iter().any(|part| matches!(part, Protocol::Udp(_))), !is_named(address)));
        handy.truncate(MAX_ADDRESSES);
        InvitedPeer { id, addresses: handy }
    });
    (Some(farthest), peers.filter(|peer| !peer.addresses.is_empty()).take(MAX_PEERS).collect())
}

/// Judges from where others reach each address of this node. A router or firewall may block those that are not in `public`.
fn judge_own(addresses: Vec<Multiaddr>, public: &[Multiaddr]) -> Vec<(Reach, Multiaddr)> {
    let judged = judge(addresses).map(|(reach, address)| {
        let is_public = public.contains(&address);
        (if is_public { reach } else { reach.min(Reach::Lan) }, address)
    });
    judged.collect()
}

/// Judges from its form where each address is reachable. Leaves out unusable and relayed addresses.
fn judge(addresses: impl IntoIterator<Item = Multiaddr>) -> impl Iterator<Item = (Reach, Multiaddr)> {
    addresses.into_iter().filter_map(|address| {
        let reach = Reach::of(&address).filter(|_| !is_circuit(&address))?;
        Some((reach, without_peer(&address)))
    })
}

fn without_peer(address: &Multiaddr) -> Multiaddr {
    address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(addresses: &[&str]) -> Candidate {
        let addresses = judge(addresses.iter().map(|address| address.parse().unwrap())).collect();
        Candidate { id: PeerId::random(), addresses }
    }

    fn chosen(peer: &InvitedPeer) -> Vec<String> {
        peer.addresses.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_node_that_others_can_dial_names_itself_first() {
        let own = candidate(&[
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/10.0.0.2/tcp/1",
            "/ip4/198.51.100.7/udp/2/quic-v1",
            "/ip4/198.51.100.7/tcp/1",
            "/ip6/2001:db8::7/tcp/3",
        ]);
        let home = candidate(&["/ip4/192.168.1.4/tcp/1"]);
        let other = candidate(&["/ip4/203.0.113.9/tcp/1"]);
        let (reach, peers) = choose_peers(vec![own.clone(), home, other.clone()]);
        assert_eq!(reach, Some(Reach::Internet));
        assert_eq!(peers.iter().map(|peer| peer.id).collect::<Vec<_>>(), [own.id, other.id]);
        assert_eq!(chosen(&peers[0]), ["/ip4/198.51.100.7/tcp/1", "/ip6/2001:db8::7/tcp/3"]);
    }

    #[test]
    fn a_node_behind_a_router_names_the_public_peers_that_it_dialled() {
        let own = candidate(&["/ip4/192.168.1.2/tcp/1"]);
        let id = PeerId::random();
        let relayed = candidate(&[&format!("/ip4/203.0.113.9/tcp/1/p2p/{id}/p2p-circuit")]);
        let public = candidate(&[&format!("/dns4/example.org/tcp/1/p2p/{id}"), "/ip4/203.0.113.9/tcp/1"]);
        let (reach, peers) = choose_peers(vec![own, relayed, public.clone()]);
        assert_eq!(reach, Some(Reach::Internet));
        assert_eq!(peers.iter().map(|peer| peer.id).collect::<Vec<_>>(), [public.id]);
        assert_eq!(chosen(&peers[0]), ["/dns4/example.org/tcp/1", "/ip4/203.0.113.9/tcp/1"]);
    }

    #[test]
    fn an_address_that_a_router_or_firewall_blocks_invites_nobody_from_the_internet() {
        let addresses = ["/ip4/203.0.113.9/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip4/127.0.0.1/tcp/1"]
            .map(|address| address.parse::<Multiaddr>().unwrap());
        let [v4, v6, _] = addresses.clone();
        let judge = |public: &[Multiaddr]| {
            let own = judge_own(addresses.to_vec(), public);
            own.into_iter().map(|(reach, _)| reach).collect::<Vec<_>>()
        };
        assert_eq!(judge(&[v4.clone(), v6.clone()]), [Reach::Internet, Reach::Internet, Reach::Machine]);
        assert_eq!(judge(&[v4]), [Reach::Internet, Reach::Lan, Reach::Machine]);
        assert_eq!(judge(&[v6]), [Reach::Lan, Reach::Internet, Reach::Machine]);
        assert_eq!(judge(&[]), [Reach::Lan, Reach::Lan, Reach::Machine]);
    }

    #[test]
    fn a_relay_that_has_moved_is_named_with_its_new_address() {
        let [moved, other] = [PeerId::random(), PeerId::random()];
        let at = |way: &str, id: PeerId| format!("{way}/p2p/{id}").parse::<Multiaddr>().unwrap();
        let named = at("/dns4/example.org/tcp/1", moved);
        let stays = at("/ip4/203.0.113.8/tcp/1", other);
        let bootstrap = [at("/ip4/203.0.113.9/tcp/1", moved), named.clone(), stays.clone()];
        let now = at("/ip4/198.51.100.9/tcp/1", moved);
        assert_eq!(list_current(&bootstrap, vec![now.clone()]), [named, stays, now]);
    }

    #[test]
    fn a_node_behind_a_forwarded_port_can_be_reached_from_its_home_too() {
        let Candidate { id, addresses } = candidate(&["/ip4/203.0.113.9/tcp/1", "/ip4/203.0.113.9/udp/1/quic-v1"]);
        let mut own = InvitedPeer { id, addresses: addresses.into_iter().map(|(_, address)| address).collect() };
        let here = ["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.2/udp/1/quic-v1", "/ip4/192.168.1.2/tcp/1"];
        add_home_address(&mut own, here.map(|address| address.parse::<Multiaddr>().unwrap()).into());
        assert_eq!(chosen(&own), ["/ip4/203.0.113.9/tcp/1", "/ip4/192.168.1.2/tcp/1"]);
    }

    #[test]
    fn invitations_name_first_relays_only_if_necessary() {
        let candidates: Vec<_> = (1..=4).map(|port| candidate(&[&format!("/ip4/203.0.113.9/tcp/{port}")])).collect();
        let ids: Vec<_> = candidates.iter().map(|candidate| candidate.id).collect();
        let named = |relays: &[PeerId]| {
            let (_, peers) = choose_discreetly(candidates.clone(), &relays.iter().copied().collect());
            peers.iter().map(|peer| peer.id).collect::<Vec<_>>()
        };
        assert_eq!(named(&ids[1..3]), [ids[0], ids[3]]);
        assert_eq!(named(&ids[1..]), ids[..3]);
    }

    #[test]
    fn without_public_peers_the_home_network_is_invited() {
        let own = candidate(&["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.2/tcp/1", "/ip4/192.168.1.2/udp/1/quic-v1"]);
        let (reach, peers) = choose_peers(vec![own]);
        assert_eq!(reach, Some(Reach::Lan));
        assert_eq!(chosen(&peers[0]), ["/ip4/192.168.1.2/tcp/1", "/ip4/192.168.1.2/udp/1/quic-v1"]);
        assert_eq!(choose_peers(vec![candidate(&[])]), (None, vec![]));
    }
}
