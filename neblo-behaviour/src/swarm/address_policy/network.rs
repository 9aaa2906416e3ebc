//! The interfaces and routes of a machine, and what follows from them.

use std::net::IpAddr;

use super::scope::{Scope, classify_ip, is_on_internet, is_shared_space, is_translator, share_subnet};

/// Beginnings of the names of VPNs' interfaces. Some of them look like Ethernet to the system.
const TUNNEL_NAMES: [&str; 9] = ["tun", "utun", "wg", "ipsec", "tailscale", "zt", "zerotier", "nebula", "ham"];
/// The same for bridges that lead only to this machine's containers and virtual machines.
const BRIDGE_NAMES: [&str; 11] =
    ["docker", "br-", "podman", "cni", "lxcbr", "lxdbr", "incusbr", "virbr", "vmnet", "vboxnet", "vethernet"];

/// A snapshot of a machine's network. It is empty if the system has not been asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Network {
    /// All interfaces.
    pub interfaces: Vec<Interface>,
    /// The routes that cover the internet, the preferred one first.
    pub routes: Vec<Route>,
    /// For each IP version, the address from which the system sends to the internet. Unlike the routes, it reflects routing rules.
    pub sources: Vec<IpAddr>,
    /// The name of the only interface that the user allows.
    pub bound_interface: Option<String>,
    /// Whether the node has joined through a VPN, and must stay silent without one.
    pub needs_vpn: bool,
}

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interface {
    /// The system's number for it. An interface that is created again gets another one.
    pub index: u32,
    /// The name that users know.
    pub name: String,
    /// Whether it is on, and has a carrier.
    pub is_up: bool,
    /// Whether the system calls it a tunnel.
    pub is_tunnel: bool,
    /// Whether it uses PPP, as both DSL lines and some VPNs do.
    pub is_ppp: bool,
    /// Its addresses.
    pub addresses: Vec<InterfaceAddress>,
}

/// An address of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InterfaceAddress {
    /// The address.
    pub ip: IpAddr,
    /// The bits that all hosts on its link share.
    pub prefix_len: u8,
    /// Whether it is a privacy address, which lasts for a day or until the next boot (RFC 8981).
    pub is_temporary: bool,
    /// Whether the system no longer uses it for new connections.
    pub is_deprecated: bool,
}

impl InterfaceAddress {
    /// Creates an address without flags.
    pub fn new(ip: IpAddr, prefix_len: u8) -> Self {
        Self { ip, prefix_len, is_temporary: false, is_deprecated: false }
    }
}

/// A route to the internet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Route {
    /// IPv6, or else IPv4.
    pub is_v6: bool,
    /// The index of its interface.
    pub interface: u32,
    /// The next router.
    pub gateway: Option<IpAddr>,
    /// Whether it is an ordinary default route. VPNs override those with longer prefixes, or from another table.
    pub is_default: bool,
}

/// The router to ask for ports, and the address to which they lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mapping {
    /// This machine's address.
    pub host: IpAddr,
    /// The router.
    pub gateway: IpAddr,
    /// The index of the interface between the two.
    pub interface: u32,
    /// Whether the node may search by multicast. UPnP knows only IPv4.
    pub may_search: bool,
}

impl Interface {
    fn has_name_among(&self, beginnings: &[&str]) -> bool {
        let name = self.name.to_ascii_lowercase();
        beginnings.iter().any(|beginning| name.starts_with(beginning))
    }

    fn looks_like_tunnel(&self) -> bool {
        self.is_tunnel || self.has_name_among(&TUNNEL_NAMES) || self.name.to_ascii_lowercase().contains("vpn")
    }

    pub(super) fn is_container_bridge(&self) -> bool {
        // OpenWrt gives this name to the home network.
        self.has_name_among(&BRIDGE_NAMES) && self.name != "br-lan"
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|own| own.ip == ip)
    }
}

impl Network {
    pub(super) fn locate(&self, ip: IpAddr) -> Option<(&Interface, &InterfaceAddress)> {
        self.interfaces.iter().find_map(|interface| {
            let address = interface.addresses.iter().find(|address| address.ip == ip)?;
            Some((interface, address))
        })
    }

    /// Returns the interface to which the user has tied the node, if it is up.
    pub fn find_bound_interface(&self) -> Option<&Interface> {
        let name = self.bound_interface.as_ref()?;
        self.interfaces.iter().find(|interface| interface.name == *name && interface.is_up)
    }

    pub(super) fn lacks_bound_interface(&self) -> bool {
        self.bound_interface.is_some() && self.choose_source(false).or(self.choose_source(true)).is_none()
    }

    /// Whether the node must send nothing, because its only interface or its VPN is down.
    pub fn is_silenced(&self) -> bool {
        self.lacks_bound_interface() || self.needs_vpn && self.find_vpn().is_none()
    }

    /// Returns the address from which this node's packets leave for the internet.
    pub fn choose_source(&self, is_v6: bool) -> Option<IpAddr> {
        let fits = |ip: IpAddr| ip.is_ipv6() == is_v6 && classify_ip(ip).is_some();
        let routed = self.sources.iter().copied().find(|source| fits(*source) && !source.is_loopback());
        if self.bound_interface.is_none() {
            return routed;
        }
        let bound = self.find_bound_interface()?;
        // IPsec carries only the address that the system chooses, and blocks the other IP version by its routes.
        match routed {
            Some(source) if bound.has_address(source) => return Some(self.find_stable(source)),
            None if self.find_ipsec_source().is_some_and(|source| bound.has_address(source)) => return None,
            _ => {}
        }
        let addresses = bound.addresses.iter().filter(|address| fits(address.ip));
        let rank = |own: &&InterfaceAddress| (own.is_deprecated, !is_on_internet(own.ip), own.is_temporary);
        addresses.min_by_key(rank).map(|address| address.ip)
    }

