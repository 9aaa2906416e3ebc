//! Builds a drawn circle in the lab, and changes it overnight.

use std::net::{IpAddr, Ipv6Addr};
use std::thread;
use std::time::Duration;

use super::draw::{Change, Draw, Extra, Home, Name};
use crate::circle::Circle;
use crate::daemon::Daemon;
use crate::lab::{Families, Host, Lab, Vpn, Wifi};
use crate::miniupnpd::{ALLOW, Miniupnpd, Protocol};
use crate::names::NameServers;
use crate::router::Kind;

/// Long enough for the nodes to lose each other, and for their first dials to fail.
const OUTAGE: Duration = Duration::from_secs(40);
/// Long enough for friends to look up the old address once more.
const DYNDNS_DELAY: Duration = Duration::from_secs(25);
/// So short that a node may not notice the reboot of its router.
const REBOOT: Duration = Duration::from_secs(5);

/// The internet silently drops packets to this address.
const DEAD_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xdead, 0, 0, 0, 0, 1);

/// The lab's state for one member, beside the host.
#[derive(Default)]
pub(super) struct Equipment {
    pub(super) router: Option<Miniupnpd>,
    pub(super) vpn: Option<Vpn>,
    pub(super) mesh_address: Option<IpAddr>,
    wifi: Option<Wifi>,
    _nat64: Option<Daemon>,
}

/// A circle with its networks.
pub(super) struct World<'a> {
    pub(super) draw: &'a Draw,
    pub(super) circle: Circle,
    pub(super) equipment: Vec<Equipment>,
    names: Option<NameServers>,
    lab: Lab,
}

impl<'a> World<'a> {
    pub(super) fn build(draw: &'a Draw, label: &str) -> Self {
        let mut lab = Lab::open();
        lab.internet().set_links(&[format!("route add blackhole {DEAD_ADDRESS}")]).expect("it leads nowhere");
        if draw.has_equal_subnets {
            lab.use_equal_subnets();
        }
        let mut hosts = Vec::new();
        let mut equipment = Vec::new();
        for member in &draw.members {
            let mut host = add_host(&mut lab, member.home, hosts.first());
            let mut own = Equipment::default();
            for extra in &member.extras {
                own.add_extra(&mut lab, &mut host, *extra);
            }
            own.set_up_router(&mut host, member.home);
            own.mesh_address = draw.has_mesh.then(|| lab.join_mesh(&host));
            hosts.push(host);
            equipment.push(own);
        }
        let mut world = Self { draw, circle: Circle::gather(label, hosts, ""), equipment, names: None, lab };
        world.update_name();
        world
    }

