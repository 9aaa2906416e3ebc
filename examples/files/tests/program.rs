//! Runs the program as a user does.

use std::process::Command;

#[test]
fn a_file_is_found_by_a_word_and_arrives() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/page.jpg");
    let output = Command::new(env!("CARGO_BIN_EXE_files")).args([file, "PAGE"]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(printed.contains("found page.jpg") && printed.contains("downloaded all"), "{printed}");
}

#[test]
fn the_program_has_at_most_60_lines_beside_its_setup() {
    assert!(include_str!("../src/main.rs").lines().count() <= 60);
}
