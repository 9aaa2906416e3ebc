//! Opens the listeners of a node.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use libp2p::{Multiaddr, core::transport::ListenerId, multiaddr::Protocol, swarm::SwarmEvent};
use neblo_behaviour::internal::address::{ip, is_v6};

use super::{events::record_event, state::Shared};
use crate::Cause;
use crate::cause::explain_by_source;
use crate::error::Error;
use crate::ports::{self, find_error_kind};
use crate::{reach::AddressManager, swarm::AnySwarm};

/// Time for a listener to report its address.
const LISTEN_WITHIN: Duration = Duration::from_secs(5);
/// Time for the wildcard IPv6 listener. Short, because a host may have no IPv6.
const LISTEN_V6_WITHIN: Duration = Duration::from_millis(300);

/// Whether this is a wildcard address.
fn is_any(address: &Multiaddr) -> bool {
    ip(address).is_some_and(|ip| ip.is_unspecified())
}

/// Whether this is the wildcard IPv6 address.
pub(super) fn is_any_v6(address: &Multiaddr) -> bool {
    is_any(address) && is_v6(address)
}

/// Opens one listener. If another program has taken a remembered port, the node chooses another. A taken port that the
/// user configured is an error.
pub(super) async fn listen(
    swarm: &mut dyn AnySwarm,
    shared: &Shared,
    reach: &mut AddressManager,
    configured: &Multiaddr,
    uses_sockets: bool,
) -> Result<(), Error> {
    let remembered = match find_port(configured) {
        Some(0) => shared.copy_saved().ports.get(configured).copied(),
        _ => None,
    };
    if let Some(port) = remembered {
        match listen_on(swarm, shared, reach, set_port(configured, port), uses_sockets).await {
            Ok(_) => return Ok(()),
            Err(error) if is_taken(&error) => {
                tracing::warn!(target: "neblo", "port {port} of the last run is taken ({error}), so the node uses another; invitations that you sent may no longer work");
            }
            // This machine has no such address now, and another port would not help.
            Err(error) => return Err(explain_refusal(configured, error)),
        }
    }
    match listen_on(swarm, shared, reach, configured.clone(), uses_sockets).await {
        Ok(chosen) => {
            if find_port(configured) == Some(0)
                && let Some(port) = chosen
            {
                shared.save(|saved| _ = saved.ports.insert(configured.clone(), port));
            }
            Ok(())
        }
        Err(error) => Err(explain_refusal(configured, error)),
    }
}

pub(super) fn explain_refusal(configured: &Multiaddr, cause: Cause) -> Error {
    Error::Listen { address: configured.clone(), kind: find_error_kind(&cause.to_string()), cause }
}

/// Whether another program has a port that the node once had. Windows also keeps changing ranges of ports for itself.
pub(super) fn is_taken(cause: &Cause) -> bool {
    matches!(find_error_kind(&cause.to_string()), Some(ErrorKind::AddrInUse | ErrorKind::PermissionDenied))
}

/// Listens on an address and returns the port, or `None` while the machine has no network.
async fn listen_on(
    swarm: &mut dyn AnySwarm,
    shared: &Shared,
    reach: &mut AddressManager,
    address: Multiaddr,
    uses_sockets: bool,
) -> Result<Option<u16>, Cause> {
    // Two addresses of this node may share a port.
    if uses_sockets && !reach.listening().iter().any(|own| find_port(own) == find_port(&address)) {
        check_free(&address).map_err(Cause::new)?;
    }
    let within = if is_any_v6(&address) { LISTEN_V6_WITHIN } else { LISTEN_WITHIN };
    let is_any = is_any(&address);
    let listener: ListenerId = swarm.listen_on(address).map_err(explain_by_source)?;
    let mut deadline = shared.clock.sleep(within);
    loop {
        let event = tokio::select! {
            biased;
            event = poll_fn(|cx| swarm.poll_event(cx)) => event,
            // A wildcard listener stays open, and reports the addresses of a network that comes later.
            () = &mut deadline => {
                return if is_any { Ok(None) } else { Err(Cause::new("the listener reported no address in time")) };
            }
        };
        reach.on_swarm_event(swarm, &event);
        match event {
            SwarmEvent::NewListenAddr { listener_id, address } if listener_id == listener => {
                return Ok(find_port(&address));
            }
            SwarmEvent::ListenerClosed { listener_id, reason, .. } if listener_id == listener => {
                return Err(reason.err().map_or_else(|| Cause::new("closed"), explain_by_source));
            }
            event => record_event(shared, event),
        }
    }
}

/// Refuses a TCP port on which another program listens. libp2p dials from its listen port, so it sets `SO_REUSEPORT`.
/// The system would then let two nodes of one user share the port, and split the connections between them.
pub(super) fn check_free(address: &Multiaddr) -> std::io::Result<()> {
    let (Some(ip), Some(Protocol::Tcp(port @ 1..))) = (ip(address), address.iter().nth(1)) else { return Ok(()) };
    ports::check_free(SocketAddr::new(ip, port))
}

pub(super) fn find_port(address: &Multiaddr) -> Option<u16> {
    address.iter().find_map(|part| match part {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(port),
        _ => None,
    })
}

pub(super) fn set_port(address: &Multiaddr, port: u16) -> Multiaddr {
    let parts = address.iter().map(|part| match part {
        Protocol::Tcp(_) => Protocol::Tcp(port),
        Protocol::Udp(_) => Protocol::Udp(port),
        part => part,
    });
    parts.collect()
}
