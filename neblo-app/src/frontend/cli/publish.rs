//! `neblo publish`.

mod kept;
mod later;
mod polling;
mod versions;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use indicatif::ProgressBar;
use neblo_platform::paths::{is_pipe, is_process_path};
use tokio::io::AsyncRead;

use super::{
    Env, absolute,
    batch::{Batch, count_calls_at_once, run_in_order},
    input::explain_unreadable,
};
use crate::{
    formats::{codes::link::to_short, metadata::check_tag, paths::extract_path},
    frontend::{
        api::{
            Client, FileId, Lines, ListedPublication, Publication, PublicationFilter, PublicationState, PublishEvent,
            PublishRequest, Status, cut_off, explain_partial_catalogue,
        },
        progress_bar::create_bar,
    },
    model::write_hint,
    problem::{Code, NextStep, Problem},
    storage::{
        content::{MAX_SMALL_FILE, is_small_source},
        traces::{describe_refused, list_examples},
    },
    tasks,
};

/// Publish files and folders, and print their links
///
/// The command returns once others can find them. Leave the files where they are: the node makes no copy, except of
/// standard input. If a file changes or disappears, the node stops offering it. With --follow, it shares the new version.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo publish holiday.mp4
  neblo publish holiday.mp4 --name 'Holiday 2026.mp4' --tag year=2026
  neblo publish photos/ notes.txt --json
  neblo publish photos/ --follow       share new photos and changes too
  neblo publish photos/ --keep-time    with the time at which they were taken
  neblo publish letter.pdf --unlisted  only for those who get the link
  neblo publish film.mkv --wait-kept   until a keeper has a copy
  neblo publish photos/ --later        with the next batch, via a keeper
  neblo publish --changed              share what you have edited, once
  tar c notes | neblo publish - --name notes.tar

The node leaves out keys, passwords, and folders where programs keep them. To
publish them too, add --secrets. To publish hidden files in folders, add
--hidden.

Friends get photos, films and documents without places, names, cameras and
dates. Your own files stay as they are. A file that reveals something and cannot
be cleaned is held back, and the command ends as partly done (exit code 7).

--unlisted, --clean, --keep-time, --no-copies and --later hold for each new
version of a path, until you add --listed, --no-clean, --no-keep-time, --copies
or --now, or unpublish it. --no-clean and --dates hold only for the versions of
--follow and --changed.")]
pub(super) struct Publish {
    /// Files and folders, or - for standard input
    #[arg(required_unless_present = "changed", value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Name to publish under (only with one path)
    #[arg(long, value_name = "S")]
    name: Option<String>,
    /// Tag that others can search for
    #[arg(long = "tag", value_name = "K=V", value_parser = parse_tag)]
    tags: Vec<(String, String)>,
    /// Share each new version too, within minutes, and print one link that always leads to the latest
    #[arg(long)]
    follow: bool,
    /// Let only those find it who have the link; neither searches nor other computers see its name
    #[arg(long, conflicts_with_all = ["follow", "tags"])]
    unlisted: bool,
    /// List it again, after --unlisted
    #[arg(long, conflicts_with = "unlisted")]
    listed: bool,
    /// Share the new versions of everything that you share and that has changed
    #[arg(long, conflicts_with_all = ["paths", "name", "tags", "follow", "hidden", "secrets", "clean", "no_dates", "unlisted", "listed", "no_clean", "keep_time", "no_keep_time", "dates", "moved", "no_copies", "copies", "later", "now"])]
    changed: bool,
    /// Clean every file, songs too, and hold back all that NEBLO cannot clean, such as MKV and programs
    #[arg(long)]
    clean: bool,
    /// Keep when photos and films were taken, and the time zone
    #[arg(long, conflicts_with = "no_clean")]
    keep_time: bool,
    /// Remove that again, after --keep-time
    #[arg(long, conflicts_with = "keep_time")]
    no_keep_time: bool,
    /// Publish the files as they are, with their places, names and cameras
    #[arg(long, conflicts_with = "clean")]
    no_clean: bool,
    /// Do not tell on which days the files were last changed (the default)
    #[arg(long, hide = true)]
    no_dates: bool,
    /// Tell on which days the files were last changed
    #[arg(long, conflicts_with = "no_dates")]
    dates: bool,
    /// Do not let keepers hold a copy; friends can then fetch it only while you are online
    #[arg(long)]
    no_copies: bool,
    /// Let them again, after --no-copies
    #[arg(long, conflicts_with_all = ["no_copies", "unlisted"])]
    copies: bool,
    /// Hand it to a keeper, which lists it with the next batch; that hides you among all who were online since the last
    #[arg(long, conflicts_with_all = ["no_copies", "unlisted", "dates"])]
    later: bool,
    /// List it at once again, after --later
    #[arg(long, conflicts_with = "later")]
    now: bool,
    /// Return only when a keeper has a copy, so that you can close the computer
    #[arg(long, conflicts_with_all = ["no_copies", "unlisted"])]
    wait_kept: bool,
    /// Accept that the files are on another drive than last time, and that those which are missing there are gone
    #[arg(long)]
    moved: bool,
    /// Publish hidden files in folders too
    #[arg(long)]
    hidden: bool,
    /// Publish keys and passwords too
    #[arg(long)]
    secrets: bool,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
}

