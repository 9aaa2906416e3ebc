//! The user's choices: how much to keep, where, what not, and what for good.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::{
    Keeper, REVOCATIONS_ARRIVE_WITHIN,
    copies::{Copies, KeepOrder},
};
use crate::{
    config::Policy,
    formats::{
        codes::link::Target,
        metadata::{Metadata, kept_copy::CopyState},
        spelling::fold,
    },
    model::{AdoptRequest, KeepRequest, RefuseRequest, SaveCopyRequest},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::Root,
        store::{RefusedCopy, Store},
    },
};

/// Returns whether a publication with this name and root is the one that the user has named.
pub(super) fn match_target(target: &str) -> impl Fn(&str, &Root) -> bool + use<> {
    let (wanted_root, wanted) =
        (target.parse::<Target>().ok().map(|it| *it.root()), fold(target.trim_end_matches('/')));
    move |name, root| wanted_root.map_or_else(|| fold(name) == wanted, |wanted| wanted == *root)
}

/// Reads what a request asks for.
pub(super) fn read_order(
    KeepRequest { size, dir, off }: KeepRequest,
    data_dir: PathBuf,
) -> Result<KeepOrder, NodeProblem> {
    if off != Some(true) {
        return Ok(KeepOrder::On { size, dir: dir.map(|dir| dir.map_or(data_dir, PathBuf::from)) });
    }
    if size.is_some() || dir.flatten().is_some() {
        return Err(NodeProblem::usage("the request both ends the keeper and goes on with it")
            .advise("to delete all copies, send only `off`; to change a setting, leave out `off`"));
    }
    Ok(KeepOrder::Off)
}

