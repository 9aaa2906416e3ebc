//! Makes one copy whole: takes it on, checks the files that are there, and fetches the others.

use std::sync::Arc;
use std::time::Duration;

use neblo_platform::durable::sync_all_below;
use tokio::{sync::mpsc, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{Keeper, copies::write_payload, sources::CopySources};
use crate::{
    codes::link::Kind,
    content::{MAX_MANIFEST, MAX_SMALL, Manifest, PartError, Root, Sample, Sink},
    index::LeasedRow,
    kept_files::{KeptFiles, KeptFolder, estimate_space},
    metadata::{Metadata, lease::LeaseId},
    node::run_blocking,
    problem::NodeProblem,
    store::{CopyState, KeptCopy},
    transfer::{FetchError, FetchOptions, Fetcher, Progress, fetch_with_attributes},
};

/// Time without data after which a keeper turns to other publications.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
/// Interval at which it looks at the free space while files arrive.
const CHECK_SPACE_EVERY: Duration = Duration::from_secs(1);
/// Most files, and most bytes of small ones, that are open together.
const GROUP_FILES: usize = 64;
const GROUP_BYTES: u64 = 4 * MAX_SMALL;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CopyError {
    /// No source has answered, or none has all files.
    Unavailable,
    /// The row says other things than the content.
    Invalid,
    /// It would take this space, for which the keeper's size has no room.
    NoRoom(u64),
    DiskFull,
    Local(String),
}

impl From<NodeProblem> for CopyError {
    fn from(problem: NodeProblem) -> Self {
        Self::Local(problem.message)
    }
}

impl From<FetchError> for CopyError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Part(PartError::DiskFull { .. }) => Self::DiskFull,
            FetchError::Part(PartError::TooLarge { .. } | PartError::WrongLength { .. }) => Self::Invalid,
            FetchError::Part(error) => Self::Local(error.to_string()),
            _ => Self::Unavailable,
        }
    }
}

fn explain(error: impl std::fmt::Display) -> NodeProblem {
    NodeProblem::failed(error.to_string())
}

/// The work on one copy.
pub(super) struct CopyJob {
    keeper: Keeper,
    id: LeaseId,
    folder: KeptFolder,
    files: KeptFiles,
    fetcher: Fetcher<CopySources>,
    cancel: CancellationToken,
}

impl CopyJob {
    pub(super) fn new(keeper: Keeper, id: LeaseId, folder: KeptFolder, cancel: CancellationToken) -> Self {
        let options =
            FetchOptions { no_progress: GIVE_UP_AFTER, download: keeper.download.clone(), ..FetchOptions::default() };
        let fetcher = Fetcher::new(CopySources::new(keeper.clone(), id), options);
        // The padding hides the exact length from the publisher's relays.
        let fetcher = fetcher.with_padding(false).with_disk(keeper.node.disks.find(&folder.0));
        Self { files: folder.find(&id.key), keeper, id, folder, fetcher, cancel }
    }

