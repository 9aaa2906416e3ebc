//! A small internet on one machine, with public hosts and home networks behind routers.
//!
//! It is isolated from the real internet. Each public address has its own /24 (or /48), because NEBLO limits the
//! members from one network. Routers have no UPnP, and hosts at home cannot reach their own public address.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use crate::harness::wait_until;
use crate::router::Kind;
use crate::space::Space;

/// Labs with nodes run at the same time. The tests of the lab itself measure short times, so each of them runs alone.
static MACHINE: RwLock<()> = RwLock::new(());

/// `miniupnpd` and kubo ignore the addresses that are reserved for tests. No route leads to the real hosts with these.
const INTERNET_V4: Ipv4Addr = Ipv4Addr::new(11, 22, 0, 1);
const INTERNET_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

/// Local announcements such as mDNS must not cross a host's own router.
const INTERNET_RULES: &str = "
table bridge local {
  chain forward { type filter hook forward priority 0;
    ip daddr 224.0.0.0/4 drop
    ip6 daddr { ff02::fb, ff02::c, ff02::1:3 } drop
  }
}
";

/// A firewall of a host without a router. It drops unrequested packets.
const FIREWALL: &str = r#"
table ip firewall {
  chain input { type filter hook input priority 0; policy drop;
    ct state established,related accept
    iifname != "wan" accept
  }
}
"#;

/// The internet. Hosts can be added to it.
#[derive(Debug)]
pub(crate) struct Lab {
    internet: Arc<Space>,
    /// Number of the latest public address.
    last: u8,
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
            "link add internet type bridge mcast_snooping 0".to_owned(),
            "link set internet up".to_owned(),
            format!("addr add {INTERNET_V4}/15 dev internet"),
            format!("addr add {INTERNET_V6}/32 dev internet nodad"),
        ])?;
        internet.filter(INTERNET_RULES.to_owned())?;
        let mut lab = Self { internet: Arc::new(internet), last: 0, left: Vec::new(), _shared: None, _alone: None };
        // Some kernels have namespaces but lack IPv6 or parts of the packet filter.
        lab.connect(&Space::new()?, Families::Both)?;
        lab.make_home(Kind::Cone)?;
        Ok(lab)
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
        Host { kind: Kind::Open, address, public: address, families, space, cable, home: None, online }
    }

    /// Moves a host to another home of the same kind. It gets another router and another address.
    pub(crate) fn move_host(&mut self, host: &mut Host) {
        let home = self.make_home(host.kind).expect("a router");
        let Cable { switch, end, .. } = &host.cable;
        switch.set_links(&[format!("link del {end}")]).expect("the cable is gone");
        let (cable, address) = home.connect(&host.space).expect("a host at home");
        (host.cable, host.address, host.public) = (cable, address.into(), home.public.into());
        self.left.extend(host.home.replace(Arc::new(home)));
        host.wait_online();
    }

    /// Connects a namespace to the internet, which drops packets to private addresses.
    fn connect(&mut self, space: &Space, families: Families) -> Result<(Cable, Ipv4Addr, Ipv6Addr), String> {
        self.last = self.last.checked_add(1).ok_or("no public address is left")?;
        let n = self.last;
        let cable = Cable::lay(&self.internet, "internet", format!("n{n}"), space, "wan")?;
        let (v4, v6) = (Ipv4Addr::new(11, 22, n, 2), Ipv6Addr::new(0x2001, 0xdb8, n.into(), 0, 0, 0, 0, 2));
        if families != Families::V6 {
            space.set_links(&[format!("addr add {v4}/15 dev wan"), format!("route add default via {INTERNET_V4}")])?;
        }
        if families != Families::V4 {
            space.set_links(&[format!("addr add {v6}/32 dev wan nodad")])?;
        }
        Ok((cable, v4, v6))
    }

    fn make_home(&mut self, kind: Kind) -> Result<Home, String> {
        let router = Space::new()?;
        let (cable, public, _) = self.connect(&router, Families::V4)?;
        let network = self.last;
        router.set_links(&[
            "link add lan type bridge mcast_snooping 0".to_owned(),
            "link set lan up".to_owned(),
            format!("addr add 192.168.{network}.1/24 dev lan"),
        ])?;
        router.forward()?;
        router.filter(kind.rules())?;
        Ok(Home { kind, network, public, router: Arc::new(router), hosts: AtomicU8::new(0), _cable: cable })
    }
}

