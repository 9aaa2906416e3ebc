//! Holds the node's API to the contract of connections. The framework's random programs run on the Rust client, and its checker reads
//! their history.

#[path = "../../../../../neblo-behaviour/tests/swarm/connections/contract/common/mod.rs"]
mod common;

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use neblo_client::{Connection, Stream};
use neblo_fuzz::Tally;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::common::accidents::{Deaths, Victim};
use self::common::checker::{self, Rule, Rule::*};
use self::common::history::{Action, History, Recorder, Setting, Side};
use self::common::program::{Endpoint, Program};
use self::common::{RESUME_TIMEOUT, choose, run_programs};
use super::*;
use crate::frontend::api;

const MEMBERS: usize = 5;
/// The first two members run the programs.
const ENDS: usize = 2;
const ENDINGS: &[Action] = &[Action::CloseConnection, Action::CloseConnection, Action::DropConnection];
/// Virtual time jumps to the next timer even if a socket has bytes. So each step through a socket takes up to this long.
const SOCKET_DELAY: Duration = Duration::from_millis(10);

const USUAL_SEEDS: usize = 3;
/// How often each rule must apply in so many seeds. A program cannot end its node, so the rules about that are left out.
const LEAST: [(Rule, usize); 12] = [
    (OnlyAcceptedBytesAreRead, 5),
    (ABrokenMessageNeverLooksFinished, 1),
    (AcceptedBytesArrive, 2),
    (AllBytesOfAConnectionArrive, 1),
    (AllBytesArriveAfterAnAccident, 1),
    (CloseFailsIfBytesAreLost, 1),
    (NoCallHangs, 40),
    (ClosingEndsInTime, 6),
    (ACrashShowsInTime, 1),
    (AnErrorHasItsDocumentedKind, 5),
    (CallsOfStreamsSucceedInCalmTimes, 15),
    (CloseSucceedsInCalmTimes, 1),
];

impl Endpoint for Connection {
    type Stream = Compat<Stream>;
    /// All floods together stay below the streams that one program may hold.
    const FLOOD: usize = 50;

    async fn open_stream(&self) -> io::Result<Self::Stream> {
        Ok(Connection::open_stream(self).await?.compat())
    }

    async fn accept_stream(&self) -> io::Result<Self::Stream> {
        Ok(Connection::accept_stream(self).await?.compat())
    }

    async fn end(&self, ending: Action) -> io::Result<()> {
        if ending == Action::CloseConnection { Ok(self.close().await?) } else { Ok(()) }
    }

    fn refuse_streams(&self) -> bool {
        false
    }

    fn reset(stream: &mut Self::Stream, is_on_drop: bool) -> bool {
        if is_on_drop {
            stream.get_mut().reset_on_drop();
        } else {
            stream.get_mut().reset();
        }
        true
    }
}

struct Member<'a> {
    net: &'a Testnet,
    machine: Machine,
    data: PathBuf,
    /// The founder has none.
    code: Option<String>,
    node: Option<Files>,
    /// Dropping it ends the API.
    api: Option<DropGuard>,
}

impl Member<'_> {
    /// Opens the socket of its node, and returns a client for that.
    async fn serve_api(&mut self) -> neblo_client::Node {
        let service = self.node.as_ref().unwrap().node().service().clone();
        let ended = CancellationToken::new();
        self.api = Some(ended.clone().drop_guard());
        tasks::spawn(api::server::serve(api::bind(&self.data).unwrap(), service, ended.cancelled_owned()));
        neblo_client::Node::open(&self.data).await.unwrap()
    }
}

impl Victim for Member<'_> {
    fn machine(&self) -> &Machine {
        &self.machine
    }

    async fn stop(&mut self) {
        self.node.take().unwrap().leave().await;
        self.api = None;
    }

    fn kill(&mut self) {
        self.node = None;
        self.api = None;
    }

    async fn restart(&mut self) {
        self.node = Some(start_member(self.net, &self.machine, &self.data, self.code.as_deref()).await);
    }
}

