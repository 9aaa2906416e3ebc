//! The system's notices about changed interfaces, addresses, routes and routing rules. Only Linux announces them all.

#[cfg(target_os = "linux")]
pub(super) struct Notices(netlink_sys::TokioSocket);

#[cfg(target_os = "linux")]
impl Notices {
    const NETLINK_ROUTE: i32 = 0;
    /// The groups `RTNLGRP_*` for links, and for the addresses, routes and rules of IPv4 and of IPv6.
    const GROUPS: [u32; 7] = [1, 5, 7, 8, 9, 11, 19];

    pub(super) fn subscribe() -> Option<Self> {
        Self::open()
            .inspect_err(
                |error| tracing::debug!(target: "neblo", %error, "the system reports no changes of the network"),
            )
            .ok()
    }

    fn open() -> std::io::Result<Self> {
        use netlink_sys::AsyncSocket;
        let socket = netlink_sys::TokioSocket::new(Self::NETLINK_ROUTE)?;
        socket.socket_ref().bind_auto()?;
        for group in Self::GROUPS {
            socket.socket_ref().add_membership(group)?;
        }
        Ok(Self(socket))
    }

    /// Waits for a notice, and discards all that have come. An error counts as one, because it means that some were lost.
    pub(super) async fn wait(&self) {
        use netlink_sys::AsyncSocket;
        let _notice = std::future::poll_fn(|cx| self.0.poll_recv_from_full(cx)).await;
        while self.0.socket_ref().recv_from_full().is_ok() {}
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) enum Notices {}

#[cfg(not(target_os = "linux"))]
impl Notices {
    pub(super) fn subscribe() -> Option<Self> {
        None
    }

    pub(super) async fn wait(&self) {
        match *self {}
    }
}
