//! `neblo get`.

mod ahead;
mod following;
mod printer;
mod user_folder;
mod writer;

use std::io::{IsTerminal, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use neblo_platform::{paths::ends_in_separator, shell::END_OF_INPUT, signals::Signals, umask::read_umask};
use tokio::time::{Instant, timeout};

use self::{
    ahead::{Ahead, EarlyRequest},
    printer::Printer,
    user_folder::{Destination, is_there},
    writer::Writer,
};
use super::{
    Env, absolute,
    batch::Batch,
    input::{parse_target, read_input},
    wanted::{fetch_listing, read_wanted, split_number},
};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Kind, Link, Target, Wanted, find_links, guess_wrapped_path},
    },
    frontend::{
        api::{Client, GetEvent, GetRequest, TransferState, cut_off},
        output::Output,
    },
    problem::{Code, Problem},
    tasks,
};

/// Time for the node to stop a download.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// Time without data after which a script gives up.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Time without data after which a command in a terminal ends, and its node goes on alone. A slow path needs less.
const PATIENCE: Duration = Duration::from_secs(60);

/// Download files and folders
///
/// The node checks each block of 16 KiB before writing it. The file gets its final name once it is complete. To resume
/// an interrupted download, run the same command again.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo get 3                                       a hit of your last search
  neblo get 3/coast/1.jpg                           one file of a folder
  neblo get neblo:5f1c.../neblo/1048576-zs7/holiday.mp4
  neblo get neblo:5f1c.../neblo/1048576-zs7/holiday.mp4 videos/ --overwrite
  neblo get neblo:5f1c.../neblo/1048576-zs7/holiday.mp4 -o - | mpv -
  neblo get neblo-follow:aeac... --follow           each new version too
  neblo get - < links.txt                           one link per line
  neblo search holiday | neblo get - videos/        download all hits

Files that you already have are not downloaded again. The exit code is 5 if no
publisher answers in time, and 7 if only part of the data arrives.

If the publisher is away, a download from a terminal waits for days. `neblo
transfers` lists it.

With --follow in a terminal, your node goes on by itself, also after a restart;
`neblo transfers --cancel` ends that. In a script, it follows while the command
runs. A file that you have edited stays, with the shared version beside it.")]
pub(super) struct Get {
    /// Links, roots (64 hex digits) or numbers from `neblo search`; a path after them works like --output
    #[arg(required = true, value_name = "LINK|NUMBER")]
    targets: Vec<String>,
    /// File to write, folder to write into, or - for standard output [default: the current folder]
    #[arg(short, long, value_name = "PATH", allow_hyphen_values = true)]
    output: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long)]
    overwrite: bool,
    /// Download each new version of a neblo-follow: link too; it deletes no files, and keeps your edits
    #[arg(long)]
    follow: bool,
    /// With --follow in a script: end after the first version, and let the node go on
    #[arg(long, requires = "follow")]
    background: bool,
    /// Download hidden files too; they can change what your shell or git does
    #[arg(long)]
    hidden: bool,
    /// Give up after this long without data [default: 180; in a terminal, the node waits for the publisher]
    #[arg(long, value_name = "SECONDS", value_parser = super::search::parse_seconds)]
    timeout: Option<f64>,
    /// Go on among fewer than 4 people, or with a keeper as first relay, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
}

/// Returns the lines of standard input, or of a single argument that has several.
async fn read_pasted_lines(env: &Env, texts: &[String]) -> Result<Option<Vec<String>>, Problem> {
    match texts {
        [dash] if dash == "-" => {
            let asking = &format!("paste links, one per line, then press {END_OF_INPUT}");
            Ok(Some(read_input(env.out, asking, usize::MAX).await?))
        }
        [text] if text.trim().contains('\n') => {
            let lines = text.lines().filter(|line| !line.trim().is_empty());
            Ok(Some(lines.map(str::to_owned).collect()))
        }
        _ => Ok(None),
    }
}

/// What a command keeps from one target to the next.
struct Course {
    ahead: Ahead,
    /// Warnings that the user has seen.
    warned: Vec<String>,
    /// It listens from the first download on, so that no Ctrl-C falls between two of them.
    signals: Option<Signals>,
}