fn parse_tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| "a tag looks like year=2026".to_string())?;
    check_tag(key, value).map_err(|error| error.to_string())?;
    Ok((key.to_owned(), value.to_owned()))
}

/// The data of a publication.
enum Source {
    /// The node reads this file or folder itself.
    InPlace(String, FileId),
    /// The command sends the data to the node.
    Stream(Box<dyn AsyncRead + Send + Unpin>),
}

/// One path to publish.
#[derive(Clone)]
struct Order {
    path: PathBuf,
    options: PublishRequest,
    /// Others are published one after the other. A disk reads them fastest that way, and each shows its progress.
    is_small: bool,
}

impl Order {
    /// Gives it to the node, which works on it while nobody reads its events.
    async fn send(self, client: Client) -> Result<Lines<PublishEvent>, Problem> {
        let Self { path, options, .. } = self;
        if options.again {
            return client.lines("/v1/publish", &options).await;
        }
        match open(&path).await? {
            Source::InPlace(path, file) => {
                client.lines("/v1/publish", &PublishRequest { path, file: Some(file), ..options }).await
            }
            Source::Stream(_) if options.follow => {
                Err(Problem::usage(format!("{} cannot change later", path.display()))
                    .hint("leave out --follow, or name a file or folder"))
            }
            Source::Stream(input) => {
                let own_name = path.file_name().filter(|_| !is_stdin(&path) && !is_process_path(&path));
                let name = options.name.clone().or(own_name.map(|name| name.to_string_lossy().into_owned()));
                let options = PublishRequest { name, copies: false, listed: false, moved: false, ..options };
                client.publish_bytes(&options, input).await
            }
        }
    }
}

impl Publish {
    pub(super) async fn run(mut self, env: &Env) -> Result<(), Problem> {
        self.paths = self.paths.into_iter().map(extract_path).collect();
        if self.name.is_some() && self.paths.len() > 1 {
            return Err(Problem::usage("--name works with one path only").hint("publish them one by one"));
        }
        // Check all paths first, so that nothing is published if one has a typo. Let broken symbolic links pass,
        // because `neblo publish *` includes them.
        for path in self.paths.iter().filter(|path| !is_stdin(path)) {
            std::fs::symlink_metadata(path).map_err(|error| explain_unreadable(path, &error))?;
        }
        let client = env.client_to_share(self.allow_weak).await?;
        if self.unlisted {
            check_unlisted(&client).await?;
        }
        let orders = if self.changed { self.list_changed(env, &client).await? } else { self.list_named() };
        let mut done = Vec::new();
        let published = self.publish_all(env, &client, &orders, &mut done).await;
        if env.out.interactive() && done.iter().any(|it| it.is_cleaned) {
            env.out.say("note: others get your files without places, names and cameras; your own stay as they are");
        }
        let links: BTreeSet<_> = done.iter().map(|it| it.link.clone()).collect();
        if !links.is_empty() && (self.later || has_any_for_later(&client).await) {
            later::report_batch(env, &client, &links).await?;
        }
        if self.wait_kept && !links.is_empty() {
            kept::wait_until_kept(env, &client, &links).await?;
        }
        published.and_then(|()| check_whole(&done))
    }

    /// Publishes all paths, and adds them to `done`. It prints their links in the order of the paths.
    async fn publish_all(
        &self,
        env: &Env,
        client: &Client,
        orders: &[Order],
        done: &mut Vec<Publication>,
    ) -> Result<(), Problem> {
        let mut warned = BTreeSet::new();
        let mut batch = Batch::new(env.out, orders.len());
        let at_once = count_calls_at_once(orders.len());
        for together in Vec::from_iter(orders.chunk_by(|one, next| one.is_small && next.is_small)) {
            let send = |order: &Order| tasks::spawn(order.clone().send(client.clone()));
            let mut sent = run_in_order(together.iter().map(send), at_once);
            for order in together {
                let Some(events) = sent.next().await else { break };
                let published = async {
                    // Among many, the links show the progress.
                    let is_one_of_many = at_once > 1 && together.len() > 1;
                    let bar = if is_one_of_many { ProgressBar::hidden() } else { create_bar(env.out, "reading") };
                    let publication = show(env, bar, events??, &mut warned).await?;
                    self.print(env, client, &publication).await?;
                    done.push(publication);
                    Ok(())
                };
                batch.record(order.path.display(), published.await)?;
            }
        }
        let next =
            if self.changed { "see the messages above" } else { "see the messages above, then publish the others" };
        batch.finish("published", next)
    }

