//! An open file that gives up its lock when it is dropped.

use std::{fs::File, ops::Deref};

/// Holds a file that its opener locks.
///
/// Closing a file is not enough to unlock it. A child process shares all open files until it has started its program.
#[derive(Debug)]
pub(super) struct LockedFile(pub(super) File);

impl Deref for LockedFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        let _was_not_locked = self.0.unlock();
    }
}
