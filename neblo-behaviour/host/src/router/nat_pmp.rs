//! Asks for ports with NAT-PMP (RFC 6886).

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use crab_nat::{InternetProtocol, PortMappingOptions, TimeoutConfig, natpmp};

use super::{FIRST_TIMEOUT, Failure, LEASE_SECONDS, Lease, Port, Refusal, TRIES};

fn write_timeouts(tries: u8) -> Option<TimeoutConfig> {
    Some(TimeoutConfig { initial_timeout: FIRST_TIMEOUT, max_retries: usize::from(tries - 1), max_retry_timeout: None })
}

fn write_port(port: Port) -> (InternetProtocol, NonZeroU16) {
    let protocol = if port.is_tcp { InternetProtocol::Tcp } else { InternetProtocol::Udp };
    // No listener reports port 0.
    (protocol, NonZeroU16::new(port.inside.port()).unwrap_or(NonZeroU16::MAX))
}

fn read_failure(failure: natpmp::Failure) -> Failure {
    Failure::Refused(match failure {
        natpmp::Failure::Socket(_) | natpmp::Failure::Timeout | natpmp::Failure::UnsupportedVersion(_) => {
            return Failure::Silent;
        }
        natpmp::Failure::NotAuthorized => Refusal::NotAllowed,
        natpmp::Failure::NetworkFailure => Refusal::NoAddress,
        natpmp::Failure::OutOfResources => Refusal::NoFreePort,
        _ => Refusal::Unsupported,
    })
}

pub(super) async fn forward(router: IpAddr, port: Port, outside: u16, tries: u8) -> Result<Lease, Failure> {
    let host = natpmp::external_address(router.into(), write_timeouts(tries)).await.map_err(read_failure)?;
    let ((protocol, inside), external_port) = (write_port(port), NonZeroU16::new(outside));
    let options = PortMappingOptions {
        external_port,
        lifetime_seconds: Some(LEASE_SECONDS),
        timeout_config: write_timeouts(tries),
    };
    let mapping = natpmp::port_mapping(router.into(), protocol, inside, options).await.map_err(read_failure)?;
    let outside = SocketAddr::new(host.into(), mapping.external_port().get());
    Ok(Lease { port, outside, lasts: Some(Duration::from_secs(mapping.lifetime().into())) })
}

pub(super) async fn close(router: IpAddr, port: Port) {
    let (protocol, inside) = write_port(port);
    let _ends_by_itself = natpmp::try_drop_mapping(router.into(), protocol, Some(inside), write_timeouts(TRIES)).await;
}
