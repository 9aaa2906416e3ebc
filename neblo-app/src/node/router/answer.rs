//! Reads the router's answers for the node and its user.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::swarm::address::is_public_ip;

use super::{Lease, Report};

/// The router's answer for one IP version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Answer {
    /// This machine is behind no router.
    #[default]
    NotAsked,
    Awaited,
    Silent,
    /// Its answer in one protocol. It may grant one port and refuse the other.
    Given {
        protocol: &'static str,
        leases: Vec<Lease>,
        refusal: Option<String>,
    },
}

impl Answer {
    pub(super) fn list_leases(&self) -> &[Lease] {
        match self {
            Self::Given { leases, .. } => leases,
            _ => &[],
        }
    }

    fn is_private(&self) -> bool {
        self.list_leases().iter().any(|lease| !is_public_ip(lease.outside.ip()))
    }

    fn describe(&self, version: &str) -> Option<String> {
        let Self::Given { protocol, leases, refusal } = self else { return None };
        if self.is_private() {
            return Some(format!("has no public address itself ({protocol})"));
        }
        let ports = leases.iter().map(describe_lease).collect::<Vec<_>>().join(" and ");
        let until = if leases.iter().any(|lease| lease.lasts.is_none()) { ", until the node stops" } else { "" };
        Some(match refusal {
            None => format!("forwards {ports}{version} ({protocol}{until})"),
            Some(why) if leases.is_empty() => format!("refuses to forward ports{version} ({protocol}: {why})"),
            Some(why) => format!("forwards only {ports}{version} ({protocol}: {why})"),
        })
    }
}

fn describe_lease(Lease { port, outside, .. }: &Lease) -> String {
    let (name, inside) = (if port.is_tcp { "TCP" } else { "UDP" }, port.inside.port());
    match outside.port() {
        same if same == inside => format!("{name} {inside}"),
        other => format!("{name} {other} to {inside}"),
    }
}

impl Report {
    /// Lists the public addresses that lead to this node.
    pub(in crate::node) fn list_forwarded(&self) -> BTreeSet<Multiaddr> {
        let leases = self.v4.list_leases().iter().chain(self.v6.list_leases());
        let write = |Lease { port, outside, .. }: &Lease| match Multiaddr::from(outside.ip()) {
            host if port.is_tcp => host.with(Protocol::Tcp(outside.port())),
            host => host.with(Protocol::Udp(outside.port())).with(Protocol::QuicV1),
        };
        leases.filter(|lease| is_public_ip(lease.outside.ip())).map(write).collect()
    }

    /// Whether the router has no public IPv4 address itself.
    pub(in crate::node) fn is_private(&self) -> bool {
        self.v4.is_private()
    }

    /// Whether the router understands the request, and refuses it.
    pub(in crate::node) fn is_refusing(&self) -> bool {
        matches!(self.v4, Answer::Given { refusal: Some(_), .. })
    }

    /// Whether the first answer may still come.
    pub(in crate::node) fn is_awaited(&self) -> bool {
        self.v4 == Answer::Awaited
    }

    /// Says what the router does, in words that follow "the router".
    pub(in crate::node) fn describe(&self) -> Option<String> {
        let v4 = match &self.v4 {
            Answer::Awaited => Some("has not answered yet".to_owned()),
            Answer::Silent => Some("does not answer UPnP, NAT-PMP or PCP".to_owned()),
            answer => answer.describe(""),
        };
        let both: Vec<_> = v4.into_iter().chain(self.v6.describe(" over IPv6")).collect();
        (!both.is_empty()).then(|| both.join("; "))
    }

    /// A router without a public address.
    #[cfg(test)]
    pub(in crate::node) fn private() -> Self {
        tests::answer(vec![tests::lease(true, "100.64.0.7:1", true)], None)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::Port;
    use super::*;

    pub(super) fn lease(is_tcp: bool, outside: &str, is_timed: bool) -> Lease {
        let port = Port { inside: "192.168.1.7:1".parse().unwrap(), is_tcp };
        Lease { port, outside: outside.parse().unwrap(), lasts: is_timed.then_some(Duration::from_secs(60)) }
    }

    pub(super) fn answer(leases: Vec<Lease>, refusal: Option<&str>) -> Report {
        let v4 = Answer::Given { protocol: "UPnP", leases, refusal: refusal.map(str::to_owned) };
        Report { v4, ..Report::default() }
    }

    #[test]
    fn each_answer_is_named() {
        let (tcp, udp) = (lease(true, "203.0.113.7:1", true), lease(false, "203.0.113.7:9", false));
        for (report, says, forwarded) in [
            (answer(vec![tcp, udp], None), "forwards TCP 1 and UDP 9 to 1 (UPnP, until the node stops)", 2),
            (answer(vec![tcp], Some("no")), "forwards only TCP 1 (UPnP: no)", 1),
            (answer(vec![], Some("no")), "refuses to forward ports (UPnP: no)", 0),
            (Report::private(), "has no public address itself (UPnP)", 0),
        ] {
            assert_eq!((report.describe().as_deref(), report.list_forwarded().len()), (Some(says), forwarded));
        }
        assert_eq!(Report::default().describe(), None);
    }
}
