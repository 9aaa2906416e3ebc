//! Reads the link, root or number of a hit that a user types. A path in a folder may follow a link or a number.

use std::path::Path;

use super::{Env, input::explain_target};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Target, Wanted},
    },
    frontend::api::{FolderListing, FolderRequest, LatestRequest},
    problem::{Code, Problem},
};

/// Most digits of a number. A search has at most 1000 hits.
const DIGITS: usize = 4;

/// Reads an argument. The node knows the numbers of its last search.
pub(super) async fn read_wanted(env: &Env, text: &str, allow_weak: bool) -> Result<Wanted, Problem> {
    if let Some(link) = FollowLink::find(text)? {
        return find_latest(env, &link, allow_weak).await;
    }
    let Some((number, path)) = split_number(text) else {
        return Wanted::read(text).map_err(explain_target);
    };
    let hit = env.client()?.hit(number).await.map_err(|problem| match problem.code {
        Code::NotFound if Path::new(text).exists() => {
            problem.hint(format!("search again: neblo search; to write to {text}, use -o {text}"))
        }
        _ => problem,
    })?;
    let hit = Wanted::read(&hit).map_err(explain_target)?;
    match path {
        None => Ok(hit),
        Some(path) => hit.join(path).ok_or_else(|| {
            Problem::usage(format!("number {number} is a file, so there is no {path} in it"))
                .hint(format!("to download it: {}", env.write_command(&format!("get {number}"))))
        }),
    }
}

/// Asks the node for the latest version behind a link.
async fn find_latest(env: &Env, link: &FollowLink, allow_weak: bool) -> Result<Wanted, Problem> {
    let client = env.client_for(&link.network)?;
    env.ask_about_small_circle(&client, allow_weak).await?;
    let latest: String = client.post("/v1/latest", &LatestRequest { link: link.to_string(), allow_weak }).await?;
    Wanted::read(&latest).map_err(explain_target)
}

/// Asks the node for the files in a folder, or below a path in it.
pub(super) async fn fetch_listing(env: &Env, wanted: &Wanted, allow_weak: bool) -> Result<FolderListing, Problem> {
    let client = match wanted.publication() {
        Target::Link(link) => env.client_for(&link.network)?,
        Target::Root(_) => env.client()?,
    };
    env.ask_about_small_circle(&client, allow_weak).await?;
    let request = FolderRequest { target: wanted.to_string(), allow_weak };
    env.say_if_slow("waiting for somebody who shares it", client.post("/v1/folder", &request)).await
}

/// Splits a number from the path after it. `None` if the text is something else.
pub(super) fn split_number(text: &str) -> Option<(usize, Option<&str>)> {
    let (number, path) = match text.split_once('/') {
        Some((number, path)) => (number, Some(path.trim_end_matches('/')).filter(|path| !path.is_empty())),
        None => (text, None),
    };
    let is_number = (1..=DIGITS).contains(&number.len()) && number.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| Some((number.parse().ok()?, path))).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_no_root_and_no_name() {
        for (text, split) in [
            ("3", Some((3, None))),
            ("12/", Some((12, None))),
            ("3/coast/1.jpg", Some((3, Some("coast/1.jpg")))),
            ("3.jpg", None),
            ("", None),
            ("-3", None),
            ("20260714", None),
            ("/3", None),
        ] {
            assert_eq!(split_number(text), split, "{text}");
        }
    }
}
