//! Waits for publishers who are away, for days if need be.

use std::time::{Duration, SystemTime};

use neblo_behaviour::Failure;
use neblo_behaviour::internal::{CatalogueState, HandleExt, Hit};
use tokio::sync::watch;

use super::{progress::DownloadProgress, request::DownloadRequest};
use crate::{
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
};

/// Shortest and longest pause between tries while all publishers are away.
const PAUSE: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(600)];
/// Shortest time between two searches in a catalogue that keeps changing.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);
/// Time after its start at which a download stops waiting for publishers. A publication lasts as long, unless it is renewed.
const WAIT_FOR_PUBLISHER: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Time for commands to take their answer and end.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);
/// After a restart, a publisher announces all that it shares within this time.
const ANNOUNCES_WITHIN: Duration = Duration::from_secs(15);

impl Downloads {
    /// Waits until somebody offers the content again, or a command asks for it. Fails if there is a newer version.
    pub(super) async fn wait_for_publisher(
        &self,
        download: &DownloadRequest,
        allow_weak: &watch::Receiver<bool>,
        progress: &watch::Sender<DownloadProgress>,
    ) -> Result<(), NodeProblem> {
        let clock = self.node.clock();
        let id = progress.borrow().transfer.id;
        let root = download.publication().root;
        let (mut watcher, mut changes) = (self.node.watcher.clone(), self.node.catalogue.watch());
        let mut members = watcher.get().members;
        // The commands that have waited get their answer now. One that comes later wants another try.
        clock.sleep(ANSWERED_WITHIN).await;
        let mut since = clock.now();
        let mut next_try = since + PAUSE[0];
        // The rows that are known not to answer. `None` before the first try.
        let mut silent: Option<Vec<Hit>> = None;
        loop {
            tokio::select! {
                biased;
                () = self.wait_for_command(id) => return Ok(()),
                () = clock.sleep_until(next_try) => {
                    silent = Some(Vec::new());
                    next_try = clock.now() + self.choose_pause(clock.elapsed(since));
                }
                Ok(()) = watcher.changed() => {
                    let before = std::mem::replace(&mut members, watcher.get().members);
                    if members.iter().any(|member| !before.contains(member)) {
                        // In a circle, a publisher takes its rows over some seconds after it has joined. No change shows that.
                        since = clock.now();
                        next_try = next_try.min(since + PAUSE[0]);
                    }
                    continue;
                }
                Ok(()) = changes.changed(), if self.node.catalogue.state() == CatalogueState::Whole => {
                    clock.sleep(SEARCH_PAUSE).await;
                }
            }
            let Some(silent) = &mut silent else { continue };
            let allow_weak = *allow_weak.borrow();
            let look = async || self.find(root, allow_weak).await;
            let found = match look().await {
                Ok(found) => found,
                // Its own network may be down.
                Err(problem) => {
                    tracing::debug!(target: "neblo", %problem, "cannot look for a publisher who is away");
                    continue;
                }
            };
            progress.send_modify(|progress| progress.is_unshared = self.is_unshared(&found));
            for (hit, _) in &found.publishers {
                if !silent.contains(hit) && self.may_answer(hit, allow_weak).await {
                    return Ok(());
                }
            }
            *silent = found.publishers.into_iter().map(|(hit, _)| hit).collect();
            if !silent.is_empty() {
                continue;
            }
            if let Err(changed) = self.check_for_change(download, found.has_changed).await {
                clock.sleep(ANNOUNCES_WITHIN).await;
                return if look().await.is_ok_and(|found| !found.publishers.is_empty()) {
                    Ok(())
                } else {
                    Err(changed)
                };
            }
            let started = self.node.store().run(move |store| store.download(id.cast_signed())).await?;
            let age = started.and_then(|it| u64::try_from(it.created).ok()).map(Duration::from_secs);
            if age.and_then(|started| clock.system_time().duration_since(SystemTime::UNIX_EPOCH + started).ok())
                > Some(WAIT_FOR_PUBLISHER)
            {
                return Err(NodeProblem::new(Code::Unreachable, "nobody has offered it for 30 days"));
            }
        }
    }

    /// Chooses the pause before the next try, from the time without news.
    ///
    /// With a whole catalogue, news wake the download, so the pauses double. Without one, a laptop that slept for an hour is found
    /// within six minutes.
    fn choose_pause(&self, without_news: Duration) -> Duration {
        let is_whole = self.node.catalogue.state() == CatalogueState::Whole;
        (without_news / if is_whole { 1 } else { 10 }).clamp(PAUSE[0], PAUSE[1])
    }

    /// Returns false if the leader says that nobody is behind a row. A circle lists the rows of absent publishers.
    async fn may_answer(&self, hit: &Hit, allow_weak: bool) -> bool {
        if self.node.is_at_present_keeper(hit) {
            return true;
        }
        let allow_weak = self.node.has_command_consent(allow_weak);
        !matches!(self.node.handle().connect(hit, allow_weak).await, Err(Failure::Gone))
    }
}
