//! Finds the previews of a folder, and reads from them single thumbnails, and when its photos were taken.
//!
//! If they do not come at once, the node turns to the files on this computer.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use futures::future::{Either, select};
use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{View, cache::THUMBNAIL, reader::Reader};
use crate::{
    formats::{
        codes::link::{Inside, Kind, Link, Target, Wanted},
        metadata::{
            Metadata,
            previews::{HEADER, MAX_THUMBNAILS, PreviewIndex, decode_times, find_previews, hash_path},
        },
    },
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
    storage::{
        content::Root,
        thumbnails::{Size, is_photo},
        traces::may_tell_time,
    },
};

/// Folders whose previews the node remembers.
const MAX_KNOWN: usize = 16;
/// Time for which it remembers a failure. A page asks for many thumbnails at once, and they must not fail one after the other.
const FAILED_FOR: Duration = Duration::from_secs(3);
/// Time that the previews get before the node decodes a file itself.
const HEAD_START: Duration = Duration::from_secs(1);

/// The previews of a folder, or a failure with its time.
type Found = Arc<OnceCell<Result<Arc<(View, PreviewIndex)>, (NodeProblem, Instant)>>>;

#[derive(Debug, Default)]
pub(super) struct KnownPreviews(Mutex<VecDeque<(Root, Found)>>);

impl KnownPreviews {
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    fn find(&self, folder: Root, clock: &Clock) -> Found {
        let mut known = self.0.lock();
        known.retain(|(_, found)| !matches!(found.get(), Some(Err((_, at))) if clock.elapsed(*at) > FAILED_FOR));
        if let Some((_, found)) = known.iter().find(|(root, _)| *root == folder) {
            return found.clone();
        }
        let found = Found::default();
        known.push_front((folder, found.clone()));
        known.truncate(MAX_KNOWN);
        found
    }

    fn record_failure(&self, folder: Root, problem: &NodeProblem, now: Instant) {
        let failed = || Arc::new(OnceCell::from(Err((problem.clone(), now))));
        self.0.lock().iter_mut().filter(|(root, _)| *root == folder).for_each(|(_, found)| *found = failed());
    }
}

fn explain_none() -> NodeProblem {
    NodeProblem::new(Code::NotFound, "it has no thumbnail")
}

impl Downloads {
    /// Returns the thumbnail of a photo in a folder, or the cover of a folder. A stranger may have made it, so it may be no JPEG.
    pub(crate) async fn read_thumbnail(&self, target: &str) -> Result<Bytes, NodeProblem> {
        let inside = match self.node.parse_wanted(target)? {
            Wanted::Inside(inside) => inside,
            Wanted::Whole(Target::Link(folder @ Link { kind: Kind::Collection, .. })) => {
                return self.read_cover(folder).await;
            }
            Wanted::Whole(_) => return Err(explain_none()),
        };
        let published =
            self.read_previews(&inside.folder, |index| inside.readings().find_map(|path| index.find(&path)));
        self.race(published, self.make_thumbnail(inside.clone())).await
    }

    async fn read_cover(&self, folder: Link) -> Result<Bytes, NodeProblem> {
        let (key, forgotten) = ((folder.root, THUMBNAIL), self.viewing.forgotten.lock().clone());
        if let Some(cover) = self.viewing.cache.lock().read(key) {
            return Ok(cover);
        }
        let own = async {
            let files = self.read_known_list(folder.root).await.ok()??.into_files();
            let path = files.into_iter().find(|file| is_photo(&file.path, file.len))?.path;
            self.make_thumbnail(Inside { folder: folder.clone(), path }).await
        };
        let cover = self.race(self.read_previews(&folder, PreviewIndex::find_cover), own).await?;
        if !forgotten.is_cancelled() {
            self.viewing.cache.lock().insert(key, cover.clone());
        }
        Ok(cover)
    }

    /// Lists the paths of a folder's photos and films that tell when they were taken, with these times.
    pub(crate) async fn list_times_taken(&self, target: &str) -> Result<Vec<(String, i64)>, NodeProblem> {
        let Target::Link(folder) = self.node.parse_target(target)? else { return Err(explain_none()) };
        let mut files = self.read_known_list(folder.root).await?.ok_or_else(explain_none)?.into_files();
        files.retain(|file| may_tell_time(&file.path));
        files.truncate(MAX_THUMBNAILS);
        let published = async {
            let mut times = BTreeMap::new();
            for place in self.find_index(&folder).await?.1.list_time_lists() {
                times.extend(decode_times(&self.read_previews(&folder, |_| Some(place)).await?));
            }
            Ok(files.iter().filter_map(|file| Some((file.path.clone(), *times.get(&hash_path(&file.path))?))).collect())
        };
        self.race(published, self.read_downloaded_times(files.clone())).await
    }

