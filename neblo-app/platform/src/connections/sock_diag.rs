//! Asks Linux for one TCP socket, through `sock_diag(7)`.

use std::net::SocketAddr;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags},
};
use netlink_sys::Socket;

use super::Owner;

/// The index of the loopback interface, in every namespace. With it, the kernel also finds a socket that is bound to that interface.
const LOOPBACK: u32 = 1;
/// With this cookie, only the addresses name the socket.
const NO_COOKIE: [u8; 8] = [0xff; 8];

/// Returns `None` if the kernel does not even find the server. It may be built without `tcp_diag`.
pub(super) fn find_owner(client: SocketAddr, server: SocketAddr) -> Option<Owner> {
    let Some(socket) = find_socket(client, server) else {
        return find_socket(server, server).map(|_| Owner::Gone);
    };
    let id = socket.socket_id;
    let found = [(id.source_address, id.source_port), (id.destination_address, id.destination_port)];
    let is_same = found.map(|(ip, port)| (ip.to_canonical(), port))
        == [client, server].map(|end| (end.ip().to_canonical(), end.port()));
    // A socket that its program has closed has no inode, and may be listed as root's.
    Some(if is_same && socket.inode != 0 { Owner::User(socket.uid) } else { Owner::Gone })
}

/// Finds the socket that would get a packet from `remote` to `local`. Without such a connection, that is a listener at `local`.
fn find_socket(local: SocketAddr, remote: SocketAddr) -> Option<InetResponseHeader> {
    let interface_id = match local {
        SocketAddr::V6(local) if local.scope_id() != 0 => local.scope_id(),
        _ => LOOPBACK,
    };
    let request = InetRequest {
        family: if local.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address: local.ip(),
            source_port: local.port(),
            destination_address: remote.ip(),
            destination_port: remote.port(),
            interface_id,
            cookie: NO_COOKIE,
        },
    };
    match ask_kernel(SockDiagMessage::InetRequest(request))? {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) => Some(response.header),
        _ => None,
    }
}

fn ask_kernel(request: SockDiagMessage) -> Option<NetlinkPayload<SockDiagMessage>> {
    let mut message = NetlinkMessage::from(request);
    message.header.flags = NLM_F_REQUEST;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let socket = Socket::new(libc::NETLINK_SOCK_DIAG).ok()?;
    // A connected socket takes messages from nobody but the kernel.
    socket.connect(&netlink_sys::SocketAddr::new(0, 0)).ok()?;
    // The kernel has answered when `send` returns.
    socket.set_nonblocking(true).ok()?;
    socket.send(&bytes, 0).ok()?;
    let (answer, _kernel) = socket.recv_from_full().ok()?;
    Some(NetlinkMessage::deserialize(&answer).ok()?.payload)
}
