//! Asks people before `neblo publish` shares places and names.

use std::collections::BTreeSet;
use std::path::Path;

use crate::{
    cli::{
        Env,
        ask::{Answered, ask},
    },
    content::Extras,
    problem::{Code, Problem},
    tasks, traces,
    units::human,
};

/// Shows what a file or folder tells, and returns whether its user wants a cleaned copy.
///
/// It asks only in a terminal. Scripts get the same warnings from the node, which is why they go into `warned`.
pub(super) async fn ask_about_traces(
    env: &Env,
    path: &Path,
    name: Option<String>,
    extras: Extras,
    can_copy: bool,
    warned: &mut BTreeSet<String>,
) -> Result<bool, Problem> {
    if !env.out.is_watched() {
        return Ok(false);
    }
    let path = path.to_owned();
    let checking = tasks::spawn_blocking(move || {
        let name = name.unwrap_or_else(|| path.file_name().unwrap_or_default().to_string_lossy().into_owned());
        // The node explains why a folder cannot be read.
        let files = extras.walk(&path).map(|folder| folder.files).unwrap_or_default();
        let names = traces::name_files(&path, &name, files);
        let size: u64 = names.keys().filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        (traces::check(&names), size)
    });
    let (report, size) = env.say_if_slow("looking for places and names in the files", checking).await?;
    if !report.has_traces {
        return Ok(false);
    }
    for warning in report.warnings {
        env.out.say(format_args!("warning: {warning}"));
        warned.insert(warning);
    }
    let question = if can_copy {
        format!(
            "Share that too? If not, your node shares a cleaned copy ({}), and your files stay as they are.",
            human(size)
        )
    } else {
        "Share that too, also in later versions?".to_owned()
    };
    match ask(env.out, &question) {
        Some(Answered::Yes) | None => Ok(false),
        Some(_) if can_copy => Ok(true),
        Some(_) => Err(Problem::new(Code::Interrupted, "not published")
            .hint("for a cleaned copy, use --clean instead of --follow")),
    }
}
