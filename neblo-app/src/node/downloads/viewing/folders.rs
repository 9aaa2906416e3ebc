//! Lists a folder without waiting for its publisher. The catalogue has the names of most files.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::GIVE_UP_AFTER;
use crate::{
    formats::codes::link::{Kind, Link, Target},
    model::KnownFiles,
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::content::Root,
    tasks,
};

/// Most lists of files that the node fetches at once. Further ones wait for the caller's next request.
const MAX_FETCHED: usize = 16;

/// The lists that the node fetches now, and those whose failure nobody has heard of.
#[derive(Debug, Default)]
pub(super) struct Listings(Mutex<BTreeMap<Root, Option<NodeProblem>>>);

impl Listings {
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl Downloads {
    /// Returns the files of a folder as far as the node knows them, and fetches the whole list in the background.
    pub(crate) async fn list_known_files(&self, target: &str) -> Result<KnownFiles, NodeProblem> {
        let Target::Link(link @ Link { kind: Kind::Collection, root, .. }) = self.node.parse_target(target)? else {
            return Err(NodeProblem::usage("this is no link to a folder"));
        };
        if let Some(saved) = self.read_known_list(root).await? {
            let files = saved.into_files().into_iter().map(|file| (file.path, file.len)).collect();
            return Ok(KnownFiles { files, is_whole: true, trouble: None });
        }
        let trouble = self.fetch_list(link).map(|problem| problem.message);
        let files = self.node.catalogue.read(move |listing| listing.list_files(root)).await?;
        Ok(KnownFiles { files: files.into_iter().collect(), is_whole: false, trouble })
    }

    /// Starts to fetch a list, unless that runs. Returns the failure of the last try.
    fn fetch_list(&self, folder: Link) -> Option<NodeProblem> {
        let mut listings = self.viewing.listings.0.lock();
        let failure = listings.get(&folder.root).cloned();
        listings.retain(|_, failure| failure.is_none());
        if !listings.contains_key(&folder.root) && listings.len() < MAX_FETCHED {
            listings.insert(folder.root, None);
            let (downloads, forgotten) = (self.clone(), self.viewing.forgotten.lock().clone());
            tasks::spawn(forgotten.run_until_cancelled_owned(async move {
                let failure = downloads.read_folder(&folder, false, GIVE_UP_AFTER).await.err();
                let mut listings = downloads.viewing.listings.0.lock();
                listings.remove(&folder.root);
                listings.extend(failure.map(|problem| (folder.root, Some(problem))));
            }));
        }
        failure.flatten()
    }
}
