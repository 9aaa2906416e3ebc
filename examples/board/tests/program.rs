//! Runs the program as a user does.

use std::process::Command;

#[test]
fn the_program_runs_by_itself() {
    let output = Command::new(env!("CARGO_BIN_EXE_board")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("on the board: Somebody has left a scarf in the garden."),
        "{output:?}"
    );
    assert!(include_str!("../src/main.rs").lines().count() <= 50, "a newcomer reads it at a glance");
}
