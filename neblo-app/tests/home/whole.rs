//! Tests four public nodes and twelve home nodes under failures.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::exchange::{Exchange, show};
use crate::harness::{Download, Signal};
use crate::lab::Lab;
use crate::nodes::{Net, Published, do_at_once};
use crate::router::Kind;

const PUBLIC: usize = 4;
const HOMES_OF_A_KIND: usize = 3;
const NODES: usize = PUBLIC + HOMES_OF_A_KIND * Kind::HOMES.len();
const READY: Duration = Duration::from_secs(30);
/// Time limit for all downloads of an exchange.
const EXCHANGE: Duration = Duration::from_secs(300);
/// Time for all nodes to work again after a few have failed.
const REPAIRED_WITHIN: Duration = Duration::from_secs(20);
/// Time that a laptop sleeps. It notices pauses of 20 s. Others declare it dead sooner.
const ASLEEP: Duration = Duration::from_secs(22);

/// Pairs every node with another one of each kind.
fn pair_kinds(kinds: &[Kind]) -> Vec<(usize, usize)> {
    let all = [Kind::Open].into_iter().chain(Kind::HOMES);
    let pairs = all.flat_map(|kind| {
        (0..kinds.len()).map(move |requester| {
            let others = (0..kinds.len()).map(|step| (requester + step) % kinds.len());
            let mut others = others.filter(|other| kinds[*other] == kind && *other != requester);
            (requester, others.next().expect("another node of each kind"))
        })
    });
    pairs.collect()
}

/// Failed checks of a run. The run continues and reports all of them at its end.
#[derive(Debug, Default)]
struct Faults(Vec<String>);

impl Faults {
    fn check(&mut self, holds: bool, what: String) {
        println!("{} {what}", if holds { "holds" } else { "FAILS" });
        if !holds {
            self.0.push(what);
        }
    }
}

/// Median and maximum.
fn sum_up(frames: &[Option<u64>]) -> [u64; 2] {
    let mut frames: Vec<_> = frames.iter().flatten().copied().collect();
    frames.sort_unstable();
    [frames[frames.len() / 2], frames[frames.len() - 1]]
}

pub(crate) fn whole() {
    crate::harness::enforce_time_limits();
    let homes = Kind::HOMES.iter().flat_map(|kind| [*kind; HOMES_OF_A_KIND]);
    let kinds: Vec<_> = [Kind::Open; PUBLIC].into_iter().chain(homes).collect();
    let pairs = pair_kinds(&kinds);
    let mut faults = Faults::default();

    let lab = Lab::open();
    let net = Net::start(lab, &[Kind::Open; NODES]);
    let plain = Exchange::run(&net, &pairs, READY, Instant::now() + EXCHANGE);
    println!("\nall public\n{plain}");
    drop(net);

    let lab = Lab::open();
    let mut net = Net::start(lab, &kinds);
    let exchange = Exchange::run(&net, &pairs, READY, Instant::now() + EXCHANGE);
    println!("\n{PUBLIC} public, {} at home\n{exchange}", NODES - PUBLIC);
    let failures = exchange.failures().len();
    faults.check(failures == 0, format!("all nodes publish and fetch, whatever their kinds: {failures} failures"));
    let [median, slowest] = exchange.first_bytes();
    faults.check(
        median.is_some_and(|median| median < Duration::from_secs(5)),
        format!("first bytes: median {}, slowest {}", show(median), show(slowest)),
    );
    let ([median, most], [median_plain, most_plain]) = (sum_up(&exchange.frames), sum_up(&plain.frames));
    faults.check(
        median <= 3 * median_plain && most <= 3 * most_plain,
        format!("frames sent: median {median}, most {most}; among public nodes {median_plain} and {most_plain}"),
    );

    cut_off_a_relay(&net, &mut faults);
    lose_a_relay(&mut net, &mut faults);
    let all = net.all();
    come_back(&mut net, &mut faults, &all, Duration::from_secs(15), "all nodes");
    come_back(&mut net, &mut faults, &all[1..], Duration::from_secs(30), "all but the first node");
    // The next failures need all nodes again.
    come_back(&mut net, &mut faults, &all, Duration::from_secs(30), "all nodes, the first one too,");
    wake_elsewhere(&mut net, &mut faults);
    // It comes last, because two public nodes stay off.
    lose_both_relays(&net, &mut faults);
    assert!(faults.0.is_empty(), "{:#?}", faults.0);
}

