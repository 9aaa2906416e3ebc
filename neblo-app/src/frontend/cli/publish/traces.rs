//! Asks people before `neblo publish` shares places and names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::{
    formats::units::human,
    frontend::{
        api::{Client, ListedPublication, PublishRequest},
        cli::{
            Env,
            ask::{Answered, ask},
        },
    },
    problem::Problem,
    storage::{content::Extras, traces},
    tasks,
};

const LOSES_TIME: &str =
    "note: a cleaned copy does not say when photos and films were taken; to keep that, use --clean --keep-time";

/// Says beforehand that `--clean` removes the time taken, unless the user has chosen.
pub(super) async fn warn_of_lost_time(env: &Env, client: &Client, options: &PublishRequest) -> Result<(), Problem> {
    let published: Vec<ListedPublication> = client.get("/v1/publications").await?;
    if options.keep_time.is_some() || published.iter().any(|it| it.keeps_time && it.source_path() == options.path) {
        return Ok(());
    }
    let (path, extras) = (PathBuf::from(&options.path), Extras { hidden: options.hidden, secrets: options.secrets });
    let looking = tasks::spawn_blocking(move || {
        let files = traces::name_files(&path, "", extras.walk(&path).map(|folder| folder.files).unwrap_or_default());
        files.keys().any(|it| traces::may_tell_time(&it.to_string_lossy()) && traces::find_time_taken(it).is_some())
    });
    if env.say_if_slow("looking at the files", looking).await? {
        env.out.say(LOSES_TIME);
    }
    Ok(())
}

/// Shows what a file or folder tells, and returns whether its user wants a cleaned copy.
///
/// It asks only in a terminal. Scripts get the same warnings from the node, which is why they go into `warned`.
pub(super) async fn ask_about_traces(
    env: &Env,
    client: &Client,
    options: &PublishRequest,
    warned: &mut BTreeSet<String>,
) -> Result<bool, Problem> {
    if !env.out.is_watched() || options.no_clean {
        return Ok(false);
    }
    let (path, name) = (PathBuf::from(&options.path), options.name.clone());
    let published: Vec<ListedPublication> = client.get("/v1/publications").await?;
    let last = published.iter().rfind(|it| Path::new(it.source_path()) == path);
    if last.is_some_and(|last| last.original.is_some()) {
        // The node cleans this version too.
        return Ok(false);
    }
    let is_followed = options.follow || last.is_some_and(|last| last.follow);
    let extras = Extras { hidden: options.hidden, secrets: options.secrets };
    let checking = tasks::spawn_blocking(move || {
        let name = name.unwrap_or_else(|| path.file_name().unwrap_or_default().to_string_lossy().into_owned());
        // The node explains why a folder cannot be read.
        let files = extras.walk(&path).map(|folder| folder.files).unwrap_or_default();
        let names = traces::name_files(&path, &name, files);
        let report = traces::check(&names);
        let files = names.iter().filter(|_| report.sorts.any()).map(|(path, name)| (name.as_str(), path.as_path()));
        let rehearsal = traces::rehearse(files);
        let size: u64 = names.keys().filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        (report, rehearsal, size)
    });
    let (report, rehearsal, size) = env.say_if_slow("looking for places and names in the files", checking).await?;
    if !report.sorts.any() {
        return Ok(false);
    }
    for warning in report.warnings {
        env.out.say(format_args!("warning: {warning}"));
        warned.insert(warning);
    }
    for sentence in traces::describe_refused(&rehearsal.refused) {
        env.out.say(format_args!("note: if you say no, these are {sentence}"));
    }
    if rehearsal.timed > 0 {
        env.out.say(LOSES_TIME);
    }
    let (later, size) = (if is_followed { ", also in later versions" } else { "" }, human(size));
    let question = format!(
        "Share that too{later}? If not, your node shares a cleaned copy ({size}), and your files stay as they are."
    );
    Ok(matches!(ask(env.out, &question), Some(Answered::No | Answered::Nothing)))
}
