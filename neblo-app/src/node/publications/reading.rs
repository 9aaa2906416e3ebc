//! Cleans and hashes the files of a source, several at once. All functions block on the disk.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

use neblo_platform::{file_id::identify, memory::measure_memory};

use super::scan::{Scan, ScannedFile};
use crate::storage::{
    content::{ContentError, Fingerprint, Hashed, MAX_SMALL_FILE, Outboards, Stamp, is_small_folder},
    store::Entry,
    traces::{self, Cleaner, Cleaning},
};

/// Most threads that read ahead. They help on few cores too, because each waits while the disk syncs.
const MAX_THREADS: usize = 4;
/// Memory of the computer for each of them. A small archive may unpack to a few hundred megabytes.
const MEMORY_FOR_THREAD: u64 = 1 << 30;
/// Files that each of them may be ahead.
const AHEAD: usize = 16;

/// Progress is reported after so many bytes. Each file counts as at least `LEAST_WORK` of them.
const REPORT_EVERY: u64 = 16 << 20;
const LEAST_WORK: u64 = 64 << 10;

/// Gets the bytes that were read, and may stop the work.
type Progress<'a> = &'a mut dyn FnMut(u64) -> ControlFlow<()>;

/// What the node does about places and names in the files that it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Clean(Cleaner),
    /// They go as they are. The node notes those that reveal something.
    Inspect,
    /// The node has cleaned them before.
    Trust,
}

/// The result of reading one file.
#[derive(Debug)]
pub(super) enum Reading {
    Shared { hashed: Hashed, reveals: bool, remarks: Vec<String> },
    HeldBack(String),
}

/// What the last version has found out about a file that has not changed since.
#[derive(Debug)]
pub(super) enum Known {
    Shared { entry: Entry, reveals: bool },
    HeldBack(String),
}

/// By the names of the files.
pub(super) type KnownFiles = BTreeMap<String, Known>;

#[derive(Debug)]
pub(super) struct Reader<'a> {
    pub(super) outboards: &'a Outboards,
    pub(super) treatment: Treatment,
    pub(super) known: KnownFiles,
}

impl<'a> Reader<'a> {
    /// Creates one that only hashes.
    pub(super) fn trusting(outboards: &'a Outboards) -> Self {
        Self { outboards, treatment: Treatment::Trust, known: KnownFiles::new() }
    }

    pub(super) fn read(&self, file: ScannedFile<'_>, progress: Progress<'_>) -> Result<Reading, ContentError> {
        if let Some(reading) = self.recall(file) {
            return Ok(reading);
        }
        let before = Stamp::read(file.path).ok();
        let (patch, remarks) = match self.treatment {
            Treatment::Clean(cleaner) => match cleaner.clean(file.path, self.outboards)? {
                Cleaning::Done { patch, remarks } => (patch, remarks),
                Cleaning::Refused(why) => return Ok(Reading::HeldBack(why)),
            },
            Treatment::Inspect | Treatment::Trust => (None, Vec::new()),
        };
        let reveals = self.treatment == Treatment::Inspect && traces::reveals(file.path)?;
        let hashed = self.outboards.hash_patched(file.path, patch, progress)?;
        // The hash must be that of the bytes which were judged.
        if Stamp::read(file.path).ok() != before {
            return Err(ContentError::changed(file.path, "while it was being read"));
        }
        Ok(Reading::Shared { hashed, reveals, remarks })
    }

    fn recall(&self, file: ScannedFile<'_>) -> Option<Reading> {
        let (entry, reveals) = match self.known.get(file.name)? {
            Known::Shared { entry, reveals } => (entry, *reveals),
            Known::HeldBack(why) => return Some(Reading::HeldBack(why.clone())),
        };
        let Entry { root, fingerprint, patch, .. } = *entry;
        let is_same = Fingerprint::of(&file.path.metadata().ok()?) == fingerprint;
        if !is_same || !self.outboards.can_serve(&root, entry.len(), patch) {
            return None;
        }
        let hashed =
            Hashed { root, len: entry.len(), fingerprint, patch, file: identify(file.path).ok()?, secret: None };
        Some(Reading::Shared { hashed, reveals, remarks: Vec::new() })
    }

    /// Lets `work` take the readings of a folder's files, in the order of their names.
    pub(super) fn read_folder<T>(&self, scan: &Scan, work: impl FnOnce(Readings<'_>) -> T) -> T {
        let threads = if is_small_folder(scan.files().count(), scan.measure()) { 0 } else { count_threads() };
        thread::scope(|scope| {
            let mut queues = Vec::new();
            for first in 0..threads {
                let (sender, queue) = sync_channel(AHEAD);
                queues.push(queue);
                scope.spawn(move || {
                    for file in scan.files().filter(is_read_ahead).skip(first).step_by(threads) {
                        if sender.send(self.read(file, &mut |_| ControlFlow::Continue(()))).is_err() {
                            return;
                        }
                    }
                });
            }
            work(Readings { reader: self, files: Box::new(scan.files()), queues, done: 0, unreported: REPORT_EVERY })
        })
    }
}

pub(super) fn count_threads() -> usize {
    let affordable = measure_memory().and_then(|bytes| usize::try_from(bytes / MEMORY_FOR_THREAD).ok());
    affordable.unwrap_or(MAX_THREADS).clamp(1, MAX_THREADS)
}

fn is_read_ahead(file: &ScannedFile<'_>) -> bool {
    file.stamp.is_some_and(|stamp| stamp.len <= MAX_SMALL_FILE)
}

/// The readings of a folder's files. Dropping it ends the threads.
pub(super) struct Readings<'a> {
    reader: &'a Reader<'a>,
    files: Box<dyn Iterator<Item = ScannedFile<'a>> + 'a>,
    /// The first has the next file that was read ahead. A small folder has none.
    queues: Vec<Receiver<Result<Reading, ContentError>>>,
    /// Bytes of the files that were taken.
    done: u64,
    unreported: u64,
}

impl<'a> Readings<'a> {
    pub(super) fn take_next(&mut self, progress: Progress<'_>) -> Result<(ScannedFile<'a>, Reading), ContentError> {
        let file = self.files.next().ok_or(ContentError::Cancelled)?;
        let (before, len) = (self.done, file.stamp.map_or(0, |stamp| stamp.len));
        let reading = if is_read_ahead(&file) && !self.queues.is_empty() {
            let reading = self.queues.first().and_then(|queue| queue.recv().ok());
            self.queues.rotate_left(1);
            reading.ok_or(ContentError::Cancelled)?
        } else {
            self.reader.read(file, &mut |read| progress(before.saturating_add(read.min(len))))
        };
        self.done = before.saturating_add(len);
        self.unreported = self.unreported.saturating_add(len.max(LEAST_WORK));
        if self.unreported >= REPORT_EVERY {
            self.unreported = 0;
            if progress(self.done).is_break() {
                return Err(ContentError::Cancelled);
            }
        }
        Ok((file, reading?))
    }
}