    /// Returns what the publisher has prepared, or else what the node makes itself. That begins later, because it takes more work.
    async fn race<T>(
        &self,
        published: impl Future<Output = Result<T, NodeProblem>>,
        own: impl Future<Output = Option<T>>,
    ) -> Result<T, NodeProblem> {
        let mut published = Box::pin(published);
        let own = Box::pin(own);
        match self.node.clock().timeout(HEAD_START, &mut published).await {
            Ok(Ok(found)) => Ok(found),
            Ok(Err(failure)) => own.await.ok_or(failure),
            Err(_) => match select(published, own).await {
                Either::Left((Ok(found), _)) | Either::Right((Some(found), _)) => Ok(found),
                Either::Left((Err(failure), own)) => own.await.ok_or(failure),
                Either::Right((None, published)) => published.await,
            },
        }
    }

    /// Decodes a photo that is on this computer.
    async fn make_thumbnail(&self, inside: Inside) -> Option<Bytes> {
        if self.find_downloaded_part(&inside).await.is_none() {
            self.read_known_list(inside.folder.root).await.ok()??;
        }
        let view = self.find_view(&inside.to_string()).await.ok().filter(|view| view.local.is_some())?;
        self.decode_view(view, Size::Thumbnail).await.ok()
    }

    async fn read_previews(
        &self,
        folder: &Link,
        find: impl FnOnce(&PreviewIndex) -> Option<Range<u64>>,
    ) -> Result<Bytes, NodeProblem> {
        let previews = self.find_index(folder).await?;
        let place = find(&previews.1).ok_or_else(explain_none)?;
        let bytes = Reader::read_shared(self.clone(), previews.0.clone(), place).await;
        bytes
            .map(Bytes::from)
            .inspect_err(|problem| self.viewing.previews.record_failure(folder.root, problem, self.node.clock().now()))
    }

    async fn find_index(&self, folder: &Link) -> Result<Arc<(View, PreviewIndex)>, NodeProblem> {
        let clock = self.node.clock();
        let read = async || self.read_index(folder).await.map(Arc::new).map_err(|problem| (problem, clock.now()));
        self.viewing.previews.find(folder.root, clock).get_or_init(read).await.clone().map_err(|(problem, _)| problem)
    }

    async fn read_index(&self, folder: &Link) -> Result<(View, PreviewIndex), NodeProblem> {
        let metadata = self.find_previews(&folder.root).await.ok_or_else(explain_none)?;
        let view = View { link: metadata.link(&folder.network), inside: None, local: None };
        let view = View { local: self.find_local(&view).await, ..view };
        let read = |range| Reader::read_shared(self.clone(), view.clone(), range);
        let place = PreviewIndex::locate(&read(HEADER).await?).ok_or_else(explain_none)?;
        let index = PreviewIndex::decode(&read(place).await?).ok_or_else(explain_none)?;
        Ok((view, index))
    }

    /// Anybody can announce previews, and the folder itself too. So only those count that each of its publishers has signed.
    async fn find_previews(&self, folder: &Root) -> Option<Metadata> {
        let publishers = self.node.list_publishers(*folder).await;
        let mut rows = self.node.list_signed_rows(find_previews(folder), false).await;
        rows.retain(|(it, _)| it.kind == Kind::File && it.find_previewed() == Some(*folder));
        let mut agreed: Option<BTreeMap<_, &Metadata>> = None;
        for publisher in &publishers {
            let signed = rows.iter().filter(|(_, signatures)| signatures.publisher.is_same(publisher));
            let mut previews: BTreeMap<_, _> = signed.map(|(it, _)| ((it.root, it.len), it)).collect();
            previews.retain(|content, _| agreed.as_ref().is_none_or(|agreed| agreed.contains_key(content)));
            if previews.is_empty() {
                return None;
            }
            agreed = Some(previews);
        }
        agreed?.into_values().next().cloned()
    }
}
