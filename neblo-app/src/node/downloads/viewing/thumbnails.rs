//! Finds the previews of a folder, and reads single thumbnails from them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use neblo_behaviour::{Clock, swarm::LookupEvent};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{View, reader::Reader};
use crate::{
    codes::link::{Inside, Kind, Wanted},
    content::Root,
    metadata::{
        Metadata,
        lease::Lease,
        previews::{HEADER, PreviewIndex, find_previews},
    },
    node::{context::versions::WINDOW, downloads::Downloads},
    problem::{Code, NodeProblem},
};

/// Folders whose previews the node remembers.
const MAX_KNOWN: usize = 16;
/// Time for which it remembers a failure. A page asks for many thumbnails at once, and they must not fail one after the other.
const FAILED_FOR: Duration = Duration::from_secs(3);
/// Hits that each leader sends.
const LIMIT: u16 = 20;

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
    /// Returns the thumbnail of a photo in a folder. A stranger has made it, so it may be no JPEG.
    pub(crate) async fn read_thumbnail(&self, target: &str) -> Result<Vec<u8>, NodeProblem> {
        let clock = self.node.clock();
        let Wanted::Inside(inside) = self.node.parse_wanted(target)? else { return Err(explain_none()) };
        let (folder, found) = (inside.folder.root, self.viewing.previews.find(inside.folder.root, clock));
        let read_index =
            async || self.read_index(&inside).await.map(Arc::new).map_err(|problem| (problem, clock.now()));
        let previews = found.get_or_init(read_index).await.clone().map_err(|(problem, _)| problem)?;
        let place = inside.readings().into_iter().find_map(|path| previews.1.find(&path)).ok_or_else(explain_none)?;
        let thumbnail = Reader::read_shared(self.clone(), previews.0.clone(), place).await;
        thumbnail.inspect_err(|problem| self.viewing.previews.record_failure(folder, problem, clock.now()))
    }

    async fn read_index(&self, Inside { folder, .. }: &Inside) -> Result<(View, PreviewIndex), NodeProblem> {
        let metadata = self.find_previews(&folder.root).await.ok_or_else(explain_none)?;
        let view = View { link: metadata.link(&folder.network), inside: None };
        let read = |range| Reader::read_shared(self.clone(), view.clone(), range);
        let place = PreviewIndex::locate(&read(HEADER).await?).ok_or_else(explain_none)?;
        let index = PreviewIndex::decode(&read(place).await?).ok_or_else(explain_none)?;
        Ok((view, index))
    }

    /// Anybody can announce previews for a folder. If the folder has a lease, only those with the same key count.
    async fn find_previews(&self, folder: &Root) -> Option<Metadata> {
        let keys: BTreeSet<_> = self
            .node
            .catalogue
            .leases
            .read()
            .iter()
            .filter(|row| row.root == *folder)
            .map(|row| row.lease.id.key)
            .collect();
        let mut lookup = self.node.search_tag(find_previews(folder), LIMIT, WINDOW, false);
        while let Some(LookupEvent::Hits { hits, .. }) = lookup.next().await {
            let found = hits.iter().filter(|hit| !self.node.is_revoked_copy(hit)).find_map(|hit| {
                let metadata = Metadata::decode(&hit.payload)
                    .ok()
                    .filter(|it| it.kind == Kind::File && it.find_previewed() == Some(*folder))?;
                let is_signed = Lease::read(&hit.payload, &metadata).is_some_and(|lease| keys.contains(&lease.id.key));
                (keys.is_empty() || is_signed).then_some(metadata)
            });
            if found.is_some() {
                return found;
            }
        }
        None
    }
}
