//! Decides which circuit relays a node needs, and at which address others find them.

use std::net::IpAddr;

use libp2p_core::{Multiaddr, multiaddr::Protocol};

use super::facts::Facts;
use super::scope::{Scope, classify, is_named, is_on_internet, serves_version};
use crate::swarm::address::{ip, is_circuit, is_tcp};

/// Reservations of a node that others cannot dial, as in go-libp2p.
const RELAYS: usize = 2;
/// Most addresses to take from one relay.
const MAX_STATED: usize = 8;
/// Longest address of a relay. With the relay's peer id it must fit the 64 bytes that a member may state about itself.
const MAX_ADDRESS_LEN: usize = 21;
/// Replaces a name that is too long, if its IP address is unknown. Members then find the relay by its peer id.
const PLACEHOLDER_NAME: &str = "relay.invalid";

/// The relays that a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayNeed {
    /// Their number.
    pub relays: usize,
    /// Their IP versions.
    pub over: RelayVersions,
}

impl RelayNeed {
    /// Asks for so many relays.
    pub fn new(relays: usize, over: RelayVersions) -> Self {
        Self { relays, over }
    }
}

/// The IP versions over which others dial the relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RelayVersions {
    /// IPv4 alone.
    V4,
    /// IPv6 alone.
    V6,
    /// IPv4 if possible. Most hosts have it.
    Any,
    /// One relay over each version, if possible.
    Each,
}

impl RelayVersions {
    /// Whether a relay with this address is of use.
    pub fn allows(self, address: &Multiaddr) -> bool {
        match self {
            Self::V4 => serves_version(address, false),
            Self::V6 => serves_version(address, true),
            Self::Any | Self::Each => true,
        }
    }
}

impl Facts {
    /// Whether this node has an address at which others would use it as a relay.
    pub fn can_relay(&self) -> bool {
        self.list_external().iter().any(|own| is_relay_address(&own.address))
    }

    /// Returns the relays that this node needs: two if nobody can dial it, and one if only hosts with IPv4 can, or only those
    /// with IPv6.
    ///
    /// A node behind a router needs one even if the router forwards a port. Routers forget ports, and many let nobody at home
    /// dial them.
    pub fn find_relay_need(&self) -> RelayNeed {
        let external = self.list_external().into_iter().map(|own| own.address);
        let external: Vec<_> = external.filter(is_relay_address).collect();
        let serves = |is_v6: bool| external.iter().any(|own| serves_version(own, is_v6));
        let is_forwarded = !external.iter().filter_map(ip).any(|own| own.is_ipv4() && self.listens_at(own));
        let mut listening = self.listening.iter().filter_map(ip);
        let has_v4 = listening.any(|own| own.is_ipv4() && self.judge_own(own).is_preferred());
        match (serves(false), serves(true)) {
            (true, true) => RelayNeed::new(usize::from(is_forwarded), RelayVersions::Any),
            (true, false) if is_forwarded => RelayNeed::new(RELAYS, RelayVersions::Each),
            (true, false) => RelayNeed::new(1, RelayVersions::V6),
            (false, true) => RelayNeed::new(1, RelayVersions::V4),
            (false, false) if has_v4 => RelayNeed::new(RELAYS, RelayVersions::Any),
            // Without IPv4, hosts like this one need a relay over IPv6.
            (false, false) => RelayNeed::new(RELAYS, RelayVersions::Each),
        }
    }
}

fn is_relay_address(address: &Multiaddr) -> bool {
    // Hosts of IPFS also listen on transports that a node lacks.
    let parts: Vec<_> = address.iter().take_while(|part| !matches!(part, Protocol::P2p(_))).collect();
    let is_supported =
        matches!(parts[..], [_, Protocol::Tcp(_)] | [_, Protocol::Udp(_), Protocol::QuicV1] | [Protocol::Dnsaddr(_)]);
    is_supported && classify(address) == Some(Scope::Internet) && !is_circuit(address)
}

/// Lists those of a peer's addresses at which anybody may dial it.
pub fn list_relay_addresses<'a>(stated: impl IntoIterator<Item = &'a Multiaddr>) -> Vec<Multiaddr> {
    stated.into_iter().filter(|address| is_relay_address(address)).take(MAX_STATED).cloned().collect()
}

/// Chooses the address under which a node tells of its relay. `connected_at` is the other end of its connection to the relay.
pub fn choose_relay_address(
    stated: &[Multiaddr],
    connected_at: Option<IpAddr>,
    over: RelayVersions,
    prefers_v6: bool,
) -> Option<Multiaddr> {
    let is_too_long = |address: &Multiaddr| address.len() > MAX_ADDRESS_LEN;
    let usable = stated.iter().filter(|address| over.allows(address) && (is_named(address) || !is_too_long(address)));
    // All hosts can dial TCP, but some networks drop UDP.
    let best = usable.min_by_key(|at| (!is_tcp(at), !serves_version(at, prefers_v6), is_too_long(at)))?;
    if !is_too_long(best) {
        return Some(best.clone());
    }
    let resolved = connected_at.filter(|host| is_on_internet(*host) && serves_version(best, host.is_ipv6()));
    let by_number = best.replace(0, |_| resolved.map(Protocol::from));
    let by_number = by_number.filter(|at| is_relay_address(at) && over.allows(at) && !is_too_long(at));
    by_number.or_else(|| best.replace(0, |_| Some(Protocol::Dns(PLACEHOLDER_NAME.into()))))
}
