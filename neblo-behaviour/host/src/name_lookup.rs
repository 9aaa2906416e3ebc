//! Looks up host names through the system.
//!
//! libp2p's own transport would ask the name servers of the network in which the node started. A laptop may be in another one by now.

mod system;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use hickory_resolver::{TokioResolver, proto::rr::RData};
use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address_policy::{Network, serves_version, translate_for_nat64};
use parking_lot::Mutex;

use self::system::ask_system;
use crate::address::find_dialable_peer;
use crate::network_monitor::is_silenced_now;

/// Time limit for all lookups of one address.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Most lookups for one address, as in libp2p.
const MAX_LOOKUPS: usize = 32;
/// Most addresses to take from one list, and from all lists behind one address, as in libp2p.
const MAX_LISTED: usize = 16;

/// Most dials whose results wait for the swarm. The oldest makes way.
const MAX_RESOLVED: usize = 64;
/// A name that has only IPv4 addresses. An IPv6 address for it comes from DNS64 (RFC 7050).
const NAT64_PROBE: &str = "ipv4only.arpa.";

/// The addresses at which the latest dials of names have connected. The swarm reports only the name.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResolvedNames(Arc<Mutex<VecDeque<(Multiaddr, Multiaddr)>>>);

impl ResolvedNames {
    pub(crate) fn record(&self, named: Multiaddr, resolved: Multiaddr) {
        let mut latest = self.0.lock();
        latest.truncate(MAX_RESOLVED - 1);
        latest.push_front((named, resolved));
    }

    /// Replaces the name in the address of a new connection.
    pub(crate) fn resolve(&self, address: &Multiaddr) -> Multiaddr {
        self.0.lock().iter().find(|(named, _)| named == address).map_or(address, |(_, resolved)| resolved).clone()
    }
}

/// Looks up the names in `addresses`, and returns the addresses that they stand for. A node that must be silent finds none.
///
/// Queries are not tied to the node's interface. When that goes, its connections end and are dialled again, before the snapshot changes.
pub(crate) async fn look_up_names(clock: &Clock, network: &Network, addresses: &[Multiaddr]) -> Vec<Multiaddr> {
    if is_silenced_now(network).await {
        tracing::debug!(target: "neblo", "looks up no name, because the node's VPN or interface is down");
        return Vec::new();
    }
    // Only `/dnsaddr` needs the resolver. Host names work without it.
    let has_lists = addresses.iter().any(|address| matches!(address.iter().next(), Some(Protocol::Dnsaddr(_))));
    let resolver = if has_lists { create_resolver() } else { None };
    join_all(addresses.iter().map(|address| look_up_all(clock, address, resolver.as_ref()))).await.concat()
}

fn create_resolver() -> Option<TokioResolver> {
    let resolver = TokioResolver::builder_tokio().and_then(|builder| builder.build());
    resolver.inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot read the system's name servers")).ok()
}

/// Looks up an address, and the names that it leads to.
async fn look_up_all(clock: &Clock, address: &Multiaddr, resolver: Option<&TokioResolver>) -> Vec<Multiaddr> {
    let until = clock.now() + TOTAL_TIMEOUT;
    let (mut names, mut found) = (vec![address.clone()], Vec::new());
    let mut lookups = FuturesUnordered::new();
    lookups.push(look_up_once(clock, address.clone(), resolver));
    while let Ok(Some(answers)) = clock.timeout_at(until, lookups.next()).await {
        for answer in answers {
            let is_ip = matches!(answer.iter().next(), Some(Protocol::Ip4(_) | Protocol::Ip6(_)));
            let (seen, most) = if is_ip { (&mut found, MAX_LISTED) } else { (&mut names, MAX_LOOKUPS) };
            // Lists may name each other.
            if seen.len() == most || seen.contains(&answer) {
                continue;
            }
            seen.push(answer.clone());
            if !is_ip {
                lookups.push(look_up_once(clock, answer, resolver));
            }
        }
    }
    if !lookups.is_empty() {
        tracing::debug!(target: "neblo", %address, "the lookup of a name has timed out");
    }
    found
}

