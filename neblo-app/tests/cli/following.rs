//! Tests shared folders and downloads where they depend on real time. The other stories of following run on the test kit.
//!
//! The system dates each change of a file, and a download saves its progress by the system's clock.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::harness::{Download, Net, Node, bytes, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 3\n[paths]\nreturn_within = 0\nallow_weak = true\n";

fn share(node: &Node, path: &Path) -> String {
    node.run(&["publish", path.to_str().unwrap(), "--follow"]).expect(0).stdout.trim().to_owned()
}

#[test]
fn a_busy_file_and_one_that_cannot_be_cleaned_hold_up_only_themselves() {
    let net = Net::with_config(3, 12, CONFIG);
    net.wait_ready(SOON);
    let (node, station) = (&net.nodes[1], net.path("station"));
    fs::create_dir(&station).unwrap();
    fs::write(station.join("readme.txt"), "weather").unwrap();
    let link = share(node, &station);
    fs::write(station.join("report.txt"), "a storm").unwrap();
    fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files/place.dng"), station.join("mast.dng"))
        .unwrap();
    let mut log = String::new();
    let note = std::thread::scope(|threads| {
        // Makes the node look at once.
        threads.spawn(|| node.run(&["publish", "--changed"]).expect(0));
        wait_until(SOON, "the node publishes a version", || {
            log.push_str("12 degrees\n");
            fs::write(station.join("sensor.log"), &log).unwrap();
            node.run(&["list", "--json"]).json().iter().find_map(|it| it["note"].as_str().map(str::to_owned))
        })
    });
    assert!(note.contains("writes to them: sensor.log"), "{note}");
    assert!(node.run(&["list"]).stdout.contains("cannot clean them: mast.dng"));
    wait_until(SOON, "the new file is shared", || {
        let listed = net.nodes[2].run(&["list", &link, "--json"]).json();
        listed.iter().map(|it| &it["path"]).eq(["readme.txt", "report.txt"].iter()).then_some(())
    });
}

#[test]
fn a_download_whose_folder_is_renamed_ends_soon_and_keeps_its_data() {
    const SLOW: &str = "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\n[paths]\nallow_weak = true\n";
    let net = Net::with_config(2, 12, SLOW);
    net.wait_ready(SOON);
    let (film, [before, after]) = (bytes(20 << 20, 2), ["downloads", "films"].map(|name| net.path(name)));
    fs::write(net.path("film"), &film).unwrap();
    fs::create_dir(&before).unwrap();
    let link = net.nodes[0].publish(&net.path("film"), &[]);
    let mut download = Download::start(&net.nodes[1], &link, &before);
    // Progress is saved every three seconds.
    download.wait_bytes(10 << 20, SOON);
    fs::rename(&before, &after).unwrap();
    assert_eq!(download.wait_end(Duration::from_secs(30)), Some(7));
    assert!(
        download.error.as_ref().unwrap()["message"].as_str().unwrap().contains("was renamed"),
        "{:?}",
        download.error
    );
    let mut download = Download::start(&net.nodes[1], &link, &after);
    assert_eq!(download.wait_end(SOON), Some(0));
    assert!(download.resumed > Some(0) && fs::read(after.join("film")).unwrap() == film);
}
