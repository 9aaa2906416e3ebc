//! Tests the files and names that a node without peers keeps on disk.

use std::fs;
use std::path::Path;
use std::time::Duration;

use tempfile::tempdir;

use crate::harness::{Download, Node, bytes, run, wait_until};

fn count(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}

#[test]
fn refused_and_cancelled_commands_leave_no_files() {
    let dir = tempdir().unwrap();
    let (data, into) = (dir.path().join("data"), dir.path().join("into"));
    let trees = data.join("outboards");
    fs::create_dir_all(&trees).unwrap();
    fs::create_dir(&into).unwrap();
    let root = "ab".repeat(32);
    // An interrupted publication leaves such a file.
    fs::write(trees.join(format!("{root}.obao4")), "tree").unwrap();
    // Its only known peer is on another network. So the node does not join, and its downloads wait.
    let other = Node::start(&dir.path().join("other"), &["--listen", "/ip4/127.0.0.1/tcp/0", "--network", "other"]);
    let node = Node::start(&data, &["--listen", "/ip4/127.0.0.1/tcp/0", "--bootstrap", &other.bootstrap[0]]);
    assert_eq!(count(&trees), 0);

    let source = dir.path().join("source");
    fs::write(&source, bytes(1 << 20, 1)).unwrap();
    let refused = node.run(&["publish", source.to_str().unwrap(), "--name", "a/b"]).expect(2);
    assert!(refused.stderr.contains("--name"), "{}", refused.stderr);
    assert_eq!(count(&trees), 0);

    let link = |name: &str| format!("neblo:{root}?net=neblo&len=100000&name={name}");
    let hidden = node.run(&["get", &link(".profile"), "-o", into.to_str().unwrap()]).expect(2);
    assert!(hidden.stderr.contains("hidden") && hidden.stderr.contains("-o"), "{}", hidden.stderr);

    // The name is so long that no part file suffix fits.
    let _download = Download::start(&node, &link("a"), &into.join("x".repeat(250)));
    wait_until(Duration::from_secs(20), "it is begun", || (count(&into) == 2).then_some(()));
    let stopped = node.run(&["transfers", "--cancel", "1", "--json"]).expect(0).json().remove(0);
    assert_eq!(stopped["state"], "cancelled");
    assert_eq!(count(&into), 0);

    let _download = Download::start(&node, &link("b"), &into.join("b"));
    wait_until(Duration::from_secs(20), "another is begun", || (count(&into) == 2).then_some(()));
    node.run(&["transfers", "--forget", "2"]).expect(2);
    node.run(&["transfers", "--forget", "9"]).expect(4);
    let forgotten = node.run(&["transfers", "--forget", "--json"]).expect(0).json();
    assert_eq!(forgotten.iter().map(|it| it["id"].clone()).collect::<Vec<_>>(), [1]);
    assert_eq!(node.run(&["transfers", "--json"]).expect(0).json().len(), 1);
}

#[test]
fn a_lone_node_asks_for_more_nodes() {
    let dir = tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"), &["--listen", "/ip4/127.0.0.1/tcp/0"]);
    wait_until(Duration::from_secs(20), "it is on the ring", || node.status()["ring"].is_object().then_some(()));
    let source = dir.path().join("a.txt");
    fs::write(&source, "content").unwrap();
    for args in [&["publish", source.to_str().unwrap()][..], &["search", "a"], &["get", &"ab".repeat(32)]] {
        for more in [&[][..], &["--allow-weak"]] {
            let refused = node.run(&[args, more].concat()).expect(5);
            let has_advice = refused.stderr.contains("invite a friend");
            assert!(has_advice, "{}", refused.stderr);
        }
    }
    assert_eq!(node.status()["ready"], false);
}

#[test]
fn a_node_stops_when_its_data_directory_is_deleted() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let start = || Node::start(&data, &["--listen", "/ip4/127.0.0.1/tcp/0"]);
    let mut first = start();
    let soon = Duration::from_secs(20);
    // The node may write a file at the same time.
    wait_until(soon, "the folder is deleted", || fs::remove_dir_all(&data).is_ok().then_some(()));
    let second = start();
    assert_eq!(first.wait(soon), Some(1));
    wait_until(soon, "it says why", || first.stderr().contains("was deleted").then_some(()));
    second.status();
}

#[test]
fn a_node_restores_its_socket_and_lock_but_stops_without_its_database() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let mut node = Node::start(&data, &["--listen", "/ip4/127.0.0.1/tcp/0"]);
    let soon = Duration::from_secs(20);
    for name in ["neblo.sock", "lock"] {
        fs::remove_file(data.join(name)).unwrap();
        wait_until(soon, "the file is back", || data.join(name).exists().then_some(()));
    }
    node.status();
    run(&["up", "--data-dir", data.to_str().unwrap()]).expect(2);
    fs::remove_file(data.join("neblo.sqlite")).unwrap();
    assert_eq!(node.wait(soon), Some(1));
    wait_until(soon, "it says why", || node.stderr().contains("database").then_some(()));
}
