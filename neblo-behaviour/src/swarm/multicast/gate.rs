//! Runs gossipsub on a connection only while the node names the neighbour as a leader.

use std::future::ready;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p_core::upgrade::{DeniedUpgrade, OutboundUpgrade, UpgradeInfo};
use libp2p_gossipsub as gossipsub;
use libp2p_swarm::derive_prelude::Either;
use libp2p_swarm::handler::{
    ConnectionEvent, ConnectionHandler, ConnectionHandlerEvent, DialUpgradeError, FullyNegotiatedInbound,
    FullyNegotiatedOutbound, StreamUpgradeError,
};
use libp2p_swarm::{NetworkBehaviour, Stream, StreamProtocol, SubstreamProtocol};

use crate::swarm::clock::{Clock, Sleep};

type Inner = <gossipsub::Behaviour as NetworkBehaviour>::ConnectionHandler;
type InnerIn = <Inner as ConnectionHandler>::FromBehaviour;
pub(super) type InnerOut = <Inner as ConnectionHandler>::ToBehaviour;
type InnerInbound = <Inner as ConnectionHandler>::InboundProtocol;
type InnerOutbound = <Inner as ConnectionHandler>::OutboundProtocol;

/// Delay before retrying a refused substream. The two ends of a link open their gates at slightly different times.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// After this many refusals the gate retries less often. The other end no longer leads, but may lead again.
const QUICK_RETRIES: u8 = 20;
const RETRY_RARELY_AFTER: Duration = Duration::from_secs(5);

/// gossipsub's outbound upgrade with an unknown protocol name added at the end.
///
/// Lazy negotiation assumes that the remote accepts the last name. If it does not, the first read fails and gossipsub loses its message.
/// With the extra name, no real name comes last.
#[derive(Clone, Debug)]
pub struct EagerUpgrade(InnerOutbound);

const NO_PROTOCOL: StreamProtocol = StreamProtocol::new("/neblo/1/none");

/// The remote's gate refuses gossipsub.
#[derive(Debug)]
pub struct GateClosed;

impl UpgradeInfo for EagerUpgrade {
    type Info = Either<<InnerOutbound as UpgradeInfo>::Info, StreamProtocol>;
    type InfoIter = Vec<Self::Info>;

    fn protocol_info(&self) -> Self::InfoIter {
        let known = UpgradeInfo::protocol_info(&self.0).into_iter().map(Either::Left);
        known.chain([Either::Right(NO_PROTOCOL)]).collect()
    }
}

impl OutboundUpgrade<Stream> for EagerUpgrade {
    type Output = <InnerOutbound as OutboundUpgrade<Stream>>::Output;
    type Error = GateClosed;
    type Future = BoxFuture<'static, Result<Self::Output, GateClosed>>;

    fn upgrade_outbound(self, stream: Stream, info: Self::Info) -> Self::Future {
        match info {
            Either::Left(info) => {
                let upgrade = OutboundUpgrade::upgrade_outbound(self.0, stream, info);
                Box::pin(async { upgrade.await.map_err(|never| match never {}) })
            }
            Either::Right(_) => Box::pin(ready(Err(GateClosed))),
        }
    }
}

/// A message from the behaviour to a gate.
pub enum GateIn {
    /// Allow gossipsub, with this handler.
    Open(Box<Inner>),
    /// Refuse gossipsub.
    Close,
    /// A message from gossipsub to its handler.
    Inner(InnerIn),
}

impl std::fmt::Debug for GateIn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Open(_) => "Open",
            Self::Close => "Close",
            Self::Inner(_) => "Inner",
        })
    }
}

/// A connection handler that runs gossipsub's handler while it is open and does nothing while closed.
pub struct Gate {
    clock: Clock,
    inner: Option<Box<Inner>>,
    /// Counts openings, so that substreams of an earlier handler never reach a later one.
    generation: u32,
    retry: Option<(Sleep, EagerUpgrade)>,
    retries: u8,
}

impl std::fmt::Debug for Gate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gate").field("open", &self.inner.is_some()).finish_non_exhaustive()
    }
}

impl Gate {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, inner: None, generation: 0, retry: None, retries: 0 }
    }

    fn set(&mut self, inner: Option<Box<Inner>>) {
        self.inner = inner;
        self.generation = self.generation.wrapping_add(1);
        self.retry = None;
        self.retries = 0;
    }
}

