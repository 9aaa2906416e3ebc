//! Publishes new versions of files and folders by itself, if their user wants that.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;

use super::{
    ledger::{Choices, Event, Version},
    scan::{SETTLED_AFTER, Scan},
};
use crate::{
    model::{FollowRequest, PublishEvent, PublishRequest, write_warning},
    node::publications::Publications,
    problem::NodeProblem,
    storage::{store::Store, traces::list_examples},
};

impl Publications {
    /// Saves whether the user wants each new version to be published. After a yes, it looks for one at once.
    pub(crate) async fn choose_to_follow(
        &self,
        FollowRequest { paths, follow }: FollowRequest,
    ) -> Result<(), NodeProblem> {
        let paths: BTreeSet<_> = paths.into_iter().collect();
        let mut chosen = self.node.store().run(Store::publications).await?;
        chosen.retain(|it| paths.contains(&it.path.display().to_string()));
        let rows = chosen.into_iter().map(|it| it.row).collect();
        self.executor.apply_to_each(rows, || Event::FollowChosen(follow)).await
    }

    /// Publishes the new version of a source that is followed. `has_changed` says whether published files differ.
    /// Returns the time for reading it, or `None` if there is nothing new, or not yet.
    pub(super) async fn publish_new_version(&self, version: &Version, has_changed: bool) -> Option<Duration> {
        let published = self.try_new_version(version, has_changed).await;
        // The next check tries again.
        let explain =
            |NodeProblem { message, next, .. }| next.map(|step| write_warning(&message, &step)).unwrap_or(message);
        self.executor.report(version.publication.row, Event::Obstacle(published.clone().err().map(explain))).await;
        let took = published.ok()??;
        tracing::info!(target: "neblo", "the new version of something that you share is published");
        Some(took)
    }

    async fn try_new_version(&self, version: &Version, has_changed: bool) -> Result<Option<Duration>, NodeProblem> {
        let clock = self.node.clock();
        let options = PublishRequest {
            path: version.source_path().display().to_string(),
            name: Some(version.publication.metadata.name.clone()),
            again: true,
            is_automatic: true,
            ..PublishRequest::default()
        };
        let (last, request, contents) = (version.clone(), options.clone(), self.contents.clone());
        let node = self.node.clone();
        let looking = self.node.run_in(version.source_path(), move || {
            last.check_drive(&request)?;
            let mut scan = Scan::take_own(last.source_path(), last.choices.extras(), &contents.fetched)?;
            let is_same = Some(scan.digest()) == last.choices.digest;
            let is_busy = !is_same && !scan.leave_out_busy(node.clock().system_time()).is_empty();
            Ok((is_same || Some(scan.digest()) == last.choices.digest, is_busy))
        });
        let (is_same, is_busy) = looking.await?;
        if is_same && !has_changed && !self.is_outranked(&version.choices).await {
            return Ok(None);
        }
        if is_busy {
            // Somebody may just have saved a file. Only one that is still busy afterwards stays out.
            clock.sleep(SETTLED_AFTER).await;
        }
        let (events, mut lines) = mpsc::channel(1);
        let (began, mut took) = (clock.now(), None);
        let watching = async {
            while let Some(event) = lines.recv().await {
                if event == PublishEvent::Announcing {
                    took = Some(clock.elapsed(began));
                }
            }
        };
        futures::join!(self.publish(options, events), watching).0.map(|()| took)
    }

    /// Whether the catalogue has a higher number for this link. That happens after a backup was restored.
    async fn is_outranked(&self, choices: &Choices) -> bool {
        let Some(signer) = &choices.signer else { return false };
        self.node.find_highest_number(&signer.key()).await > signer.number
    }
}

/// Says which files have not come to rest.
pub(super) fn describe_busy(names: &[String]) -> Option<String> {
    Some(format!("not shared while a program writes to them: {}", list_examples(names)?))
}
