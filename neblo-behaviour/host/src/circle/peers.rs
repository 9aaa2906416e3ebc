//! Chooses the peers that newcomers join through.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::internal::address::ip;
use neblo_behaviour::internal::address_policy::{Scope, choose_for_code};

use crate::address::{Reach, find_peer};
use crate::code::{InvitedPeer, MAX_ADDRESSES, MAX_PEERS};
use crate::reachability::Reached;
use crate::{host::Host, saved_state::SavedState};

/// A peer that the invitation may name.
#[derive(Clone, Debug)]
struct Candidate {
    id: PeerId,
    /// The place from which it is reachable.
    scope: Scope,
    /// Its addresses, the best first.
    addresses: Vec<Multiaddr>,
}

impl Candidate {
    fn new(id: PeerId, known: &[Multiaddr]) -> Option<Self> {
        let (scope, mut addresses) = choose_for_code(known)?;
        addresses.truncate(MAX_ADDRESSES);
        Some(Self { id, scope, addresses })
    }
}

/// Chooses the peers of an invitation, and returns from where they are reachable. This node comes first if others can
/// dial it, or could when it last ran. Bootstrap peers, relays and known members follow, the connected ones before
/// those that are away. Peers that only some newcomers could reach are left out.
pub(super) fn choose_invited_peers(
    host: &Host,
    bootstrap: &[Multiaddr],
    saved: SavedState,
) -> (Option<Reach>, Vec<InvitedPeer>) {
    let mut others = Vec::<(PeerId, Vec<Multiaddr>)>::new();
    for address in list_current(bootstrap, host.relays()).into_iter().chain(saved.known.into_iter().rev()) {
        let Some(id) = find_peer(&address).filter(|id| *id != host.peer_id()) else { continue };
        match others.iter_mut().find(|(other, _)| *other == id) {
            Some((_, known)) => known.push(address),
            None => others.push((id, vec![address])),
        }
    }
    let connected: BTreeSet<_> = host.peers().into_iter().map(|peer| peer.id).collect();
    others.sort_by_key(|(id, _)| !connected.contains(id));
    let others = others.iter().filter_map(|(id, known)| Candidate::new(*id, known));
    let candidates = describe_own(host, &saved.public_addresses).into_iter().chain(others).collect();
    choose_discreetly(candidates, &saved.first_relays.iter().map(|(_, peer)| *peer).collect())
}

fn describe_own(host: &Host, earlier: &[Multiaddr]) -> Option<Candidate> {
    // Otherwise, somebody is here who could tell whether these addresses still work.
    let earlier = if host.reachability().state == Reached::Local { earlier } else { &[] };
    let own = host.address_facts().choose_own_for_code(earlier, MAX_ADDRESSES);
    // They come first, because this node has them only if few friends could dial it.
    let mut addresses = host.public_circuits();
    let scope = if addresses.is_empty() { own.as_ref()?.0 } else { Scope::Internet };
    addresses.extend(own.into_iter().filter(|(own, _)| *own == scope).flat_map(|(_, direct)| direct));
    Some(Candidate { id: host.peer_id(), scope, addresses })
}

/// Returns the addresses of bootstrap peers and relays. A relay states its current addresses, so older ones are left out.
fn list_current(bootstrap: &[Multiaddr], relays: Vec<Multiaddr>) -> Vec<Multiaddr> {
    let is_current = |address: &&Multiaddr| {
        ip(address).is_none() || relays.iter().all(|relay| relay.iter().last() != address.iter().last())
    };
    let kept: Vec<_> = bootstrap.iter().filter(is_current).cloned().collect();
    kept.into_iter().chain(relays).collect()
}

/// Leaves out this node's first relays, because they know which paths are its own. It names them only if fewer than two peers would remain.
fn choose_discreetly(
    mut candidates: Vec<Candidate>,
    first_relays: &BTreeSet<PeerId>,
) -> (Option<Reach>, Vec<InvitedPeer>) {
    let all = choose_peers(candidates.clone());
    candidates.retain(|candidate| !first_relays.contains(&candidate.id));
    let others = choose_peers(candidates);
    if others.0 == all.0 && others.1.iter().any(|peer| peer.id != others.1[0].id) { others } else { all }
}

/// Chooses the peers reachable from farthest away. A peer with more addresses than fit is named again, if there is room.
fn choose_peers(mut candidates: Vec<Candidate>) -> (Option<Reach>, Vec<InvitedPeer>) {
    let farthest = candidates.iter().map(|candidate| candidate.scope).max();
    candidates.retain(|candidate| Some(candidate.scope) == farthest);
    let list_entries = |round: usize| {
        candidates.iter().filter_map(move |candidate| {
            let addresses = candidate.addresses.chunks(MAX_ADDRESSES).nth(round)?;
            Some(InvitedPeer { id: candidate.id, addresses: addresses.to_vec() })
        })
    };
    (farthest.map(Reach::from_scope), (0..2).flat_map(list_entries).take(MAX_PEERS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(addresses: &[&str]) -> Candidate {
        let known: Vec<_> = addresses.iter().map(|address| address.parse().unwrap()).collect();
        Candidate::new(PeerId::random(), &known).unwrap()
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
        let circuit = format!("/ip4/203.0.113.9/tcp/1/p2p/{id}/p2p-circuit").parse().unwrap();
        assert!(Candidate::new(id, &[circuit]).is_none());
        let public = candidate(&[&format!("/dns4/example.org/tcp/1/p2p/{id}"), "/ip4/203.0.113.9/tcp/1"]);
        let (reach, peers) = choose_peers(vec![own, public.clone()]);
        assert_eq!(reach, Some(Reach::Internet));
        assert_eq!(peers.iter().map(|peer| peer.id).collect::<Vec<_>>(), [public.id]);
        assert_eq!(chosen(&peers[0]), ["/dns4/example.org/tcp/1", "/ip4/203.0.113.9/tcp/1"]);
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
    fn a_peer_with_three_addresses_is_named_twice_in_a_valid_code() {
        let mut own = candidate(&["/dns4/example.org/tcp/1", "/ip6/2001:db8::7/tcp/1"]);
        own.addresses.push("/ip4/192.168.1.2/tcp/1".parse().unwrap());
        own.id = libp2p::identity::Keypair::generate_ed25519().public().to_peer_id();
        let code = crate::code::JoinCode::new(crate::circle::Network::new("club"), choose_peers(vec![own]).1);
        assert_eq!(code.to_string().parse::<crate::code::JoinCode>().unwrap().bootstrap().len(), 3);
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
        assert_eq!(choose_peers(Vec::new()), (None, vec![]));
    }
}
