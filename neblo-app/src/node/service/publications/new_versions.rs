//! Publishes new versions of files and folders that have changed, if their user wants that.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{offers::read_place, source_check::has_other_files};
use crate::{
    api::{CommandPublishRequest, ExtendedPublishRequest, FollowRequest, PublishEvent, PublishRequest},
    codes::link::Kind,
    content::{Extras, KnownFiles, Root},
    metadata::{
        Metadata,
        signed::Signer,
        versions::{MAX_EARLIER, is_version_tag},
    },
    node::service::{Service, place::Place},
    problem::{Code, Problem},
    store::{Publication, PublicationRow, Store, StoreError},
    tasks,
};

/// A source that changed less than this time ago may still be written to. Tuned by hand: a program that copies photos writes all the
/// time.
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// The options with which the node publishes a source again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Upkeep {
    /// Whether to publish each new version.
    pub(super) follow: bool,
    /// Whether the user has refused that.
    #[serde(default)]
    pub(super) declined: bool,
    /// Whether to keep the dates of its files from others.
    #[serde(default)]
    pub(super) no_dates: bool,
    #[serde(default)]
    hidden: bool,
    #[serde(default)]
    secrets: bool,
    /// Roots of earlier versions. The latest comes first.
    #[serde(default)]
    earlier: Vec<Root>,
    /// Signs the versions of a source that is followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) signer: Option<Signer>,
}

impl Upkeep {
    /// Reads the upkeep of a publication. Earlier releases saved none.
    pub(super) fn read(store: &Store, row: PublicationRow) -> Self {
        let saved = store.publication_upkeep(row).ok().flatten();
        saved.and_then(|saved| serde_json::from_str(&saved).ok()).unwrap_or_default()
    }

    /// Begins the upkeep of a new version at `path`. It is followed if the last one was.
    pub(super) fn begin(
        request: &CommandPublishRequest,
        store: &Store,
        path: &Path,
        metadata: &Metadata,
    ) -> Result<Self, StoreError> {
        let (name, root) = (metadata.name.as_str(), &metadata.root);
        let (mut follow, mut earlier, mut signers) = (request.follow, Vec::new(), Vec::new());
        let (mut declined, mut no_dates) = (false, request.no_dates);
        for before in store.publications_at(path)?.into_iter().rev() {
            let upkeep = Self::read(store, before.row);
            declined |= upkeep.declined;
            no_dates |= upkeep.no_dates;
            follow |= upkeep.follow && before.metadata.name == name;
            signers.extend(upkeep.signer.filter(|_| before.metadata.name == name));
            // The root of an unlisted version would let everybody fetch it.
            let listed = Some(before.metadata.root).filter(|_| !before.metadata.is_unlisted());
            for root_before in listed.into_iter().chain(upkeep.earlier) {
                if root_before != *root && !earlier.contains(&root_before) {
                    earlier.push(root_before);
                }
            }
        }
        earlier.truncate(MAX_EARLIER);
        let ExtendedPublishRequest { hidden, secrets, .. } = request.request;
        let signer = signers.into_iter().max_by_key(|it| it.number).or_else(|| follow.then(Signer::draw));
        if metadata.is_unlisted() {
            // No link would lead to its next version.
            return Ok(Self { follow: false, declined: true, no_dates, hidden, secrets, earlier, signer: None });
        }
        Ok(Self { follow, declined, no_dates, hidden, secrets, earlier, signer })
    }

    /// Adds the tags that lead to this version.
    pub(super) fn add_tags(&mut self, metadata: &mut Metadata, today: u32) -> Result<(), Problem> {
        if let Some(signer) = &mut self.signer {
            let no_room =
                |_| Problem::usage("its tags leave no room for a signature").hint("use fewer or shorter tags");
            signer.sign(metadata, today).map_err(no_room)?;
        }
        metadata.replace(&self.earlier);
        Ok(())
    }

    pub(super) fn save(&self, store: &Store, row: PublicationRow) -> Result<(), StoreError> {
        // Writing such a struct never fails.
        store.set_publication_upkeep(row, &serde_json::to_string(self).unwrap_or_default())
    }
}

impl Service {
    /// Completes a request to publish something again as before, with the same tags and options.
    pub(super) async fn repeat(&self, request: CommandPublishRequest) -> Result<CommandPublishRequest, Problem> {
        let (path, name) = (request.request.request.path.clone(), request.request.request.name.clone());
        let read = move |store: &Store| {
            let mut before = store.publications_at(Path::new(&path))?.into_iter();
            let before = before.rfind(|it| name.as_ref().is_none_or(|name| it.metadata.name == *name));
            Ok(before.map(|it| (Upkeep::read(store, it.row), it)))
        };
        let Some((upkeep, before)) = self.store().run(read).await? else {
            return Err(Problem::new(Code::NotFound, "this node does not publish that")
                .hint("`neblo list` shows what it publishes"));
        };
        let tags = before.metadata.tags.into_iter().filter(|(key, _)| !is_version_tag(key)).collect();
        let PublishRequest { path, allow_weak, .. } = request.request.request;
        let allow_weak = allow_weak || before.allow_weak;
        Ok(CommandPublishRequest {
            request: ExtendedPublishRequest {
                request: PublishRequest { path, name: Some(before.metadata.name), tags, allow_weak },
                hidden: upkeep.hidden,
                secrets: upkeep.secrets,
                file: None,
            },
            follow: upkeep.follow,
            again: true,
            clean: false,
            no_dates: upkeep.no_dates,
        })
    }