/// The output of `status`, or null if the node does not answer.
fn ask_status(net: &Net, number: usize) -> Value {
    net.ask(number, &["status"], Instant::now() + Duration::from_secs(5)).unwrap_or_default()
}

/// The peer ids of the public nodes through which others reach the node with this status.
fn list_relays(status: &Value) -> Vec<Value> {
    status["reachability"]["relay_ids"].as_array().cloned().unwrap_or_default()
}

/// Repeats an attempt until it succeeds or the time is up.
fn retry<T>(end: Instant, attempt: impl Fn() -> Result<T, String>) -> Result<T, String> {
    loop {
        match attempt() {
            Err(_) if Instant::now() <= end => thread::sleep(Duration::from_millis(200)),
            ended => return ended,
        }
    }
}

/// Cuts off a relay of a node at home. No connection closes, so the nodes at home must notice it themselves.
fn cut_off_a_relay(net: &Net, faults: &mut Faults) {
    let ids = (0..PUBLIC).map(|relay| ask_status(net, relay)["peer_id"].clone());
    let used = list_relays(&ask_status(net, PUBLIC));
    let Some((cut, id)) = ids.enumerate().find(|(_, id)| used.contains(id)) else {
        return faults.check(false, "a node at home has relays".into());
    };
    let _cut_off = net.hosts[cut].cut_off();
    let since = Instant::now();
    let has_replaced = |home: &usize| {
        let now = list_relays(&ask_status(net, *home));
        now.len() == 2 && !now.contains(&id)
    };
    let mut waiting: Vec<_> = (PUBLIC..NODES).collect();
    while !waiting.is_empty() && since.elapsed() < 3 * REPAIRED_WITHIN {
        waiting.retain(|home| !has_replaced(home));
    }
    let took = since.elapsed();
    faults.check(
        waiting.is_empty() && took < REPAIRED_WITHIN,
        format!("all nodes at home replace a relay that is cut off: after {took:.1?}, except {waiting:?}"),
    );
}

/// Kills a public node that relays a download between two home nodes.
fn lose_a_relay(net: &mut Net, faults: &mut Faults) {
    let (mut download, relay) = match start_download_through_public_node(net) {
        Ok(found) => found,
        Err(why) => return faults.check(false, why),
    };
    let before = download.done;
    net.nodes[relay].kill();
    let Rest { silent, ended } = watch_to_end(&mut download, Instant::now());
    faults.check(
        ended.is_ok() && silent < REPAIRED_WITHIN,
        format!(
            "a download goes on when public node {relay} dies after {before} bytes: no more for {silent:.1?}, {ended:?}"
        ),
    );
}

/// Returns a running download between two home nodes, and a public node that relays it.
///
/// Paths are random, and those of one pair may lead through homes only. Then the next pair tries.
fn start_download_through_public_node(net: &Net) -> Result<(Download, usize), String> {
    let is_relaying = |number: &usize| ask_status(net, *number)["relayed_streams"].as_u64() > Some(0);
    for (requester, publisher) in (PUBLIC..NODES).zip((PUBLIC..NODES).rev()) {
        let mut download = start_large_download(net, requester, publisher)?;
        // The first node is usually a leader, and leaders relay no content.
        if let Some(relay) = (1..PUBLIC).chain([0]).find(is_relaying) {
            return Ok((download, relay));
        }
        println!("no public node relays from node {publisher} to node {requester}");
        watch_to_end(&mut download, Instant::now()).ended?;
    }
    Err("a public node relays a large file".into())
}

