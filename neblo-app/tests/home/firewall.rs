//! Tests a public host behind a firewall that drops incoming connections.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::exchange::Exchange;
use crate::harness::{Node, is_one_ring, wait_until};
use crate::lab::Lab;
use crate::nodes::Net;
use crate::router::Kind;

/// Two tests of the address must fail, and each takes several seconds.
const WITHIN: Duration = Duration::from_secs(60);

/// The host uses relays until somebody can connect to it.
pub(crate) fn firewall() {
    let mut lab = Lab::open();
    let kinds = [Kind::Open, Kind::Open, Kind::Open, Kind::Port];
    let hosts: Vec<_> = kinds.into_iter().map(|kind| lab.host(kind)).collect();
    hosts[1].block_incoming();
    let net = Net::start_on(lab, hosts);
    let ask = || net.ask(1, &["status"], Instant::now() + WITHIN).ok();
    let status = wait_until(WITHIN, "the host uses relays, and names its firewall", || {
        let status = ask()?;
        let names_it = status["reachability"]["to_do"].as_str()?.contains("through the firewall");
        (names_it && status["reachability"]["state"] == "relayed").then_some(status)
    });
    // The others may have lost the host while their dials to its own address failed.
    wait_until(WITHIN, "all four are ready, and in one ring and subgroup", || {
        let all: Vec<_> = net.nodes.iter().map(Node::status).collect();
        let is_whole = all.iter().all(|status| status["ready"] == true && status["subgroup"]["members"] == 4);
        (is_whole && is_one_ring(&all.iter().collect::<Vec<_>>())).then_some(())
    });
    let ready_within = net.since.elapsed() + WITHIN;
    let exchange =
        Exchange::run(&net, &[(0, 1), (1, 2), (2, 1), (3, 1), (1, 3)], ready_within, Instant::now() + WITHIN);
    println!("{exchange}");
    assert!(exchange.failures().is_empty(), "not everything works, see above");

    net.hosts[1].allow_incoming();
    let own = format!("/ip4/{}/tcp/", net.hosts[1].address);
    let addresses = status["listen_addrs"].as_array().expect("its addresses");
    let port = addresses.iter().find_map(|address| address.as_str()?.strip_prefix(&own)?.split('/').next());
    let at = (net.hosts[1].address, port.expect("a TCP port").parse::<u16>().unwrap());
    // A test that began before may still fail, so one connection is not always enough.
    wait_until(WITHIN, "the host is reached, and counts as public again", || {
        let is_reached = net.hosts[2].inside(move || TcpStream::connect(at).is_ok());
        (is_reached && ask()?["reachability"]["state"] == "public").then_some(())
    });
}
