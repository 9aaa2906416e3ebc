//! A small internet on one machine, with public hosts and home networks behind routers.
//!
//! It is isolated from the real internet. Each public address has its own /24 (or /48), because NEBLO limits the
//! members from one network. Routers have no UPnP, and hosts at home cannot reach their own public address.

mod computer;
mod ipv6;
mod provider;
mod vpn;

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

pub(crate) use self::computer::Wifi;
pub(crate) use self::ipv6::translate_to_ipv6;
pub(crate) use self::vpn::{Routes, Vpn};
use crate::harness::wait_until;
use crate::router::Kind;
use crate::space::Space;

/// Labs with nodes run at the same time. The tests of the lab itself measure short times, so each of them runs alone.
static MACHINE: RwLock<()> = RwLock::new(());

/// `miniupnpd` and kubo ignore the addresses that are reserved for tests. No route leads to the real hosts with these.
pub(crate) const INTERNET_V4: Ipv4Addr = Ipv4Addr::new(11, 22, 0, 1);
pub(crate) const INTERNET_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

/// A bridge without a hardware address of its own changes it when cables come and go. Its neighbours then lose it.
const BRIDGE_ADDRESS: &str = "02:00:00:00:00:01";

/// The metric that NetworkManager gives to the routes of a cable.
const CABLE_METRIC: u16 = 100;

/// Local announcements such as mDNS must not cross a host's own router. The internet routes IPv6 itself, and sends no redirects.
const INTERNET_RULES: &str = "
table bridge local {
  chain forward { type filter hook forward priority 0;
    ip daddr 224.0.0.0/4 drop
    ip6 daddr { ff02::fb, ff02::c, ff02::1:3 } drop
  }
}
table ip6 quiet {
  chain output { type filter hook output priority 0; icmpv6 type nd-redirect drop; }
}
";

/// The internet. Hosts can be added to it.
#[derive(Debug)]
pub(crate) struct Lab {
    internet: Arc<Space>,
    /// Number of the latest public address.
    last: u8,
    /// Whether new homes get the same subnet.
    has_equal_subnets: bool,
    /// Homes that a host has left. Their routers stay on.
    left: Vec<Arc<Home>>,
    _shared: Option<RwLockReadGuard<'static, ()>>,
    _alone: Option<RwLockWriteGuard<'static, ()>>,
}

/// Public addresses of a host without a router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Families {
    V4,
    V6,
    Both,
}

impl Lab {
    /// Creates an internet without hosts.
    pub(crate) fn open() -> Self {
        let shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
        Self { _shared: Some(shared), ..Self::make().expect("a lab") }
    }

    /// The same, but no other lab runs meanwhile. Use it for short times, and for nodes that need both cores.
    pub(crate) fn open_alone() -> Self {
        let alone = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
        Self { _alone: Some(alone), ..Self::make().expect("a lab") }
    }

    /// Says why this machine cannot create a lab.
    pub(crate) fn check() -> Result<(), String> {
        Self::make().map(drop)
    }

    fn make() -> Result<Self, String> {
        let internet = Space::new()?;
        internet.set_links(&[
            format!("link add internet address {BRIDGE_ADDRESS} type bridge mcast_snooping 0"),
            "link set internet up".to_owned(),
            "link add mesh up type bridge".to_owned(),
            format!("addr add {INTERNET_V4}/15 dev internet"),
            format!("addr add {INTERNET_V6}/32 dev internet nodad"),
            "addr add fe80::1/64 dev internet nodad".to_owned(),
        ])?;
        internet.set_option("ipv6/conf/all/forwarding", "1")?;
        internet.filter(INTERNET_RULES.to_owned())?;
        let mut lab = Self {
            internet: Arc::new(internet),
            last: 0,
            has_equal_subnets: false,
            left: Vec::new(),
            _shared: None,
            _alone: None,
        };
        // Some kernels have namespaces but lack IPv6 or parts of the packet filter.
        lab.connect(&Space::new()?, Families::Both)?;
        lab.make_home(Kind::Cone)?;
        Ok(lab)
    }

    /// The network namespace between all homes.
    pub(crate) fn internet(&self) -> &Space {
        &self.internet
    }

    /// Gives all further homes the same subnet, as routers of one make do.
    pub(crate) fn use_equal_subnets(&mut self) {
        self.has_equal_subnets = true;
    }

    /// Adds a host of this kind. A host without a router gets an IPv4 address.
    pub(crate) fn host(&mut self, kind: Kind) -> Host {
        match kind {
            Kind::Open => self.public(Families::V4),
            kind => {
                let home = self.make_home(kind).expect("a router");
                Host::at(Arc::new(home)).expect("a host at home")
            }
        }
    }