/// Publishes a large file and starts to download it. Returns once the first bytes have arrived.
fn start_large_download(net: &Net, requester: usize, publisher: usize) -> Result<Download, String> {
    let soon = || Instant::now() + Duration::from_secs(30);
    let file = net.publish(publisher, 96 << 20, soon());
    let file = file.map_err(|why| format!("node {publisher} publishes a large file: {why}"))?;
    let mut download = net.download(requester, &file);
    while download.done == 0 {
        let event = download.wait_event(soon());
        if !matches!(event, Ok(Some(_))) {
            return Err(format!("node {requester} downloads a large file: {event:?} {:?}", download.error));
        }
    }
    Ok(download)
}

/// The rest of a download after a failure.
#[derive(Debug)]
struct Rest {
    /// Longest time without data.
    silent: Duration,
    ended: Result<(), String>,
}

/// Waits until a download ends, at most 90 s after a failure at `since`.
fn watch_to_end(download: &mut Download, since: Instant) -> Rest {
    let (mut last, mut silent) = (since, Duration::ZERO);
    let ended = loop {
        match download.wait_event(since + Duration::from_secs(90)) {
            Ok(Some((at, event))) if event["event"] == "progress" => {
                silent = silent.max(at.saturating_duration_since(last));
                last = last.max(at);
            }
            Ok(Some(_)) => {}
            Ok(None) => break download.error.take().map_or(Ok(()), |error| Err(error.to_string())),
            Err(late) => break Err(late),
        }
    };
    Rest { silent, ended }
}

/// Suspends a node at home, moves its host to another home, and lets it go on there.
fn wake_elsewhere(net: &mut Net, faults: &mut Faults) {
    let (laptop, publisher) = (PUBLIC + HOMES_OF_A_KIND, NODES - 1);
    let (Some(own), Some(other)) = (publish(net, faults, laptop), publish(net, faults, publisher)) else { return };
    net.nodes[laptop].signal(Signal::Stop);
    net.move_host(laptop);
    thread::sleep(ASLEEP);
    net.nodes[laptop].signal(Signal::Continue);
    let since = Instant::now();
    let mut tasks = vec![Task { node: laptop, file: None }, Task { node: laptop, file: Some(&other) }];
    let others = net.all().into_iter().filter(|node| *node != laptop);
    tasks.extend(others.map(|node| Task { node, file: Some(&own) }));
    let what = format!("node {laptop} wakes in another home, publishes and downloads, and others download from it");
    check_tasks(net, faults, &tasks, since, &what);
}

/// Both relays of a node at home lose power at the same moment, during a download from it. No connection closes.
fn lose_both_relays(net: &Net, faults: &mut Faults) {
    let ids: Vec<_> = (0..PUBLIC).map(|relay| ask_status(net, relay)["peer_id"].clone()).collect();
    let Some(home) = find_relayed_home(net) else {
        return faults.check(false, "a node at home has two relays".into());
    };
    let Some(file) = publish(net, faults, home) else { return };
    let requester = if home == PUBLIC { NODES - 1 } else { PUBLIC };
    let mut download = match start_large_download(net, requester, home) {
        Ok(download) => download,
        Err(why) => return faults.check(false, why),
    };

    let lost = list_relays(&ask_status(net, home));
    let off: Vec<_> = (0..PUBLIC).filter(|relay| lost.contains(&ids[*relay])).collect();
    let _cut_off: Vec<_> = off.iter().map(|relay| net.hosts[*relay].cut_off()).collect();
    let since = Instant::now();
    off.iter().for_each(|relay| net.nodes[*relay].signal(Signal::Kill));
    let count_new_relays = || {
        let relays = list_relays(&ask_status(net, home));
        let new = relays.iter().filter(|relay| !lost.contains(relay)).count();
        if new == 2 { Ok(since.elapsed()) } else { Err(format!("only {new}")) }
    };
    let others = net.all().into_iter().filter(|node| *node != home && !off.contains(node));
    let tasks: Vec<_> = others.map(|node| Task { node, file: Some(&file) }).collect();
    let what = format!("node {home} loses its relays, public nodes {off:?}");
    let replaced = thread::scope(|scope| {
        let replaced = scope.spawn(|| retry(since + REPAIRED_WITHIN, count_new_relays));
        check_tasks(net, faults, &tasks, since, &format!("{what}, and others download from it"));
        replaced.join().unwrap()
    });
    faults.check(replaced.is_ok(), format!("{what}, and finds two new ones: {replaced:?}"));
    let Rest { silent, ended } = watch_to_end(&mut download, since);
    let what = format!("{what}, and node {requester} goes on downloading from it");
    faults.check(ended.is_ok(), format!("{what}: no more for {silent:.1?}, {ended:?}"));
}

