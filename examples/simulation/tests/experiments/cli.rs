//! Tests the commands of the program.

use std::path::Path;
use std::process::{Command, Output};

fn simulation(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_simulation")).args(arguments).output().expect("it runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn a_scenario_gives_a_table_a_plot_and_a_known_trace() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/small.toml");
    let out = dir.path().join("out");
    let done = simulation(&["run", scenario.to_str().unwrap(), "--out", out.to_str().unwrap()]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    let printed = text(&done.stdout);
    for trace in ["seed 1: 4 h", "seed 2: 4 h", "events/s", "bytes a node", TRACE] {
        assert!(printed.contains(trace), "no '{trace}' in\n{printed}");
    }
    let table = std::fs::read_to_string(out.join("small.csv")).unwrap();
    assert_eq!(table.lines().count(), 1 + 2 * 4);
    let row: Vec<&str> = table.lines().nth(1).unwrap().split(',').collect();
    assert_eq!(row.len(), table.lines().next().unwrap().split(',').count());
    assert!(std::fs::read_to_string(out.join("small.svg")).unwrap().contains("<svg"));
}

/// Trace of `scenarios/small.toml` with seed 1.
const TRACE: &str = "trace 43d0f4d9f481c9e1";

#[test]
fn an_invalid_scenario_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let (file, out) = (dir.path().join("wrong.toml"), dir.path().join("out"));
    std::fs::write(&file, "hours = 1\npeer = 3\n").unwrap();
    let done = simulation(&["run", file.to_str().unwrap(), "--out", out.to_str().unwrap()]);
    assert!(!done.status.success());
    let said = text(&done.stderr);
    assert!(said.contains("wrong.toml is not a scenario") && said.contains("unknown field `peer`"), "{said}");
    let done = simulation(&["run", "/no/such/file.toml", "--out", out.to_str().unwrap()]);
    assert!(!done.status.success() && text(&done.stderr).contains("cannot read /no/such/file.toml"));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn anonymity_tables_show_a_formula_beside_each_value() {
    let dir = tempfile::tempdir().unwrap();
    let done = simulation(&["anonymity", "--quick", "--jobs", "2", "--out", dir.path().to_str().unwrap()]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    let table = std::fs::read_to_string(dir.path().join("anonymity-posterior.csv")).unwrap();
    let mut lines = table.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let head = lines.next().unwrap();
    let column = |title: &str| head.iter().position(|it| *it == title).unwrap();
    let (seen, formula) = (column("posterior"), column("formula of the code"));
    let rows: Vec<_> = lines.collect();
    assert!(rows.len() > 5, "{table}");
    for row in rows {
        let difference = row[seen].parse::<f64>().unwrap() - row[formula].parse::<f64>().unwrap();
        assert!(difference.abs() < 0.05, "{row:?}");
    }
    for name in ["ends", "exposure", "linking", "mappers", "posterior", "rounds", "senders", "sybils", "ttl"] {
        assert!(std::fs::read_to_string(dir.path().join(format!("anonymity-{name}.csv"))).unwrap().lines().count() > 1);
        assert!(std::fs::read_to_string(dir.path().join(format!("anonymity-{name}.svg"))).unwrap().contains("<svg"));
    }
}
