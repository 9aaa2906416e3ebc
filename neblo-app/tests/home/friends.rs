//! Tests a group of four friends. One has a public address, and the others are behind home routers.

use std::thread;
use std::time::{Duration, Instant};

use crate::exchange::show;
use crate::harness::{Signal, choose_deadline, pause_polling, wait_until};
use crate::lab::Lab;
use crate::nodes::{Net, Published};
use crate::router::Kind;

/// A photo.
const PHOTO: usize = 5_000_000;
const READY: Duration = Duration::from_secs(30);

/// Starts the first friend, and others at home. Each of them reaches the first one over one transport.
fn meet(lab: Lab, homes: &[(Kind, &str)]) -> Net {
    let mut net = Net::start(lab, &[Kind::Open]);
    for (kind, transport) in homes {
        net.add(*kind, transport);
    }
    net.since = Instant::now();
    net
}

/// Homes whose routers let holes through. Each one starts with another transport than its neighbour.
const HOMES: [(Kind, &str); 3] = [(Kind::Port, "udp"), (Kind::Cone, "tcp"), (Kind::Port, "tcp")];

/// Waits until all nodes are connected directly. Returns how long it took since `since`, or `None` if it was too slow.
fn wait_direct(net: &Net, since: Instant, within: Duration) -> Option<Duration> {
    let deadline = choose_deadline(since + within);
    while Instant::now() < deadline {
        if net.list_indirect().is_empty() {
            return Some(since.elapsed());
        }
        pause_polling(since);
    }
    None
}

fn publish(net: &Net, number: usize) -> Published {
    let publish = || net.publish(number, PHOTO, Instant::now() + Duration::from_secs(10)).ok();
    wait_until(Duration::from_secs(60), "a friend publishes a photo", publish)
}

/// Downloads a photo. Returns how long it took.
fn fetch(net: &Net, number: usize, photo: &Published) -> Duration {
    let began = Instant::now();
    net.fetch(number, photo, choose_deadline(began + Duration::from_secs(60))).result.unwrap();
    began.elapsed()
}

/// All friends get direct connections, whichever transport each one has used before. So does one that has moved.
pub(crate) fn friends() {
    let mut net = meet(Lab::open(), &HOMES);
    let met = wait_direct(&net, net.since, READY);
    assert!(met.is_some(), "relayed: {:?}", net.list_indirect());
    net.move_host(3);
    // The others still know its former connections. Until it has published, they may be the latest ones.
    let since = Instant::now();
    let photo = publish(&net, 3);
    let moved = wait_direct(&net, since, 2 * READY);
    assert!(moved.is_some(), "relayed after the move: {:?}", net.list_indirect());
    let all_are_here = || net.nodes.iter().all(|node| node.status()["computers"]["here"] == 4).then_some(());
    wait_until(Duration::from_secs(60), "all friends see each other", all_are_here);
    println!("direct after {}, and {} after a move", show(met), show(moved));
    println!("a photo took {:.1?}", fetch(&net, 1, &photo));
}

/// Routers let no hole through, so all goes through the first friend.
pub(crate) fn relayed_friends() {
    let net = meet(Lab::open_alone(), &[(Kind::Symmetric, "udp"), (Kind::UdpBlocked, "tcp"), (Kind::Symmetric, "tcp")]);
    let photo = publish(&net, 1);
    let took = [2, 3].map(|number| fetch(&net, number, &photo));
    println!("a relayed photo took {took:.1?}");
    assert!(!net.list_indirect().is_empty());
    let film = net.publish(2, 64 << 20, choose_deadline(Instant::now() + READY)).unwrap();
    let began = Instant::now();
    net.fetch(3, &film, choose_deadline(began + 2 * READY)).result.unwrap();
    println!("64 MiB took {:.1?}", began.elapsed());
}

/// Measures how long direct connections take after `since`, and then a photo between any two friends at home.
fn measure(net: &Net, what: &str, since: Instant) {
    let direct = wait_direct(net, since, 2 * READY);
    let photos = [1, 2, 3].map(|number| publish(net, number));
    let pairs = (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))).filter(|(from, to)| from != to);
    let took = pairs.map(|(from, to)| fetch(net, to, &photos[from - 1])).max().unwrap();
    println!("{what}: direct after {}; the slowest photo took {took:.1?}", show(direct));
    assert!(direct.is_some_and(|direct| direct < READY), "relayed: {:?}", net.list_indirect());
}

pub(crate) fn friends_start_often() {
    for start in 0..15 {
        let mut homes = HOMES;
        // Any of them may have used another transport than the others.
        homes.rotate_left(start % 3);
        let net = meet(Lab::open_alone(), &homes);
        measure(&net, &format!("start {start}"), net.since);
    }
}

pub(crate) fn a_friend_sleeps() {
    let mut net = meet(Lab::open(), &HOMES);
    for moves in [false, true, false, true] {
        net.nodes[3].signal(Signal::Stop);
        if moves {
            net.move_host(3);
        }
        // Routers forget connections meanwhile.
        thread::sleep(Duration::from_secs(200));
        net.nodes[3].signal(Signal::Continue);
        let place = if moves { "in another home" } else { "at home" };
        measure(&net, &format!("after waking up {place}"), Instant::now());
    }
}
