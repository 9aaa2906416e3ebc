//! Runs the program as a user does.

use std::process::Command;

#[test]
fn two_networks_kademlia_and_gossipsub_share_swarms() {
    let output = Command::new(env!("CARGO_BIN_EXE_compose")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let shown = String::from_utf8(output.stdout).unwrap();
    for node in 1..4 {
        for way in ["Kademlia", "gossipsub"] {
            assert!(shown.contains(&format!("node {node} got: hello by {way}")), "{shown}");
        }
        assert!(shown.contains(&format!("node {node} got: the mode Client")), "{shown}");
    }
    assert!(shown.contains("node 0 got: the cost of its ban: the peer has no role"), "{shown}");
    assert!(shown.contains("node 0 of chess answers") && shown.contains("node 0 of music answers"), "{shown}");
}
