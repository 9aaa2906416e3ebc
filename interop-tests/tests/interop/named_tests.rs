//! Checks that the tests in `docs/attacks.md` and `docs/papers.md` exist. `cargo test` also succeeds if no test has the given name.

use std::fs;
use std::path::Path;

/// The words before the names of tests, and where these tests are.
const FOLDERS: [(&str, &str); 10] = [
    ("sim", "neblo-behaviour/sim/tests/sim"),
    ("simulation", "examples/simulation/tests"),
    ("swarm", "neblo-behaviour/tests/swarm"),
    ("protocol", "neblo-behaviour/protocol/src"),
    ("lib", "neblo-behaviour/src"),
    ("host", "neblo-behaviour/host"),
    ("testnet", "neblo-behaviour/testing/tests/testnet"),
    ("app", "neblo-app/src"),
    ("cli", "neblo-app/tests/cli"),
    ("interop", "interop-tests/tests/interop"),
];

/// Adds the tests of a folder, with their modules.
fn list_tests(folder: &Path, parent: &str, tests: &mut Vec<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let module = format!("{parent}{}::", path.file_stem().unwrap().display());
        if path.is_dir() {
            list_tests(&path, &module, tests);
            continue;
        }
        let mut is_test = false;
        for line in fs::read_to_string(&path).unwrap().lines().map(str::trim_start) {
            is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
            if let Some((_, function)) = line.split_once("fn ").filter(|_| is_test) {
                tests.push(format!("{module}{function}"));
                is_test = false;
            }
        }
    }
}

#[test]
fn every_test_of_an_attack_exists() {
    check_tests_exist("docs/attacks.md", 80);
}

#[test]
fn every_test_of_a_mechanism_exists() {
    check_tests_exist("docs/papers.md", 20);
}

/// Checks the tests in the last column of a page's tables. It has more than `least`.
fn check_tests_exist(page: &str, least: usize) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folders = FOLDERS.map(|(word, folder)| {
        let mut tests = Vec::new();
        list_tests(&root.join(folder), "", &mut tests);
        (word, tests)
    });
    let document = fs::read_to_string(root.join(page)).unwrap();
    let (mut found, mut missing) = (0, Vec::new());
    for row in document.lines().filter(|line| line.starts_with('|')) {
        let mut tests = None;
        for (at, part) in row.rsplit(" | ").next().unwrap_or_default().split('`').enumerate() {
            if at % 2 == 0 {
                let word = part.split_whitespace().last();
                tests = folders.iter().find(|(other, _)| word == Some(*other)).or(tests);
            } else if let Some((word, tests)) = tests {
                match tests.iter().any(|test| test.contains(part)) {
                    true => found += 1,
                    false => missing.push(format!("{word} {part}")),
                }
            }
        }
    }
    assert_eq!(missing, Vec::<String>::new());
    assert!(found > least, "{found} tests");
}
