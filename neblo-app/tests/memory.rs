//! Tests that others cannot fill more of a node's memory than `limits.memory` allows.
//!
//! The strangers keep two cores busy. Cargo runs test programs in turn, so here they slow no other test, and none slows them.

#![cfg(target_os = "linux")]
#![allow(clippy::disallowed_methods, reason = "processes run in real time")]

#[path = "cli/harness.rs"]
mod harness;

use std::fs;
use std::future::poll_fn;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::future::{LocalBoxFuture, select_all};
use futures::{AsyncWriteExt, FutureExt, StreamExt, stream};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt};
use libp2p::core::transport::{DialOpts, PortUse};
use libp2p::core::{Endpoint, Transport, upgrade::Version};
use libp2p::{Multiaddr, identity::Keypair, noise, quic, tcp, yamux};
use tempfile::tempdir;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::harness::{Connected, Download, Node, bytes, wait_until};

const LIMIT: u64 = 64 << 20;
const WITHIN: Duration = Duration::from_secs(120);
/// Incoming connections that a node accepts, less some for the members.
const STRANGERS: usize = 180;
/// Streams that a node lets a peer open, and those of them that it negotiates at once. The data of the others waits.
const STREAMS: usize = 256;
const NEGOTIATED: usize = 128;
/// Connections that two tunnels carry.
const IN_TUNNELS: usize = 512;

/// Strangers that set up their connections at once. If all did, a busy machine would finish none of them within the node's ten seconds.
static SETUPS: Semaphore = Semaphore::const_new(2);

fn start(dir: &Path, name: &str, limits: &str, first: Option<&Node>) -> Node {
    let dir = dir.join(name);
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("neblo.toml"), format!("join_cost = 0\n[paths]\nallow_weak = true\n[limits]\n{limits}"))
        .unwrap();
    let mut args = vec!["--listen", "/ip4/127.0.0.1/tcp/0", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1"];
    args.extend(first.iter().flat_map(|first| ["--bootstrap", &first.bootstrap[0]]));
    Node::start(&dir, &args)
}

/// Reads a size in bytes from the system's status of a process.
fn measure(node: &Node, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.process_id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap() * 1024
}

/// Connects with a new identity, opens all streams that it may, fills them, and reads nothing. Returns when the connection ends.
async fn fill_connection(address: String) -> Option<()> {
    let mut setup = SETUPS.acquire().await.ok();
    let (key, is_quic) = (Keypair::generate_ed25519(), address.contains("quic"));
    let mut transport = if is_quic {
        let transport = quic::tokio::Transport::new(quic::Config::new(&key));
        transport.map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection))).boxed()
    } else {
        let transport = tcp::tokio::Transport::new(tcp::Config::default()).upgrade(Version::V1);
        transport.authenticate(noise::Config::new(&key).unwrap()).multiplex(yamux::Config::default()).boxed()
    };
    let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    let (_, mut muxer) = transport.dial(address.parse::<Multiaddr>().unwrap(), opts).unwrap().await.ok()?;
    let mut streams = Vec::new();
    while let Some(Ok(stream)) = poll_fn(|cx| muxer.poll_outbound_unpin(cx)).now_or_never() {
        streams.push(stream);
        if streams.len() == STREAMS {
            break;
        }
    }
    let filling = async {
        let window = vec![0; if is_quic { 1 << 20 } else { 256 << 10 }];
        for (number, stream) in streams.iter_mut().enumerate() {
            setup.take_if(|_| number > NEGOTIATED);
            // The length of a protocol's name, which never follows.
            stream.write_all(if number < NEGOTIATED { &[19] } else { &window }).await.ok()?;
            tokio::task::yield_now().await;
        }
        Some(())
    };
    let running = async { while poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await.is_ok() {} };
    tokio::select! {
        None = filling => None,
        () = running => Some(()),
    }
}

/// Opens connections through tunnels, and sends until one breaks.
async fn fill_tunnels(at: String) {
    let fill = async |_| {
        let mut connection = tokio::net::TcpStream::connect(&at).await?;
        socket2::SockRef::from(&connection).set_send_buffer_size(16 << 10)?;
        while connection.write_all(&[0; 16 << 10]).await.is_ok() {}
        std::io::Result::Ok(())
    };
    select_all((0..IN_TUNNELS).map(|number| Box::pin(fill(number)))).await.0.unwrap();
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn strangers_and_tunnels_stay_within_the_limit_while_a_download_goes_on() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let node = start(dir, "node", &format!("memory = {LIMIT}"), None);
    let friend = start(dir, "friend", "upload_rate = \"256 KiB\"", Some(&node));
    let guest = start(dir, "guest", "", Some(&node));
    let is_ready =
        |node: &&Node| Some(node.status()).is_some_and(|it| it["ready"] == true && it["subgroup"]["members"] == 3);
    wait_until(WITHIN, "all are ready", || [&node, &friend, &guest].iter().all(is_ready).then_some(()));
    // This service reads nothing.
    let (socket, film) = (dir.join("service"), dir.join("film"));
    let service = UnixListener::bind(&socket).unwrap();
    socket2::SockRef::from(&service).listen(1024).unwrap();
    let exposed = node.run(&["expose", &format!("unix:{}", socket.display()), "--json"]).expect(0).json();
    let tunnel = Connected::start(&guest, exposed[0]["link"].as_str().unwrap());
    fs::write(&film, bytes(64 << 20, 0)).unwrap();
    let mut download = Download::start(&node, &friend.publish(&film, &[]), &dir.join("copy"));
    download.wait_bytes(1, WITHIN);

    let (before, runtime) = (measure(&node, "VmRSS:"), tokio::runtime::Runtime::new().unwrap());
    let count_cuts = || node.status()["memory_cuts"].as_u64().unwrap();
    let strangers = || [0, 1].map(|number| node.bootstrap[number].clone()).into_iter().cycle().map(fill_connection);
    // On a busy machine, connections may time out before they fill the memory. So the attempt repeats.
    let fill = |what: &str, attempt: &dyn Fn() -> LocalBoxFuture<'static, ()>| {
        let cuts = count_cuts();
        let until_cut = async {
            while count_cuts() == cuts {
                attempt().await;
            }
        };
        runtime
            .block_on(async { timeout(WITHIN, until_cut).await })
            .unwrap_or_else(|_| panic!("{what} go on for ever"));
        let (cuts, grown) = (count_cuts() - cuts, measure(&node, "VmHWM:") - before);
        println!("{what}: {cuts} cut off; the process has grown by {} MiB at most", grown >> 20);
        // The allocator cannot give freed memory of one thread to another.
        assert!(grown < 2 * LIMIT, "{what}");
    };
    // Those that fit stay until the node closes them as idle.
    fill("many strangers", &|| {
        stream::iter(strangers().take(STRANGERS))
            .buffer_unordered(STRANGERS)
            .take(STRANGERS * 3 / 4)
            .count()
            .map(drop)
            .boxed_local()
    });
    fill("few strangers", &|| stream::iter(strangers()).buffer_unordered(6).take(8).count().map(drop).boxed_local());
    fill("tunnels", &|| fill_tunnels(tunnel.at.clone()).boxed_local());

    let (since, deadline) = (Instant::now(), Instant::now() + WITHIN);
    loop {
        let (at, event) = download.wait_event(deadline).unwrap().expect("the download goes on");
        // It may lose a stream, because the guest who fills the tunnels is one of its relays too.
        assert!(download.error.is_none(), "{event}");
        if at > since && event["event"] == "progress" {
            break;
        }
    }
    download.wait_bytes(download.done + 1, WITHIN);
}
