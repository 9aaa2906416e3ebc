//! Tests restarts, folders and several publishers.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{Download, Net, Signal, bytes, is_member, neblo, wait_until};

/// Publications return at once after a restart.
const CONFIG: &str =
    "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\ndisk = \"30 MiB\"\n[paths]\nreturn_within = 0\n";
const MIB: u64 = 1 << 20;
const SOON: Duration = Duration::from_secs(60);

/// Searches until the link is found.
fn find(net: &Net, node: usize, query: &str, link: &str) {
    wait_until(SOON, "it is found", || {
        let found = net.nodes[node].run(&["search", query, "--allow-weak", "--json", "--timeout", "3"]);
        (found.code == Some(0) && found.json().iter().any(|hit| hit["link"] == link)).then_some(())
    });
}

/// The entry of the download to `target` in `neblo transfers`.
fn listed(net: &Net, node: usize, target: &Path) -> Value {
    let all = net.nodes[node].run(&["transfers", "--json"]).expect(0).json();
    all.into_iter().rfind(|it| it["output"] == target.to_str().unwrap()).expect("it is listed")
}

fn files(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(at) = folders.pop() {
        for entry in fs::read_dir(at).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false => {
                    let name = path.strip_prefix(folder).unwrap().to_str().unwrap().to_owned();
                    all.push((name, fs::read(path).unwrap()));
                }
            }
        }
    }
    all.sort();
    all
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn downloads_survive_restarts_and_deaths() {
    let mut net = Net::with_config(9, 5, CONFIG);
    let statuses = net.wait_ready(SOON);
    let mut members = (1..net.nodes.len()).filter(|number| is_member(&statuses[*number]));
    let mut member = || members.next().expect("four members");
    let (publisher, second, requester, other) = (member(), member(), member(), member());

    let source = net.path("holiday.bin");
    let content = bytes(12 << 20, 7);
    fs::write(&source, &content).unwrap();
    let link = net.nodes[publisher].publish(&source, &[]);

    a_killed_requester_resumes(&mut net, requester, &link, &content);
    a_folder_is_offered_again_after_a_restart(&mut net, publisher, requester);
    a_folder_larger_than_the_cap_is_refused(&net, publisher, other, &content);
    a_changed_source_ends_a_download_but_keeps_its_data(&net, publisher, other);
    another_publisher_takes_over(&net, publisher, second, other, &link, &content);
}

/// Without `--allow-weak`, a download needs four nodes.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_among_four_nodes_waits_for_one_that_left() {
    let mut net = Net::with_config(4, 12, CONFIG);
    let statuses = net.wait_ready(SOON);
    let mut members = (1..net.nodes.len()).filter(|number| is_member(&statuses[*number]));
    let (publisher, requester) = (members.next().expect("a member"), members.next().expect("another member"));
    let source = net.path("holiday.bin");
    let content = bytes(12 << 20, 7);
    fs::write(&source, &content).unwrap();
    let link = net.nodes[publisher].publish(&source, &[]);

    let (target, piped) = (net.path("fetched"), net.path("piped"));
    let start = |output: &Path, stdout: Stdio| {
        let mut command = neblo();
        command.args(["get", &link, "-o"]).arg(output).arg("--data-dir").arg(&net.nodes[requester].data_dir);
        command.stdout(stdout).spawn().unwrap()
    };
    let downloads = [start(&target, Stdio::null()), start(Path::new("-"), fs::File::create(&piped).unwrap().into())];
    let transfer = || net.nodes[requester].run(&["transfers", "--json"]).expect(0).json().pop();
    wait_until(SOON, "data arrives", || {
        (transfer()?["done"].as_u64() > Some(MIB) && fs::metadata(&piped).unwrap().len() > MIB).then_some(())
    });
    net.nodes[publisher].signal(Signal::Terminate);
    wait_until(SOON, "it waits for more nodes", || {
        let transfer = transfer()?;
        assert_ne!(transfer["state"], "failed", "{transfer}");
        transfer["reason"].as_str()?.contains("of you are here").then_some(())
    });
    assert_eq!(net.nodes[publisher].wait(SOON), Some(0));
    net.restart(publisher);
    for (mut download, fetched) in downloads.into_iter().zip([target, piped]) {
        let ended = wait_until(2 * SOON, "the download ends", || download.try_wait().unwrap());
        assert_eq!(ended.code(), Some(0));
        assert!(fs::read(&fetched).unwrap() == content, "the bytes differ");
    }
}

