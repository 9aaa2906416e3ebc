//! Negotiates the protocol of a substream, which says what the substream carries.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;

use libp2p_core::upgrade::{InboundUpgrade, OutboundUpgrade, UpgradeInfo};
use libp2p_swarm::{Stream, StreamProtocol};
use neblo_protocol::interface::Lane;

use super::relay_limits::HOP_PROTOCOL;

/// The content of a substream. Each kind has a protocol name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubstreamKind {
    /// The frames of one lane.
    Frames(Lane),
    Stream,
    /// A question to a circuit relay. NEBLO never accepts one.
    RelayHop,
}

/// The protocol names of one network.
#[derive(Clone, Debug)]
pub(crate) struct ProtocolNames(Arc<[StreamProtocol; 3]>);

impl ProtocolNames {
    /// Creates the names for the network with this hash, in lower-case hex digits.
    pub(crate) fn new(network_hash: &str) -> Self {
        // A name is only invalid without its leading slash.
        let name = |kind| {
            StreamProtocol::try_from_owned(format!("/neblo/1/{network_hash}/{kind}"))
                .unwrap_or(StreamProtocol::new("/neblo/1"))
        };
        Self(Arc::new([name("urgent"), name("app"), name("data")]))
    }

    pub(crate) fn name(&self, kind: SubstreamKind) -> StreamProtocol {
        let [urgent, app, data] = &*self.0;
        match kind {
            SubstreamKind::Frames(Lane::Urgent) => urgent,
            SubstreamKind::Frames(Lane::App) => app,
            SubstreamKind::Stream => data,
            SubstreamKind::RelayHop => return HOP_PROTOCOL,
        }
        .clone()
    }

    fn kind(&self, name: &StreamProtocol) -> SubstreamKind {
        match self.0.iter().position(|known| known == name) {
            Some(0) => SubstreamKind::Frames(Lane::Urgent),
            Some(1) => SubstreamKind::Frames(Lane::App),
            _ => SubstreamKind::Stream,
        }
    }

    /// Accepts every kind of substream.
    pub(crate) fn accept_all(&self) -> Upgrade {
        Upgrade { names: self.clone(), only: None }
    }

    /// Requests a substream of this kind.
    pub(crate) fn request(&self, kind: SubstreamKind) -> Upgrade {
        Upgrade { names: self.clone(), only: Some(kind) }
    }
}

/// An upgrade that never fails. It returns the substream with its kind.
#[derive(Clone, Debug)]
pub struct Upgrade {
    names: ProtocolNames,
    only: Option<SubstreamKind>,
}

impl UpgradeInfo for Upgrade {
    type Info = StreamProtocol;
    type InfoIter = std::vec::IntoIter<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        match self.only {
            Some(kind) => vec![self.names.name(kind)],
            None => self.names.0.to_vec(),
        }
        .into_iter()
    }
}

/// A negotiated substream.
#[derive(Debug)]
pub struct Negotiated {
    pub(crate) kind: SubstreamKind,
    pub(crate) stream: Stream,
}

impl InboundUpgrade<Stream> for Upgrade {
    type Output = Negotiated;
    type Error = Infallible;
    type Future = Ready<Result<Negotiated, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, name: StreamProtocol) -> Self::Future {
        ready(Ok(Negotiated { kind: self.names.kind(&name), stream }))
    }
}

impl OutboundUpgrade<Stream> for Upgrade {
    type Output = Negotiated;
    type Error = Infallible;
    type Future = Ready<Result<Negotiated, Infallible>>;

    fn upgrade_outbound(self, stream: Stream, name: StreamProtocol) -> Self::Future {
        ready(Ok(Negotiated { kind: self.names.kind(&name), stream }))
    }
}
