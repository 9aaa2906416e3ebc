//! Runs file work so that a drive that does not answer stops nothing else, such as a network drive that is off.
//!
//! The system lets a thread wait for such a drive as long as it takes, and nobody can wake it. So this work has threads of
//! its own, and only a few of them wait for the same drive. The caller hears after some seconds that the drive does not
//! answer.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use neblo_behaviour::Clock;
use neblo_platform::{disks::list_mounts, paths::find_real};
use parking_lot::Mutex;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{Semaphore, watch},
};

use crate::{problem::NodeProblem, storage::content::PartError, tasks};

/// Most threads that use one drive. More make no drive faster, and all could be lost to it.
const AT_ONCE: usize = 16;
/// Time after which the node asks a drive whether it still answers.
const ASK_AFTER: Duration = Duration::from_secs(2);
/// Time for its answer. Disks that sleep need up to eight seconds to spin up.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// Time for which the list of mounted drives is good. Reading it for each of 10,000 published files would take long.
const LIST_FOR: Duration = Duration::from_secs(1);
/// Number of drives from which on those without work are forgotten.
const MANY: usize = 256;

/// The reason why file work did not end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DiskError {
    /// The drive at this path does not answer. A thread still waits for it.
    #[error("the drive at {} does not answer", .0.display())]
    Silent(PathBuf),
    /// The work panicked, or the node is stopping.
    #[error("a task stopped: {0}")]
    Stopped(String),
}

impl From<DiskError> for NodeProblem {
    fn from(error: DiskError) -> Self {
        let problem = Self::failed(error.to_string());
        match error {
            DiskError::Silent(_) => problem.advise("check that it is on and connected, or choose another place"),
            DiskError::Stopped(_) => problem,
        }
    }
}

impl From<DiskError> for PartError {
    fn from(error: DiskError) -> Self {
        let path = if let DiskError::Silent(path) = &error { path.clone() } else { "the download".into() };
        Self::Io { doing: "write to", path, source: io::Error::new(io::ErrorKind::TimedOut, error) }
    }
}

/// The drives that a node uses.
#[derive(Debug)]
pub(crate) struct Disks {
    threads: Threads,
    /// Mount point of the disk with the data directory.
    own: PathBuf,
    mounts: Mutex<Option<(Instant, Vec<PathBuf>)>>,
    known: Mutex<BTreeMap<PathBuf, Arc<Drive>>>,
    clock: Clock,
}

/// Threads that may wait for ever without keeping the program from ending.
#[derive(Debug)]
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(threads) = self.0.take() {
            threads.shutdown_background();
        }
    }
}

/// A drive, for all that use it.
#[derive(Debug)]
struct Drive {
    /// Its mount point, or a folder.
    path: PathBuf,
    turns: Arc<Semaphore>,
    state: watch::Sender<State>,
    clock: Clock,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Answers,
    Asked,
    Silent,
}

/// The drive of a file. The default stands for content that is on no drive.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Option<DriveOfFile>);

#[derive(Clone, Debug)]
struct DriveOfFile {
    file: PathBuf,
    drive: Arc<Drive>,
    threads: Handle,
}

impl Disks {
    /// Starts the threads of a node with this data directory.
    pub(crate) fn start(data_dir: &Path, clock: &Clock) -> io::Result<Self> {
        let threads = Builder::new_current_thread().thread_name("neblo-files").build()?;
        let data_dir = find_real(data_dir)?;
        Ok(Self {
            own: find_mount(&list_mounts(), &data_dir).unwrap_or_default(),
            threads: Threads(Some(threads)),
            mounts: Mutex::default(),
            known: Mutex::default(),
            clock: clock.clone(),
        })
    }

    /// Finds the drive of a file without touching it.
    pub(crate) fn find(&self, file: &Path) -> Disk {
        let Some(threads) = &self.threads.0 else { return Disk::default() };
        let folder = file.parent().unwrap_or(file);
        let path = match self.find_mount(file) {
            Some(mount) if mount != self.own => mount,
            // The disk with the data directory answers. But a link on it may lead to another drive, and some folders
            // stand for drives that the list does not name.
            _ => folder.to_owned(),
        };
        let mut known = self.known.lock();
        if known.len() >= MANY {
            known.retain(|_, drive| Arc::strong_count(drive) > 1);
        }
        let silent = folder.ancestors().filter_map(|above| known.get(above)).find(|drive| drive.is_silent()).cloned();
        let drive = silent.unwrap_or_else(|| {
            known.entry(path.clone()).or_insert_with(|| Drive::new(path, self.clock.clone())).clone()
        });
        Disk(Some(DriveOfFile { file: file.to_owned(), drive, threads: threads.handle().clone() }))
    }

    /// Lets the drive of a folder hang, or answer again. A test cannot mount a drive that does so.
    #[cfg(test)]
    pub(crate) fn set_silent(&self, folder: &Path, is_silent: bool) {
        let mut known = self.known.lock();
        let drive = known.entry(folder.to_owned()).or_insert_with(|| Drive::new(folder.to_owned(), self.clock.clone()));
        drive.state.send_replace(if is_silent { State::Silent } else { State::Answers });
    }

    fn find_mount(&self, file: &Path) -> Option<PathBuf> {
        let mut mounts = self.mounts.lock();
        let (_, mounts) = match mounts.take().filter(|(since, _)| self.clock.elapsed(*since) < LIST_FOR) {
            Some(fresh) => mounts.insert(fresh),
            None => mounts.insert((self.clock.now(), list_mounts())),
        };
        find_mount(mounts, file)
    }
}

