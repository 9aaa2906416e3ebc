//! Keeps a download in its folder. It waits while the drive of that folder is missing.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use neblo_platform::{
    disks::{find_covered, open_folder},
    file_id::{identify, leads_to},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{destination::find_size, progress::DownloadProgress, request::DownloadRequest};
use crate::{
    formats::codes::link::Kind,
    node::{downloads::Downloads, failure::cancelled},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::{Root, list_parts},
        deletion::{Proof, delete},
        disks::Disk,
        mount::{Drive, DriveLocation},
    },
};

/// Interval at which a download looks for its drive. Looking costs little.
const WAIT_FOR_DRIVE: Duration = Duration::from_secs(2);

/// The open folder of a download. It notices when its path leads to another one.
#[derive(Debug)]
pub(super) struct OpenFolder {
    path: PathBuf,
    disk: Disk,
    /// Some network drives give a folder another inode number when no program has it open.
    folder: File,
}

impl OpenFolder {
    /// Opens the folder above `destination`, which is on this disk. Blocks on it.
    pub(super) fn above(destination: &Path, disk: Disk) -> io::Result<Self> {
        let path = destination.parent().unwrap_or(destination).to_owned();
        Ok(Self { folder: open_folder(&path)?, path, disk })
    }

    /// Runs `work`, which uses files in it, on a thread that may block. Fails if their drive does not answer.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, NodeProblem> + Send + 'static,
    ) -> Result<T, NodeProblem> {
        self.disk.run(work).await?
    }

    /// Whether its path still leads to it.
    pub(super) fn is_in_place(&self) -> bool {
        leads_to(&self.path, &self.folder)
    }

    /// Deletes the partial data of a download after a drive was mounted over it. Only Linux gives a way to it.
    pub(super) fn discard_covered(&self, download: &DownloadRequest) {
        let (Some(folder), Some(name)) = (find_covered(&self.folder), download.destination.file_name()) else { return };
        for part in list_parts(&folder.join(name), download.part_id()) {
            if let Err(error) = delete(&part, Proof::Scratch) {
                tracing::debug!(target: "neblo", %error, "cannot delete the data that a drive covers");
            }
        }
    }
}

impl Downloads {
    /// Whether the node stopped just after it renamed the finished file or folder.
    pub(super) async fn is_complete(&self, download: &DownloadRequest, id: u64) -> Result<bool, NodeProblem> {
        let (resumed, before) = (download.clone(), self.find_place(id).await?);
        let found = self.node.run_at(&download.destination, move || Ok(is_complete(&resumed, before.as_ref())));
        // A drive that does not answer may do so later.
        Ok(found.await.unwrap_or(false))
    }

    /// Returns the folder in which a download began, if it has written anything.
    pub(super) async fn find_place(&self, id: u64) -> Result<Option<DriveLocation>, NodeProblem> {
        let saved = self.node.store().run(move |store| store.download_place(id.cast_signed())).await?;
        Ok(saved.and_then(|place| serde_json::from_str(&place).ok()))
    }

