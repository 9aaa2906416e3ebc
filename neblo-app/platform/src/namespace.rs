//! A network of its own for a process and its children. Only Linux has that.

use std::io;

/// Moves this process into a network namespace that has only loopback. Sockets in the file system stay usable.
///
/// Call it before any thread starts. After a failure, the process may be left without any network.
pub fn leave_network() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{getegid, geteuid};
        use rustix::thread::UnshareFlags;

        let (user, group) = (geteuid().as_raw(), getegid().as_raw());
        #[allow(deprecated, reason = "it is unsound only with the flag for file descriptors")]
        rustix::thread::unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNET)?;
        std::fs::write("/proc/self/setgroups", "deny")?;
        std::fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
        std::fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
        tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(enable_loopback())
    }
    #[cfg(not(target_os = "linux"))]
    {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(target_os = "linux")]
async fn enable_loopback() -> io::Result<()> {
    const LOOPBACK_INDEX: u32 = 1;
    let (connection, netlink, _) = rtnetlink::new_connection()?;
    tokio::spawn(connection);
    let change = rtnetlink::LinkUnspec::new_with_ifindex(LOOPBACK_INDEX).up().build();
    netlink.link().set(change).execute().await.map_err(io::Error::other)
}
