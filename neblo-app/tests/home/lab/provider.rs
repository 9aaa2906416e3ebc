//! Changes a home's IPv4, as providers and the owners of routers do.

use std::net::Ipv4Addr;
use std::sync::Arc;

use super::{CABLE_METRIC, CutOff, Home, Host, INTERNET_V4, Lab, make_public_address};
use crate::router::Kind;
use crate::space::Space;

const ONLY_WEB: &str = r#"
table inet hotel {
  chain forward { type filter hook forward priority -1; policy drop;
    iifname "wan" accept
    tcp dport { 53, 80, 443 } accept
    udp dport 53 accept
  }
}
"#;

const NO_IPV4_REQUESTS: &str = "
table ip deaf { chain input { type filter hook input priority -1; udp dport { 1900, 5351 } drop; }
}
";

impl Lab {
    /// Adds a host whose router is behind a router of the provider (CGNAT).
    pub(crate) fn add_host_behind_two_routers(&mut self) -> Host {
        let gateway = self.choose_gateway();
        let provider = self.make_home_at(Kind::Port, Ipv4Addr::new(100, 72, 0, 1)).expect("the provider's router");
        let router = Space::new().expect("a namespace");
        let (line, _) = provider.connect(&router, "wan", CABLE_METRIC).expect("a line to the provider");
        let home = Home::set_up(Kind::Port, router, line, gateway, provider.public).expect("a router");
        Host::at(Arc::new(home)).expect("a host at home")
    }

    /// Adds a server as the large clouds rent it. It has a private address, to which all ports of a public one lead.
    pub(crate) fn add_cloud_server(&mut self) -> Host {
        let cloud = self.make_home_at(Kind::Port, Ipv4Addr::new(172, 31, 0, 1)).expect("the cloud's router");
        let server = Host::at(Arc::new(cloud)).expect("a server");
        server.add_forwarding(&format!("dnat to {}", server.address));
        server
    }

    /// Gives a host's router another public address. Packets to the old one are lost.
    pub(crate) fn change_public_address(&mut self, host: &mut Host) {
        let old = host.public;
        host.public = make_public_address(self.take_number()).into();
        let router = host.router();
        // Its neighbours still know the router's hardware address, and its forwarding looks only at the port.
        let chain = format!("chain pre {{ type filter hook prerouting priority -400; ip daddr {old} drop; }}");
        router.filter(format!("table ip moved {{\n{chain}\n}}\n")).expect("the table loads");
        let links = [
            format!("addr del {old}/15 dev wan"),
            format!("addr add {}/15 dev wan", host.public),
            format!("route replace default via {INTERNET_V4}"),
        ];
        router.set_links(&links).expect("the router has its new address");
        router.forget_connections().expect("the old connections are gone");
        host.wait_online();
    }
}

impl Host {
    /// Forwards a port of `tcp` or `udp` to the host's present address, as a user does in the router's settings.
    pub(crate) fn forward_port(&self, transport: &str, outside: u16, inside: u16) {
        self.add_forwarding(&format!("{transport} dport {outside} dnat to {}:{inside}", self.address));
    }

    fn add_forwarding(&self, rule: &str) {
        self.router().filter(format!("add rule ip nat pre iifname wan {rule}\n")).expect("the rule loads");
    }

    /// Makes the router block all but the web and DNS, as in some hotels.
    pub(crate) fn allow_only_web(&self) {
        self.router().filter(ONLY_WEB.to_owned()).expect("the table loads");
    }

    /// Makes the router ignore requests for IPv4 ports, as with DS-Lite.
    pub(crate) fn ignore_ipv4_requests(&self) {
        self.router().filter(NO_IPV4_REQUESTS.to_owned()).expect("the table loads");
    }

    /// Silently disconnects the host's home from the internet, until the returned value is dropped.
    pub(crate) fn cut_line(&self) -> CutOff<'_> {
        self.home.as_ref().map_or(&self.cable, |home| &home.line).cut()
    }
}
