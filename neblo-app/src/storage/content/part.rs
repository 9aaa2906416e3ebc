//! A download on disk. The data is in `<name>.neblo-part` beside the destination until it is complete.
//!
//! `<name>.neblo-ranges` records the ranges received. It is replaced atomically, and only after their data was synced.
//! So after a crash it never claims missing bytes.

mod error;
mod finish;
mod names;
mod partial_data;

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read},
    ops::{ControlFlow, Range},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use neblo_behaviour::Clock;
use neblo_durable::sync;
use neblo_platform::{
    attributes::mark_as_downloaded,
    disks::check_length,
    file_id::{identify, identify_open, leads_to},
    rename::rename_new,
    rights::keep_permissions,
};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::{
    Attributes, GROUP, MAX_CONTENT_LEN, Ranges, Root, Sink, empty_root, hash::hash_open, slice, small,
    sparse::write_sparse, verify_file,
};
use crate::{
    formats::cbor,
    storage::{
        deletion::{Proof, delete_file},
        locked_file::LockedFile,
    },
};

pub(crate) use error::PartError;
pub(crate) use names::{is_partial, list_parts};
pub(crate) use names::{part_file, part_folder, through_links};
pub(crate) use partial_data::PartialData;

/// Longest ranges file accepted.
const MAX_RANGES_FILE: usize = 2 << 20;
/// Progress is saved after so many new bytes.
const SAVE_BYTES: u64 = 128 << 20;
/// A file up to this length arrives in one window. Fetching it again after a power cut costs less than syncing its progress.
const MAX_SHORT: u64 = 4 * GROUP;
/// Progress is also saved after this time.
const SAVE_AFTER: Duration = Duration::from_secs(3);

/// An unfinished download.
#[derive(Debug)]
pub(crate) struct PartFile {
    destination: PathBuf,
    part_path: PathBuf,
    ranges_path: PathBuf,
    root: Root,
    len: u64,
    resumed: bool,
    /// Whether its path shows the same file. Some network drives give a file a new number each time that somebody looks.
    is_identified: bool,
    /// The only open file. On some network drives, a locked file cannot be read or written through another one.
    file: LockedFile,
    /// Held while writing.
    writing: Mutex<()>,
    state: Mutex<State>,
    /// Held while saving, so that an older state never replaces a newer one.
    saving: Mutex<()>,
}

#[derive(Debug)]
struct State {
    present: Ranges,
    /// Bytes written since the last save.
    unsaved: u64,
    /// On the system's clock, because a power cut comes in real time.
    saved_at: Instant,
    /// Attributes that a publisher sent for the file.
    attributes: Option<Attributes>,
}

/// Contents of the ranges file.
#[derive(Serialize, Deserialize)]
struct Progress {
    version: u8,
    #[serde(with = "crate::formats::cbor::byte_array")]
    root: Root,
    len: u64,
    present: Ranges,
}

impl PartFile {
    /// Starts a download to `destination`, or resumes an earlier one.
    ///
    /// An existing destination is an error unless `overwrite` is set. It stays unchanged until [`PartFile::finish`].
    pub(crate) fn open(destination: &Path, root: Root, len: u64, overwrite: bool) -> Result<Self, PartError> {
        if len > MAX_CONTENT_LEN {
            return Err(PartError::TooLarge { len, max: MAX_CONTENT_LEN });
        }
        if len == 0 && root != empty_root() {
            return Err(PartError::WrongLength { len });
        }
        finish::check_destination(destination, overwrite)?;
        let (part, ranges) = names::part_and_ranges(destination, &root)?;
        // Checked before any file is created, so that a download without enough space leaves nothing.
        let part_len = fs::metadata(&part).map_or(0, |m| m.len());
        let kept = read_present(&part, &ranges, &root, len, part_len)?;
        check_space(&part, len.saturating_sub(kept.total()))?;
        let file = open_locked(&part, true)?;
        let part_len = file.metadata().map_err(|e| PartError::io("read", &part, e))?.len();
        let present = read_present(&part, &ranges, &root, len, part_len)?;
        if overwrite && destination.exists() {
            // The replaced file may be private, so its permissions apply from the first byte.
            small::log_attributes_error(&part, keep_permissions(&file, destination));
        }
        let reserve = || -> Result<(), PartError> {
            if len > 0 && (part_len == 0 || !ranges.exists()) {
                // The ranges file now takes its space on disk, so it can be updated even when the disk is full. It comes
                // first, because a part file without it would count as a file of the user.
                let progress = encode_progress(root, len, Ranges::new(), &ranges)?;
                if len <= MAX_SHORT {
                    finish::create(&ranges, &progress)?;
                } else {
                    finish::replace(&ranges, &progress)?;
                }
            }
            // The file grows with its data. Setting its length now would fill a USB stick with zeros first.
            let checked = if part_len > len { file.set_len(len) } else { check_length(&file, &part, len) };
            checked.map_err(|e| PartError::write(&part, len, e))
        };
        if let Err(error) = reserve() {
            if part_len == 0 {
                remove_empty(&[&part, &ranges]);
            }
            return Err(error);
        }
        let is_identified = leads_to(&part, &file);
        Ok(Self {
            is_identified,
            destination: destination.to_owned(),
            root,
            len,
            resumed: present.total() > 0,
            file,
            writing: Mutex::default(),
            state: Mutex::new(State { present, unsaved: 0, saved_at: Clock::system().now(), attributes: None }),
            saving: Mutex::new(()),
            part_path: part,
            ranges_path: ranges,
        })
    }

