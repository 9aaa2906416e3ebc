//! Reads the interfaces and routes of this machine, and notices when they change.

mod notices;

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::is_link_local;
use neblo_behaviour::internal::address_policy::{Interface, InterfaceAddress, Network, Recheck, Route, choose_pause};
use netdev::interface::types::InterfaceType;
use route_manager::RouteManager;
use tokio::sync::{Notify, watch};

use self::notices::Notices;

/// Time in which the notices of one change arrive. A VPN sets its interface, routes and rules one after the other.
const NOTICES_WITHIN: Duration = Duration::from_millis(500);
/// They select the routes to the internet, and nothing is sent to them. Some VPNs leave the IPv4 addresses for documentation at home.
const FAR_HOSTS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(64, 0, 0, 1)), IpAddr::V6(Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 1))];

/// The latest snapshot of the machine's network. Cheap to clone. The default one stays empty.
#[derive(Clone, Debug)]
pub(crate) struct NetworkMonitor {
    network: watch::Receiver<Arc<Network>>,
    refresh: Arc<Notify>,
    needs_vpn: Arc<AtomicBool>,
}

impl Default for NetworkMonitor {
    fn default() -> Self {
        Self { network: watch::channel(Arc::default()).1, refresh: Arc::default(), needs_vpn: Arc::default() }
    }
}

impl NetworkMonitor {
    /// Reads the network before the node sends anything, and then watches it until the last clone is dropped.
    pub(crate) fn start(bound_interface: Option<String>, needs_vpn: bool, clock: Clock) -> Self {
        let notices = Notices::subscribe();
        let (sender, network) = watch::channel(Arc::new(read_network(bound_interface, needs_vpn)));
        let refresh = Arc::new(Notify::new());
        let needs_vpn = Arc::new(AtomicBool::new(needs_vpn));
        tokio::spawn(watch_network(sender, notices, refresh.clone(), needs_vpn.clone(), clock));
        Self { network, refresh, needs_vpn }
    }

    /// Creates one whose snapshot never changes.
    #[cfg(test)]
    pub(crate) fn fix(network: Network) -> Self {
        Self { network: watch::channel(Arc::new(network)).1, ..Self::default() }
    }

    /// Silences the node from now on whenever it finds no VPN.
    pub(crate) fn require_vpn(&self) {
        if !self.needs_vpn.swap(true, Ordering::Relaxed) {
            self.refresh();
        }
    }

    pub(crate) fn snapshot(&self) -> Arc<Network> {
        self.network.borrow().clone()
    }

    /// Waits for another snapshot. Returns false if none will come.
    pub(crate) async fn wait_for_change(&mut self) -> bool {
        self.network.changed().await.is_ok()
    }

    /// Reads the network again soon.
    pub(crate) fn refresh(&self) {
        self.refresh.notify_one();
    }
}

async fn watch_network(
    sender: watch::Sender<Arc<Network>>,
    notices: Option<Notices>,
    refresh: Arc<Notify>,
    needs_vpn: Arc<AtomicBool>,
    clock: Clock,
) {
    let mut read_at = clock.now();
    let mut has_failed = false;
    while !sender.is_closed() {
        let is_requested = match notices.as_ref().filter(|_| !has_failed) {
            Some(notices) => {
                tokio::select! {
                    () = notices.wait() => clock.sleep(NOTICES_WITHIN).await,
                    () = refresh.notified() => {}
                    () = clock.sleep(choose_pause(Recheck::Unannounced, 0)) => {}
                    () = sender.closed() => return,
                }
                true
            }
            None => clock.timeout(choose_pause(Recheck::Sources, 0), refresh.notified()).await.is_ok(),
        };
        let before = sender.borrow().clone();
        let is_due = clock.elapsed(read_at) >= choose_pause(Recheck::Interfaces, 0) || before.bound_interface.is_some();
        if !is_requested && !is_due && read_sources() == before.sources {
            continue;
        }
        let bound_interface = before.bound_interface.clone();
        let needs_vpn = needs_vpn.load(Ordering::Relaxed);
        let network = tokio::task::spawn_blocking(move || read_network(bound_interface, needs_vpn)).await;
        read_at = clock.now();
        // Every machine has an interface. An empty list is a failure, and must not make the node forget its VPN.
        let network = network.ok().filter(|network| !network.interfaces.is_empty());
        has_failed = network.is_none();
        if let Some(network) = network.filter(|network| *network != *before) {
            sender.send_replace(Arc::new(network));
        }
    }
}

