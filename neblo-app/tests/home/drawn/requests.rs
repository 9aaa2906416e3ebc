//! Asks a router for a TCP port with plain sockets, and without any code of the node.
//!
//! The answers are not parsed, because only a connection from outside shows that a port is open.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use crate::harness::choose_timeout;
use crate::lab::Host;
use crate::miniupnpd::{Miniupnpd, Protocol};

const LIFETIME_SECONDS: u32 = 600;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Asks that this port leads to the same port at one of the host's addresses. The router must answer, but may refuse.
pub(super) fn request_port(host: &Host, router: &Miniupnpd, inside: SocketAddr) {
    let gateway: IpAddr = if inside.is_ipv4() { host.gateway().into() } else { host.ipv6_gateway().into() };
    let server = SocketAddr::new(gateway, router.port);
    match router.protocol {
        Protocol::Pcp => send_datagram(host, inside.ip(), server, &encode_pcp(inside)),
        Protocol::NatPmp => send_datagram(host, inside.ip(), server, &encode_nat_pmp(inside.port())),
        Protocol::Upnp => {
            let mut stream = host.inside(move || TcpStream::connect(server)).expect("the router listens");
            stream.set_read_timeout(Some(choose_timeout(ANSWER_WITHIN))).unwrap();
            stream.write_all(encode_upnp(inside, server).as_bytes()).unwrap();
            stream.read_to_end(&mut Vec::new()).expect("the router answers");
        }
    }
}

fn send_datagram(host: &Host, source: IpAddr, server: SocketAddr, request: &[u8]) {
    let socket = host.inside(move || UdpSocket::bind((source, 0))).expect("the host has this address");
    socket.set_read_timeout(Some(choose_timeout(ANSWER_WITHIN))).unwrap();
    socket.send_to(request, server).unwrap();
    socket.recv(&mut [0; 128]).expect("the router answers");
}

/// See RFC 6887, sections 7.1 and 11.1.
fn encode_pcp(inside: SocketAddr) -> Vec<u8> {
    const VERSION_2_MAP: [u8; 4] = [2, 1, 0, 0];
    const NONCE: [u8; 12] = [7; 12];
    const TCP: [u8; 4] = [6, 0, 0, 0];
    let (client, any_outside) = match inside.ip() {
        IpAddr::V4(address) => (address.to_ipv6_mapped(), Ipv4Addr::UNSPECIFIED.to_ipv6_mapped()),
        IpAddr::V6(address) => (address, Ipv6Addr::UNSPECIFIED),
    };
    let lifetime = LIFETIME_SECONDS.to_be_bytes();
    let port = inside.port().to_be_bytes();
    [&VERSION_2_MAP[..], &lifetime, &client.octets(), &NONCE, &TCP, &port, &port, &any_outside.octets()].concat()
}

/// See RFC 6886, section 3.3.
fn encode_nat_pmp(port: u16) -> Vec<u8> {
    const VERSION_0_MAP_TCP: [u8; 4] = [0, 2, 0, 0];
    let port = port.to_be_bytes();
    [&VERSION_0_MAP_TCP[..], &port, &port, &LIFETIME_SECONDS.to_be_bytes()].concat()
}

fn encode_upnp(inside: SocketAddr, server: SocketAddr) -> String {
    const SERVICE: &str = "urn:schemas-upnp-org:service:WANIPConnection:1";
    let client = inside.ip();
    let port = inside.port();
    let body = format!(
        r#"<s:Envelope xmlns:s="http://schemas.xmlsoap.org/soap/envelope/"><s:Body>
           <u:AddPortMapping xmlns:u="{SERVICE}">
             <NewRemoteHost></NewRemoteHost>
             <NewExternalPort>{port}</NewExternalPort>
             <NewProtocol>TCP</NewProtocol>
             <NewInternalPort>{port}</NewInternalPort>
             <NewInternalClient>{client}</NewInternalClient>
             <NewEnabled>1</NewEnabled>
             <NewPortMappingDescription>probe</NewPortMappingDescription>
             <NewLeaseDuration>{LIFETIME_SECONDS}</NewLeaseDuration>
           </u:AddPortMapping>
           </s:Body></s:Envelope>"#
    );
    let length = body.len();
    format!(
        "POST /ctl/IPConn HTTP/1.1\r\nHost: {server}\r\nSOAPAction: \"{SERVICE}#AddPortMapping\"\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    )
}
