//! The parent of a node in the background. It starts the node again after a crash.
//!
//! A panic in the QUIC library aborts the whole process, so the node cannot do that itself. A service manager takes this part for a service.
//!
//! The two processes end together. The supervisor holds the node's standard input, and the node ends in order when that closes.

mod oom_kills;
pub(super) mod restarts;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use neblo_platform::{process, signals::Signals};

use self::{oom_kills::OomKills, restarts::RestartPermit};
use super::crash::{Crash, CrashCounter, read_unix_time};
use super::log::{LOG_FILE, measure_log, read_error};
use crate::{node::IDENTITY_FILE, storage::store::is_locked, tasks};

/// Tells a process that it is a supervisor. Its value is the data directory.
pub(super) const SUPERVISES: &str = "NEBLO_SUPERVISES";
/// Tells a process that it is the node in the background.
pub(super) const DETACHED: &str = "NEBLO_DETACHED";
/// Its value if the supervisor holds the node's input. A supervisor from before an upgrade may not.
pub(super) const WITH_INPUT: &str = "input";

/// Runs this process as a supervisor, if it was started as one. The node gets its arguments.
pub(super) fn run_as_supervisor() -> Option<ExitCode> {
    let data_dir = PathBuf::from(std::env::var_os(SUPERVISES)?);
    process::leave_terminal();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let supervised = runtime.and_then(|runtime| runtime.block_on(supervise(&data_dir)));
    Some(supervised.unwrap_or_else(|error| {
        write_to_log(&format!("error: cannot start the node: {error}"));
        ExitCode::FAILURE
    }))
}

/// The end of a node's process.
struct End {
    pid: u32,
    status: ExitStatus,
    /// Whether the system has killed a process for lack of memory just then.
    lacked_memory: bool,
    /// Whether the supervisor has got a signal to end.
    is_wanted: bool,
}

impl End {
    fn is_by_signal(&self) -> bool {
        self.status.code().is_none() && !process::has_ended_well(self.status)
    }

    fn is_crash(&self) -> bool {
        process::has_crashed(self.status) || self.is_by_signal() && self.lacked_memory
    }

    fn exit_code(&self) -> ExitCode {
        self.status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
    }
}

/// Returns the exit code of the last node.
async fn supervise(data_dir: &Path) -> io::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let permit = RestartPermit::take(data_dir);
    let mut crashes = CrashCounter::default();
    let node = start_node()?;
    // The command that has started this process reads the line.
    let _has_ended = writeln!(io::stdout(), "{}", node.id());
    let mut end = wait_for_end(node, &mut signals).await?;
    while end.is_crash() || end.is_by_signal() {
        let (time, is_killed) = (read_unix_time(), !end.is_crash());
        let pause = if is_killed { None } else { crashes.add(time) };
        let pause = pause.filter(|_| !end.is_wanted && permit.is_valid());
        let crash = Crash {
            pid: end.pid,
            time,
            cause: end.status.to_string(),
            is_killed,
            count: if is_killed { 0 } else { crashes.count() },
            restart_at: pause.map(|pause| time.saturating_add(pause)),
            log: data_dir.join(LOG_FILE).display().to_string(),
            restart_failure: None,
        };
        let is_saved = crash.save(data_dir).is_ok();
        let Some(pause) = pause else {
            write_to_log(&format!("error: {}; it stays off", crash.describe()));
            break;
        };
        write_to_log(&format!("error: {}; it starts again in {pause} s", crash.describe()));
        tokio::select! {
            () = tokio::time::sleep(Duration::from_secs(pause)) => {}
            () = permit.wait_for_cancellation() => break,
            () = signals.wait_for_signal() => break,
        }
        // The user may have started another node, or deleted its directory.
        let is_replaced = is_locked(data_dir) || is_saved && Crash::read(data_dir).as_ref() != Some(&crash);
        if is_replaced || !permit.is_valid() || !data_dir.join(IDENTITY_FILE).exists() {
            break;
        }
        let begins = measure_log(data_dir);
        let node = start_node().inspect_err(|error| record_failure(data_dir, &crash, error.to_string()))?;
        end = wait_for_end(node, &mut signals).await?;
        if !end.status.success() && !end.is_crash() && !end.is_by_signal() && !end.is_wanted {
            record_failure(data_dir, &crash, read_error(data_dir, begins));
        }
    }
    Ok(end.exit_code())
}

/// Waits for the end of a node, and passes signals on to it.
async fn wait_for_end(mut node: Child, signals: &mut Signals) -> io::Result<End> {
    let (pid, mut input) = (node.id(), node.stdin.take());
    let mut oom_kills = OomKills::start();
    let ending = tasks::spawn_blocking(move || node.wait());
    let passing_on = async {
        signals.wait_for_signal().await;
        input = None;
        loop {
            signals.wait_for_second_signal().await;
            process::ask_to_end(pid);
        }
    };
    let status = tokio::select! {
        biased;
        status = ending => status??,
        never = passing_on => never,
        never = oom_kills.keep_counting() => match never {},
    };
    Ok(End { pid, status, lacked_memory: oom_kills.has_recent(), is_wanted: input.is_none() })
}

/// Lets commands tell why the node is not back after a crash.
fn record_failure(data_dir: &Path, crash: &Crash, failure: String) {
    let crash = Crash { restart_at: None, restart_failure: Some(failure), ..crash.clone() };
    let _is_in_log = crash.save(data_dir);
}

/// Both outputs of the node go to the log, which is this process's standard error.
fn start_node() -> io::Result<Child> {
    let program = process::find_program()?;
    let mut command = Command::new(&program);
    command.args(std::env::args_os().skip(1)).env_remove(SUPERVISES).env(DETACHED, WITH_INPUT);
    let started = process::start_detached(command.stdin(Stdio::piped()).stdout(io::stderr()));
    started.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", program.display())))
}

fn write_to_log(line: &str) {
    let _is_full = writeln!(io::stderr(), "{line}");
}
