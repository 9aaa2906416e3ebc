//! Tests that a node never shares its downloads by accident.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::harness::{Net, Node};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\nallow_weak = true\n";

fn write(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, path.to_str().unwrap()).unwrap();
}

/// Publishes a folder, and lists its files.
fn share(node: &Node, folder: &Path, options: &[&str]) -> Vec<String> {
    let files = node.run(&["list", &node.publish(folder, options), "--json"]).expect(0).json();
    files.iter().map(|it| it["path"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn downloads_stay_out_of_shared_folders_in_both_orders() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    for file in ["ann/clinic/1.txt", "ann/trip/1.txt", "ann/letter.txt", "ann/documents/2.txt", "ben/documents/own.txt"]
    {
        write(&net.path(file));
    }
    let (documents, alias, home) = (net.path("ben/documents"), net.path("alias"), net.path("ben"));
    std::os::unix::fs::symlink(&documents, &alias).unwrap();
    let (ann, ben) = (&net.nodes[1], &net.nodes[2]);
    let get =
        |link: &str, to: &Path, more: &[&str]| ben.run(&[&["get", link, "-o", to.to_str().unwrap()], more].concat());
    get(&ann.publish(&net.path("ann/letter.txt"), &[]), &documents, &[]).expect(0);
    assert_eq!(share(ben, &documents, &["--follow"]), ["own.txt"]);

    let fetched = get(&ann.publish(&net.path("ann/clinic"), &["--unlisted"]), &alias, &[]).expect(0);
    assert!(fetched.stderr.contains("leaves this download out"), "{fetched:?}");
    let trip = ann.run(&["publish", net.path("ann/trip").to_str().unwrap(), "--follow"]).expect(0).stdout;
    get(trip.trim(), &documents, &["--follow", "--background"]).expect(0);
    let refused = get(&ann.publish(&net.path("ann/documents"), &[]), &home, &["--overwrite"]).expect(2);
    assert!(refused.stderr.contains("you share"), "{refused:?}");

    ben.run(&["transfers", "--forget"]).expect(0);
    net.nodes[2].kill();
    net.restart(2);
    net.wait_ready(SOON);
    assert_eq!(share(&net.nodes[2], &home, &["--hidden", "--secrets"]), ["documents/own.txt"]);
    assert_eq!(share(&net.nodes[2], &documents.join("clinic"), &[]), ["1.txt"]);
}
