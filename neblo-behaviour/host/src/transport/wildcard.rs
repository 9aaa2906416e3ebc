//! Reports the addresses of wildcard listeners from the network monitor's snapshot.
//!
//! libp2p's TCP takes them from `if-watch`. That reads the other end of an address with a `peer`, as under PPPoE.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use libp2p::Multiaddr;
use libp2p::core::transport::{DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use neblo_behaviour::internal::address::{ip, is_v6};
use neblo_behaviour::internal::address_policy::Network;

use crate::network_monitor::NetworkMonitor;

#[derive(Default)]
struct Wildcard {
    /// One of its addresses, for its port. `None` until the socket has reported one.
    sample: Option<Multiaddr>,
    reported: BTreeSet<Multiaddr>,
}

impl Wildcard {
    /// Returns the next event that brings the reported addresses in line with the machine's.
    fn reconcile<U, E>(&mut self, listener_id: ListenerId, network: &Network) -> Option<TransportEvent<U, E>> {
        let sample = self.sample.as_ref()?;
        let hosts = list_hosts(network).filter(|host| host.is_ipv6() == is_v6(sample));
        let current: Vec<_> = hosts.filter_map(|host| sample.replace(0, |_| Some(host.into()))).collect();
        if let Some(listen_addr) = self.reported.iter().find(|address| !current.contains(address)).cloned() {
            self.reported.remove(&listen_addr);
            return Some(TransportEvent::AddressExpired { listener_id, listen_addr });
        }
        let listen_addr = current.into_iter().find(|address| self.reported.insert(address.clone()))?;
        Some(TransportEvent::NewAddress { listener_id, listen_addr })
    }
}

/// Lists the machine's addresses. The sources are among them even if the system does not list its interfaces.
fn list_hosts(network: &Network) -> impl Iterator<Item = IpAddr> {
    let addresses = network.interfaces.iter().flat_map(|interface| &interface.addresses);
    addresses.map(|address| address.ip).chain(network.sources.iter().copied())
}

pub(super) struct WildcardAddresses<T> {
    inner: T,
    monitor: NetworkMonitor,
    changes: BoxStream<'static, ()>,
    listeners: HashMap<ListenerId, Wildcard>,
    /// Whether a listener may have reported other addresses than the machine has.
    is_stale: bool,
}

impl<T> WildcardAddresses<T> {
    pub(super) fn new(inner: T, monitor: NetworkMonitor) -> Self {
        let wait = async |mut monitor: NetworkMonitor| monitor.wait_for_change().await.then_some(((), monitor));
        let changes = stream::unfold(monitor.clone(), wait).fuse().boxed();
        Self { inner, monitor, changes, listeners: HashMap::new(), is_stale: false }
    }

    /// Returns the event, unless it is about an address of a wildcard listener.
    fn filter<U, E>(&mut self, event: TransportEvent<U, E>) -> Option<TransportEvent<U, E>> {
        match &event {
            TransportEvent::NewAddress { listener_id, listen_addr }
            | TransportEvent::AddressExpired { listener_id, listen_addr } => {
                if let Some(wildcard) = self.listeners.get_mut(listener_id) {
                    self.is_stale |= wildcard.sample.replace(listen_addr.clone()).is_none();
                    self.monitor.refresh();
                    return None;
                }
            }
            TransportEvent::ListenerClosed { listener_id, .. } => drop(self.listeners.remove(listener_id)),
            _ => {}
        }
        Some(event)
    }
}

impl<T: Transport + Unpin> Transport for WildcardAddresses<T> {
    type Output = T::Output;
    type Error = T::Error;
    type ListenerUpgrade = T::ListenerUpgrade;
    type Dial = T::Dial;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<T::Error>> {
        let is_wildcard = ip(&address).is_some_and(|host| host.is_unspecified());
        self.inner.listen_on(id, address)?;
        if is_wildcard {
            self.listeners.insert(id, Wildcard::default());
        }
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<T::Dial, TransportError<T::Error>> {
        self.inner.dial(address, opts)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<T::ListenerUpgrade, T::Error>> {
        while let Poll::Ready(Some(())) = self.changes.poll_next_unpin(cx) {
            self.is_stale = true;
        }
        loop {
            if self.is_stale {
                let network = self.monitor.snapshot();
                let event = self.listeners.iter_mut().find_map(|(id, wildcard)| wildcard.reconcile(*id, &network));
                if let Some(event) = event {
                    return Poll::Ready(event);
                }
                self.is_stale = false;
            }
            let event = std::task::ready!(Pin::new(&mut self.inner).poll(cx));
            if let Some(event) = self.filter(event) {
                return Poll::Ready(event);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_has_the_machines_addresses_and_not_the_one_that_its_socket_has_reported() {
        let mut wildcard = Wildcard { sample: "/ip4/198.51.100.1/tcp/7".parse().ok(), ..Wildcard::default() };
        let mut list_changes = |hosts: &[&str]| {
            let mut network = Network::default();
            network.sources = hosts.iter().map(|host| host.parse().unwrap()).collect();
            let describe = |event| match event {
                TransportEvent::<(), ()>::NewAddress { listen_addr, .. } => format!("+{listen_addr}"),
                TransportEvent::AddressExpired { listen_addr, .. } => format!("-{listen_addr}"),
                _ => unreachable!("it reports only addresses"),
            };
            std::iter::from_fn(|| wildcard.reconcile(ListenerId::next(), &network)).map(describe).collect::<Vec<_>>()
        };
        assert_eq!(list_changes(&["203.0.113.7", "2001:db8::7"]), ["+/ip4/203.0.113.7/tcp/7"]);
        assert_eq!(list_changes(&["203.0.113.8"]), ["-/ip4/203.0.113.7/tcp/7", "+/ip4/203.0.113.8/tcp/7"]);
    }
}
