//! The listeners of a node that is tied to one interface. They come and go with it.

use std::net::IpAddr;
use std::ops::Range;

use libp2p::{Multiaddr, core::transport::ListenerId};
use neblo_behaviour::internal::address::{ip, is_v6};
use neblo_behaviour::internal::address_policy::Network;

use super::listen::{check_free, explain_refusal, find_port, is_taken, set_port};
use super::state::Shared;
use crate::Cause;
use crate::cause::explain_by_source;
use crate::error::Error;
use crate::swarm::AnySwarm;

/// Ports to draw from. They lie below those that systems give to outgoing connections.
const FREE_PORTS: Range<u16> = 20_000..32_768;

/// The index of an interface, and an address of it.
type Binding = (u32, IpAddr);

/// A configured address, and its listener while the interface is up.
#[derive(Debug)]
pub(super) struct BoundListener {
    configured: Multiaddr,
    open: Option<(Binding, ListenerId)>,
}

impl BoundListener {
    pub(super) fn new(configured: Multiaddr) -> Self {
        Self { configured, open: None }
    }

    /// Closes the listener if its interface has gone, or opens it if that is back.
    pub(super) fn maintain(
        &mut self,
        swarm: &mut dyn AnySwarm,
        shared: &Shared,
        network: &Network,
    ) -> Result<(), Error> {
        let wanted = self.choose_binding(network);
        if let Some((_, listener)) = self.open.take_if(|(binding, _)| Some(*binding) != wanted) {
            // The next call opens the new one, after the swarm has reported the end of this one.
            swarm.remove_listener(listener);
        } else if let Some(binding) = wanted.filter(|_| self.open.is_none()) {
            let listener =
                self.listen(swarm, shared, binding.1).map_err(|cause| explain_refusal(&self.configured, cause))?;
            self.open = Some((binding, listener));
        }
        Ok(())
    }

    fn choose_binding(&self, network: &Network) -> Option<Binding> {
        let source = network.choose_source(is_v6(&self.configured))?;
        let host = ip(&self.configured).filter(|host| !host.is_unspecified()).unwrap_or(source);
        Some((network.find_bound_interface()?.index, host))
    }

    fn listen(&self, swarm: &mut dyn AnySwarm, shared: &Shared, host: IpAddr) -> Result<ListenerId, Cause> {
        let address: Multiaddr = [host.into()].into_iter().chain(self.configured.iter().skip(1)).collect();
        let mut listen_on = |address: Multiaddr| {
            check_free(&address).map_err(Cause::new)?;
            swarm.listen_on(address).map_err(explain_by_source)
        };
        if find_port(&address) != Some(0) {
            return listen_on(address);
        }
        if let Some(remembered) = shared.copy_saved().ports.get(&self.configured) {
            match listen_on(set_port(&address, *remembered)) {
                Err(error) if is_taken(&error) => {}
                listening => return listening,
            }
        }
        let port = rand::random_range(FREE_PORTS);
        let listener = listen_on(set_port(&address, port))?;
        shared.save(|saved| _ = saved.ports.insert(self.configured.clone(), port));
        Ok(listener)
    }
}