impl Keeper {
    /// Makes this node a keeper, changes its size or folder, or deletes all copies.
    pub(crate) async fn configure(&self, request: KeepRequest) -> Result<(), NodeProblem> {
        let (order, today) = (read_order(request, self.node.data.path().to_owned())?, self.node.today());
        let (dir, may_move) = match &order {
            KeepOrder::On { .. } if self.node.config().paths.policy == Policy::Paper => {
                return Err(NodeProblem::usage("a keeper needs the catalogue, and the paper's policy has none"));
            }
            KeepOrder::On { dir, .. } => (dir.as_ref().map(|dir| dir.join("kept")), dir.is_some()),
            KeepOrder::Off => (None, true),
        };
        let configure = move |copies: &Copies| copies.configure(order);
        if may_move {
            self.change_folder(dir, configure).await??
        } else {
            self.change(configure).await??
        }
        self.change(move |copies| copies.settle(today)).await?;
        let (is_on, is_empty) = (self.is_on(), self.copies().ledger().copies.is_empty());
        let mut state = self.state();
        // A new keeper has missed no revocation, but one that has found a folder may have.
        state.may_serve = is_on && (state.may_serve || is_empty);
        if !is_on {
            state.offered.clear();
        }
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Refuses a publication with all its versions, or accepts it again. Returns the names.
    pub(crate) async fn refuse(
        &self,
        RefuseRequest { target, refuse }: RefuseRequest,
    ) -> Result<Vec<String>, NodeProblem> {
        let mut meant = match refuse {
            true => self.list_known(),
            false => self.node.store().run(Store::refused_copies).await?,
        };
        let is_meant = match_target(&target);
        meant.retain(|it| is_meant(&it.name, &it.root));
        if meant.is_empty() {
            let message =
                if refuse { "nothing that may be kept has this name or link" } else { "you have not refused that" };
            return Err(NodeProblem::new(Code::NotFound, message).next(NextStep::ListKept));
        }
        let (names, today) = (BTreeSet::from_iter(meant.iter().map(|it| it.name.clone())), self.node.today());
        self.change(move |copies| copies.set_refused(&meant, refuse).map(|()| copies.settle(today))).await??;
        self.shared.wake.notify_one();
        Ok(names.into_iter().collect())
    }

    /// Lists the copies, and all that others let keepers hold.
    fn list_known(&self) -> Vec<RefusedCopy> {
        let describe = |key, metadata: &Metadata| RefusedCopy { key, root: metadata.root, name: metadata.name.clone() };
        let (leases, ledger) = (self.node.catalogue.leases.read(), self.copies().ledger());
        let listed =
            leases.iter().filter_map(|row| Some(describe(row.lease.id.key, &Metadata::decode(&row.hit.payload).ok()?)));
        ledger.copies.iter().map(|(id, copy)| describe(id.key, &copy.metadata)).chain(listed).collect()
    }

    /// Writes the files of an adopted publication into a folder. Returns their new path.
    pub(crate) async fn save_copy(
        &self,
        SaveCopyRequest { target, dir }: SaveCopyRequest,
    ) -> Result<String, NodeProblem> {
        let (is_meant, dir, copies) = (match_target(&target), PathBuf::from(dir), self.copies().clone());
        let mut meant: BTreeMap<_, _> = {
            let ledger = copies.ledger();
            let named =
                ledger.copies.values().filter(|it| it.retains_files() && is_meant(&it.metadata.name, &it.root()));
            named.map(|it| (it.id().key, it.metadata.name.clone())).collect()
        };
        let none = || NodeProblem::new(Code::NotFound, "this node has adopted no copy with this name or link");
        let (key, name) = meant.pop_first().ok_or_else(|| none().next(NextStep::ListKept))?;
        if !meant.is_empty() && target.parse::<Target>().is_err() {
            return Err(
                NodeProblem::usage("several copies have this name").advise("name the one that you mean by its link")
            );
        }
        if !dir.is_absolute() {
            return Err(NodeProblem::usage("the folder needs an absolute path"));
        }
        let explain = |error| NodeProblem::failed(format!("cannot save it: {error}"));
        let saved =
            self.node.run_at(&dir.clone(), move || copies.save_files(key, &name, &dir).map_err(explain)).await?;
        Ok(saved.display().to_string())
    }

    /// Keeps a publication for good. Returns its name.
    pub(crate) async fn adopt(&self, AdoptRequest { target }: AdoptRequest) -> Result<String, NodeProblem> {
        let (today, target_again) = (self.node.today(), target.clone());
        let adopt =
            move |copies: &Copies| adopt_named(copies, &target, today).map(|name| (name, copies.has_unlisted()));
        let (name, has_unlisted) = self.change(adopt).await??;
        self.shared.wake.notify_one();
        if !has_unlisted && self.state().may_serve {
            return Ok(name);
        }
        // Members tell of a withdrawal only when they see the copy's row.
        self.node.clock().sleep(REVOCATIONS_ARRIVE_WITHIN).await;
        self.change(move |copies| adopt_named(copies, &target_again, today)).await?
    }
}

/// Adopts the copy with this name or link. Blocks on the disk.
pub(super) fn adopt_named(copies: &Copies, target: &str, today: u32) -> Result<String, NodeProblem> {
    let (is_meant, mut meant) = (match_target(target), BTreeMap::new());
    copies.settle(today);
    let all: Vec<_> = copies.ledger().copies.values().filter(|it| !it.is_previews()).cloned().collect();
    let named: Vec<_> = all.iter().filter(|it| is_meant(&it.metadata.name, &it.root())).collect();
    let usable = named.iter().filter(|it| it.is_shared() && it.state != CopyState::Fetching);
    meant.extend(usable.map(|it| (it.id().key, it.metadata.clone())));
    let Some(first) = meant.values().next() else {
        let (code, message) = match named.iter().map(|it| it.is_shared()).max() {
            None => (Code::NotFound, "this node has no copy with this name or link; a withdrawn one is deleted"),
            Some(false) => (Code::Usage, "its publisher has withdrawn it, so it cannot be adopted"),
            Some(true) => (Code::Usage, "its copy is not complete yet"),
        };
        return Err(NodeProblem::new(code, message).next(NextStep::ListKept));
    };
    // Anybody can publish under any name.
    if meant.values().any(|it| it.root != first.root) {
        return Err(
            NodeProblem::usage("several copies have this name").advise("name the one that you mean by its link")
        );
    }
    meant.keys().try_for_each(|key| copies.adopt(*key, today))?;
    Ok(first.name.clone())
}