/// A home network and its router.
#[derive(Debug)]
struct Home {
    kind: Kind,
    network: u8,
    public: Ipv4Addr,
    router: Arc<Space>,
    hosts: AtomicU8,
    _cable: Cable,
}

impl Home {
    /// Connects a namespace to the home network, and returns its address there.
    fn connect(&self, space: &Space) -> Result<(Cable, Ipv4Addr), String> {
        let (network, number) = (self.network, self.hosts.fetch_add(1, Ordering::Relaxed) + 2);
        let cable = Cable::lay(&self.router, "lan", format!("h{number}"), space, "eth0")?;
        let address = Ipv4Addr::new(192, 168, network, number);
        space.set_links(&[
            format!("addr add {address}/24 dev eth0"),
            format!("route add default via 192.168.{network}.1"),
        ])?;
        Ok((cable, address))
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
}

/// A machine in the lab.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) kind: Kind,
    /// Its own address.
    pub(crate) address: IpAddr,
    /// The address that others see; that of the router, if there is one.
    pub(crate) public: IpAddr,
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
        let (cable, address) = home.connect(&space)?;
        let (kind, public) = (home.kind, home.public.into());
        let (families, online) = (Families::V4, OnceLock::new());
        Ok(Self { kind, address: address.into(), public, families, space, cable, home: Some(home), online })
    }

    /// Adds a host to the same home network.
    pub(crate) fn beside(&self) -> Self {
        let home = self.home.clone().expect("a host at home");
        Self::at(home).expect("another host at home")
    }

    /// The network namespace of its router.
    pub(crate) fn router(&self) -> &Space {
        &self.home.as_ref().expect("a host at home").router
    }

    /// Gives the host's home an IPv6 network. Returns the host's address there.
    pub(crate) fn add_ipv6(&self) -> Ipv6Addr {
        let Home { network, router, .. } = &**self.home.as_ref().expect("a host at home");
        let at = |subnet, last| Ipv6Addr::new(0x2001, 0xdb8, (*network).into(), subnet, 0, 0, 0, last);
        let (outside, inside, own) = (at(0, 2), at(1, 1), at(1, 7));
        // As with real routers, the hosts know only its link-local address.
        let addresses = [format!("{outside}/32 dev wan"), format!("{inside}/64 dev lan"), "fe80::1/64 dev lan".into()];
        router.set_links(&addresses.map(|address| format!("addr add {address} nodad"))).expect("the router has IPv6");
        router.inside(|| fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1")).expect("it forwards IPv6");
        self.set_links(&[format!("addr add {own}/64 dev eth0 nodad"), "route add default via fe80::1 dev eth0".into()]);
        own
    }

    /// Lets this public host send to the IPv6 network of a home.
    pub(crate) fn add_route_to(&self, host: Ipv6Addr) {
        let [a, b, home, ..] = host.segments();
        self.set_links(&[format!("route add {host}/128 via {}", Ipv6Addr::new(a, b, home, 0, 0, 0, 0, 2))]);
    }

    /// Runs `ip` commands in the host's network.
    pub(crate) fn set_links(&self, lines: &[String]) {
        self.space.set_links(lines).expect("the links are as they should be");
    }

    /// Drops incoming connections on a host without a router.
    pub(crate) fn block_incoming(&self) {
        self.space.filter(FIREWALL.to_owned()).expect("the firewall loads");
    }

    /// Ends [`block_incoming`](Self::block_incoming).
    pub(crate) fn allow_incoming(&self) {
        self.space.filter("delete table ip firewall\n".to_owned()).expect("the firewall is gone");
    }

    /// Runs `work` in this host's network once it is online. Its sockets stay in that network.
    pub(crate) fn inside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.online.get_or_init(|| self.wait_online());
        self.space.inside(work)
    }

    /// Waits until the links are up. Then the internet's own address refuses connections.
    fn wait_online(&self) {
        let (v4, v6) = (IpAddr::from(INTERNET_V4), IpAddr::from(INTERNET_V6));
        let addresses = match self.families {
            Families::V4 => vec![v4],
            Families::V6 => vec![v6],
            Families::Both => vec![v4, v6],
        };
        for address in addresses {
            let ask = move || TcpStream::connect_timeout(&(address, 1).into(), Duration::from_millis(50));
            wait_until(Duration::from_secs(10), "a host is online", || {
                let refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
                self.space.inside(ask).is_err_and(refused).then_some(())
            });
        }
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
        self.cable.switch.set_links(&[format!("link set {} nomaster", self.cable.end)]).expect("the cable is pulled");
        CutOff(&self.cable)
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
