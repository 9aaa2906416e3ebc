//! The record of a node's last crash. A supervisor or the next run of a service writes it, and commands tell the user.

use std::io::{self, Write};
use std::path::Path;
use std::time::SystemTime;

use neblo_platform::rights::create_private_options;
use serde::{Deserialize, Serialize};

use super::supervisor::restarts::Supervisor;
use crate::{
    formats::units::{describe_moment, describe_time},
    problem::{Code, Problem},
};

/// The file in the data directory. A node that stops in order deletes it.
const FILE: &str = "neblo.crash";
/// Bytes that are reserved for a record: one block of most disks.
const ROOM: usize = 4_096;
/// Seconds for which the status of a running node names a crash.
const SHOWN_FOR: u64 = 7 * 86_400;
/// Seconds before each restart by a supervisor. After one more crash, the node stays off.
const RESTART_PAUSES: [u64; 4] = [2, 10, 30, 120];
/// Only crashes within so many seconds count.
const CRASH_WINDOW: u64 = 3_600;

/// The times of a node's recent crashes, in seconds since 1970.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct CrashCounter(Vec<u64>);

impl CrashCounter {
    /// Adds a crash. Returns the seconds until the restart, or `None` if the node has crashed too often.
    pub(super) fn add(&mut self, now: u64) -> Option<u64> {
        self.0.retain(|crash| now.abs_diff(*crash) < CRASH_WINDOW);
        let pause = RESTART_PAUSES.get(self.0.len()).copied();
        self.0.push(now);
        pause
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }
}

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
    /// The path of its log, or the command that shows it.
    pub(super) log: String,
    /// The error that has kept the node off after that restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restart_failure: Option<String>,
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
        overwrite(data_dir, serde_json::to_vec(self)?)
    }

    fn find_seconds_to_restart(&self, data_dir: &Path) -> Option<u64> {
        Supervisor::find(data_dir)?;
        self.restart_at?.checked_sub(read_unix_time())
    }

    pub(super) fn describe(&self) -> String {
        let verb = if self.is_killed { "was killed" } else { "has crashed" };
        let repeats = if self.count > 1 { format!(", {} times within an hour", self.count) } else { String::new() };
        let moment = describe_moment(self.time);
        format!("the node {verb} on {moment} ({}){repeats}; its log is {}", self.cause, self.log)
    }
}

/// Takes the room for a record while the node runs, because it may crash on a full disk. An earlier record stays.
pub(super) fn reserve_room(data_dir: &Path) {
    let earlier = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
    if earlier.len() < ROOM
        && let Err(error) = overwrite(data_dir, earlier)
    {
        tracing::debug!(target: "neblo", %error, "cannot reserve room for the record of a crash");
    }
}

/// Writes into the room that the file has already. Spaces fill the rest.
fn overwrite(data_dir: &Path, mut record: Vec<u8>) -> io::Result<()> {
    let mut file = create_private_options().write(true).open(data_dir.join(FILE))?;
    record.resize(record.len().max(ROOM), b' ');
    file.write_all(&record)?;
    file.set_len(record.len() as u64)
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
    if let Some(failure) = &crash.restart_failure {
        problem.message = format!("{}; it cannot start again by itself: {failure}", problem.message);
    }
    match crash.find_seconds_to_restart(data_dir) {
        Some(seconds) => problem.hint(format!("wait; it starts again by itself in {}", describe_time(seconds))),
        None => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_end_in_a_loop_of_crashes_but_not_after_rare_ones() {
        let list_pauses = |minutes: u64| {
            let mut crashes = CrashCounter::default();
            Vec::from_iter((0..5).map(|number| crashes.add(number * minutes * 60)))
        };
        assert_eq!(list_pauses(3), [Some(2), Some(10), Some(30), Some(120), None]);
        assert_eq!(list_pauses(61), [Some(2); 5]);
    }
}
