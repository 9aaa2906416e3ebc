//! Publishes files and folders. They stay where they are, and the node reads them there.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::Stream;
use rand::RngExt;
use tokio::sync::{RwLockReadGuard, mpsc};

use super::{
    albums,
    cleaned::CleanedCopy,
    describing::{add_tags, check_unlisted, choose_name, create_metadata, describe_unread, warn},
    executor::{Scope, Turn},
    findings::Findings,
    known::RELEASE,
    ledger::{Choices, Ending, Event, Lessor, Situation, Version},
    listing::{Look, add_cleaning},
    new_versions::describe_busy,
    permits::SharedStep,
    reading::{KnownFiles, Reader, Treatment},
    replacement::choose_ending,
    scan::Scan,
    source::Source,
    table::{Key, Timing},
    versions::{Versions, explain_published_openly, prepare_for_batch},
};
use crate::{
    formats::{codes::link::Kind, metadata::Metadata},
    model::{self, FileId, PublishEvent, PublishRequest},
    node::{failure, publications::Publications, run_blocking},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::{Extras, MAX_CONTENT_LEN, Root, is_small_source},
        deletion::{Sighting, SourceFiles},
        mount::DriveLocation,
        store::{Details, Entry, Publication, PublicationRow, PublicationState, StoreError},
        thumbnails::is_photo,
        traces::{Refused, list_examples},
    },
};

/// Default name for standard input.
const UNNAMED: &str = "stdin";
/// Reporting the progress of a shorter source would take longer than reading it.
const MAX_UNREPORTED: u64 = 64 << 10;

/// A request that has passed all checks.
#[derive(Debug)]
struct Job {
    path: PathBuf,
    /// The same without symbolic links. `None` for data that the node has received.
    real_path: Option<PathBuf>,
    options: PublishRequest,
    /// Still without root and lengths.
    metadata: Metadata,
    earlier: Versions,
    cleaned: Option<Cleaned>,
    /// Whether it is one of the user's sources, and soon read. Thousands of those may come at once.
    is_small: bool,
}

/// The cleaning of data that the node has received. It comes before they are read.
#[derive(Debug)]
struct Cleaned {
    findings: Findings,
    /// Whether it has seen all files. Those of an album may be older.
    is_complete: bool,
    /// The files that were held back from earlier drafts of its album.
    refused_before: Refused,
}

impl Job {
    fn choose_treatment(&self) -> Treatment {
        match (&self.cleaned, self.options.cleaner()) {
            (None, Some(cleaner)) => Treatment::Clean(cleaner),
            (Some(cleaned), _) if cleaned.is_complete => Treatment::Trust,
            _ => Treatment::Inspect,
        }
    }

    /// Publishes data that the node has received. It has no earlier versions.
    fn for_copy(path: PathBuf, options: PublishRequest, metadata: Metadata) -> Self {
        Self { path, real_path: None, options, metadata, earlier: Versions::default(), cleaned: None, is_small: false }
    }
}

/// A source that was read, before it is announced.
#[derive(Debug)]
struct Prepared {
    version: Version,
    source: Source,
    sighting: Option<Sighting>,
}

