//! Reads a range block by block. A *load* fetches the blocks that the cache lacks.
//!
//! A whole small file is one padded load, so relays see it like a download. A player's loads grow while they arrive quickly. When it jumps,
//! it drops its reader, which ends the stream with all that is still on its way.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    super::{
        fetch_failure::explain, progress::DownloadProgress, publishers::Publishers, request::DownloadRequest,
        running::describe_start,
    },
    GIVE_UP_AFTER, MAX_READERS, View,
    cache::BLOCK,
};
use crate::{
    node::downloads::Downloads,
    problem::{NextStep, NodeProblem},
    storage::content::{OrderedTarget, Root, Sink},
    streams::transfer::Fetcher,
    tasks,
};

/// Longest padded load.
const MAX_WHOLE: u64 = 32 << 20;
/// A player's first load, and its longest. Between two loads, the stream rests for one round trip.
const FIRST_LOAD: u64 = 2 * BLOCK;
const LONGEST_LOAD: u64 = 32 * BLOCK;
/// After a load that has taken less, the next one is twice as long.
const QUICK: Duration = Duration::from_secs(3);
/// Time for which a player's stream stays open after a load. Safari asks for one short range after the other.
const LINGER: Duration = Duration::from_secs(3);
/// A load of thumbnails. It has about 80, which is more than a screen.
const SHARED_LOAD: u64 = 4 * BLOCK;

/// Some blocks on their way. Dropping the last reference cancels them.
#[derive(Debug)]
pub(super) struct Load {
    root: Root,
    range: Range<u64>,
    /// Changes with each block.
    failure: watch::Receiver<Option<NodeProblem>>,
    _cancel: DropGuard,
}

/// A fetcher with its last reason for waiting.
type Source = (Fetcher<Publishers>, watch::Sender<DownloadProgress>);

/// A load takes the source out, and puts it back if it has ended well.
type Slot = Mutex<Option<Source>>;

/// The sources of files that are played.
#[derive(Debug, Default)]
pub(super) struct RecentSources(parking_lot::Mutex<Vec<(Root, Weak<Slot>)>>);

impl RecentSources {
    /// Returns an open source that loads nothing now, or else a new one.
    fn find(&self, root: Root) -> Arc<Slot> {
        let mut all = self.0.lock();
        all.retain(|(_, source)| source.strong_count() > 0);
        let mut same = all.iter().filter(|(other, _)| *other == root).filter_map(|(_, source)| source.upgrade());
        same.find(|source| source.try_lock().is_ok_and(|slot| slot.is_some())).unwrap_or_else(|| {
            let source = Arc::default();
            all.push((root, Arc::downgrade(&source)));
            source
        })
    }
}

enum Pattern {
    Whole,
    /// Other readers will need the blocks around this range. Its loads go on without it.
    Shared,
    /// All its loads use one stream.
    Played {
        source: Arc<Slot>,
        len: u64,
        began: Option<Instant>,
    },
}

pub(super) struct Reader {
    downloads: Downloads,
    view: View,
    rest: Range<u64>,
    pattern: Pattern,
    load: Option<Arc<Load>>,
    _permit: OwnedSemaphorePermit,
}

impl Reader {
    pub(super) fn open(downloads: Downloads, view: View, range: Option<Range<u64>>) -> Result<Self, NodeProblem> {
        let permit = downloads.viewing.readers.clone().try_acquire_owned();
        let _permit = permit.map_err(|_| {
            NodeProblem::failed(format!("the node shows at most {MAX_READERS} files at once"))
                .next(NextStep::TryAgainIn { seconds: 1 })
        })?;
        let (len, is_whole) = (view.link.len, range.is_none() && view.link.len <= MAX_WHOLE);
        let pattern = if is_whole {
            Pattern::Whole
        } else {
            Pattern::Played { source: downloads.viewing.sources.find(view.link.root), len: FIRST_LOAD, began: None }
        };
        let rest = range.map_or(0..len, |range| range.start..range.end.min(len));
        Ok(Self { downloads, view, rest, pattern, load: None, _permit })
    }

    /// Reads a short range of previews.
    pub(super) async fn read_shared(
        downloads: Downloads,
        view: View,
        range: Range<u64>,
    ) -> Result<Vec<u8>, NodeProblem> {
        let (mut reader, mut bytes) =
            (Self { pattern: Pattern::Shared, ..Self::open(downloads, view, Some(range))? }, Vec::new());
        while let Some(piece) = reader.read().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }

    /// Returns the next bytes, or `None` after the last.
    pub(super) async fn read(&mut self) -> Result<Option<Bytes>, NodeProblem> {
        let (root, start) = (self.view.link.root, self.rest.start & !(BLOCK - 1));
        while !self.rest.is_empty() {
            let cached = self.downloads.viewing.cache.lock().read((root, start));
            if let Some(block) = cached {
                let place = |at: u64| usize::try_from(at.saturating_sub(start)).unwrap_or(usize::MAX).min(block.len());
                let piece = block.slice(place(self.rest.start)..place(self.rest.end));
                self.rest.start = start.saturating_add(BLOCK);
                return Ok(Some(piece));
            }
            if let Some(file) = self.view.local.clone() {
                let range = self.rest.start..self.rest.end.min(start.saturating_add(BLOCK));
                let (path, end) = (file.path.clone(), range.end);
                let outboards = self.downloads.contents.outboards.clone();
                if let Ok(Ok(piece)) = self.downloads.node.run_at(&path, move || Ok(file.read(range, &outboards))).await
                {
                    self.rest.start = end;
                    return Ok(Some(piece.into()));
                }
                self.view.local = None;
            }
            let load = self.join_or_start_load(start);
            let mut failure = self.load.insert(load).failure.clone();
            let viewing = &self.downloads.viewing;
            let waited =
                failure.wait_for(|failure| failure.is_some() || viewing.cache.lock().contains((root, start))).await;
            if let Ok(Some(problem)) = waited.as_deref() {
                return Err(problem.clone());
            }
        }
        Ok(None)
    }