    /// Saves whether the user wants each new version to be published. After a yes, it looks for one at once.
    pub(crate) async fn choose_to_follow(&self, FollowRequest { paths, follow }: FollowRequest) -> Result<(), Problem> {
        let save = move |store: &Store| {
            let mut chosen = store.publications()?;
            chosen.retain(|it| paths.contains(&it.path.display().to_string()));
            for publication in &chosen {
                let upkeep = Upkeep::read(store, publication.row);
                Upkeep { follow: follow || upkeep.follow, declined: !follow, ..upkeep }.save(store, publication.row)?;
            }
            Ok(chosen)
        };
        let (chosen, service) = (self.store().run(save).await?, self.clone());
        if follow {
            tasks::spawn(async move {
                for publication in chosen {
                    service.maintain(publication).await;
                }
            });
        }
        Ok(())
    }

    /// Whether the node publishes each new version by itself.
    pub(super) async fn is_followed(&self, row: PublicationRow) -> bool {
        self.store().run(move |store| Ok(Upkeep::read(store, row).follow)).await.unwrap_or(false)
    }

    /// The files of the last version of a folder. Only changed ones are read for the next.
    pub(super) fn list_known_files(&self, path: &Path) -> Result<KnownFiles, StoreError> {
        let Some(last) = self.store().publications_at(path)?.pop() else { return Ok(KnownFiles::new()) };
        let mut entries = self.store().entries(last.row)?;
        // Some have other bytes although their dates are the same.
        entries.retain(|it| !self.0.offers.edited.is(&it.path, &it.root, it.fingerprint));
        Ok(entries.into_iter().map(|it| (it.path, (it.root, it.fingerprint))).collect())
    }

    /// Publishes the new version of a source that its user wants to be followed. `has_changed` says whether published files differ.
    /// Returns the time for reading it, or `None` if there is nothing new, or not yet.
    pub(super) async fn publish_new_version(&self, publication: &Publication, has_changed: bool) -> Option<Duration> {
        let row = publication.row;
        let upkeep = self.store().run(move |store| Ok(Upkeep::read(store, row))).await.ok()?;
        if !upkeep.follow {
            return None;
        }
        let (service, known) = (self.clone(), publication.clone());
        let extras = Extras { hidden: upkeep.hidden, secrets: upkeep.secrets };
        let looking = self.run_at(&publication.path, move || {
            if !is_in_place(service.store(), &known) {
                return Ok(false);
            }
            let is_folder = known.metadata.kind == Kind::Collection;
            let names = is_folder.then(|| extras.walk(&known.path)).transpose();
            let names = names.map_err(|error| Problem::failed(error.to_string()))?;
            let is_new = has_changed
                || names.as_ref().is_some_and(|found| has_other_files(service.store(), known.row, &found.files));
            let files = names.into_iter().flat_map(|found| found.files).map(|(_, path)| path);
            Ok(is_new && files.chain([known.path]).all(|path| is_settled(&path)))
        });
        if !looking.await.is_ok_and(|is_ready| is_ready) {
            return None;
        }
        let request = PublishRequest {
            path: publication.path.to_str()?.to_owned(),
            name: Some(publication.metadata.name.clone()),
            ..PublishRequest::default()
        };
        let (events, mut lines) = mpsc::channel(1);
        let request =
            CommandPublishRequest { request: request.into(), follow: true, again: true, ..Default::default() };
        let (began, mut took) = (Instant::now(), Duration::ZERO);
        let watching = async {
            while let Some(event) = lines.recv().await {
                if event == PublishEvent::Announcing {
                    took = began.elapsed();
                }
            }
        };
        match futures::join!(self.publish_for_command(request, events), watching).0 {
            Ok(()) => {
                tracing::info!(target: "neblo", "the new version of something that you share is published");
                Some(took)
            }
            Err(problem) => {
                // The next check tries again.
                tracing::debug!(target: "neblo", %problem, "cannot publish a new version");
                None
            }
        }
    }

    /// Takes back the earlier versions of a source that is followed, or published `again`.
    pub(super) async fn take_back_earlier(&self, now: &Publication, again: bool) {
        let (row, path) = (now.row, now.path.clone());
        let (name, root) = (now.metadata.name.clone(), now.metadata.root);
        let read = move |store: &Store| {
            let mut earlier = store.publications_at(&path)?;
            earlier.retain(|it| it.metadata.name == name && it.metadata.root != root);
            Ok(if again || Upkeep::read(store, row).follow { earlier } else { Vec::new() })
        };
        for earlier in self.store().run(read).await.unwrap_or_default() {
            if let Err(problem) = self.forget(earlier.row).await {
                tracing::warn!(target: "neblo", %problem, "cannot take back an earlier version");
            }
        }
    }
}

/// Whether the source is still where it was. Another drive may have its path now.
fn is_in_place(store: &Store, publication: &Publication) -> bool {
    read_place(store, publication.row)
        .is_none_or(|before| Place::of_source(&publication.path).is_ok_and(|now| now.is_same(&before)))
}

/// Whether nothing has written to this file or folder for a while. Blocks on the disk.
fn is_settled(path: &Path) -> bool {
    let changed = fs::metadata(path).and_then(|found| found.modified());
    // A date in the future says nothing.
    changed.is_ok_and(|at| SystemTime::now().duration_since(at).map_or(true, |age| age >= SETTLED_AFTER))
}
