//! Lets an example's unit test run its `main`, so that cargo need not build the example a second time.

use std::process::{Command, exit};
use std::{env, thread};

/// Marks the child process.
const RUNS_MAIN: &str = "NEBLO_RUNS_MAIN";

/// Starts the current test again as a child process, which runs `main`. Returns what it has printed, and panics if it fails.
pub fn capture_output(main: fn() -> anyhow::Result<()>) -> String {
    if env::var_os(RUNS_MAIN).is_some() {
        main().unwrap();
        exit(0);
    }
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", thread::current().name().expect("a test names its thread"), "--nocapture"]);
    let output = child.env(RUNS_MAIN, "1").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}
