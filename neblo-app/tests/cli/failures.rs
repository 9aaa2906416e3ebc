//! Measures how soon sixteen processes form one network, and how soon it recovers from failures.
//!
//! `--nocapture` shows the results.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{
    Download, Net, Signal, bytes, choose_deadline, is_member, is_one_ring, pause_polling, pick_ends, wait_until,
};

pub(crate) const SUBGROUP: usize = 6;
/// Slow enough that the download is still running when the last relay fails.
pub(crate) const CONFIG: &str = "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\n";
pub(crate) const MIB: u64 = 1 << 20;

/// Finds a node other than `except` that relays the download.
pub(crate) fn find_relay(net: &Net, except: &[usize]) -> usize {
    wait_until(Duration::from_secs(10), "a relay carries the download", || {
        (0..net.nodes.len()).find(|number| {
            !except.contains(number) && net.nodes[*number].status()["relayed_streams"].as_u64() > Some(0)
        })
    })
}

/// Waits until all nodes except `gone` form one ring and are ready.
pub(crate) fn wait_one_ring(net: &Net, gone: &[usize], within: Duration) -> Vec<Value> {
    let began = Instant::now();
    let deadline = choose_deadline(began + within);
    loop {
        let alive = (0..net.nodes.len()).filter(|number| !gone.contains(number));
        let statuses: Vec<(usize, Value)> = alive.map(|number| (number, net.nodes[number].status())).collect();
        let unready: Vec<_> = statuses.iter().filter(|(_, status)| status["ready"] != true).collect();
        let one_ring = is_one_ring(&statuses.iter().map(|(_, status)| status).collect::<Vec<_>>());
        if unready.is_empty() && one_ring {
            return statuses.into_iter().map(|(_, status)| status).collect();
        }
        if Instant::now() > deadline {
            let rings: Vec<_> = statuses
                .iter()
                .map(|(number, it)| {
                    (number, it["ring"]["address"].to_string(), it["ring"]["range"]["after"].to_string())
                })
                .collect();
            panic!("not in time: one ring: {one_ring}: {rings:#?}; not ready: {unready:#?}");
        }
        pause_polling(began);
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn sixteen_nodes_form_a_network_and_survive_failures() {
    let mut net = Net::with_config(16, SUBGROUP, CONFIG);
    let begun = Instant::now();
    let statuses = wait_one_ring(&net, &[], Duration::from_secs(60));
    println!("measured: one ring, all ready {:.1} s after the last start", begun.elapsed().as_secs_f64());
    let leaders = statuses.iter().filter(|status| !is_member(status)).count();
    assert!(leaders >= 3, "{leaders} leaders");
    let (publisher, requester) = pick_ends(&statuses);

    let source = net.path("holiday.bin");
    let content = bytes(16 << 20, 1);
    fs::write(&source, &content).unwrap();
    let link = net.nodes[publisher].publish(&source, &["--tag", "year=2026"]);

    let search = ["search", "holiday tag:year=2026", "--allow-weak", "--json", "--timeout", "3"];
    let begun = Instant::now();
    // Leaders that have just connected may miss each other's answers.
    let found = wait_until(Duration::from_secs(20), "all leaders answer", || {
        Some(net.nodes[requester].run(&search))
            .filter(|it| it.stderr.contains("1 found") && !it.stderr.contains("missing"))
    })
    .expect(0);
    println!("measured: all {leaders} leaders answer {:.1} s after publishing", begun.elapsed().as_secs_f64());
    assert_eq!(found.json()[0]["link"], link.as_str());
    net.nodes[requester].run(&["search", "nosuchword", "--allow-weak"]).expect(4);
    net.nodes[requester].run(&["get", &"ab".repeat(32), "--allow-weak"]).expect(4);

    let target = net.path("fetched");
    let mut download = Download::start(&net.nodes[requester], &link, &target);
    download.wait_bytes(MIB, Duration::from_secs(30));
    let killed = find_relay(&net, &[publisher, requester]);
    let since = Instant::now();
    net.nodes[killed].kill();
    let gap = download.wait_recovery(since, Duration::from_secs(20)).silent.as_secs_f64();
    println!("measured: kill -9 of a relay: no byte for {gap:.1} s, then the download goes on");

    let reached = download.done + 2 * MIB;
    download.wait_bytes(reached, Duration::from_secs(30));
    let stopped = find_relay(&net, &[publisher, requester, killed]);
    let since = Instant::now();
    net.nodes[stopped].signal(Signal::Stop);
    let gap = download.wait_recovery(since, Duration::from_secs(30)).silent.as_secs_f64();
    println!("measured: SIGSTOP of a relay: no byte for {gap:.1} s, then the download goes on");

    let since = Instant::now();
    net.nodes[stopped].signal(Signal::Continue);
    assert_eq!(download.wait_end(Duration::from_secs(60)), Some(0), "{:?}", download.error);
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");
    wait_one_ring(&net, &[killed], Duration::from_secs(60));
    println!("measured: whole again {:.1} s after SIGCONT, at most", since.elapsed().as_secs_f64());

    let alive: Vec<usize> = (0..net.nodes.len()).filter(|number| *number != killed).collect();
    // After these failures, anybody may lead, also the first publisher. So a node that is led by another one publishes now.
    let (publisher, leader) = wait_until(Duration::from_secs(30), "a member has a leader", || {
        let statuses: Vec<_> = alive.iter().map(|number| (*number, net.nodes[*number].status())).collect();
        let publisher = statuses.iter().find(|(_, status)| is_member(status))?;
        let leader = statuses.iter().find(|(_, status)| status["peer_id"] == publisher.1["subgroup"]["leader"])?;
        Some((publisher.0, leader.0))
    });
    let second = net.path("second.bin");
    fs::write(&second, "2").unwrap();
    let link = net.nodes[publisher].publish(&second, &[]);
    let requester = alive.into_iter().find(|number| ![leader, publisher].contains(number)).expect("another node");
    let since = Instant::now();
    net.nodes[leader].kill();
    wait_until(Duration::from_secs(30), "the publisher's subgroup answers again", || {
        let found = net.nodes[requester].run(&["search", "second", "--allow-weak", "--json", "--timeout", "3"]);
        (found.code == Some(0)).then_some(())
    });
    println!("measured: kill -9 of the leader: found again after {:.1} s", since.elapsed().as_secs_f64());
    let mut download = Download::start(&net.nodes[requester], &link, &net.path("fetched later"));
    assert_eq!(download.wait_end(Duration::from_secs(90)), Some(0), "{:?}", download.error);
    println!("measured: kill -9 of the leader: a new download arrives after {:.1} s", since.elapsed().as_secs_f64());
}
