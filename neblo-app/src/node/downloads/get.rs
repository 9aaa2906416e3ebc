//! Runs `neblo get`: finds out which content is meant and where it goes, then starts its download or follows a running one.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use neblo_behaviour::Clock;
use neblo_protocol::interface::Hit;
use tokio::sync::mpsc;

use super::{
    destination::{CHECKING, View, choose_destination, compare_views, find_size},
    lookups::Found,
    new_versions::explain_change,
    progress::watch_download,
    request::{DownloadRequest, TIMEOUT},
};
use crate::{
    formats::{
        codes::{
            follow::FollowLink,
            link::{Inside, Kind, Link, Target, Wanted},
        },
        names::windows::{adapt_name, describe_change, explain_renaming},
    },
    model::{GetEvent, GetRequest},
    node::downloads::Downloads,
    problem::{Code, NextStep, NodeProblem},
    storage::{content::Root, store::Store},
};

/// Time after which a command learns that a drive has not answered yet. It prints that a second later.
const SLOW: Duration = Duration::from_secs(1);

impl Downloads {
    /// Downloads content, or watches a running download of it. Behind a `neblo-follow:` link, it goes on with a version that comes
    /// meanwhile.
    pub(crate) async fn get(&self, options: GetRequest, events: mpsc::Sender<GetEvent>) -> Result<(), NodeProblem> {
        let Some(link) = FollowLink::find(&options.target)? else {
            return self.get_wanted(self.node.parse_wanted(&options.target)?, None, &options, events).await;
        };
        let get =
            |version| self.get_wanted(Wanted::Whole(Target::Link(version)), Some(&link), &options, events.clone());
        let mut version = self.find_latest(link.clone(), options.allow_weak).await?;
        let mut result = get(version.clone()).await;
        while !options.stream
            && result.as_ref().is_err_and(|problem| matches!(problem.code, Code::NotFound | Code::Partial))
            && let Some(newer) =
                self.find_latest(link.clone(), options.allow_weak).await.ok().filter(|it| *it != version)
        {
            version = newer;
            match get(version.clone()).await {
                // A part of the last version has the destination now. Its problem says more.
                Err(problem) if problem.code == Code::Usage => break,
                newer => result = newer,
            }
        }
        result
    }

    async fn get_wanted(
        &self,
        wanted: Wanted,
        follow_link: Option<&FollowLink>,
        options: &GetRequest,
        events: mpsc::Sender<GetEvent>,
    ) -> Result<(), NodeProblem> {
        let GetRequest { overwrite, allow_weak, hidden, timeout_ms, waiting, stream, folder, umask, waits, .. } =
            *options;
        let timeout = timeout_ms.map_or(TIMEOUT, Duration::from_millis);
        let (link, inside, known_hits) = match wanted {
            Wanted::Whole(Target::Link(link)) => (link, None, Vec::new()),
            Wanted::Whole(Target::Root(root)) => match self.find_earlier(root).await? {
                Some((link, inside)) => (link, Some(inside), Vec::new()),
                None => {
                    let (link, hits) = self.find_link(root, allow_weak).await?;
                    (link, None, hits)
                }
            },
            Wanted::Inside(inside) => {
                let (link, inside) = Box::pin(self.find_inside(inside, allow_weak, timeout)).await?;
                (link, Some(inside), Vec::new())
            }
        };
        let mut download = DownloadRequest {
            inside,
            overwrite,
            hidden,
            allow_weak,
            timeout,
            known_hits,
            waits,
            umask,
            follow_link: follow_link.filter(|_| link.kind == Kind::Collection).cloned(),
            ..DownloadRequest::new(link, PathBuf::new())
        };
        if stream {
            return Box::pin(self.stream_file(download, events, waiting)).await;
        }
        let (name, text, output) = (download.link.name.clone(), options.output.clone(), PathBuf::from(&options.output));
        let choosing = self.node.run_at(&output, move || {
            let destination = choose_destination(&text, &name, hidden)?;
            let existed = destination.exists();
            let view = folder.map_or(View::Shared, |folder| compare_views(&destination, &folder));
            Ok((destination, existed, view))
        });
        let (destination, existed, view) =
            tell_if_slow(self.node.clock(), choosing, &output, events.clone(), waiting).await?;
        download.destination = destination;
        if view == View::Other {
            return self.send_to_command(download, events, waiting).await;
        }
        if existed && waiting {
            let _reader_gone = events.send(GetEvent::Waiting { transfer: 0, reason: CHECKING.to_owned() }).await;
        }
        if existed && self.report_existing(&download, &events).await? {
            return Ok(());
        }
        if view == View::ReadOnly && download.link.kind == Kind::File {
            if !existed || overwrite {
                let (downloads, path) = (self.clone(), download.destination.clone());
                self.node.run_at(&download.destination, move || downloads.claim(&path)).await?;
            }
            return self.send_to_command(download, events, waiting).await;
        }
        let output = download.destination.display().to_string();
        let is_running = self.active.running().values().any(|it| it.writes_to(&output));
        if !is_running {
            // A running download may wait for more nodes.
            self.node.check_nodes("fetch", download.allow_weak).await?;
        }
        download.publisher = self.find_publisher(&download).await;
        // A script that names one version expects exactly its files.
        if existed && !overwrite && (waits || download.follow_link.is_some()) {
            download.is_update = self.list_updatable(&download).await?.contains(&download.destination);
        }
        self.send_warning(&events).await?;
        if let Some(message) = describe_new_name(&download) {
            let _reader_gone = events.send(GetEvent::Warning { message }).await;
        }
        for message in self.take_over_earlier(&download).await? {
            let _reader_gone = events.send(GetEvent::Warning { message }).await;
        }
        if events.is_closed() {
            // The reader is gone, and no other command knows this download well enough to stop it.
            return Ok(());
        }
        let started = self.start_download(download.clone()).await;
        if started.is_err() && !existed && self.report_existing(&download, &events).await? {
            // An identical request completed just before.
            return Ok(());
        }
        let running = started?;
        watch_download(running.progress.clone(), events, waiting).await
    }

