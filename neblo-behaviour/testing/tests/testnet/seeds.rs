//! A seed repeats a run.

use std::process::Command;

use neblo_testing::Member;

use super::*;

/// Uses a service, loses a node, and describes all that the nodes have done.
async fn describe_run(net: &Testnet, nodes: &[&Handle], kill_last: impl FnOnce()) -> String {
    serve_greeting(nodes[0]).await;
    expect_greeting(nodes[1]).await;
    kill_last();
    net.advance(60 * SECOND).await;
    expect_greeting(nodes[2]).await;
    let mut description = format!("{:?}", net.elapsed());
    for node in &nodes[..nodes.len() - 1] {
        description += &format!("\n{:?}", node.status().await.unwrap());
    }
    description
}

fn check_repeats(scenario: impl AsyncFn(Testnet) -> String) {
    let mut runs = Vec::new();
    run_seeds([7, 7, 8], async |net| runs.push(scenario(net).await));
    if let [first, again, other] = &runs[..] {
        assert_eq!(first, again);
        assert_ne!(first, other);
    }
}

#[test]
fn a_seed_repeats_a_network() {
    check_repeats(async |net| {
        let nodes = net.start_nodes(8).await;
        describe_run(&net, &Vec::from_iter(nodes.iter().map(Node::handle)), || nodes[7].kill()).await
    });
}

#[test]
fn a_seed_repeats_a_circle() {
    check_repeats(async |net| {
        let members = net.start_circle(6).await;
        describe_run(&net, &Vec::from_iter(members.iter().map(Member::handle)), || members[5].kill()).await
    });
}

#[test]
fn a_failure_prints_its_seed_and_the_variable_chooses_one() {
    let run_with = |seed: &str| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        let output = test.args(["a_test_that_hangs_fails", "--nocapture"]).env("NEBLO_SEED", seed).output().unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(run_with("4711").contains("failed after 3600s of virtual time, with NEBLO_SEED=4711"));
    assert!(run_with("seven").contains("NEBLO_SEED must be a whole number"));
}