/// Finds a node at home with two relays. It prefers one whose relays do not lead, because a leader's death is another failure.
fn find_relayed_home(net: &Net) -> Option<usize> {
    let homes = (PUBLIC..NODES).map(|home| (home, ask_status(net, home)));
    let relayed = homes.filter(|(_, status)| list_relays(status).len() == 2);
    let best = relayed.min_by_key(|(_, status)| list_relays(status).contains(&status["subgroup"]["leader"]));
    best.map(|(home, _)| home)
}

/// Publishes a small file on a node. A failure is a fault.
fn publish(net: &Net, faults: &mut Faults, node: usize) -> Option<Published> {
    let end = Instant::now() + Duration::from_secs(30);
    let published = retry(end, || net.publish(node, 1 << 16, end));
    published.map_err(|why| faults.check(false, format!("node {node} publishes a file: {why}"))).ok()
}

/// A task for a node after a failure.
#[derive(Debug)]
struct Task<'a> {
    node: usize,
    /// The file to download. Without one, the node publishes.
    file: Option<&'a Published>,
}

/// Checks that all tasks succeed soon after a failure at `since`.
fn check_tasks(net: &Net, faults: &mut Faults, tasks: &[Task<'_>], since: Instant, what: &str) {
    let end = since + REPAIRED_WITHIN;
    let done = do_at_once(tasks.len(), tasks, |Task { node, file }| {
        let done = retry(end, || match file {
            Some(file) => net.fetch(*node, file, end).result,
            None => net.publish(*node, 1 << 16, end).map(drop),
        });
        let task = if file.is_some() { "download" } else { "publish" };
        let explain = |why| format!("node {node} ({}) cannot {task}: {why}", net.hosts[*node].kind);
        done.map(|()| since.elapsed()).map_err(explain)
    });
    let last = show(done.iter().flatten().copied().max());
    let failures: Vec<_> = done.iter().filter_map(|done| done.as_ref().err()).collect();
    faults.check(failures.is_empty(), format!("{what}: the last after {last}; failures: {failures:?}"));
}

/// Kills all nodes and restarts `numbers`. Each must publish and download within this time.
fn come_back(net: &mut Net, faults: &mut Faults, numbers: &[usize], within: Duration, who: &str) {
    net.restart(numbers);
    let end = net.since + within;
    let published = do_at_once(numbers.len(), numbers, |number| {
        retry(end, || net.publish(*number, 1 << 16, end)).map(|file| (file, net.since.elapsed()))
    });
    let places: Vec<_> = (0..numbers.len()).collect();
    let fetched = do_at_once(numbers.len(), &places, |place| {
        let (file, _) = published[(place + 1) % numbers.len()].as_ref().map_err(|_| "nothing to fetch".to_owned())?;
        retry(end, || net.fetch(numbers[*place], file, end).result).map(|()| net.since.elapsed())
    });
    let last_publish = show(published.iter().flatten().map(|(_, at)| *at).max());
    let last_fetch = show(fetched.iter().flatten().copied().max());
    for (place, number) in numbers.iter().enumerate() {
        let kind = net.hosts[*number].kind;
        let whys = [published[place].as_ref().err(), fetched[place].as_ref().err()];
        whys.iter().flatten().for_each(|why| println!("node {number} ({kind}): {why}"));
    }
    let (publish, fetch) = (published.iter().flatten().count(), fetched.iter().flatten().count());
    faults.check(
        publish == numbers.len() && fetch == numbers.len(),
        format!(
            "{who} come back within {within:?}: {publish} of {} publish after {last_publish}, {fetch} fetch after {last_fetch}",
            numbers.len()
        ),
    );
}