    /// Path of the partial data.
    pub(crate) fn part_path(&self) -> &Path {
        &self.part_path
    }

    /// Returns another handle of the partial data, for reading.
    pub(super) fn share(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Sets the attributes that the finished file will get.
    pub(crate) fn set_described(&self, attributes: Attributes) {
        self.state().attributes = Some(attributes);
    }

    /// Number of bytes that an earlier run left of a download to `destination`.
    pub(crate) fn find_kept(destination: &Path, root: &Root, len: u64) -> u64 {
        let kept = || {
            let (part, ranges) = names::part_and_ranges(destination, root).ok()?;
            let part_len = fs::metadata(&part).ok()?.len();
            Some(read_present(&part, &ranges, root, len, part_len).ok()?.total())
        };
        kept().unwrap_or(0)
    }

    /// Whether it resumed an earlier download.
    #[cfg(test)]
    pub(crate) fn is_resumed(&self) -> bool {
        self.resumed
    }

    /// The missing ranges, in order.
    pub(crate) fn missing_ranges(&self) -> Vec<Range<u64>> {
        self.state().present.missing(self.len)
    }

    /// Renames the complete file to its destination, atomically. It replaces an existing file only with `overwrite`.
    ///
    /// All bytes were verified before they were written. Those of an earlier run are verified again, because another
    /// program may have changed the file since. It takes `&self`, so a failure such as an existing destination loses
    /// nothing.
    pub(crate) fn finish(&self, overwrite: bool) -> Result<PathBuf, PartError> {
        let missing =
            self.missing_ranges().iter().fold(0u64, |sum, r| sum.saturating_add(r.end.saturating_sub(r.start)));
        if missing > 0 {
            return Err(PartError::Incomplete { part: self.part_path.clone(), missing });
        }
        self.check_place(&self.part_path)?;
        let part_len = self.file.metadata().map_err(|e| PartError::io("read", &self.part_path, e))?.len();
        if part_len != self.len || (self.resumed && !self.is_intact()?) {
            self.reset()?;
            return Err(PartError::Damaged { part: self.part_path.clone() });
        }
        self.set_attributes(overwrite);
        sync(&self.file).map_err(|e| PartError::write(&self.part_path, self.len, e))?;
        // Checking and syncing take time.
        self.check_place(&self.part_path)?;
        if let Err(error) = finish::rename(&self.part_path, &self.destination, overwrite) {
            self.save_now()?;
            return Err(error);
        }
        self.state().unsaved = 0;
        // The user may open the file at once. On some network drives, nobody can read a locked one.
        let _ = self.file.unlock();
        if let Err(moved) = self.check_place(&self.destination)
            && verify_file(&self.destination, &self.root, Some(self.len), &mut |_| ControlFlow::Continue(())).is_err()
        {
            // A drive was mounted at this moment, and its unfinished file got the name.
            let _ = rename_new(&self.destination, &self.part_path);
            return Err(moved);
        }
        // The file is complete, so a leftover ranges file is not an error.
        if let Err(error) = delete_file(&self.ranges_path, Proof::Scratch)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove the progress of a finished download");
        }
        Ok(self.destination.clone())
    }

    /// Whether it needs no saved progress, because [`Self::finish`] syncs it in a moment.
    fn is_short_and_complete(&self) -> bool {
        self.len <= MAX_SHORT && self.present() == self.len
    }

    /// Marks the file as a download, and sets date and mode. A replaced file passes on its mode.
    fn set_attributes(&self, overwrite: bool) {
        let Attributes(is_executable, day) = self.state().attributes.unwrap_or_default();
        let replaces = overwrite && self.destination.exists();
        small::log_attributes_error(&self.part_path, mark_as_downloaded(&self.file, &self.part_path));
        let set = || -> io::Result<()> {
            if replaces {
                keep_permissions(&self.file, &self.destination)?;
            }
            Attributes(is_executable && !replaces, day).apply(&self.file)
        };
        small::log_attributes_error(&self.part_path, set());
    }