/// The mount point that is nearest to a file.
fn find_mount(mounts: &[PathBuf], file: &Path) -> Option<PathBuf> {
    mounts.iter().filter(|mount| file.starts_with(mount)).max_by_key(|mount| mount.components().count()).cloned()
}

impl Drive {
    fn new(path: PathBuf, clock: Clock) -> Arc<Self> {
        Arc::new(Self {
            path,
            turns: Arc::new(Semaphore::new(AT_ONCE)),
            state: watch::Sender::new(State::Answers),
            clock,
        })
    }

    fn is_silent(&self) -> bool {
        *self.state.borrow() == State::Silent
    }

    /// Asks the drive about a file, unless it has been asked. Returns whether it answers in time.
    async fn answers(self: &Arc<Self>, file: &Path) -> bool {
        let begins = |state: &mut State| {
            let begins = *state == State::Answers;
            if begins {
                *state = State::Asked;
            }
            begins
        };
        let mut state = self.state.subscribe();
        if self.state.send_if_modified(begins) {
            let (drive, file, hold) = (self.clone(), file.to_owned(), self.clock.hold());
            let asked = thread::Builder::new().name("neblo-ask".into()).spawn(move || {
                // The system may remember the file, but not the free space.
                let _ = fs::metadata(&file);
                let _ = fs4::available_space(file.parent().unwrap_or(&file));
                drive.state.send_replace(State::Answers);
                drop(hold);
            });
            if asked.is_err() {
                self.state.send_replace(State::Answers);
            }
        }
        let answered =
            self.clock.timeout(ANSWER_WITHIN, state.wait_for(|state| *state == State::Answers)).await.is_ok();
        if !answered {
            self.state.send_if_modified(|state| {
                let is_late = *state == State::Asked;
                if is_late {
                    *state = State::Silent;
                }
                is_late
            });
        }
        answered
    }
}

impl Disk {
    /// Its mount point, or the folder that stands for it.
    pub(crate) fn path(&self) -> &Path {
        self.0.as_ref().map_or(Path::new(""), |it| &it.drive.path)
    }

    /// Runs `work` on a thread that may block. It may take long while the drive answers.
    ///
    /// If the drive does not answer, this fails, but the thread goes on waiting, and may still do its work much later.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskError> {
        let stopped = |error: tokio::task::JoinError| DiskError::Stopped(error.to_string());
        let Some(DriveOfFile { file, drive, threads }) = &self.0 else {
            return tasks::spawn_blocking(work).await.map_err(stopped);
        };
        let silent = || DiskError::Silent(drive.path.clone());
        if drive.is_silent() {
            return Err(silent());
        }
        let working = async {
            let turn = drive.turns.clone().acquire_owned().await;
            let work = move || {
                let _turn = turn;
                work()
            };
            let _hold = drive.clock.hold();
            tasks::spawn_blocking_on(threads, work).await.map_err(stopped)
        };
        let asking = async {
            loop {
                drive.clock.sleep(ASK_AFTER).await;
                if !drive.answers(file).await {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            done = working => done,
            () = asking => Err(silent()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn the_nearest_mount_point_counts() {
        let mounts = ["/", "/home", "/home/me/nas", "/home/me/nas 2"].map(PathBuf::from);
        let find = |file: &str| find_mount(&mounts, Path::new(file)).unwrap();
        assert_eq!(find("/home/me/nas/a/b"), Path::new("/home/me/nas"));
        assert_eq!(find("/home/me/nas 2/a"), Path::new("/home/me/nas 2"));
        assert_eq!(find("/home/me/nasty"), Path::new("/home"));
    }

    #[tokio::test]
    async fn long_work_goes_on_while_its_drive_answers() {
        let dir = tempfile::tempdir().unwrap();
        let disks = Disks::start(dir.path(), &Clock::system()).unwrap();
        let (disk, other) = (disks.find(&dir.path().join("a")), disks.find(&dir.path().join("b/c")));
        let (done, wait) = mpsc::channel::<()>();
        // These threads use up the turns of one folder.
        let pause = || futures::executor::block_on(Clock::system().sleep(ASK_AFTER));
        let waiting: Vec<_> = std::iter::repeat_with(|| disk.run(pause)).take(AT_ONCE).collect();
        let long = disk.run(move || wait.recv());
        let short = async {
            assert_eq!(other.run(|| 5).await, Ok(5), "another folder is not disturbed");
            done.send(()).unwrap();
        };
        let (waited, long, ()) = futures::join!(futures::future::join_all(waiting), long, short);
        assert!(waited.iter().all(Result::is_ok) && long.unwrap().is_ok());
    }

    #[test]
    fn a_silent_drive_is_named_and_asked_once() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let disks = Disks::start(dir.path(), net.clock()).unwrap();
            let nas = dir.path().join("nas");
            let disk = disks.find(&nas.join("a"));
            let drive = &disk.0.as_ref().unwrap().drive;
            drive.state.send_replace(State::Asked);
            let (_never, wait) = mpsc::channel::<()>();
            assert_eq!(disk.run(move || wait.recv()).await, Err(DiskError::Silent(nas.clone())));
            // Nobody waits again, not even for files in its folders.
            let begun = net.elapsed();
            assert_eq!(disks.find(&nas.join("b/c/d")).run(|| ()).await, Err(DiskError::Silent(nas.clone())));
            assert_eq!(net.elapsed(), begun);
            assert_eq!(disks.find(&dir.path().join("other/a")).run(|| 5).await, Ok(5));
            drive.state.send_replace(State::Answers);
            assert_eq!(disks.find(&nas.join("b")).run(|| 5).await, Ok(5));
            // The threads that still wait do not delay the end of the program.
            drop(disks);
        });
    }
}
