//! The parent of a node in the background. It starts the node again after a crash.
//!
//! A panic in the QUIC library aborts the whole process, so the node cannot do that itself. A service manager takes this part for a service.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use neblo_platform::{memory::count_oom_kills, process};

use super::crash::{Crash, CrashCounter, read_unix_time};
use crate::{node::IDENTITY_FILE, storage::store::is_locked};

/// Tells a process that it is a supervisor. Its value is the data directory.
pub(super) const SUPERVISES: &str = "NEBLO_SUPERVISES";
/// Tells a process that it is the node in the background.
pub(super) const DETACHED: &str = "NEBLO_DETACHED";
/// The file in the data directory with the messages of such a node.
pub(super) const LOG_FILE: &str = "neblo.log";

/// Runs this process as a supervisor, if it was started as one. The node gets its arguments.
pub(super) fn run_as_supervisor() -> Option<ExitCode> {
    let data_dir = PathBuf::from(std::env::var_os(SUPERVISES)?);
    process::leave_terminal();
    Some(supervise(&data_dir).unwrap_or_else(|error| {
        write_to_log(&format!("error: cannot start the node: {error}"));
        ExitCode::FAILURE
    }))
}

/// Returns the exit code of the last node.
fn supervise(data_dir: &Path) -> io::Result<ExitCode> {
    let mut crashes = CrashCounter::default();
    let mut node = start_node()?;
    // The command that has started this process reads the line.
    let _has_ended = writeln!(io::stdout(), "{}", node.id());
    loop {
        let oom_kills = count_oom_kills();
        let status = node.wait()?;
        let exit = status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from);
        let is_signalled = status.code().is_none() && !process::has_ended_well(status);
        let has_crashed = process::has_crashed(status) || is_signalled && count_oom_kills() != oom_kills;
        if !has_crashed && !is_signalled {
            return Ok(exit);
        }
        let time = read_unix_time();
        let pause = if has_crashed { crashes.add(time) } else { None };
        let crash = Crash {
            pid: node.id(),
            time,
            cause: status.to_string(),
            is_killed: !has_crashed,
            count: if has_crashed { crashes.count() } else { 0 },
            restart_at: pause.map(|pause| time.saturating_add(pause)),
            log: data_dir.join(LOG_FILE).display().to_string(),
        };
        let is_saved = crash.save(data_dir).is_ok();
        let Some(pause) = pause else {
            write_to_log(&format!("error: {}; it stays off", crash.describe()));
            return Ok(exit);
        };
        write_to_log(&format!("error: {}; it starts again in {pause} s", crash.describe()));
        std::thread::sleep(Duration::from_secs(pause));
        // The user may have stopped it, started it, or deleted its directory. In an empty one, it would start an open network.
        let is_cancelled = is_saved && Crash::read(data_dir) != Some(crash);
        if is_cancelled || is_locked(data_dir) || !data_dir.join(IDENTITY_FILE).exists() {
            return Ok(exit);
        }
        node = start_node()?;
    }
}

/// Both outputs of the node go to the log, which is this process's standard error.
fn start_node() -> io::Result<Child> {
    let mut command = Command::new(process::find_program()?);
    command.args(std::env::args_os().skip(1)).env_remove(SUPERVISES).env(DETACHED, "1");
    process::start_detached(command.stdin(Stdio::null()).stdout(io::stderr()))
}

fn write_to_log(line: &str) {
    let _is_full = writeln!(io::stderr(), "{line}");
}
