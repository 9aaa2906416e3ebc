//! Counts the crashes of a node that systemd or launchd runs.
//!
//! They start it again without an end, and tell it nothing about its last run. So each run leaves a marker until it ends in order.

use std::io;
use std::path::{Path, PathBuf};

use neblo_durable::{Durability, remove_file, replace_file_with};
use neblo_platform::process::{is_service, read_boot_id};
use serde::{Deserialize, Serialize};

use super::{
    crash::{Crash, CrashCounter, read_unix_time},
    log::LOG_FILE,
    supervisor::DETACHED,
};
use crate::{frontend::output::has_panicked, problem::Problem, storage::store::is_locked};

/// Tells a node that launchd has started it.
pub(super) const UNDER_LAUNCHD: &str = "NEBLO_LAUNCHD";
/// The marker's file in the data directory.
const FILE: &str = "neblo.run";

#[derive(Debug, Serialize, Deserialize)]
struct Marker {
    pid: u32,
    /// After a power cut, the marker is from another boot.
    boot_id: String,
    crashes: CrashCounter,
}

/// A run of a service. It deletes its marker when it is dropped, unless something has panicked.
#[derive(Debug)]
pub(super) struct ServiceRun(PathBuf);

impl ServiceRun {
    /// Begins a run, if a service manager has started this process. It records a crash of the last run.
    ///
    /// After too many crashes, it fails as with an error in the settings. Both managers leave the node off then.
    pub(super) fn begin(data_dir: &Path) -> Result<Option<Self>, Problem> {
        let is_managed = is_service() || std::env::var_os(UNDER_LAUNCHD).is_some();
        if !is_managed || std::env::var_os(DETACHED).is_some() || is_locked(data_dir) {
            return Ok(None);
        }
        let boot_id = match read_boot_id() {
            Ok(boot_id) => boot_id,
            Err(error) => {
                tracing::warn!(target: "neblo", %error, "cannot count crashes, because the system has no boot id");
                return Ok(None);
            }
        };
        let run = Self(data_dir.join(FILE));
        let crashes = match run.read_marker() {
            Some(last) if last.boot_id == boot_id => record_crash(data_dir, last)?,
            _ => CrashCounter::default(),
        };
        if let Err(error) = run.save_marker(&Marker { pid: std::process::id(), boot_id, crashes }) {
            tracing::warn!(target: "neblo", %error, "cannot count crashes, because a file cannot be saved");
        }
        Ok(Some(run))
    }

    fn read_marker(&self) -> Option<Marker> {
        serde_json::from_slice(&std::fs::read(&self.0).ok()?).ok()
    }

    /// The save is lazy, because a marker counts only until the next boot.
    fn save_marker(&self, marker: &Marker) -> io::Result<()> {
        replace_file_with(&self.0, &serde_json::to_vec(marker)?, Durability::Lazy)
    }
}

impl Drop for ServiceRun {
    fn drop(&mut self) {
        if !has_panicked()
            && let Err(error) = remove_file(&self.0)
        {
            tracing::debug!(target: "neblo", %error, "cannot delete the marker of a run");
        }
    }
}

fn record_crash(data_dir: &Path, last: Marker) -> Result<CrashCounter, Problem> {
    let Marker { pid, mut crashes, .. } = last;
    let time = read_unix_time();
    let may_restart = crashes.add(time).is_some();
    let log = if is_service() {
        format!("in `journalctl _PID={pid}`")
    } else {
        data_dir.join(LOG_FILE).display().to_string()
    };
    let cause = "the service did not end in order".to_owned();
    let crash = Crash {
        pid,
        time,
        cause,
        is_killed: false,
        count: crashes.count(),
        restart_at: None,
        log,
        restart_failure: None,
    };
    if let Err(error) = crash.save(data_dir) {
        tracing::warn!(target: "neblo", %error, "cannot save the record of a crash");
    }
    if !may_restart {
        return Err(Problem::usage(format!("{}; it stays off", crash.describe()))
            .hint("`neblo service install` or the computer's next start tries again"));
    }
    Ok(crashes)
}
