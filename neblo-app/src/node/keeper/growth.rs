//! Tracks how far a copy has arrived, so that friends can fetch it meanwhile (design D38).
//!
//! The missing files arrive in the order of their list. So one number says which bytes are there.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::storage::{
    content::{Content, FolderFile, GROUP, GrowingFile, MAX_WINDOW, PartError, Root, Sink},
    kept_files::KeptFiles,
};

/// Bytes that the keeper passes on together. Steps run across files, so that they do not show where one ends.
pub(super) const STEP: u64 = 4 * GROUP;
/// The keeper's windows in a second. Friends wait for each one until it is checked.
const WINDOWS_PER_SECOND: u64 = 32;
/// A requester waits for data that is at most so many seconds or bytes ahead. It gives up on a stream that is silent for 3 s.
const NEAR_SECONDS: u64 = 2;
const NEAR_BYTES: u64 = 4 * STEP;
/// Longest wait for the next step.
const STALLED_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct State {
    /// The place of each missing file among all of them. `None` until the keeper has made room for them.
    places: Option<BTreeMap<Root, Range<u64>>>,
    total: u64,
    /// The end of the last bytes that have arrived.
    arrived: u64,
    /// When the first window arrived, and the bytes since then.
    intake: Option<(Instant, u64)>,
    /// Whether a source has answered. Until then, the version may have been revoked while the keeper was off.
    has_source: bool,
    is_over: bool,
}

impl State {
    /// Bytes in a second.
    fn measure_rate(&self, now: Instant) -> u64 {
        let Some((since, bytes)) = self.intake else { return 0 };
        (bytes as f64 / now.saturating_duration_since(since).as_secs_f64().max(1.0)) as u64
    }

    /// Counts the first bytes of a file that may be served.
    fn count_served(&self, place: &Range<u64>) -> u64 {
        let end = if self.arrived == self.total { self.total } else { self.arrived & !(STEP - 1) };
        if end >= place.end { u64::MAX } else { end.saturating_sub(place.start) & !(GROUP - 1) }
    }
}

/// The progress of one job.
#[derive(Debug)]
pub(super) struct Growth {
    state: watch::Sender<State>,
    /// The files that have begun to arrive, until they are saved with their hash trees.
    open: Mutex<BTreeMap<Root, Arc<GrowingFile>>>,
    clock: Clock,
}

impl Growth {
    pub(super) fn new(clock: Clock) -> Self {
        Self { state: watch::Sender::default(), open: Mutex::default(), clock }
    }

    /// Records the files that will arrive, in their order.
    pub(super) fn plan(&self, missing: &[(Root, u64)]) {
        self.state.send_modify(|state| {
            let places = state.places.insert(BTreeMap::new());
            for (root, len) in missing {
                let start = state.total;
                state.total = start.saturating_add(*len);
                places.insert(*root, start..state.total);
            }
        });
    }

    pub(super) fn record_source(&self) {
        self.state.send_modify(|state| state.has_source = true);
    }

    pub(super) fn end(&self) {
        self.state.send_modify(|state| state.is_over = true);
    }

    pub(super) fn count_lacking(&self) -> u64 {
        let state = self.state.borrow();
        state.total.saturating_sub(state.arrived)
    }

    /// Waits until the copy grows. Returns false if the job has ended.
    pub(super) async fn wait_for_start(&self) -> bool {
        let is_decided = |state: &State| state.is_over || state.has_source && state.places.is_some();
        self.state.subscribe().wait_for(is_decided).await.is_ok_and(|state| !state.is_over)
    }

