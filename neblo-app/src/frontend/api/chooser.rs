//! Lists the user's own folders, so that the page can name one. A browser does not tell it where a file is.

use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};

use axum::{Json, extract::State};
use neblo_platform::desktop::find_home;
use serde::Serialize;

use super::responses::Answer;
use crate::{
    formats::{names::is_hidden, paths::read_typed_path},
    node::Service,
    problem::NodeProblem,
};

/// Most folders, and most files, in one answer.
const MAX_ENTRIES: usize = 1_000;

/// A folder on the node's computer, without its hidden files.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LocalFolder {
    path: String,
    /// Null for the top of a drive.
    name: Option<String>,
    parent: Option<String>,
    /// Name and path of each folder in it.
    folders: Vec<(String, String)>,
    /// The same for files.
    files: Vec<(String, String)>,
    /// Whether it has more of either.
    is_cut: bool,
    /// Name and path of the file that the user has typed.
    file: Option<(String, String)>,
}

/// Without a path, it lists the user's home.
pub(super) async fn list_local_folder(
    State(service): State<Service>,
    Json(typed): Json<Option<String>>,
) -> Answer<LocalFolder> {
    let path = read_typed_path(typed.as_deref().unwrap_or("~"), find_home().as_deref())?;
    let at = path.clone();
    Ok(Json(service.node.run_at(&at, move || read_path(path)).await?))
}

fn read_path(mut path: PathBuf) -> Result<LocalFolder, NodeProblem> {
    if path.components().any(|part| part == Component::ParentDir) {
        path = path.canonicalize().map_err(|error| explain_unreadable(&path, &error))?;
    }
    match path.parent() {
        Some(parent) if path.is_file() => {
            let file = name_path(&path).map(|name| (name, path.display().to_string()));
            Ok(LocalFolder { file, ..read_folder(parent)? })
        }
        _ => read_folder(&path),
    }
}

fn name_path(path: &Path) -> Option<String> {
    path.file_name().map(|name| name.display().to_string())
}

fn explain_unreadable(path: &Path, error: &io::Error) -> NodeProblem {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => {
            NodeProblem::usage(format!("there is nothing at {}", path.display())).advise("check the path")
        }
        _ => NodeProblem::usage(format!("cannot open {}: {error}", path.display())),
    }
}

fn read_folder(path: &Path) -> Result<LocalFolder, NodeProblem> {
    let entries = path.read_dir().map_err(|error| explain_unreadable(path, &error))?;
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
    Ok(LocalFolder {
        path: path.display().to_string(),
        name: name_path(path),
        parent,
        folders,
        files,
        is_cut,
        file: None,
    })
}
