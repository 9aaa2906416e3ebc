//! Publishes and unpublishes files and folders. They stay where they are, and the node reads them there.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::Stream;
use neblo_platform::{paths::is_process_path, rights::check_readable};
use parking_lot::Mutex;
use tokio::sync::{RwLockReadGuard, mpsc};

use super::{
    listing::Look,
    new_versions::Upkeep,
    source::{Source, check_place, look_at, write_copy_command},
};
use crate::{
    api::{self, CommandPublishRequest, ExtendedPublishRequest, FileId, PublishEvent, UnpublishRequest, Unpublished},
    codes::link::Target,
    content::{Extras, KnownFiles, MAX_CONTENT_LEN, Root, is_partial},
    metadata::Metadata,
    node::service::{Service, failure, place::Place},
    problem::{Code, Problem},
    store::{Entry, Publication, PublicationRow, PublicationState, Store, StoreError},
};

/// Default name for standard input.
const UNNAMED: &str = "stdin";

/// A source that was read, before it is announced.
#[derive(Debug)]
struct Prepared {
    publication: Publication,
    /// Identifies its folder.
    place: Option<String>,
    upkeep: Upkeep,
    source: Source,
}

impl Service {
    /// Publishes a file or folder. [`PublishEvent`] lists the events. If the reader disconnects, it publishes nothing,
    /// because nobody would get the link.
    pub async fn publish(
        &self,
        request: impl Into<ExtendedPublishRequest>,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), Problem> {
        self.publish_for_command(request.into().into(), events).await
    }

    /// Like `publish`, for a command, which may want more.
    pub(crate) async fn publish_for_command(
        &self,
        mut request: CommandPublishRequest,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), Problem> {
        if request.again {
            request = self.repeat(request).await?;
        }
        let unchecked = request.request.clone();
        // Checked before the file is read, which may take long.
        let path = PathBuf::from(&unchecked.request.path);
        let (metadata, checked) = self.run_at(&path, move || create_metadata(unchecked)).await?;
        request.request.file = Some(checked);
        self.prepare_to_publish(request.request.request.allow_weak, &events).await?;
        let publishing = self.0.offers.publishing.read().await;
        self.publish_source(path, request, metadata, events, publishing).await
    }

