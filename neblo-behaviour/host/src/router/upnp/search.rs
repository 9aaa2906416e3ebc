//! Finds the router with SSDP, and the service of it that is online.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use neblo_behaviour::Clock;
use tokio::net::UdpSocket;
use url::Url;

use super::soap::{Service, list_services};
use super::{ask_address, http};

/// Time for a search. Routers may wait 2 s before they answer, and the node then reads from them twice.
const FOUND_WITHIN: Duration = Duration::from_secs(6);
/// Packets of a search, and their interval. Wi-Fi does not repeat lost multicast packets.
const PACKETS: usize = 3;
const PACKET_EVERY: Duration = Duration::from_millis(500);
/// Most descriptions that one search reads.
const MAX_DEVICES: usize = 8;
/// Routers of version 2 answer this too.
const REQUEST: &str = "M-SEARCH * HTTP/1.1\r\nHOST: 239.255.255.250:1900\r\n\
    ST: urn:schemas-upnp-org:device:InternetGatewayDevice:1\r\nMAN: \"ssdp:discover\"\r\nMX: 2\r\n\r\n";

/// Searches for the router from the address `host`, and sends the packets to the multicast `group`. UPnP knows only IPv4 here.
///
/// They also go to the `gateway` itself. A stateful firewall on this machine would drop its answer otherwise.
pub(crate) async fn search(clock: Clock, host: IpAddr, group: SocketAddr, gateway: Option<IpAddr>) -> Option<Service> {
    let gateway = gateway.map(|gateway| SocketAddr::new(gateway, group.port()));
    let IpAddr::V4(host) = host else { return None };
    let socket = UdpSocket::bind((host, 0))
        .await
        .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot search for a router"))
        .ok()?;
    // Multicast has routes of its own, which may lead to another router. The gateway hears the search in any case.
    let _unsupported = socket2::SockRef::from(&socket).set_multicast_if_v4(&host);
    let (mut timer, mut sent, mut packet) = (clock.interval(PACKET_EVERY), 0, [0; 1500]);
    let (mut seen, mut reading) = (BTreeSet::new(), FuturesUnordered::new());
    let searching = async {
        loop {
            tokio::select! {
                () = timer.tick(), if sent < PACKETS => {
                    sent += 1;
                    // The gateway comes first, so that the firewall is open when any answer arrives.
                    for to in gateway.into_iter().chain([group]) {
                        let _lost = socket.send_to(REQUEST.as_bytes(), to).await;
                    }
                }
                received = socket.recv_from(&mut packet) => {
                    let location = received.ok().and_then(|(len, from)| read_location(&packet[..len], from.ip()));
                    if let Some(location) = location.filter(|it| seen.len() < MAX_DEVICES && seen.insert(it.clone())) {
                        reading.push(choose_service(location));
                    }
                }
                Some(service) = reading.next() => {
                    if let Some(service) = service {
                        return service;
                    }
                }
            }
        }
    };
    clock.timeout(FOUND_WITHIN, searching).await.ok()
}

/// Reads where the sender of an answer has its description. It cannot send this node to another host.
pub(super) fn read_location(packet: &[u8], sender: IpAddr) -> Option<Url> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    // Some routers leave out the last line break. The headers before an error are read all the same.
    let _partial = httparse::Response::new(&mut headers).parse(packet);
    let location = headers.iter().find(|header| header.name.eq_ignore_ascii_case("location"))?;
    let location = Url::parse(std::str::from_utf8(location.value).ok()?).ok()?;
    (location.scheme() == "http" && location.host_str()?.parse() == Ok(sender)).then_some(location)
}

/// Returns the first service that has an address outside. If none has, any of them tells the user so.
async fn choose_service(location: Url) -> Option<Service> {
    let services = list_services(&location, &http::send(&location, None).await.ok()?);
    for service in services.iter().filter(|_| services.len() > 1) {
        if ask_address(service).await.is_ok() {
            return Some(service.clone());
        }
    }
    services.into_iter().next()
}
