//! Adds firewalls, containers and Wi-Fi to a computer in the lab.

use std::net::Ipv4Addr;

use super::{CABLE_METRIC, Cable, Families, Host};

/// The metric that NetworkManager gives to the routes of Wi-Fi.
const WIFI_METRIC: u16 = 600;

/// A host's own firewall. It drops unrequested packets, except a router's answers to a search for UPnP.
const FIREWALL: &str = r#"
table inet firewall {
  chain input { type filter hook input priority 0; policy drop;
    ct state established,related accept
    iifname "lo" accept
    meta l4proto ipv6-icmp accept
    udp sport 1900 accept
  }
}
"#;

/// A second link from a host to its router.
#[derive(Debug)]
pub(crate) struct Wifi {
    link: Cable,
    address: Ipv4Addr,
}

impl Host {
    /// Drops incoming connections on the host itself.
    pub(crate) fn block_incoming(&self) {
        self.space.filter(FIREWALL.to_owned()).expect("the firewall loads");
    }

    /// Ends [`block_incoming`](Self::block_incoming).
    pub(crate) fn allow_incoming(&self) {
        self.space.filter("delete table inet firewall\n".to_owned()).expect("the firewall is gone");
    }

    /// Refuses each TCP connection that leaves the host. So QUIC wins each dial.
    pub(crate) fn hold_back_tcp(&self) {
        let chain =
            "chain out { type filter hook output priority 0; oifname != lo tcp flags == syn reject with tcp reset; }";
        self.space.filter(format!("table inet held {{\n{chain}\n}}\n")).expect("the table loads");
    }

    /// Ends [`hold_back_tcp`](Self::hold_back_tcp).
    pub(crate) fn release_tcp(&self) {
        self.space.filter("delete table inet held\n".to_owned()).expect("the table is gone");
    }

    /// Adds the bridges of Docker, of eight of its projects, and of libvirt. They have the same addresses on each host.
    pub(crate) fn add_container_bridges(&self) {
        self.add_bridge("docker0", "172.17.0.1/16");
        for subnet in 18..26 {
            self.add_bridge(&format!("br-3f9c01d7e2{subnet}"), &format!("172.{subnet}.0.1/16"));
        }
        self.add_bridge("virbr0", "192.168.122.1/24");
    }

    fn add_bridge(&self, name: &str, address: &str) {
        self.set_links(&[format!("link add {name} up type bridge"), format!("addr add {address} dev {name}")]);
    }

    /// Adds Wi-Fi with IPv4. The host prefers its cable.
    pub(crate) fn add_wifi(&self) -> Wifi {
        self.space.set_option("ipv4/conf/all/arp_ignore", "1").expect("each device answers for its own address");
        self.space.set_option("ipv4/conf/all/rp_filter", "2").expect("both devices accept packets");
        let (link, address) = self.home().connect(&self.space, "wlan0", WIFI_METRIC).expect("a second link");
        Wifi { link, address }
    }

    /// Leaves the host with its Wi-Fi alone.
    pub(crate) fn pull_cable(&mut self, wifi: Wifi) {
        self.set_links(&["addr flush dev eth0".to_owned(), "link set eth0 down".to_owned()]);
        self.cable = wifi.link;
        self.address = wifi.address.into();
        self.ipv6 = None;
        self.families = Families::V4;
        self.wait_online();
    }

    /// Gives the host another address in its home, as DHCP may.
    pub(crate) fn change_address(&mut self) {
        let address = self.home().lease_address();
        self.set_links(&[format!("addr del {}/24 dev eth0", self.address)]);
        self.home().configure(&self.space, "eth0", address, CABLE_METRIC).expect("the host has its new address");
        self.address = address.into();
        self.wait_online();
    }
}