    /// Sends the file to the command, which writes it to a folder that the node cannot see or change.
    async fn send_to_command(
        &self,
        download: DownloadRequest,
        events: mpsc::Sender<GetEvent>,
        waiting: bool,
    ) -> Result<(), NodeProblem> {
        if download.link.kind == Kind::Collection {
            return Err(explain_other_view(download.destination.parent().unwrap_or(&download.destination)));
        }
        Box::pin(self.stream_file(download, events, waiting)).await
    }

    /// Sends a warning if anonymity is weak.
    pub(super) async fn send_warning(&self, events: &mpsc::Sender<GetEvent>) -> Result<(), NodeProblem> {
        if let Some(message) = self.node.check_anonymity().await? {
            let _reader_gone = events.send(GetEvent::Warning { message }).await;
        }
        Ok(())
    }

    /// Whether the content is at its destination already. If so, it sends [`GetEvent::Done`].
    async fn report_existing(
        &self,
        download: &DownloadRequest,
        events: &mpsc::Sender<GetEvent>,
    ) -> Result<bool, NodeProblem> {
        let (link, path) = (download.link.clone(), download.destination.clone());
        let size = self.node.run_at(&download.destination, move || Ok(find_size(&link, &path))).await?;
        if let Some(bytes) = size {
            let done = GetEvent::Done {
                path: download.destination.display().to_string(),
                root: hex::encode(download.link.root),
                bytes,
                milliseconds: 0,
                retries: 0,
            };
            let _reader_gone = events.send(done).await;
        }
        Ok(size.is_some())
    }

    /// Finds an earlier download of a part of a folder. Leaders do not know its root.
    async fn find_earlier(&self, root: Root) -> Result<Option<(Link, Inside)>, NodeProblem> {
        let find = move |store: &Store| {
            let earlier = store.last_download_of(&root)?;
            let inside = earlier.as_ref().map_or(Ok(None), |earlier| store.download_inside(earlier.id))?;
            Ok(earlier.map(|earlier| earlier.target).zip(inside))
        };
        let found = self.node.store().run(find).await?;
        Ok(found.and_then(|(link, inside)| Some((link.parse().ok()?, Inside::read(&inside)?))))
    }

    /// Finds the link of a root.
    pub(super) async fn find_link(&self, root: Root, allow_weak: bool) -> Result<(Link, Vec<Hit>), NodeProblem> {
        self.node.check_nodes("fetch", allow_weak).await?;
        let Found { publishers: found, has_changed, is_unanswered } = self.find(root, allow_weak).await?;
        let found: Vec<_> = found.into_iter().filter_map(|(hit, metadata)| Some((hit, metadata?))).collect();
        if found.is_empty() && has_changed {
            return Err(explain_change());
        }
        let network = self.node.config().network.as_str();
        match found.first() {
            Some((_, metadata)) => {
                let link = metadata.link(network);
                // Hits with another length or kind are wrong or lies.
                let same = found.iter().filter(|(_, it)| it.len == link.len && it.kind == link.kind);
                let hits = same.map(|(hit, _)| hit.clone()).collect();
                Ok((link, hits))
            }
            None if is_unanswered => {
                Err(NodeProblem::new(Code::Unreachable, "the network does not answer").next(NextStep::WaitUntilReady))
            }
            None => Err(NodeProblem::new(Code::NotFound, "nobody shares this now")
                .advise("check the root; its publisher may come back: try again later")),
        }
    }
}

pub(super) fn explain_other_view(folder: &Path) -> NodeProblem {
    NodeProblem::failed(format!(
        "the node sees another folder at {}: it runs in a container, or has its own /tmp",
        folder.display()
    ))
    .next(NextStep::ChooseFolder)
}

/// Tells the user if the disk cannot have the publisher's name.
fn describe_new_name(download: &DownloadRequest) -> Option<String> {
    let (old, new) = (&download.link.name, download.destination.file_name()?.to_str()?);
    (old != new && adapt_name(old) == new).then(|| explain_renaming(&describe_change(old, new)))
}

/// Waits for `looking`. If it takes long, the command learns which drive it waits for.
async fn tell_if_slow<T>(
    clock: &Clock,
    looking: impl Future<Output = T>,
    path: &Path,
    events: mpsc::Sender<GetEvent>,
    waiting: bool,
) -> T {
    let mut looking = pin!(looking);
    tokio::select! {
        biased;
        looked = &mut looking => return looked,
        () = clock.sleep(SLOW) => {}
    }
    if waiting {
        let reason = format!("the drive at {} has not answered yet", path.parent().unwrap_or(path).display());
        let _reader_gone = events.send(GetEvent::Waiting { transfer: 0, reason }).await;
    }
    looking.await
}
