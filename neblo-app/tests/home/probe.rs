//! Tests the lab itself with plain sockets.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use tokio::net::TcpSocket;

use crate::lab::{Families, Host, Lab};
use crate::nodes::do_at_once;
use crate::router::Kind;

/// Time limit for packets that must arrive.
const SOON: Duration = Duration::from_secs(3);
/// A packet that has not arrived by then is lost.
const NEVER: Duration = Duration::from_millis(400);

/// The ports that a router uses for one socket at home, and the remotes that may send to it.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    one_port: bool,
    same_as_inside: bool,
    heard: BTreeSet<&'static str>,
}

fn open_udp(host: &Host, port: u16) -> UdpSocket {
    let any = unspecified(host);
    host.inside(move || UdpSocket::bind((any, port))).expect("a free port")
}

fn unspecified(host: &Host) -> IpAddr {
    match host.address {
        IpAddr::V4(_) => IpAddr::from([0; 4]),
        IpAddr::V6(_) => IpAddr::from([0; 16]),
    }
}

/// Receives the next packet and its sender.
fn receive(socket: &UdpSocket, within: Duration) -> Option<(Vec<u8>, SocketAddr)> {
    let mut packet = [0; 64];
    socket.set_read_timeout(Some(within)).unwrap();
    let (len, from) = socket.recv_from(&mut packet).ok()?;
    Some((packet[..len].to_vec(), from))
}

/// Sends from one port at home to two ports of `a` and one of `b`.
fn probe_udp(home: &Host, a: &Host, b: &Host) -> Option<Seen> {
    let servers = [open_udp(a, 7001), open_udp(a, 7002), open_udp(b, 7001)];
    let at = [(a.address, 7001), (a.address, 7002), (b.address, 7001)];
    let socket = open_udp(home, 4001);
    at.iter().for_each(|to| assert_eq!(socket.send_to(b"ports", to).unwrap(), 5));
    let ports: Vec<_> = servers.iter().map_while(|server| Some(receive(server, NEVER)?.1.port())).collect();
    if ports.len() < at.len() {
        assert!(ports.is_empty(), "only some of it passes: {ports:?}");
        return None;
    }

    let socket = open_udp(home, 4002);
    socket.send_to(b"filter", at[0]).unwrap();
    let (_, router) = receive(&servers[0], SOON).expect("it passes again");
    let names = ["asked", "another port", "another host"];
    for (server, name) in servers.iter().zip(names) {
        server.send_to(name.as_bytes(), router).unwrap();
    }
    let mut heard = BTreeSet::new();
    while let Some((packet, _)) = receive(&socket, NEVER) {
        heard.extend(names.iter().filter(|name| name.as_bytes() == packet));
    }
    let one_port = ports.iter().all(|port| *port == ports[0]);
    Some(Seen { one_port, same_as_inside: ports[0] == 4001, heard })
}

fn open_tcp(host: &Host, port: u16) -> TcpSocket {
    let any = SocketAddr::new(unspecified(host), port);
    let open = move || -> io::Result<_> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(any)?;
        Ok(socket)
    };
    host.inside(open).expect("a free port")
}

fn connect(socket: TcpSocket, to: SocketAddr, within: Duration) -> Option<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let stream = tokio::time::timeout(within, socket.connect(to)).await.ok()?.ok()?;
        stream.into_std().ok()
    })
}

fn listen(host: &Host, port: u16) -> std::net::TcpListener {
    host.inside(move || std::net::TcpListener::bind(("0.0.0.0", port))).expect("a free port")
}

/// Connects from one port at home to `a` and `b`. Then `b` connects to the address that it saw.
fn probe_tcp(home: &Host, a: &Host, b: &Host) -> Seen {
    let mut open = Vec::new();
    let mut seen = Vec::new();
    for server in [a, b] {
        let listener = listen(server, 7001);
        let to = (server.address, 7001).into();
        open.push(connect(open_tcp(home, 4001), to, SOON).expect("TCP passes"));
        let (stream, from) = listener.accept().unwrap();
        open.push(stream);
        seen.push(from);
    }
    let _listener = listen(home, 4001);
    let heard = connect(open_tcp(b, 0), seen[0], NEVER).map(|_| "another host");
    Seen { one_port: seen[0] == seen[1], same_as_inside: seen[0].port() == 4001, heard: heard.into_iter().collect() }
}

pub(crate) fn routers_do_what_their_kinds_say() {
    let mut lab = Lab::open_alone();
    let kinds = [Kind::Open].into_iter().chain(Kind::HOMES);
    let hosts: Vec<_> = kinds.map(|kind| [kind, Kind::Open, Kind::Open].map(|kind| lab.host(kind))).collect();
    let anyone = ["another host", "another port", "asked"];
    // Each probe waits for packets that must not come, so all kinds wait together.
    do_at_once(hosts.len(), &hosts, |[home, a, b]| {
        let kind = home.kind;
        assert_eq!(home.address == home.public, kind == Kind::Open);
        let kept = kind != Kind::Symmetric;
        let heard = if matches!(kind, Kind::Open | Kind::Cone) { &anyone[..] } else { &anyone[2..] };
        let udp = Seen { one_port: kept, same_as_inside: kept, heard: heard.iter().copied().collect() };
        assert_eq!(probe_udp(home, a, b), (kind != Kind::UdpBlocked).then_some(udp), "UDP, {kind}");
        let heard = if kind == Kind::Open { &anyone[..1] } else { &[] };
        let tcp = Seen { one_port: kept, same_as_inside: kept, heard: heard.iter().copied().collect() };
        assert_eq!(probe_tcp(home, a, b), tcp, "TCP, {kind}");
    });
}

