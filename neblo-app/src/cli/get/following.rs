//! `neblo get --follow`.

use std::path::Path;
use std::time::Duration;

use neblo_platform::signals::Signals;
use tokio::time::sleep;

use super::Get;
use crate::{
    cli::{Env, wanted::find_latest},
    codes::follow::FollowLink,
    problem::{Code, Problem},
};

/// The pause between two looks begins here after each change, because more changes often follow.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
/// It doubles up to this. Publishers look at their files once a minute.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

impl Get {
    /// Downloads each version until the user ends the command.
    pub(super) async fn fetch_versions(mut self, env: &Env, text: &str, into: &Path) -> Result<(), Problem> {
        let link = FollowLink::find(text)?.ok_or_else(|| {
            Problem::usage("only a link that begins with neblo-follow: can be followed")
                .hint("ask its publisher for the link from `neblo publish --follow`")
        })?;
        let mut signals = Signals::listen_without_hangup()
            .map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?;
        // Otherwise a second version would land inside the first one.
        if !into.is_dir() {
            return Err(Problem::usage(format!("{} is not a folder", into.display()))
                .hint("name a folder that exists; all versions go into it, under their own name"));
        }
        let (mut fetched, mut said, mut warned, mut pause) = (None, None, Vec::new(), Duration::ZERO);
        loop {
            let looking = async {
                // Leaders must not recognise this node by its rhythm.
                sleep(rand::random_range(pause / 2..=pause)).await;
                find_latest(env, &link, self.allow_weak).await
            };
            let latest = tokio::select! {
                latest = looking => latest,
                () = signals.wait_for_signal() => return Ok(()),
            };
            pause = (pause * 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            let result = match latest {
                Ok(latest) if fetched.as_ref() == Some(&latest) => continue,
                Ok(latest) => self.fetch(env, &latest, into, &mut warned).await.map(|()| latest),
                Err(problem) => Err(problem),
            };
            match result {
                Ok(latest) => (fetched, said, pause, self.overwrite) = (Some(latest), None, SHORTEST_PAUSE, true),
                Err(problem) if matches!(problem.code, Code::Usage | Code::Failed | Code::Interrupted) => {
                    return Err(problem);
                }
                Err(problem) if said.as_ref() == Some(&problem.message) => {}
                Err(problem) => env.out.say(format_args!("waiting: {}", said.insert(problem.message))),
            }
        }
    }
}