    /// Lists all that has changed, to publish it as it is now.
    async fn list_changed(&self, env: &Env, client: &Client) -> Result<Vec<Order>, Problem> {
        // The node looks into folders only every few minutes.
        let checking = client.post::<()>("/v1/publications/check", &());
        env.say_if_slow("looking for changes", checking).await?;
        let mut changed: Vec<ListedPublication> = client.get("/v1/publications").await?;
        let unchecked = list_examples(changed.iter().filter(|it| it.drive_silent).map(|it| &it.publication.name));
        changed.retain(has_changed);
        if let Some(names) = unchecked {
            env.out.say(format_args!("warning: not checked yet, because a drive is slow or does not answer: {names}"));
        } else if changed.is_empty() {
            env.out.say("nothing that you share has changed");
        }
        let describe = |listed: &ListedPublication| Order {
            path: listed.source_path().into(),
            options: PublishRequest {
                path: listed.source_path().to_owned(),
                name: Some(listed.publication.name.clone()),
                allow_weak: self.allow_weak,
                again: true,
                ..PublishRequest::default()
            },
            is_small: !listed.publication.collection && listed.publication.size <= MAX_SMALL_FILE,
        };
        Ok(changed.iter().map(describe).collect())
    }

    fn list_named(&self) -> Vec<Order> {
        let Self { follow, hidden, secrets, allow_weak, clean, no_clean, no_dates, dates, listed, moved, .. } = *self;
        let Self { no_copies, copies, unlisted, .. } = *self;
        let options = PublishRequest {
            name: self.name.clone(),
            tags: self.tags.clone(),
            allow_weak,
            hidden,
            secrets,
            follow,
            clean,
            no_clean,
            keep_time: (self.keep_time || self.no_keep_time).then_some(self.keep_time),
            no_dates,
            dates,
            no_copies,
            copies,
            unlisted,
            listed,
            moved,
            later: (self.later || self.now).then_some(self.later),
            ..PublishRequest::default()
        };
        let describe = |path: &PathBuf| Order {
            path: path.clone(),
            options: options.clone(),
            is_small: !is_stdin(path) && is_small_source(path),
        };
        self.paths.iter().map(describe).collect()
    }

    async fn print(&self, env: &Env, client: &Client, publication: &Publication) -> Result<(), Problem> {
        let mut listed: Vec<ListedPublication> = Vec::new();
        if self.follow {
            let filter = PublicationFilter { link: Some(publication.link.clone()), ..PublicationFilter::default() };
            listed = client.post("/v1/publications/find", &filter).await?;
        }
        match listed.into_iter().find(|it| it.publication.link == publication.link) {
            Some(listed) => {
                let listed = ListedPublication { publication: publication.clone(), ..listed };
                env.out.data(&listed, |it| it.share_link.clone());
            }
            None => env.out.data(publication, |publication| to_short(&publication.link)),
        }
        Ok(())
    }
}

/// Fails if the node has held any file back.
fn check_whole(published: &[Publication]) -> Result<(), Problem> {
    let files = match published.iter().flat_map(|it| it.left_out.values()).map(Vec::len).sum() {
        0usize => return Ok(()),
        1 => "one file is".to_owned(),
        count => format!("{count} files are"),
    };
    Err(Problem::new(Code::Partial, format!("partly done: {files} held back"))
        .hint(write_hint(&NextStep::PublishUncleaned, "")))
}

/// Returns whether an earlier choice may have sent a new version to a batch.
async fn has_any_for_later(client: &Client) -> bool {
    client.get::<Status>("/v1/status").await.is_ok_and(|status| status.next_batch.is_some())
}

/// Refuses an unlisted publication that the node would list, or that friends would ask leaders for.
async fn check_unlisted(client: &Client) -> Result<(), Problem> {
    match client.get("/v1/catalogue/whole").await? {
        true => Ok(()),
        false => Err(explain_partial_catalogue().into()),
    }
}