    /// Deletes the files of a download without data. A download with data stays.
    pub(crate) fn remove_if_empty(&self) {
        let state = self.state();
        if state.present.total() > 0 || self.check_place(&self.part_path).is_err() {
            return;
        }
        remove_empty(&[&self.part_path, &self.ranges_path]);
    }

    /// Abandons the download of `root` to `destination` and deletes its data, even if the disk is full. Data of other content stays.
    pub(crate) fn remove(destination: &Path, root: &Root) -> Result<(), PartError> {
        let (part, ranges) = names::part_and_ranges(destination, root)?;
        let is_other = || Ok::<_, PartError>(read_progress(&ranges)?.is_some_and(|progress| progress.root != *root));
        if is_other()? {
            return Ok(());
        }
        let _held = match open_locked(&part, false) {
            Ok(file) => Some(file),
            // The part file is missing, but its ranges file may exist.
            Err(PartError::NoDirectory { .. }) => None,
            Err(error) => return Err(error),
        };
        // Another download may have started here before the lock was taken.
        if is_other()? {
            return Ok(());
        }
        for path in [&part, &ranges] {
            match delete_file(path, Proof::Order) {
                Err(e) if !is_missing(&e) => return Err(PartError::io("remove", path, e)),
                _ => {}
            }
        }
        Ok(())
    }

    fn is_intact(&self) -> Result<bool, PartError> {
        let hashed = hash_open(&self.file, &mut |_| ControlFlow::Continue(()));
        hashed.map(|(root, _)| root == self.root).map_err(|e| PartError::io("read", &self.part_path, e))
    }

    /// Fails if `path` does not lead to the part file. Another drive may have been mounted there, with a download of its own.
    fn check_place(&self, path: &Path) -> Result<(), PartError> {
        if self.is_identified && !leads_to(path, &self.file) { Err(PartError::moved(path)) } else { Ok(()) }
    }

    /// Clears the recorded ranges after the data turned out to be damaged.
    fn reset(&self) -> Result<(), PartError> {
        self.state().present = Ranges::new();
        self.save_now()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Syncs the data, then saves the list of received ranges.
    fn save_now(&self) -> Result<(), PartError> {
        let _one_at_a_time = self.saving.lock();
        let (present, unsaved) = {
            let state = self.state();
            (state.present.clone(), state.unsaved)
        };
        sync(&self.file).map_err(|e| PartError::write(&self.part_path, self.len, e))?;
        self.check_place(&self.part_path)?;
        finish::replace(&self.ranges_path, &encode_progress(self.root, self.len, present, &self.ranges_path)?)?;
        let mut state = self.state();
        state.unsaved = state.unsaved.saturating_sub(unsaved);
        state.saved_at = Clock::system().now();
        Ok(())
    }
}

impl Sink for PartFile {
    fn root(&self) -> Root {
        self.root
    }

    fn len(&self) -> u64 {
        self.len
    }

    fn missing(&self) -> Vec<Range<u64>> {
        self.missing_ranges()
    }

    fn present(&self) -> u64 {
        self.state().present.total()
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        let bytes = slice::decode(&self.root, self.len, &range, slice)?;
        {
            let _one_at_a_time = self.writing.lock();
            write_sparse(&self.file, range.start, &bytes)
                .map_err(|e| PartError::write(&self.part_path, self.len, e))?;
        }
        let due = {
            let mut state = self.state();
            state.present.insert(range);
            state.unsaved = state.unsaved.saturating_add(bytes.len() as u64);
            state.unsaved >= SAVE_BYTES || Clock::system().elapsed(state.saved_at) >= SAVE_AFTER
        };
        if due { self.save_now() } else { Ok(()) }
    }

    fn wants_attributes(&self) -> bool {
        self.state().attributes.is_none()
    }

    fn describe(&self, attributes: Vec<Attributes>) {
        if let Some(attributes) = attributes.first() {
            self.set_described(*attributes);
        }
    }

