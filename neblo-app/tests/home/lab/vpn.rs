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

const KILL_SWITCH: &str = r#"
table inet kill_switch {
  chain output { type filter hook output priority 0;
    oifname "eth0" ip daddr != { 192.168.0.0/16, 224.0.0.0/4 } drop
    oifname "eth0" ip6 daddr 2000::/3 drop
  }
}
"#;

/// A router's VPN carries only IPv4, and lets no IPv6 out beside it.
const BLOCK_IPV6: &str = r#"
table ip6 vpn_block {
  chain pre { type filter hook prerouting priority -400;
    iifname "lan" ip6 daddr 2000::/3 fib daddr type != local drop
  }
}
"#;

const RESERVED_RANGES: [&str; 4] = ["172.16.0.0/12", "192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"];
/// The host's address inside an IPsec tunnel.
const IPSEC_ADDRESS: &str = "10.65.0.2";

/// How a VPN takes over a host's traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Routes {
    /// Rules lead to a table of its own, as with wg-quick.
    Rules,
    /// Two routes cover one half of all addresses each, as with OpenVPN.
    Halves,
    /// The same, but multicast stays at home, as it can on macOS.
    MulticastAtHome,
    /// The same as `Rules`, but the home's IPv6 stays usable.
    Ipv6LeftOpen,
    /// The same as `Rules`, but a firewall blocks the home's line, also while the tunnel is away.
    KillSwitch,
    /// The same as `Halves`, but reserved ranges stay at home, as with Outline on Windows and macOS.
    Outline,
    /// The tunnel's address is on the host's own interface, and another table chooses it, as with strongSwan.
    Ipsec,
    /// The home's router has the tunnel, and drops IPv6. The host sees nothing of either.
    InRouter,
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
        let has_rules = matches!(routes, Routes::Rules | Routes::Ipv6LeftOpen | Routes::KillSwitch);
        if has_rules {
            host.space.set_links(&RULES).expect("the rules load");
        }
        let gateway = host.gateway();
        match routes {
            Routes::MulticastAtHome => host.set_links(&["route add 224.0.0.0/4 dev eth0".to_owned()]),
            Routes::Outline => host.set_links(&RESERVED_RANGES.map(|range| format!("route add {range} via {gateway}"))),
            _ => {}
        }
        match routes {
            Routes::Ipv6LeftOpen => {}
            Routes::KillSwitch => host.space.filter(KILL_SWITCH.to_owned()).expect("the firewall loads"),
            Routes::InRouter => host.router().filter(BLOCK_IPV6.to_owned()).expect("the firewall loads"),
            _ => host.set_links(&["route add unreachable 2000::/3".to_owned()]),
        }
        host.families = Families::V4;
        let vpn = Vpn { provider, routes, device: if has_rules { "wg0" } else { "tun0" } };
        if matches!(routes, Routes::Ipsec | Routes::InRouter) {
            vpn.lead_through_router(host);
        } else {
            vpn.add_device(host);
        }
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
    pub(crate) fn has_kill_switch(&self) -> bool {
        self.routes == Routes::KillSwitch
    }

    /// Makes the tunnel's device with its routes. It gets another address each time.
    pub(crate) fn add_device(&self, host: &Host) {
        let device = self.device;
        let gateway = self.provider.gateway;
        let (_, address) = self.provider.plug_in(&host.space, device).expect("a tunnel");
        let narrow = format!("route add {address} dev lan mtu 1420");
        self.provider.router.set_links(&[narrow]).expect("both ends have the same MTU");
        // Address and routes come in one call. In between, the system would ask its name server beside the VPN.
        let mut commands = vec![format!("link set {device} mtu 1420"), format!("addr add {address}/24 dev {device}")];
        if matches!(self.routes, Routes::Rules | Routes::Ipv6LeftOpen | Routes::KillSwitch) {
            commands.push(format!("route add default dev {device} table 51820"));
        } else {
            commands.extend(["0.0.0.0/1", "128.0.0.0/1"].map(|half| format!("route add {half} via {gateway}")));
        }
        host.set_links(&commands);
        host.wait_online();
    }

    /// Lays the tunnel from the home's router. For IPsec, it stands for the encrypted packets, which the router cannot read.
    fn lead_through_router(&self, host: &Host) {
        let router = host.router();
        let (_, address) = self.provider.plug_in(router, "tunnel").expect("a tunnel");
        let mut links = vec![
            format!("addr add {address}/24 dev tunnel"),
            format!("route add default via {} table 7", self.provider.gateway),
        ];
        let rule = if self.routes == Routes::Ipsec {
            links.push(format!("route add {IPSEC_ADDRESS} dev lan"));
            links.push(format!("rule add from {IPSEC_ADDRESS} table 7"));
            self.provider.router.set_links(&[format!("route add {IPSEC_ADDRESS} via {address}")]).expect("a way back");
            host.set_links(&[
                format!("addr add {IPSEC_ADDRESS}/32 dev eth0"),
                format!("route add default via {} src {IPSEC_ADDRESS} table 220", host.gateway()),
                "rule add priority 220 table 220".to_owned(),
            ]);
            format!("insert rule ip filter input ip saddr {IPSEC_ADDRESS} drop\n")
        } else {
            links.push("rule add iif lan table 7".to_owned());
            "add rule ip nat post oifname tunnel masquerade\n".to_owned()
        };
        router.set_links(&links).expect("the router has the tunnel");
        router.filter(rule).expect("the rule loads");
        host.wait_online();
    }
}

impl Host {
    /// Makes the host's router count packets from now on.
    pub(crate) fn watch_traffic(&self) {
        self.router().filter(COUNTERS.to_owned()).expect("the counters load");
    }

    /// Makes the host note the senders of all packets from now on, apart from those at these ports.
    pub(crate) fn watch_senders(&self, ports: &str) {
        let table = format!(
            "table inet senders {{
               set v4 {{ type ipv4_addr; size 1024; flags dynamic; }}
               set v6 {{ type ipv6_addr; size 1024; flags dynamic; }}
               chain pre {{ type filter hook prerouting priority -500;
                 meta l4proto != {{ tcp, udp }} accept
                 th sport {{ {ports} }} accept
                 th dport {{ {ports} }} accept
                 add @v4 {{ ip saddr }}
                 add @v6 {{ ip6 saddr }}
               }}
             }}\n"
        );
        self.space.filter(table).expect("the table loads");
    }

    /// Returns the senders since [`watch_senders`](Self::watch_senders).
    pub(crate) fn list_senders(&self) -> Vec<IpAddr> {
        let table = self.space.list_table("senders").expect("the host notes them");
        table.split([' ', ',', '\n', '\t']).filter_map(|word| word.parse().ok()).collect()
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
