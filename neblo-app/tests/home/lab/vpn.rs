//! VPNs. A tunnel is a cable of its own, so each packet that passes the home's router has gone beside it.

use std::net::{IpAddr, Ipv4Addr};

use super::{Cable, Families, Home, Host, Lab};
use crate::router::Kind;

/// The rules of wg-quick. They have no effect while their table is empty.
const RULES: [&str; 2] = ["rule add not fwmark 51820 table 51820", "rule add table main suppress_prefixlength 0"];

/// The kernel sends only ICMP and IGMP by itself, so TCP and UDP come from programs. Multicast from outside is that of other routers.
const COUNTERS: &str = r#"
table inet watched {
  chain pre { type filter hook prerouting priority -500;
    meta l4proto != { tcp, udp } accept
    iifname "wan" meta pkttype host counter comment "from outside"
    iifname "lan" fib saddr type != local counter comment "from inside"
  }
  chain forward { type filter hook forward priority -500;
    meta l4proto { tcp, udp } oifname "wan" counter comment "to outside"
  }
}
"#;

/// How a VPN takes over a host's traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Routes {
    /// Rules lead to a table of its own, as with wg-quick.
    Rules,
    /// Two routes cover one half of all addresses each, as with OpenVPN.
    Halves,
    /// The same, but multicast stays at home, as it can on macOS.
    MulticastAtHome,
    /// The same as `Rules`, but the home's IPv6 stays usable. All other kinds block it.
    Ipv6LeftOpen,
}

/// A provider that carries all IPv4 traffic of one host, and opens no port.
#[derive(Debug)]
pub(crate) struct Vpn {
    provider: Home,
    routes: Routes,
    pub(crate) device: &'static str,
}

/// Packets of TCP and UDP that a router has seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Traffic {
    pub(crate) from_outside: u64,
    pub(crate) to_outside: u64,
    /// This includes multicast, and requests to the router itself.
    pub(crate) from_inside: u64,
}

impl Lab {
    /// Turns on a VPN on a host at home.
    pub(crate) fn start_vpn(&mut self, host: &mut Host, routes: Routes) -> Vpn {
        let provider = self.make_home_at(Kind::Port, Ipv4Addr::new(10, 64, 0, 1)).expect("the provider's router");
        // A route into a tunnel needs no gateway, so the provider answers for all addresses.
        provider.router.set_option("ipv4/conf/lan/proxy_arp", "1").expect("it answers");
        provider.router.set_option("ipv4/neigh/lan/proxy_delay", "0").expect("it answers at once");
        let has_rules = matches!(routes, Routes::Rules | Routes::Ipv6LeftOpen);
        if has_rules {
            host.space.set_links(&RULES).expect("the rules load");
        }
        if routes == Routes::MulticastAtHome {
            host.set_links(&["route add 224.0.0.0/4 dev eth0".to_owned()]);
        }
        if routes != Routes::Ipv6LeftOpen {
            host.set_links(&["route add unreachable 2000::/3".to_owned()]);
        }
        host.families = Families::V4;
        let vpn = Vpn { provider, routes, device: if has_rules { "wg0" } else { "tun0" } };
        vpn.add_device(host);
        vpn
    }

    /// Adds a host to the lab's mesh VPN, with the routes of Tailscale. Returns its address there.
    pub(crate) fn join_mesh(&mut self, host: &Host) -> IpAddr {
        let number = self.take_number();
        let address = Ipv4Addr::new(100, 101, number, 7);
        Cable::lay(&self.internet, "mesh", format!("m{number}"), &host.space, "tailscale0").expect("a tunnel");
        host.set_links(&[
            "link set tailscale0 mtu 1280".to_owned(),
            format!("addr add {address}/32 dev tailscale0"),
            "route add 100.64.0.0/10 dev tailscale0 table 52".to_owned(),
            "rule add priority 5270 table 52".to_owned(),
        ]);
        address.into()
    }
}

impl Vpn {
    /// Makes the tunnel's device with its routes. It gets another address each time.
    pub(crate) fn add_device(&self, host: &Host) {
        let device = self.device;
        let gateway = self.provider.gateway;
        let (_, address) = self.provider.plug_in(&host.space, device).expect("a tunnel");
        let narrow = format!("route add {address} dev lan mtu 1420");
        self.provider.router.set_links(&[narrow]).expect("both ends have the same MTU");
        // Address and routes come in one call. In between, the system would ask its name server beside the VPN.
        let mut commands = vec![format!("link set {device} mtu 1420"), format!("addr add {address}/24 dev {device}")];
        match self.routes {
            Routes::Rules | Routes::Ipv6LeftOpen => {
                commands.push(format!("route add default dev {device} table 51820"))
            }
            Routes::Halves | Routes::MulticastAtHome => {
                commands.extend(["0.0.0.0/1", "128.0.0.0/1"].map(|half| format!("route add {half} via {gateway}")));
            }
        }
        host.set_links(&commands);
        host.wait_online();
    }
}

impl Host {
    /// Makes the host's router count packets from now on.
    pub(crate) fn watch_traffic(&self) {
        self.router().filter(COUNTERS.to_owned()).expect("the counters load");
    }

    /// Returns what the router has seen since [`watch_traffic`](Self::watch_traffic).
    pub(crate) fn count_traffic(&self) -> Traffic {
        let table = self.router().list_table("watched").expect("the router counts");
        let read = |comment: &str| {
            let rule = table.lines().find(|line| line.contains(comment)).expect("the counter's rule");
            let mut words = rule.split(' ').skip_while(|word| *word != "packets");
            words.nth(1).and_then(|count| count.parse().ok()).expect("a number")
        };
        Traffic { from_outside: read("from outside"), to_outside: read("to outside"), from_inside: read("from inside") }
    }
}
