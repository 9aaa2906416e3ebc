//! Progress of a download, and the events for commands that watch it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use neblo_behaviour::Clock;
use tokio::sync::{mpsc, watch};

use crate::{
    model::{GetEvent, Transfer, TransferState},
    problem::NodeProblem,
};

#[derive(Clone, Debug)]
pub(super) struct DownloadProgress {
    pub(super) transfer: Transfer,
    /// Disk space that its files and folders take besides the content.
    pub(super) overhead: u64,
    /// Bytes on disk from an earlier run.
    pub(super) resumed: u64,
    pub(super) publishers: usize,
    pub(super) streams: u64,
    pub(super) retries: u32,
    /// Warnings for its user.
    pub(super) warnings: Vec<String>,
    /// When the publisher that sent the first data was connected.
    connected_at: Option<(Clock, Instant)>,
    /// How often its publishers stayed away for too long.
    pub(super) absences: u32,
    /// The answer for the commands that waited then. The download itself goes on.
    absence: Option<NodeProblem>,
    /// Whether the last lookup has shown that nobody lists its content.
    pub(super) is_unshared: bool,
    pub(super) ended: Option<Result<PathBuf, NodeProblem>>,
}

impl DownloadProgress {
    pub(super) fn new(transfer: Transfer, publishers: usize) -> Self {
        Self {
            transfer,
            overhead: 0,
            resumed: 0,
            publishers,
            streams: 0,
            retries: 0,
            warnings: Vec::new(),
            connected_at: None,
            absences: 0,
            absence: None,
            is_unshared: false,
            ended: None,
        }
    }

    /// Disk space that the download takes when it is complete.
    pub(super) fn space(&self) -> u64 {
        self.transfer.total.saturating_add(self.overhead)
    }

    /// Records the bytes on disk when a download starts or tries again.
    pub(super) fn record_resumed(&mut self, there: u64) {
        if self.streams == 0 {
            self.resumed = there;
        }
        self.transfer.done = there;
    }

    /// Records received data.
    pub(super) fn record_data(&mut self, done: u64, streams: u64) {
        self.transfer.done = done;
        self.streams = streams;
        self.transfer.state = TransferState::Running;
        self.transfer.reason = None;
    }

    /// Records the next step. The reason of an earlier failure stays, because it says more.
    pub(super) fn record_step(&mut self, step: &str) {
        self.transfer.reason.get_or_insert_with(|| step.to_owned());
    }

    /// Records a connected publisher.
    pub(super) fn record_connected(&mut self, clock: &Clock) {
        self.is_unshared = false;
        if self.streams == 0 {
            self.connected_at = Some((clock.clone(), clock.now()));
        }
        self.transfer.reason = Some("the publisher is connected, but has sent nothing yet".to_owned());
    }

    /// Records that no stream can be opened for now.
    pub(super) fn record_wait(&mut self, reason: String) {
        self.transfer.state = TransferState::Waiting;
        self.transfer.reason = Some(reason);
    }

    /// Records that the cause of a wait is gone.
    pub(super) fn end_wait(&mut self) {
        self.is_unshared = false;
        self.transfer.state = TransferState::Searching;
        self.transfer.reason = None;
    }

    /// Records that the download waits for its publishers alone, without the commands.
    pub(super) fn record_absence(&mut self, answer: NodeProblem) {
        self.record_wait(answer.message.clone());
        self.absences = self.absences.saturating_add(1);
        self.absence = Some(answer);
    }

    /// Records a broken stream.
    pub(super) fn record_break(&mut self, reason: String) {
        self.retries = self.retries.saturating_add(1);
        self.record_wait(reason);
    }

    fn milliseconds(&self) -> u64 {
        let took = self.connected_at.as_ref().map_or(0, |(clock, since)| clock.elapsed(*since).as_millis());
        u64::try_from(took).unwrap_or(u64::MAX)
    }
}

/// Returns the number that users see for a row of the database.
pub(super) fn to_id(row: i64) -> u64 {
    u64::try_from(row).unwrap_or_default()
}

/// Everything already sent to one watcher.
#[derive(Debug, Default)]
struct SentEvents {
    started: bool,
    done: Option<u64>,
    retries: u32,
    warnings: usize,
    /// Whether to report delays.
    waiting: bool,
    /// Reasons already sent. It is cleared when data arrives.
    reasons: BTreeSet<String>,
}

impl SentEvents {
    /// Returns the events that its watcher has not seen.
    fn update(&mut self, now: &DownloadProgress) -> Vec<GetEvent> {
        let transfer = &now.transfer;
        let mut news: Vec<_> = now.warnings.iter().skip(self.warnings).cloned().map(warning).collect();
        self.warnings = now.warnings.len();
        let runs = transfer.state == TransferState::Running;
        if !self.started && (runs || matches!(now.ended, Some(Ok(_)))) {
            self.started = true;
            news.push(GetEvent::Started {
                transfer: transfer.id,
                name: transfer.name.clone(),
                resumed: now.resumed,
                total: transfer.total,
                publishers: now.publishers,
            });
        }
        if self.started && self.done != Some(transfer.done) {
            self.done = Some(transfer.done);
            self.reasons.clear();
            news.push(GetEvent::Progress { done: transfer.done, total: transfer.total, streams: now.streams });
        }
        if now.retries > self.retries {
            self.retries = now.retries;
            let reason = transfer.reason.clone().unwrap_or_default();
            self.reasons.insert(reason.clone());
            news.push(GetEvent::Retrying { reason, attempt: now.retries });
        }
        if let Some(reason) = transfer.reason.as_ref().filter(|_| self.waiting && !runs && now.ended.is_none())
            && self.reasons.insert(reason.clone())
        {
            news.push(GetEvent::Waiting { transfer: transfer.id, reason: reason.clone() });
        }
        if let Some(Ok(path)) = &now.ended {
            news.push(GetEvent::Done {
                path: path.display().to_string(),
                root: transfer.root.clone(),
                bytes: transfer.total,
                milliseconds: now.milliseconds(),
                retries: now.retries,
            });
        }
        news
    }
}