/// Whether a source has changed, but can be published as it is now.
pub(super) fn has_changed(
    ListedPublication { publication, drive_silent, has_new_files, .. }: &ListedPublication,
) -> bool {
    match publication.state {
        PublicationState::Changed => true,
        // Some files of this folder have changed.
        PublicationState::Offered => publication.reason.is_some() && !drive_silent || *has_new_files,
        PublicationState::Announcing | PublicationState::Missing => false,
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Opens the exact file that the user sees at `path`.
async fn open(path: &Path) -> Result<Source, Problem> {
    if is_stdin(path) {
        if std::io::stdin().is_terminal() {
            return Err(Problem::usage("nothing is piped to standard input")
                .hint("pipe data into the command: tar c notes | neblo publish - --name notes.tar"));
        }
        return Ok(Source::Stream(Box::new(tokio::io::stdin())));
    }
    let found = path.metadata().map_err(|error| explain_unreadable(path, &error))?;
    if is_pipe(&found) {
        let input = tokio::fs::File::open(path).await.map_err(|error| explain_unreadable(path, &error))?;
        return Ok(Source::Stream(Box::new(input)));
    }
    let id = FileId::of(path).map_err(|error| explain_unreadable(path, &error))?;
    if found.is_dir() && !is_process_path(path) {
        return Ok(Source::InPlace(absolute(path)?, id));
    }
    if !found.is_file() {
        return Err(Problem::usage(format!("{} is neither a file nor a folder", path.display()))
            .hint("only files, folders and pipes can be published"));
    }
    // A file that the user cannot read fails here, not in the node.
    let file = File::open(path).map_err(|error| explain_unreadable(path, &error))?;
    if !is_process_path(path) {
        return Ok(Source::InPlace(absolute(path)?, id));
    }
    let real = path.canonicalize().ok().filter(|real| FileId::of(real).is_ok_and(|it| it == id));
    Ok(match real {
        Some(real) if !is_process_path(&real) => Source::InPlace(absolute(&real)?, id),
        _ => Source::Stream(Box::new(tokio::fs::File::from_std(file))),
    })
}

/// Shows the progress. Each warning appears once, even if it concerns several paths.
async fn show(
    env: &Env,
    bar: ProgressBar,
    mut events: Lines<PublishEvent>,
    warned: &mut BTreeSet<String>,
) -> Result<Publication, Problem> {
    let shown = loop {
        match events.next().await {
            Ok(Some(PublishEvent::Hashing { done, total })) => {
                bar.set_length(total);
                bar.set_position(done);
            }
            // A tick starts a thread.
            Ok(Some(PublishEvent::Announcing)) if bar.is_hidden() => {}
            Ok(Some(PublishEvent::Announcing)) => {
                bar.set_message("announcing");
                bar.enable_steady_tick(Duration::from_millis(100));
            }
            Ok(Some(PublishEvent::Warning { message })) => {
                if !warned.contains(&message) {
                    bar.suspend(|| env.out.say(format_args!("warning: {message}")));
                    warned.insert(message);
                }
            }
            Ok(Some(PublishEvent::Published(publication))) => break Ok(publication),
            Ok(Some(PublishEvent::Error(problem))) | Err(problem) => break Err(problem),
            Ok(None) => break Err(cut_off()),
        }
    };
    bar.finish_and_clear();
    if let Ok(Publication { name, left_out, .. }) = &shown {
        describe_refused(left_out).for_each(|sentence| env.out.say(format_args!("warning: {name}: {sentence}")));
    }
    shown
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    #[tokio::test]
    async fn a_file_of_this_process_alone_is_handed_over_or_named_by_its_own_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.txt");
        std::fs::write(&path, "a").unwrap();
        let opened = File::open(&path).unwrap();
        let own = PathBuf::from(format!("/dev/fd/{}", opened.as_raw_fd()));
        let real = path.canonicalize().unwrap().display().to_string();
        assert!(matches!(open(&own).await.unwrap(), Source::InPlace(at, _) if at == real));
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(open(&own).await.unwrap(), Source::Stream(_)));
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"x").unwrap();
        let own = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        assert!(matches!(open(&own).await.unwrap(), Source::Stream(_)));
        assert!(open(Path::new("/dev/zero")).await.is_err());
    }

    #[tokio::test]
    async fn the_node_reads_files_in_shared_memory_itself() {
        let Ok(dir) = tempfile::tempdir_in("/dev/shm") else { return };
        std::fs::write(dir.path().join("a.txt"), "a").unwrap();
        for path in [dir.path().to_owned(), dir.path().join("a.txt")] {
            assert!(matches!(open(&path).await.unwrap(), Source::InPlace(..)), "{}", path.display());
        }
    }
}
