//! Looks into a published folder: lists its files, and finds one by its path.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::super::{fetch_failure::explain, progress::DownloadProgress, running::describe_start};
use crate::{
    formats::{
        codes::link::{Inside, Kind, Link, Target, Wanted},
        spelling::compose,
    },
    model::{FolderListing, FolderRequest},
    node::{
        downloads::{
            Downloads,
            request::{DownloadRequest, TIMEOUT},
        },
        run_blocking,
    },
    problem::{Code, NextStep, NodeProblem},
    storage::content::{Attributes, MAX_MANIFEST, Manifest, ManifestEntry},
    streams::transfer::fetch_with_attributes,
    tasks,
};

impl Downloads {
    /// Runs `neblo list LINK`: lists the files of a published folder, or of a folder inside it.
    pub(crate) async fn list_folder(&self, request: FolderRequest) -> Result<FolderListing, NodeProblem> {
        let (folder, path) = match self.node.parse_wanted(&request.target)? {
            Wanted::Whole(Target::Link(link)) => (link, None),
            Wanted::Whole(Target::Root(root)) => (self.find_link(root, request.allow_weak).await?.0, None),
            Wanted::Inside(Inside { folder, path }) => (folder, Some(path)),
        };
        if folder.kind == Kind::File {
            return Ok(FolderListing { link: folder.to_string(), files: Vec::new() });
        }
        let manifest = self.read_folder(&folder, request.allow_weak, TIMEOUT).await?;
        run_blocking(move || {
            let below = match path {
                None => String::new(),
                Some(path) => find_path(&manifest, Inside { folder: folder.clone(), path })?.0.path,
            };
            let is_below = |file: &&ManifestEntry| {
                let rest = file.path.strip_prefix(&below);
                rest.is_some_and(|rest| below.is_empty() || rest.is_empty() || rest.starts_with('/'))
            };
            let files = manifest.files().iter().filter(is_below).map(|file| (file.path.clone(), file.len)).collect();
            Ok(FolderListing { link: folder.to_string(), files })
        })
        .await
    }

    /// Finds a file or folder inside a published one. Returns a link to its content, and its exact path.
    pub(crate) async fn find_inside(
        &self,
        inside: Inside,
        allow_weak: bool,
        timeout: Duration,
    ) -> Result<(Link, Inside), NodeProblem> {
        let manifest = self.read_folder(&inside.folder, allow_weak, timeout).await?;
        run_blocking(move || {
            let (inside, file) = find_path(&manifest, inside)?;
            let name = inside.path.rsplit('/').next().unwrap_or(&inside.path).to_owned();
            let (root, len, kind) = match file {
                Some(file) => (file.root, file.len, Kind::File),
                None => {
                    let (list, _) = select_below(manifest, &[], &inside.path)?;
                    (*blake3::hash(&list).as_bytes(), list.len() as u64, Kind::Collection)
                }
            };
            Ok((Link { network: inside.folder.network.clone(), root, len, name, kind }, inside))
        })
        .await
    }

    /// Reads the list of a folder's files. It fetches one that the node does not know.
    pub(in crate::node::downloads) async fn read_folder(
        &self,
        folder: &Link,
        allow_weak: bool,
        timeout: Duration,
    ) -> Result<Manifest, NodeProblem> {
        let root = folder.root;
        if let Some(saved) = self.read_known_list(root).await? {
            return Ok(saved);
        }
        self.node.check_nodes("fetch", allow_weak).await?;
        let download = DownloadRequest {
            hidden: true,
            allow_weak,
            timeout,
            ..DownloadRequest::new(folder.clone(), PathBuf::new())
        };
        let (progress, _) = watch::channel(DownloadProgress::new(describe_start(0, 0, folder.len, &download), 0));
        let (_, allow_weak) = watch::channel(allow_weak);
        // The user waits for it, so it does not wait for other downloads.
        let mut fetcher = self.fetcher(&download, allow_weak, &progress, Arc::new(Semaphore::new(1)));
        let fetched = fetch_with_attributes(&mut fetcher, root, folder.len, MAX_MANIFEST, &self.node.stopping).await;
        let list = match fetched {
            Ok((list, _)) => list,
            Err(error) => {
                let why = fetcher.into_sources().problem;
                return Err(explain(&error, why, &progress.borrow(), None));
            }
        };
        // The publisher's goodbye can wait.
        tasks::spawn(fetcher.finish());
        // The user will fetch some of its files next.
        self.cache_list(root, list.clone());
        run_blocking(move || decode_list(list)).await
    }
}

/// Decodes the list of a folder's files from a publisher.
pub(super) fn decode_list(list: Vec<u8>) -> Result<Manifest, NodeProblem> {
    Manifest::decode_and_free(list).map_err(|error| {
        NodeProblem::new(Code::Integrity, format!("the folder's list of files is invalid: {error}"))
            .advise("ask the publisher to publish the folder again")
    })
}