    fn find_uplink(&self, is_v6: bool) -> Option<&Interface> {
        self.locate(self.choose_source(is_v6)?).map(|(interface, _)| interface)
    }

    pub(super) fn is_uplink(&self, interface: &Interface) -> bool {
        [false, true].into_iter().any(|is_v6| self.find_uplink(is_v6) == Some(interface))
    }

    /// Returns the address of an IPsec tunnel. It stands alone on the ordinary interface, and a route of another table chooses it.
    fn find_ipsec_source(&self) -> Option<IpAddr> {
        let source = self.sources.iter().copied().find(|source| source.is_ipv4() && !is_on_internet(*source))?;
        let (interface, address) = self.locate(source)?;
        let has_own_route = |is_default: bool| {
            let mut routes = self.routes.iter().filter(|route| !route.is_v6 && route.interface == interface.index);
            routes.any(|route| route.is_default == is_default)
        };
        let has_other_address = interface.addresses.iter().any(|other| other.ip.is_ipv4() && other.ip != source);
        let is_ipsec = address.prefix_len == 32 && has_other_address && has_own_route(true) && has_own_route(false);
        is_ipsec.then_some(source)
    }

    /// Returns the VPN that carries this node's traffic to the internet. It is a guess, and only makes the node silent or warns its user.
    ///
    /// IPv4 decides where the machine has it. Many VPNs leave IPv6 alone, and a tunnel for IPv6 alone hides nobody.
    pub fn find_vpn(&self) -> Option<&Interface> {
        let is_v6 = self.choose_source(false).is_none_or(is_translator);
        let source = self.choose_source(is_v6)?;
        let (uplink, _) = self.locate(source)?;
        let defaults = self.routes.iter().filter(|route| route.is_default && route.is_v6 == is_v6);
        let (own, others): (Vec<&Route>, Vec<&Route>) = defaults.partition(|route| route.interface == uplink.index);
        // A DSL line uses PPP too, but has an address of its provider.
        let is_providers = !is_v6 && is_on_internet(source) || uplink.is_ppp && is_shared_space(source);
        let is_loopback = uplink.addresses.iter().any(|own| own.ip.is_loopback());
        let is_routed = self.sources.iter().any(|source| uplink.has_address(*source));
        let overrides_default = !others.is_empty() && (uplink.is_ppp || own.is_empty());
        let is_rerouted = overrides_default && is_routed && !is_providers && !is_loopback;
        let is_vpn = uplink.looks_like_tunnel() || is_rerouted || self.find_ipsec_source() == Some(source);
        is_vpn.then_some(uplink)
    }

    /// Whether a VPN carries the traffic, and this own address is not one of the VPN's.
    pub(super) fn is_beside_vpn(&self, own: IpAddr) -> bool {
        let Some(vpn) = self.find_vpn() else { return false };
        !vpn.has_address(own) || self.find_ipsec_source().is_some_and(|inside| inside != own)
    }

    /// Whether an interface belongs to a private network that spans homes.
    pub(super) fn is_overlay(&self, interface: &Interface) -> bool {
        if self.is_uplink(interface) {
            return self.find_vpn() == Some(interface) && self.find_ipsec_source().is_none();
        }
        let has_route = self.routes.iter().any(|route| route.interface == interface.index);
        interface.looks_like_tunnel() || !has_route && interface.addresses.iter().any(|own| is_shared_space(own.ip))
    }

    /// Returns the stable address in the network of a privacy address. Any other address stands for itself.
    pub(crate) fn find_stable(&self, own: IpAddr) -> IpAddr {
        let Some((interface, _)) = self.locate(own).filter(|(_, address)| address.is_temporary) else { return own };
        let stable = interface.addresses.iter().filter(|address| !address.is_temporary && !address.is_deprecated);
        stable.map(|address| address.ip).filter(|stable| share_subnet(*stable, own)).min().unwrap_or(own)
    }

    /// Returns the address to which a router must forward IPv4, if there is a router in between.
    pub(super) fn find_address_behind_nat(&self) -> Option<IpAddr> {
        self.choose_source(false).filter(|own| classify_ip(*own) == Some(Scope::Private) && !is_translator(*own))
    }

    /// Finds the router that could forward ports for one IP version. It lies on the way to the internet, and a server has none.
    pub fn choose_mapping(&self, is_v6: bool) -> Option<Mapping> {
        if self.is_silenced() {
            return None;
        }
        let host = if is_v6 {
            let is_server = self.choose_source(false).is_some_and(is_on_internet);
            self.find_stable(self.choose_source(true).filter(|own| is_on_internet(*own) && !is_server)?)
        } else {
            self.find_address_behind_nat()?
        };
        let (interface, _) = self.locate(host).filter(|(_, own)| !own.is_deprecated && !self.is_beside_vpn(host))?;
        let mut routes = self.routes.iter().filter(|route| route.is_v6 == is_v6 && route.interface == interface.index);
        let gateway = routes.find_map(|route| route.gateway)?;
        Some(Mapping { host, gateway, interface: interface.index, may_search: !is_v6 })
    }

    /// Whether the node must drop its connections and its evidence. Those from before a VPN would give the home away.
    pub fn needs_reset_after(&self, before: &Self) -> bool {
        let identify =
            |network: &Self| [network.find_bound_interface(), network.find_vpn()].map(|used| Some(used?.index));
        identify(self) != identify(before)
    }
}
