//! Asks for ports with UPnP.

mod http;
mod search;
mod soap;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use neblo_behaviour::Clock;
use neblo_behaviour::internal::address_policy::choose_spare_port;

pub(super) use self::{search::search, soap::Service};
use super::{Failure, LEASE_SECONDS, Lease, Port, Refusal};

/// Time for all requests about one port. Some routers hang.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// Time for closing a port. A node that has moved cannot reach its former router.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
/// Time for confirming a lease. After it, the node asks for a new one.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(4);
/// Other outside ports to try if the first one is taken.
const OTHER_PORTS: usize = 4;
/// The lowest of them. Ports from here up belong to no service (RFC 6335).
const FIRST_FREE_PORT: u16 = 49_152;
/// Everybody in the home network can read this, so it does not name the program.
const DESCRIPTION: &str = "libp2p";

/// Error codes of UPnP.
const INVALID_ARGUMENTS: u16 = 402;
const ACTION_FAILED: u16 = 501;
const NOT_AUTHORIZED: u16 = 606;
const NO_SUCH_ENTRY: u16 = 714;
const CONFLICT: u16 = 718;
const SAME_PORTS_REQUIRED: u16 = 724;
const ONLY_PERMANENT_LEASES: u16 = 725;

/// Derives other outside ports. They are the same after a restart, so codes keep working and no permanent leases pile up.
fn derive_other_ports(port: Port, secret: &[u8; 32]) -> Vec<u16> {
    let hash = blake3::keyed_hash(secret, format!("ports {}", port.inside.port()).as_bytes());
    let (numbers, _) = hash.as_bytes().as_chunks();
    numbers.iter().take(OTHER_PORTS).map(|bytes| u16::from_be_bytes(*bytes) | FIRST_FREE_PORT).collect()
}

/// Asks for the router's address outside. Many routers name none if it is private.
async fn ask_address(router: &Service) -> Result<IpAddr, Refusal> {
    let answer = router.call("GetExternalIPAddress", &[]).await?;
    let address = answer.find("NewExternalIPAddress").and_then(|text| text.parse().ok());
    address.filter(|address: &IpAddr| !address.is_unspecified()).ok_or(Refusal::NoAddress)
}

/// Writes the arguments that name a forwarded port.
fn name_mapping(port: Port, outside: u16) -> Vec<(&'static str, String)> {
    let protocol = if port.is_tcp { "TCP" } else { "UDP" };
    vec![("NewRemoteHost", String::new()), ("NewExternalPort", outside.to_string()), ("NewProtocol", protocol.into())]
}

async fn add_mapping(router: &Service, port: Port, outside: u16, seconds: u32) -> Result<(), Refusal> {
    let mut arguments = name_mapping(port, outside);
    arguments.extend([
        ("NewInternalPort", port.inside.port().to_string()),
        ("NewInternalClient", port.inside.ip().to_string()),
        ("NewEnabled", "1".into()),
        ("NewPortMappingDescription", DESCRIPTION.into()),
        ("NewLeaseDuration", seconds.to_string()),
    ]);
    router.call("AddPortMapping", &arguments).await.map(drop)
}

/// Asks for a port, at `outside` if that is free.
pub(super) async fn forward(
    clock: &Clock,
    router: &Service,
    port: Port,
    outside: u16,
    secret: &[u8; 32],
) -> Result<Lease, Failure> {
    let asking = async {
        let host = ask_address(router).await?;
        let mut others = choose_spare_port(outside).into_iter().chain(derive_other_ports(port, secret));
        // Some routers know only permanent leases, and others refuse those.
        let (mut outside, mut seconds) = (outside, LEASE_SECONDS);
        while let Err(refusal) = add_mapping(router, port, outside, seconds).await {
            match refusal {
                // ARRIS routers call a timed lease an invalid argument.
                Refusal::Code(ONLY_PERMANENT_LEASES | INVALID_ARGUMENTS) if seconds > 0 => seconds = 0,
                Refusal::Code(CONFLICT) => outside = others.next().ok_or(Refusal::NoFreePort)?,
                // Some routers give no other reason for a port that is taken.
                Refusal::Code(ACTION_FAILED) => outside = others.next().ok_or(refusal)?,
                refusal => return Err(refusal),
            }
        }
        let lasts = (seconds > 0).then(|| Duration::from_secs(seconds.into()));
        Ok(Lease { port, outside: SocketAddr::new(host, outside), lasts })
    };
    clock.timeout(ANSWERS_WITHIN, asking).await.unwrap_or(Err(Refusal::NoAnswer)).map_err(|refusal| {
        Failure::Refused(match refusal {
            Refusal::Code(NOT_AUTHORIZED) => Refusal::NotAllowed,
            Refusal::Code(SAME_PORTS_REQUIRED) => Refusal::PortTaken,
            Refusal::Code(ONLY_PERMANENT_LEASES) => Refusal::Unsupported,
            refusal => refusal,
        })
    })
}

/// Asks whether a lease still holds. Some routers write each new request to their flash memory, so this one only reads.
pub(super) async fn confirm(clock: &Clock, router: &Service, lease: Lease) -> bool {
    let mapping = name_mapping(lease.port, lease.outside.port());
    let asking = async {
        // Not every router knows this action.
        let is_lost =
            matches!(router.call("GetSpecificPortMappingEntry", &mapping).await, Err(Refusal::Code(NO_SUCH_ENTRY)));
        !is_lost && ask_address(router).await == Ok(lease.outside.ip())
    };
    clock.timeout(CONFIRMED_WITHIN, asking).await.unwrap_or(false)
}

pub(super) async fn close(clock: &Clock, router: &Service, lease: Lease) {
    let mapping = name_mapping(lease.port, lease.outside.port());
    let _stays_open = clock.timeout(CLOSED_WITHIN, router.call("DeletePortMapping", &mapping)).await;
}