impl Get {
    pub(super) async fn run(mut self, env: &Env) -> Result<(), Problem> {
        let into = self.take_output()?;
        let mut texts = std::mem::take(&mut self.targets);
        let mut targets = Vec::new();
        if let Some(lines) = read_pasted_lines(env, &texts).await? {
            (texts, targets) = find_links(&lines)?;
            for target in &mut targets {
                let Some(guess) = guess_wrapped_path(&lines, target) else { continue };
                match fetch_listing(env, &guess, self.allow_weak).await {
                    Ok(_) => *target = guess,
                    Err(problem) if problem.code == Code::Interrupted => return Err(problem),
                    Err(_) => {
                        env.out.say("note: could not confirm that the line after a link is a path in its folder, so you get the whole folder")
                    }
                }
            }
        }
        if self.follow {
            return match (texts.as_slice(), targets.is_empty()) {
                ([text], true) => self.fetch_versions(env, text, &into).await,
                _ => Err(Problem::usage("--follow needs one neblo-follow: link").hint("run a command for each")),
            };
        }
        let mut targets: Vec<_> = targets.into_iter().map(|wanted| (wanted, None)).collect();
        for text in &texts {
            targets.push((read_wanted(env, text, self.allow_weak).await?, FollowLink::find(text)?));
        }
        if targets.len() > 1 && !into.is_dir() {
            return Err(Problem::usage(format!("{} is not a folder, but you gave several links", into.display()))
                .hint("name a folder that exists"));
        }
        let mut batch = Batch::new(env.out, targets.len());
        let ahead = Ahead::new(targets.iter().map(|(target, _)| target));
        let mut course = Course { ahead, warned: Vec::new(), signals: None };
        for (target, follow_link) in &targets {
            let fetched = self.fetch(env, (target, follow_link.as_ref()), &into, &mut course).await;
            batch.record(name_target(target), fetched)?;
        }
        batch.finish("downloaded", "see the messages above, then run the same command again")
    }

    /// Chooses the destination: `--output`, or the argument after the links.
    fn take_output(&mut self) -> Result<PathBuf, Problem> {
        // After a link, a number is the name of a file. After another number, it may still be a folder.
        let is_number = |first: &str, last: &str| {
            split_number(first).is_some() && split_number(last).is_some() && !Path::new(last).is_dir()
        };
        let last = match self.targets.split_last() {
            Some((last, [first, ..]))
                if !last.contains("neblo:")
                    && !FollowLink::is_meant(last)
                    && parse_target(last).is_err()
                    && !is_number(first, last) =>
            {
                self.targets.pop()
            }
            _ => None,
        };
        match (self.output.take(), last) {
            (Some(output), Some(last)) => {
                Err(Problem::usage(format!("you gave two places to write to: {last} and {}", output.display()))
                    .hint("leave one out; links begin with neblo:"))
            }
            (Some(output), None) => Ok(output),
            (None, last) => Ok(PathBuf::from(last.as_deref().unwrap_or("."))),
        }
    }

    /// `follow_link` is the link that has led to the `wanted` version.
    async fn fetch(
        &self,
        env: &Env,
        (wanted, follow_link): (&Wanted, Option<&FollowLink>),
        into: &Path,
        Course { ahead, warned, signals }: &mut Course,
    ) -> Result<(), Problem> {
        // If nodes of several networks run, the link selects one. Hints then name its network.
        let network = match wanted.publication() {
            Target::Link(link) if env.client().is_err() => Some(link.network),
            _ => env.network.clone(),
        };
        let env = &Env { data_dirs: env.data_dirs.clone(), network, out: env.out };
        let early = ahead.advance();
        let client = env.client()?;
        if early.is_none() {
            env.ask_about_small_circle(&client, self.allow_weak).await?;
        }
        let mut printer = Printer::new(env.out, into, warned);
        let signals = match signals {
            Some(signals) => signals,
            // If the terminal closes, the command ends, but the node continues the download.
            None => signals.insert(
                Signals::listen_without_hangup()
                    .map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?,
            ),
        };
        let fetched = tokio::select! {
            fetched = self.watch(env, &client, (wanted, follow_link), into, (early, &mut *ahead), &mut printer) => fetched,
            // `select!` has dropped `watch`, so the node sees that this command no longer waits. A second Ctrl-C ends it at once.
            () = signals.wait_for_signal() => Err(tokio::select! {
                stopped = stop_all(&client, printer.transfer, ahead) => stopped,
                () = signals.wait_for_second_signal() => printer.transfer.map_or_else(report_interruption, report_running),
            }),
        };
        printer.clear();
        fetched
    }