    /// The founder's name. It exists only if she has DynDNS.
    pub(super) fn name(&self) -> &'static str {
        match self.draw.members[0].home {
            Home::DynDns(Name::Short) => "ann.example.org",
            _ => "k3x9q7w2m5z8r4t6.dyndns.example.org",
        }
    }

    fn update_name(&mut self) {
        let public = self.circle.people[0].host.public;
        let addresses = match self.draw.members[0].home {
            Home::DynDns(Name::Short | Name::Long) => vec![public],
            Home::DynDns(Name::DeadAaaa) => vec![public, DEAD_ADDRESS.into()],
            _ => Vec::new(),
        };
        // The old servers must free their port first.
        self.names = None;
        self.names = Some(NameServers::start(&self.lab, self.name(), &addresses));
    }

    /// Takes each tunnel with a kill switch away for a moment.
    pub(super) fn reconnect_behind_kill_switches(&self) {
        for (person, equipment) in self.circle.people.iter().zip(&self.equipment) {
            if let Some(vpn) = equipment.vpn.as_ref().filter(|vpn| vpn.has_kill_switch()) {
                person.host.set_links(&[format!("link del {}", vpn.device)]);
                thread::sleep(REBOOT);
                vpn.add_device(&person.host);
            }
        }
    }

    /// Makes the drawn change. Returns when the networks have reached their new state.
    pub(super) fn make_change(&mut self) {
        let draw = self.draw;
        let person = &mut self.circle.people[draw.affected];
        let equipment = &mut self.equipment[draw.affected];
        match draw.change {
            Change::NewPublicAddress | Change::LateDynDns => {
                self.lab.change_public_address(&mut person.host);
                if let Some(router) = &equipment.router {
                    router.report_new_address();
                }
                if draw.change == Change::LateDynDns {
                    thread::sleep(DYNDNS_DELAY);
                }
                self.update_name();
            }
            Change::RouterReboot => {
                let _offline = person.host.cut_line();
                let protocol = equipment.router.take().map(|router| router.protocol);
                thread::sleep(REBOOT);
                equipment.router = protocol.map(|protocol| Miniupnpd::start(&person.host, protocol, ALLOW));
                person.host.router().forget_connections().expect("the old connections are gone");
            }
            Change::NewPrefix => self.lab.change_prefix(&mut person.host),
            Change::NewDhcpAddress => person.host.change_address(),
            Change::CablePulled => person.host.pull_cable(equipment.wifi.take().expect("a host with Wi-Fi")),
            Change::Reboot => {
                person.run("neblo stop");
                if draw.members[draw.affected].has(Extra::PrivacyAddress) {
                    person.host.renew_ipv6_addresses(0);
                }
                thread::sleep(REBOOT);
                person.run("neblo up --background");
            }
            Change::LineOutage => {
                let _offline = person.host.cut_line();
                thread::sleep(OUTAGE);
            }
            Change::VpnTurnedOn(routes) => equipment.add_extra(&mut self.lab, &mut person.host, Extra::Vpn(routes)),
        }
        self.circle.people[draw.affected].host.wait_online();
    }
}

fn add_host(lab: &mut Lab, home: Home, founder: Option<&Host>) -> Host {
    match home {
        Home::Opens(_) | Home::DynDns(_) | Home::Closed | Home::Nat64 | Home::WebOnly => lab.host(Kind::Port),
        Home::Symmetric | Home::DsLite => lab.host(Kind::Symmetric),
        Home::NoUdp => lab.host(Kind::UdpBlocked),
        Home::Public => lab.public(Families::Both),
        Home::Cloud => lab.add_cloud_server(),
        Home::DoubleNat(_) => lab.add_host_behind_two_routers(),
        Home::Housemate => founder.expect("the founder comes first").beside(),
    }
}

impl Equipment {
    fn add_extra(&mut self, lab: &mut Lab, host: &mut Host, extra: Extra) {
        match extra {
            Extra::Ipv6 => {
                lab.add_ipv6(host);
            }
            Extra::BrokenIpv6 => {
                lab.add_ipv6(host);
                host.break_ipv6();
            }
            Extra::PrivacyAddress => host.use_privacy_addresses(),
            Extra::DeprecatedAddresses => host.renew_ipv6_addresses(3),
            Extra::Containers => host.add_container_bridges(),
            Extra::Wifi => self.wifi = Some(host.add_wifi()),
            Extra::Firewall => host.block_incoming(),
            Extra::Vpn(routes) => self.vpn = Some(lab.start_vpn(host, routes)),
            // The user forwards it once the status has named the node's port.
            Extra::Port443 => {}
        }
    }

    fn set_up_router(&mut self, host: &mut Host, home: Home) {
        match home {
            Home::Opens(protocol) | Home::DoubleNat(protocol) => {
                self.router = Some(Miniupnpd::start(host, protocol, ALLOW));
            }
            Home::DsLite => {
                host.ignore_ipv4_requests();
                self.router = Some(Miniupnpd::start(host, Protocol::Pcp, ALLOW));
            }
            Home::Nat64 => self._nat64 = Some(host.start_nat64()),
            Home::WebOnly => host.allow_only_web(),
            _ => {}
        }
    }
}