    /// Publishes bytes that are in no file, such as a command's output. The node keeps a copy.
    pub async fn publish_bytes<B, E>(
        &self,
        request: impl Into<ExtendedPublishRequest>,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), Problem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let request = ExtendedPublishRequest { file: None, ..request.into() };
        let name = request.request.name.clone().unwrap_or_else(|| UNNAMED.to_owned());
        let metadata = add_tags(Metadata::file(name, Root::default(), MAX_CONTENT_LEN), request.request.tags.clone())?;
        self.prepare_to_publish(request.request.allow_weak, &events).await?;
        let publishing = self.0.offers.publishing.read().await;
        let path = self.0.offers.copies.save(bytes).await?;
        self.publish_source(path, request.into(), metadata, events, publishing).await?;
        // The node may have had a copy of these bytes.
        self.remove_unused().await;
        Ok(())
    }

    /// Publishes a file or folder among the node's copies.
    pub(super) async fn publish_copy(&self, path: PathBuf, events: mpsc::Sender<PublishEvent>) -> Result<(), Problem> {
        let metadata = describe_unread(choose_name(&path)?, path.is_dir());
        self.prepare_to_publish(false, &events).await?;
        let publishing = self.0.offers.publishing.read().await;
        self.publish_source(path, CommandPublishRequest::default(), metadata, events, publishing).await
    }

    async fn prepare_to_publish(&self, allow_weak: bool, events: &mpsc::Sender<PublishEvent>) -> Result<(), Problem> {
        self.check_nodes("publish", allow_weak).await?;
        if let Some(message) = self.check_anonymity().await? {
            let _reader_gone = events.send(PublishEvent::Warning { message }).await;
        }
        Ok(())
    }

    /// Reads and announces `path`. `publishing` protects the files that it needs from [`Service::remove_unused`].
    async fn publish_source(
        &self,
        path: PathBuf,
        request: CommandPublishRequest,
        metadata: Metadata,
        events: mpsc::Sender<PublishEvent>,
        publishing: RwLockReadGuard<'_, ()>,
    ) -> Result<(), Problem> {
        let (again, clean) = (request.again, request.clean);
        let published = self.try_publish(path, request, metadata, &events).await;
        drop(publishing);
        match &published {
            Ok(publication) => {
                self.forget_earlier(publication).await;
                self.take_back_earlier(publication, again).await;
                if clean {
                    // The node may have had the same copy.
                    self.remove_unused().await;
                }
            }
            Err(_) => self.remove_unused().await,
        }
        // A leader has just had it, even if its path has broken since.
        let state = api::PublicationState::Offered;
        let described = api::Publication { state, ..self.describe_publication(&published?, &Look::Same) };
        let _reader_gone = events.send(PublishEvent::Published(described)).await;
        Ok(())
    }

    async fn try_publish(
        &self,
        path: PathBuf,
        mut request: CommandPublishRequest,
        metadata: Metadata,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<Publication, Problem> {
        let path = self.clean_source(path, &mut request, &metadata.name, events).await?;
        let (service, sender, again) = (self.clone(), events.clone(), request.again);
        let at = path.clone();
        let reading = self.run_at(&at, move || service.read_source(path, &request, metadata, &sender));
        let Prepared { mut publication, place, upkeep, source } = reading.await?;
        for message in source.warnings {
            let _reader_gone = events.send(PublishEvent::Warning { message }).await;
        }
        let _reader_gone = events.send(PublishEvent::Announcing).await;
        let nobody_waits = || Problem::new(Code::Interrupted, "nobody waits for the link any more");
        let cannot = |failure| self.find_cause("publish", failure::explain("publish", &failure));
        // Each early return drops the offer, which withdraws it.
        let rows = self.offer(&publication, &source.entries).map_err(cannot)?;
        if !rows.lists.is_empty() && rows.listed_files < source.entries.len() {
            let message = format!("searches find only the first {} files of this folder by name", rows.listed_files);
            let _reader_gone = events.send(PublishEvent::Warning { message }).await;
        }
        tokio::select! {
            biased;
            () = events.closed() => return Err(nobody_waits()),
            held = rows.offer.wait_until_held(Duration::ZERO) => held.map_err(cannot)?,
        }
        let now = publication.clone();
        // Saved only after a leader acknowledged it. An earlier failure then leaves the previous publication as it was.
        let save = move |store: &Store| {
            let is_same = |it: &Publication| it.metadata.name == now.metadata.name;
            if again && !store.publications_at(&now.path)?.iter().any(is_same) {
                return Ok(None);
            }
            let saved = save_publication(store, now, &source.entries)?;
            place.map_or(Ok(()), |place| store.set_publication_place(saved.0, &place))?;
            store.set_attributes(saved.0, &source.attributes)?;
            upkeep.save(store, saved.0)?;
            Ok(Some(saved))
        };
        let unpublished = || Problem::new(Code::NotFound, "it was unpublished while the node read it");
        let (row, earlier) = self.store().run(save).await?.ok_or_else(unpublished)?;
        publication.row = row;
        let id = rows.offer.id();
        self.0.offers.announcements.add(row, rows);
        self.0.offers.announcements.withdraw_some(row, |other| *other != id);
        self.0.offers.source_problems().remove(&row);
        let is_file = |path: &Path| !self.0.offers.copies.contains(path);
        let is_moved = |earlier: &Publication| {
            earlier.path != publication.path && is_file(&earlier.path) && is_file(&publication.path)
        };
        if let Some(earlier) = earlier.filter(is_moved) {
            let (before, now) = (earlier.path.display(), publication.path.display());
            let message =
                format!("you published the same content from {before} before; the node now reads it from {now}");
            let _reader_gone = events.send(PublishEvent::Warning { message }).await;
        }
        Ok(publication)
    }

    /// Unpublishes content under all names that match the target.
    pub async fn unpublish(&self, request: UnpublishRequest) -> Result<Unpublished, Problem> {
        let target = self.parse_target(&request.target)?;
        let root = *target.root();
        let same = self.store().run(move |store| store.publications_of(&root)).await?;
        let chosen = choose_matching(same, &target);
        if chosen.is_empty() {
            return Err(Problem::new(Code::NotFound, "this node does not publish that")
                .hint("`neblo list` shows what it publishes"));
        }
        let unpublished = self.describe_publications(chosen.clone()).await;
        for Publication { row, .. } in chosen {
            self.forget(row).await?;
        }
        Ok(Unpublished { unpublished })
    }

    /// Reads the source. Blocks on the disk.
    fn read_source(
        &self,
        path: PathBuf,
        request: &CommandPublishRequest,
        metadata: Metadata,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<Prepared, Problem> {
        let (asked, request) = (request, &request.request);
        let extras = Extras { hidden: request.hidden, secrets: request.secrets };
        let known = if asked.again { self.list_known_files(&path)? } else { KnownFiles::new() };
        let mut source = Source::read(&path, extras, &self.0.offers.outboards, known, &mut |done, total| {
            match events.try_send(PublishEvent::Hashing { done, total }) {
                // The command is gone, so nobody would get the link.
                Err(mpsc::error::TrySendError::Closed(_)) => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        })?;
        if request.file.is_some_and(|checked| checked != source.file) {
            return Err(Problem::failed(format!(
                "another file took the place of {} while the node read it",
                path.display()
            ))
            .hint("check who can write to its folder, then publish it again"));
        }
        // Nobody would read a warning about a version that the node publishes by itself.
        if !(asked.again && asked.follow) {
            source.warnings.extend(source.check_traces(&path, &metadata.name).warnings);
        }
        let (path, fingerprint) = match self.find_copy(&path, &source.root)? {
            Some(copy) => (copy.path, copy.fingerprint),
            None => (path, source.fingerprint),
        };
        let place = Place::of_source(&path).ok().and_then(|place| serde_json::to_string(&place).ok());
        let mut metadata = Metadata { root: source.root, len: source.len, size: source.size, ..metadata };
        let mut upkeep = Upkeep::begin(asked, self.store(), &path, &metadata)?;
        upkeep.add_tags(&mut metadata, self.today())?;
        let publication = Publication {
            row: 0,
            metadata,
            path,
            copy: None,
            fingerprint,
            secret_key: rand::random(),
            expiry_day: self.choose_last_day(),
            created: 0,
            state: PublicationState::Published,
            allow_weak: request.request.allow_weak,
        };
        Ok(Prepared { publication, place, upkeep, source })
    }

    /// If `path` is a new copy of standard input, finds a publication with an older copy of the same bytes. Requesters
    /// may be reading that one.
    fn find_copy(&self, path: &Path, root: &Root) -> Result<Option<Publication>, Problem> {
        let copies = &self.0.offers.copies;
        if !copies.contains(path) || path.is_dir() {
            return Ok(None);
        }
        let same = self.store().publications_of(root)?;
        Ok(same.into_iter().find(|it| copies.contains(&it.path) && it.path.exists()))
    }
}

/// Selects among the publications of one content. If the name in the link is published, only that one is selected.
fn choose_matching(mut same: Vec<Publication>, target: &Target) -> Vec<Publication> {
    if let Target::Link(link) = target
        && same.iter().any(|it| it.metadata.name == link.name)
    {
        same.retain(|it| it.metadata.name == link.name);
    }
    same
}

/// Saves a publication in place of an earlier one with the same content and name, which it returns. It remembers the earlier path.
pub(super) fn save_publication(
    store: &Store,
    mut now: Publication,
    entries: &[Entry],
) -> Result<(PublicationRow, Option<Publication>), StoreError> {
    // Two commands may publish the same file at once.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _held = ONE_AT_A_TIME.lock();
    let same = store.publications_of(&now.metadata.root)?;
    let earlier = same.into_iter().find(|it| it.metadata.name == now.metadata.name);
    if let Some(earlier) = &earlier {
        now.row = earlier.row;
        now.copy = if earlier.path == now.path { earlier.copy.clone() } else { Some(earlier.path.clone()) };
    }
    Ok((store.put_publication(&now, entries)?, earlier))
}

/// Creates metadata before the source is read, and returns the file that it checked. It uses the largest possible
/// lengths: if it fits an announcement, the real one does too.
fn create_metadata(request: ExtendedPublishRequest) -> Result<(Metadata, FileId), Problem> {
    let ExtendedPublishRequest { request, secrets, file, .. } = request;
    let path = Path::new(&request.path);
    if !path.is_absolute() {
        return Err(Problem::usage("the node needs an absolute path"));
    }
    let found = look_at(path).map_err(|problem| match file {
        // The user's command has seen the file.
        Some(_) => Problem::new(problem.code, format!("the node cannot see {}", path.display())).hint(format!(
            "the node runs as another user or in a container: let it read that path; a single file can also be sent: {}",
            write_copy_command(path)
        )),
        None => problem,
    })?;
    let seen = FileId::of(path).map_err(|error| Problem::failed(format!("cannot read {}: {error}", path.display())))?;
    // `/dev/fd/5` and the like mean another file in each process.
    if file.map_or_else(|| is_process_path(path), |file| file != seen) {
        return Err(Problem::usage(format!("the node sees another file at {}", path.display()))
            .hint(format!("send it to the node: {}", write_copy_command(path))));
    }
    if file.is_some() && check_readable(path).is_err() {
        return Err(Problem::failed(format!("the node may not read {}", path.display()))
            .hint(format!("let it read that path, or send it to the node: {}", write_copy_command(path))));
    }
    if path.file_name().is_some_and(is_partial) {
        return Err(Problem::usage(format!("{} belongs to an unfinished download", path.display()))
            .hint("publish the file when it is complete"));
    }
    if !secrets {
        check_place(path)?;
    }
    let name = match request.name {
        Some(name) => name,
        None => choose_name(path)?,
    };
    Ok((add_tags(describe_unread(name, found.is_dir()), request.tags)?, seen))
}

fn describe_unread(name: String, is_folder: bool) -> Metadata {
    if is_folder {
        Metadata::collection(name, Root::default(), MAX_CONTENT_LEN, MAX_CONTENT_LEN)
    } else {
        Metadata::file(name, Root::default(), MAX_CONTENT_LEN)
    }
}

/// Adds tags, and refuses metadata that cannot be announced.
fn add_tags(mut metadata: Metadata, tags: Vec<(String, String)>) -> Result<Metadata, Problem> {
    metadata.tags.extend(tags);
    match metadata.encode() {
        Ok(_) => Ok(metadata),
        Err(error) => Err(Problem::usage(error.to_string()).hint("choose another name with --name, or other tags")),
    }
}

fn choose_name(path: &Path) -> Result<String, Problem> {
    let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let name = path.file_name().or_else(|| whole.file_name());
    let name = name.and_then(|name| name.to_str()).map(ToOwned::to_owned);
    name.ok_or_else(|| {
        Problem::usage(format!("{} has no name that others could read", path.display())).hint("name it with --name")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::service::tests::node;

    #[test]
    fn an_unfinished_download_is_not_published() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["film.mkv.neblo-part", "film.mkv.neblo-ranges"] {
            let path = dir.path().join(name);
            std::fs::write(&path, "begun").unwrap();
            let request = api::PublishRequest { path: path.display().to_string(), ..api::PublishRequest::default() };
            assert!(create_metadata(request.into()).unwrap_err().message.contains("unfinished"));
        }
    }

    #[test]
    fn a_file_that_only_the_user_sees_can_be_sent() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("my notes.txt").display().to_string();
        let request = api::PublishRequest { path, ..api::PublishRequest::default() };
        let file = Some(FileId { device: 1, inode: 1 });
        let problem = create_metadata(ExtendedPublishRequest { file, ..request.into() }).unwrap_err();
        assert_eq!(problem.code, Code::NotFound);
        assert!(problem.hint.unwrap().contains("neblo publish - --name 'my notes.txt' < '"));
    }

    #[tokio::test]
    async fn a_link_that_took_the_place_of_the_checked_file_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let node = node(dir.path()).await;
        let [path, other] = ["a.txt", "other.txt"].map(|name| dir.path().join(name));
        std::fs::write(&path, "a").unwrap();
        std::fs::write(&other, "b").unwrap();
        let mut request = ExtendedPublishRequest::from(api::PublishRequest {
            path: path.display().to_string(),
            ..api::PublishRequest::default()
        });
        let (metadata, checked) = create_metadata(request.clone()).unwrap();
        request.file = Some(checked);
        let request = CommandPublishRequest::from(request);
        let (events, _lines) = mpsc::channel(9);
        let read = || node.service().read_source(path.clone(), &request, metadata.clone(), &events);
        read().unwrap();
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&other, &path).unwrap();
        assert!(read().unwrap_err().message.contains("took the place"));
    }
}
