//! Tests routers that forward ports on request, as most home routers do: with UPnP, PCP or NAT-PMP.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::harness::{choose_deadline, wait_until};
use crate::ipfs::found;
use crate::lab::{Families, Host, Lab};
use crate::miniupnpd::{ALLOW, DENY, Miniupnpd, Protocol, count_lasting_mappings, count_mappings};
use crate::nodes::Net;
use crate::router::Kind;

const WITHIN: Duration = Duration::from_secs(30);

/// Like a Fritz!Box, the router hears PCP over IPv6 only at its link-local address.
const ONLY_LINK_LOCAL: &str = "
table ip6 local { chain input { type filter hook input priority -1; udp dport 5351 ip6 daddr != fe80::/10 drop; }
}
";

/// Waits until a node's status says that its router does something. Returns the status.
fn wait_router(net: &Net, number: usize, words: &[&str]) -> serde_json::Value {
    let mut before = String::new();
    wait_until(2 * WITHIN, &words.join(" "), || {
        let status = net.nodes[number].status();
        let router = status["router"].as_str()?.to_owned();
        if std::mem::replace(&mut before, router.clone()) != router {
            println!("after {:.1?}, router {number} {router}", net.since.elapsed());
        }
        words.iter().all(|word| router.contains(word)).then_some(status)
    })
}

/// Connects from the first host to the TCP address that a node states at this IP address.
fn connect(net: &Net, status: &serde_json::Value, host: std::net::IpAddr) -> SocketAddr {
    let addresses = status["listen_addrs"].as_array().unwrap().iter().filter_map(|address| address.as_str());
    let mut ports = addresses.filter_map(|address| address.split_once(&format!("/{host}/tcp/"))?.1.split('/').next());
    let at = SocketAddr::new(host, ports.next().unwrap_or_else(|| panic!("{status}")).parse().unwrap());
    wait_until(WITHIN, "the node answers at its forwarded port", || {
        net.hosts[0].inside(move || TcpStream::connect_timeout(&at, Duration::from_secs(2)).ok())
    });
    at
}

/// Each protocol opens a port, another one if that is taken, and closes it when the node stops.
pub(crate) fn each_protocol() {
    let mut lab = Lab::open();
    let homes = Protocol::ALL.map(|_| lab.host(Kind::Port));
    let routers = homes.iter().zip(Protocol::ALL).map(|(host, protocol)| Miniupnpd::start(host, protocol, ALLOW));
    let _routers: Vec<_> = routers.collect();
    let besides = homes.each_ref().map(Host::beside);
    let hosts = [lab.host(Kind::Open)].into_iter().chain(homes).chain(besides).collect();
    let mut net = Net::start_on(lab, hosts);
    for (number, protocol) in (1..).zip(Protocol::ALL) {
        let (public, protocol) = (net.hosts[number].public, format!("({protocol})"));
        let status = wait_router(&net, number, &["forwards TCP", "and UDP", &protocol]);
        assert_eq!(status["reachability"]["state"], "forwarded");
        let port = connect(&net, &status, public).port();
        // The other computer of that home wants the same port. Then it crashes, and gets the same substitute again.
        let substitutes = [(); 2].map(|()| {
            net.restart_with(number + 3, &["--listen", &format!("/ip4/0.0.0.0/tcp/{port}")]);
            connect(&net, &wait_router(&net, number + 3, &[&format!("to {port}"), &protocol]), public).port()
        });
        assert!(substitutes[0] != port && substitutes[0] == substitutes[1], "{port}: {substitutes:?}");

        assert_eq!(count_lasting_mappings(&net.hosts[number]), 2);
        net.nodes[number].run(&["stop"]).expect(0);
        wait_until(WITHIN, "the ports are closed", || (count_mappings(&net.hosts[number]) == 0).then_some(()));
    }
}

/// One router refuses, and says so. Another one lets IPv6 in.
pub(crate) fn refusal_and_ipv6() {
    let mut lab = Lab::open();
    let mut hosts = vec![lab.public(Families::Both), lab.host(Kind::Port), lab.host(Kind::Port)];
    let v6 = lab.add_ipv6(&mut hosts[2]);
    hosts[2].router().filter(ONLY_LINK_LOCAL.to_owned()).expect("the table loads");
    let _routers =
        [Miniupnpd::start(&hosts[1], Protocol::Upnp, DENY), Miniupnpd::start(&hosts[2], Protocol::Pcp, ALLOW)];
    let net = Net::start_on(lab, hosts);
    wait_router(&net, 1, &["refuses to forward ports (UPnP: "]);
    wait_until(WITHIN, "the advice fits the refusal", || {
        net.nodes[1].status()["reachability"]["to_do"].as_str()?.contains("allow this computer").then_some(())
    });
    let at = connect(&net, &wait_router(&net, 2, &["over IPv6 (PCP)"]), v6.into());
    let other = SocketAddr::new(at.ip(), 9);
    let closed = net.hosts[0].inside(move || TcpStream::connect_timeout(&other, Duration::from_millis(300)));
    assert_eq!(closed.unwrap_err().kind(), io::ErrorKind::TimedOut, "the router drops all other ports");
}

/// The provider shares one address among many homes. Then no setting of the router helps, and the advice says what does.
pub(crate) fn shared_address() {
    let mut lab = Lab::open();
    let hosts = vec![lab.host(Kind::Open), lab.add_host_behind_two_routers(), lab.add_host_behind_two_routers()];
    let _routers =
        [Miniupnpd::start(&hosts[1], Protocol::Upnp, ALLOW), Miniupnpd::start(&hosts[2], Protocol::Pcp, ALLOW)];
    let net = Net::start_on(lab, hosts);
    for number in [1, 2] {
        wait_router(&net, number, &["has no public address itself"]);
        let advice = wait_until(WITHIN, "it has advice", || {
            Some(net.nodes[number].status()["reachability"]["to_do"].as_str()?.to_owned())
        });
        assert!(advice.starts_with("ask your internet provider"), "{advice}");
    }
}

