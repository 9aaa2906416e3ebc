//! Tests that a download survives the loss of several processes at once, and the departure of another.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::failures::{CONFIG, MIB, find_relay, wait_one_ring};
use crate::harness::{Download, Net, Node, Signal, bytes, is_member, subgroup, wait_until};

/// Large enough that a subgroup survives the loss of all relays of a path.
const SUBGROUP: usize = 9;

/// The download's rate while the test watches it. Three failures take at most 45 s, so the file outlasts them.
const WATCHED_RATE: u64 = MIB;
/// Its rate while the test waits for other things, which may take minutes.
const WAITING_RATE: u64 = 64 << 10;

/// Changes the limit of a running node, as its page does.
fn limit_downloads(node: &Node, rate: Option<u64>) {
    let body = json!({ "download_rate": rate, "meet_through_ipfs": false }).to_string();
    let mut socket = UnixStream::connect(node.data_dir.join("neblo.sock")).unwrap();
    let head = "POST /v1/preferences HTTP/1.1\r\nHost: neblo\r\nContent-Type: application/json\r\nConnection: close";
    write!(socket, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

/// Starts nodes again, and waits for them. The download crawls meanwhile, so that it does not end before the next failure.
fn restart(net: &mut Net, numbers: &[usize], requester: usize) {
    limit_downloads(&net.nodes[requester], Some(WAITING_RATE));
    numbers.iter().for_each(|number| net.restart(*number));
    wait_one_ring(net, &[], Duration::from_secs(90));
    limit_downloads(&net.nodes[requester], Some(WATCHED_RATE));
}

/// Waits until the download runs at its watched rate again. A wait that began at the lower rate would count as the next failure's pause.
fn wait_full_rate(download: &mut Download) {
    download.wait_bytes(download.done + 4 * MIB, Duration::from_secs(40));
}

/// All nodes that relay the download.
fn find_relays(net: &Net, except: &[usize]) -> Vec<usize> {
    (0..net.nodes.len())
        .filter(|number| !except.contains(number))
        .filter(|number| net.nodes[*number].status()["relayed_streams"].as_u64() > Some(0))
        .collect()
}

/// The nodes that have a part in the test.
struct Cast {
    publisher: usize,
    requester: usize,
    /// The leader of the publisher's subgroup, and the next candidate.
    leaders: [usize; 2],
}

/// Finds two ends in different subgroups. Neither is among the next leaders, because a leader publishes in another subgroup.
fn find_cast(statuses: &[Value]) -> Option<Cast> {
    let find = |is_meant: &dyn Fn(&Value) -> bool| statuses.iter().position(is_meant);
    let place = |status: &Value| status["subgroup"]["candidate"].as_u64().filter(|_| is_member(status));
    let publisher = find(&|it| place(it) > Some(2))?;
    let home = subgroup(&statuses[publisher]);
    let requester = find(&|it| place(it) > Some(2) && subgroup(it) != home)?;
    let leader = find(&|it| subgroup(it) == home && !is_member(it))?;
    let next = find(&|it| subgroup(it) == home && place(it) == Some(1))?;
    Some(Cast { publisher, requester, leaders: [leader, next] })
}

/// Adds nodes until two subgroups are large enough. A subgroup has at most nine, so each newcomer brings that closer.
fn arrange(net: &mut Net) -> Cast {
    loop {
        if let Some(cast) = find_cast(&wait_one_ring(net, &[], Duration::from_secs(90))) {
            return cast;
        }
        assert!(net.nodes.len() < 4 * SUBGROUP, "no two subgroups have three candidates");
        net.grow();
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_survives_the_loss_of_relays_and_leaders() {
    let mut net = Net::with_config(2 * SUBGROUP, SUBGROUP, CONFIG);
    let Cast { publisher, requester, leaders } = arrange(&mut net);
    let ends = [publisher, requester];

    let source = net.path("holiday.bin");
    let content = bytes(64 << 20, 7);
    fs::write(&source, &content).unwrap();
    let link = net.nodes[publisher].publish(&source, &[]);
    let target = net.path("fetched");
    limit_downloads(&net.nodes[requester], Some(WATCHED_RATE));
    let mut download = Download::start(&net.nodes[requester], &link, &target);
    download.wait_bytes(MIB, Duration::from_secs(60));

    // Kill the publisher's leader and the next candidate. This comes first, because each restart changes who they are.
    let other = net.path("summer.txt");
    fs::write(&other, "summer").unwrap();
    net.nodes[publisher].publish(&other, &[]);
    let found = |net: &Net| {
        let found = net.nodes[requester].run(&["search", "summer", "--allow-weak", "--json", "--timeout", "3"]);
        (found.code == Some(0)).then_some(())
    };
    wait_until(Duration::from_secs(30), "it is found", || found(&net));
    for number in leaders {
        net.nodes[number].kill();
    }
    let since = Instant::now();
    wait_until(Duration::from_secs(60), "the subgroup answers again", || found(&net));
    let took = since.elapsed().as_secs_f64();
    println!("measured: kill -9 of a leader and of who leads next: found again after {took:.1} s");
    download.wait_recovery(since, Duration::from_secs(60));
    restart(&mut net, &leaders, requester);

    // One relay leaves the network properly.
    wait_full_rate(&mut download);
    let left = find_relay(&net, &ends);
    let since = Instant::now();
    net.nodes[left].signal(Signal::Terminate);
    let gap = download.wait_recovery(since, Duration::from_secs(40)).silent.as_secs_f64();
    println!("measured: a relay leaves: no byte for {gap:.1} s, then the download goes on");
    assert_eq!(net.nodes[left].wait(Duration::from_secs(30)), Some(0), "{}", net.nodes[left].stderr());
    restart(&mut net, &[left], requester);

    // Kill all relays at once.
    wait_full_rate(&mut download);
    let all = find_relays(&net, &ends);
    assert!(all.len() >= 2, "{all:?}");
    let since = Instant::now();
    for relay in &all {
        net.nodes[*relay].kill();
    }
    let gap = download.wait_recovery(since, Duration::from_secs(60)).silent.as_secs_f64();
    println!("measured: kill -9 of all {} relays: no byte for {gap:.1} s, then the download goes on", all.len());
    restart(&mut net, &all, requester);
    limit_downloads(&net.nodes[requester], None);
    assert_eq!(download.wait_end(Duration::from_secs(120)), Some(0), "{:?}", download.error);
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");
}
