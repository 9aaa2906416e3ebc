//! Knows when ending a publication would destroy the last copy of a file: the node's own, or the one at a keeper.

use std::time::Duration;

use super::{Publications, ledger::Version, losses::FileState, scan::Scan, table::Key, versions::Versions};
use crate::{
    formats::codes::link::Kind,
    model::{AlbumReplacement, PublishRequest},
    node::run_blocking,
    problem::{Code, NextStep, NodeProblem},
    storage::{content::Extras, traces::list_examples},
};

/// Time for looking at a user's files. She waits to take them back, so a slow drive counts as a missing one.
const LOOK_WITHIN: Duration = Duration::from_secs(3);

impl Publications {
    /// Whether the node got a publication from the page or from standard input, and so knows no file of its user.
    pub(super) fn is_dropped(&self, version: &Version) -> bool {
        self.contents.copies.contains(version.source_path())
    }

    /// Lists the folders of this name that were dropped on the page.
    pub(super) fn list_dropped_albums(&self, name: &str) -> Vec<Version> {
        self.find_versions(&[Key::for_name(name)], |it| {
            it.name() == name && it.publication.metadata.kind == Kind::Collection && self.is_dropped(it)
        })
    }

    /// Whether anything but the user's own files has the bytes of a version.
    fn has_copy(&self, version: &Version) -> bool {
        let lessor = version.lessor.as_ref().filter(|lessor| !lessor.is_revoked);
        version.original.is_some() || lessor.is_some_and(|lessor| self.find_last_kept_day(lessor).is_some())
    }

    /// Names the publications whose end would destroy a last copy. Without `targets`, it looks at all.
    pub(crate) async fn list_last_copies(&self, targets: Option<&[String]>) -> Result<Vec<String>, NodeProblem> {
        let mut versions = Vec::new();
        match targets {
            Some(targets) => {
                for target in targets {
                    versions.extend(self.list_meant(&self.node.parse_target(target)?));
                }
            }
            None => versions = self.list_versions(|it| it.publication.metadata.find_previewed().is_none()),
        }
        let mut names = Vec::new();
        for version in versions {
            if self.is_last_copy(&version).await {
                names.push(version.name().to_owned());
            }
        }
        Ok(names)
    }

    async fn is_last_copy(&self, version: &Version) -> bool {
        if self.is_dropped(version) {
            return true;
        }
        if !self.has_copy(version) {
            return false;
        }
        let (publications, meant) = (self.clone(), version.clone());
        let looking = self.node.run_at(version.source_path(), move || publications.list_absent(&meant));
        match self.node.clock().timeout(LOOK_WITHIN, looking).await {
            // A cleaned copy outlasts its original.
            Ok(Ok(absent)) => absent.iter().any(|file| !file.is_proven || version.original.is_some()),
            Ok(Err(_)) | Err(_) => true,
        }
    }

    /// Names the files of a dropped album that a draft would end, because it has none of their names.
    pub(crate) async fn list_replaced_files(&self, order: AlbumReplacement) -> Result<Vec<String>, NodeProblem> {
        let draft = self.contents.copies.find_draft(order.draft)?;
        let albums = self.list_dropped_albums(&order.name);
        let store = self.node.store().clone();
        run_blocking(move || {
            let draft = Scan::take(&draft, Extras::default())?;
            let mut names = Vec::new();
            for album in albums {
                let files = store.entries(album.publication.row)?.into_iter().map(|file| file.name);
                names.extend(files.filter(|name| draft.find_stamp(name).is_none()));
            }
            Ok(names)
        })
        .await
    }

    /// Refuses a new version that would end the copies of files which may only be missing for now. Blocks on the disk.
    pub(super) fn check_losses_are_proven(
        &self,
        earlier: &Versions,
        options: &PublishRequest,
    ) -> Result<(), NodeProblem> {
        if options.moved {
            return Ok(());
        }
        for version in earlier.iter().filter(|it| it.may_end_with(options) && self.has_copy(it)) {
            let mut absent = self.list_absent(version)?;
            // A user knows the file that is there. But the node may meet it halfway through a restore.
            absent.retain(|file| !file.is_proven && (file.state != FileState::Edited || options.is_automatic));
            if let Some(names) = list_examples(absent.iter().map(|file| &file.name)) {
                let path = version.source_path().display();
                let message = format!(
                    "cannot publish {path}: the node has not seen {names} on this drive, and a new version would delete what may be the last copy"
                );
                return Err(NodeProblem::new(Code::NotFound, message).next(NextStep::ConfirmMove));
            }
        }
        Ok(())
    }
}