    fn save(&self) -> Result<(), PartError> {
        if self.state().unsaved == 0 || self.is_short_and_complete() {
            return Ok(());
        }
        self.save_now()
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        let is_unsaved = self.state().unsaved > 0;
        if is_unsaved && self.is_short_and_complete() {
            // It was never finished, so `save` has relied on that in vain.
            let _is_fetched_again = self.save_now();
        }
    }
}

/// Removes the files of a download without data.
fn remove_empty(paths: &[&PathBuf]) {
    for path in paths {
        if let Err(error) = delete_file(path, Proof::Scratch) {
            tracing::debug!(path = %path.display(), %error, "cannot remove an empty download");
        }
    }
}

/// Encodes the ranges file.
fn encode_progress(root: Root, len: u64, present: Ranges, path: &Path) -> Result<Vec<u8>, PartError> {
    let progress = Progress { version: 1, root, len, present };
    cbor::encode(&progress, MAX_RANGES_FILE).map_err(|e| PartError::io("encode", path, io::Error::other(e)))
}

/// Opens the part file and locks it against other downloads.
fn open_locked(part: &Path, create: bool) -> Result<LockedFile, PartError> {
    // Another download may have finished and renamed the file between opening and locking. The open file is then not the part file.
    for last in [false, false, true] {
        let file = try_open_locked(part, create)?;
        let ours = identify_open(&file).map_err(|e| PartError::io("read", part, e))?;
        match identify(part) {
            // Some network file systems change inode numbers, so the last attempt accepts a mismatch.
            Ok(named) if last || named == ours => return Ok(file),
            Ok(_) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(PartError::io("read", part, e)),
        }
    }
    Err(PartError::InUse { part: part.to_owned() })
}

fn try_open_locked(part: &Path, create: bool) -> Result<LockedFile, PartError> {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(create)
        .truncate(false)
        .open(part)
        .map(LockedFile)
        .map_err(|e| PartError::create(part, e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(PartError::InUse { part: part.to_owned() }),
        // This is how Windows drives (SMB) say it.
        Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
            Err(PartError::InUse { part: part.to_owned() })
        }
        // Downloads also work on file systems without locks. Network file systems report that by many different errors.
        Err(TryLockError::Error(error)) => {
            tracing::debug!(path = %part.display(), %error, "a download cannot be locked");
            Ok(file)
        }
    }
}

/// Reads the ranges that an earlier run saved. The part file has `part_len` bytes now.
fn read_present(part: &Path, ranges: &Path, root: &Root, len: u64, part_len: u64) -> Result<Ranges, PartError> {
    if part_len == 0 {
        // A crash may leave the ranges file of a download that is complete.
        return Ok(Ranges::new());
    }
    let Some(progress) = read_progress(ranges)? else {
        return Ok(Ranges::new());
    };
    if progress.root != *root || progress.len != len {
        return Err(PartError::OtherContent { part: part.to_owned(), root: hex::encode(progress.root) });
    }
    // The file grows up to `len`. If it ends before the last range, another program changed it, and the ranges are no longer valid.
    let lengths = progress.present.end()..=len;
    let is_valid = progress.version == 1 && lengths.contains(&part_len) && progress.present.is_sound(len);
    Ok(if is_valid { progress.present } else { Ranges::new() })
}

/// Whether `part` is a file of the user, or belongs to an unfinished download of other content.
fn is_taken(part: &Path, ranges: &Path, root: &Root) -> bool {
    let is_other = || matches!(read_progress(ranges), Ok(Some(progress)) if progress.root != *root);
    fs::metadata(part).is_ok_and(|found| found.len() > 0) && (!ranges.exists() || is_other())
}

/// Reads the ranges file. If it cannot be decoded, the data is downloaded again.
fn read_progress(ranges: &Path) -> Result<Option<Progress>, PartError> {
    let bytes = match read_bounded(ranges) {
        Ok(bytes) => bytes,
        Err(e) if is_missing(&e) => return Ok(None),
        Err(e) => return Err(PartError::io("read", ranges, e)),
    };
    match cbor::decode(&bytes, MAX_RANGES_FILE) {
        Ok(progress) => Ok(Some(progress)),
        Err(error) => {
            tracing::warn!(%error, "unreadable progress, the download starts again");
            Ok(None)
        }
    }
}

/// Whether the file or its folder does not exist.
fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Reads a ranges file. It stops just above the limit, so that decoding refuses a longer file.
fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = (MAX_RANGES_FILE as u64).saturating_add(1);
    File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Checks the free space before a download starts.
pub(crate) fn check_space(part: &Path, needed: u64) -> Result<(), PartError> {
    let dir = match part.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    match fs4::available_space(dir) {
        // Some file systems, such as network drives, report no sizes at all.
        Ok(0) if fs4::total_space(dir).is_ok_and(|total| total == 0) => Ok(()),
        Ok(available) if available < needed => Err(PartError::DiskFull {
            part: part.to_owned(),
            what: format!("{needed} more bytes are needed, {available} are free"),
        }),
        // If the system reports nothing, writing will show the error.
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
