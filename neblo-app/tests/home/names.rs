//! The name servers of the lab. They know one DynDNS name, and ask no other server.

use std::net::{IpAddr, Ipv4Addr};

use crate::daemon::Daemon;
use crate::lab::{INTERNET_V4, INTERNET_V6, Lab, translate_to_ipv6};

/// The address of `ipv4only.arpa`, from which programs learn the prefix of NAT64 (RFC 7050).
const WELL_KNOWN: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 0, 170));

/// Two running `dnsmasq`. Hosts without IPv4 ask the second one, which does DNS64.
pub(crate) struct NameServers {
    _daemons: [Daemon; 2],
}

impl NameServers {
    /// Answers questions for this name with these addresses. Without any, the name does not exist.
    pub(crate) fn start(lab: &Lab, name: &str, addresses: &[IpAddr]) -> Self {
        let names = [(name, addresses), ("ipv4only.arpa", &[WELL_KNOWN])];
        let plain = names.map(|(name, addresses)| write_records(name, addresses));
        let translated = names.map(|(name, addresses)| write_records(name, &apply_dns64(addresses)));
        let over_ipv4 = start_dnsmasq(lab, INTERNET_V4.into(), &plain.concat());
        let over_ipv6 = start_dnsmasq(lab, INTERNET_V6.into(), &translated.concat());
        Self { _daemons: [over_ipv4, over_ipv6] }
    }
}

/// Adds translated addresses to a name that has none of IPv6 (RFC 6147).
fn apply_dns64(addresses: &[IpAddr]) -> Vec<IpAddr> {
    let mut all = addresses.to_vec();
    for address in addresses {
        match address {
            IpAddr::V4(address) => all.push(translate_to_ipv6(*address).into()),
            IpAddr::V6(_) => return addresses.to_vec(),
        }
    }
    all
}

fn write_records(name: &str, addresses: &[IpAddr]) -> String {
    addresses.iter().map(|address| format!("host-record={name},{address}\n")).collect()
}

fn start_dnsmasq(lab: &Lab, address: IpAddr, records: &str) -> Daemon {
    let listen = format!("listen-address={address}");
    let settings = ["no-resolv", "no-hosts", "bind-interfaces", "local=/#/", "local-ttl=20", &listen, records];
    let args = ["--no-daemon", "--log-facility=-", "--conf-file=conf"];
    let daemon = Daemon::start(lab.internet(), "dnsmasq", &args, &settings);
    daemon.wait_for_words("started");
    daemon
}
