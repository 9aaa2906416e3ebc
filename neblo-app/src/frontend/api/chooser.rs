//! Lists the user's own folders, so that the page can name one. A browser does not tell it where a file is.

use std::path::{Path, PathBuf};

use axum::{Json, extract::State};
use neblo_platform::desktop::find_home;
use serde::Serialize;

use super::responses::Answer;
use crate::{formats::names::is_hidden, node::Service, problem::NodeProblem};

/// Most folders, and most files, in one answer.
const MAX_ENTRIES: usize = 1_000;

/// A folder on the node's computer, without its hidden files.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LocalFolder {
    path: String,
    parent: Option<String>,
    /// Name and path of each folder in it.
    folders: Vec<(String, String)>,
    /// The same for files.
    files: Vec<(String, String)>,
    /// Whether it has more of either.
    is_cut: bool,
}

/// Without a path, it lists the user's home.
pub(super) async fn list_local_folder(
    State(service): State<Service>,
    Json(path): Json<Option<PathBuf>>,
) -> Answer<LocalFolder> {
    let path = path.or_else(find_home).filter(|path| path.is_absolute());
    let path = path.ok_or_else(|| NodeProblem::usage("the node needs an absolute path"))?;
    let at = path.clone();
    Ok(Json(service.node.run_at(&at, move || read_folder(&path)).await?))
}

fn read_folder(path: &Path) -> Result<LocalFolder, NodeProblem> {
    let entries =
        path.read_dir().map_err(|error| NodeProblem::usage(format!("cannot open {}: {error}", path.display())))?;
    let (mut folders, mut files, mut is_cut) = (Vec::new(), Vec::new(), false);
    for entry in entries.flatten() {
        let (name, inner) = (entry.file_name(), entry.path());
        let Some((name, whole)) = name.to_str().filter(|name| !is_hidden(name)).zip(inner.to_str()) else { continue };
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir() || kind.is_symlink() && inner.is_dir());
        let list = if is_folder { &mut folders } else { &mut files };
        is_cut |= list.len() == MAX_ENTRIES;
        if list.len() < MAX_ENTRIES {
            list.push((name.to_owned(), whole.to_owned()));
        }
    }
    let parent = path.parent().map(|parent| parent.display().to_string());
    Ok(LocalFolder { path: path.display().to_string(), parent, folders, files, is_cut })
}