/// Looks up the name at the start of an address. A `/dnsaddr` names a list of addresses, which may start with names too.
async fn look_up_once(clock: &Clock, address: Multiaddr, resolver: Option<&TokioResolver>) -> Vec<Multiaddr> {
    let (Some(Protocol::Dnsaddr(name)), Some(resolver)) = (address.iter().next(), resolver) else {
        return look_up_host(clock, &address).await;
    };
    let answer = match resolver.txt_lookup(format!("_dnsaddr.{name}")).await {
        Ok(answer) => answer,
        Err(error) => {
            tracing::debug!(target: "neblo", %name, %error, "the lookup of a list of addresses has failed");
            return Vec::new();
        }
    };
    let records = answer.answers().iter().filter_map(|record| match &record.data {
        RData::TXT(text) => Some(text.to_string()),
        _ => None,
    });
    read_list(&address, records)
}

/// Reads the TXT records of a `/dnsaddr` address. Returns the addresses that lead to its peer.
fn read_list(address: &Multiaddr, records: impl Iterator<Item = String>) -> Vec<Multiaddr> {
    let peer: Multiaddr = address.iter().skip(1).take(1).collect();
    let listed = records.filter_map(|record| {
        let listed: Multiaddr = record.strip_prefix("dnsaddr=")?.parse().ok()?;
        // The peer may be a relay. Then the rest of the address names the peer behind it.
        let full: Multiaddr = listed.iter().chain(address.iter().skip(2)).collect();
        (listed.ends_with(&peer) && find_dialable_peer(&full).is_some()).then_some(full)
    });
    listed.take(MAX_LISTED).collect()
}

async fn look_up_host(clock: &Clock, address: &Multiaddr) -> Vec<Multiaddr> {
    let Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) = address.iter().next() else {
        return Vec::new();
    };
    let mut found = ask_system(clock, name.into_owned()).await;
    // Behind NAT64, a system may return only the translated addresses.
    if !serves_version(address, false) || found.iter().any(IpAddr::is_ipv4) {
        for host in found.extract_if(.., |host| !serves_version(address, host.is_ipv6())) {
            tracing::debug!(target: "neblo", %address, %host, "an address of a name has the other IP version");
        }
    }
    found.into_iter().filter_map(|host| address.replace(0, |_| Some(host.into()))).collect()
}