    fn join_or_start_load(&mut self, start: u64) -> Arc<Load> {
        let clock = self.downloads.node.clock();
        let (viewing, root) = (self.downloads.viewing.clone(), self.view.link.root);
        let mut loads = viewing.loads.lock();
        loads.retain(|load| load.upgrade().is_some_and(|load| load.failure.has_changed().is_ok()));
        if let Some(load) =
            loads.iter().filter_map(Weak::upgrade).find(|it| it.root == root && it.range.contains(&start))
        {
            return load;
        }
        let (end, source) = match &mut self.pattern {
            Pattern::Whole => (self.rest.end, None),
            Pattern::Shared => (start.saturating_add(1).next_multiple_of(SHARED_LOAD), None),
            Pattern::Played { source, len, began } => {
                if began.replace(clock.now()).is_some_and(|last| clock.elapsed(last) < QUICK) {
                    *len = len.saturating_mul(2).min(LONGEST_LOAD);
                }
                (start.saturating_add(*len).min(self.rest.end.next_multiple_of(BLOCK)), Some(source.clone()))
            }
        };
        let ((sender, failure), cancel) = (watch::channel(None), CancellationToken::new());
        let range = start..end.min(self.view.link.len);
        let load = Arc::new(Load { root, range: range.clone(), failure, _cancel: cancel.clone().drop_guard() });
        loads.push(Arc::downgrade(&load));
        let kept = matches!(self.pattern, Pattern::Shared).then(|| load.clone());
        let (downloads, view) = (self.downloads.clone(), self.view.clone());
        let forgotten = viewing.forgotten.lock().clone();
        tasks::spawn(forgotten.run_until_cancelled_owned(async move {
            if let Err(problem) = downloads.load_blocks(&view, range, source.clone(), &sender, cancel).await {
                sender.send_replace(Some(problem));
            }
            drop((kept, sender));
            if source.is_some() {
                downloads.node.clock().sleep(LINGER).await;
            }
        }));
        load
    }
}

impl Downloads {
    fn create_source(&self, View { link, inside, .. }: &View, is_padded: bool) -> Source {
        let request = DownloadRequest {
            inside: inside.clone(),
            timeout: GIVE_UP_AFTER,
            ..DownloadRequest::new(link.clone(), PathBuf::new())
        };
        let (progress, _) = watch::channel(DownloadProgress::new(describe_start(0, 0, link.len, &request), 0));
        // The user waits for it, so it does not wait for other downloads.
        let fetcher = self.fetcher(&request, watch::channel(false).1, &progress, Arc::new(Semaphore::new(1)));
        (fetcher.with_padding(is_padded), progress)
    }

    /// Puts the blocks of a range into the cache. Without a `shared` source, it opens a stream of its own.
    async fn load_blocks(
        &self,
        view: &View,
        range: Range<u64>,
        shared: Option<Arc<Slot>>,
        news: &watch::Sender<Option<NodeProblem>>,
        cancel: CancellationToken,
    ) -> Result<(), NodeProblem> {
        self.node.check_nodes("fetch", false).await?;
        let mut slot = futures::future::OptionFuture::from(shared.map(Mutex::lock_owned)).await;
        let kept = slot.as_mut().and_then(|slot| slot.take());
        let (mut fetcher, progress) = kept.unwrap_or_else(|| self.create_source(view, slot.is_none()));
        let (sender, mut arriving) = mpsc::channel::<Vec<u8>>(1);
        let target = OrderedTarget::new(view.link.root, view.link.len, sender)
            .map_err(|error| NodeProblem::usage(error.to_string()))?;
        let target = Arc::new(target.with_range(range.clone()));
        let storing = async {
            let (mut at, mut block) = (range.start, Vec::new());
            while at < range.end
                && let Some(window) = arriving.recv().await
            {
                let mut rest = window.as_slice();
                while !rest.is_empty() {
                    let len = usize::try_from(range.end.saturating_sub(at).min(BLOCK)).unwrap_or_default();
                    let (next, later) = rest.split_at(len.saturating_sub(block.len()).min(rest.len()));
                    block.extend_from_slice(next);
                    rest = later;
                    if block.len() == len {
                        self.viewing
                            .cache
                            .lock()
                            .insert((view.link.root, at), std::mem::take(&mut block).into_boxed_slice().into());
                        at = at.saturating_add(BLOCK);
                    }
                }
                news.send_modify(|_| {});
            }
            Ok(())
        };
        let abandoning = async {
            cancel.cancelled().await;
            // Its reader may have all that it needs before the fetcher has returned. The padding still follows then.
            if target.missing().is_empty() {
                std::future::pending().await
            }
        };
        let mut ignore = |_| {};
        let fetched = tokio::select! {
            fetched = async { tokio::try_join!(fetcher.fetch(target.clone(), &self.node.stopping, &mut ignore), storing) } => fetched,
            () = abandoning => return Ok(()),
        };
        match (fetched, &mut slot) {
            (Err(error), _) => return Err(explain(&error, fetcher.into_sources().problem, &progress.borrow(), None)),
            (Ok(_), Some(slot)) => **slot = Some((fetcher, progress)),
            (Ok(_), None) => drop(tasks::spawn(fetcher.finish())),
        }
        Ok(())
    }
}
