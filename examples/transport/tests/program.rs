//! Runs the program as a user does.

use std::process::Command;

#[test]
fn the_program_runs_by_itself() {
    let output = Command::new(env!("CARGO_BIN_EXE_transport")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("a swarm hears HELLO"), "{output:?}");
    assert!(include_str!("../src/main.rs").lines().count() <= 70, "a newcomer reads it at a glance");
}
