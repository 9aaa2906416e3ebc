//! Runs the program as a user does.

use std::process::Command;

#[test]
fn a_subscriber_without_neblo_gets_the_message() {
    let output = Command::new(env!("CARGO_BIN_EXE_gossip")).arg("who wrote this?").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains(r#"got "who wrote this?""#), "{output:?}");
}
