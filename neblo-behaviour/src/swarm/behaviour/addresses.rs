//! Collects the swarm's facts about addresses for the address policy.

use std::sync::Arc;

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_swarm::FromSwarm;
use neblo_protocol::Blob;
use neblo_protocol::context::Contact;

use crate::swarm::address::{find_relay, ip, is_circuit};
use crate::swarm::address_policy::{
    Audience, Disclosure, Facts, Network, Scope, Source, classify, is_public_endpoint, judge_stranger,
};

/// Most entries in each list. Further ones are ignored.
const MAX_REMEMBERED: usize = 256;

/// Our own addresses as the swarm reports them. Candidates are left out, because any peer could invent them.
#[derive(Default)]
pub(super) struct OwnAddresses {
    facts: Facts,
    dirty: bool,
    /// The address from which the machine last sent to the internet.
    last_source: Option<std::net::IpAddr>,
    /// Whether the members cannot dial its direct addresses, because those are private or may be blocked.
    is_behind_nat: bool,
    last_announced: Option<Vec<Vec<u8>>>,
}

fn remember<T: Clone + PartialEq>(list: &mut Vec<T>, entry: &T) {
    if !list.contains(entry) && list.len() < MAX_REMEMBERED {
        list.push(entry.clone());
    }
}

impl OwnAddresses {
    pub(super) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        let Facts { advertised, withdrawn, listening, reached, .. } = &mut self.facts;
        match event {
            FromSwarm::ExternalAddrConfirmed(event) => {
                remember(advertised, event.addr);
                withdrawn.retain(|address| address != event.addr);
            }
            FromSwarm::ExternalAddrExpired(event) => {
                advertised.retain(|address| address != event.addr);
                if is_public_endpoint(event.addr) && listening.contains(event.addr) {
                    remember(withdrawn, event.addr);
                }
            }
            FromSwarm::NewListenAddr(event) => remember(listening, event.addr),
            FromSwarm::ExpiredListenAddr(event) => {
                listening.retain(|address| address != event.addr);
                reached.retain(|address| address != event.addr);
                withdrawn.retain(|address| address != event.addr);
            }
            _ => return,
        }
        self.dirty = true;
    }

    /// Returns whether the machine sends from another address than when it was last online.
    pub(super) fn set_network(&mut self, network: Arc<Network>) -> bool {
        // Temporary IPv6 addresses change each day, on the same line.
        let source = network.choose_source(false).or_else(|| Some(network.find_stable(network.choose_source(true)?)));
        let has_moved =
            source.is_some_and(|source| self.last_source.replace(source).is_some_and(|last| last != source));
        if network.needs_reset_after(&self.facts.network) {
            self.facts.neighbours.clear();
        }
        self.facts.network = network;
        self.dirty = true;
        has_moved
    }

    pub(super) fn set_disclosure(&mut self, disclosure: Option<Disclosure>) {
        self.facts.disclosure = disclosure;
        self.dirty = true;
    }

    /// Records the other end of a new connection.
    pub(super) fn record_peer(&mut self, address: &Multiaddr) {
        let is_private = classify(address) == Some(Scope::Private) && !is_circuit(address);
        if let Some(host) = ip(address).filter(|host| is_private && !self.facts.neighbours.contains(host)) {
            remember(&mut self.facts.neighbours, &host);
            self.dirty = true;
        }
    }

    /// Records a connection that has come in.
    pub(super) fn record_caller(&mut self, own: &Multiaddr, from: &Multiaddr, was_dialled: bool) {
        self.facts.record_caller(own, from, was_dialled);
    }

    pub(super) fn facts(&self) -> &Facts {
        &self.facts
    }

    /// Lists the addresses that the policy would tell members.
    pub(super) fn list_stated(&self) -> Vec<Multiaddr> {
        self.facts.tell(Audience::Members)
    }

    pub(super) fn is_listening(&self) -> bool {
        !self.facts.listening.is_empty()
    }

    pub(super) fn set_behind_nat(&mut self, is_behind_nat: bool) {
        self.dirty |= std::mem::replace(&mut self.is_behind_nat, is_behind_nat) != is_behind_nat;
    }

    /// The addresses to announce to members, if they have changed.
    pub(super) fn take_change(&mut self) -> Option<Vec<Vec<u8>>> {
        if !std::mem::take(&mut self.dirty) {
            return None;
        }
        let mut stated = self.list_stated();
        stated.retain(|address| !self.is_behind_nat || is_circuit(address));
        let bytes: Vec<_> = stated.iter().map(Multiaddr::to_vec).collect();
        if self.last_announced.as_ref() == Some(&bytes) {
            return None;
        }
        self.last_announced = Some(bytes.clone());
        Some(bytes)
    }

    /// The circuit relays in the confirmed addresses.
    pub(super) fn circuit_relays(&self) -> Vec<PeerId> {
        let mut relays: Vec<_> = self.facts.advertised.iter().filter_map(find_relay).collect();
        relays.sort_unstable();
        relays.dedup();
        relays
    }

    /// Addresses at which a peer that reached us through a relay may dial us.
    pub(super) fn direct(&self) -> Vec<Vec<u8>> {
        self.facts.tell(Audience::Circuit).iter().map(Multiaddr::to_vec).collect()
    }

    /// Records the private addresses that the program gave us itself. This node may always dial their hosts.
    pub(super) fn remember_given(&mut self, known: &[Contact<PeerId>]) {
        let given = known.iter().flat_map(|contact| contact.addresses());
        let given = given.filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
        for host in given.filter(|address| judge_stranger(address).is_err()).filter_map(|address| ip(&address)) {
            remember(&mut self.facts.given, &host.to_canonical());
        }
    }

    /// Whether this node may dial an address that a member states.
    pub(super) fn may_dial(&self, address: &Multiaddr) -> bool {
        self.facts.judge(address, Source::Member).is_ok()
    }

    pub(super) fn shares_ip_version(&self, others: &[Multiaddr]) -> bool {
        self.facts.shares_ip_version(others)
    }

    /// Names this node's homes for a peer that has reached it through a relay.
    pub(super) fn list_homes(&self) -> Vec<Blob<8>> {
        self.facts.list_homes().into_iter().filter_map(Blob::new).collect()
    }

    /// Whether this node may dial an address that a peer with these homes has sent through a relay.
    pub(super) fn is_within_reach(&self, address: &Multiaddr, homes: &[Blob<8>]) -> bool {
        let is_housemate = self.list_homes().iter().any(|own| homes.contains(own));
        let source = if is_housemate { Source::Housemate } else { Source::Circuit };
        self.facts.judge(address, source).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use libp2p_core::transport::ListenerId;
    use libp2p_swarm::behaviour::{ExternalAddrConfirmed, ExternalAddrExpired, NewListenAddr};

    use super::*;

    fn parse(text: &str) -> Multiaddr {
        text.parse().unwrap()
    }

    fn listens(own: &mut OwnAddresses, address: &str) {
        let (listener_id, addr) = (ListenerId::next(), &parse(address));
        own.on_swarm_event(&FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
    }

    fn confirms(own: &mut OwnAddresses, address: &str) {
        own.on_swarm_event(&FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr: &parse(address) }));
    }

    fn expires(own: &mut OwnAddresses, address: &str) {
        own.on_swarm_event(&FromSwarm::ExternalAddrExpired(ExternalAddrExpired { addr: &parse(address) }));
    }

    fn announced(own: &mut OwnAddresses) -> Option<Vec<String>> {
        let text = |bytes: Vec<u8>| Multiaddr::try_from(bytes).unwrap().to_string();
        own.take_change().map(|all| all.into_iter().map(text).collect())
    }

    #[test]
    fn public_addresses_are_announced_alone_and_loopback_only_without_others() {
        let mut own = OwnAddresses::default();
        listens(&mut own, "/ip4/127.0.0.1/tcp/1");
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/127.0.0.1/tcp/1"]);
        assert_eq!(announced(&mut own), None);
        listens(&mut own, "/ip4/10.0.0.1/tcp/1");
        listens(&mut own, "/ip6/fe80::1/tcp/1");
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/10.0.0.1/tcp/1"]);
        let peer = libp2p_identity::PeerId::random();
        let external = format!("/ip4/1.2.3.4/tcp/1/p2p/{peer}");
        confirms(&mut own, &external);
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/1.2.3.4/tcp/1"]);
        expires(&mut own, &external);
        assert_eq!(announced(&mut own).unwrap(), ["/ip4/10.0.0.1/tcp/1"]);
    }

    #[test]
    fn a_host_behind_a_firewall_announces_only_relays() {
        let mut own = OwnAddresses::default();
        let public = "/ip4/1.2.3.4/tcp/1";
        listens(&mut own, public);
        listens(&mut own, "/ip4/172.17.0.1/tcp/1");
        confirms(&mut own, public);
        assert_eq!(announced(&mut own).unwrap(), [public]);
        expires(&mut own, public);
        assert!(announced(&mut own).unwrap().is_empty());
        let circuit = format!("/ip4/5.6.7.8/tcp/1/p2p/{}/p2p-circuit", PeerId::random());
        confirms(&mut own, &circuit);
        assert_eq!(announced(&mut own).unwrap(), *std::slice::from_ref(&circuit));
        assert!(circuit.contains(&own.circuit_relays()[0].to_string()) && own.circuit_relays().len() == 1);
        expires(&mut own, &circuit);
        assert!(own.circuit_relays().is_empty());
        assert!(announced(&mut own).unwrap().is_empty());
        // The firewall lets others in again.
        confirms(&mut own, public);
        assert_eq!(announced(&mut own).unwrap(), [public]);
    }

    #[test]
    fn nodes_without_a_common_ip_version_wait_for_no_direct_connection() {
        let mut own = OwnAddresses::default();
        let (v4, v6) = (parse("/ip4/1.2.3.4/tcp/1"), parse("/ip6/2600::1/tcp/1"));
        assert!(own.shares_ip_version(std::slice::from_ref(&v6)));
        listens(&mut own, "/ip4/5.6.7.8/tcp/1");
        assert!(own.shares_ip_version(&[]) && own.shares_ip_version(&[v6.clone(), v4]));
        assert!(!own.shares_ip_version(&[v6]));
    }

    #[test]
    fn a_node_dials_private_addresses_only_where_a_peer_has_been() {
        let dials = |own: &[&str], peer: &str| {
            let mut all = OwnAddresses::default();
            own.iter().for_each(|address| listens(&mut all, address));
            all.record_peer(&parse(peer));
            let stated =
                ["/ip4/192.168.1.1/tcp/80", "/ip4/10.0.0.1/tcp/80", "/ip6/fc00::1/tcp/80", "/ip4/127.0.0.1/tcp/80"];
            stated.map(|address| all.may_dial(&parse(address)))
        };
        let loopback = "/ip4/127.0.0.1/tcp/1";
        let (at_home, far) = ([loopback, "/ip4/192.168.1.7/tcp/1"], "/ip4/5.6.7.8/tcp/1");
        assert_eq!(dials(&[loopback, "/ip4/1.2.3.4/tcp/1"], far), [false; 4]);
        assert_eq!(dials(&at_home, far), [false; 4]);
        assert_eq!(dials(&at_home, "/ip4/192.168.1.8/tcp/1"), [true, false, false, false]);
        assert_eq!(dials(&at_home, "/ip4/10.7.0.2/tcp/1"), [false, true, false, false]);
        assert_eq!(dials(&[loopback], loopback), [false, false, false, true]);
        let mut home = OwnAddresses::default();
        listens(&mut home, "/ip4/192.168.1.7/tcp/1");
        assert!(!home.may_dial(&parse("/ip6/::ffff:127.0.0.1/tcp/80")));
        // No node announces a link-local address.
        assert!(!home.may_dial(&parse("/ip4/169.254.1.1/tcp/80")) && !home.may_dial(&parse("/ip6/fe80::1/tcp/80")));
        let hidden = parse("/ip4/1.2.3.4/ip4/192.168.1.1/tcp/80");
        assert!(!home.may_dial(&hidden) && !home.is_within_reach(&hidden, &[]));
        let mut public = OwnAddresses::default();
        listens(&mut public, "/ip4/1.2.3.4/tcp/1");
        let relay = PeerId::random();
        assert!(!public.may_dial(&parse(&format!("/ip4/10.0.0.1/tcp/1/p2p/{relay}/p2p-circuit"))));
        let mut give = |address: &str| public.remember_given(&[Contact::new(relay, vec![parse(address).to_vec()])]);
        (0..MAX_REMEMBERED).for_each(|host| give(&format!("/ip4/5.6.7.{host}/tcp/1")));
        give("/ip4/127.0.0.1/tcp/5");
        assert!(public.may_dial(&parse("/ip4/127.0.0.1/tcp/6")) && !public.may_dial(&parse("/ip4/10.0.0.1/tcp/1")));
        assert!(public.may_dial(&parse("/ip4/5.6.7.8/tcp/1")) && public.may_dial(&parse("/dns/example.org/tcp/1")));
    }

    #[test]
    fn a_home_node_announces_relays_and_names_its_own_addresses_to_relayed_peers() {
        let mut own = OwnAddresses::default();
        listens(&mut own, "/ip4/192.168.1.7/tcp/1");
        let relay = PeerId::random();
        let circuit = format!("/ip4/1.2.3.4/tcp/1/p2p/{relay}/p2p-circuit");
        confirms(&mut own, &format!("{circuit}/p2p/{}", libp2p_identity::PeerId::random()));
        assert_eq!(announced(&mut own).unwrap(), *std::slice::from_ref(&circuit));
        assert_eq!(own.direct(), [parse("/ip4/192.168.1.7/tcp/1").to_vec()]);
        (1..10).for_each(|day| listens(&mut own, &format!("/ip6/2600::{day}/tcp/1")));
        assert_eq!(own.direct()[0], parse("/ip4/192.168.1.7/tcp/1").to_vec());
        (1..10).for_each(|container| listens(&mut own, &format!("/ip4/172.17.{container}.1/tcp/1")));
        assert_eq!(own.direct()[1], parse("/ip6/2600::1/tcp/1").to_vec());
        let reaches = |address: &str| own.is_within_reach(&parse(address), &own.list_homes());
        assert!(reaches("/ip4/5.6.7.8/tcp/1") && reaches("/ip4/192.168.1.9/udp/1/quic-v1"));
        assert!(!reaches("/ip4/192.168.2.9/tcp/1") && !reaches("/ip4/127.0.0.1/tcp/1") && !reaches(&circuit));
    }
}
