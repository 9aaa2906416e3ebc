//! Asks the home router to forward ports (UPnP).
//!
//! libp2p's client searches for the router only once. But laptops move, and routers that restart forget the ports. The client
//! also asks for every address of this machine. If the router refuses a port for one of them, such as a container's, the client
//! stops asking for that port. So this node starts a new client in each network, and tells it only one address.

use std::net::{IpAddr, Ipv4Addr};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use libp2p::core::transport::ListenerId;
use libp2p::swarm::behaviour::{ExpiredListenAddr, NewListenAddr};
use libp2p::swarm::{FromSwarm, NetworkBehaviour, THandlerInEvent, ToSwarm, dummy};
use libp2p::{Multiaddr, upnp};
use neblo_behaviour::protocol::backoff::Backoff;
use neblo_behaviour::swarm::address::is_at;

use super::host_names::find_source;

/// The address at which clients search for routers.
const ROUTERS: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);
/// Interval between checks of this machine's address, and shortest pause between searches.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Time for a router to forward the ports again. Tuned by hand: the search alone may take ten seconds.
const FORWARDED_WITHIN: Duration = Duration::from_secs(20);
/// Pauses between searches while the router forwards too few ports. The first ones are shorter, because it may be starting.
/// Tuned by hand: it may also keep a port for another address for up to an hour.
const SEARCH: Backoff = Backoff { first: FORWARDED_WITHIN, longest: Duration::from_secs(300) };

/// libp2p's UPnP client, which starts again in a new network.
pub(crate) struct PortForwarding<B = upnp::tokio::Behaviour> {
    /// The client, while this machine has a home network.
    client: Option<B>,
    /// The previous client. It may still close ports.
    former: Option<B>,
    /// Starts a client, which searches for the router.
    start: fn() -> B,
    /// Finds this machine's address on the home network.
    find_home: fn() -> Option<Ipv4Addr>,
    /// This machine's address on the home network.
    pub(in crate::node) home: Option<Ipv4Addr>,
    listening: Vec<(ListenerId, Multiaddr)>,
    /// The router's addresses that lead to this node.
    forwarded: Vec<Multiaddr>,
    /// Forwarded addresses that the router has not confirmed since the last search began.
    unconfirmed: Vec<Multiaddr>,
    checked: Option<Instant>,
    searched: Instant,
    /// Searches in a row because ports are missing.
    repeated: u32,
    /// Whether the next check starts a search even if nothing has changed.
    is_due: bool,
}

impl Default for PortForwarding {
    fn default() -> Self {
        Self::new(upnp::tokio::Behaviour::default, find_home)
    }
}

/// Returns this machine's address on the network where a client searches for routers.
fn find_home() -> Option<Ipv4Addr> {
    match find_source(ROUTERS.into())? {
        IpAddr::V4(ip) if ip.is_private() => Some(ip),
        _ => None,
    }
}

/// Returns the listen addresses with this IP address.
fn list_at(all: &[(ListenerId, Multiaddr)], home: Option<Ipv4Addr>) -> impl Iterator<Item = (ListenerId, &Multiaddr)> {
    all.iter().filter(move |(_, address)| is_at(address, home)).map(|(listener, address)| (*listener, address))
}

impl<B: NetworkBehaviour> PortForwarding<B> {
    fn new(start: fn() -> B, find_home: fn() -> Option<Ipv4Addr>) -> Self {
        Self {
            client: None,
            former: None,
            start,
            find_home,
            home: None,
            listening: Vec::new(),
            forwarded: Vec::new(),
            unconfirmed: Vec::new(),
            checked: None,
            searched: Instant::now(),
            repeated: 0,
            is_due: false,
        }
    }

    /// Searches for the router again within seconds, and asks it to forward all ports.
    pub(in crate::node) fn search_again(&mut self) {
        self.is_due = true;
    }