    /// Asks the node for the download, and shows its events until it is complete.
    async fn watch(
        &self,
        env: &Env,
        client: &Client,
        (wanted, follow_link): (&Wanted, Option<&FollowLink>),
        into: &Path,
        (early, ahead): (Option<EarlyRequest>, &mut Ahead),
        printer: &mut Printer<'_>,
    ) -> Result<(), Problem> {
        let mut writer = if early.is_some() { None } else { Writer::choose(into, printer.out).await? };
        let destination = match (&early, &writer) {
            (Some(early), _) => Some(early.destination.clone()),
            (None, Some(_)) => None,
            (None, None) => Some(Arc::new(self.look_at(env, into).await?)),
        };
        let waits = self.timeout.is_none() && is_read_by_person(printer.out);
        let target = match (wanted, follow_link) {
            // With this link, the node goes on if the folder grows.
            (Wanted::Whole(Target::Link(Link { kind: Kind::Collection, .. })), Some(link)) => link.to_string(),
            _ => wanted.to_string(),
        };
        let request = GetRequest {
            target,
            stream: writer.is_some(),
            ..self.write_options(into, destination.as_deref(), waits, if waits { PATIENCE } else { TIMEOUT })?
        };
        if let Some(destination) = &destination {
            ahead.send(client, &request, destination);
        }
        let mut events = match early {
            Some(early) => early.into_events().await?,
            None => client.lines("/v1/get", &request).await?,
        };
        // The path of a file that this command writes because the node cannot.
        let mut own_path = None;
        loop {
            let event = match timeout(printer.time_to_delay_message(), events.next()).await {
                Err(_) => {
                    printer.print_delay();
                    continue;
                }
                Ok(event) => event?.ok_or_else(cut_off)?,
            };
            match event {
                GetEvent::Error(problem) => return Err(problem),
                GetEvent::Data { base64 } => {
                    let writer = match (&mut writer, &destination) {
                        (Some(writer), _) => writer,
                        (None, Some(destination)) => writer.insert(Writer::create(destination)?),
                        (None, None) => return Err(cut_off()),
                    };
                    if !writer.write(&base64).await? {
                        return Ok(());
                    }
                }
                GetEvent::Started { transfer: 0, .. } if destination.is_some() => {
                    own_path = self.begin_own_file(destination.as_deref(), wanted, event, printer)?;
                    if own_path.is_none() {
                        return Ok(());
                    }
                }
                GetEvent::Done { path, root, bytes, milliseconds, retries } => {
                    let path = match (own_path, writer) {
                        (Some(own), Some(writer)) => {
                            writer.finish(&own, self.overwrite)?;
                            absolute(&own)?
                        }
                        (None, None) if !Path::new(&path).exists() => {
                            return Err(Problem::failed(format!(
                                "you cannot see {path}: the node runs in a container, or has its own /tmp"
                            ))
                            .hint(
                                "choose a folder that both can see with -o, or write the file yourself: -o - > FILE",
                            ));
                        }
                        _ => path,
                    };
                    printer.print(GetEvent::Done { path, root, bytes, milliseconds, retries });
                    return Ok(());
                }
                event => printer.print(event),
            }
        }
    }

    /// Writes all options but the target. `timeout` counts unless the user has chosen one.
    fn write_options(
        &self,
        into: &Path,
        destination: Option<&Destination>,
        waits: bool,
        timeout: Duration,
    ) -> Result<GetRequest, Problem> {
        let timeout = self.timeout.map_or(timeout, Duration::from_secs_f64);
        Ok(GetRequest {
            output: destination.map(|it| find_output(into, it.is_folder())).transpose()?.unwrap_or_default(),
            overwrite: self.overwrite,
            allow_weak: self.allow_weak,
            hidden: self.hidden,
            timeout_ms: Some(timeout.as_millis().try_into().unwrap_or(u64::MAX)),
            waiting: true,
            folder: destination.and_then(|destination| destination.seen),
            umask: read_umask(),
            waits,
            ..GetRequest::default()
        })
    }

    /// Returns the path of a file that this command writes itself. `None` if it is there already.
    fn begin_own_file(
        &self,
        destination: Option<&Destination>,
        wanted: &Wanted,
        started: GetEvent,
        printer: &mut Printer<'_>,
    ) -> Result<Option<PathBuf>, Problem> {
        let (Some(destination), GetEvent::Started { name, total, .. }) = (destination, &started) else {
            return Ok(None);
        };
        let path = destination.path(name);
        // For a file in a folder, this is the root of the folder. An existing file then counts as another one.
        let publication = wanted.publication();
        if is_there(&path, publication.root(), self.overwrite)? {
            let (path, root) = (absolute(&path)?, hex::encode(publication.root()));
            printer.print(GetEvent::Done { path, root, bytes: *total, milliseconds: 0, retries: 0 });
            return Ok(None);
        }
        printer.say("the node cannot write to this folder, so this command does");
        printer.print(started);
        Ok(Some(path))
    }

