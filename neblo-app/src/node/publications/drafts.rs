//! Files and folders that the user has dropped on the page. A browser does not tell where a file is, so the node gets a copy. It stays a
//! *draft* until the user has seen a preview and publishes it.

use std::ops::ControlFlow;
use std::path::{Component, Path, PathBuf};
use std::pin::pin;
use std::time::{Duration, SystemTime};

use axum::body::Bytes;
use futures::Stream;
use tokio::sync::mpsc;

use super::{
    reading::Reader,
    scan::Scan,
    source::{Source, check_place},
};
use crate::{
    formats::names::check_name,
    model::{DraftFile, DraftOrder, Preview, PublishEvent, PublishRequest, PublishedDraft, SmallDraft},
    node::{contents::Copies, publications::Publications, run_blocking},
    problem::{Code, NodeProblem},
    storage::{
        content::Extras,
        traces::{self, Rehearsal},
    },
};

/// Blocks on the disk.
fn describe_scan(scan: &Scan, warnings: Vec<String>) -> Preview {
    let Rehearsal { cleaned, timed, refused, untried } =
        traces::rehearse(scan.files().map(|file| (file.name, file.path)));
    Preview {
        files: scan.files().count(),
        size: scan.measure(),
        warnings,
        traces: cleaned > 0 || !refused.is_empty(),
        timed,
        left_out: refused,
        untried,
    }
}

/// Reads the events of publishing until `stop` completes. Dropping them stops the publishing.
async fn collect_events(
    mut events: mpsc::Receiver<PublishEvent>,
    stop: impl Future<Output = ()>,
) -> Option<PublishedDraft> {
    let mut stop = pin!(stop);
    let mut warnings = Vec::new();
    loop {
        let event = tokio::select! {
            // A draft also ends because it is published.
            biased;
            event = events.recv() => event?,
            () = &mut stop => return None,
        };
        match event {
            PublishEvent::Warning { message } => warnings.push(message),
            PublishEvent::Published(publication) => return Some(PublishedDraft { link: publication.link, warnings }),
            PublishEvent::Hashing { .. } | PublishEvent::Announcing | PublishEvent::Error(_) => {}
        }
    }
}

impl Publications {
    /// Begins a draft, and returns its number.
    pub(crate) async fn begin_draft(&self, name: &str) -> Result<u32, NodeProblem> {
        check_name(name).map_err(|error| NodeProblem::usage(format!("invalid name: {error}")).advise("rename it"))?;
        let now = self.node.clock().now();
        if self.contents.copies.end_old_drafts(now) {
            self.contents.remove_released().await;
        }
        let (contents, name) = (self.contents.clone(), name.to_owned());
        run_blocking(move || contents.copies.begin_draft(&name, now)).await
    }

    /// Adds a file to a draft.
    pub(crate) async fn add_to_draft<B, E>(
        &self,
        draft: u32,
        file: DraftFile,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<(), NodeProblem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let (path, modified) = self.locate_in_draft(draft, &file)?;
        self.contents.copies.save_as(path, modified, bytes).await
    }

    /// Adds many small files to a draft.
    pub(crate) async fn add_all_to_draft(&self, draft: u32, files: Vec<(DraftFile, Bytes)>) -> Result<(), NodeProblem> {
        let publications = self.clone();
        let save = move |(file, bytes): (DraftFile, Bytes)| {
            let (path, modified) = publications.locate_in_draft(draft, &file)?;
            Copies::save_small(&path, modified, &bytes)
        };
        run_blocking(move || files.into_iter().try_for_each(save)).await
    }

    /// Makes a draft of one small file. After a failure, none is left.
    pub(crate) async fn make_small_draft(&self, file: DraftFile, bytes: Bytes) -> Result<SmallDraft, NodeProblem> {
        let draft = self.begin_draft(&file.path).await?;
        let filling = async {
            self.add_all_to_draft(draft, vec![(file, bytes)]).await?;
            self.preview_draft(draft).await
        };
        let preview = filling.await;
        if preview.is_err() {
            self.discard_draft(draft).await;
        }
        Ok(SmallDraft { draft, preview: preview? })
    }

