//! The record of a background node's last crash. Its supervisor writes it, and commands tell the user.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use neblo_durable::{Durability, replace_file_with};
use serde::{Deserialize, Serialize};

use crate::{
    formats::units::{describe_moment, describe_time},
    problem::{Code, Problem},
};

/// The file in the data directory. A node that stops in order deletes it.
const FILE: &str = "neblo.crash";
/// Seconds for which the status of a running node names a crash.
const SHOWN_FOR: u64 = 7 * 86_400;

/// A node's end that nobody has asked it for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Crash {
    /// The process id that the node had.
    pub(super) pid: u32,
    /// In seconds since 1970.
    pub(super) time: u64,
    /// The signal or exit code, in the system's words.
    pub(super) cause: String,
    /// Whether somebody has killed the node. It stays off then.
    pub(super) is_killed: bool,
    /// Number of crashes in the hour before, with this one.
    pub(super) count: usize,
    /// When the supervisor starts the node again, in seconds since 1970.
    pub(super) restart_at: Option<u64>,
    pub(super) log: PathBuf,
}

pub(super) fn read_unix_time() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

impl Crash {
    pub(super) fn read(data_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(data_dir.join(FILE)).ok()?).ok()
    }

    /// Reads a crash that the status of a running node should name.
    pub(super) fn read_recent(data_dir: &Path) -> Option<Self> {
        Self::read(data_dir).filter(|crash| !crash.is_killed && read_unix_time().saturating_sub(crash.time) < SHOWN_FOR)
    }

    /// The save is lazy, because a power cut also ends the supervisor.
    pub(super) fn save(&self, data_dir: &Path) -> io::Result<()> {
        replace_file_with(&data_dir.join(FILE), &serde_json::to_vec(self)?, Durability::Lazy)
    }

    /// A supervisor that was killed, or lost its power, leaves a time that has passed.
    fn find_seconds_to_restart(&self) -> Option<u64> {
        self.restart_at?.checked_sub(read_unix_time())
    }

    pub(super) fn describe(&self) -> String {
        let verb = if self.is_killed { "was killed" } else { "has crashed" };
        let repeats = if self.count > 1 { format!(", {} times within an hour", self.count) } else { String::new() };
        let (moment, log) = (describe_moment(self.time), self.log.display());
        format!("the node {verb} on {moment} ({}){repeats}; its log is {log}", self.cause)
    }
}

/// Keeps a supervisor from starting the node again. Returns whether it would have.
pub(super) fn cancel_restart(data_dir: &Path) -> Result<bool, Problem> {
    let Some(crash) = Crash::read(data_dir).filter(|crash| crash.restart_at.is_some()) else { return Ok(false) };
    let is_due = crash.find_seconds_to_restart().is_some();
    // A full disk still lets it delete the record, which cancels the restart too.
    let cancelled =
        Crash { restart_at: None, ..crash }.save(data_dir).or_else(|_| std::fs::remove_file(data_dir.join(FILE)));
    cancelled.map_err(|error| Problem::failed(format!("cannot write {}: {error}", data_dir.join(FILE).display())))?;
    Ok(is_due)
}

pub(super) fn forget(data_dir: &Path) {
    if let Err(error) = neblo_durable::remove_file(&data_dir.join(FILE)) {
        tracing::debug!(target: "neblo", %error, "cannot delete the record of a crash");
    }
}

/// Adds the last crash to the problem that no node runs.
pub(super) fn explain_absence(data_dir: &Path, mut problem: Problem) -> Problem {
    let Some(crash) = Crash::read(data_dir).filter(|_| problem.code == Code::NotRunning) else { return problem };
    problem.message = format!("{}: {}", problem.message, crash.describe());
    match crash.find_seconds_to_restart() {
        Some(seconds) => problem.hint(format!("wait; it starts again by itself in {}", describe_time(seconds))),
        None => problem,
    }
}
