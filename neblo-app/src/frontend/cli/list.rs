//! `neblo list`.

use std::path::Path;

use clap::Args;
use serde::Serialize;

use super::{
    Env, expose,
    input::explain_target,
    publish::has_changed,
    search::find_today,
    wanted::{fetch_listing, read_wanted, split_number},
};
use crate::{
    formats::{
        codes::link::{Inside, Kind, Link},
        units::{describe_day, describe_moment, human},
    },
    frontend::api::{Client, Exposed, FolderListing, ListedPublication, PublicationState, Status},
    model::Revealing,
    problem::{Problem, quote},
    storage::traces::{describe_refused, list_examples},
};

/// The list warns this many days before keepers stop serving a publication.
const WARN_DAYS: u32 = 7;

/// List the files and ports that you share, or the files in a shared folder
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo list
  neblo list 3                         what is in a folder that you found
  neblo list neblo:5f1c.../neblo/1048576-ekn/photos/
  neblo list --json | jq -r .link

States:
  offered, exposed     others can find it
  announcing           a leader has not confirmed it yet
  changed              share the new version: neblo publish --changed
  missing              the source is gone
If your circle has keepers, each line says how many have a copy, and
until when. Your node renews that by itself while it runs.")]
pub(super) struct List {
    /// A folder that somebody shares: its link, or its number from `neblo search`
    #[arg(value_name = "LINK|NUMBER")]
    folder: Option<String>,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long, requires = "folder")]
    allow_weak: bool,
}

impl List {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        match &self.folder {
            None => list_own(env).await,
            Some(folder) => list_folder(env, folder, self.allow_weak).await,
        }
    }
}

/// A file in a shared folder.
#[derive(Debug, Serialize)]
struct FileInFolder {
    path: String,
    size: u64,
    /// A link to this file alone.
    link: String,
}

/// Lists the files in a folder, before any of them is fetched.
pub(super) async fn list_folder(env: &Env, text: &str, allow_weak: bool) -> Result<(), Problem> {
    let wanted = read_wanted(env, text, allow_weak).await?;
    let FolderListing { link, files } = fetch_listing(env, &wanted, allow_weak).await?;
    let folder: Link = link.parse().map_err(explain_target)?;
    let (count, size) = (files.len(), human(files.iter().map(|(_, size)| size).sum()));
    let show = |file: &FileInFolder| env.out.data(file, |file| format!("{:>10}  {}", human(file.size), file.path));
    if folder.kind == Kind::File {
        show(&FileInFolder { link: folder.short().to_string(), size: folder.len, path: folder.name });
        return Ok(());
    }
    let mut first = None;
    for (path, size) in files {
        let link = Inside { folder: folder.clone(), path: path.clone() }.to_string();
        let file = FileInFolder { path, size, link };
        show(&file);
        first.get_or_insert(file);
    }
    if let Some(FileInFolder { path, link, .. }) = first.filter(|_| env.out.interactive() && !env.out.json()) {
        let target = match split_number(text) {
            Some((number, _)) => quote(Path::new(&format!("{number}/{path}"))),
            None => link,
        };
        let command = env.write_command(&format!("get {target}"));
        env.out.say(format_args!("{count} files, {size}; to download one: {command}"));
    }
    Ok(())
}

fn describe_revealing(Revealing { files, examples }: &Revealing) -> String {
    let names = list_examples(examples).unwrap_or_default();
    match files.saturating_sub(examples.len()) {
        0 => format!("reveals places, names or cameras in {names}"),
        more => format!("reveals places, names or cameras in {names} and {more} more"),
    }
}

async fn read_publications(env: &Env, client: &Client) -> Result<Vec<ListedPublication>, Problem> {
    env.say_if_slow("checking the published files", client.get("/v1/publications")).await
}

/// Lists what this node shares.
async fn list_own(env: &Env) -> Result<(), Problem> {
    let client = env.client()?;
    let mut publications = read_publications(env, &client).await?;
    if env.ask_about_new_versions(&client, &publications).await? {
        publications = read_publications(env, &client).await?;
    }
    let exposed: Vec<Exposed> = client.get("/v1/exposed").await?;
    if publications.is_empty() && exposed.is_empty() {
        env.out.say(format_args!("nothing is published; next: {}", env.write_command("publish PATH")));
    }
    exposed.iter().for_each(|exposed| env.out.data(exposed, expose::describe));
    let has_keepers = client.get::<Status>("/v1/status").await?.keepers > 0;
    let today = find_today();
    let changed = publications.iter().filter(|it| has_changed(it) && !it.follow).count();
    for publication in &publications {
        env.out.data(
            publication,
            |ListedPublication { publication: it, follow, unlisted, note, copies, kept_until, .. }| {
                let state = match it.state {
                    PublicationState::Offered => "offered",
                    PublicationState::Announcing => "announcing",
                    PublicationState::Changed => "changed",
                    PublicationState::Missing => "missing",
                };
                let reason = match it.state {
                    PublicationState::Changed if *follow && note.is_none() => {
                        Some("your node shares the new version within minutes")
                    }
                    PublicationState::Offered if publication.has_new_files && it.reason.is_none() => {
                        Some("it has new files, which are not shared yet")
                    }
                    _ => it.reason.as_deref(),
                };
                let ending = kept_until.filter(|day| *day < today.saturating_add(WARN_DAYS)).map(|day| {
                    format!(
                        "keepers stop serving it after {}; stay online for two hours to renew it",
                        describe_day(day)
                    )
                });
                let waiting = publication.appears_at.map(|batch| format!("appears on {}", describe_moment(batch)));
                let revealing = publication.reveals.as_ref().map(describe_revealing);
                let held_back: Vec<_> = describe_refused(&it.left_out).collect();
                let reasons: String = reason
                    .into_iter()
                    .chain(note.as_deref())
                    .chain(revealing.as_deref())
                    .chain(held_back.iter().map(String::as_str))
                    .chain(ending.as_deref())
                    .chain(waiting.as_deref())
                    .map(|line| format!("\n  {line}"))
                    .collect();
                let copies = match copies {
                    None => "no copies allowed".to_owned(),
                    Some(0) => "no copy yet".to_owned(),
                    Some(1) => "1 copy".to_owned(),
                    Some(count) => format!("{count} copies"),
                };
                let copies =
                    kept_until.map_or(copies.clone(), |day| format!("{copies}, kept until {}", describe_day(day)));
                let marks = [
                    (*follow, "new versions too"),
                    (*unlisted, "unlisted"),
                    (publication.later, "later"),
                    (it.is_cleaned, "cleaned"),
                    (publication.tells_dates, "with dates"),
                    (has_keepers, &copies),
                ];
                let marks: Vec<_> = marks.into_iter().filter(|(holds, _)| *holds).map(|(_, mark)| mark).collect();
                format!(
                    "{state:<10} {:>10}  {}{}\n  {}\n  {}{}",
                    human(it.size),
                    it.name,
                    if marks.is_empty() { String::new() } else { format!("  ({})", marks.join(", ")) },
                    publication.source_path(),
                    publication.share_link,
                    reasons
                )
            },
        );
    }
    if publications.iter().any(|it| it.reveals.is_some()) {
        let (unpublish, publish) = (env.write_command("unpublish LINK"), env.write_command("publish PATH"));
        env.out.say(format_args!("to stop revealing that: {unpublish}; then, for a cleaned version: {publish}"));
    }
    if changed > 0 {
        let command = env.write_command("publish --changed");
        env.out.say(format_args!("{changed} changed; to share them as they are now: {command}"));
    }
    Ok(())
}
