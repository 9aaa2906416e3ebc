//! Opens only some circuits at once through each relay.
//!
//! On one connection, libp2p's client waits for ten relayed dials at most. Further ones fail at once, and their peers would count as
//! unreachable.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use libp2p::core::transport::{DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use tokio::sync::Semaphore;

/// Relayed dials at once through one relay. libp2p allows ten.
const AT_ONCE: usize = 8;

/// A transport for circuits that queues dials.
pub(crate) struct CircuitQueue<T> {
    inner: T,
    relays: HashMap<PeerId, Arc<Semaphore>>,
}

impl<T> CircuitQueue<T> {
    pub(crate) fn new(inner: T) -> Self {
        Self { inner, relays: HashMap::new() }
    }

    /// Returns the slots for dials through a relay.
    fn find_slots(&mut self, relay: PeerId) -> Arc<Semaphore> {
        // Nobody waits at the others.
        self.relays.retain(|_, slots| Arc::strong_count(slots) > 1);
        self.relays.entry(relay).or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE))).clone()
    }
}

/// The relay of a circuit's address.
pub(crate) fn find_relay(address: &Multiaddr) -> Option<PeerId> {
    address.iter().find_map(|part| if let Protocol::P2p(relay) = part { Some(relay) } else { None })
}

impl<T> Transport for CircuitQueue<T>
where
    T: Transport + Unpin,
    T::Output: 'static,
    T::Error: 'static,
    T::Dial: Send + 'static,
{
    type Output = T::Output;
    type Error = T::Error;
    type ListenerUpgrade = T::ListenerUpgrade;
    type Dial = BoxFuture<'static, Result<T::Output, T::Error>>;

    fn listen_on(&mut self, listener: ListenerId, address: Multiaddr) -> Result<(), TransportError<T::Error>> {
        self.inner.listen_on(listener, address)
    }

    fn remove_listener(&mut self, listener: ListenerId) -> bool {
        self.inner.remove_listener(listener)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<T::Error>> {
        let relay = find_relay(&address);
        let dial = self.inner.dial(address, opts)?;
        let slots = relay.map(|relay| self.find_slots(relay));
        Ok(Box::pin(async move {
            let _slot = match &slots {
                // This fails only if the semaphore is closed, which never happens.
                Some(slots) => slots.acquire().await.ok(),
                None => None,
            };
            dial.await
        }))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<T::ListenerUpgrade, T::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::{FutureExt, future::join_all};
    use libp2p::core::{Endpoint, transport::PortUse};
    use libp2p::relay;

    use neblo_behaviour::Clock;

    use super::*;

    #[tokio::test]
    async fn dials_through_one_relay_wait_for_each_other() {
        // Nobody answers, because the behaviour is not running.
        let (inner, _behaviour) = relay::client::new(PeerId::random());
        let mut queue = CircuitQueue::new(inner);
        let [busy, other] = [0; 2].map(|_| PeerId::random());
        let mut dial = |relay: PeerId| {
            let address = format!("/ip4/203.0.113.7/tcp/1/p2p/{relay}/p2p-circuit/p2p/{}", PeerId::random());
            let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::Reuse };
            queue.dial(address.parse().unwrap(), opts).unwrap()
        };
        let mut dials: Vec<_> = (0..AT_ONCE + 1).map(|_| dial(busy)).collect();
        let free = dial(other);
        assert!(Clock::system().timeout(Duration::from_millis(50), join_all(dials.iter_mut())).await.is_err());
        assert_eq!(queue.relays[&busy].available_permits(), 0);
        assert!(free.now_or_never().is_none());
        // One fails, and the next one starts.
        drop(dials.remove(0));
        assert_eq!(queue.relays[&busy].available_permits(), 0);
        drop(dials);
        assert_eq!(queue.relays[&busy].available_permits(), AT_ONCE);
    }
}