    /// Waits until the download may go on in its folder, and returns that. Its drive may be mounted late, be removed, or not
    /// answer. Also returns whether it had to wait.
    pub(super) async fn wait_for_folder(
        &self,
        download: &DownloadRequest,
        progress: &watch::Sender<DownloadProgress>,
        cancel: &CancellationToken,
    ) -> Result<(DriveLocation, bool), NodeProblem> {
        let clock = self.node.clock();
        let (id, done) = {
            let progress = progress.borrow();
            (progress.transfer.id, progress.transfer.done)
        };
        let before = self.find_place(id).await?;
        let (since, mut has_waited) = (clock.now(), false);
        loop {
            let (resumed, before) = (download.clone(), before.clone());
            let disk = self.node.disks.find(&download.destination);
            let looking = disk.run(move || {
                let found = find_folder(&resumed, before.as_ref(), done);
                found.map_err(|reason| (reason, has_moved(&resumed.destination, before.as_ref())))
            });
            let found = tokio::select! {
                found = looking => found,
                () = cancel.cancelled() => return Err(cancelled()),
            };
            let reason = match found {
                Ok(Ok(place)) => {
                    if has_waited {
                        progress.send_modify(DownloadProgress::end_wait);
                    }
                    return Ok((place, has_waited));
                }
                // Waiting would not help. After a restart, nobody would see an error.
                Ok(Err((_, true))) if !download.after_restart => return Err(explain_move(download, id)),
                Ok(Err((reason, _))) => reason,
                Err(error) => error.to_string(),
            };
            // After a restart, nobody would see an error.
            if !download.after_restart && clock.elapsed(since) > download.timeout {
                return Err(NodeProblem::new(Code::Partial, reason).next(NextStep::ConnectDrive { id }));
            }
            has_waited = true;
            progress.send_modify(|progress| progress.record_wait(reason));
            tokio::select! {
                () = cancel.cancelled() => return Err(cancelled()),
                () = clock.sleep(WAIT_FOR_DRIVE) => {}
            }
        }
    }

    /// Saves the folder in which a download begins.
    pub(super) async fn save_place(
        &self,
        progress: &watch::Sender<DownloadProgress>,
        place: &DriveLocation,
    ) -> Result<(), NodeProblem> {
        let id = progress.borrow().transfer.id.cast_signed();
        let place = serde_json::to_string(place).map_err(|error| NodeProblem::failed(error.to_string()))?;
        Ok(self.node.store().run(move |store| store.set_download_place(id, Some(&place))).await?)
    }
}

/// Whether the partial data of a download is in another folder than the one that has its path now. Blocks on the disk.
pub(super) fn is_elsewhere(destination: &Path, root: &Root, before: &DriveLocation) -> bool {
    let now = DriveLocation::of(destination.parent().unwrap_or(destination));
    list_parts(destination, root).is_empty() && !now.is_ok_and(|now| now.is_same(before))
}

/// Whether the folder of a download is gone, although its drive is there. Blocks on the disk.
fn has_moved(destination: &Path, before: Option<&DriveLocation>) -> bool {
    let folder = destination.parent().unwrap_or(destination);
    matches!(folder.try_exists(), Ok(false))
        && before.is_some_and(|before| matches!(Drive::compare(folder, before), Drive::Same | Drive::Unknown))
}

fn explain_move(download: &DownloadRequest, id: u64) -> NodeProblem {
    let folder = download.destination.parent().unwrap_or(&download.destination).display();
    NodeProblem::new(Code::Partial, format!("the folder {folder} was renamed, moved or deleted"))
        .next(NextStep::UseNewPath { id })
}

/// Finds the folder in which a download of `done` bytes may go on. `before` is the one in which it began, if it is known.
/// The error tells the user why it must wait. Blocks on the disk.
fn find_folder(download: &DownloadRequest, before: Option<&DriveLocation>, done: u64) -> Result<DriveLocation, String> {
    let (path, root) = (&download.destination, download.part_id());
    let folder = path.parent().unwrap_or(path);
    let at = folder.display();
    let now = match DriveLocation::of(folder) {
        Ok(now) => now,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(format!("its drive is not there: the folder {at} does not exist"));
        }
        Err(error) => return Err(format!("its drive is not there: {at} cannot be read: {error}")),
    };
    let is_meant = match before {
        // Earlier versions did not save the folder.
        None => !download.after_restart || done == 0 || path.exists(),
        // A command that names the folder again means the one that is there, unless its drive is missing.
        Some(before) if !download.after_restart => now.mounts >= before.mounts,
        Some(before) => now.covers(before) || now.is_same(before),
    };
    if is_meant || !list_parts(path, root).is_empty() {
        return Ok(now);
    }
    Err(format!("its drive is not there: {at} is another folder than the one where the download began"))
}