async fn start_circle<'a>(net: &'a Testnet, dir: &Path, rng: &mut StdRng) -> Vec<Member<'a>> {
    net.set_delay(Duration::from_millis(choose(rng, &[1, 20, 60])));
    let mut members = Vec::<Member<'_>>::new();
    for number in 0..MEMBERS {
        let code = match members.first() {
            Some(founder) => Some(founder.node.as_ref().unwrap().invite().await.unwrap()),
            None => None,
        };
        let data = dir.join(number.to_string());
        let mut member = Member { net, machine: net.add_machine(), data, code, node: None, api: None };
        member.restart().await;
        members.push(member);
    }
    // The founder leads, and may so get any role.
    members.rotate_left(rng.random_range(0..MEMBERS));
    members
}

/// Keeps virtual time from jumping over bytes that wait in a socket.
fn start_ticking(net: &Testnet) {
    let clock = net.clock().clone();
    tasks::spawn(async move {
        loop {
            clock.sleep(SOCKET_DELAY).await;
        }
    });
}

async fn record_history(net: &Testnet) -> History {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(net.seed());
    let mut members = start_circle(net, dir.path(), rng).await;
    start_ticking(net);
    let mut listener = members[0].serve_api().await.listen("service").await.unwrap();
    listener.ready().await.unwrap();
    let caller = members[1].serve_api().await;
    let setting =
        Setting { members: MEMBERS, has_slowest_relays: false, resume_timeout: RESUME_TIMEOUT, is_through_node: true };
    let recorder = Recorder::new(net.clock(), setting);
    let mut programs = Vec::new();
    // A node takes long to start, so each circle has several connections.
    for connection in 0..4 {
        let side = Side { connection, member: 0, opposite: 1 };
        let dialled = caller.dial(listener.address()).await.unwrap();
        for (side, endpoint) in [(side, listener.accept().await.unwrap()), (side.flip(), dialled)] {
            programs.push(
                Program { side, recorder: recorder.clone(), endings: ENDINGS }.run(endpoint, StdRng::from_rng(rng)),
            );
        }
    }
    // Its request would keep a killed node in its data directory.
    drop(listener);
    let mortal = if net.seed().is_multiple_of(3) { 0..ENDS } else { ENDS..MEMBERS };
    let deaths = Deaths { mortal, begin_with_crash: net.seed() % 3 != 1 };
    run_programs(net, programs, &mut members, deaths, &recorder, rng).await;
    recorder.finish()
}

fn check_seeds(seeds: Range<u64>) {
    let mut tally = Tally::default();
    neblo_testing::run_seeds(seeds, async |net| {
        let history = record_history(&net).await;
        history.print_if_repeated();
        tally.begin_seed(net.seed());
        checker::check(&history, &mut tally);
    });
    tally.conclude(&LEAST, USUAL_SEEDS);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_few_seeds_keep_the_contract_through_the_node() {
    // In these seeds, a crash meets a call that waits.
    check_seeds(4..4 + USUAL_SEEDS as u64);
}

#[test]
fn closing_with_bytes_in_the_socket_fails_within_30_s_of_a_crash() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let mut members = start_circle(&net, dir.path(), &mut StdRng::seed_from_u64(net.seed())).await;
        start_ticking(&net);
        let listener = members[0].serve_api().await.listen("service").await.unwrap();
        listener.ready().await.unwrap();
        let connection = members[1].serve_api().await.dial(listener.address()).await.unwrap();
        let mut stream = connection.open_stream().await.unwrap();
        drop(listener);
        members[0].kill();
        let bytes = vec![0; 4 << 20];
        let writing = tokio::io::AsyncWriteExt::write_all(&mut stream, &bytes);
        assert!(net.clock().timeout(Duration::from_secs(60), writing).await.is_err());

        let closed = net.clock().timeout(Duration::from_secs(31), connection.close()).await.expect("it ends in time");
        assert_eq!(io::Error::from(closed.unwrap_err()).kind(), io::ErrorKind::ConnectionAborted);
    });
}

#[test]
#[ignore = "takes minutes: cargo test --workspace --lib many_seeds_keep_the_contract_through -- --ignored --nocapture"]
fn many_seeds_keep_the_contract_through_the_node() {
    let read = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"));
    let first = read("NEBLO_FIRST_SEED", 1);
    check_seeds(first..first + read("NEBLO_SEEDS", 100));
}