/// Finds a path in the list. Returns it as the publisher spells it, and its file; `None` stands for a folder.
fn find_path(manifest: &Manifest, inside: Inside) -> Result<(Inside, Option<ManifestEntry>), NodeProblem> {
    for reading in inside.readings().chain(inside.readings_in_sentence()) {
        let (depth, wanted) = (reading.matches('/').count(), compose(&reading));
        let found = manifest.files().iter().find_map(|file| {
            let end = file.path.match_indices('/').nth(depth).map_or(file.path.len(), |(at, _)| at);
            let path = file.path.get(..end)?;
            // macOS separates accents from their letters in file names.
            (compose(path) == wanted).then(|| (path.to_owned(), (end == file.path.len()).then(|| file.clone())))
        });
        if let Some((path, file)) = found {
            return Ok((Inside { path, ..inside }, file));
        }
    }
    Err(NodeProblem::new(Code::NotFound, format!("there is no {} in {}", inside.path, inside.folder.name))
        .next(NextStep::ListFolder { link: inside.folder.short().to_string() }))
}

/// Returns the list of the `wanted` files, with the attributes that another version of their folder gives them.
pub(super) fn select_same(
    wanted: &Manifest,
    source: &Manifest,
    attributes: &[Attributes],
) -> Result<(Vec<u8>, Vec<Attributes>), NodeProblem> {
    let list = wanted.encode().map_err(|error| NodeProblem::failed(error.to_string()))?;
    if attributes.len() != source.files().len() {
        return Ok((list, Vec::new()));
    }
    let by_root: BTreeMap<_, _> = source.files().iter().map(|file| file.root).zip(attributes.iter().copied()).collect();
    Ok((list, wanted.files().iter().map(|file| by_root.get(&file.root).copied().unwrap_or_default()).collect()))
}

/// Selects the files below `path`. Returns their list as if that folder were published alone, and their attributes.
pub(super) fn select_below(
    manifest: Manifest,
    attributes: &[Attributes],
    path: &str,
) -> Result<(Vec<u8>, Vec<Attributes>), NodeProblem> {
    // Dates are usable only if there is one for each file.
    let attributes = if attributes.len() == manifest.files().len() { attributes } else { &[] };
    let below = |file: &str| Some(file.strip_prefix(path)?.strip_prefix('/')?.to_owned());
    let folders = manifest.empty_folders().iter().filter_map(|folder| below(folder)).collect();
    let (mut files, mut chosen) = (Vec::new(), Vec::new());
    for (place, file) in manifest.into_files().into_iter().enumerate() {
        if let Some(path) = below(&file.path) {
            files.push(ManifestEntry { path, ..file });
            chosen.extend(attributes.get(place).copied());
        }
    }
    let list = Manifest::new(files).and_then(|list| list.with_empty_folders(folders)).and_then(|list| list.encode());
    Ok((list.map_err(|error| NodeProblem::failed(error.to_string()))?, chosen))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let entry = |path: &str| ManifestEntry { path: path.into(), root: [path.len() as u8; 32], len: 1 };
        let files = ["100%25.jpg", "cafe\u{301}.jpg", "coast/1 a.jpg", "coast/deep/2.jpg", "coast.jpg"].map(entry);
        Manifest::new(files.to_vec()).unwrap().with_empty_folders(vec!["coast/none".into(), "x".into()]).unwrap()
    }

    fn find(path: &str) -> Result<(String, bool), Code> {
        let folder =
            Link { network: "neblo".into(), root: [5; 32], len: 1, name: "photos".into(), kind: Kind::Collection };
        let found = find_path(&manifest(), Inside { folder, path: path.into() });
        found.map(|(inside, file)| (inside.path, file.is_some())).map_err(|problem| problem.code)
    }

    #[test]
    fn a_path_is_found_as_typed_or_copied() {
        for (typed, found) in [
            ("coast.jpg", ("coast.jpg", true)),
            ("caf\u{e9}.jpg", ("cafe\u{301}.jpg", true)),
            ("coast/1%20a.jpg", ("coast/1 a.jpg", true)),
            ("100%25.jpg", ("100%25.jpg", true)),
            ("100%2525.jpg", ("100%25.jpg", true)),
            ("coast", ("coast", false)),
            ("coast/deep", ("coast/deep", false)),
        ] {
            assert_eq!(find(typed), Ok((found.0.to_owned(), found.1)), "{typed}");
        }
        for missing in ["coa", "coast/1", "coast/deep/2.jpg/x", "2.jpg"] {
            assert_eq!(find(missing), Err(Code::NotFound), "{missing}");
        }
    }

    #[test]
    fn a_folder_inside_keeps_its_files_and_their_dates() {
        let dates: Vec<_> = (0..5).map(|day| Attributes(false, Some(day))).collect();
        let (list, attributes) = select_below(manifest(), &dates, "coast").unwrap();
        let list = Manifest::decode(&list).unwrap();
        let paths: Vec<_> = list.files().iter().map(|file| file.path.as_str()).collect();
        assert_eq!((paths, list.empty_folders()), (vec!["1 a.jpg", "deep/2.jpg"], &["none".to_owned()][..]));
        assert_eq!(attributes, dates[3..]);
    }
}