    /// Starts a search if this machine has moved, or if ports are missing.
    fn check(&mut self, now: Instant) {
        if self.checked.is_some_and(|checked| now < checked + CHECK_EVERY) {
            return;
        }
        self.checked = Some(now);
        if now > self.searched + FORWARDED_WITHIN {
            self.former = None;
        }
        let home = (self.find_home)();
        let is_missing = self.forwarded.len() < list_at(&self.listening, home).count();
        if home != self.home || self.is_due {
            self.repeated = 0;
            self.search(home, now);
        } else if is_missing && now >= self.searched + SEARCH.after(self.repeated) {
            self.repeated = self.repeated.saturating_add(1);
            self.search(home, now);
        }
    }

    fn search(&mut self, home: Option<Ipv4Addr>, now: Instant) {
        if home != self.home
            && let Some(client) = &mut self.client
        {
            // A router refuses a port that it still forwards to another address.
            for (listener_id, addr) in list_at(&self.listening, self.home) {
                client.on_swarm_event(FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }));
            }
        }
        self.former = self.client.take().or_else(|| self.former.take());
        (self.home, self.searched, self.is_due) = (home, now, false);
        self.unconfirmed.append(&mut self.forwarded);
        if home.is_some() {
            let client = self.client.insert((self.start)());
            for (listener_id, addr) in list_at(&self.listening, home) {
                client.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
            }
        }
    }

    /// Removes and returns an address that the router no longer forwards.
    fn take_lost(&mut self, now: Instant) -> Option<Multiaddr> {
        self.unconfirmed.pop_if(|_| now > self.searched + FORWARDED_WITHIN)
    }
}

impl<B: NetworkBehaviour<ConnectionHandler = dummy::ConnectionHandler>> NetworkBehaviour for PortForwarding<B> {
    type ToSwarm = B::ToSwarm;

    use_no_connection!();

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match &event {
            FromSwarm::NewListenAddr(new) => {
                self.listening.push((new.listener_id, new.addr.clone()));
                if is_at(new.addr, self.home)
                    && let Some(client) = &mut self.client
                {
                    client.on_swarm_event(event);
                }
            }
            FromSwarm::ExpiredListenAddr(gone) => {
                self.listening.retain(|(listener, address)| (*listener, address) != (gone.listener_id, gone.addr));
                if is_at(gone.addr, self.home) {
                    self.client.iter_mut().chain(&mut self.former).for_each(|client| client.on_swarm_event(event));
                    // Another home network may use the same addresses.
                    self.is_due = true;
                }
            }
            _ => {}
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        // The node polls its swarm twice a second, so this needs no timer.
        let now = Instant::now();
        self.check(now);
        if let Some(address) = self.take_lost(now) {
            return Poll::Ready(ToSwarm::ExternalAddrExpired(address));
        }
        while self.former.as_mut().is_some_and(|former| former.poll(cx).is_ready()) {}
        let Some(client) = &mut self.client else { return Poll::Pending };
        let polled = client.poll(cx);
        match &polled {
            Poll::Ready(ToSwarm::ExternalAddrConfirmed(address)) => {
                self.unconfirmed.retain(|lost| lost != address);
                self.forwarded.push(address.clone());
            }
            Poll::Ready(ToSwarm::ExternalAddrExpired(address)) => self.forwarded.retain(|lost| lost != address),
            _ => {}
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    thread_local! {
        static HOME: Cell<Option<Ipv4Addr>> = const { Cell::new(None) };
        static REQUESTS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    }

    /// Notes its requests instead of sending any.
    struct Recorder;

    impl Recorder {
        fn start() -> Self {
            REQUESTS.with_borrow_mut(|all| all.push("search".into()));
            Self
        }
    }

    impl NetworkBehaviour for Recorder {
        type ToSwarm = std::convert::Infallible;

        use_no_connection!();

        fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
            let request = match event {
                FromSwarm::NewListenAddr(new) => format!("open {}", new.addr),
                FromSwarm::ExpiredListenAddr(gone) => format!("close {}", gone.addr),
                _ => return,
            };
            REQUESTS.with_borrow_mut(|all| all.push(request));
        }

        fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
            Poll::Pending
        }
    }

