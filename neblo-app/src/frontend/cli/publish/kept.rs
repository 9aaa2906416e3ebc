//! `neblo publish --wait-kept`.

use std::time::Duration;

use tokio::time::sleep;

use super::Env;
use crate::{
    api::{Client, CommandStatus, ListedPublication},
    problem::{Code, Problem},
};

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Waits until another computer has a copy of each of these publications, or of its next version.
pub(super) async fn wait_until_kept(env: &Env, client: &Client, links: &[String]) -> Result<(), Problem> {
    let (mut paths, mut said) = (Vec::new(), "");
    loop {
        let mut listed: Vec<ListedPublication> = client.get("/v1/publications").await?;
        let is_new_version = |it: &ListedPublication| it.follow && paths.iter().any(|path| path == it.source_path());
        listed.retain(|it| links.contains(&it.publication.link) || is_new_version(it));
        paths = listed.iter().map(|it| it.source_path().to_owned()).collect();
        if listed.is_empty() {
            return Err(Problem::new(Code::NotFound, "it was unpublished before a keeper had a copy"));
        }
        if let Some(forbidden) = listed.iter().find(|it| it.copies.is_none()) {
            return Err(Problem::usage(format!("keepers must not hold a copy of {}", forbidden.publication.name))
                .hint("publish it again with --copies, and with --listed if it is unlisted"));
        }
        if listed.iter().all(|it| it.copies > Some(0) && !it.awaits_previews) {
            env.out.say("a keeper has a copy: you can close this computer");
            return Ok(());
        }
        let status: CommandStatus = client.get("/v1/status").await?;
        let news = match (status.keepers, status.keepers_here) {
            (0, _) => {
                return Err(Problem::new(Code::NotFound, "it is published, but no other computer keeps copies")
                    .hint("on a computer that is always on: neblo keep 200GB"));
            }
            (_, 0) => "waiting for a keeper: none is online now",
            _ => "waiting until a keeper has a copy; if this takes long, `neblo keep` there shows whether it has room",
        };
        if std::mem::replace(&mut said, news) != news {
            env.out.say(news);
        }
        sleep(LOOK_EVERY).await;
    }
}
