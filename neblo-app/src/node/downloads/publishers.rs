//! Opens streams to the publishers of some content with the library's [`Finder`], and tells the user why a download waits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::Either;
use neblo_behaviour::internal::{AnonymousStream, Finder};
use neblo_protocol::{
    backoff::Backoff,
    client::AnonymitySet,
    interface::{Failure, Refusal},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::{
    lookups::{Found, NEW_VERSION_WAIT, WINDOW_AGAIN},
    progress::DownloadProgress,
    request::DownloadRequest,
};
use crate::{
    model::write_warning,
    node::{
        context::versions::{WINDOW, explain_lookup},
        downloads::Downloads,
        failure,
        steering::{MovingStream, Steering, has_moved},
        uploads::LocalStream,
    },
    problem::{Code, NextStep, NodeProblem},
    storage::content::Root,
    streams::transfer::{EarlyRequest, NoMoreSources, Sources, Status, StreamEnd},
};

/// Pauses after failures. The first is short, because a broken path is often repaired at once.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(200), longest: Duration::from_secs(5) };
/// Lookups without a publisher before a newer version counts as the reason. After a restart, its publisher may first
/// announce that one.
const MISSES_FOR_NEWER: u32 = 3;
/// Most downloads to disk at once. Further ones wait. Relays carry 32 streams of this node, and its publications and
/// services need the others.
const MAX_AT_ONCE: usize = 24;

/// Limits how many downloads work at once.
#[derive(Debug)]
pub(super) struct Turns {
    /// For downloads that have a stream, or open their first one.
    pub(super) running: Arc<Semaphore>,
    /// For downloads whose publisher does not answer. They have no stream, and must not hold up the others.
    retrying: Arc<Semaphore>,
}

impl Default for Turns {
    fn default() -> Self {
        Self { running: Arc::new(Semaphore::new(MAX_AT_ONCE)), retrying: Arc::new(Semaphore::new(MAX_AT_ONCE)) }
    }
}

/// The publishers of one content.
pub(super) struct Publishers {
    downloads: Downloads,
    download: DownloadRequest,
    root: Root,
    /// Whether the user accepts a small subgroup. It may change during the download.
    allow_weak: watch::Receiver<bool>,
    progress: watch::Sender<DownloadProgress>,
    after_restart: bool,
    steering: Steering,
    finder: Finder,
    /// Whether the finder has never had a hit or a lookup.
    is_finder_new: bool,
    /// Whether the finder has opened the last stream.
    is_listed: bool,
    /// The fault of the excluded publishers. Wrong data takes precedence over all other faults.
    fault: Option<NodeProblem>,
    /// Gives it a turn.
    turns: Arc<Semaphore>,
    /// Allows it to use a stream.
    turn: Option<OwnedSemaphorePermit>,
    /// Allows it to look for a publisher after a failure, in place of its turn.
    retry_turn: Option<OwnedSemaphorePermit>,
    /// Whether its last stream has broken, or the last try has opened none.
    has_failed: bool,
    /// The time that the last stream to a listed row has needed to open.
    handshake_time: Duration,
    /// Failures since the last stream.
    failures: u32,
    has_read_own_copy: bool,
    /// Whether the content ever had a publisher.
    was_found: bool,
    /// Lookups without a publisher since the last one with any.
    absent: u32,
    /// When a publisher has last refused, because its file has changed or is gone.
    source_lost_at: Option<Instant>,
    /// The reason why no publishers are left.
    pub(super) problem: Option<NodeProblem>,
    /// Whether that is only because nobody offers the content now.
    pub(super) is_unknown: bool,
}

impl Publishers {
    pub(super) fn new(
        downloads: Downloads,
        download: &DownloadRequest,
        allow_weak: watch::Receiver<bool>,
        progress: watch::Sender<DownloadProgress>,
        turns: Arc<Semaphore>,
    ) -> Self {
        let root = download.publication().root;
        let counted = progress.clone();
        let count_remaining = move || {
            let transfer = &counted.borrow().transfer;
            transfer.total.saturating_sub(transfer.done)
        };
        Self {
            steering: Steering::for_download(downloads.node.clone(), root, count_remaining),
            is_finder_new: download.known_hits.is_empty(),
            is_listed: false,
            finder: downloads.create_finder(root).with_hits(download.known_hits.clone()),
            downloads,
            download: download.clone(),
            root,
            allow_weak,
            progress,
            after_restart: download.after_restart,
            // Known content is looked up until a publisher returns.
            was_found: download.after_restart || !download.known_hits.is_empty(),
            absent: 0,
            source_lost_at: None,
            fault: None,
            turns,
            turn: None,
            retry_turn: None,
            has_failed: false,
            handshake_time: Duration::ZERO,
            failures: 0,
            has_read_own_copy: false,
            problem: None,
            is_unknown: false,
        }
    }

    /// Gives a new finder the rows that the catalogue lists for the content. A lookup would read all rows to find them.
    async fn prime_finder(&mut self) {
        let root = self.root;
        let hits = self.downloads.node.catalogue.read(move |listing| listing.list_hits(root)).await.unwrap_or_default();
        self.is_finder_new = false;
        self.was_found |= !hits.is_empty();
        self.progress.send_modify(|progress| progress.publishers = progress.publishers.max(hits.len()));
        self.finder = self.downloads.create_finder(root).with_hits(hits);
    }

    /// Looks up publications of the content. A stream to the first publisher opens meanwhile.
    ///
    /// An error means that another lookup would not help.
    async fn look_up(&mut self, early: &[u8]) -> Result<(), NodeProblem> {
        self.progress.send_modify(|progress| progress.record_step("looking for somebody who offers it"));
        if self.finder.found().hits.is_empty() && self.steering.take_copy_retry() {
            self.finder = self.downloads.create_finder(self.root);
            self.finder.set_weak_anonymity(self.allows_weak());
        }
        let window = if self.was_found { WINDOW_AGAIN } else { WINDOW };
        let asked = self.finder.look_up(window).await.map_err(explain_lookup);
        self.finder.connect_ahead(early);
        self.finder.collect().await;
        let found = Found::read(&self.finder, &self.root, &mut self.downloads.node.rng());
        let count = found.publishers.len();
        self.was_found |= count > 0;
        let may_return = self.steering.expects_publisher();
        self.absent = if count == 0 && asked.is_ok() && !may_return { self.absent.saturating_add(1) } else { 0 };
        let is_unshared = self.absent > 0 && self.downloads.is_unshared(&found);
        self.progress.send_modify(|progress| progress.is_unshared = is_unshared);
        if found.has_changed && self.absent > 0 || self.absent >= MISSES_FOR_NEWER {
            self.download.allow_weak = *self.allow_weak.borrow();
            self.downloads.check_for_change(&self.download, found.has_changed).await?;
        }
        tracing::debug!(target: "neblo", found = count, ?asked, "looked for publishers");
        self.progress.send_modify(|progress| progress.publishers = progress.publishers.max(count));
        if !self.finder.has_next() {
            let why = self.explain_none(asked.as_ref().map(|()| &found));
            self.progress.send_modify(|progress| progress.record_wait(why));
        }
        self.check_lookup(asked).await
    }

    /// Fails if another lookup would not help.
    async fn check_lookup(&mut self, asked: Result<(), NodeProblem>) -> Result<(), NodeProblem> {
        match asked {
            Ok(()) if self.finder.has_next() => Ok(()),
            Ok(()) if !self.was_found && self.finder.is_unknown() => {
                let allow_weak = self.allows_weak();
                self.downloads.node.check_nodes("fetch", allow_weak).await?;
                self.is_unknown = true;
                Err(NodeProblem::new(Code::NotFound, "nobody shares this now")
                    .advise("ask for a new link, or try again later: its publisher may come back"))
            }
            // A publisher that refuses a changed file may share the new version a moment later.
            Ok(()) if self.absent < MISSES_FOR_NEWER || self.awaits_change_notice() => Ok(()),
            Ok(()) => self.fault.clone().map_or(Ok(()), Err),
            Err(problem) if problem.code == Code::NotRunning => Err(problem),
            Err(problem) => {
                // Other errors may pass.
                if self.ends_if_weak() && self.downloads.node.is_weak().await { Err(problem) } else { Ok(()) }
            }
        }
    }

    /// Returns whether a publisher may still announce why it has refused. A busy one needs longer for that than a few lookups take.
    fn awaits_change_notice(&self) -> bool {
        let clock = self.downloads.node.clock();
        self.source_lost_at.is_some_and(|lost_at| clock.elapsed(lost_at) < NEW_VERSION_WAIT)
    }

    fn allows_weak(&self) -> bool {
        let allow_weak = *self.allow_weak.borrow();
        self.downloads.node.has_command_consent(allow_weak)
    }

    /// Whether to give up if the subgroup has too few members. A download that has received data waits for more, up to its
    /// time limit. One without data ends, so that its user learns the reason at once. After a restart, `Downloads::fetch`
    /// does the waiting, because it has no time limit.
    fn ends_if_weak(&self) -> bool {
        !self.allows_weak() && (self.after_restart || self.progress.borrow().streams == 0)
    }

    /// Explains why no publisher was found.
    fn explain_none(&self, asked: Result<&Found, &NodeProblem>) -> String {
        if let Some(trouble) = self.downloads.node.diagnose() {
            return trouble.message;
        }
        match asked {
            Err(problem) => problem.message.clone(),
            Ok(found) if found.is_unanswered => "the network does not answer".to_owned(),
            // A circle lists the rows of absent publishers.
            Ok(found) if self.was_found && self.downloads.node.is_in_circle() && self.downloads.is_unshared(found) => {
                "it is no longer shared".to_owned()
            }
            Ok(_) if self.was_found => "its publisher is away, and nobody else offers it".to_owned(),
            Ok(_) => "nobody offers it now".to_owned(),
        }
    }
}

impl Sources for Publishers {
    type Stream = Either<MovingStream<AnonymousStream>, LocalStream>;

    async fn wait_for_turn(&mut self) {
        if self.has_turn() {
            return;
        }
        if self.has_failed {
            // This fails only if the semaphore is closed, which never happens.
            self.retry_turn = self.downloads.active.turns.retrying.clone().acquire_owned().await.ok();
            return;
        }
        self.turn = self.turns.clone().try_acquire_owned().ok();
        if self.turn.is_none() {
            let why = format!("{MAX_AT_ONCE} other downloads come first");
            self.progress.send_modify(|progress| progress.record_wait(why));
            self.turn = self.turns.clone().acquire_owned().await.ok();
            self.progress.send_modify(|progress| progress.transfer.reason = None);
        }
    }

    fn has_turn(&self) -> bool {
        self.turn.is_some() || self.retry_turn.is_some()
    }

    async fn open(&mut self) -> Result<Self::Stream, NoMoreSources> {
        self.open_any(&[]).await.map(|(stream, _)| stream)
    }

    async fn open_early(&mut self, first: &EarlyRequest) -> Result<(Self::Stream, bool), NoMoreSources> {
        // Publishers know only the root of the publication.
        let early = if *first.root() == self.root { first.encode() } else { Vec::new() };
        self.open_any(&early).await
    }

    fn handshake_time(&self) -> Duration {
        if self.is_listed { self.handshake_time } else { Duration::ZERO }
    }

    fn report_end(&mut self, end: &StreamEnd) {
        if has_moved(end) {
            return;
        }
        tracing::debug!(target: "neblo", %end, "a stream of a download has ended");
        self.steering.record_end(end);
        self.has_failed = true;
        if matches!(end, StreamEnd::Refused(Status::SourceLost)) {
            self.source_lost_at = Some(self.downloads.node.clock().now());
        }
        let at_fault = end.is_publishers_fault();
        self.progress.send_modify(|progress| {
            if at_fault { progress.record_wait(end.to_string()) } else { progress.record_break(end.to_string()) }
        });
        if at_fault
            && (!self.is_listed || self.finder.exclude_last())
            && self.fault.as_ref().is_none_or(|fault| fault.code != Code::Integrity)
        {
            self.fault = Some(explain_fault(end));
        }
    }
}

impl Publishers {
    async fn open_any(&mut self, early: &[u8]) -> Result<(<Self as Sources>::Stream, bool), NoMoreSources> {
        if let Some(stream) = self.open_own_copy() {
            return Ok((Either::Right(stream), false));
        }
        self.open_stream(early).await.map(|(stream, is_sent)| (Either::Left(stream), is_sent))
    }

    /// Reads a keeper's own copy, once, if too few are here for a path that leads back to it.
    ///
    /// Among four or more, a keeper fetches like everybody else. Otherwise, the others would know that no request for a kept file is its own.
    fn open_own_copy(&mut self) -> Option<LocalStream> {
        let node = &self.downloads.node;
        if self.has_read_own_copy || node.watcher.company().online.len() + 1 >= AnonymitySet::LEAST {
            return None;
        }
        let stream = self.downloads.kept.open_local(&self.root)?;
        (self.has_read_own_copy, self.is_listed) = (true, false);
        self.progress.send_modify(|progress| progress.record_connected(node.clock()));
        Some(stream)
    }

    /// Opens a stream with early data. Also returns whether the publisher has accepted that.
    ///
    /// It fails without a `problem` if it gave up its turn.
    async fn open_stream(&mut self, early: &[u8]) -> Result<(MovingStream<AnonymousStream>, bool), NoMoreSources> {
        let clock = self.downloads.node.clock().clone();
        loop {
            if self.has_failed && self.turn.is_some() {
                self.retry_turn = self.downloads.active.turns.retrying.clone().try_acquire_owned().ok();
                self.turn.take_if(|_| self.retry_turn.is_some());
            }
            let faster_paths = self.downloads.node.net.watch_faster_paths();
            let handle = self.downloads.node.choose_handle(self.allows_weak());
            let mut opened = self.steering.connect(&handle, early).await;
            self.is_listed = opened.is_none();
            if self.is_listed {
                opened = self.connect_to_listed(early).await?;
            }
            if let Some((stream, is_sent)) = opened {
                self.was_found = true;
                (self.failures, self.has_failed, self.retry_turn) = (0, false, None);
                self.turn = self.turn.take().or_else(|| self.turns.clone().try_acquire_owned().ok());
                if self.turn.is_none() {
                    return Err(NoMoreSources { why: "other downloads come first".to_owned() });
                }
                self.progress.send_modify(|progress| {
                    progress.publishers = progress.publishers.max(1);
                    progress.record_connected(&clock);
                });
                return Ok((self.steering.watch(stream, handle, faster_paths.cancelled_owned()), is_sent));
            }
            self.steering.record_outage();
            let pause = PAUSE.after(self.failures);
            (self.failures, self.has_failed) = (self.failures.saturating_add(1), true);
            if pause == PAUSE.longest {
                // Its publishers stay away, so another download may start.
                (self.turn, self.retry_turn) = (None, None);
                clock.sleep(pause).await;
                return Err(NoMoreSources { why: "its publishers are away".to_owned() });
            }
            clock.sleep(pause).await;
        }
    }

    /// Tries the next rows. `None` if none of them answers.
    async fn connect_to_listed(&mut self, early: &[u8]) -> Result<Option<(AnonymousStream, bool)>, NoMoreSources> {
        if self.steering.is_revoked() {
            // A keeper whose source has ended may close its streams before it knows the reason.
            self.fault.get_or_insert_with(|| explain_fault(&Status::NotOffered.into()));
        }
        if self.is_finder_new {
            self.prime_finder().await;
        }
        self.finder.set_weak_anonymity(self.allows_weak());
        if !self.finder.has_next() {
            self.look_up(early).await.map_err(|problem| self.end(problem))?;
        }
        if self.finder.has_next() {
            self.progress.send_modify(|progress| progress.record_step("a path to its publisher is being built"));
        }
        let began = self.downloads.node.clock().now();
        match self.finder.connect(early).await {
            Some((hit, Ok(opened))) => {
                self.handshake_time = self.downloads.node.clock().elapsed(began);
                self.steering.record_listed(&hit);
                Ok(Some(opened))
            }
            Some((_, Err(failure))) => self.check_failure(&failure).map(|()| None),
            None => Ok(None),
        }
    }

    /// Tells the user why no stream has opened. Fails if another try would not help.
    fn check_failure(&mut self, failure: &Failure) -> Result<(), NoMoreSources> {
        tracing::debug!(target: "neblo", %failure, "no stream to a publisher");
        if *failure == Failure::Closed || matches!(failure, Failure::TooWeak { .. }) && self.ends_if_weak() {
            return Err(self.end(failure::explain("fetch", failure)));
        }
        let why = match failure {
            Failure::NoPath | Failure::NoRoute => "the node is still finding a way to the others".to_owned(),
            Failure::TooWeak { .. } => failure::describe(failure),
            Failure::ServerIsFirstRelay => {
                let warning = write_warning(&failure::describe(failure), &NextStep::AllowWeak);
                if !self.progress.borrow().warnings.contains(&warning) {
                    self.progress.send_modify(|progress| progress.warnings.push(warning));
                }
                failure::describe(failure)
            }
            Failure::StreamRefused(Refusal::Full) => {
                "its publisher, or a relay on the way, has no room for another stream".to_owned()
            }
            Failure::StreamRefused(Refusal::Withdrawn) => "its publisher refuses: it has stopped sharing it".to_owned(),
            Failure::Gone => "its publisher does not answer: it is away, or has stopped sharing it".to_owned(),
            _ => format!("its publisher does not answer ({})", failure::describe(failure)),
        };
        let why = self.downloads.node.diagnose().map_or(why, |trouble| trouble.message);
        self.progress.send_modify(|progress| progress.record_wait(why));
        Ok(())
    }

    /// Records why another try would not help.
    fn end(&mut self, problem: NodeProblem) -> NoMoreSources {
        let why = problem.message.clone();
        self.problem = Some(problem);
        NoMoreSources { why }
    }
}

/// Describes a publisher's fault when no other publisher is left.
fn explain_fault(end: &StreamEnd) -> NodeProblem {
    let problem = match end {
        StreamEnd::BadData(_) => NodeProblem::new(
            Code::Integrity,
            "a publisher sent data that does not match this content; none of that was kept, and there is no other publisher",
        ),
        end => NodeProblem::new(Code::NotFound, format!("{end}, and there is no other publisher")),
    };
    problem.advise("try again later: another publisher may come")
}

#[cfg(test)]
mod tests {
    use super::{super::progress::progress_at, *};
    use crate::{
        formats::codes::link::{Kind, Link},
        node::tests::start_node,
        storage::content::SliceError,
    };

    #[test]
    fn only_a_download_with_data_waits_for_subgroup_members() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            // It has no subgroup.
            let node = start_node(&net, dir.path()).await;
            let download = DownloadRequest {
                timeout: Duration::from_secs(60),
                ..DownloadRequest::new(
                    Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::File },
                    "-".into(),
                )
            };
            let (allow_weak, allowed) = watch::channel(false);
            let (progress, _) = watch::channel(progress_at(2048, None));
            let turns = Arc::new(Semaphore::new(1));
            let mut publishers =
                Publishers::new(node.service.downloads.clone(), &download, allowed, progress.clone(), turns);
            let too_few = || Err(failure::explain("search", &Failure::TooWeak { members: 3 }));
            publishers.check_lookup(too_few()).await.unwrap_err();
            progress.send_modify(|progress| progress.record_data(4096, 1));
            publishers.check_lookup(too_few()).await.unwrap();
            publishers.after_restart = true;
            publishers.check_lookup(too_few()).await.unwrap_err();
            allow_weak.send_replace(true);
            publishers.check_lookup(too_few()).await.unwrap();
        });
    }

    #[test]
    fn a_download_waits_for_the_notice_of_a_change() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::File };
            let download = DownloadRequest::new(link, dir.path().join("a"));
            let (progress, _) = watch::channel(progress_at(0, None));
            let (downloads, turns) = (node.service.downloads.clone(), Arc::new(Semaphore::new(1)));
            let mut publishers = Publishers::new(downloads, &download, watch::channel(true).1, progress, turns);
            publishers.report_end(&StreamEnd::Refused(Status::SourceLost));
            (publishers.was_found, publishers.absent) = (true, MISSES_FOR_NEWER);
            publishers.check_lookup(Ok(())).await.unwrap();
            net.clock().sleep(NEW_VERSION_WAIT).await;
            let problem = publishers.check_lookup(Ok(())).await.unwrap_err();
            assert!(problem.message.contains("has changed or is gone"), "{problem}");
        });
    }

    #[test]
    fn further_downloads_wait_for_their_turn() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let link =
                Link { network: "neblo".into(), root: [5; 32], len: 100_000, name: "a".into(), kind: Kind::File };
            let download = DownloadRequest { timeout: WINDOW, ..DownloadRequest::new(link, dir.path().join("a")) };
            let (progress, mut seen) = watch::channel(progress_at(0, None));
            let (downloads, turns) = (node.service.downloads.clone(), &node.service.downloads.active.turns.running);
            let mut publishers = Publishers::new(downloads, &download, watch::channel(true).1, progress, turns.clone());
            let others = turns.clone().acquire_many_owned(MAX_AT_ONCE as u32).await.unwrap();
            let end_others = async {
                let reason =
                    seen.wait_for(|progress| progress.transfer.reason.is_some()).await.unwrap().transfer.reason.clone();
                assert!(reason.unwrap().contains("other downloads"));
                drop(others);
            };
            net.clock()
                .timeout(Duration::from_secs(20), async { futures::join!(publishers.wait_for_turn(), end_others) })
                .await
                .unwrap();
            assert_eq!(seen.borrow().transfer.reason, None);
            publishers.report_end(&StreamEnd::Idle(WINDOW));
            publishers.wait_for_turn().await;
            assert_eq!(turns.available_permits(), MAX_AT_ONCE - 1);
            // It gives its turn to others as soon as it looks for a publisher again.
            let others =
                net.clock().timeout(Duration::from_secs(20), turns.clone().acquire_many_owned(MAX_AT_ONCE as u32));
            tokio::select! {
                opened = publishers.open() => panic!("it has ended: {:?}", opened.err()),
                others = others => drop(others.unwrap().unwrap()),
            }
            assert!(publishers.turn.is_none());
            publishers.wait_for_turn().await;
            drop(publishers);
            assert_eq!(turns.available_permits(), MAX_AT_ONCE);
        });
    }

    #[test]
    fn a_lost_source_is_not_reported_as_wrong_data() {
        let wrong = explain_fault(&StreamEnd::BadData(SliceError::Mismatch { at: 0 }));
        assert_eq!(wrong.code, Code::Integrity);
        let lost = explain_fault(&StreamEnd::Refused(Status::SourceLost));
        assert_eq!(lost.code, Code::NotFound);
        assert!(lost.message.contains("has changed or is gone"), "{lost}");
    }
}
