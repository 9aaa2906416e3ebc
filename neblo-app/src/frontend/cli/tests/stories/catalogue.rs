//! Tests what the catalogue shows after a restart.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::harness::{Net, Node, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";

/// Waits until a command prints so many hits, and returns them.
#[track_caller]
fn wait_for_hits(node: &Node, args: &[&str], count: usize) -> Vec<Value> {
    let args = [args, &["--json", "--allow-weak"]].concat();
    wait_until(SOON, &args.join(" "), || {
        let ran = node.run(&args);
        let hits = match ran.code {
            Some(0) => ran.json(),
            Some(4) => Vec::new(),
            _ => return None,
        };
        (hits.len() == count).then_some(hits)
    })
}

fn list_names(hits: &[Value]) -> Vec<&str> {
    hits.iter().map(|hit| hit["name"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn only_its_link_finds_an_unlisted_file_also_after_a_restart_or_a_change() {
    let mut net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (letter, listed, got) = (net.path("letter.txt"), net.path("menu.txt"), net.path("got.txt"));
    fs::write(&letter, "for your eyes").unwrap();
    fs::write(&listed, "for everybody").unwrap();
    let link = net.nodes[1].publish(&letter, &["--unlisted"]);
    net.nodes[1].publish(&listed, &[]);
    let get = |net: &Net, link: &str, text: &str| {
        wait_until(SOON, "the file arrives", || {
            let done = net.nodes[2].run(&["get", link, "--overwrite", "--allow-weak", "-o", got.to_str().unwrap()]);
            (done.code == Some(0)).then_some(())
        });
        assert_eq!(fs::read_to_string(&got).unwrap(), text);
        fs::remove_file(&got).unwrap();
        for node in &net.nodes {
            assert_eq!(list_names(&wait_for_hits(node, &["search"], 1)), ["menu.txt"]);
        }
    };
    get(&net, &link, "for your eyes");
    assert!(net.nodes[1].run(&["list"]).expect(0).stdout.contains("letter.txt  (unlisted)"));

    net.nodes[1].stop();
    net.restart(1);
    net.wait_ready(SOON);
    get(&net, &link, "for your eyes");

    fs::write(&letter, "for your eyes only").unwrap();
    let changed = net.nodes[1].run(&["publish", "--changed", "--allow-weak", "--json"]).expect(0).json().remove(0);
    get(&net, changed["link"].as_str().unwrap(), "for your eyes only");
    net.nodes[1].run(&["publish", letter.to_str().unwrap(), "--unlisted", "--follow"]).expect(2);
}

#[test]
fn a_large_catalogue_is_saved_and_corrected_after_a_restart() {
    let mut net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (folder, later) = (net.path("archive"), net.path("later.txt"));
    fs::create_dir(&folder).unwrap();
    (0..400).for_each(|nth| fs::write(folder.join(format!("{nth:x>200}.txt")), "").unwrap());
    fs::write(&later, "new").unwrap();
    let link = net.nodes[1].publish(&folder, &[]);
    wait_for_hits(&net.nodes[2], &["search", "xxx", "--limit", "1000"], 400);
    net.nodes[2].stop();
    assert!(fs::metadata(net.nodes[2].data_dir.join("catalogue")).unwrap().len() > 80_000);

    net.nodes[1].run(&["unpublish", &link]).expect(0);
    net.nodes[1].publish(&later, &[]);
    net.restart(2);
    wait_until(SOON, "the catalogue is up to date", || {
        (list_names(&net.nodes[2].run(&["search", "--json", "--allow-weak"]).json()) == ["later.txt"]).then_some(())
    });
}