    /// Waits until the first groups of a range are there, and returns their end. `None` if they will not come soon.
    pub(super) async fn wait_for_data(&self, root: Root, range: Range<u64>) -> Option<u64> {
        let Some(place) = self.find_place(&root) else { return Some(range.end) };
        let is_decided = |state: &State| {
            let near = NEAR_BYTES.max(state.measure_rate(self.clock.now()).saturating_mul(NEAR_SECONDS));
            let is_far = place.start.saturating_add(range.start) > state.arrived.saturating_add(near);
            is_far || state.is_over || state.count_served(&place) > range.start
        };
        let mut changes = self.state.subscribe();
        let served =
            self.clock.timeout(STALLED_AFTER, changes.wait_for(is_decided)).await.ok()?.ok()?.count_served(&place);
        (served > range.start).then(|| served.min(range.end))
    }

    fn find_place(&self, root: &Root) -> Option<Range<u64>> {
        self.state.borrow().places.as_ref()?.get(root).cloned()
    }

    /// Returns a file that is not in its place yet.
    pub(super) fn find_open(&self, root: &Root) -> Option<Arc<dyn Content>> {
        Some(self.open.lock().get(root)?.clone())
    }

    /// Opens a file to be fetched. `None` if it is complete. Blocks on the disk.
    pub(super) fn open_sink(
        self: &Arc<Self>,
        files: &KeptFiles,
        root: Root,
        len: u64,
    ) -> Result<Option<Arc<dyn Sink>>, PartError> {
        Ok(files
            .open_sink(root, len)?
            .map(|file| Arc::new(GrowingSink { file, files: files.clone(), growth: self.clone() }) as _))
    }
}

/// Writes a file of the copy, and reports each window.
struct GrowingSink {
    file: FolderFile,
    files: KeptFiles,
    growth: Arc<Growth>,
}

impl GrowingSink {
    fn share(&self, range: &Range<u64>, slice: &[u8]) -> io::Result<()> {
        let open = self.growth.open.lock().get(&self.root()).cloned();
        if let Some(open) = open {
            return open.add_slice(range, slice);
        }
        let part = self.file.share_part().transpose()?.map(|part| (part, range.start));
        if part.is_none() && self.missing().is_empty() {
            return Ok(());
        }
        let open = Arc::new(GrowingFile::create(self.files.path(), self.root(), self.len(), part)?);
        self.growth.open.lock().insert(self.root(), open.clone());
        open.add_slice(range, slice)
    }
}

impl Sink for GrowingSink {
    fn root(&self) -> Root {
        self.file.sink.root()
    }

    fn len(&self) -> u64 {
        self.file.sink.len()
    }

    fn missing(&self) -> Vec<Range<u64>> {
        self.file.sink.missing()
    }

    fn present(&self) -> u64 {
        self.file.sink.present()
    }

    fn limit_window(&self) -> u64 {
        let rate = self.growth.state.borrow().measure_rate(self.growth.clock.now());
        ((rate / WINDOWS_PER_SECOND) & !(STEP - 1)).clamp(STEP, MAX_WINDOW)
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        self.file.sink.write_slice(range.clone(), slice)?;
        if self.growth.state.borrow().is_over {
            return Ok(());
        }
        if let Err(error) = self.share(&range, slice) {
            tracing::warn!(target: "neblo", kind = %error.kind(), "cannot serve a copy for others until it is whole");
            self.growth.end();
            return Ok(());
        }
        let start = self.growth.find_place(&self.root()).unwrap_or_default().start;
        self.growth.state.send_modify(|state| {
            state.arrived = state.arrived.max(start.saturating_add(range.end));
            let (_, bytes) = state.intake.get_or_insert((self.growth.clock.now(), 0));
            *bytes = bytes.saturating_add(range.end.saturating_sub(range.start));
        });
        Ok(())
    }

    fn save(&self) -> Result<(), PartError> {
        self.file.sink.save()?;
        if self.missing().is_empty() {
            let _is_checked_at_the_end = self.files.build_tree(&self.root(), self.len());
            self.growth.open.lock().remove(&self.root());
        }
        Ok(())
    }
}

impl Drop for GrowingSink {
    fn drop(&mut self) {
        self.growth.open.lock().remove(&self.root());
    }
}
