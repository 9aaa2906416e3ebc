//! Waits for publishers who are away, for days if need be.

use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::request::DownloadRequest;
use crate::{
    node::downloads::Downloads,
    problem::{Code, NodeProblem},
};

/// Shortest and longest pause between lookups while all publishers are away. In between, it is a tenth of the time that they have been
/// away. A laptop that slept for an hour is found within six minutes, and a lookup may reach all leaders.
const LOOK_FOR_PUBLISHER: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(600)];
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
        id: u64,
    ) -> Result<(), NodeProblem> {
        let clock = self.node.clock();
        let (root, since) = (download.publication().root, clock.now());
        // The commands that have waited get their answer now. One that comes later wants another try.
        clock.sleep(ANSWERED_WITHIN).await;
        let [shortest, longest] = LOOK_FOR_PUBLISHER;
        loop {
            let pause = (clock.elapsed(since) / 10).clamp(shortest, longest);
            if clock.timeout(pause, self.wait_for_command(id)).await.is_ok() {
                return Ok(());
            }
            let allow_weak = *allow_weak.borrow();
            let look = async || self.find(root, allow_weak).await;
            // Its own network may be down.
            let Ok(found) = look().await else { continue };
            if !found.publishers.is_empty() {
                return Ok(());
            }
            if let Err(changed) = self.check_for_change(root, allow_weak, found.has_changed).await {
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
}
