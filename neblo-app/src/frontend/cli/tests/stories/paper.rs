//! Tests the paper's policy with whole nodes.

use std::fs;
use std::time::Duration;

use super::harness::{Net, bytes, is_member, pick_ends, wait_until};

/// The paper's timer is 300 s, which is too long for a test.
const CONFIG: &str = "join_cost = 0\n[paths]\npolicy = \"paper\"\ntimer = 3\n";

#[test]
fn nodes_with_the_paper_policy_publish_and_download() {
    let net = Net::with_config(12, 6, CONFIG);
    let statuses = net.wait_ready(Duration::from_secs(60));
    let (publisher, requester) = pick_ends(&statuses);
    let (source, content) = (net.path("a paper.bin"), bytes(1 << 20, 7));
    fs::write(&source, &content).unwrap();
    let link = net.nodes[publisher].publish(&source, &[]);

    let found = |net: &Net| {
        let found = net.nodes[requester].run(&["search", "paper", "--allow-weak", "--json", "--timeout", "3"]);
        found.json().iter().any(|hit| hit["link"] == link.as_str()).then_some(())
    };
    wait_until(Duration::from_secs(30), "it is found", || found(&net));
    let fetch = |net: &Net, name: &str| {
        let target = net.path(name);
        let path = target.to_str().unwrap().to_owned();
        net.nodes[requester].run(&["get", &link, "--allow-weak", "-o", &path]).expect(0);
        assert_eq!(fs::read(&target).unwrap(), content);
    };
    fetch(&net, "first");

    // Any of these may have relayed one of the paths. The timer detects broken paths, which are then rebuilt.
    let mut gone = 0;
    for (number, status) in statuses.iter().enumerate().skip(1) {
        if gone < 3 && is_member(status) && ![publisher, requester].contains(&number) {
            net.nodes[number].kill();
            gone += 1;
        }
    }
    wait_until(Duration::from_secs(60), "it is found again", || found(&net));
    fetch(&net, "second");
}
