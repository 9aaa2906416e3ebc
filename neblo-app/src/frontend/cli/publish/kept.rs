//! `neblo publish --wait-kept`.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Env, polling::find_listed};
use crate::{
    frontend::api::{Client, KeeperAnswer, ListedPublication, NodeUse, Status},
    problem::{Code, Problem},
};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A list of thousands keeps the node from serving the keeper. So the pause takes this many times as long, up to the longest one.
const PAUSE_FACTOR: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

/// Returns how long the command waits while keepers answer so. `sent_for` is the time for which the node has been sending.
fn choose_patience(answer: Option<KeeperAnswer>, sent_for: Duration) -> Duration {
    match answer {
        // The keeper tries again after a failure, and its row follows a moment later.
        Some(KeeperAnswer::Declined) => Duration::from_secs(8),
        // The keeper may be restarting.
        None => Duration::from_secs(60),
        // After the last byte, it reads all again.
        Some(KeeperAnswer::Unknown) => Duration::from_secs(75).saturating_add(sent_for),
        // It may be busy with others' films.
        Some(KeeperAnswer::Expected) => Duration::from_secs(3_600).saturating_add(sent_for),
    }
}

fn explain(name: &str, answer: Option<KeeperAnswer>) -> Problem {
    let (code, why) = match answer {
        Some(KeeperAnswer::Declined) => (Code::Failed, "no keeper that is online can take it"),
        None => (Code::Unreachable, "no keeper is online"),
        Some(_) => (Code::Unreachable, "no keeper fetches it"),
    };
    Problem::new(code, format!("{name} is published, but only this computer has it: {why}"))
        .hint("`neblo keep` on the keeper shows its room and its trouble; it gets a copy later if you stay online")
}

/// Waits until another computer has a copy of each of these publications, or of its next version.
pub(super) async fn wait_until_kept(env: &Env, client: &Client, links: &BTreeSet<String>) -> Result<(), Problem> {
    let (mut paths, mut said) = (BTreeSet::<String>::new(), "");
    let (mut last_answer, mut since, mut sent_for) = (None, Instant::now(), Duration::ZERO);
    loop {
        let asked_at = Instant::now();
        let mut listed = find_listed(client, links, &paths).await?;
        let pause = LOOK_EVERY.max(asked_at.elapsed().saturating_mul(PAUSE_FACTOR)).min(LONGEST_PAUSE);
        let is_new_version = |it: &ListedPublication| it.follow && paths.contains(it.source_path());
        listed.retain(|it| links.contains(&it.publication.link) || is_new_version(it));
        paths = listed.iter().filter(|it| it.follow).map(|it| it.source_path().to_owned()).collect();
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
        let status: Status = client.get("/v1/status").await?;
        if status.keepers == 0 {
            return Err(Problem::new(Code::NotFound, "it is published, but no other computer keeps copies")
                .hint("on a computer that is always on: neblo keep 200GB"));
        }
        // It waits for those that a keeper takes, and names another one at the end.
        listed.retain(|it| it.copies == Some(0) || it.awaits_previews);
        let Some((answer, name)) = listed.iter().map(|it| (it.keeper_answer, &it.publication.name)).max() else {
            continue;
        };
        let is_sending = answer > Some(KeeperAnswer::Declined) && client.get::<NodeUse>("/v1/use").await?.uploads > 0;
        if std::mem::replace(&mut last_answer, answer) != answer || is_sending {
            since = Instant::now();
            sent_for += if is_sending { pause } else { Duration::ZERO };
        }
        if since.elapsed() > choose_patience(answer, sent_for) {
            return Err(explain(name, answer));
        }
        let news = if answer.is_some() {
            "waiting until a keeper has a copy"
        } else {
            "waiting for a keeper: none is online now"
        };
        if std::mem::replace(&mut said, news) != news {
            env.out.say(news);
        }
        sleep(pause).await;
    }
}
