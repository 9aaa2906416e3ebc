//! Runs the tests whose tools this machine has, and reports the others as ignored. With `CI=true`, a missing tool fails.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::OnceLock;
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use std::{panic, thread};

use libtest_mimic::{Arguments, Failed, Trial};

use crate::lab::Lab;

/// Labs that run at once. Their nodes often wait for timers, but this many fill two cores.
const THREADS: usize = 18;

/// Time after which a whole test hangs. On a busy machine, the longest takes over four minutes.
const TEST_HANG_LIMIT: Duration = Duration::from_secs(15 * 60);

/// A requirement of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The right to make network namespaces and to mount drives.
    Lab,
    /// The C library of GNU on 64 bits, in which the test replaces functions.
    Glibc,
    /// A program on the `PATH`.
    Program(&'static str),
    /// An example of another crate. `cargo test --workspace` builds it.
    Example(&'static str),
    /// Too much time for `cargo test`. Only `--ignored` runs it, and `.ci/long-tests` selects it by its kind `[long]`.
    Long,
    /// Many minutes, or a user's help. Only `--ignored` runs it.
    Request,
}

/// A test with its name and needs.
pub(crate) type Test = (&'static str, fn(), &'static [Need]);

/// Returns the program that `NEBLO_PROGRAM` names, or else the one that cargo has built.
pub(crate) fn locate_program() -> PathBuf {
    let program = std::env::var_os("NEBLO_PROGRAM").unwrap_or_else(|| env!("CARGO_BIN_EXE_neblo").into());
    std::fs::canonicalize(program).expect("the program exists")
}

pub(crate) fn locate_example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_neblo")).with_file_name("examples").join(name)
}

/// Says what this machine lacks for a test.
fn find_lack(needs: &[Need]) -> Option<String> {
    static LAB: OnceLock<Result<(), String>> = OnceLock::new();
    needs.iter().find_map(|need| match need {
        Need::Lab => {
            let lack = LAB.get_or_init(Lab::check).as_ref().err();
            lack.map(|why| format!("it takes root, unshare, setpriv, ip and nft: {why}"))
        }
        Need::Glibc => {
            (!cfg!(all(target_env = "gnu", target_pointer_width = "64"))).then(|| "it takes glibc".to_owned())
        }
        Need::Program(name) => Command::new(name).arg("--version").output().err().map(|why| format!("{name}: {why}")),
        Need::Example(name) => (!locate_example(name).exists()).then(|| format!("the example {name} is not built")),
        Need::Long | Need::Request => None,
    })
}

/// Fails a test that hangs, so that the run ends and names it. Its thread stays until then.
fn run_with_deadline(name: &str, test: fn()) -> Result<(), Failed> {
    let (sender, outcome) = sync_channel(1);
    thread::Builder::new().name(name.to_owned()).spawn(move || sender.send(panic::catch_unwind(test)))?;
    match outcome.recv_timeout(TEST_HANG_LIMIT) {
        Ok(Ok(())) => Ok(()),
        Ok(Err(cause)) => panic::resume_unwind(cause),
        Err(_) => Err(format!("it has not ended after {} s", TEST_HANG_LIMIT.as_secs()).into()),
    }
}

pub(crate) fn run(tests: &[Test]) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    let is_ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
    let prepare = |&(name, test, needs): &Test| {
        let (lack, is_on_request) = (find_lack(needs), needs.contains(&Need::Request));
        let is_long = needs.contains(&Need::Long);
        let is_skipped = lack.is_some() && !is_ci;
        if let Some(lack) = lack.as_ref().filter(|_| is_skipped && !is_on_request && !is_long && !arguments.list) {
            eprintln!("{name} is ignored: {lack}");
        }
        let run = move || {
            lack.map_or(Ok(()), Err)?;
            if is_on_request {
                test();
                return Ok(());
            }
            run_with_deadline(name, test)
        };
        let kind = if is_long { "long" } else { "" };
        Trial::test(name, run).with_kind(kind).with_ignored_flag(is_long || is_on_request || is_skipped)
    };
    if !arguments.list && arguments.filter.is_none() {
        eprintln!("cargo runs no test of the page or the Python client: see CONTRIBUTING.md for their scripts");
    }
    libtest_mimic::run(&arguments, tests.iter().map(prepare).collect()).exit_code()
}