fn warning(message: String) -> GetEvent {
    GetEvent::Warning { message }
}

/// Sends progress to `events` until the download ends. `waiting` adds the reasons for delays.
pub(super) async fn watch_download(
    mut progress: watch::Receiver<DownloadProgress>,
    events: mpsc::Sender<GetEvent>,
    waiting: bool,
) -> Result<(), NodeProblem> {
    let mut sent = SentEvents { waiting, ..SentEvents::default() };
    let absences = progress.borrow().absences;
    loop {
        let now = progress.borrow_and_update().clone();
        for event in sent.update(&now) {
            if events.send(event).await.is_err() {
                return Ok(());
            }
        }
        if let Some(ended) = now.ended {
            return ended.map(drop);
        }
        if let Some(absence) = now.absence.filter(|_| now.absences != absences) {
            return Err(absence);
        }
        tokio::select! {
            changed = progress.changed() => if changed.is_err() {
                return Err(NodeProblem::failed("the download stopped because of a bug"));
            },
            () = events.closed() => return Ok(()),
        }
    }
}

/// A download with `done` bytes that waits for `reason`.
#[cfg(test)]
pub(super) fn progress_at(done: u64, reason: Option<&str>) -> DownloadProgress {
    let transfer = Transfer {
        id: 3,
        name: "a".into(),
        root: String::new(),
        output: "/a".into(),
        state: TransferState::Searching,
        done,
        total: 10_000,
        reason: reason.map(str::to_owned),
    };
    DownloadProgress::new(transfer, 0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn reasons(news: &[GetEvent]) -> Vec<&str> {
        let reasons = news.iter().filter_map(|event| match event {
            GetEvent::Waiting { transfer: 3, reason } => Some(reason.as_str()),
            _ => None,
        });
        reasons.collect()
    }

    #[test]
    fn each_reason_to_wait_is_reported_once_until_data_arrives() {
        let (mut now, mut sent) = (progress_at(0, None), SentEvents { waiting: true, ..SentEvents::default() });
        now.record_step("looking");
        assert_eq!(reasons(&sent.update(&now)), ["looking"]);
        for expected in [&["no answer"][..], &[]] {
            now.record_wait("no answer".into());
            now.record_step("looking");
            assert_eq!(reasons(&sent.update(&now)), expected);
        }
        now.record_data(5, 1);
        let news = sent.update(&now);
        assert!(matches!(news[..], [GetEvent::Started { resumed: 0, .. }, GetEvent::Progress { done: 5, .. }]));
        now.record_wait("no answer".into());
        assert_eq!(reasons(&sent.update(&now)), ["no answer"]);
        now.record_data(6, 1);
        now.record_break("cut".into());
        let news = sent.update(&now);
        assert!(matches!(news[..], [GetEvent::Progress { done: 6, .. }, GetEvent::Retrying { attempt: 1, .. }]));
    }

    #[tokio::test]
    async fn commands_do_not_wait_for_a_publisher_who_stays_away() {
        let (sender, progress) = watch::channel(progress_at(0, None));
        for _ in 0..2 {
            let (events, _received) = mpsc::channel(9);
            let watching = crate::tasks::spawn(watch_download(progress.clone(), events, true));
            while sender.receiver_count() < 2 {
                tokio::task::yield_now().await;
            }
            tokio::task::yield_now().await;
            sender.send_modify(|progress| progress.record_absence(NodeProblem::failed("away")));
            assert_eq!(watching.await.unwrap().unwrap_err().message, "away");
        }
        assert!(progress.borrow().ended.is_none());
    }

    #[test]
    fn bytes_of_this_run_do_not_count_as_resumed_when_it_tries_again() {
        let mut now = progress_at(0, None);
        now.record_resumed(100);
        now.record_data(200, 1);
        now.record_wait("too few subgroup members".into());
        now.record_resumed(200);
        assert_eq!((now.resumed, now.transfer.done), (100, 200));
    }

    #[test]
    fn the_time_of_a_download_includes_its_first_window() {
        neblo_testing::run(async |net| {
            let mut now = progress_at(0, None);
            now.record_connected(net.clock());
            net.advance(Duration::from_secs(9)).await;
            now.record_data(5, 1);
            // Another stream follows.
            now.record_connected(net.clock());
            assert_eq!(now.milliseconds(), 9_000);
        });
    }

    #[test]
    fn a_download_that_fails_before_its_first_byte_never_started() {
        let (mut now, mut sent) = (progress_at(0, None), SentEvents::default());
        now.ended = Some(Err(NodeProblem::failed("x")));
        assert_eq!(sent.update(&now), []);
        now.ended = Some(Ok("/a".into()));
        assert!(matches!(sent.update(&now).last(), Some(GetEvent::Done { milliseconds: 0, .. })));
    }
}
