//! Runs a node without a terminal: `neblo up --background`.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use neblo_platform::{process, signals::end_with_input};
use serde::Serialize;
use tokio::time::{Instant, sleep};

#[cfg(all(test, unix))]
use super::tests::stories::harness::Computer;
use super::{
    Env,
    crash::Crash,
    data_dir::{STARTS_WITHIN, probe_node},
    last_start::write_reach_args,
    log::{LOG_FILE, open_log, read_error},
    supervisor::{DETACHED, SUPERVISES, WITH_INPUT},
};
use crate::{
    config::Overrides,
    frontend::api::Client,
    problem::{Code, Problem},
    randomness::Randomness,
    storage::own_files,
};

/// A node that runs in the background.
#[derive(Debug, Serialize)]
struct Started {
    pid: u32,
    data_dir: PathBuf,
    log: PathBuf,
}

/// Leaves the terminal if this process is a node in the background. Then it ends with its supervisor, and not with the terminal.
pub(super) fn leave_terminal() -> std::io::Result<()> {
    let Some(kind) = std::env::var_os(DETACHED) else { return Ok(()) };
    process::leave_terminal();
    if kind == WITH_INPUT { end_with_input() } else { Ok(()) }
}

/// Whether this process is the node in the background.
pub(super) fn is_detached() -> bool {
    std::env::var_os(DETACHED).is_some()
}

/// Runs `neblo ARGS` as a node in the background, below a supervisor. Returns once it answers.
///
/// The node has another working directory, so all paths must be absolute.
pub(super) async fn start(env: &Env, data_dir: &Path, args: impl IntoIterator<Item = OsString>) -> Result<(), Problem> {
    if probe_node(data_dir).await? {
        env.out.say(format_args!(
            "your node is running already; new options need a restart: {}, then this command again",
            env.write_command("stop")
        ));
        return Ok(());
    }
    let log_path = data_dir.join(LOG_FILE);
    let started = Started { pid: start_process(data_dir, args).await?, data_dir: data_dir.to_owned(), log: log_path };
    env.out.data(&started, |started| {
        format!(
            "your node runs in the background; its messages go to {}\n`{}` shows how it is doing, `{}` ends it",
            started.log.display(),
            env.write_command("status"),
            env.write_command("stop")
        )
    });
    env.warn_if_open(&Client::new(data_dir)).await;
    Ok(())
}

/// Returns the process id of the node.
async fn start_process(data_dir: &Path, args: impl IntoIterator<Item = OsString>) -> Result<u32, Problem> {
    #[cfg(all(test, unix))]
    if let Some(starting) = Computer::find(data_dir).map(Computer::start_node) {
        return starting.await.expect("the start does not panic").map(|_| std::process::id());
    }
    let log_path = data_dir.join(LOG_FILE);
    let failed = |error: std::io::Error| Problem::failed(format!("cannot start the node in the background: {error}"));
    let (log, begins) = open_log(&log_path).map_err(|error| own_files::explain(data_dir, &log_path, &error))?;
    let mut command = Command::new(process::find_program().map_err(failed)?);
    command.args(args).env(SUPERVISES, data_dir).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    let mut supervisor = process::start_detached(&mut command).map_err(failed)?;
    let pid = read_process_id(&mut supervisor);
    wait_for_start(&mut supervisor, data_dir, begins, pid.as_ref().ok().copied()).await?;
    pid.map_err(failed)
}

/// Returns the source of the keys that a command draws for a data directory.
#[cfg_attr(not(all(test, unix)), expect(unused_variables, reason = "only stories have a seed"))]
pub(super) fn choose_randomness(data_dir: &Path) -> Randomness {
    #[cfg(all(test, unix))]
    if let Some(computer) = Computer::find(data_dir) {
        return computer.draw_randomness();
    }
    Randomness::System
}

/// Reads the process id of the node, which its supervisor prints at once.
fn read_process_id(supervisor: &mut Child) -> std::io::Result<u32> {
    let output = supervisor.stdout.take().ok_or(std::io::ErrorKind::BrokenPipe)?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    line.trim().parse().map_err(std::io::Error::other)
}

/// `begins` is the place in the log where this start begins, and `pid` is the process id of the node.
async fn wait_for_start(supervisor: &mut Child, data_dir: &Path, begins: u64, pid: Option<u32>) -> Result<(), Problem> {
    let (deadline, log) = (Instant::now() + STARTS_WITHIN, data_dir.join(LOG_FILE));
    while Client::new(data_dir).check_awake().await.is_err() {
        if let Some(crash) = Crash::read(data_dir)
            && Some(crash.pid) == pid
        {
            return Err(Problem::failed(crash.describe()));
        }
        if let Ok(Some(status)) = supervisor.try_wait() {
            let code = status.code().and_then(Code::from_exit).unwrap_or(Code::Failed);
            return Err(Problem::parse(code, &read_error(data_dir, begins)));
        }
        if Instant::now() > deadline {
            return Err(Problem::new(Code::Unreachable, "the node has not opened its sockets yet")
                .hint(format!("read its messages in {}", log.display())));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Writes the arguments for the node of a data directory. It reads all options that it remembers from its settings.
///
/// They contain no code, which others could see in the list of processes.
pub(super) fn write_node_args(data_dir: &Path, network: &str, over: &Overrides) -> Vec<OsString> {
    let mut args: Vec<OsString> = vec!["up".into(), "--data-dir".into(), data_dir.into()];
    args.extend(["--network".into(), network.into()]);
    args.extend(write_reach_args(over).into_iter().map(OsString::from));
    args
}
