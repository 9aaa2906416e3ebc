//! Runs a node without a terminal: `neblo up --background`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use neblo_platform::{process, rights::create_private_options};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{
    Env,
    crash::Crash,
    data_dir::{STARTS_WITHIN, probe_node},
    supervisor::{DETACHED, LOG_FILE, SUPERVISES},
};
use crate::{
    frontend::{api::Client, output::wait_for_message},
    problem::{Code, Problem},
};

/// A log of this size is put aside, in place of the last one. A node writes a few lines a day, so this lasts for years.
const MAX_LOG: u64 = 1 << 20;
/// Interval at which a node looks at the size of its log, while it writes messages.
const CHECK_LOG_EVERY: Duration = Duration::from_secs(5);
/// Bytes of the log that a failed start shows.
const SHOWN: u64 = 4_096;

/// A node that runs in the background.
#[derive(Debug, Serialize)]
struct Started {
    pid: u32,
    data_dir: PathBuf,
    log: PathBuf,
}

/// Leaves the terminal if this process is a node in the background. Then closing the terminal does not end the node.
pub(super) fn leave_terminal() {
    if is_detached() {
        process::leave_terminal();
    }
}

/// Whether this process is the node in the background.
pub(super) fn is_detached() -> bool {
    std::env::var_os(DETACHED).is_some()
}

/// Runs `neblo ARGS` as a node in the background, below a supervisor. Returns once it answers.
pub(super) async fn start(env: &Env, data_dir: &Path, args: impl IntoIterator<Item = OsString>) -> Result<(), Problem> {
    if probe_node(data_dir).await? {
        env.out.say(format_args!(
            "your node is running already; new options need a restart: {}, then this command again",
            env.write_command("stop")
        ));
        return Ok(());
    }
    let log_path = data_dir.join(LOG_FILE);
    let failed = |error: std::io::Error| Problem::failed(format!("cannot start the node in the background: {error}"));
    let (log, begins) = open_log(&log_path).map_err(failed)?;
    let mut command = Command::new(process::find_program().map_err(failed)?);
    command.args(args).env(SUPERVISES, data_dir).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    let mut supervisor = process::start_detached(&mut command).map_err(failed)?;
    let pid = read_process_id(&mut supervisor);
    wait_for_start(&mut supervisor, data_dir, begins, pid.as_ref().ok().copied()).await?;
    let started = Started { pid: pid.map_err(failed)?, data_dir: data_dir.to_owned(), log: log_path };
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
            return Err(Problem::new(code, find_error(&read_end(&log, begins))));
        }
        if Instant::now() > deadline {
            return Err(Problem::new(Code::Unreachable, "the node has not opened its sockets yet")
                .hint(format!("read its messages in {}", log.display())));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Keeps the log of a running node short. It never returns.
pub(super) async fn keep_log_short(data_dir: &Path) -> std::convert::Infallible {
    loop {
        wait_for_message().await;
        sleep(CHECK_LOG_EVERY).await;
        let path = data_dir.join(LOG_FILE);
        let _is_tried_again = crate::tasks::spawn_blocking(move || limit_log(&path)).await;
    }
}

/// Moves the lines of a long log into another file. The log itself stays, because the node's output is appended to it.
fn limit_log(path: &Path) -> std::io::Result<()> {
    if !path.metadata().is_ok_and(|log| log.len() > MAX_LOG) {
        return Ok(());
    }
    // On a full disk, the lines are lost.
    let _is_full = std::fs::copy(path, path.with_extension("log.old"));
    File::options().write(true).open(path)?.set_len(0)
}

/// Opens the log for its owner alone. Also returns where the messages of this start begin.
fn open_log(path: &Path) -> std::io::Result<(File, u64)> {
    limit_log(path)?;
    let log = create_private_options().append(true).open(path)?;
    let begins = log.metadata()?.len();
    Ok((log, begins))
}

/// The error with which a node ended, with its next step.
fn find_error(log: &str) -> String {
    let start = log.rfind("error: ").map_or(0, |at| at + "error: ".len());
    match &log[start..] {
        "" => "the node ended at once, and gave no reason".to_owned(),
        error => error.to_owned(),
    }
}

/// The last lines of a log, from `begins` on.
fn read_end(path: &Path, begins: u64) -> String {
    let read = || {
        let mut file = File::open(path)?;
        let end = file.metadata()?.len();
        file.seek(SeekFrom::Start(begins.max(end.saturating_sub(SHOWN))))?;
        let mut bytes = Vec::new();
        file.take(SHOWN).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&bytes).trim_end().to_owned())
    };
    read().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_start_shows_its_own_messages_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        std::fs::write(&path, "of yesterday\n").unwrap();
        let (mut log, begins) = open_log(&path).unwrap();
        std::io::Write::write_all(&mut log, b"error: no\n").unwrap();
        assert_eq!(read_end(&path, begins), "error: no");
        assert_eq!(find_error("leaving\nerror: no\n  next: go on"), "no\n  next: go on");
        assert!(find_error("").contains("no reason"));
    }

    #[test]
    fn a_large_log_is_put_aside() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        std::fs::write(&path, vec![b'x'; MAX_LOG as usize + 1]).unwrap();
        let (_, begins) = open_log(&path).unwrap();
        assert_eq!(begins, 0);
        assert_eq!(dir.path().join("neblo.log.old").metadata().unwrap().len(), MAX_LOG + 1);
    }

    #[test]
    fn a_long_log_is_put_aside_while_its_node_writes_to_it() {
        use std::io::Write;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        let (mut log, _) = open_log(&path).unwrap();
        log.write_all(&vec![b'.'; MAX_LOG as usize + 1]).unwrap();
        limit_log(&path).unwrap();
        log.write_all(b"next").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"next");
        assert_eq!(path.with_extension("log.old").metadata().unwrap().len(), MAX_LOG + 1);
    }
}
