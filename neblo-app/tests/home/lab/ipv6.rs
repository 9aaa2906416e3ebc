//! IPv6 at home: prefixes, privacy addresses and NAT64.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{Families, Host, INTERNET_V4, INTERNET_V6, Lab};
use crate::daemon::Daemon;
use crate::space::Space;

/// The well-known prefix of RFC 6052.
const NAT64_PREFIX: Ipv6Addr = Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0);

/// With these flags, the kernel treats an address like one from a router's advertisement.
const ADVERTISED: &str = "nodad mngtmpaddr valid_lft 86400";

const DROP_IPV6: &str = "
table ip6 broken { chain forward { type filter hook forward priority -1; policy drop; }
}
";

/// Returns the address at which a host behind NAT64 reaches an IPv4 address.
pub(crate) fn translate_to_ipv6(address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits(NAT64_PREFIX.to_bits() | u128::from(address.to_bits()))
}

pub(super) fn make_outside_address(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0x2001, 0xdb8, number.into(), 0, 0, 0, 0, 2)
}

/// Returns another address of the same /64.
fn replace_suffix(address: Ipv6Addr, suffix: u64) -> Ipv6Addr {
    let prefix = address.to_bits() & !u128::from(u64::MAX);
    Ipv6Addr::from_bits(prefix | u128::from(suffix))
}

/// Gives IPv6 to a router or a public host.
pub(super) fn connect(space: &Space, address: Ipv6Addr) -> Result<(), String> {
    space.set_links(&[&format!("addr add {address}/64 dev wan nodad"), "route replace default via fe80::1 dev wan"])
}

impl Lab {
    /// Gives a host's home an IPv6 network. Returns the host's address there.
    pub(crate) fn add_ipv6(&mut self, host: &mut Host) -> Ipv6Addr {
        let number = self.take_number();
        let outside = make_outside_address(number);
        let prefix = Ipv6Addr::new(0x2001, 0xdb8, number.into(), 1, 0, 0, 0, 0);
        self.internet.set_links(&[format!("route add {prefix}/64 via {outside}")]).expect("the prefix is routed");

        let router = host.router();
        connect(router, outside).expect("the router has IPv6");
        router.set_option("ipv6/conf/all/forwarding", "1").expect("it forwards IPv6");
        let inside = format!("addr add {}/64 dev lan nodad", replace_suffix(prefix, 1));
        router.set_links(&[&inside, "addr replace fe80::1/64 dev lan nodad"]).expect("the home has IPv6");

        let own = replace_suffix(prefix, 7);
        host.ipv6 = Some(own);
        host.add_stable_address();
        // As with real routers, the hosts know only its link-local address.
        host.set_links(&["route replace default via fe80::1 dev eth0".to_owned()]);
        if host.families == Families::V4 {
            host.families = Families::Both;
        }
        host.wait_online();
        own
    }

    /// Gives a host's home another prefix. The host keeps its old addresses as deprecated ones, but nothing reaches them.
    pub(crate) fn change_prefix(&mut self, host: &mut Host) {
        let old = host.ipv6.expect("a host with IPv6");
        let lose = format!("route replace blackhole {}/64", replace_suffix(old, 0));
        self.internet.set_links(&[lose]).expect("the old prefix leads nowhere");
        host.set_links(&[format!("addr change {old}/64 dev eth0 {ADVERTISED} preferred_lft 0")]);
        self.add_ipv6(host);
    }
}

impl Host {
    /// The global address of its router in the home network.
    pub(crate) fn ipv6_gateway(&self) -> Ipv6Addr {
        replace_suffix(self.ipv6.expect("a host with IPv6"), 1)
    }

    fn add_stable_address(&self) {
        let own = self.ipv6.expect("a host with IPv6");
        self.set_links(&[format!("addr add {own}/64 dev eth0 {ADVERTISED} preferred_lft 14400")]);
    }

    /// Makes the host prefer temporary addresses, as desktops do (RFC 8981).
    pub(crate) fn use_privacy_addresses(&self) {
        self.space.set_option("ipv6/conf/eth0/accept_dad", "0").expect("new addresses work at once");
        self.space.set_option("ipv6/conf/eth0/use_tempaddr", "2").expect("the kernel has privacy addresses");
        self.renew_ipv6_addresses(0);
    }

    /// Takes a new temporary address, as at a boot. The host also gets this many deprecated ones from earlier days.
    pub(crate) fn renew_ipv6_addresses(&self, deprecated: u64) {
        let own = self.ipv6.expect("a host with IPv6");
        self.set_links(&["addr flush dev eth0 to 2000::/3".to_owned()]);
        for day in 0..deprecated {
            let old = replace_suffix(own, 0x5d1c_93e0_47ab_0000 + day);
            self.set_links(&[format!("addr add {old}/64 dev eth0 nodad valid_lft 86400 preferred_lft 0")]);
        }
        self.add_stable_address();
    }

    /// Makes the router lose all IPv6 packets. The host keeps its address and its route.
    pub(crate) fn break_ipv6(&mut self) {
        self.router().filter(DROP_IPV6.to_owned()).expect("the table loads");
        self.families = Families::V4;
    }

    /// Takes IPv4 from a host with IPv6. Its router translates for as long as the daemon runs.
    pub(crate) fn start_nat64(&mut self) -> Daemon {
        let own = self.ipv6.expect("a host with IPv6");
        self.set_links(&[format!("addr del {}/24 dev eth0", self.address)]);
        self.address = own.into();
        self.families = Families::V6;

        let router = self.router();
        let route = format!("route add {NAT64_PREFIX}/96 dev nat64");
        let links = ["tuntap add nat64 mode tun", "link set nat64 up", "route add 10.46.0.0/24 dev nat64", &route];
        router.set_links(&links).expect("the router has a device for NAT64");
        router.filter("add rule ip filter forward iifname nat64 accept\n".to_owned()).expect("the rule loads");
        let settings = [
            "tun-device nat64",
            "ipv4-addr 10.46.0.1",
            &format!("ipv6-addr {}", replace_suffix(own, 0x64)),
            &format!("prefix {NAT64_PREFIX}/96"),
            "dynamic-pool 10.46.0.0/24",
        ];
        let daemon = Daemon::start(router, "tayga", &["-d", "-c", "conf"], &settings);
        self.wait_for_refusal(translate_to_ipv6(INTERNET_V4).into());
        daemon
    }

    /// Returns the address of the lab's name server for this host.
    pub(crate) fn choose_name_server(&self) -> IpAddr {
        if self.families == Families::V6 { INTERNET_V6.into() } else { INTERNET_V4.into() }
    }
}
