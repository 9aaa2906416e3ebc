//! Lets a router open ports on request, with the daemon that many real ones run.

use std::fmt;

use rustix::process::Signal;

use crate::daemon::Daemon;
use crate::lab::Host;

pub(crate) const ALLOW: &str = "allow 1024-65535 0.0.0.0/0 1024-65535";
pub(crate) const DENY: &str = "deny 0-65535 0.0.0.0/0 0-65535";

/// `miniupnpd` turns on PCP and NAT-PMP together. This drops requests whose first byte is the version of PCP.
const NO_PCP: &str = "
table inet old { chain input { type filter hook input priority -1; udp dport 5351 @th,64,8 2 drop; }
}
";

const FORGET_MAPPINGS: &str = "
flush chain inet asked asked_forward
flush chain inet asked asked_pre
flush chain inet asked asked_post
";

/// A way to ask a router for a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Upnp,
    Pcp,
    NatPmp,
}

impl Protocol {
    pub(crate) const ALL: [Self; 3] = [Self::Upnp, Self::Pcp, Self::NatPmp];
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Upnp => "UPnP",
            Self::Pcp => "PCP",
            Self::NatPmp => "NAT-PMP",
        })
    }
}

/// A running `miniupnpd`.
pub(crate) struct Miniupnpd {
    pub(crate) protocol: Protocol,
    /// The port for requests. That of UPnP is another one after each start.
    pub(crate) port: u16,
    daemon: Daemon,
}

impl Miniupnpd {
    /// Makes a host's router answer this protocol. It begins without mappings.
    pub(crate) fn start(host: &Host, protocol: Protocol, permission: &str) -> Self {
        let router = host.router();
        router.filter(FORGET_MAPPINGS.to_owned()).expect("the chains are empty");
        if protocol == Protocol::NatPmp {
            router.filter(NO_PCP.to_owned()).expect("the table loads");
        }
        router.set_links(&["route replace 239.0.0.0/8 dev lan"]).expect("the router hears searches");
        let is_upnp = protocol == Protocol::Upnp;
        let settings = [
            "ext_ifname=wan",
            "listening_ip=lan",
            "http_port=0",
            if is_upnp { "enable_upnp=yes" } else { "enable_upnp=no" },
            if is_upnp { "enable_natpmp=no" } else { "enable_natpmp=yes" },
            "secure_mode=yes",
            "upnp_table_name=asked",
            "upnp_nat_table_name=asked",
            "upnp_forward_chain=asked_forward",
            "upnp_nat_chain=asked_pre",
            "upnp_nat_postrouting_chain=asked_post",
            "uuid=00000000-0000-0000-0000-000000000000",
            permission,
        ];
        let daemon = Daemon::start(router, "miniupnpd", &["-d", "-f", "conf", "-P", "pid"], &settings);
        let port = daemon.wait_for_words(if is_upnp { "HTTP listening on port " } else { "traffic on port " });
        Self { protocol, port: port.parse().expect("a port"), daemon }
    }

    /// Tells the daemon that the router has another public address, as a router's scripts do.
    pub(crate) fn report_new_address(&self) {
        self.daemon.send_signal(Signal::USR1);
    }
}

/// Counts the IPv4 ports that a host's router has opened for it on request.
pub(crate) fn count_mappings(host: &Host) -> usize {
    let table = host.router().list_table("asked").expect("each router has the table");
    table.matches(&format!("dnat ip to {}:", host.address)).count()
}

/// Counts them several times, and returns the most. The daemon renews a mapping by deleting it and adding it again.
pub(crate) fn count_lasting_mappings(host: &Host) -> usize {
    (0..20).map(|_| count_mappings(host)).max().unwrap_or_default()
}
