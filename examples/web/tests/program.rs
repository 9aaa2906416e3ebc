//! Runs the program as a user does.

use std::process::Command;

#[test]
fn the_program_runs_by_itself() {
    let output = Command::new(env!("CARGO_BIN_EXE_web")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("says: You cannot see where this comes from."),
        "{output:?}"
    );
    assert!(include_str!("../src/main.rs").lines().count() <= 50, "a newcomer reads it at a glance");
}
