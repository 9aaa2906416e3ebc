//! Only for programs of earlier releases. NEBLO itself uses [`neblo_durable`].

use std::path::Path;

pub use neblo_durable::{sync, sync_all_below};

/// Makes a rename to `path` durable, and ignores a failure.
pub fn sync_folder_of(path: &Path) {
    let _is_ignored = neblo_durable::sync_folder_of(path);
}