/// Returns the IPv6 address that leads to an IPv4 host, if this network has NAT64.
pub(crate) async fn look_up_nat64(clock: &Clock, network: &Network, host: Ipv4Addr) -> Option<IpAddr> {
    if is_silenced_now(network).await {
        return None;
    }
    ask_system(clock, NAT64_PROBE.to_owned()).await.into_iter().find_map(|discovered| match discovered {
        IpAddr::V6(discovered) => translate_for_nat64(host, discovered).map(IpAddr::from),
        IpAddr::V4(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use hickory_resolver::{
        config::{ConnectionConfig, NameServerConfig, ResolverConfig},
        net::runtime::TokioRuntimeProvider,
        proto::{
            op::Message,
            rr::{Record, rdata::TXT},
        },
    };
    use libp2p::PeerId;
    use neblo_behaviour::internal::address_policy::{Interface, InterfaceAddress};
    use tokio::net::UdpSocket;

    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    /// Starts a name server on this machine, and returns a resolver that asks it. Each name has a list of TXT records.
    async fn serve_names(lists: Vec<(&'static str, Vec<String>)>) -> TokioResolver {
        let server = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut connection = ConnectionConfig::udp();
        connection.port = server.local_addr().unwrap().port();
        tokio::spawn(async move {
            let mut buffer = [0; 1024];
            while let Ok((length, client)) = server.recv_from(&mut buffer).await {
                let mut message = Message::from_vec(&buffer[..length]).unwrap().into_response();
                let name = message.queries[0].name().clone();
                let list = lists.iter().find(|(of, _)| name.to_string() == *of);
                for text in list.into_iter().flat_map(|(_, texts)| texts) {
                    let text = RData::TXT(TXT::try_new(std::iter::once(text.as_bytes())).unwrap());
                    message.add_answer(Record::from_rdata(name.clone(), 60, text));
                }
                server.send_to(&message.to_vec().unwrap(), client).await.unwrap();
            }
        });
        let server = NameServerConfig::new(Ipv4Addr::LOCALHOST.into(), true, vec![connection]);
        let config = ResolverConfig::from_name_servers(vec![server]);
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).build().unwrap()
    }

    #[tokio::test]
    async fn the_system_knows_the_addresses_behind_names() {
        let parse = |address: &str| address.parse::<Multiaddr>().unwrap();
        let addresses = ["/dns4/localhost/tcp/1", "/ip4/203.0.113.7/tcp/2"].map(parse);
        assert_eq!(
            look_up_names(&Clock::system(), &Network::default(), &addresses).await,
            [parse("/ip4/127.0.0.1/tcp/1")]
        );
        // Some machines have no IPv6 address for it.
        let found = look_up_names(&Clock::system(), &Network::default(), &[parse("/dns6/localhost/tcp/3")]).await;
        assert!(found.is_empty() || found == [parse("/ip6/::1/tcp/3")], "{found:?}");
    }

    #[tokio::test]
    async fn no_name_is_looked_up_once_the_bound_interface_is_gone() {
        let mut interface = Interface::default();
        (interface.name, interface.is_up) = ("neblo-gone".to_owned(), true);
        interface.addresses.push(InterfaceAddress::new([10, 8, 0, 2].into(), 24));
        let mut snapshot = Network::default();
        snapshot.bound_interface = Some(interface.name.clone());
        snapshot.interfaces.push(interface);
        assert!(!snapshot.is_silenced());
        let named = "/dns4/localhost/tcp/1".parse().unwrap();
        assert_eq!(look_up_names(&Clock::system(), &snapshot, &[named]).await, []);
    }

    #[tokio::test]
    async fn a_dnsaddr_leads_to_its_peer_on_this_machine() {
        let (peer, other) = (PeerId::random(), PeerId::random());
        let home = vec![
            format!("dnsaddr=/ip4/127.0.0.1/tcp/1/p2p/{peer}"),
            format!("dnsaddr=/ip4/127.0.0.1/tcp/2/p2p/{other}"),
            format!("dnsaddr=/dnsaddr/more.example.org/p2p/{peer}"),
            "another text".to_owned(),
        ];
        let more = vec![
            format!("dnsaddr=/dns4/localhost/tcp/3/p2p/{peer}"),
            format!("dnsaddr=/dnsaddr/home.example.org/p2p/{peer}"),
        ];
        let lists = vec![("_dnsaddr.home.example.org.", home), ("_dnsaddr.more.example.org.", more)];
        let resolver = serve_names(lists).await;
        let address = format!("/dnsaddr/home.example.org/p2p/{peer}").parse().unwrap();
        let found = look_up_all(&Clock::system(), &address, Some(&resolver)).await;
        let expected = [1, 3].map(|port| format!("/ip4/127.0.0.1/tcp/{port}/p2p/{peer}").parse::<Multiaddr>().unwrap());
        assert_eq!(found, expected);
    }

    #[test]
    fn a_long_list_of_a_relay_is_cut() {
        let (relay, peer) = (PeerId::random(), PeerId::random());
        let address = format!("/dnsaddr/example.org/p2p/{relay}/p2p-circuit/p2p/{peer}").parse().unwrap();
        let records = (1..=20).map(|port| format!("dnsaddr=/ip4/10.0.0.1/tcp/{port}/p2p/{relay}"));
        let listed = read_list(&address, records);
        assert_eq!(listed.len(), MAX_LISTED);
        assert_eq!(listed[0].to_string(), format!("/ip4/10.0.0.1/tcp/1/p2p/{relay}/p2p-circuit/p2p/{peer}"));
    }

    fn fuzz(run: Run) {
        let peer: PeerId = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA".parse().unwrap();
        let address = format!("/dnsaddr/example.org/p2p/{peer}").parse().unwrap();
        let ways = ["/ip4/192.0.2.7/udp/4001/quic-v1", "/dns4/home.example.org/tcp/4001", "/dnsaddr/more.example.org"];
        run.fuzz_text("DNS record", &ways.map(|way| format!("dnsaddr={way}/p2p/{peer}")), |record| {
            let listed = read_list(&address, std::iter::once(record.to_owned()));
            assert!(listed.iter().all(|address| find_dialable_peer(address) == Some(peer)));
            !listed.is_empty()
        });
    }

    fuzz_tests!(fuzz);
}
