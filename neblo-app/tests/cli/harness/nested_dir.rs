//! A temporary folder that keeps the nodes of a test among its own files.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// A folder that lies three levels inside a temporary one.
///
/// A node searches three levels above a deleted file for its new place. From a plain temporary folder, it would read the whole machine.
#[derive(Debug)]
pub(crate) struct NestedDir {
    path: PathBuf,
    _root: TempDir,
}

impl NestedDir {
    pub(crate) fn create() -> Self {
        let root = TempDir::with_prefix("neblo-").unwrap();
        let path = root.path().join("1").join("2").join("3");
        fs::create_dir_all(&path).unwrap();
        Self { path, _root: root }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}