    /// A machine whose address and checks the test controls.
    struct Machine {
        forwarding: PortForwarding<Recorder>,
        listener_id: ListenerId,
        now: Instant,
    }

    impl Machine {
        fn start() -> Self {
            let forwarding = PortForwarding::new(Recorder::start, || HOME.get());
            let now = forwarding.searched;
            Self { forwarding, listener_id: ListenerId::next(), now }
        }

        fn listen(&mut self, address: &str) {
            let (listener_id, addr) = (self.listener_id, &address.parse().unwrap());
            self.forwarding.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
        }

        fn lose(&mut self, address: &str) {
            let (listener_id, addr) = (self.listener_id, &address.parse().unwrap());
            self.forwarding.on_swarm_event(FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }));
        }

        /// Moves to a network, and returns the requests of the next check.
        fn check_at(&mut self, home: Option<[u8; 4]>) -> Vec<String> {
            HOME.set(home.map(Ipv4Addr::from));
            self.now += CHECK_EVERY;
            self.forwarding.check(self.now);
            REQUESTS.take()
        }
    }

    const WIFI: [u8; 4] = [192, 168, 1, 7];
    const CABLE: [u8; 4] = [192, 168, 1, 8];

    #[test]
    fn the_router_forwards_ports_to_one_address_and_closes_them_for_the_last_one() {
        let mut machine = Machine::start();
        machine.listen("/ip4/172.17.0.1/tcp/1");
        assert!(machine.check_at(None).is_empty());
        machine.listen("/ip4/192.168.1.7/tcp/1");
        assert_eq!(machine.check_at(Some(WIFI)), ["search", "open /ip4/192.168.1.7/tcp/1"]);
        machine.listen("/ip4/192.168.1.7/udp/1/quic-v1");
        // Containers start.
        machine.listen("/ip4/172.18.0.1/tcp/1");
        assert_eq!(machine.check_at(Some(WIFI)), ["open /ip4/192.168.1.7/udp/1/quic-v1"]);
        machine.listen("/ip4/192.168.1.8/tcp/1");
        let closed = ["close /ip4/192.168.1.7/tcp/1", "close /ip4/192.168.1.7/udp/1/quic-v1"];
        assert_eq!(machine.check_at(Some(CABLE)), [&closed[..], &["search", "open /ip4/192.168.1.8/tcp/1"]].concat());
    }

    #[test]
    fn another_home_with_the_same_numbers_starts_one_search() {
        let mut machine = Machine::start();
        machine.listen("/ip4/192.168.1.7/tcp/1");
        machine.check_at(Some(WIFI));
        for _ in 0..3 {
            machine.lose("/ip4/192.168.1.7/tcp/1");
            machine.listen("/ip4/192.168.1.7/tcp/1");
            machine.forwarding.check(machine.now);
        }
        let searches = machine.check_at(Some(WIFI)).iter().filter(|request| *request == "search").count();
        assert_eq!((searches, machine.forwarding.listening.len()), (1, 1));
        assert!(machine.check_at(Some(WIFI)).is_empty());
    }

    #[test]
    fn a_router_that_forwards_too_little_is_asked_again() {
        let mut machine = Machine::start();
        machine.listen("/ip4/192.168.1.7/tcp/1");
        machine.check_at(Some(WIFI));
        machine.now += SEARCH.longest;
        assert_eq!(machine.check_at(Some(WIFI)), ["search", "open /ip4/192.168.1.7/tcp/1"]);
        let forwarded: Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
        machine.forwarding.forwarded.push(forwarded.clone());
        machine.now += SEARCH.longest;
        assert!(machine.check_at(Some(WIFI)).is_empty());
        // The next router forwards nothing.
        machine.forwarding.search_again();
        assert_eq!(machine.check_at(Some(WIFI))[0], "search");
        let late = machine.now + FORWARDED_WITHIN;
        assert_eq!(machine.forwarding.take_lost(late), None);
        assert_eq!(machine.forwarding.take_lost(late + Duration::from_millis(1)), Some(forwarded));
    }
}