impl Publications {
    /// Publishes a file or folder. Every new version takes this way too.
    pub(crate) async fn publish(
        &self,
        mut options: PublishRequest,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem> {
        let _permit = self.permits.publishing.begin().await;
        let path = PathBuf::from(&options.path);
        let (publications, at) = (self.clone(), path.clone());
        let real_path = self.node.run_at(&path, move || Ok(at.canonicalize().unwrap_or(at))).await?;
        let _one_version_at_a_time = self.sources.paths.lock(&real_path).await;
        // Checked before the file is read, which may take long.
        let checking = self.node.run_in(&real_path, {
            let (path, real_path) = (path.clone(), real_path.clone());
            move || {
                let earlier = Versions::read(publications.node.store(), &path, &real_path)?;
                let kept = earlier.apply_choices(&mut options)?;
                earlier.find_last(&options).map_or(Ok(()), |last| last.check_drive(&options))?;
                let (metadata, file) = create_metadata(&options)?;
                publications.check_losses_are_proven(&earlier, &options)?;
                options.file = Some(file);
                let is_small = is_small_source(&path);
                let real_path = Some(real_path);
                Ok((Job { path, real_path, options, metadata, earlier, cleaned: None, is_small }, kept))
            }
        });
        let (job, kept) = checking.await?;
        self.prepare_to_publish(&job.options, &events).await?;
        warn(&events, kept).await;
        let publishing = self.contents.publishing.read().await;
        self.publish_source(job, events, publishing).await
    }

    /// Publishes bytes that are in no file, such as a command's output. The node keeps a copy.
    pub(crate) async fn publish_bytes<B, E>(
        &self,
        options: PublishRequest,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let mut options = PublishRequest { file: None, no_dates: options.no_dates || !options.dates, ..options };
        prepare_for_batch(&mut options)?;
        let name = options.name.clone().unwrap_or_else(|| UNNAMED.to_owned());
        let metadata = add_tags(Metadata::file(name, Root::default(), MAX_CONTENT_LEN), options.list_tags())?;
        self.prepare_to_publish(&options, &events).await?;
        let publishing = self.contents.publishing.read().await;
        let path = self.contents.copies.save(bytes).await?;
        let (publications, sender) = (self.clone(), events.clone());
        let cleaning =
            run_blocking(move || publications.clean_received(Job::for_copy(path, options, metadata), &sender));
        let job = match cleaning.await {
            Ok((job, _)) => job,
            Err(problem) => {
                drop(publishing);
                self.contents.remove_released().await;
                return Err(problem);
            }
        };
        self.publish_source(job, events, publishing).await
    }

    /// Publishes a draft.
    pub(super) async fn publish_copy(
        &self,
        path: PathBuf,
        options: PublishRequest,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem> {
        let (name, is_folder) = (options.name.clone().map_or_else(|| choose_name(&path), Ok)?, path.is_dir());
        let mut options =
            PublishRequest { again: false, follow: false, replace: options.replace || options.add, ..options };
        // Of two drafts for one folder, the second must see the files of the first.
        let _one_version_at_a_time = self.sources.paths.lock(Path::new(&name)).await;
        let earlier = Versions(if options.replace && is_folder { self.list_dropped_albums(&name) } else { Vec::new() });
        let mut notes = earlier.apply_choices(&mut options)?;
        let metadata = add_tags(describe_unread(name.clone(), is_folder), options.list_tags())?;
        self.prepare_to_publish(&options, &events).await?;
        let publishing = self.contents.publishing.read().await;
        let (publications, sender) = (self.clone(), events.clone());
        let last = earlier.iter().next_back().filter(|_| options.add).cloned();
        let options = PublishRequest { file: None, hidden: false, secrets: false, ..options };
        let job = Job { earlier, ..Job::for_copy(path, options, metadata) };
        let preparing = run_blocking(move || {
            let (mut job, warnings) = publications.clean_received(job, &sender)?;
            notes.extend(warnings);
            // The earlier files stay as they are, because nothing else may have them.
            if let Some(last) = last {
                let draft = Scan::take(&job.path, Extras::default())?;
                notes.extend(draft.folder.iter().flat_map(|folder| folder.left_out.sentences(&job.path)));
                let earlier = publications.node.store().entries(last.publication.row)?;
                job.path = publications.contents.copies.choose_path(&name)?;
                albums::merge(&earlier, &draft, &job.path)
                    .map_err(|error| NodeProblem::failed(format!("cannot add to {name}: {error}")))?;
                if let Some(cleaned) = &mut job.cleaned {
                    cleaned.is_complete = last.is_cleaned();
                    cleaned.refused_before = last.choices.refused.clone();
                    cleaned.findings.cleaned += last.choices.cleaned_files.unwrap_or(earlier.len());
                }
                if last.choices.keeps_time {
                    job.options.keep_time = Some(true);
                }
            }
            Ok((job, notes))
        });
        let (job, notes) = preparing.await?;
        warn(&events, notes).await;
        self.publish_source(job, events, publishing).await
    }

    /// Cleans data that the node has received, unless the user wants them as they are. Also returns warnings. Blocks on the disk.
    fn clean_received(&self, job: Job, events: &mpsc::Sender<PublishEvent>) -> Result<(Job, Vec<String>), NodeProblem> {
        let Some(cleaner) = job.options.cleaner() else { return Ok((job, Vec::new())) };
        let received = Scan::take(&job.path, Extras::default())?;
        let progress = &mut |done, total| report_progress(events, done, total);
        let CleanedCopy { path, findings, warnings } =
            CleanedCopy::make(&received, &job.metadata.name, cleaner, &self.contents, progress)?;
        Ok((
            Job { path, cleaned: Some(Cleaned { findings, is_complete: true, refused_before: Refused::new() }), ..job },
            warnings,
        ))
    }

    /// Warns if an earlier version that reveals something stays shared beside a cleaned one.
    async fn warn_of_revealing(&self, earlier: &Versions, now: &Version, events: &mpsc::Sender<PublishEvent>) {
        let others = earlier.iter().map(|it| it.publication.row).filter(|row| *row != now.publication.row);
        let remaining = others.filter_map(|row| self.executor.inspect(row, |slot| slot.record.version.clone()));
        for version in Vec::from_iter(remaining.filter(|_| now.is_cleaned())) {
            if let Some(names) = list_examples(version.choices.revealing.iter().flatten()) {
                let name = version.name();
                let message =
                    format!("an earlier version of {name} stays shared, with places, names or cameras in {names}");
                warn(events, [message]).await;
            }
        }
    }

    async fn prepare_to_publish(
        &self,
        options: &PublishRequest,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem> {
        self.node.check_nodes("publish", options.allow_weak).await?;
        check_unlisted(&self.node, options).await?;
        // A version that the node finds by itself waits for a keeper.
        if options.is_later() && !options.is_automatic {
            self.find_holding_keeper(None, None).await?;
        }
        warn(events, self.node.check_anonymity().await?).await;
        Ok(())
    }

    /// Reads and announces a source. `publishing` protects the files that it needs from `Contents::remove_released`.
    async fn publish_source(
        &self,
        job: Job,
        events: mpsc::Sender<PublishEvent>,
        publishing: RwLockReadGuard<'_, ()>,
    ) -> Result<(), NodeProblem> {
        let (earlier, again) = (job.earlier.clone(), job.options.again || job.options.replace);
        let has_user = !job.options.is_automatic;
        let refused_now = job.cleaned.as_ref().map(|cleaned| cleaned.findings.refused.clone());
        let published = self.try_publish(job, &events).await;
        drop(publishing);
        // The node may have had a copy of these bytes, or have made a cleaned one. The same content may have had other patches.
        self.contents.remove_released().await;
        let Some(version) = published? else { return Ok(()) };
        self.forget_earlier(&version.publication).await;
        self.take_back(&earlier, &version, again, &events).await?;
        self.warn_of_revealing(&earlier, &version, &events).await;
        // Its choices may have changed.
        for version in earlier.iter().chain([&version]) {
            self.remove_previews(version.publication.metadata.root).await?;
        }
        if has_user {
            self.confirm_replacement(&version, &events).await;
        }
        // A leader has just had it, even if its path has broken since.
        let state = model::PublicationState::Offered;
        let described = add_cleaning(self.describe_publication(&version.publication, &Look::Same), &version);
        let left_out = refused_now.unwrap_or(described.left_out);
        let described = model::Publication { state, left_out, ..described };
        let _reader_gone = events.send(PublishEvent::Published(described)).await;
        Ok(())
    }

    /// Returns `None` if the node looked for a new version by itself, and the content is the same.
    async fn try_publish(&self, job: Job, events: &mpsc::Sender<PublishEvent>) -> Result<Option<Version>, NodeProblem> {
        let (again, is_automatic, real_path) = (job.options.again, job.options.is_automatic, job.real_path.clone());
        let last = job.earlier.named(&job.metadata.name).next_back().cloned();
        let has_versions = last.is_some();
        let highest = match last.as_ref().and_then(|last| last.choices.signer.as_ref()) {
            Some(signer) => self.node.find_highest_number(&signer.key()).await,
            None => 0,
        };
        let (publications, sender, at) = (self.clone(), events.clone(), job.path.clone());
        let permit = if job.is_small { Some(self.permits.reading.acquire().await) } else { None };
        let read = self.node.run_in(&at, move || publications.read_source(job, highest, &sender)).await;
        drop(permit);
        let Some(Prepared { version, mut source, sighting }) = read? else { return Ok(None) };
        let scope = Scope::of(&version.publication.metadata);
        warn(events, std::mem::take(&mut source.warnings)).await;
        let _reader_gone = events.send(PublishEvent::Announcing).await;
        let nobody_waits = || NodeProblem::new(Code::Interrupted, "nobody waits for the link any more");
        let cannot = |failure| self.node.find_cause("publish", failure::explain("publish", &failure));
        self.permits.publishing.gather(self.node.clock()).await?;
        let reserving =
            self.executor.run(scope, move |turn| Ok((turn.reserve_key(&version, &source.entries)?, version, source)));
        let (new_key, version, source) = reserving.await?;
        let executor = self.executor.clone();
        let begin = move || (executor.begin(&version, &source.entries), version, source);
        let announcing = self.permits.publishing.run_together(SharedStep::Announcing, self.node.clock(), begin);
        let (slot, mut version, source) = announcing.await?;
        // Each early return drops the offer, which withdraws it.
        let slot = slot.map_err(cannot)?;
        for rows in &slot.offers {
            if !rows.lists.is_empty() && rows.listed_files < source.entries.len() {
                warn(
                    events,
                    [format!("searches find only the first {} files of this folder by name", rows.listed_files)],
                )
                .await;
            }
            tokio::select! {
                biased;
                () = events.closed() => return Err(nobody_waits()),
                held = rows.offer.wait_until_held(Duration::ZERO) => held.map_err(cannot)?,
            }
        }
        let mut details = Details {
            real_path,
            place: version.place.as_ref().and_then(|place| serde_json::to_string(place).ok()),
            choices: Some(version.choices.encode()),
            attributes: Some(source.attributes),
            change_times: Some(source.change_times),
            lease: None,
            sighting,
        };
        let (mut now, contents) = (version.clone(), self.contents.clone());
        // Saved only after a leader acknowledged it. An earlier failure then leaves the previous publication as it was.
        let saving = self.executor.run(scope, move |turn| {
            let _until_saved = new_key;
            let store = turn.node().store();
            if let Some(last) = last.filter(|_| again)
                && store.publication(last.publication.row)?.is_none()
            {
                return Err(NodeProblem::new(Code::NotFound, "it was unpublished while the node read it"));
            }
            // The one with the same name loses its key and its lease.
            let namesakes = store.publications_named(&now.publication.metadata.root, now.name())?;
            let earlier = namesakes.first().cloned();
            for same in namesakes {
                contents.release(&same, store.roots_of(same.row)?);
                let (row, before) = (same.row, Version::read(store, same));
                let ending = (!before.may_stand_in_for(&now)).then(|| choose_ending(&before, &now));
                if let Some(lessor) = now.lessor.as_mut().filter(|_| ending.is_none()) {
                    lessor.predecessors = turn.apply(row, Event::Superseded(BTreeSet::new()))?;
                }
                turn.apply(row, Event::Ended(ending))?;
            }
            details.lease = now.lessor.as_ref().map(Lessor::encode);
            let row = save_publication(turn, now.publication, earlier.as_ref(), &source.entries, &details)?;
            turn.insert(row, slot).map(|()| (row, earlier))
        });
        let (row, earlier) = saving.await?;
        version.publication.row = row;
        if version.choices.is_later && !is_automatic {
            let deposited = tokio::select! {
                biased;
                () = events.closed() => Err(nobody_waits()),
                deposited = self.deposit(row) => deposited,
            };
            // A call that fails must not publish in silence later. What was there before goes on waiting for a keeper.
            if deposited.is_err() && earlier.is_none() {
                self.forget(row, if has_versions { Ending::Replaced } else { Ending::Unpublished }).await?;
            }
            deposited?;
        }
        let (path, is_file) = (&version.publication.path, |path: &Path| !self.contents.copies.contains(path));
        if let Some(earlier) = earlier.filter(|it| it.path != *path && is_file(&it.path) && is_file(path)) {
            let (before, now) = (earlier.path.display(), path.display());
            let message =
                format!("you published the same content from {before} before; the node now reads it from {now}");
            warn(events, [message]).await;
        }
        Ok(Some(version))
    }

    /// Reads the source. `highest` is the highest number that the catalogue has for its versions. Blocks on the disk.
    fn read_source(
        &self,
        job: Job,
        highest: u64,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<Option<Prepared>, NodeProblem> {
        let Job { path, options, metadata, earlier, .. } = &job;
        let last = earlier.named(&metadata.name).next_back();
        let mut scan =
            Scan::take_own(path, Extras { hidden: options.hidden, secrets: options.secrets }, &self.contents.fetched)?;
        let now = self.node.clock().system_time();
        let mut notes =
            Vec::from_iter(options.is_automatic.then(|| describe_busy(&scan.leave_out_busy(now))).flatten());
        let digest = Some(scan.digest());
        if scan.is_empty() && !notes.is_empty() {
            return Err(NodeProblem::failed(notes.join("; ")));
        }
        let treatment = job.choose_treatment();
        let known = match last {
            Some(last) => self.list_known_files(last, &scan, treatment, options.again)?,
            None => KnownFiles::new(),
        };
        let reader = Reader { outboards: &self.contents.outboards, treatment, known };
        let progress = &mut |done, total| report_progress(events, done, total);
        let mut source = Source::read(&scan, &metadata.name, &reader, progress)?;
        check_file(options, Some(source.file))?;
        let mut findings = std::mem::take(&mut source.findings);
        if let Some(cleaned) = &job.cleaned {
            findings = findings.after(cleaned.findings.clone());
            findings.refused = albums::join_refused(cleaned.refused_before.clone(), findings.refused);
        }
        notes.extend(findings.describe_remarks());
        let note = (options.is_automatic && !notes.is_empty()).then(|| notes.join("; "));
        source.warnings.extend(notes);
        if let Some(Version { publication, choices, .. }) = last.filter(|_| options.is_automatic)
            && earlier.named(&metadata.name).all(|it| it.publication.metadata.root == source.root)
            && choices.signer.as_ref().is_some_and(|signer| signer.number >= highest)
        {
            let refused = findings.refused;
            let event = Event::Rescanned { digest, note, refused };
            self.executor.take_turn(Scope::Row(publication.row), |turn| turn.apply(publication.row, event))?;
            return Ok(None);
        }
        let (read_from, fingerprint, patch) = match self.find_copy(path, &source.root)? {
            Some(same) => (same.path, same.fingerprint, None),
            None => (scan.path, source.fingerprint, source.patch),
        };
        let mut metadata = Metadata { root: source.root, len: source.len, size: source.size, ..metadata.clone() };
        let mut choices = Choices {
            digest,
            note,
            inode: Some(source.file.inode),
            is_cleaned: treatment != Treatment::Inspect,
            read_by: Some(RELEASE.to_owned()),
            cleaned_files: Some(findings.cleaned),
            refused: findings.refused,
            refused_stamps: findings.refused_stamps,
            revealing: Some(findings.revealing),
            ..earlier.begin_choices(options, &metadata, &mut self.node.rng())
        };
        choices.has_previews &= source.entries.iter().any(|file| is_photo(&file.name, file.len()));
        choices.signer.iter_mut().for_each(|signer| signer.number = signer.number.max(highest));
        self.check_same_content(&metadata.root, options)?;
        choices
            .add_tags(&mut metadata, if choices.is_later { self.node.find_window_start() } else { self.node.now() })?;
        let lessor = earlier.issue_lease(options, &metadata, self.node.today(), &mut self.node.rng());
        let place = DriveLocation::of_source(&read_from).ok();
        let names = match metadata.kind {
            Kind::File => vec![""],
            Kind::Collection => source.entries.iter().map(|file| file.name.as_str()).collect(),
        };
        let (files, database) = (SourceFiles { path, names }, self.node.store().mark());
        let sighting = match &place {
            Some(place) if read_from == *path && !path.is_symlink() => {
                Sighting::take_at(place.clone(), &files, database)
            }
            _ => Sighting::take(&files, database),
        };
        let publication = Publication {
            row: 0,
            metadata,
            path: read_from,
            copy: None,
            fingerprint,
            patch,
            secret_key: self.node.rng().random(),
            expiry_day: Situation::choose_last_day(self.node.today()),
            created: 0,
            state: PublicationState::Published,
            allow_weak: options.allow_weak,
        };
        Ok(Some(Prepared {
            version: Version { publication, choices, lessor, original: None, place, is_unreadable: false },
            source,
            sighting,
        }))
    }

    /// Refuses to share one content both at once and for later, unless the user has chosen. The first would give the second away.
    fn check_same_content(&self, root: &Root, options: &PublishRequest) -> Result<(), NodeProblem> {
        let find = |timing| self.executor.find_version(&Key::Content(*root, timing));
        if let Some(same) = find(Timing::Unknown) {
            same.check_readable()?;
        }
        match (options.later, find(Timing::Later)) {
            (Some(true), _) if find(Timing::Now).is_some() => Err(explain_published_openly()),
            (None, Some(same)) => {
                let message = format!("you share the same content for later, as {}", same.name());
                Err(NodeProblem::usage(message).next(NextStep::ChooseWhen))
            }
            _ => Ok(()),
        }
    }

    /// If `path` is a new copy of standard input, finds a publication with an older copy of the same bytes. Requesters
    /// may be reading that one.
    fn find_copy(&self, path: &Path, root: &Root) -> Result<Option<Publication>, NodeProblem> {
        let copies = &self.contents.copies;
        if !copies.contains(path) || path.is_dir() {
            return Ok(None);
        }
        // A cleaned copy changes with its original.
        let stays = |it: &Publication| matches!(self.node.store().publication_original(it.row), Ok(None));
        let same = self.node.store().publications_of(root)?;
        Ok(same.into_iter().find(|it| copies.contains(&it.path) && it.path.exists() && it.patch.is_none() && stays(it)))
    }
}

/// Stops the work if the command is gone, because nobody would get the link.
fn report_progress(events: &mpsc::Sender<PublishEvent>, done: u64, total: u64) -> ControlFlow<()> {
    if total > MAX_UNREPORTED {
        let _reader_lags = events.try_send(PublishEvent::Hashing { done, total });
    }
    if events.is_closed() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

/// Fails if the node has `read` another file than the one that it has checked.
fn check_file(options: &PublishRequest, read: Option<FileId>) -> Result<(), NodeProblem> {
    if options.file.is_none() || options.file == read {
        return Ok(());
    }
    Err(NodeProblem::failed(format!("another file took the place of {} while the node read it", options.path))
        .advise("check who can write to its folder, then publish it again"))
}

/// Saves a publication in place of the `earlier` one with the same content and name. It remembers the earlier path.
pub(super) fn save_publication(
    turn: &Turn<'_>,
    mut now: Publication,
    earlier: Option<&Publication>,
    entries: &[Entry],
    details: &Details,
) -> Result<PublicationRow, StoreError> {
    let store = turn.node().store();
    if let Some(earlier) = earlier {
        now.row = earlier.row;
        now.copy = if earlier.path == now.path { earlier.copy.clone() } else { Some(earlier.path.clone()) };
        // A cleaned copy and its original never stand in for each other.
        if store.publication_original(earlier.row)?.is_some() {
            now.copy = None;
        }
    }
    store.put_with_details(&now, entries, details)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use crate::node::tests::start_node;

    #[test]
    fn a_link_that_took_the_place_of_the_checked_file_is_not_followed() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let [path, other] = ["a.txt", "other.txt"].map(|name| dir.path().join(name));
            std::fs::write(&path, "a").unwrap();
            std::fs::write(&other, "b").unwrap();
            let mut options = PublishRequest { path: path.display().to_string(), ..PublishRequest::default() };
            let (metadata, checked) = create_metadata(&options).unwrap();
            options.file = Some(checked);
            let (events, _lines) = mpsc::channel(9);
            let read = || {
                node.service.publications.read_source(
                    Job::for_copy(path.clone(), options.clone(), metadata.clone()),
                    0,
                    &events,
                )
            };
            read().unwrap();
            std::fs::remove_file(&path).unwrap();
            std::os::unix::fs::symlink(&other, &path).unwrap();
            assert!(read().unwrap_err().message.contains("took the place"));
        });
    }
}