    async fn use_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&KeptFiles) -> Result<T, NodeProblem> + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let files = self.files.clone();
        self.keeper.node.run_at(self.files.path(), move || work(&files)).await
    }

    /// `row` is that of a publication which the keeper has not taken on yet.
    pub(super) async fn run(mut self, row: Option<LeasedRow>) -> Result<(), CopyError> {
        let id = self.id;
        let payload = match &row {
            Some(row) => row.hit.payload.to_vec(),
            None => self
                .keeper
                .node
                .store()
                .run(move |store| store.kept_payload(id))
                .await
                .map_err(explain)?
                .unwrap_or_default(),
        };
        let metadata = Metadata::decode(&payload).map_err(|_| CopyError::Invalid)?;
        let mut needed = self.list_needed(&metadata, row.as_ref()).await?;
        let was_whole = self.keeper.state().copies.get(&id).is_some_and(|copy| copy.state == CopyState::Whole);
        let all = needed.clone();
        let checking = self.use_files(move |files| {
            needed.retain(|(root, len)| !files.has(root, *len, was_whole));
            Ok(needed)
        });
        let missing = checking.await?;
        if !missing.is_empty() {
            if was_whole {
                self.keeper.mark_damaged(id).await;
            }
            self.fetch_files(missing).await?;
        }
        let list = (metadata.root, metadata.len);
        let finishing = self.use_files(move |files| {
            all.iter().chain([&list]).try_for_each(|(root, len)| files.build_tree(root, *len)).map_err(explain)?;
            sync_all_below(files.path()).map_err(explain)
        });
        finishing.await?;
        let today = self.keeper.node.today();
        let finish = |copy: &mut KeptCopy| {
            if copy.state != CopyState::Replaced {
                (copy.state, copy.checked_day) = (CopyState::Whole, today);
            }
        };
        self.keeper.update(id, None, finish).await;
        crate::tasks::spawn(self.fetcher.finish());
        Ok(())
    }

    /// Returns root and length of each file. A new publication is admitted only after its source has answered.
    async fn list_needed(
        &mut self,
        metadata: &Metadata,
        row: Option<&LeasedRow>,
    ) -> Result<Vec<(Root, u64)>, CopyError> {
        let (root, len, is_folder) = (metadata.root, metadata.len, metadata.kind == Kind::Collection);
        if row.is_none() {
            let saved = self.use_files(move |files| {
                files.create().map_err(explain)?;
                Ok(if is_folder {
                    files.read_manifest(&root).map(|it| list_distinct(&it))
                } else {
                    Some(vec![(root, len)])
                })
            });
            match saved.await? {
                Some(needed) => return Ok(needed),
                None => self.keeper.mark_damaged(self.id).await,
            }
        }
        let (list, attributes, needed) = if is_folder {
            let (list, attributes) =
                fetch_with_attributes(&mut self.fetcher, root, len, MAX_MANIFEST, &self.cancel).await?;
            let size = metadata.size;
            let reading = run_blocking(move || {
                let needed = Manifest::decode(&list).ok().filter(|it| it.size() == size).map(|it| list_distinct(&it));
                Ok((list, needed))
            });
            let (list, needed) = reading.await?;
            (Some(list), attributes, needed.ok_or(CopyError::Invalid)?)
        } else {
            if metadata.size != len {
                return Err(CopyError::Invalid);
            }
            let sample = Arc::new(Sample::draw(root, len));
            self.fetcher.fetch(sample.clone(), &self.cancel, &mut |_| {}).await?;
            (None, sample.attributes(), vec![(root, len)])
        };
        // The attributes take less than the list.
        let bytes = needed
            .iter()
            .map(|(_, len)| *len)
            .fold(if is_folder { len.saturating_mul(2) } else { 0 }, u64::saturating_add);
        let space = estimate_space(bytes, needed.len());
        let prepare = self.use_files(move |files| {
            files
                .create()
                .and_then(|()| list.map_or(Ok(()), |list| files.save_manifest(&root, &list)))
                .map_err(explain)?;
            if len == 0 {
                std::fs::write(files.path().join(hex::encode(root)), []).map_err(explain)?;
            }
            files.save_attributes(&root, &attributes).map_err(explain)
        });
        let Some(row) = row else { return Ok(prepare.await.map(|()| needed)?) };
        let (node, last_day, state) = (&self.keeper.node, row.lease.last_day, CopyState::Fetching);
        let copy = KeptCopy {
            id: self.id,
            root,
            is_folder,
            last_day,
            space,
            state,
            admitted: node.now(),
            checked_day: node.today(),
        };
        let payload = write_payload(metadata, &row.hit.payload, &row.lease).ok_or(CopyError::Invalid)?;
        self.check_space(len.min(MAX_MANIFEST as u64)).await?;
        if self.keeper.admit(copy, payload, prepare).await? { Ok(needed) } else { Err(CopyError::NoRoom(space)) }
    }

    async fn check_space(&self, bytes: u64) -> Result<(), CopyError> {
        check_space(&self.keeper, &self.folder, bytes).await
    }

    async fn fetch_files(&mut self, missing: Vec<(Root, u64)>) -> Result<(), CopyError> {
        let counted = missing.clone();
        let counting = self.use_files(move |files| {
            Ok(counted
                .iter()
                .map(|(root, len)| len.saturating_sub(files.count_fetched(root, *len)))
                .fold(0, u64::saturating_add))
        });
        self.check_space(estimate_space(counting.await?, missing.len())).await?;
        let Self { keeper, folder, files, fetcher, cancel, id } = self;
        let (sender, groups) = mpsc::channel(1);
        let opening = async {
            for group in list_groups(&missing) {
                let (group, files, at) = (group.to_vec(), files.clone(), files.path());
                let open = move || Ok(group.into_iter().map(|(root, len)| files.open_sink(root, len)).collect());
                let sinks: Result<Vec<Option<Arc<dyn Sink>>>, PartError> = keeper.node.run_at(at, open).await?;
                if sender.send(sinks.map_err(FetchError::from)?).await.is_err() {
                    break;
                }
            }
            drop(sender);
            Ok::<_, CopyError>(())
        };
        let (stop, mut has_progress) = (cancel.child_token(), false);
        let mut record = |progress: Progress| has_progress |= progress.present > 0;
        let fetching = async {
            let fetched =
                fetcher.fetch_served(groups, Progress { present: 0, len: 0, streams: 0 }, &stop, &mut record).await;
            stop.cancel();
            fetched
        };
        // Other programs and other copies may fill the disk meanwhile.
        let guarding = async {
            while stop.run_until_cancelled(sleep(CHECK_SPACE_EVERY)).await.is_some() {
                check_space(keeper, folder, 0).await.inspect_err(|_| stop.cancel())?;
            }
            Ok::<_, CopyError>(())
        };
        let (opened, fetched, guarded) = tokio::join!(opening, fetching, guarding);
        if has_progress {
            let today = keeper.node.today();
            keeper.update(*id, None, |copy| copy.checked_day = today).await;
        }
        guarded.and(opened)?;
        if fetched?.is_empty() { Ok(()) } else { Err(CopyError::Unavailable) }
    }
}

async fn check_space(keeper: &Keeper, folder: &KeptFolder, bytes: u64) -> Result<(), CopyError> {
    let asked = folder.clone();
    let has_space = keeper.node.run_at(&folder.0, move || Ok(asked.has_space_for(bytes))).await?;
    if has_space { Ok(()) } else { Err(CopyError::DiskFull) }
}

/// Lists each content of a folder once, without empty files.
fn list_distinct(manifest: &Manifest) -> Vec<(Root, u64)> {
    let mut files: Vec<_> =
        manifest.files().iter().filter(|file| file.len > 0).map(|file| (file.root, file.len)).collect();
    files.sort_unstable();
    files.dedup_by_key(|(root, _)| *root);
    files
}

fn list_groups(files: &[(Root, u64)]) -> impl Iterator<Item = &[(Root, u64)]> {
    let (mut count, mut bytes) = (1_usize, 0_u64);
    files.chunk_by(move |(_, len), _| {
        (count, bytes) = (count.saturating_add(1), bytes.saturating_add(*len));
        let fits = count <= GROUP_FILES && bytes < GROUP_BYTES;
        if !fits {
            (count, bytes) = (1, 0);
        }
        fits
    })
}
