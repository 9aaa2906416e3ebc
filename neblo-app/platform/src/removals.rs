//! Notices that a folder or one of its entries was deleted, moved or replaced.

use std::io;
use std::path::Path;

/// Watches one folder. It misses what other computers do to a network drive.
#[derive(Debug)]
pub struct RemovalWatch(
    #[cfg(target_os = "linux")] tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>,
    #[cfg(not(target_os = "linux"))] std::convert::Infallible,
);

#[cfg(target_os = "linux")]
impl RemovalWatch {
    /// Starts to watch. Fails on other systems than Linux, and if the user has too many watches.
    #[allow(deprecated, reason = "its successor is unsafe, and this is sound for an `OwnedFd`")]
    pub fn start(folder: &Path) -> io::Result<Self> {
        use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
        let events = init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let folder = folder.canonicalize()?;
        add_watch(&events, &folder, WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::MOVE_SELF)?;
        for above in folder.ancestors().skip(1) {
            // A user does not move folders that they cannot read.
            let _is_foreign = add_watch(&events, above, WatchFlags::MOVE_SELF);
        }
        tokio::io::unix::AsyncFd::new(events).map(Self)
    }

    /// Waits until something may have gone since the last call.
    pub async fn wait(&self) -> io::Result<()> {
        self.0.readable().await?.clear_ready();
        while rustix::io::read(&self.0, &mut [0; 4096]).is_ok() {}
        Ok(())
    }
}

#[cfg(not(target_os = "linux"))]
impl RemovalWatch {
    /// Starts to watch. Fails on other systems than Linux.
    pub fn start(_: &Path) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Waits until something may have gone since the last call.
    pub async fn wait(&self) -> io::Result<()> {
        match self.0 {}
    }
}