/// Whether the node stopped just after it renamed the finished file or folder. `before` is the folder in which it began.
/// Blocks on the disk.
fn is_complete(download: &DownloadRequest, before: Option<&DriveLocation>) -> bool {
    let (link, path) = (&download.link, &download.destination);
    // The user may have edited the file since.
    let is_renamed = || {
        let part = before.and_then(|before| before.part);
        path.is_file() && identify(path).is_ok_and(|(_, inode)| Some(inode) == part)
    };
    link.kind == Kind::File && is_renamed() || find_size(link, path).is_some()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::formats::codes::link::Link;

    fn download(destination: &Path, after_restart: bool) -> DownloadRequest {
        let link = Link { network: "n".into(), root: [7; 32], len: 9, name: "a".into(), kind: Kind::File };
        DownloadRequest {
            timeout: std::time::Duration::ZERO,
            after_restart,
            ..DownloadRequest::new(link, destination.to_owned())
        }
    }

    #[test]
    fn a_download_waits_for_the_folder_that_has_its_data() {
        let dir = tempfile::tempdir().unwrap();
        let [here, away] = ["here", "away"].map(|name| dir.path().join(name));
        let path = here.join("a");
        let find = |before: Option<&DriveLocation>, done| find_folder(&download(&path, true), before, done);
        assert!(find(None, 0).unwrap_err().contains("does not exist"));
        fs::create_dir(&here).unwrap();
        // The test's own disk may have an id, which all its folders share.
        let before = DriveLocation { disk: None, ..DriveLocation::of(&here).unwrap() };
        let part = crate::storage::content::PartFile::open(&path, [7; 32], 9, false).unwrap();
        drop(part);
        assert!(find(Some(&before), 0).is_ok());
        fs::rename(&here, &away).unwrap();
        fs::create_dir(&here).unwrap();
        assert!(find(Some(&before), 0).unwrap_err().contains("another folder"));
        assert!(find(None, 5).is_err(), "an earlier version began it");
        assert!(find(None, 0).is_ok(), "it has not begun");
        // A drive that is mounted over the folder is the one that the user meant.
        let covered = DriveLocation { mounts: before.mounts - 1, ..before.clone() };
        assert!(find(Some(&covered), 0).is_ok());
        let missing = DriveLocation { mounts: before.mounts + 1, ..before.clone() };
        assert!(find(Some(&missing), 0).is_err());
        // So is a folder that the user names again, but not that of a missing drive.
        let again = download(&path, false);
        assert!(find_folder(&again, Some(&before), 5).is_ok() && find_folder(&again, Some(&missing), 5).is_err());
        assert!(is_elsewhere(&path, &[7; 32], &before));
        fs::remove_dir(&here).unwrap();
        fs::rename(&away, &here).unwrap();
        // Its data proves that this is the folder.
        assert!(find(Some(&missing), 0).is_ok() && !is_elsewhere(&path, &[7; 32], &before));
    }

    #[test]
    fn an_open_folder_notices_that_its_path_leads_elsewhere() {
        let dir = tempfile::tempdir().unwrap();
        let [here, away] = ["here", "away"].map(|name| dir.path().join(name));
        fs::create_dir(&here).unwrap();
        let folder = OpenFolder::above(&here.join("a"), Disk::default()).unwrap();
        assert!(folder.is_in_place());
        let part = crate::storage::content::PartFile::open(&here.join("a"), [7; 32], 9, false).unwrap();
        drop(part);
        fs::rename(&here, &away).unwrap();
        assert!(!folder.is_in_place());
        fs::create_dir(&here).unwrap();
        assert!(!folder.is_in_place());
        if find_covered(&folder.folder).is_some() {
            folder.discard_covered(&download(&here.join("a"), true));
            assert_eq!(fs::read_dir(&away).unwrap().count(), 0);
        }
    }
}
