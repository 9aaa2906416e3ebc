//! Shows files without saving them: reads any range of a file through a cache of checked blocks (design D39).
//!
//! | a node | in |
//! |---|---|
//! | fetches the blocks that a reader needs | `reader` |
//! | keeps them for a while | `cache` |
//! | reads them from a file on this computer, if there is one | `local` |
//! | finds the thumbnails of a folder, and when its photos were taken | `thumbnails` |
//! | decodes a photo that browsers cannot show | `pictures` |
//! | lists a folder at once, also if its publisher is away | `folders` |

mod cache;
mod folders;
mod local;
mod pictures;
mod reader;
mod thumbnails;

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Bytes;
use futures::{Stream, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::{
    cache::{BlockCache, FILE_LIST},
    folders::Listings,
    local::{LocalFile, LocalFiles},
    reader::{Load, Reader, RecentSources},
    thumbnails::KnownPreviews,
};
use crate::{
    formats::codes::link::{Inside, Kind, Link, Target, Wanted},
    node::{
        downloads::{Downloads, latest::forget_unused_versions},
        run_blocking,
    },
    problem::{NextStep, NodeProblem},
    storage::content::{Manifest, Outboards, Root},
};

/// Time without data after which a view fails. A browser has few connections, and its user waits.
const GIVE_UP_AFTER: Duration = Duration::from_secs(15);
/// Most readers at once. The node refuses more.
const MAX_READERS: usize = 64;
/// Most whole photos that wait for the decoder. Further requests wait before they load theirs.
const MAX_PHOTOS: usize = 2;
/// The cache empties itself after one to two such periods without use.
const UNUSED_FOR: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Viewing {
    cache: Mutex<BlockCache>,
    /// The loads that run. Several readers may wait for one.
    loads: Mutex<Vec<Weak<Load>>>,
    readers: Arc<Semaphore>,
    sources: RecentSources,
    photos: Semaphore,
    local: LocalFiles,
    previews: KnownPreviews,
    listings: Listings,
    /// Ends the loads that run, so that none fills the cache after it was emptied.
    forgotten: Mutex<CancellationToken>,
}

impl Default for Viewing {
    fn default() -> Self {
        let (cache, loads, sources, local, previews, listings, forgotten) = Default::default();
        let (readers, photos) = (Arc::new(Semaphore::new(MAX_READERS)), Semaphore::new(MAX_PHOTOS));
        Self { cache, loads, readers, sources, photos, local, previews, listings, forgotten }
    }
}

/// A file that somebody shares.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) link: Link,
    inside: Option<Inside>,
    local: Option<LocalFile>,
}

impl Downloads {
    /// Finds the file behind a link, which a path may follow.
    pub(crate) async fn find_view(&self, target: &str) -> Result<View, NodeProblem> {
        let (link, inside) = match self.node.parse_wanted(target)? {
            Wanted::Whole(Target::Link(link)) => (link, None),
            Wanted::Whole(Target::Root(root)) => (self.find_link(root, false).await?.0, None),
            Wanted::Inside(inside) => {
                let (link, inside) = match self.find_downloaded_part(&inside).await {
                    Some(found) => found,
                    None => self.find_inside(inside, false, GIVE_UP_AFTER).await?,
                };
                (link, Some(inside))
            }
        };
        if link.kind == Kind::Collection {
            return Err(NodeProblem::usage(format!("{} is a folder", link.name))
                .next(NextStep::ListFolder { link: link.short().to_string() }));
        }
        let view = View { link, inside, local: None };
        Ok(View { local: self.find_local(&view).await, ..view })
    }

    /// Reads a range of a file, or all of it. The node fetches only a little ahead of the caller.
    pub(crate) fn read_view(
        &self,
        view: View,
        range: Option<Range<u64>>,
    ) -> Result<impl Stream<Item = Result<Bytes, NodeProblem>> + use<>, NodeProblem> {
        let reader = Reader::open(self.clone(), view, range)?;
        Ok(stream::try_unfold(reader, async |mut reader| Ok(reader.read().await?.map(|piece| (piece, reader)))))
    }

    /// Counts the bytes of what the user has looked at.
    pub(crate) fn measure_cache(&self) -> usize {
        self.viewing.cache.lock().size()
    }

    /// Removes each trace of what the user has looked at, but not downloaded.
    pub(crate) async fn forget_viewed(&self) -> Result<(), NodeProblem> {
        std::mem::take(&mut *self.viewing.forgotten.lock()).cancel();
        self.viewing.listings.clear();
        self.empty_cache();
        self.contents.remove_unused().await;
        Ok(self.node.store().run(forget_unused_versions).await?)
    }

    fn empty_cache(&self) {
        *self.viewing.cache.lock() = BlockCache::default();
        self.viewing.previews.clear();
        self.viewing.local.clear();
    }

    /// Reads the list of a folder's files, if the node shares or downloads the folder, or has listed it lately.
    pub(super) async fn read_known_list(&self, root: Root) -> Result<Option<Manifest>, NodeProblem> {
        let (cached, data_dir) = (self.viewing.cache.lock().read((root, FILE_LIST)), self.node.data.path().to_owned());
        let read = move || {
            cached.and_then(|list| Manifest::decode(&list).ok()).or_else(|| Outboards::read_manifest(&data_dir, &root))
        };
        run_blocking(move || Ok(read())).await
    }

    /// Keeps a checked list in memory. On the disk, it would tell which folders the user has opened.
    pub(super) fn cache_list(&self, root: Root, list: Vec<u8>) {
        self.viewing.cache.lock().insert((root, FILE_LIST), list.into());
    }

    /// Frees the cache whenever nobody uses it, until the node stops.
    pub(in crate::node) async fn keep_freeing_cache(self) {
        loop {
            let uses = self.viewing.cache.lock().count_uses();
            self.node.clock().sleep(UNUSED_FOR).await;
            if self.viewing.cache.lock().count_uses() == uses {
                self.empty_cache();
            }
        }
    }
}