fn a_killed_requester_resumes(net: &mut Net, requester: usize, link: &str, content: &[u8]) {
    let target = net.path("fetched");
    let mut download = Download::start(&net.nodes[requester], link, &target);
    download.wait_bytes(2 * MIB, SOON);
    // Once the node has saved its progress, a crash loses only later data.
    let ranges = net.path("fetched.neblo-ranges");
    let written = fs::metadata(&ranges).unwrap().modified().unwrap();
    wait_until(SOON, "the progress is written", || {
        (fs::metadata(&ranges).ok()?.modified().ok()? > written).then_some(())
    });
    let taken = net.path("taken");
    let _other = Download::start(&net.nodes[requester], link, &taken);
    wait_until(SOON, "another one is begun", || net.path("taken.neblo-ranges").exists().then_some(()));
    net.nodes[requester].kill();
    assert_eq!(download.wait_end(SOON), Some(3));
    assert!(!target.exists());
    fs::write(&taken, "mine").unwrap();

    let since = Instant::now();
    net.restart(requester);
    // The download resumes by itself. This loop only watches.
    let transfer = loop {
        let transfers = net.nodes[requester].run(&["transfers", "--json"]).expect(0).json();
        if let Some(runs) = transfers.iter().find(|it| it["state"] == "running" || it["state"] == "done") {
            break runs.clone();
        }
        let late = since.elapsed() > SOON;
        assert!(!late, "it does not go on by itself: {transfers:#?} {:#}", net.nodes[requester].status());
        std::thread::sleep(Duration::from_millis(50));
    };
    let took = since.elapsed().as_secs_f64();
    println!("measured: {took:.1} s after its node's start a download goes on from {} bytes", transfer["done"]);
    let resumed = match Download::start(&net.nodes[requester], link, &target) {
        mut watched if transfer["state"] == "running" => {
            assert_eq!(watched.wait_end(SOON), Some(0), "{:?}", watched.error);
            watched.resumed
        }
        _ => None,
    };
    assert!(resumed > Some(0), "it started over: {transfer}");
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");
    assert!(!ranges.exists());
    let other = listed(net, requester, &taken);
    assert_eq!(other["state"], "failed");
    assert!(other["reason"].as_str().unwrap().contains("exists already"), "{other}");
    assert_eq!(fs::read(&taken).unwrap(), b"mine");
}

fn a_folder_is_offered_again_after_a_restart(net: &mut Net, publisher: usize, requester: usize) {
    let folder = net.path("trip pictures");
    fs::create_dir_all(folder.join("coast/empty name")).unwrap();
    fs::write(folder.join("one.jpg"), bytes(300_000, 2)).unwrap();
    fs::write(folder.join("coast/two.jpg"), bytes(70_000, 3)).unwrap();
    fs::write(folder.join("coast/empty name/three.txt"), "").unwrap();
    let link = net.nodes[publisher].publish(&folder, &[]);
    find(net, requester, "pictures", &link);
    let fetch = |net: &Net, name: &str| {
        let target = net.path(name);
        net.nodes[requester].run(&["get", &link, "--allow-weak", "-o", target.to_str().unwrap()]).expect(0);
        assert_eq!(files(&target), files(&folder));
        net.nodes[requester].run(&["verify", target.to_str().unwrap(), &link]).expect(0);
    };
    // Files of another download to the same place must not appear in the folder.
    let (one, another) = (net.path("pictures.neblo-part"), net.path("pictures.0000000000000000.neblo-part"));
    for left in [one, another] {
        fs::create_dir(&left).unwrap();
        fs::write(left.join("of another version.jpg"), "old").unwrap();
    }
    fetch(net, "pictures");
    assert_eq!(listed(net, requester, &net.path("pictures"))["total"], 370_000);

    net.nodes[publisher].signal(Signal::Terminate);
    assert_eq!(net.nodes[publisher].wait(Duration::from_secs(10)), Some(0));
    let since = Instant::now();
    net.restart(publisher);
    wait_until(SOON, "all is offered again", || {
        let listed = net.nodes[publisher].run(&["list", "--json"]).expect(0).json();
        (listed.len() == 2 && listed.iter().all(|it| it["state"] == "offered")).then_some(())
    });
    println!("measured: {:.1} s after its node's start all is offered again", since.elapsed().as_secs_f64());
    find(net, requester, "pictures", &link);
    fetch(net, "pictures again");
}

