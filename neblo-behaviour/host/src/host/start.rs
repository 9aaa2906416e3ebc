//! Builds the swarm of a host, and starts it.

use std::time::Duration;

use libp2p::Swarm;
use libp2p::core::upgrade::Version;
use libp2p::swarm::NetworkBehaviour;
use neblo_behaviour::internal::BehaviourExt;
use neblo_behaviour::{Config, Failure, Handle};

use super::Host;
use crate::Cause;
use crate::behaviour::{Behaviour, build_behaviour};
use crate::network_monitor::NetworkMonitor;
use crate::own_behaviour::{Both, OwnBehaviour};
use crate::swarm::AnySwarm;
use crate::transport::{BoxedTransport, MAX_STREAMS_PER_NEIGHBOUR, build_transport};
use crate::{builder::Builder, error::Error};

/// An idle connection closes after this time.
const IDLE: Duration = Duration::from_secs(15);

impl Builder {
    /// Starts the host. It listens, but has not [joined](Host::join) its network yet.
    ///
    /// # Errors
    ///
    /// The node is in no network, or the system refuses a transport or an address.
    pub async fn start(mut self) -> Result<Host, Error> {
        let membership = self.apply_membership()?;
        let swarm = build_swarm(&mut self)?;
        Host::start(self, membership, swarm).await
    }

    /// Starts the host with a behaviour of your own in its swarm. To add several, derive `NetworkBehaviour` for a struct of them.
    ///
    /// If a peer's first connection closes while others remain, your behaviour gets `ConnectionEstablished` once more for the oldest of
    /// those, with `other_established: 0`. So it also greets a peer that has restarted before its old connection has ended.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_with<B: NetworkBehaviour + Send>(self, behaviour: B) -> Result<(Host, OwnBehaviour<B>), Error> {
        self.start_with_fn(|_| Ok(behaviour)).await
    }

    /// Does the same as [`start_with`](Self::start_with), for a behaviour that needs the node's handle, such as `gossip::Behaviour`.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start). If `create` fails, the error is [`Error::Protocol`].
    pub async fn start_with_fn<B: NetworkBehaviour + Send>(
        mut self,
        create: impl FnOnce(&Handle) -> Result<B, Failure>,
    ) -> Result<(Host, OwnBehaviour<B>), Error> {
        let membership = self.apply_membership()?;
        let Parts { transport, behaviour: host, config } = build_parts(&mut self)?;
        let behaviour = create(&host.neblo.handle()).map_err(Error::Protocol)?;
        let (handle, own) = OwnBehaviour::new(behaviour);
        let swarm = Swarm::new(transport, Both { host, own }, self.identity.public().to_peer_id(), config);
        Ok((Host::start(self, membership, Box::new(swarm)).await?, handle))
    }
}

/// Everything that makes a swarm.
pub(crate) struct Parts {
    pub(crate) transport: BoxedTransport,
    pub(crate) behaviour: Behaviour,
    pub(crate) config: libp2p::swarm::Config,
}

/// Outside of an `async fn`, the swarm is compiled once in this crate, and not again in each program.
fn build_swarm(builder: &mut Builder) -> Result<Box<dyn AnySwarm>, Error> {
    let Parts { transport, behaviour, config } = build_parts(builder)?;
    Ok(Box::new(Swarm::new(transport, behaviour, builder.identity.public().to_peer_id(), config)))
}

pub(crate) fn build_parts(builder: &mut Builder) -> Result<Parts, Error> {
    if builder.interface.is_some() && (builder.uses_mdns || !builder.uses_sockets) {
        return Err(Error::Transport(Cause::new(
            "neither mDNS nor a program's own transport can be tied to an interface",
        )));
    }
    if builder.hides_home && builder.uses_mdns {
        return Err(Error::Transport(Cause::new("mDNS would show the addresses of a hidden home")));
    }
    if builder.uses_network() {
        let needs_vpn = builder.saved.needs_vpn && !builder.may_run_without_vpn;
        builder.monitor = NetworkMonitor::start(builder.interface.clone(), needs_vpn, builder.clock.clone());
    }
    // The default fits libp2p's transports.
    if builder.uses_sockets
        && builder.protocol.max_streams_per_neighbour() == Config::default().max_streams_per_neighbour()
    {
        builder.protocol = builder.protocol.clone().with_max_streams_per_neighbour(MAX_STREAMS_PER_NEIGHBOUR);
    }
    let own = builder.transport.take().map(parking_lot::Mutex::into_inner);
    let (own_transport, own_config) = own.map(|own| (own.transport, own.config)).unzip();
    let (mut behaviour, circuits) = build_behaviour(builder)?;
    behaviour.neblo.set_network(builder.monitor.snapshot());
    behaviour.neblo.set_disclosure(builder.describe_disclosure());
    let config = own_config.unwrap_or_else(|| {
        libp2p::swarm::Config::with_tokio_executor()
            .with_idle_connection_timeout(IDLE)
            // Saves a round trip on each substream.
            .with_substream_upgrade_protocol_override(Version::V1Lazy)
    });
    let transport =
        build_transport(builder, own_transport, circuits).map_err(|error| Error::Transport(Cause::new(error)))?;
    Ok(Parts { transport, behaviour, config })
}
