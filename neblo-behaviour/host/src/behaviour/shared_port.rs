//! Dials over TCP from a new port if the system refuses the listen port.
//!
//! libp2p dials from the listen port, because hole punching needs that. macOS refuses this for a second connection to one peer, and wine
//! always does.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{FutureExt, future::BoxFuture};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::{Multiaddr, Transport, tcp};

type Tcp = tcp::tokio::Transport;

/// TCP whose dials share the listen port where they can.
pub(crate) struct SharedPort {
    inner: Tcp,
    config: tcp::Config,
}

impl SharedPort {
    pub(crate) fn new(config: tcp::Config) -> Self {
        Self { inner: Tcp::new(config.clone()), config }
    }
}

impl Transport for SharedPort {
    type Output = <Tcp as Transport>::Output;
    type Error = io::Error;
    type ListenerUpgrade = <Tcp as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<Self::Output>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let (first, config) = (self.inner.dial(address.clone(), opts)?, self.config.clone());
        Ok(repeat_if_refused(first, config, address, opts).boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

/// Waits for a dial, and repeats it from a new port if the system has refused its port.
async fn repeat_if_refused(
    first: impl Future<Output = io::Result<<Tcp as Transport>::Output>>,
    config: tcp::Config,
    address: Multiaddr,
    opts: DialOpts,
) -> io::Result<<Tcp as Transport>::Output> {
    let is_refused = |kind| matches!(kind, io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied);
    match first.await {
        Err(error) if opts.port_use == PortUse::Reuse && is_refused(error.kind()) => {
            let again = Tcp::new(config).dial(address, DialOpts { port_use: PortUse::New, ..opts });
            again.map_err(|_| error)?.await
        }
        dialled => dialled,
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::Endpoint;

    use super::*;

    #[tokio::test]
    async fn only_a_refused_port_leads_to_a_second_dial() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address: Multiaddr =
            format!("/ip4/127.0.0.1/tcp/{}", listener.local_addr().unwrap().port()).parse().unwrap();
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::Reuse };
        for (kind, connects) in [(io::ErrorKind::AddrInUse, true), (io::ErrorKind::TimedOut, false)] {
            let failed = std::future::ready(Err(kind.into()));
            assert_eq!(
                repeat_if_refused(failed, tcp::Config::default(), address.clone(), opts).await.is_ok(),
                connects
            );
        }
    }
}