fn a_folder_larger_than_the_cap_is_refused(net: &Net, publisher: usize, requester: usize, content: &[u8]) {
    let folder = net.path("large");
    fs::create_dir(&folder).unwrap();
    for name in ["one", "two", "three"] {
        fs::write(folder.join(name), content).unwrap();
    }
    let link = net.nodes[publisher].publish(&folder, &[]);
    let target = net.path("too large");
    let refused = net.nodes[requester].run(&["get", &link, "--allow-weak", "-o", target.to_str().unwrap()]).expect(1);
    assert!(refused.stderr.contains("limits.disk"), "{}", refused.stderr);
}

fn a_changed_source_ends_a_download_but_keeps_its_data(net: &Net, publisher: usize, requester: usize) {
    let source = net.path("draft.bin");
    fs::write(&source, bytes(12 << 20, 9)).unwrap();
    let link = net.nodes[publisher].publish(&source, &[]);
    let mut download = Download::start(&net.nodes[requester], &link, &net.path("draft"));
    download.wait_bytes(2 * MIB, SOON);
    fs::write(&source, "another draft").unwrap();
    assert_eq!(download.wait_end(SOON), Some(7), "{:?}", download.error);
    let said = download.error.take().expect("an error as the last line").to_string();
    assert!(said.contains("it has changed") && said.contains("draft.neblo-part"), "{said}");
    assert!(said.contains("neblo transfers --cancel"), "{said}");
    let listed = net.nodes[publisher].run(&["list", "--json"]).expect(0).json();
    assert!(listed.iter().any(|it| it["name"] == "draft.bin" && it["state"] == "changed"), "{listed:#?}");
}

fn another_publisher_takes_over(
    net: &Net,
    publisher: usize,
    second: usize,
    requester: usize,
    link: &str,
    content: &[u8],
) {
    let copy = net.path("holiday.bin copy");
    fs::write(&copy, content).unwrap();
    net.nodes[second].publish(&copy, &[]);
    let target = net.path("from both");
    let mut download = Download::start(&net.nodes[requester], link, &target);
    download.wait_bytes(2 * MIB, SOON);
    // The publisher is the node that reads its file. If the system does not report reads, it may be either.
    let read = |number: usize| -> u64 {
        let counts = fs::read_to_string(format!("/proc/{}/io", net.nodes[number].process_id())).unwrap_or_default();
        counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).unwrap_or(0)
    };
    let before = [read(publisher), read(second)];
    let reached = download.done + 2 * MIB;
    download.wait_bytes(reached, SOON);
    let serving = match read(second) - before[1] > read(publisher) - before[0] {
        true => second,
        false => publisher,
    };
    let since = Instant::now();
    net.nodes[serving].signal(Signal::Kill);
    let gap = download.wait_recovery(since, SOON).silent.as_secs_f64();
    println!("measured: kill -9 of the publisher: no byte for {gap:.1} s, then another one goes on");
    assert_eq!(download.wait_end(SOON), Some(0), "{:?}", download.error);
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");
}
