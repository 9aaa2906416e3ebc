//! Opens sockets. Those of a node that is tied to an interface cannot use any other.

use std::io;
use std::net::SocketAddr;

use neblo_behaviour::internal::address_policy::{Network, Veto};
use socket2::{Domain, Socket, Type};

/// Opens a socket at an address. On a bound interface, a wildcard stands for that interface's address.
pub(super) fn open_socket(network: &Network, mut at: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), kind, None)?;
    socket.set_nonblocking(true)?;
    if at.is_ipv6() {
        // Another listener may have the same port over IPv4.
        socket.set_only_v6(true)?;
    }
    if kind == Type::STREAM {
        // Dials share the listener's port, because hole punching needs that.
        socket.set_reuse_address(true)?;
        #[cfg(unix)]
        socket.set_reuse_port(true)?;
    }
    if network.bound_interface.is_some() {
        let bound = network.find_bound_interface().zip(network.choose_source(at.is_ipv6()));
        let (interface, source) = bound.ok_or_else(|| io::Error::other(Veto::InterfaceDown))?;
        bind_to_interface(&socket, interface.index, at.is_ipv6())?;
        if at.ip().is_unspecified() {
            at.set_ip(source);
        }
    }
    socket.bind(&at.into())?;
    Ok(socket)
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn bind_to_interface(socket: &Socket, index: u32, is_v6: bool) -> io::Result<()> {
    let index = Some(index.try_into().map_err(io::Error::other)?);
    if is_v6 { socket.bind_device_by_index_v6(index) } else { socket.bind_device_by_index_v4(index) }
}

/// Windows sends only through the interface that has the socket's address. Other systems do not promise that.
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn bind_to_interface(_: &Socket, _: u32, _: bool) -> io::Result<()> {
    if cfg!(windows) { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
}
