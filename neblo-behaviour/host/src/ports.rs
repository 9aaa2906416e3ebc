//! TCP ports, and the errors of sockets.

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

/// Fails if a program listens at the address, even one that would share its port.
pub(crate) fn check_free(at: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, None)?;
    if at.is_ipv6() {
        // The caller may listen on the same port over IPv4.
        socket.set_only_v6(true)?;
    }
    // Recently closed connections must not block the port. On Windows they never do, and this option would share it.
    socket.set_reuse_address(cfg!(unix))?;
    socket.bind(&at.into())?;
    socket.listen(1)
}

/// The kind of the system's error in a message. It goes by the number, because systems differ in their words, and Windows
/// translates them.
pub(crate) fn find_error_kind(message: &str) -> Option<io::ErrorKind> {
    let (number, _) = message.rsplit_once("(os error ")?.1.split_once(')')?;
    Some(io::Error::from_raw_os_error(number.parse().ok()?).kind())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_another_program_would_share_is_taken() {
        let other = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        other.set_reuse_address(true).unwrap();
        other.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        other.listen(1).unwrap();
        let error = check_free(other.local_addr().unwrap().as_socket().unwrap()).unwrap_err();
        assert_eq!(find_error_kind(&format!("cannot listen: {error}")), Some(io::ErrorKind::AddrInUse));
        assert_eq!(find_error_kind("closed"), None);
    }
}