    /// Returns the path and the date of a file in a draft.
    fn locate_in_draft(&self, draft: u32, file: &DraftFile) -> Result<(PathBuf, Option<SystemTime>), NodeProblem> {
        let source = self.contents.copies.find_draft(draft)?;
        let (folder, inside) = (source.parent().unwrap_or(&source), Path::new(&file.path));
        if let Some(name) = file.path.split(['/', '\\']).find(|name| !self.contents.copies.can_store(name)) {
            return Err(
                NodeProblem::usage(format!("the node's disk does not allow the name {name:?}")).advise("rename it")
            );
        }
        let path = folder.join(inside);
        if !inside.components().all(|part| matches!(part, Component::Normal(_))) || !path.starts_with(&source) {
            return Err(NodeProblem::usage(format!("{:?} is not inside this draft", file.path)));
        }
        Ok((path, file.modified.and_then(|at| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(at)))))
    }

    /// Reads a draft as publishing would, but announces nothing.
    pub(crate) async fn preview_draft(&self, draft: u32) -> Result<Preview, NodeProblem> {
        let (publications, path) = (self.clone(), self.contents.copies.find_draft(draft)?);
        let _writes_hash_trees = self.contents.publishing.read().await;
        run_blocking(move || {
            let (scan, outboards) = (Scan::take(&path, Extras::default())?, &publications.contents.outboards);
            let read = Source::read(&scan, "", &Reader::trusting(outboards), &mut |_, _| ControlFlow::Continue(()))?;
            let files = if path.is_dir() { read.entries.len() } else { 1 };
            Ok(Preview { files, size: read.size, ..describe_scan(&scan, read.warnings) })
        })
        .await
    }

    /// Says what publishing the user's own file or folder would share. It hashes nothing, so secrets inside files are found only later.
    pub(crate) async fn preview_path(&self, path: PathBuf) -> Result<Preview, NodeProblem> {
        if !path.is_absolute() {
            return Err(NodeProblem::usage("the node needs an absolute path"));
        }
        let (at, contents) = (path.clone(), self.contents.clone());
        let looking = self.node.run_in(&at, move || {
            check_place(&path)?;
            let scan = Scan::take_own(&path, Extras::default(), &contents.fetched)?;
            let left_out = scan.folder.iter().flat_map(|folder| folder.left_out.sentences(&path));
            Ok(describe_scan(&scan, left_out.collect()))
        });
        looking.await
    }

    /// Publishes a draft. If that fails, it stays a draft.
    pub(crate) async fn publish_draft(
        &self,
        draft: u32,
        options: PublishRequest,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem> {
        let _permit = self.permits.publishing.begin().await;
        let path = self.contents.copies.find_draft(draft)?;
        let (contents, copy) = (self.contents.clone(), path.clone());
        let explain = |error| NodeProblem::failed(format!("cannot keep a copy of the files: {error}"));
        run_blocking(move || contents.copies.sync(&copy).map_err(explain)).await?;
        self.publish_copy(path, options, events).await?;
        self.discard_draft(draft).await;
        Ok(())
    }

    /// Publishes one of several drafts that share a request. It stops if the draft is discarded, or once the caller `has_gone`.
    pub(crate) async fn publish_order(
        &self,
        order: DraftOrder,
        has_gone: impl Future<Output = ()>,
    ) -> Result<PublishedDraft, NodeProblem> {
        let ended = self.contents.copies.watch_draft(order.draft)?;
        let (sender, events) = mpsc::channel(1);
        let publishing = self.publish_draft(order.draft, order.options, sender);
        let stop = async {
            tokio::select! {
                () = ended.cancelled() => {}
                () = has_gone => {}
            }
        };
        let (published, collected) = tokio::join!(publishing, collect_events(events, stop));
        published?;
        collected.ok_or_else(|| NodeProblem::new(Code::Interrupted, "nobody waits for the link any more"))
    }

    /// Ends a draft. Its files are deleted unless they are published.
    pub(crate) async fn discard_draft(&self, draft: u32) {
        self.contents.copies.end_draft(draft);
        self.contents.remove_released().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::start_node;

    async fn add(publications: &Publications, draft: u32, path: &str) -> Result<(), NodeProblem> {
        let file = DraftFile { path: path.to_owned(), modified: Some(1_000_000) };
        publications.add_to_draft(draft, file, futures::stream::iter([Ok::<_, std::io::Error>("bytes")])).await
    }

    #[test]
    fn a_draft_takes_only_its_own_files_and_goes_when_it_is_discarded() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let publications = &node.service.publications;
            publications.begin_draft("../photos").await.unwrap_err();
            let draft = publications.begin_draft("photos").await.unwrap();
            let outside = dir.path().join("outside").display().to_string();
            for path in ["", "other/a", "photos/../../a", &outside] {
                add(publications, draft, path).await.unwrap_err();
            }
            for path in ["photos/coast/1.jpg", "photos/id_rsa", "photos/.hidden"] {
                add(publications, draft, path).await.unwrap();
            }
            publications.contents.remove_unused().await;
            let preview = publications.preview_draft(draft).await.unwrap();
            assert_eq!((preview.files, preview.size, preview.warnings.len()), (1, 5, 2), "{preview:?}");
            let source = publications.contents.copies.find_draft(draft).unwrap();
            let modified = source.join("coast/1.jpg").metadata().unwrap().modified().unwrap();
            assert_eq!(modified, SystemTime::UNIX_EPOCH + Duration::from_secs(1000));
            publications.discard_draft(draft).await;
            assert!(!source.parent().unwrap().exists());
            add(publications, draft, "photos/2.jpg").await.unwrap_err();
        });
    }

    #[test]
    fn discarding_a_draft_stops_its_order() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let publications = &node.service.publications;
            let file = DraftFile { path: "note.txt".to_owned(), modified: None };
            let draft = publications.make_small_draft(file, "a mistake".into()).await.unwrap().draft;
            // Another task publishes, so the file stays on the disk.
            let _publishing = publications.contents.publishing.read().await;
            let earlier_version = publications.sources.paths.lock(Path::new("note.txt")).await;
            let order = DraftOrder { draft, options: PublishRequest::default() };
            let discarding = async {
                net.advance(Duration::from_secs(1)).await;
                publications.discard_draft(draft).await;
                net.advance(Duration::from_secs(1)).await;
                drop(earlier_version);
            };
            let (published, ()) = tokio::join!(publications.publish_order(order, std::future::pending()), discarding);
            assert_eq!(published.unwrap_err().code, Code::Interrupted);
            assert!(publications.list_publications().await.unwrap().is_empty());
        });
    }
}
