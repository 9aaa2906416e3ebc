//! Measures one link between two hosts on a poor line: its speed, and what it leaves to others there.
//!
//! ```text
//! sender ── router with a queue ── delay and loss ── receiver
//! ```
//!
//! The hosts send as fast as they can. A node also limits what it relays (design D34), so it takes less.

use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{Multiaddr, StreamProtocol};
use neblo_host::{Folder, Host, circle::Network};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::space::Space;
use super::wire::{Faults, Wire};

const SENDER: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 2);
const RECEIVER: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
const BULK: StreamProtocol = StreamProtocol::new("/bulk");
/// The link carries only frames at first, as real ones do.
const QUIET: Duration = Duration::from_secs(8);
/// The time after the start that does not count, and the time that does.
const WARM_UP: Duration = Duration::from_secs(3);
const MEASURED: Duration = Duration::from_secs(12);
const PING_EVERY: Duration = Duration::from_millis(100);
/// Lines that run at once. More would need more than two cores in a debug build.
const AT_ONCE: usize = 6;

#[derive(Clone, Copy, Debug)]
struct Line {
    name: &'static str,
    megabits: u8,
    /// In milliseconds.
    round_trip: u64,
    queue: u64,
    loss: f64,
    burst: u32,
    /// The MTU after the warm-up.
    mtu: usize,
    /// Whether a TCP download with Cubic shares it.
    is_shared: bool,
}

const USUAL: Line =
    Line { name: "", megabits: 20, round_trip: 40, queue: 60, loss: 0.0, burst: 1, mtu: 1500, is_shared: false };
const LINES: [Line; 12] = [
    Line { name: "a queue of 1 s", queue: 1000, ..USUAL },
    Line { name: "the same at 5 Mbit/s", queue: 1000, megabits: 5, ..USUAL },
    Line { name: "a queue of 5 ms", queue: 5, ..USUAL },
    Line { name: "beside Cubic, queue of 1 s", queue: 1000, is_shared: true, ..USUAL },
    Line { name: "beside Cubic, 60 ms", is_shared: true, ..USUAL },
    Line { name: "beside Cubic, 5 ms", queue: 5, is_shared: true, ..USUAL },
    Line { name: "0.2 % loss", loss: 0.002, ..USUAL },
    Line { name: "1 % loss", loss: 0.01, ..USUAL },
    Line { name: "1 % loss, in bursts of 8", loss: 0.01, burst: 8, ..USUAL },
    Line { name: "1 % loss, round trip of 150 ms", loss: 0.01, round_trip: 150, ..USUAL },
    Line { name: "3 % loss", loss: 0.03, ..USUAL },
    Line { name: "the MTU falls to 1280", mtu: 1280, ..USUAL },
];

pub(crate) fn measure_one_link() {
    println!("\n| line | transport | share of the line | Cubic's share | ping gains: median, 95 % |");
    for (name, transport) in [("QUIC", "udp/0/quic-v1"), ("TCP", "tcp/0")] {
        for lines in LINES.chunks(AT_ONCE) {
            let running: Vec<_> = lines.iter().map(|&line| thread::spawn(move || measure(line, transport))).collect();
            for (line, running) in lines.iter().zip(running) {
                println!("| {} | {name} | {} |", line.name, running.join().unwrap());
            }
        }
    }
}

/// Returns the last columns of a line's row.
fn measure(line: Line, transport: &str) -> String {
    let [sender, router, receiver] = [(); 3].map(|()| Space::new().unwrap());
    let wire = connect(line, [&sender, &router, &receiver]).unwrap();
    let to = End::start(&receiver, format!("/ip4/{RECEIVER}/{transport}"), Vec::new());
    let from = End::start(&sender, format!("/ip4/{SENDER}/{transport}"), to.host.addresses());
    thread::sleep(QUIET);
    let counts = [send_bulk(&from, &to), if line.is_shared { send_cubic(&sender, &receiver) } else { Arc::default() }];
    thread::sleep(WARM_UP);
    wire.set_mtu(line.mtu);
    let (began, before) = (Instant::now(), counts.each_ref().map(|count| count.load(Relaxed)));
    let pings = ping(&sender, &receiver);
    let capacity = f64::from(line.megabits) * 1e6 / 8.0 * began.elapsed().as_secs_f64();
    let [own, cubic] = [0, 1].map(|which| (counts[which].load(Relaxed) - before[which]) as f64 / capacity);
    assert!(before[0] > 0 || own > 0.0, "{line:?} carries nothing");
    let [median, high] = [50, 95].map(|rank| pings[pings.len() * rank / 100].saturating_sub(line.round_trip));
    let cubic = if line.is_shared { format!("{cubic:.2}") } else { String::new() };
    format!("{own:.2} | {cubic} | {median} ms, {high} ms")
}