/// A user follows the advice of `neblo status`: forwards the node's ports in the router, and restarts the node.
pub(crate) fn forwarded_by_hand() {
    forward_by_hand(false);
}

/// The same if the restarted node meets all its peers over QUIC, so that none has seen its TCP port.
pub(crate) fn forwarded_by_hand_and_met_over_quic() {
    forward_by_hand(true);
}

fn forward_by_hand(is_tcp_late: bool) {
    let lab = Lab::open();
    let mut net = Net::start(lab, &[Kind::Open, Kind::Open, Kind::Port]);
    let end = choose_deadline(Instant::now() + 2 * WITHIN);
    let ask = |net: &Net| net.ask(2, &["status"], end).ok().map(|status| status["reachability"].clone());
    let advice = wait_until(WITHIN, "the node advises to forward its ports", || {
        let advice = ask(&net)?["to_do"].as_str()?.to_owned();
        advice.starts_with("forward ").then_some(advice)
    });
    let host = net.hosts[2].address;
    assert!(advice.contains(&host.to_string()), "{advice}");
    let words: Vec<_> = advice.split([' ', ',']).collect();
    let find_port = |protocol: &str| {
        let named = words.windows(2).find(|pair| pair[0] == protocol)?;
        named[1].parse::<u16>().ok()
    };
    let tcp = find_port("TCP").unwrap_or_else(|| panic!("{advice}"));
    net.hosts[2].forward_port("tcp", tcp, tcp);
    if let Some(udp) = find_port("UDP") {
        net.hosts[2].forward_port("udp", udp, udp);
    }
    if is_tcp_late {
        let public = format!("/ip4/{}/udp/", net.hosts[0].public);
        let over_quic = net.nodes[0].bootstrap.iter().find(|address| address.starts_with(&public));
        let over_quic = over_quic.expect("the first node listens for QUIC").clone();
        net.hosts[2].hold_back_tcp();
        net.restart_with(2, &["--bootstrap", &over_quic]);
        wait_until(WITHIN, "the node has a relay", || (ask(&net)?["state"] == "relayed").then_some(()));
        net.hosts[2].release_tcp();
    } else {
        net.restart_one(2);
    }
    wait_until(WITHIN, "others reach the node at its forwarded port", || {
        (ask(&net)?["state"] == "forwarded").then_some(())
    });
    let public = net.hosts[2].public;
    let connects = net.hosts[1].inside(move || TcpStream::connect((public, tcp)).is_ok());
    assert!(connects, "nobody answers at {public}:{tcp}");
}

/// The router forwards a port to a home node, and others join through it. Hosts in the same home cannot dial that port,
/// so they find the node through a relay.
pub(crate) fn forwarded() {
    let mut lab = Lab::open();
    let mut hosts = vec![lab.host(Kind::Open), lab.host(Kind::Port)];
    let _router = Miniupnpd::start(&hosts[1], Protocol::Upnp, ALLOW);
    let beside = hosts[1].beside();
    hosts.push(beside);
    let net = Net::start_on(lab, hosts);
    let status = wait_router(&net, 1, &["forwards TCP"]);
    let first = status["listen_addrs"][0].as_str().unwrap();
    assert!(first.starts_with(&format!("/ip4/{}/tcp/", net.hosts[1].public)), "TCP comes first: {first}");
    connect(&net, &status, net.hosts[1].public);
    net.wait_neighbours(1, 2, WITHIN);
}

/// The one reachable friend gets another address: first while all run, then while all are off. One message brings the others back.
pub(crate) fn a_new_address() {
    let mut lab = Lab::open();
    let founder = lab.host(Kind::Port);
    let mut routers = vec![Miniupnpd::start(&founder, Protocol::Pcp, ALLOW)];
    let mut net = Net::prepare(lab, "join_cost = 0\n".to_owned());
    found(&founder, &net.make_data_dir(), &[]);
    net.resume(founder);
    wait_router(&net, 0, &["PCP"]);
    // The founder could dial a friend behind a cone router, and would then need no message.
    net.join(Kind::Port, 0);
    net.join(Kind::Port, 0);
    let wait_together = |net: &Net| {
        let is_in = |circle: &serde_json::Value| circle["people_here"] == 3 && circle["has_moved"] == false;
        let are_in = || net.nodes.iter().all(|node| is_in(&node.status()["circle"])).then_some(());
        wait_until(3 * WITHIN, "all are together", are_in);
    };
    wait_together(&net);
    for are_off in [false, true] {
        if are_off {
            net.restart(&[]);
        }
        net.move_host(0);
        routers.push(Miniupnpd::start(&net.hosts[0], Protocol::Pcp, ALLOW));
        if are_off {
            net.restart(&net.all());
        }
        let moved = Instant::now();
        let is_told = || (net.nodes[0].status()["next"]["step"] == "send_address").then(|| moved.elapsed());
        let told = wait_until(3 * WITHIN, "the friend is told", is_told);
        let message = net.ask(0, &["address"], Instant::now() + WITHIN).unwrap();
        let sent = Instant::now();
        for number in [1, 2] {
            assert_eq!(net.nodes[number].status()["circle"]["has_moved"], false);
            net.ask(number, &["join", message["message"].as_str().unwrap()], Instant::now() + WITHIN).unwrap();
        }
        wait_together(&net);
        println!("told after {told:.1?}; together {:.1?} after the message", sent.elapsed());
    }
}
