//! Serves copies. Each stream may ask only for the content of its own copy.

use std::sync::{Arc, OnceLock};

use futures::future::{BoxFuture, FutureExt};
use neblo_behaviour::swarm::IncomingStream;
use tokio::runtime;
use tokio_util::sync::CancellationToken;

use super::Keeper;
use crate::{
    content::{Attributes, Content, ContentError, Root},
    kept_files::KeptFiles,
    node::served_streams::Activity,
    store::KeptCopy,
    transfer::{
        Catalogue, Status,
        keeping::{WITH_A_LEASE, receive_lease},
    },
};

impl Keeper {
    /// Serves a stream to a copy. Returns any other stream.
    pub(in crate::node) fn accept(&self, stream: IncomingStream) -> Option<IncomingStream> {
        let Some((id, ended)) = self.state().offered.find(&stream.publication) else { return Some(stream) };
        let is_revoked = self.node.catalogue.leases.read().find_revocation(id).is_some();
        let copy = Some(self.state())
            .filter(|state| state.may_serve && !state.has_slept() && !is_revoked)
            .and_then(|state| state.copies.get(&id).copied());
        let served = copy.zip(self.folder()).map(|(copy, folder)| ServedCopy {
            keeper: self.clone(),
            runtime: runtime::Handle::current(),
            files: folder.find(&id.key),
            copy,
            ended,
            index: OnceLock::new(),
        });
        self.shared.served_streams.spawn(stream, |stream, activity| async move {
            match served {
                Some(served) => served.serve(stream, activity).await,
                None => stream.refuse().await,
            }
        });
        None
    }
}

struct ServedCopy {
    keeper: Keeper,
    runtime: runtime::Handle,
    copy: KeptCopy,
    files: KeptFiles,
    ended: CancellationToken,
    /// The beginnings of the roots of a folder's files, sorted, with their attributes. Most streams never need it.
    index: OnceLock<Vec<(u64, Attributes)>>,
}

fn shorten(root: &Root) -> u64 {
    root.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

impl ServedCopy {
    async fn serve(self, stream: IncomingStream, activity: Activity) {
        let Ok((mut stream, mut early)) = stream.accept_early().await else { return };
        let (keeper, id) = (self.keeper.clone(), self.copy.id);
        if early == WITH_A_LEASE {
            early.clear();
            if let Err(error) = receive_lease(&mut stream, |lease| keeper.renew(id, lease)).await {
                return tracing::debug!(target: "neblo", %error, "a lease did not arrive");
            }
        }
        let source = (self.copy.root, keeper.node.disks.find(self.files.path()));
        keeper.uploads.serve((stream, &early, activity), source, Arc::new(self)).await;
    }

    /// Finds the attributes of a file in the folder. `None` if it has no such file.
    fn find_file(&self, root: &Root) -> Option<Attributes> {
        let index = self.index.get_or_init(|| {
            let manifest = self.files.read_manifest(&self.copy.root).filter(|_| self.copy.is_folder);
            let attributes =
                self.files.read_attributes(&self.copy.root).into_iter().chain(std::iter::repeat(Attributes::default()));
            let mut index: Vec<_> =
                manifest.iter().flat_map(|it| it.files()).map(|file| shorten(&file.root)).zip(attributes).collect();
            index.sort_by_key(|(root, _)| *root);
            index
        });
        let at = index.binary_search_by_key(&shorten(root), |(root, _)| *root).ok()?;
        index.get(at).map(|(_, attributes)| *attributes)
    }

    fn has(&self, root: &Root) -> bool {
        *root == self.copy.root || self.copy.is_folder && self.find_file(root).is_some()
    }
}

impl Catalogue for ServedCopy {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        // The folder also has the files of other versions, which may be revoked.
        let is_alone = self.keeper.state().list_versions(self.copy.id.key).count() == 1;
        (is_alone && self.files.exists(root) || self.has(root)).then(|| self.files.open(root))
    }

    fn attributes(&self, root: &Root) -> Vec<Attributes> {
        if *root == self.copy.root {
            self.files.read_attributes(root)
        } else {
            self.find_file(root).into_iter().collect()
        }
    }

    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        self.ended.cancelled().map(|()| Status::NotOffered).boxed()
    }

    fn report_failure(&self, root: &Root, error: &ContentError) {
        // A missing disk is no damage. The next round notices it.
        if !error.is_source_lost() || !self.files.path().parent().is_some_and(std::path::Path::is_dir) {
            return self.keeper.shared.wake.notify_one();
        }
        self.files.discard(root);
        let (keeper, id) = (self.keeper.clone(), self.copy.id);
        self.runtime.spawn(async move { keeper.mark_damaged(id).await });
    }
}
