//! The log shows what nodes do, but names no peer, address, query or publication.

use std::io::{self, Write};
use std::process::Command;
use std::sync::{Arc, Mutex};

use neblo_protocol::interface::StreamHeader;
use neblo_protocol::node::Input;

use super::*;

/// Hosts that never join. They give the members numbers above every count in the log.
const OTHERS: u32 = 1_000;
const MEMBERS: u32 = 24;
const PUBLICATION: &str = "picture of a lighthouse";

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    /// Removes and returns the lines so far.
    fn take(&self) -> String {
        String::from_utf8(std::mem::take(&mut *self.0.lock().unwrap())).unwrap()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Finds a ready member, and one of another subgroup.
fn pair(sim: &Simulation) -> Option<(u32, u32)> {
    let home = |peer: u32| sim.node(peer).subgroups().home().map(|home| home.subgroup());
    let is_ready = |peer: &u32| !sim.node(*peer).subgroups().leads() && sim.node(*peer).status().ready;
    let ready: Vec<u32> = (OTHERS..OTHERS + MEMBERS).filter(is_ready).collect();
    let publisher = *ready.first()?;
    let requester = ready.into_iter().find(|peer| home(*peer) != home(publisher))?;
    Some((publisher, requester))
}

fn check(text: &str, story: &[&str], secrets: &[String]) {
    for line in story {
        assert!(text.contains(line), "the log does not tell that a node {line:?}");
    }
    for secret in secrets {
        assert!(!text.contains(secret.as_str()), "the log names {secret}");
    }
    // A list of bytes would be a key or a payload.
    assert!(!text.contains('['));
    let longest = text.split(|found: char| !found.is_ascii_digit()).max_by_key(|digits| digits.len());
    assert!(longest.is_none_or(|digits| digits.len() < 4), "the log holds the number {longest:?}");
}

fn live(log: &Log) {
    let policy = Config::default().path_policy().with_search_anew(None);
    let config = Config::default().with_subgroup_size(8).with_path_policy(policy);
    let mut sim = Simulation::new(1_900, Conditions::default());
    for _ in 0..OTHERS {
        sim.add(config.clone());
    }
    sim.join(config.clone(), &[]);
    for _ in 1..MEMBERS {
        sim.run(Duration::from_millis(150));
        sim.join(config.clone(), &[OTHERS]);
    }
    sim.run(Duration::from_secs(60));
    let (publisher, requester) = pair(&sim).expect("two subgroups are ready");
    let members = OTHERS..OTHERS + MEMBERS;
    let places = members.clone().filter_map(|peer| sim.node(peer).address());
    let homes = members.filter_map(|peer| sim.node(peer).subgroups().home().map(|home| home.subgroup()));
    let mut secrets: Vec<String> = places.chain(homes).map(|place| place.to_string()[..8].to_owned()).collect();
    secrets.extend(PUBLICATION.split(' ').filter(|word| word.len() > 3).map(str::to_owned));
    let joined = ["joined the ring", "owns another range", "joined a subgroup", "became the leader", "opened a path"];
    check(&log.take(), &joined, &secrets);

    announce(&mut sim, publisher, PUBLICATION.as_bytes());
    sim.run(Duration::from_secs(4));
    let (hits, ..) = look_up(&mut sim, requester, PUBLICATION.as_bytes());
    connect(&mut sim, requester, &hits[0]).unwrap();
    let header = StreamHeader { link: None, ticket: [7; 16], version: 1, download: None, early: false };
    sim.hand_in(publisher, Input::StreamAsked { stream: 1 << 40, from: requester, header });
    let used = [
        "a leader holds a publication",
        "asks the leaders",
        "searches its directory",
        "a search ended",
        "opens a stream",
        "relays a stream",
        "accepted a stream",
        "refused a stream",
    ];
    check(&log.take(), &used, &secrets);

    let leader = sim.node(publisher).subgroups().home().and_then(|home| home.leader()).unwrap().contact.peer;
    sim.kill(leader);
    sim.run(Duration::from_secs(30));
    let died = ["a neighbour died", "took over the range", "a path broke", "became the leader", "opened a path"];
    check(&log.take(), &died, &secrets);
}

/// Set in the process that runs only this test.
const ALONE: &str = "NEBLO_TEST_ALONE";

#[test]
fn the_log_tells_what_happened_and_names_nobody() {
    // Other tests in this process write no log, and would switch lines off here too. So this test starts its own process.
    if std::env::var_os(ALONE).is_none() {
        let name = "story::the_log_tells_what_happened_and_names_nobody";
        let ran =
            Command::new(std::env::current_exe().unwrap()).args(["--exact", name]).env(ALONE, "1").output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stdout));
        return;
    }
    let log = Log::default();
    let writer = log.clone();
    let lines = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE).with_ansi(false).without_time();
    let lines = lines.with_writer(move || writer.clone()).finish();
    tracing::subscriber::with_default(lines, || live(&log));
}
