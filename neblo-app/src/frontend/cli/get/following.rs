//! `neblo get --follow`.

use std::path::Path;
use std::time::Duration;

use neblo_platform::signals::Signals;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Get, PATIENCE, TIMEOUT, is_read_by_person, printer::Printer, stop};
use crate::{
    formats::codes::follow::FollowLink,
    frontend::{
        api::{Client, GetEvent, GetRequest, cut_off},
        cli::Env,
    },
    problem::{Code, Problem},
};

/// Interval at which a script looks whether its node runs again.
const RECONNECT_EVERY: Duration = Duration::from_secs(2);

/// The course of the command, for the moment when the user interrupts it.
#[derive(Default)]
struct Watched {
    /// The node, and the number of the download there.
    transfer: Option<(Client, u64)>,
    /// Whether a version has begun, and is not complete.
    is_fetching: bool,
    warned: Vec<String>,
}

impl Get {
    /// Lets the node follow a link. In a terminal, it ends after the first version. A script shows each version until it is ended.
    pub(super) async fn fetch_versions(self, env: &Env, text: &str, into: &Path) -> Result<(), Problem> {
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
        let (is_kept, mut watched) = (self.background || is_read_by_person(env.out), Watched::default());
        let following = async {
            let mut has_said = false;
            loop {
                match self.watch_versions(env, &link, into, is_kept, &mut watched).await {
                    Err(problem) if problem.code == Code::NotRunning && !is_kept => {
                        if watched.transfer.take().is_some() || !std::mem::replace(&mut has_said, true) {
                            env.out.say(format_args!("waiting: {}", problem.message));
                            has_said = true;
                        }
                        sleep(RECONNECT_EVERY).await;
                    }
                    ended => return ended,
                }
            }
        };
        let ended = tokio::select! {
            ended = following => ended,
            () = signals.wait_for_signal() => match watched.transfer {
                Some((client, id)) if is_kept || watched.is_fetching => Err(stop(&client, id).await),
                _ => Ok(()),
            },
        };
        ended
    }

    /// Shows the events of each version. If the subscription `is_kept`, only those of the first.
    async fn watch_versions(
        &self,
        env: &Env,
        link: &FollowLink,
        into: &Path,
        is_kept: bool,
        watched: &mut Watched,
    ) -> Result<(), Problem> {
        let client = env.client_for(&link.network)?;
        env.ask_about_small_circle(&client, self.allow_weak).await?;
        let destination = self.look_at(env, into).await?;
        let request =
            GetRequest { target: link.to_string(), ..self.write_options(into, Some(&destination), is_kept, TIMEOUT)? };
        let mut events = client.lines("/v1/follow", &request).await?;
        let patience = self.timeout.map_or(PATIENCE, Duration::from_secs_f64);
        let mut deadline = Instant::now() + patience;
        loop {
            // Between two versions, nothing is shown.
            let mut next = events.next().await?;
            let mut printer = Printer::new(env.out, into, &mut watched.warned);
            let result = loop {
                let event = next.ok_or_else(cut_off)?;
                if let GetEvent::Waiting { transfer, .. } | GetEvent::Started { transfer, .. } = event {
                    watched.transfer = Some((client.clone(), transfer));
                }
                match event {
                    GetEvent::Error(problem) => break Err(problem),
                    GetEvent::Done { .. } => {
                        watched.is_fetching = false;
                        printer.print(event);
                        break Ok(true);
                    }
                    GetEvent::Started { .. } | GetEvent::Progress { .. } => {
                        (watched.is_fetching, deadline) = (true, Instant::now() + patience);
                        printer.print(event);
                    }
                    event => printer.print(event),
                }
                let waiting = async {
                    loop {
                        match timeout(printer.time_to_delay_message(), events.next()).await {
                            Ok(event) => break event,
                            Err(_) => printer.print_delay(),
                        }
                    }
                };
                next = match is_kept {
                    false => waiting.await?,
                    true => match timeout_at(deadline, waiting).await {
                        Ok(event) => event?,
                        Err(_) => break Ok(false),
                    },
                };
            };
            printer.clear();
            let id = watched.transfer.as_ref().map_or(0, |(_, id)| *id);
            let end = format!("to end that: {}", env.write_command(&format!("transfers --cancel {id}")));
            match result? {
                _ if !is_kept => {}
                true => {
                    let text = format!("your node fetches each new version, also if you close this window; {end}");
                    env.out.say(text);
                    return Ok(());
                }
                false => {
                    return Err(Problem::new(Code::Unreachable, "nothing has arrived yet").hint(format!(
                        "your node goes on when its publisher is back, also if you close this window; {end}"
                    )));
                }
            }
        }
    }
}
