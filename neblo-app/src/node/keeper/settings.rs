//! The user's choices: how much to keep, where, and what not.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::Keeper;
use crate::{
    api::{KeepRequest, RefuseRequest},
    codes::link::Target,
    config::Policy,
    kept_files::KeptFolder,
    metadata::Metadata,
    problem::{Code, NextStep, NodeProblem},
    spelling::fold,
    store::{RefusedCopy, Store, StoreError},
    units::human,
};

/// Its name in the database.
const SETTING: &str = "keeper";
/// The usual folder, in the data directory.
const FOLDER: &str = "kept";
/// A smaller size is probably a number without its unit.
const LEAST_SIZE: u64 = 1_000_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct KeeperSettings {
    pub(super) size: u64,
    /// A folder of the keeper's own on another disk. If it is missing, so is that disk.
    elsewhere: Option<PathBuf>,
}

impl KeeperSettings {
    pub(super) fn read(store: &Store) -> Result<Option<Self>, StoreError> {
        Ok(store.setting(SETTING)?.and_then(|saved| serde_json::from_str(&saved).ok()))
    }

    pub(super) fn find_folder(&self, data_dir: &Path) -> KeptFolder {
        KeptFolder(self.elsewhere.clone().unwrap_or_else(|| data_dir.join(FOLDER)))
    }

    pub(super) fn is_elsewhere(&self) -> bool {
        self.elsewhere.is_some()
    }
}

fn explain(folder: &Path, error: &io::Error) -> NodeProblem {
    NodeProblem::failed(format!("cannot keep copies in {}: {error}", folder.display()))
        .advise("choose a folder that exists, has room, and that the node may write to")
}

impl Keeper {
    pub(super) fn folder(&self) -> Option<KeptFolder> {
        self.state().settings.as_ref().map(|settings| settings.find_folder(self.node.data.path()))
    }

    /// Makes this node a keeper, changes its size or folder, or deletes all copies.
    pub(crate) async fn configure(&self, KeepRequest { size, dir }: KeepRequest) -> Result<(), NodeProblem> {
        let _changing = self.shared.changing.lock().await;
        let old_folder = self.folder();
        let before = self.state().settings.clone();
        let Some(size) = size else {
            self.save_settings(None).await?;
            let ids: Vec<_> = std::mem::take(&mut self.state().copies).into_keys().collect();
            self.node.store().run(move |store| store.remove_kept_copies(&ids)).await?;
            let Some(folder) = old_folder else { return Ok(()) };
            let at = folder.0.clone();
            return self.node.run_at(&at, move || folder.remove().map_err(|error| explain(&folder.0, &error))).await;
        };
        if self.node.config().paths.policy == Policy::Paper {
            return Err(NodeProblem::usage("a keeper needs the catalogue, and the paper's policy has none"));
        }
        if size < LEAST_SIZE {
            return Err(NodeProblem::usage(format!("{} are too little to keep anything", human(size)))
                .advise("name a size with its unit, such as 200GB"));
        }
        let elsewhere = before.and_then(|before| before.elsewhere);
        let elsewhere = match dir.map(PathBuf::from) {
            Some(dir) if !dir.is_absolute() => return Err(NodeProblem::usage("the node needs an absolute path")),
            Some(dir) if dir == self.node.data.path() => None,
            Some(dir) if elsewhere.as_ref().is_none_or(|own| *own != dir && own.parent() != Some(&dir)) => {
                Some(dir.join(format!("neblo-kept-{:08x}", rand::random::<u32>())))
            }
            _ => elsewhere,
        };
        let settings = KeeperSettings { size, elsewhere };
        let folder = settings.find_folder(self.node.data.path());
        if old_folder.as_ref() == Some(&folder) {
            return self.save_settings(Some(settings)).await;
        }
        let (at, created) = (folder.0.clone(), folder.clone());
        let create = move || match std::fs::create_dir(&created.0) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(explain(created.0.parent().unwrap_or(&created.0), &error))
            }
            _ => Ok(()),
        };
        self.node.run_at(&at, create).await?;
        self.save_settings(Some(settings)).await?;
        let Some(old) = old_folder else { return Ok(()) };
        // Publishers take over while the files move.
        self.state().offered.clear();
        self.node.run_at(&at, move || old.move_into(&folder).map_err(|error| explain(&folder.0, &error))).await
    }

    async fn save_settings(&self, settings: Option<KeeperSettings>) -> Result<(), NodeProblem> {
        let text = serde_json::to_string(&settings).map_err(|error| NodeProblem::usage(error.to_string()))?;
        self.node.store().run(move |store| store.set_setting(SETTING, &text)).await?;
        let mut state = self.state();
        // A new keeper has missed no revocation.
        state.may_serve |= state.copies.is_empty();
        if settings.is_none() {
            state.offered.clear();
        }
        state.settings = settings;
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Refuses a publication with all its versions, or accepts it again. Returns the names.
    pub(crate) async fn refuse(
        &self,
        RefuseRequest { target, refuse }: RefuseRequest,
    ) -> Result<Vec<String>, NodeProblem> {
        let (root, name) = (target.parse::<Target>().ok().map(|it| *it.root()), fold(target.trim_end_matches('/')));
        let mut meant = match refuse {
            true => self.list_known().await?,
            false => self.node.store().run(Store::refused_copies).await?,
        };
        meant.retain(|it| root.map_or_else(|| fold(&it.name) == name, |root| it.root == root));
        if meant.is_empty() {
            let message =
                if refuse { "nothing that may be kept has this name or link" } else { "you have not refused that" };
            return Err(NodeProblem::new(Code::NotFound, message).next(NextStep::ListKept));
        }
        let names: BTreeSet<_> = meant.iter().map(|it| it.name.clone()).collect();
        self.node.store().run(move |store| meant.iter().try_for_each(|it| store.set_refused(it, refuse))).await?;
        self.remove_ended().await?;
        self.shared.wake.notify_one();
        Ok(names.into_iter().collect())
    }

    /// Lists the copies, and all that others let keepers hold.
    async fn list_known(&self) -> Result<Vec<RefusedCopy>, NodeProblem> {
        let listed: Vec<_> =
            self.node.catalogue.leases.read().iter().map(|row| (row.lease.id.key, row.hit.payload.clone())).collect();
        let ids: Vec<_> = self.state().copies.keys().copied().collect();
        let list = move |store: &Store| {
            let describe = |key, payload: &[u8]| {
                Metadata::decode(payload).ok().map(|it| RefusedCopy { key, root: it.root, name: it.name })
            };
            let kept = ids.into_iter().filter_map(|id| describe(id.key, &store.kept_payload(id).ok()??));
            Ok(kept.chain(listed.iter().filter_map(|(key, payload)| describe(*key, payload))).collect())
        };
        Ok(self.node.store().run(list).await?)
    }
}
