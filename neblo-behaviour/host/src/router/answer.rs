//! Reads the router's answers.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::internal::address_policy::is_public_endpoint;

use super::Report;
use crate::reachability::{Lease, Refusal, RouterAnswer};

impl RouterAnswer {
    pub(super) fn list_leases(&self) -> &[Lease] {
        match self {
            Self::Given(_, leases, _) => leases,
            _ => &[],
        }
    }

    /// Says how much an answer tells. A router without a public address may say only "no resources" in one of its protocols.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Given(_, leases, _) if !leases.is_empty() => 3,
            Self::Given(_, _, Some(Refusal::NoAddress)) => 2,
            Self::Given(..) => 1,
            _ => 0,
        }
    }

    /// Returns the answer as a program should see it. Ports at a private address help nobody.
    pub(crate) fn describe(&self) -> Self {
        match self {
            Self::Given(protocol, leases, _)
                if leases.iter().any(|lease| !is_public_endpoint(&lease.outside.ip().into())) =>
            {
                Self::Private(protocol)
            }
            Self::Given(protocol, leases, Some(Refusal::NoAddress)) if leases.is_empty() => Self::NoAddress(protocol),
            answer => answer.clone(),
        }
    }
}

impl Report {
    /// Lists the public addresses that lead to this node.
    pub(crate) fn list_forwarded(&self) -> BTreeSet<Multiaddr> {
        let leases = self.v4.list_leases().iter().chain(self.v6.list_leases());
        let write = |Lease { port, outside, .. }: &Lease| match Multiaddr::from(outside.ip()) {
            host if port.is_tcp => host.with(Protocol::Tcp(outside.port())),
            host => host.with(Protocol::Udp(outside.port())).with(Protocol::QuicV1),
        };
        leases.filter(|lease| is_public_endpoint(&lease.outside.ip().into())).map(write).collect()
    }

    /// Whether the router has no public IPv4 address itself.
    pub(crate) fn lacks_public_address(&self) -> bool {
        matches!(self.v4.describe(), RouterAnswer::Private(_) | RouterAnswer::NoAddress(_))
    }

    /// A router without a public address.
    #[cfg(test)]
    pub(crate) fn private() -> Self {
        tests::grant(&[(true, "100.64.0.7:1")])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reachability::Port;

    pub(super) fn grant(ports: &[(bool, &str)]) -> Report {
        let lease = |(is_tcp, outside): &(bool, &str)| {
            let port = Port { inside: "192.168.1.7:1".parse().unwrap(), is_tcp: *is_tcp };
            Lease { port, outside: outside.parse().unwrap(), lasts: None }
        };
        Report { v4: RouterAnswer::Given("UPnP", ports.iter().map(lease).collect(), None), ..Report::default() }
    }

    #[test]
    fn only_public_addresses_count_as_forwarded() {
        let public = grant(&[(true, "203.0.113.7:1"), (false, "203.0.113.7:9")]);
        let forwarded = public.list_forwarded().into_iter().map(|address| address.to_string());
        assert!(forwarded.eq(["/ip4/203.0.113.7/tcp/1", "/ip4/203.0.113.7/udp/9/quic-v1"]));
        assert!(!public.lacks_public_address());
        assert!(Report::private().lacks_public_address() && Report::private().list_forwarded().is_empty());
    }
}