    /// Adds a host without a router.
    pub(crate) fn public(&mut self, families: Families) -> Host {
        let space = Space::new().expect("a namespace");
        let (cable, v4, v6) = self.connect(&space, families).expect("a public host");
        let address = if families == Families::V6 { v6.into() } else { v4.into() };
        let online = OnceLock::new();
        let ipv6 = (families != Families::V4).then_some(v6);
        Host { kind: Kind::Open, address, public: address, ipv6, families, space, cable, home: None, online }
    }

    /// Moves a host to another home of the same kind. It gets another router and another address.
    pub(crate) fn move_host(&mut self, host: &mut Host) {
        let home = self.make_home(host.kind).expect("a router");
        let Cable { switch, end, .. } = &host.cable;
        switch.set_links(&[format!("link del {end}")]).expect("the cable is gone");
        let (cable, address) = home.connect(&host.space, "eth0", CABLE_METRIC).expect("a host at home");
        (host.cable, host.address, host.public) = (cable, address.into(), home.public.into());
        self.left.extend(host.home.replace(Arc::new(home)));
        host.wait_online();
    }

    /// Connects a namespace to the internet, which drops packets to private addresses.
    fn connect(&mut self, space: &Space, families: Families) -> Result<(Cable, Ipv4Addr, Ipv6Addr), String> {
        let n = self.take_number();
        let cable = Cable::lay(&self.internet, "internet", format!("n{n}"), space, "wan")?;
        let (v4, v6) = (make_public_address(n), ipv6::make_outside_address(n));
        if families != Families::V6 {
            space.set_links(&[format!("addr add {v4}/15 dev wan"), format!("route add default via {INTERNET_V4}")])?;
        }
        if families != Families::V4 {
            ipv6::connect(space, v6)?;
        }
        Ok((cable, v4, v6))
    }

    /// Returns the number of a public network that nobody has used.
    fn take_number(&mut self) -> u8 {
        self.last = self.last.checked_add(1).expect("a public address is left");
        self.last
    }

    /// Returns the address of the next router in its own home.
    fn choose_gateway(&self) -> Ipv4Addr {
        let subnet = if self.has_equal_subnets { 178 } else { self.last + 1 };
        Ipv4Addr::new(192, 168, subnet, 1)
    }

    fn make_home(&mut self, kind: Kind) -> Result<Home, String> {
        self.make_home_at(kind, self.choose_gateway())
    }

    fn make_home_at(&mut self, kind: Kind, gateway: Ipv4Addr) -> Result<Home, String> {
        let router = Space::new()?;
        let (line, public, _) = self.connect(&router, Families::V4)?;
        Home::set_up(kind, router, line, gateway, public)
    }
}

fn make_public_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(11, 22, number, 2)
}

/// A home network and its router.
#[derive(Debug)]
struct Home {
    kind: Kind,
    gateway: Ipv4Addr,
    /// The public address with which it began.
    public: Ipv4Addr,
    router: Arc<Space>,
    hosts: AtomicU8,
    line: Cable,
}

impl Home {
    fn set_up(kind: Kind, router: Space, line: Cable, gateway: Ipv4Addr, public: Ipv4Addr) -> Result<Self, String> {
        router.set_links(&[
            format!("link add lan address {BRIDGE_ADDRESS} type bridge mcast_snooping 0"),
            "link set lan up".to_owned(),
            format!("addr add {gateway}/24 dev lan"),
        ])?;
        router.forward()?;
        router.filter(kind.rules())?;
        Ok(Self { kind, gateway, public, router: Arc::new(router), hosts: AtomicU8::new(0), line })
    }

    /// Returns an address that no host has had.
    fn lease_address(&self) -> Ipv4Addr {
        let earlier = self.hosts.fetch_add(1, Ordering::Relaxed);
        Ipv4Addr::from_bits(self.gateway.to_bits() + 1 + u32::from(earlier))
    }

    /// Gives a namespace a device in the home network, and returns the address that is meant for it.
    fn plug_in(&self, space: &Space, device: &'static str) -> Result<(Cable, Ipv4Addr), String> {
        let address = self.lease_address();
        let [.., number] = address.octets();
        let cable = Cable::lay(&self.router, "lan", format!("h{number}"), space, device)?;
        Ok((cable, address))
    }

    /// Connects a namespace to the home network, and returns its address there. Of several devices, the lowest metric wins.
    fn connect(&self, space: &Space, device: &'static str, metric: u16) -> Result<(Cable, Ipv4Addr), String> {
        let (cable, address) = self.plug_in(space, device)?;
        self.configure(space, device, address, metric)?;
        Ok((cable, address))
    }

    /// Sets the address and the default route of a device, as DHCP does.
    fn configure(&self, space: &Space, device: &str, address: Ipv4Addr, metric: u16) -> Result<(), String> {
        space.set_links(&[
            format!("addr add {address}/24 dev {device} metric {metric}"),
            format!("route add default via {} dev {device} metric {metric}", self.gateway),
        ])
    }
}