/// Whether two hosts at home hear each other after a third host has told them their addresses.
fn punch_udp(homes: [&Host; 2], meet: &Host) -> bool {
    let server = open_udp(meet, 0);
    let at = (meet.address, server.local_addr().unwrap().port());
    let sockets = homes.map(|home| open_udp(home, 0));
    let mut others = Vec::new();
    for socket in &sockets {
        socket.send_to(b"here", at).unwrap();
        let Some((_, from)) = receive(&server, NEVER) else { return false };
        others.insert(0, from);
    }
    let (mut heard, end) = ([false; 2], Instant::now() + 2 * NEVER);
    while heard != [true; 2] && Instant::now() < end {
        for (socket, other) in sockets.iter().zip(&others) {
            socket.send_to(b"punch", other).unwrap();
        }
        for place in 0..2 {
            // Answers go to the sender's port, which may differ from the port that the server saw.
            if let Some((_, from)) = receive(&sockets[place], NEVER / 8) {
                (heard[place], others[place]) = (true, from);
            }
        }
    }
    heard == [true; 2]
}

/// The same over TCP, with both hosts connecting at once.
fn punch_tcp(homes: [&Host; 2], meet: &Host) -> bool {
    let server = listen(meet, 0);
    let at = (meet.address, server.local_addr().unwrap().port()).into();
    let mut open = Vec::new();
    let known = homes.map(|home| {
        let stream = connect(open_tcp(home, 0), at, SOON).expect("TCP passes");
        let inside = stream.local_addr().unwrap().port();
        let (accepted, outside) = server.accept().unwrap();
        open.extend([stream, accepted]);
        (open_tcp(home, inside), outside)
    });
    let [(first, first_at), (second, second_at)] = known;
    std::thread::scope(|scope| {
        let other = scope.spawn(move || connect(second, first_at, SOON));
        let stream = connect(first, second_at, SOON);
        stream.is_some() && other.join().unwrap().is_some()
    })
}

pub(crate) fn holes_are_punched_where_routers_allow_it() {
    let mut lab = Lab::open_alone();
    let meet = lab.host(Kind::Open);
    let homes = Kind::HOMES.map(|kind| [lab.host(kind), lab.host(kind)]);
    std::thread::scope(|scope| {
        for (place, [one, _]) in homes.iter().enumerate() {
            for [_, other] in &homes[place..] {
                let (pair, kinds, meet) = ([one, other], [one.kind, other.kind], &meet);
                let is = |kind: Kind| kinds.contains(&kind);
                // A symmetric router's next port is unpredictable, but a cone router accepts packets from any port.
                let udp = !is(Kind::UdpBlocked) && (!is(Kind::Symmetric) || is(Kind::Cone));
                let tcp = !is(Kind::Symmetric);
                scope.spawn(move || assert_eq!(punch_udp(pair, meet), udp, "UDP, {kinds:?}"));
                scope.spawn(move || assert_eq!(punch_tcp(pair, meet), tcp, "TCP, {kinds:?}"));
            }
        }
    });
}

pub(crate) fn hosts_of_one_home_talk_and_families_do_not_mix() {
    let mut lab = Lab::open_alone();
    let hears = |from: &Host, to: &Host| {
        let server = open_udp(to, 0);
        let at = (to.address, server.local_addr().unwrap().port());
        let any = unspecified(to);
        let socket = from.inside(move || UdpSocket::bind((any, 0))).expect("a free port");
        // A host with only the other IP version cannot send there.
        socket.send_to(b"hello", at).is_ok() && receive(&server, NEVER).is_some()
    };
    let (home, elsewhere) = (lab.host(Kind::Port), lab.host(Kind::Port));
    let beside = home.beside();
    assert!(hears(&home, &beside) && hears(&beside, &home));
    assert!(!hears(&elsewhere, &home));

    let [v4, v6, both] = [Families::V4, Families::V6, Families::Both].map(|families| lab.public(families));
    assert!(hears(&both, &v4) && hears(&both, &v6));
    assert!(!hears(&v4, &v6) && !hears(&v6, &v4));
}

pub(crate) fn a_host_is_counted_and_cut_off() {
    let mut lab = Lab::open_alone();
    let (home, server) = (lab.host(Kind::Port), lab.host(Kind::Open));
    let (socket, answers) = (open_udp(&home, 0), open_udp(&server, 7001));
    let ask = |within| {
        socket.send_to(b"hello", (server.address, 7001)).unwrap();
        receive(&answers, within).is_some()
    };
    assert!(ask(SOON));
    let before = home.count_packets();
    (0..100).for_each(|_| assert!(ask(SOON)));
    let sent = home.count_packets().sent - before.sent;
    assert!((100..110).contains(&sent), "{sent}");
    let cut_off = home.cut_off();
    assert!(!ask(NEVER));
    drop(cut_off);
    assert!(ask(SOON));
}

pub(crate) fn a_host_moves_to_another_home() {
    let mut lab = Lab::open_alone();
    let (mut host, server) = (lab.host(Kind::Port), lab.host(Kind::Open));
    let answers = open_udp(&server, 7001);
    let find_public = |host: &Host| {
        open_udp(host, 0).send_to(b"hello", (server.address, 7001)).unwrap();
        receive(&answers, SOON).expect("it passes").1.ip()
    };
    let before = host.public;
    assert_eq!(find_public(&host), before);
    lab.move_host(&mut host);
    assert_ne!(host.public, before);
    assert_eq!(find_public(&host), host.public);
}
