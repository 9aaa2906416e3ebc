//! Tests a connection between two programs of `neblo-host`, behind routers, in a circle of `neblo` programs.

use std::time::{Duration, Instant};

use neblo_host::net::Connection;
use neblo_host::{Folder, Host};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, split};
use tokio::runtime::Runtime;

use crate::ipfs::found;
use crate::lab::{self, Lab};
use crate::nodes::Net;
use crate::router::Kind;

/// Ends a step that hangs. It says nothing about speed.
const HANG_LIMIT: Duration = Duration::from_secs(180);

/// A host whose threads run in one home.
struct Program {
    host: Host,
    runtime: Runtime,
}

impl Program {
    fn join(home: &lab::Host, net: &Net, name: &str) -> Self {
        let code =
            net.ask(0, &["invite"], Instant::now() + HANG_LIMIT).unwrap()["code"].as_str().unwrap().parse().unwrap();
        let (runtime, folder) = (home.inside(|| Runtime::new().unwrap()), net.path(name));
        let host = run(&runtime, async move {
            let host =
                Host::builder(Folder::open(folder).unwrap()).unwrap().accept(&code).unwrap().start().await.unwrap();
            host.join(|| ()).await.unwrap();
            host
        });
        Self { host, runtime }
    }
}

/// Runs work on the runtime's own threads, because the test's thread is in no home.
fn run<T: Send + 'static>(runtime: &Runtime, work: impl Future<Output = T> + Send + 'static) -> T {
    let limited = neblo_behaviour::Clock::system().timeout(HANG_LIMIT, work);
    runtime.block_on(runtime.spawn(limited)).unwrap().expect("in time")
}

async fn echo(connection: Connection) -> std::io::Result<u64> {
    let (mut from, mut to) = split(connection.accept_stream().await?);
    copy(&mut from, &mut to).await
}

pub(crate) fn a_connection_outlives_a_relay_and_a_change_of_network() {
    let mut lab = Lab::open();
    let [public, home, mut other_home] = [Kind::Open, Kind::Port, Kind::Cone].map(|kind| lab.host(kind));
    let mut net = Net::prepare(lab, "join_cost = 3\n".to_owned());
    let (invitation, _) = found(&public, &net.make_data_dir(), &[]);
    net.resume(public);
    net.join_with(Kind::Symmetric, &invitation);
    net.join(Kind::Port, 0);
    let (server, client) = (Program::join(&home, &net, "server"), Program::join(&other_home, &net, "client"));

    let handle = server.host.handle().clone().with_deadline(HANG_LIMIT);
    let mut listener = run(&server.runtime, async move { handle.listen("echo").await.unwrap() });
    let (handle, address) = (client.host.handle().clone().with_deadline(HANG_LIMIT), listener.address().clone());
    server.runtime.spawn(async move { echo(listener.accept().await?).await });
    let mut stream =
        run(&client.runtime, async move { handle.dial(&address).await.unwrap().open_stream().await.unwrap() });

    for round in 0..3_u8 {
        let sent: Vec<u8> = (0..200_000_u32).map(|at| (at / 251) as u8 ^ round).collect();
        let written = sent.clone();
        stream = run(&client.runtime, async move { stream.write_all(&written).await.map(|()| stream).unwrap() });
        match round {
            1 => net.restart_one(2),
            2 => net.lab.move_host(&mut other_home),
            _ => {}
        }
        stream = run(&client.runtime, async move {
            let mut arrived = vec![0; sent.len()];
            stream.read_exact(&mut arrived).await.unwrap();
            stream.write_all(b"?").await.unwrap();
            assert!(arrived == sent && stream.read_u8().await.unwrap() == b'?');
            stream
        });
    }
}
