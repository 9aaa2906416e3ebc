//! The work on one copy: takes it on, checks the files that are there, and fetches the others.

use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::internal::AnonymousStream;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    Keeper, SMALL_SPACE,
    copies::{Beginning, Copies, CopyError},
    growth::{Growth, STEP},
    is_tiny,
    sources::CopySources,
};
use crate::{
    formats::metadata::{Metadata, kept_copy::KeptCopy, lease::LeaseId},
    problem::NodeProblem,
    storage::{
        content::{MAX_MANIFEST, MAX_SMALL, PartError, Root, Sample, Sink},
        index::LeasedRow,
        kept_files::{KeptFiles, KeptFolder, estimate_space},
    },
    streams::transfer::{FetchError, FetchOptions, Fetcher, Progress, fetch_with_attributes},
};

/// Time without data after which a keeper turns to other publications.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
/// Interval at which it looks at the free space while files arrive.
const CHECK_SPACE_EVERY: Duration = Duration::from_secs(1);
/// Windows under way. They are a quarter as long as those of a download, or shorter.
const WINDOWS: usize = 64;
/// Most files, and most bytes of small ones, that are open together.
const GROUP_FILES: usize = 64;
const GROUP_BYTES: u64 = 4 * MAX_SMALL;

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

#[derive(Debug)]
pub(super) enum Task {
    /// Takes on the version of this row, and fetches it.
    Take(Box<LeasedRow>),
    /// Takes on this copy unless the keeper has it, and fetches what it lacks.
    Deposit(Box<KeptCopy>),
    /// Fetches what a copy lacks.
    Complete,
    Check,
}

struct CopyJob {
    keeper: Keeper,
    id: LeaseId,
    folder: KeptFolder,
    files: KeptFiles,
    fetcher: Fetcher<CopySources>,
    growth: Arc<Growth>,
    cancel: CancellationToken,
}

impl Keeper {
    /// Does a task. A publisher that hands the copy over brings the `stream` for it.
    pub(super) async fn run_job(
        self,
        id: LeaseId,
        task: Task,
        stream: Option<AnonymousStream>,
        cancel: CancellationToken,
    ) -> Result<(), CopyError> {
        let _working = self.shared.working.read().await;
        let folder = self.copies().attached().ok_or(CopyError::Unavailable)?;
        let options = FetchOptions {
            no_progress: GIVE_UP_AFTER,
            download: self.download.clone(),
            windows: WINDOWS,
            first: STEP,
            ..FetchOptions::default()
        };
        let growth = Arc::new(Growth::new(self.node.clock().clone()));
        let (urgency, is_urgent) = watch::channel(false);
        let fetcher = Fetcher::new(CopySources::new(self.clone(), id, growth.clone(), is_urgent, stream), options);
        // The padding hides the exact length from the publisher's relays.
        let fetcher = fetcher.with_padding(false).with_disk(self.node.disks.find(&folder.0));
        let job = CopyJob {
            files: folder.find(&id.key),
            keeper: self.clone(),
            id,
            folder,
            fetcher,
            growth: growth.clone(),
            cancel,
        };
        let _one_at_a_time = self.shared.key_locks.lock(job.files.path()).await;
        let is_check = matches!(task, Task::Check);
        self.register_growth(id, &task, &growth, urgency);
        let done = if is_check { job.check().await } else { job.complete(task).await };
        self.state().growing.remove(&id);
        self.state().urgency.remove(id);
        growth.end();
        if !is_check && done.is_err() {
            // It may have written a file that was withdrawn meanwhile. After a whole copy, the next round looks for that.
            self.change(move |copies| copies.tidy_key(id.key)).await?;
        }
        done
    }

    /// Lets friends fetch the copy while it grows. A recent one that is listed may become urgent.
    fn register_growth(&self, id: LeaseId, task: &Task, growth: &Arc<Growth>, urgency: watch::Sender<bool>) {
        let (since_day, sequence, space) = match task {
            Task::Deposit(_) | Task::Check => return,
            Task::Take(row) => (Metadata::decode_since(&row.hit.payload), None, estimate_space(row.bytes, 0)),
            Task::Complete => {
                let copy = self.copies().find(id);
                copy.map_or((None, None, 0), |copy| (copy.since_day, Some(copy.sequence), copy.space))
            }
        };
        let is_recent = since_day.is_none_or(|day| self.node.today().abs_diff(day) <= 1);
        let is_new_version = self.copies().ledger().list_relatives(id.key, false).any(|relative| relative.id() != id);
        let is_listed = self.node.catalogue.leases.read().rows(id).any(|row| row.is_listed);
        let mut state = self.state();
        state.growing.insert(id, growth.clone());
        self.shared.new_copies.send_replace(());
        let may_be_urgent = self.is_fast() && is_listed && (is_recent || is_new_version);
        if may_be_urgent && space <= SMALL_SPACE {
            state.urgency.add_small(id, &urgency);
        } else if may_be_urgent {
            state.urgency.add(id, sequence, urgency);
        }
    }
}

