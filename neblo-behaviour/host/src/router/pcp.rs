//! Asks for ports with PCP (RFC 6887) and NAT-PMP (RFC 6886).

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use crab_nat::{InternetProtocol, PortMapping, PortMappingOptions, PortMappingType, TimeoutConfig, natpmp, pcp};

use super::{Failure, LEASE_SECONDS, Lease, Port, Refusal};

/// Three tries in 1.75 s, as RFC 6886 begins. The router is in the same house, and the node asks again later.
const TIMEOUTS: TimeoutConfig =
    TimeoutConfig { initial_timeout: Duration::from_millis(250), max_retries: 2, max_retry_timeout: None };

fn write_port(port: Port) -> (InternetProtocol, NonZeroU16) {
    let protocol = if port.is_tcp { InternetProtocol::Tcp } else { InternetProtocol::Udp };
    // No listener reports port 0.
    (protocol, NonZeroU16::new(port.inside.port()).unwrap_or(NonZeroU16::MAX))
}

fn write_options(outside: u16) -> PortMappingOptions {
    let external_port = NonZeroU16::new(outside);
    PortMappingOptions { external_port, lifetime_seconds: Some(LEASE_SECONDS), timeout_config: Some(TIMEOUTS) }
}

/// Derives the number that proves who owns a lease. It differs between networks, so routers cannot recognise a laptop by it.
fn derive_nonce(router: IpAddr, port: Port, secret: &[u8; 32]) -> pcp::Nonce {
    let hash = blake3::keyed_hash(secret, format!("nonce {router} {} {}", port.inside, port.is_tcp).as_bytes());
    let (words, _) = hash.as_bytes().as_chunks();
    [0, 1, 2].map(|at| u32::from_be_bytes(words[at]))
}

fn read_lease(port: Port, host: IpAddr, mapping: &PortMapping) -> Lease {
    let outside = SocketAddr::new(host.to_canonical(), mapping.external_port().get());
    Lease { port, outside, lasts: Some(Duration::from_secs(mapping.lifetime().into())) }
}

/// Asks for a port. The router itself takes another number if `outside` is in use.
pub(super) async fn forward(router: IpAddr, port: Port, outside: u16, secret: &[u8; 32]) -> Result<Lease, Failure> {
    let (protocol, inside) = write_port(port);
    let request = pcp::BaseMapRequest::new(router.into(), port.inside.ip(), protocol, inside);
    let nonce = derive_nonce(router, port, secret);
    let mapping = pcp::port_mapping(request, Some(nonce), None, write_options(outside)).await;
    let mapping = mapping.map_err(|failure| match failure {
        pcp::Failure::Socket(_) | pcp::Failure::Timeout | pcp::Failure::UnsupportedVersion(_) => Failure::Silent,
        pcp::Failure::NotAuthorized(_) => Failure::Refused(Refusal::NotAllowed),
        pcp::Failure::NetworkFailure(_) => Failure::Refused(Refusal::NoAddress),
        pcp::Failure::NoResources(_) | pcp::Failure::UserExceededQuota(_) => Failure::Refused(Refusal::NoFreePort),
        pcp::Failure::AddressMismatch => Failure::Refused(Refusal::AddressMismatch),
        _ => Failure::Refused(Refusal::Unsupported),
    })?;
    match mapping.mapping_type() {
        PortMappingType::Pcp { external_ip, .. } => Ok(read_lease(port, external_ip, &mapping)),
        PortMappingType::NatPmp => Err(Failure::Silent),
    }
}

pub(super) async fn close(router: IpAddr, port: Port, secret: &[u8; 32]) {
    let (protocol, internal_port) = write_port(port);
    let (range, nonce) =
        (pcp::DropMappingRange::Single { protocol, internal_port }, derive_nonce(router, port, secret));
    let _ends_by_itself = pcp::try_drop_mapping(router.into(), port.inside.ip(), nonce, range, Some(TIMEOUTS)).await;
}

pub(super) async fn forward_by_nat_pmp(router: IpAddr, port: Port, outside: u16) -> Result<Lease, Failure> {
    let explain = |failure| match failure {
        natpmp::Failure::Socket(_) | natpmp::Failure::Timeout | natpmp::Failure::UnsupportedVersion(_) => {
            Failure::Silent
        }
        natpmp::Failure::NotAuthorized => Failure::Refused(Refusal::NotAllowed),
        natpmp::Failure::NetworkFailure => Failure::Refused(Refusal::NoAddress),
        natpmp::Failure::OutOfResources => Failure::Refused(Refusal::NoFreePort),
        _ => Failure::Refused(Refusal::Unsupported),
    };
    let host = natpmp::external_address(router.into(), Some(TIMEOUTS)).await.map_err(explain)?;
    let (protocol, inside) = write_port(port);
    let mapping = natpmp::port_mapping(router.into(), protocol, inside, write_options(outside)).await;
    Ok(read_lease(port, host.into(), &mapping.map_err(explain)?))
}

pub(super) async fn close_by_nat_pmp(router: IpAddr, port: Port) {
    let (protocol, inside) = write_port(port);
    let _ends_by_itself = natpmp::try_drop_mapping(router.into(), protocol, Some(inside), Some(TIMEOUTS)).await;
}