/// A cable from a device in one namespace to a bridge in another.
#[derive(Debug)]
struct Cable {
    switch: Arc<Space>,
    bridge: &'static str,
    end: String,
    device: &'static str,
}

impl Cable {
    fn lay(
        switch: &Arc<Space>,
        bridge: &'static str,
        end: String,
        space: &Space,
        device: &'static str,
    ) -> Result<Self, String> {
        let process = space.process_id();
        switch.set_links(&[format!("link add {end} type veth peer name {device} netns {process}")])?;
        space.set_links(&[format!("link set {device} up")])?;
        switch.set_links(&[format!("link set {end} master {bridge} up")])?;
        Ok(Self { switch: switch.clone(), bridge, end, device })
    }

    fn cut(&self) -> CutOff<'_> {
        self.switch.set_links(&[format!("link set {} nomaster", self.end)]).expect("the cable is pulled");
        CutOff(self)
    }
}

/// A machine in the lab.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) kind: Kind,
    /// Its own address.
    pub(crate) address: IpAddr,
    /// The address that others see; that of the router, if there is one.
    pub(crate) public: IpAddr,
    /// Its stable IPv6 address.
    pub(crate) ipv6: Option<Ipv6Addr>,
    space: Space,
    cable: Cable,
    home: Option<Arc<Home>>,
    families: Families,
    online: OnceLock<()>,
}

/// Packets of a host since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packets {
    pub(crate) received: u64,
    pub(crate) sent: u64,
}

impl Host {
    fn at(home: Arc<Home>) -> Result<Self, String> {
        let space = Space::new()?;
        let (cable, address) = home.connect(&space, "eth0", CABLE_METRIC)?;
        let (kind, public) = (home.kind, home.public.into());
        let (families, online) = (Families::V4, OnceLock::new());
        Ok(Self { kind, address: address.into(), public, ipv6: None, families, space, cable, home: Some(home), online })
    }

    /// Adds a host to the same home network.
    pub(crate) fn beside(&self) -> Self {
        let home = self.home.clone().expect("a host at home");
        Self::at(home).expect("another host at home")
    }

    /// The network namespace of its router.
    pub(crate) fn router(&self) -> &Space {
        &self.home().router
    }

    /// The address of its router in the home network.
    pub(crate) fn gateway(&self) -> Ipv4Addr {
        self.home().gateway
    }

    fn home(&self) -> &Home {
        self.home.as_ref().expect("a host at home")
    }

    /// Runs `ip` commands in the host's network.
    pub(crate) fn set_links(&self, lines: &[String]) {
        self.space.set_links(lines).expect("the links are as they should be");
    }

    /// Runs `work` in this host's network once it is online. Its sockets stay in that network.
    pub(crate) fn inside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.online.get_or_init(|| self.wait_online());
        self.space.inside(work)
    }

    /// Waits until the links are up.
    pub(crate) fn wait_online(&self) {
        let (v4, v6) = (IpAddr::from(INTERNET_V4), IpAddr::from(INTERNET_V6));
        let addresses = match self.families {
            Families::V4 => vec![v4],
            Families::V6 => vec![v6],
            Families::Both => vec![v4, v6],
        };
        for address in addresses {
            self.wait_for_refusal(address);
        }
    }

    /// Waits until an address of the internet itself refuses a connection. All routers let port 80 through.
    fn wait_for_refusal(&self, address: IpAddr) {
        let ask = move || TcpStream::connect_timeout(&(address, 80).into(), Duration::from_millis(50));
        wait_until(Duration::from_secs(10), "a host is online", || {
            let refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
            self.space.inside(ask).is_err_and(refused).then_some(())
        });
    }

    /// Starts a process on this host. A command made by [`tie`](crate::space::tie) ends with the host at the latest.
    pub(crate) fn spawn(&self, mut command: Command) -> io::Result<Child> {
        self.inside(move || command.spawn())
    }

    /// Counts the packets on its network device.
    pub(crate) fn count_packets(&self) -> Packets {
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", self.space.process_id())).expect("it is there");
        let device = format!("{}:", self.cable.device);
        let counts = devices.lines().find_map(|line| line.trim().strip_prefix(&device)).expect("its device");
        let counts: Vec<u64> = counts.split_whitespace().map(|count| count.parse().expect("a number")).collect();
        Packets { received: counts[1], sent: counts[9] }
    }

    /// Silently disconnects the host from all others, until the returned value is dropped.
    pub(crate) fn cut_off(&self) -> CutOff<'_> {
        self.cable.cut()
    }
}

/// Reconnects a host when dropped.
#[derive(Debug)]
pub(crate) struct CutOff<'a>(&'a Cable);

impl Drop for CutOff<'_> {
    fn drop(&mut self) {
        let Cable { switch, bridge, end, .. } = self.0;
        switch.set_links(&[format!("link set {end} master {bridge}")]).expect("the cable is back");
    }
}
