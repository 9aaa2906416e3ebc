//! Connects the posts of a circle with the host's storage.

use std::io;
use std::sync::Arc;

use neblo_behaviour::Handle;

use super::blocking::Blocking;
use super::stop::HeldStorage;
use crate::error::Error;

/// Passes the saved posts to the node, and saves its changes from now on.
pub(super) async fn attach_storage(handle: &Handle, storage: &Arc<HeldStorage>, blocking: Blocking) {
    let loading = storage.clone();
    let Ok(Some(saved)) = blocking.run(move || loading.load_posts()).await else { return };
    // A host that has stopped must hold no lock on its folder.
    let storage = Arc::downgrade(storage);
    let save = move |records: Vec<_>| {
        let storage = storage.clone();
        async move {
            let saving = blocking.run(move || storage.upgrade().ok_or(Error::Stopped)?.save_posts(&records));
            saving.await?.map_err(io::Error::other)
        }
    };
    // An error means that the node has stopped. Other calls report that.
    let _stopped = handle.attach_post_storage(saved, save).await;
}