/// Returns whether the node must send nothing at this moment. A snapshot can be a second old, and its interface gone since.
pub(crate) async fn is_silenced_now(snapshot: &Network) -> bool {
    let (interface, needs_vpn) = (snapshot.bound_interface.clone(), snapshot.needs_vpn);
    if interface.is_none() && !needs_vpn {
        return false;
    }
    let read = move || read_network(interface, needs_vpn).is_silenced();
    snapshot.is_silenced() || tokio::task::spawn_blocking(read).await.unwrap_or(true)
}

fn read_network(bound_interface: Option<String>, needs_vpn: bool) -> Network {
    let mut network = Network::default();
    network.bound_interface = bound_interface;
    network.needs_vpn = needs_vpn;
    network.sources = read_sources();
    network.interfaces = netdev::interfaces().map(convert_interface).collect();
    // Their order is random, and another order would count as a change of the network.
    network.interfaces.sort_by_key(|interface| interface.index);
    network.routes = read_routes();
    network
}

fn read_sources() -> Vec<IpAddr> {
    FAR_HOSTS.into_iter().filter_map(find_source).collect()
}

/// Returns the own address from which this machine would connect to `to`. This chooses a route, and sends nothing.
pub(crate) fn find_source(to: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to, 1)).ok()?;
    let source = socket.local_addr().ok()?.ip();
    // A machine gives itself a link-local address if no router answers. That leads nowhere else.
    Some(source).filter(|source| !is_link_local(*source) || is_link_local(to))
}

fn convert_interface(system: netdev::Interface) -> Interface {
    use InterfaceType::{Ppp, ProprietaryVirtual, Tunnel, Wwan, Wwanpp, Wwanpp2};
    let mut interface = Interface::default();
    interface.index = system.index;
    interface.is_up = system.is_up() && system.is_running();
    interface.is_ppp = system.if_type == Ppp;
    interface.is_tunnel = match system.if_type {
        Ppp | Wwan | Wwanpp | Wwanpp2 => false,
        Tunnel | ProprietaryVirtual => true,
        _ => system.is_tun(),
    };
    for net in &system.ipv4 {
        interface.addresses.push(InterfaceAddress::new(net.addr().into(), net.prefix_len()));
    }
    for (at, net) in system.ipv6.iter().enumerate() {
        let flags = system.ipv6_addr_flags.get(at).copied().unwrap_or_default();
        let mut address = InterfaceAddress::new(net.addr().into(), net.prefix_len());
        address.is_temporary = flags.temporary;
        address.is_deprecated = flags.deprecated || flags.duplicated;
        interface.addresses.push(address);
    }
    // The name on Windows is a GUID.
    interface.name = system.friendly_name.filter(|_| cfg!(windows)).unwrap_or(system.name);
    interface
}

fn read_routes() -> Vec<Route> {
    let mut routes = RouteManager::new().and_then(|mut manager| manager.list()).unwrap_or_else(|error| {
        tracing::debug!(target: "neblo", %error, "cannot read the routes");
        Vec::new()
    });
    routes.retain(|route| FAR_HOSTS.iter().any(|host| route.contains(host)));
    #[cfg(any(target_os = "linux", windows))]
    routes.sort_by_key(route_manager::Route::metric);
    routes.sort_by_key(|route| Reverse(route.prefix()));
    routes.iter().filter_map(convert_route).collect()
}

fn convert_route(system: &route_manager::Route) -> Option<Route> {
    let mut route = Route::default();
    route.is_v6 = system.destination().is_ipv6();
    route.interface = system.if_index()?;
    route.gateway = system.gateway().filter(|gateway| !gateway.is_unspecified());
    route.is_default = system.prefix() == 0;
    #[cfg(target_os = "linux")]
    {
        const MAIN_TABLE: u8 = 254;
        route.is_default &= system.table() == MAIN_TABLE;
    }
    Some(route)
}
