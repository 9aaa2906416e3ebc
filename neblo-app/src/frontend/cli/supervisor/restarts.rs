//! The file that permits a supervisor to start its node again. Deleting it cancels that, which needs no room on the disk.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use neblo_platform::{file_id::leads_to, rights::create_private_options};

/// The file in the data directory. It is empty, and each supervisor holds a shared lock on it.
const FILE: &str = "neblo.supervisor";
/// Interval at which a supervisor looks at the file before a restart. `neblo stop` waits for that.
const LOOK_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct RestartPermit {
    path: PathBuf,
    /// Without it, nobody could cancel a restart. So there is none.
    file: Option<File>,
}

impl RestartPermit {
    pub(super) fn take(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let file = open_shared(&path).inspect_err(|error| {
            super::write_to_log(&format!("warning: the node stays off after a crash: {}: {error}", path.display()));
        });
        Self { file: file.ok(), path }
    }

    pub(super) fn is_valid(&self) -> bool {
        self.file.as_ref().is_some_and(|file| leads_to(&self.path, file))
    }

    pub(super) async fn wait_for_cancellation(&self) {
        while self.is_valid() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

fn open_shared(path: &Path) -> io::Result<File> {
    let file = create_private_options().read(true).write(true).open(path)?;
    file.lock_shared()?;
    Ok(file)
}

/// The supervisor of a data directory, as another process sees it.
#[derive(Debug)]
pub(in crate::frontend::cli) struct Supervisor(File);

impl Supervisor {
    /// Returns `None` if none runs.
    pub(in crate::frontend::cli) fn find(data_dir: &Path) -> Option<Self> {
        // NFS gives an exclusive lock only to a writer.
        let file = File::options().read(true).write(true).open(data_dir.join(FILE));
        file.ok().map(Self).filter(Self::is_running)
    }

    pub(in crate::frontend::cli) fn is_running(&self) -> bool {
        let locked = self.0.try_lock();
        let _was_not_locked = self.0.unlock();
        matches!(locked, Err(TryLockError::WouldBlock))
    }
}

/// Keeps a supervisor from starting the node again. Returns that supervisor, if one runs.
pub(in crate::frontend::cli) fn cancel_restarts(data_dir: &Path) -> Option<Supervisor> {
    let supervisor = Supervisor::find(data_dir)?;
    // No node starts on a disk that refuses this.
    if let Err(error) = std::fs::remove_file(data_dir.join(FILE)) {
        tracing::debug!(target: "neblo", %error, "cannot cancel restarts");
    }
    Some(supervisor)
}