impl CopyJob {
    /// Reads from the disk, beside other work.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Copies, LeaseId) -> Result<T, CopyError> + Send + 'static,
    ) -> Result<T, CopyError> {
        let (copies, id) = (self.keeper.copies().clone(), self.id);
        self.keeper.node.run_at(self.files.path(), move || Ok(work(&copies, id))).await?
    }

    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Copies, LeaseId, u32) -> Result<T, CopyError> + Send + 'static,
    ) -> Result<T, CopyError> {
        let (id, today) = (self.id, self.keeper.node.today());
        let changed = self.keeper.change_for_job(self.folder.0.clone(), move |copies| work(copies, id, today)).await;
        self.keeper.shared.wake.notify_one();
        changed?
    }

    fn find_copy(&self) -> Result<Arc<KeptCopy>, CopyError> {
        self.keeper.copies().find(self.id).filter(|copy| copy.is_shared()).ok_or(CopyError::Unavailable)
    }

    /// Reads all files of the copy, if that is due.
    async fn check(&self) -> Result<(), CopyError> {
        let (copy, cancel) = (self.find_copy()?, self.cancel.clone());
        if !self.keeper.copies().ledger().is_check_due(&copy, self.keeper.node.today()) {
            return Ok(());
        }
        let findings = self.read(move |copies, id| copies.check(id, &|| cancel.is_cancelled())).await?;
        self.change(move |copies, _, today| copies.record_check(findings, today)).await
    }

    async fn complete(mut self, task: Task) -> Result<(), CopyError> {
        let new = match task {
            Task::Take(row) => {
                let metadata = Metadata::decode(&row.hit.payload).map_err(|_| CopyError::Invalid)?;
                Some(KeptCopy::new(
                    metadata,
                    Metadata::decode_since(&row.hit.payload),
                    row.lease,
                    self.keeper.node.now(),
                ))
            }
            Task::Deposit(copy) => self.keeper.copies().find(self.id).is_none().then_some(*copy),
            Task::Complete | Task::Check => None,
        };
        let mut has_all = false;
        if let Some(copy) = new {
            let beginning = self.fetch_beginning(&copy).await?;
            has_all = is_tiny(&copy);
            self.change(move |copies, _, today| copies.admit(copy, &beginning, today)).await?;
        }
        self.check().await?;
        if self.find_copy()?.is_whole() {
            return Ok(());
        }
        if !has_all {
            let missing = self.list_missing().await?;
            self.fetch_files(missing).await?;
        }
        self.finish().await?;
        crate::tasks::spawn(self.fetcher.finish());
        Ok(())
    }

    /// Lists the files that the copy lacks. If it has lost its beginning, it fetches that first.
    async fn list_missing(&mut self) -> Result<Vec<(Root, u64)>, CopyError> {
        if let Some(missing) = self.read(Copies::list_missing).await? {
            return Ok(missing);
        }
        let beginning = self.fetch_beginning(&*self.find_copy()?).await?;
        self.change(move |copies, id, _| copies.mend_beginning(id, &beginning)).await?;
        self.check().await?;
        self.read(Copies::list_missing).await?.ok_or(CopyError::Unavailable)
    }

    /// Reports the copy as kept. It syncs between the changes, so other jobs do not wait for that.
    async fn finish(&self) -> Result<(), CopyError> {
        let findings = self.read(Copies::prepare_finish).await?;
        let (is_staged, findings) =
            self.change(move |copies, _, _| Ok((copies.stage_finish(&findings)?, findings))).await?;
        if is_staged {
            let files = self.files.clone();
            self.read(move |_, id| Ok(files.sync_record(id)?)).await?;
        }
        self.change(move |copies, _, _| copies.finish(findings)).await?;
        self.read(Copies::sync_finish).await
    }

    /// Gets the list of a folder, a tiny file, or a piece of another. So a publication takes room only after its source has answered.
    async fn fetch_beginning(&mut self, copy: &KeptCopy) -> Result<Beginning, CopyError> {
        // Its files may have outlasted their record.
        if self.keeper.copies().ledger().has_files(self.id.key) {
            let (files, copy) = (self.files.clone(), copy.clone());
            if let Some(beginning) = self.read(move |_, _| Ok(read_beginning(&files, &copy))).await? {
                return Ok(beginning);
            }
        }
        let (root, len) = (copy.root(), copy.metadata.len);
        if copy.is_folder() || is_tiny(copy) {
            let (content, attributes) =
                fetch_with_attributes(&mut self.fetcher, root, len, MAX_MANIFEST, &self.cancel).await?;
            return Ok(Beginning { content: Some(content), attributes });
        }
        Ok(Beginning { content: None, attributes: self.fetch_sample(root, len).await?.attributes() })
    }

    async fn fetch_sample(&mut self, root: Root, len: u64) -> Result<Arc<Sample>, CopyError> {
        let sample = Arc::new(Sample::random(root, len, &mut self.keeper.node.rng()));
        self.fetcher.fetch(sample.clone(), &self.cancel, &mut |_| {}).await?;
        Ok(sample)
    }

    async fn fetch_files(&mut self, mut missing: Vec<(Root, u64)>) -> Result<(), CopyError> {
        if missing.is_empty() {
            return Ok(());
        }
        // A film with one wrong byte may be the last copy. It goes only when a source has the right one.
        let corrupt = self.find_copy()?.corrupt.clone();
        for (root, len) in missing.clone().into_iter().filter(|(root, _)| corrupt.contains(root)) {
            if self.fetch_sample(root, len).await.is_err() {
                break;
            }
            self.change(move |copies, id, _| copies.discard_corrupt(id, &root)).await?;
        }
        let corrupt = self.find_copy()?.corrupt.clone();
        missing.retain(|(root, _)| !corrupt.contains(root));
        let (counted, files) = (missing.clone(), self.files.clone());
        let count = move |(root, len): &(Root, u64)| len.saturating_sub(files.count_fetched(root, *len));
        let bytes = self.read(move |_, _| Ok(counted.iter().map(count).fold(0, u64::saturating_add))).await?;
        let space = estimate_space(bytes, missing.len());
        self.change(move |copies, id, today| copies.make_space(id.key, space, today)).await?;
        self.growth.plan(&missing);
        let (fetched, has_progress) = self.fetch_groups(&missing).await;
        if has_progress && fetched.is_err() {
            let (id, today) = (self.id, self.keeper.node.today());
            self.keeper.change(move |copies| copies.update(id, |copy| copy.active_day = today)).await?;
            // With their hash trees, the finished files can be served.
            let _is_tried_again = self.cancel.run_until_cancelled(self.read(Copies::prepare_finish)).await;
        }
        fetched
    }

    /// Also returns whether any data has arrived.
    async fn fetch_groups(&mut self, missing: &[(Root, u64)]) -> (Result<(), CopyError>, bool) {
        let Self { keeper, folder, files, fetcher, growth, cancel, .. } = self;
        let (sender, groups) = mpsc::channel(1);
        let opening = async {
            for group in list_groups(missing) {
                let (group, files, at) = (group.to_vec(), files.clone(), files.path());
                let growth = growth.clone();
                let open =
                    move || Ok(group.into_iter().map(|(root, len)| growth.open_sink(&files, root, len)).collect());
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
            while stop.run_until_cancelled(keeper.node.clock().sleep(CHECK_SPACE_EVERY)).await.is_some() {
                let asked = folder.clone();
                let asking = keeper.node.run_at(&folder.0, move || Ok(asked.count_lacking(0) == 0));
                if !asking.await.inspect_err(|_| stop.cancel())? {
                    stop.cancel();
                    return Err(CopyError::DiskFull);
                }
            }
            Ok(())
        };
        let (opened, fetched, guarded) = tokio::join!(opening, fetching, guarding);
        let has_all = |skipped: Vec<_>| if skipped.is_empty() { Ok(()) } else { Err(CopyError::Unavailable) };
        (guarded.and(opened).and_then(|()| has_all(fetched?)), has_progress)
    }
}

/// Reads the beginning of a copy, if the disk has it.
fn read_beginning(files: &KeptFiles, copy: &KeptCopy) -> Option<Beginning> {
    let root = copy.root();
    let content = if copy.is_folder() || is_tiny(copy) { Some(files.read_content(&root)?) } else { None };
    let lacks_attributes = is_tiny(copy) && !files.has_attributes(&root);
    if lacks_attributes || !files.has_length(&root, copy.metadata.len) {
        return None;
    }
    Some(Beginning { content, attributes: files.read_attributes(&root) })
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
