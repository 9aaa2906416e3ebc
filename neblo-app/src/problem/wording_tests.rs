//! Checks that the node's texts suit all front ends. Only a hint may name a command or an option, because the page leaves those out.

use std::fs;
use std::path::{Path, PathBuf};

use super::{NextStep, is_for_terminal, remove_terminal_advice};

/// The folders whose texts can reach the page.
const FOLDERS: [&str; 4] = ["formats", "node", "storage", "streams"];
/// These word hints, or read what only a command takes.
const FOR_COMMANDS: [&str; 7] = [
    "formats/codes/address.rs",
    "formats/codes/connect.rs",
    "formats/codes/invitation.rs",
    "formats/codes/mod.rs",
    "formats/query/parse.rs",
    "node/integrity.rs",
    "storage/content/left_out.rs",
];
/// A line with one of these has a hint, a message for the log, or a name for other nodes.
const NOT_SHOWN: [&str; 5] = [".hint(", "tracing::", "\"neblo 1 ", "_TAG: ", "_TOPIC: "];

fn list_sources(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.file_stem().unwrap() != "tests");
    paths.flat_map(|path| if path.is_dir() { list_sources(&path) } else { vec![path] }).collect()
}

#[test]
fn no_message_of_the_node_names_a_command_or_an_option() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let files = FOLDERS.iter().flat_map(|folder| list_sources(&source.join(folder)));
    let mut found = Vec::new();
    for file in files.filter(|file| !FOR_COMMANDS.iter().any(|name| file.ends_with(name))) {
        let text = fs::read_to_string(&file).unwrap();
        for line in text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines() {
            let is_shown = !line.trim_start().starts_with("//") && !NOT_SHOWN.iter().any(|mark| line.contains(mark));
            if is_shown && line.split('"').skip(1).step_by(2).any(is_for_terminal) {
                found.push(format!("{}: {}", file.display(), line.trim()));
            }
        }
    }
    assert!(found.is_empty(), "give these a NextStep:\n{}", found.join("\n"));
}

#[test]
fn a_warning_keeps_its_fact() {
    for (warning, kept) in [
        ("left out: .git; they may hold your name; add --hidden", "left out: .git; they may hold your name"),
        ("left out: a -b.txt; rename them", "left out: a -b.txt; rename them"),
    ] {
        let mut text = warning.to_owned();
        remove_terminal_advice(&mut text);
        assert_eq!(text, kept);
    }
}

#[test]
fn only_a_hint_for_a_terminal_stays_off_the_page() {
    let is_shown = |hint: &str| matches!(NextStep::from_hint(hint.to_owned()), NextStep::Advice { .. });
    for hint in ["copy the whole code again", "install the newest neblo, then join", "edit neblo.toml - or not"] {
        assert!(is_shown(hint), "{hint}");
    }
    for hint in ["run `neblo up`", "choose another name with -o", "leave out --lan", "use `--network chess`"] {
        assert!(!is_shown(hint), "{hint}");
    }
}