impl ConnectionHandler for Gate {
    type FromBehaviour = GateIn;
    type ToBehaviour = InnerOut;
    type InboundProtocol = Either<InnerInbound, DeniedUpgrade>;
    type OutboundProtocol = EagerUpgrade;
    type InboundOpenInfo = u32;
    type OutboundOpenInfo = (u32, EagerUpgrade);

    fn listen_protocol(&self) -> SubstreamProtocol<Self::InboundProtocol, u32> {
        let upgrade = match &self.inner {
            Some(inner) => Either::Left(inner.listen_protocol().into_upgrade().0),
            None => Either::Right(DeniedUpgrade),
        };
        SubstreamProtocol::new(upgrade, self.generation)
    }

    fn connection_keep_alive(&self) -> bool {
        self.inner.as_ref().is_some_and(|inner| inner.connection_keep_alive())
    }

    fn on_behaviour_event(&mut self, event: GateIn) {
        match event {
            GateIn::Open(inner) => self.set(Some(inner)),
            GateIn::Close => self.set(None),
            GateIn::Inner(event) => {
                if let Some(inner) = &mut self.inner {
                    inner.on_behaviour_event(event);
                }
            }
        }
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<EagerUpgrade, (u32, EagerUpgrade), InnerOut>> {
        let Some(inner) = &mut self.inner else { return Poll::Pending };
        if let Some((delay, _)) = &mut self.retry
            && Pin::new(delay).poll(cx).is_ready()
            && let Some((_, upgrade)) = self.retry.take()
        {
            let protocol = SubstreamProtocol::new(upgrade.clone(), (self.generation, upgrade));
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        inner.poll(cx).map(|event| match event {
            ConnectionHandlerEvent::OutboundSubstreamRequest { protocol } => {
                let timeout = *protocol.timeout();
                let upgrade = EagerUpgrade(protocol.into_upgrade().0);
                let info = (self.generation, upgrade.clone());
                let protocol = SubstreamProtocol::new(upgrade, info).with_timeout(timeout);
                ConnectionHandlerEvent::OutboundSubstreamRequest { protocol }
            }
            ConnectionHandlerEvent::NotifyBehaviour(event) => ConnectionHandlerEvent::NotifyBehaviour(event),
            ConnectionHandlerEvent::ReportRemoteProtocols(protocols) => {
                ConnectionHandlerEvent::ReportRemoteProtocols(protocols)
            }
            // gossipsub has no other events. This one reports nothing.
            _ => ConnectionHandlerEvent::ReportRemoteProtocols(libp2p_swarm::handler::ProtocolSupport::Added(
                Default::default(),
            )),
        })
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<'_, Self::InboundProtocol, EagerUpgrade, u32, (u32, EagerUpgrade)>,
    ) {
        let Some(inner) = &mut self.inner else { return };
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol, info }) => {
                if let futures::future::Either::Left(protocol) = protocol
                    && info == self.generation
                {
                    let event = FullyNegotiatedInbound { protocol, info: () };
                    inner.on_connection_event(ConnectionEvent::FullyNegotiatedInbound(event));
                }
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info })
                if info.0 == self.generation =>
            {
                self.retries = 0;
                let event = FullyNegotiatedOutbound { protocol, info: () };
                inner.on_connection_event(ConnectionEvent::FullyNegotiatedOutbound(event));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info: (generation, upgrade), error }) => {
                if generation != self.generation {
                    return;
                }
                let error = match error {
                    StreamUpgradeError::Timeout => StreamUpgradeError::Timeout,
                    StreamUpgradeError::Io(error) => StreamUpgradeError::Io(error),
                    StreamUpgradeError::NegotiationFailed | StreamUpgradeError::Apply(GateClosed) => {
                        let quick = self.retries < QUICK_RETRIES;
                        self.retries = self.retries.saturating_add(1);
                        let after = if quick { RETRY_AFTER } else { RETRY_RARELY_AFTER };
                        self.retry = Some((self.clock.sleep(after), upgrade));
                        return;
                    }
                };
                let event = DialUpgradeError { info: (), error };
                inner.on_connection_event(ConnectionEvent::DialUpgradeError(event));
            }
            _ => {}
        }
    }
}
