//! Runs commands as people do, in a terminal.

use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::{Finished, Node, finish};

/// Runs a command in a terminal, and types `answer` there. Both of its outputs end up in `stdout`.
pub(crate) fn run_in_terminal(node: &Node, args: &str, answer: &str) -> Finished {
    let line = format!("'{}' {args} --data-dir '{}'", env!("CARGO_BIN_EXE_neblo"), node.data_dir.display());
    let mut script = Command::new("script");
    script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = script.spawn().expect("util-linux is installed");
    child.stdin.take().unwrap().write_all(answer.as_bytes()).unwrap();
    finish(child.wait_with_output().unwrap())
}
