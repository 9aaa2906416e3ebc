//! Tests one home of each kind together with two public nodes.

use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::exchange::Exchange;
use crate::harness::{Node, choose_deadline, neblo, wait_until};
use crate::ipfs::found;
use crate::lab::{Families, Lab};
use crate::nodes::Net;
use crate::router::Kind;
use crate::space::tie;

const READY: Duration = Duration::from_secs(30);

/// Pairs each node with every other one. The order lets different nodes download and serve at the same time.
fn pair_all(nodes: usize) -> Vec<(usize, usize)> {
    (1..nodes).flat_map(|step| (0..nodes).map(move |number| (number, (number + step) % nodes))).collect()
}

/// Every node downloads the file of every other node. The last one has joined with an invitation from a node at home.
pub(crate) fn quick() {
    let lab = Lab::open();
    let end = Instant::now() + Duration::from_secs(110);
    let [friend, others @ ..] = Kind::HOMES;
    let kinds: Vec<_> = [Kind::Open; 2].into_iter().chain(others).collect();
    let mut net = Net::start(lab, &kinds);
    let ready = net.wait_ready(&net.all(), READY);
    assert!(!ready.contains(&None), "not all are ready: {ready:?}");
    net.join(friend, kinds.len() - 1);
    let exchange = Exchange::run(&net, &pair_all(net.nodes.len()), READY, end);
    println!("{exchange}");
    assert!(exchange.failures().is_empty(), "not everything works, see above");
}

/// Nodes with both IP versions connect nodes with only one.
pub(crate) fn families() {
    let mut lab = Lab::open();
    let end = Instant::now() + Duration::from_secs(60);
    let families = [Families::Both, Families::Both, Families::V4, Families::V6, Families::V4, Families::V6];
    let hosts = families.map(|families| lab.public(families));
    let net = Net::start_on(lab, hosts.into());
    let exchange = Exchange::run(&net, &[(2, 3), (3, 2), (4, 5), (5, 4), (0, 5), (3, 1)], READY, end);
    println!("{exchange}");
    assert!(exchange.failures().is_empty(), "not everything works, see above");
    // This is more than the usual limit of a relay's circuit.
    let large = net.publish(2, 16 << 20, choose_deadline(end)).unwrap();
    net.fetch(3, &large, choose_deadline(end)).result.unwrap();
}

/// Nodes of release 0.2.6 and of this one are one circle, and nodes at home reach both.
pub(crate) fn baseline() {
    let baseline = std::env::var_os("NEBLO_BASELINE").expect("NEBLO_BASELINE names the program of release 0.2.6");
    let mut lab = Lab::open();
    let end = Instant::now() + Duration::from_secs(110);
    let founder = lab.host(Kind::Open);
    let mut net = Net::prepare(lab, "join_cost = 3\n".to_owned());
    net.baseline = Some((baseline.into(), vec![1, 2]));
    found(&founder, &net.make_data_dir(), &[]);
    net.resume(founder);
    for _ in 1..4 {
        net.join(Kind::Open, 0);
    }
    let ready = net.wait_ready(&net.all(), READY);
    assert!(!ready.contains(&None), "not all are ready: {ready:?}");
    for kind in [Kind::Port, Kind::Symmetric] {
        net.join(kind, 0);
    }
    let exchange = Exchange::run(&net, &pair_all(net.nodes.len()), READY, end);
    println!("{exchange}");
    assert!(exchange.failures().is_empty(), "not everything works, see above");
}

/// Two nodes on one home network connect directly, not through the router.
pub(crate) fn neighbours() {
    let mut lab = Lab::open();
    let mut hosts: Vec<_> = [Kind::Open, Kind::Open, Kind::Open, Kind::Port].map(|kind| lab.host(kind)).into();
    hosts.push(hosts[3].beside());
    let net = Net::start_on(lab, hosts);
    let ready = net.wait_ready(&net.all(), READY);
    assert!(!ready.contains(&None), "not all are ready: {ready:?}");
    net.wait_neighbours(3, 4, READY);
}

/// Two nodes on one home network find each other without any address.
pub(crate) fn without_addresses() {
    let mut lab = Lab::open();
    let dir = TempDir::with_prefix("neblo-lan-").unwrap();
    let first = lab.host(Kind::Port);
    let hosts = [first.beside(), first];
    let nodes = hosts.each_ref().map(|host| {
        let data_dir = dir.path().join(host.address.to_string());
        Node::start_with(tie(&neblo()), &data_dir, &["--lan"], |command| host.spawn(command))
    });
    wait_until(READY, "they form a ring", || {
        nodes.iter().all(|node| node.status()["ring"]["successors"].as_u64() > Some(0)).then_some(())
    });
}
