//! Reads what the page's user has typed or pasted, with the parsers of the commands.

use std::time::Duration;

use axum::{Json, extract::State};
use serde::Serialize;

use super::{FolderRequest, responses::Answer};
use crate::{
    formats::{
        codes::{
            Scheme,
            circle::Pasted,
            link::{Kind, Target, Wanted, find_links, guess_wrapped_path, has_root},
            service::ServiceAddress,
        },
        units::read_amount,
    },
    node::Service,
    problem::NodeProblem,
};

/// Time for the folders' lists, which tell whether the line after a link is a path. The user waits meanwhile.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);

/// A link or code in a pasted text.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum FoundLink {
    /// A file or folder. Its name is missing if that part of the link is damaged.
    Content { link: String, name: Option<String>, is_folder: bool },
    /// The latest version of one.
    Follow { link: String },
    /// A friend's service.
    Service { link: String },
    /// A code for a circle.
    Invitation,
    /// A friend's message with new addresses.
    Addresses,
    /// A founder's recovery text.
    Recovery,
}

impl From<Wanted> for FoundLink {
    fn from(wanted: Wanted) -> Self {
        let (name, is_folder) = match &wanted {
            Wanted::Whole(Target::Link(link)) => (Some(link.name.clone()), link.kind == Kind::Collection),
            Wanted::Whole(Target::Root(_)) => (None, false),
            Wanted::Inside(inside) => (inside.guess_name(), false),
        };
        Self::Content { link: wanted.to_string(), name, is_folder }
    }
}

/// Finds nothing in words to search for. It fails if a link is damaged.
pub(super) async fn find_pasted(State(service): State<Service>, Json(text): Json<String>) -> Answer<Vec<FoundLink>> {
    let scheme = Scheme::find(&text);
    if let Some(Scheme::Invitation | Scheme::Address | Scheme::Recovery) = scheme {
        return Ok(Json(vec![match Pasted::parse(&text)? {
            Pasted::Invitation(_) => FoundLink::Invitation,
            Pasted::Addresses(_) => FoundLink::Addresses,
            Pasted::Recovery(_) => FoundLink::Recovery,
        }]));
    }
    let mut found = Vec::new();
    match text.parse::<ServiceAddress>() {
        Ok(address) => found.push(FoundLink::Service { link: service.tunnels.write_link(&address) }),
        Err(problem) if scheme == Some(Scheme::Connect) => return Err(problem.into()),
        Err(_) => {}
    }
    if scheme == Some(Scheme::Follow) || has_root(&text) {
        found.extend(find_content(&service, &text).await?);
    }
    Ok(Json(found))
}

async fn find_content(service: &Service, text: &str) -> Result<Vec<FoundLink>, NodeProblem> {
    let lines: Vec<_> = text.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect();
    let (followed, mut all) = find_links(&lines)?;
    let confirming = async {
        for wanted in &mut all {
            let Some(guess) = guess_wrapped_path(&lines, wanted) else { continue };
            let request = FolderRequest { target: guess.to_string(), allow_weak: false };
            if service.downloads.list_folder(request).await.is_ok() {
                *wanted = guess;
            }
        }
    };
    let _is_late = service.node.clock().timeout(CONFIRM_WITHIN, confirming).await;
    let followed = followed.into_iter().map(|link| FoundLink::Follow { link });
    Ok(followed.chain(all.into_iter().map(FoundLink::from)).collect())
}

pub(super) async fn parse_amount(Json(text): Json<String>) -> Answer<Option<u64>> {
    Ok(Json(read_amount(&text).map_err(NodeProblem::usage)?.bytes()))
}