fn connect(line: Line, [sender, router, receiver]: [&Space; 3]) -> Result<Wire, String> {
    let faults = Faults { delay: Duration::from_millis(line.round_trip / 2), loss: line.loss, burst: line.burst };
    let wire = Wire::lay([(router, "wan"), (receiver, "line")], faults)?;
    router.set_links::<&str>(&[
        &format!("link add lan type veth peer name line netns {}", sender.process_id()),
        "addr add 10.0.1.1/24 dev lan",
        "addr add 10.0.2.1/24 dev wan",
        "link set lan up",
        "link set wan up",
    ])?;
    router.forward()?;
    router.limit_rate("wan", line.megabits, Duration::from_millis(line.queue))?;
    for (space, address, gateway) in [(sender, SENDER, "10.0.1.1"), (receiver, RECEIVER, "10.0.2.1")] {
        let (address, route) = (format!("addr add {address}/24 dev line"), format!("route add default via {gateway}"));
        space.set_links(&[address.as_str(), "link set line up", &route])?;
    }
    Ok(wire)
}

/// A host whose threads run in a namespace.
struct End {
    host: Host,
    control: libp2p_stream::Control,
    runtime: Runtime,
    _dir: TempDir,
}

impl End {
    fn start(space: &Space, listen: String, bootstrap: Vec<Multiaddr>) -> Self {
        space.inside(move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
            let (dir, streams, mut network) =
                (TempDir::new().unwrap(), libp2p_stream::Behaviour::new(), Network::new("line"));
            network.join_cost = 0;
            let builder = Host::builder(Folder::open(&dir).unwrap()).unwrap().with_open_network(network, bootstrap);
            let (builder, control) =
                (builder.with_listen([listen.parse().unwrap()]).with_mdns(false), streams.new_control());
            let (host, _) = runtime.block_on(builder.start_with(streams)).unwrap();
            runtime.block_on(host.join(|| ())).unwrap();
            Self { host, control, runtime, _dir: dir }
        })
    }
}

/// Sends over one stream until the hosts stop. Returns the count of the bytes that have arrived.
fn send_bulk(from: &End, to: &End) -> Arc<AtomicUsize> {
    let (count, mut incoming) = (Arc::<AtomicUsize>::default(), to.control.clone().accept(BULK).unwrap());
    let counted = count.clone();
    to.runtime.spawn(async move {
        let ((_, mut stream), mut buffer) = (incoming.next().await.unwrap(), vec![0; 1 << 16]);
        while let Ok(read @ 1..) = stream.read(&mut buffer).await {
            counted.fetch_add(read, Relaxed);
        }
    });
    let mut stream = from.runtime.block_on(from.control.clone().open_stream(to.host.peer_id(), BULK)).unwrap();
    from.runtime.spawn(async move { while stream.write_all(&[0; 1 << 14]).await.is_ok() {} });
    count
}

/// Does the same over plain TCP, as long as the count exists.
fn send_cubic(from: &Space, to: &Space) -> Arc<AtomicUsize> {
    let listener = to.inside(|| TcpListener::bind((RECEIVER, 0))).unwrap();
    let (at, count) = (listener.local_addr().unwrap(), Arc::<AtomicUsize>::default());
    let mut sending = from.inside(move || {
        // A connection that has begun with BBR would keep its pacing.
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.set_tcp_congestion(b"cubic").and_then(|()| socket.connect(&at.into())).unwrap();
        TcpStream::from(socket)
    });
    thread::spawn(move || io::copy(&mut io::repeat(0), &mut sending));
    let (mut receiving, counted, mut buffer) = (listener.accept().unwrap().0, Arc::downgrade(&count), vec![0; 1 << 16]);
    thread::spawn(move || {
        while let (Ok(read @ 1..), Some(counted)) = (receiving.read(&mut buffer), counted.upgrade()) {
            counted.fetch_add(read, Relaxed);
        }
    });
    count
}

/// Pings during the measured time. Returns the round trips in milliseconds, the shortest first.
fn ping(from: &Space, to: &Space) -> Vec<u64> {
    let [near, far] =
        [(from, SENDER), (to, RECEIVER)].map(|(space, at)| space.inside(move || UdpSocket::bind((at, 0)).unwrap()));
    for (socket, other) in [(&near, &far), (&far, &near)] {
        socket.connect(other.local_addr().unwrap()).and(socket.set_read_timeout(Some(PING_EVERY))).unwrap();
    }
    let (began, mut packet, mut pings) = (Instant::now(), [0; 8], Vec::new());
    let (now, is_running) = (|| began.elapsed().as_millis() as u64, || began.elapsed() < MEASURED);
    thread::scope(|scope| {
        scope.spawn(|| {
            while is_running() {
                near.send(&now().to_be_bytes()).unwrap();
                thread::sleep(PING_EVERY);
            }
        });
        scope.spawn(|| {
            let mut packet = [0; 8];
            while is_running() {
                let _none_came = far.recv(&mut packet).and_then(|_| far.send(&packet));
            }
        });
        while is_running() {
            pings.extend(near.recv(&mut packet).map(|_| now() - u64::from_be_bytes(packet)));
        }
    });
    pings.sort_unstable();
    pings
}