    /// Looks at the destination. If its drive takes long to answer, the user learns the reason.
    async fn look_at(&self, env: &Env, into: &Path) -> Result<Destination, Problem> {
        let path = into.to_owned();
        let looking = tasks::spawn_blocking(move || Destination::look(&path));
        let reason = format!("waiting: the drive at {} has not answered yet", into.display());
        env.say_if_slow(&reason, looking).await?
    }
}

/// Whether a person reads the output. The node then goes on without the command.
fn is_read_by_person(out: Output) -> bool {
    out.interactive() && stdout().is_terminal() && !out.json()
}

/// The absolute path to send to the node. A slash at its end marks a folder, which the node may not see.
fn find_output(into: &Path, is_folder: bool) -> Result<String, Problem> {
    let mut output = absolute(into)?;
    if is_folder && !ends_in_separator(output.as_ref()) {
        output.push(std::path::MAIN_SEPARATOR);
    }
    Ok(output)
}

fn name_target(wanted: &Wanted) -> String {
    match wanted {
        Wanted::Whole(Target::Link(link)) => link.name.clone(),
        Wanted::Whole(Target::Root(root)) => hex::encode(root),
        Wanted::Inside(inside) => inside.path.clone(),
    }
}

/// Stops the present download, if its number is known, and those that began before their turn. Reports the result of the first.
async fn stop_all(client: &Client, id: Option<u64>, ahead: &mut Ahead) -> Problem {
    let stopping = async {
        let Some(id) = id else { return report_interruption() };
        stop(client, id).await
    };
    tokio::join!(stopping, timeout(STOP_WITHIN, ahead.stop())).0
}

/// Asks the node to stop the download and reports the result.
async fn stop(client: &Client, id: u64) -> Problem {
    let interrupted = |message: String| Problem::new(Code::Interrupted, message);
    let deadline = Instant::now() + STOP_WITHIN;
    match tokio::time::timeout_at(deadline, client.stop(id)).await {
        Ok(Ok(transfer)) => match transfer.state {
            TransferState::Searching | TransferState::Running | TransferState::Waiting => {
                interrupted(format!("download {id} continues, because another command is waiting for it too"))
                    .hint(format!("stop it: neblo transfers --cancel {id}"))
            }
            TransferState::Done => interrupted(format!("the download was already complete: {}", transfer.output)),
            _ if transfer.done == 0 => interrupted("the download is stopped; no data had arrived".to_owned()),
            _ => interrupted(format!(
                "the download is stopped; {} are kept",
                crate::formats::units::human(transfer.done)
            ))
            .hint(format!("to resume, run the same command again; to delete them: neblo transfers --cancel {id}")),
        },
        _ => report_running(id),
    }
}

fn report_interruption() -> Problem {
    Problem::new(Code::Interrupted, "interrupted")
}

fn report_running(id: u64) -> Problem {
    Problem::new(Code::Interrupted, format!("the node continues download {id}"))
        .hint(format!("stop it: neblo transfers --cancel {id}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        get: Get,
    }

    fn read(args: &[&str]) -> Result<(usize, String), Problem> {
        let root = "ab".repeat(32);
        let args = args.iter().map(|arg| arg.replace("ROOT", &root));
        let mut get = Line::try_parse_from(std::iter::once("get".to_owned()).chain(args)).unwrap().get;
        let place = get.take_output()?;
        Ok((get.targets.len(), place.display().to_string()))
    }

    #[test]
    fn the_place_stands_after_the_links_or_behind_an_option() {
        let place = |args: &[&str]| read(args).unwrap();
        assert_eq!(place(&["ROOT"]), (1, ".".into()));
        assert_eq!(place(&["ROOT", "a.txt"]), (1, "a.txt".into()));
        assert_eq!(place(&["ROOT", "ROOT", "--overwrite", "folder/"]), (2, "folder/".into()));
        assert_eq!(place(&["ROOT", "-o", "-draft.txt"]), (1, "-draft.txt".into()));
        assert_eq!(place(&["ROOT", "--", "-draft.txt"]), (1, "-draft.txt".into()));
        assert_eq!(place(&["ROOT", "-"]), (1, "-".into()));
        // A number may be a hit, or the name of a file.
        assert_eq!(place(&["3", "4/1.jpg"]), (2, ".".into()));
        assert_eq!(place(&["3", "photos"]), (1, "photos".into()));
        assert_eq!(place(&["ROOT", "3"]), (1, "3".into()));
        // A mistyped link is not a file name.
        assert_eq!(place(&["ROOT", "neblo:5f1"]), (2, ".".into()));
        assert_eq!(read(&["ROOT", "a", "-o", "b"]).unwrap_err().code, Code::Usage);
    }
}
