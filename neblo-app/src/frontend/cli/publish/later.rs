//! The end of `neblo publish --later`: waits for the thumbnails, and says when the publication appears.

use std::collections::BTreeSet;
use std::time::Duration;

use super::polling::find_listed;
use crate::{
    formats::units::describe_moment,
    frontend::{api::Client, cli::Env},
    problem::Problem,
};

const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Reports on those of these publications that wait for a batch.
pub(super) async fn report_batch(env: &Env, client: &Client, links: &BTreeSet<String>) -> Result<(), Problem> {
    let waiting = async {
        loop {
            let mut listed = find_listed(client, links, &BTreeSet::new()).await?;
            listed.retain(|it| it.later && links.contains(&it.publication.link));
            // Thumbnails that missed the batch would tell when their publisher came back.
            if listed.iter().all(|it| !it.awaits_previews) {
                return Ok::<_, Problem>(listed);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let listed = env.say_if_slow("handing the thumbnails to the keeper", waiting).await?;
    if let Some(batch) = listed.iter().filter_map(|it| it.appears_at).max() {
        env.out
            .say(format_args!("a keeper holds it, and you may go offline; it appears on {}", describe_moment(batch)));
        env.out.say("the keeper has seen when you handed it over, and your first relay has seen the upload");
    }
    Ok(())
}
