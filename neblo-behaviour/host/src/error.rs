//! Why a host does not do what it is asked, and why it does not reach a peer.

use std::io::ErrorKind;

use libp2p::{Multiaddr, TransportError, swarm::DialError};
use neblo_behaviour::internal::address_policy::Veto;
use neblo_behaviour::swarm::circle::MAX_STEPS;

use crate::Cause;
use crate::cause::explain_by_source;

/// A failure of a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system lacks something that a transport needs.
    #[error("cannot set up the transports: {0}")]
    Transport(#[source] Cause),
    /// The system refuses an address.
    #[error("cannot listen on {address}: {cause}")]
    #[non_exhaustive]
    Listen {
        /// The address as it was configured.
        address: Multiaddr,
        /// The kind of the system's error, if it has named one.
        kind: Option<ErrorKind>,
        /// The system's error.
        #[source]
        cause: Cause,
    },
    /// The task that polls the swarm has ended.
    #[error("the node's network task has stopped")]
    Stopped,
    /// The protocol has failed.
    #[error("{0}")]
    Protocol(#[source] neblo_behaviour::Failure),
    /// The storage has failed.
    #[error("{0}")]
    Storage(#[source] Cause),
    /// The node has neither founded a network, nor taken a code.
    #[error("this node is in no network yet")]
    NoNetwork,
    /// The storage belongs to another network.
    #[error("this node is already in another network")]
    OtherNetwork,
    /// A name or title is empty, too long, or has forbidden characters.
    #[error("this is not a valid name: that of a circle has 1 to 64 ASCII letters, digits, `-`, `_` and `.`")]
    InvalidName,
    /// The code names only this node.
    #[error("the code leads back to this node")]
    OwnCode,
    /// The code's pass is forged.
    #[error("the code is complete, but its signatures are wrong")]
    WrongSignatures,
    /// The code needs [`Builder::with_accepting_paper_policy`](crate::Builder::with_accepting_paper_policy).
    #[error("the network uses the paper's path policy, which reveals more about who searches and publishes")]
    PaperPolicy,
    /// The code needs [`Builder::with_accepting_merge`](crate::Builder::with_accepting_merge).
    #[error("this node knows nobody in the code; if it is for another network of the same name, both become one")]
    MayMerge,
    /// The saved pass cannot be read.
    #[error("this node's invitation is damaged")]
    DamagedPass,
    /// The call needs a circle.
    #[error("in this network, all codes are alike, and none can be taken back")]
    NoCircle,
    /// There is no peer that a code could name.
    #[error("this node has no address, and is connected to nobody")]
    NoAddress,
    /// Only the founder makes codes that count as people of their own.
    #[error("those whom you invite count as one person with you")]
    NotFounder,
    /// The circle could not close a further code of this node. The founder makes 512 at most, and a friend 32.
    #[error("this node has made as many codes as its circle can close: 512 for the founder, and 32 for a friend")]
    TooManyCodes,
    /// The chain of invitations cannot grow.
    #[error("you cannot invite: {MAX_STEPS} invitations lie between the founder and you")]
    ChainTooLong,
    /// The node has not made this code.
    #[error("you have made no such code")]
    UnknownCode,
    /// The call needs the founder's key.
    #[error("only the founder of a circle has its recovery text")]
    NoFounderKey,
    /// The node has got a new identity. It needs a new code, or the recovery text.
    #[error("this node has a new identity, and its place in the circle belongs to the old one")]
    NewIdentity,
    /// The sender of a message or code was removed, or came through a closed code.
    #[error("its sender is not a member of this circle")]
    NoMember,
}

impl Error {
    /// Returns whether the same call can succeed later, as [`Failure::is_retryable`](crate::Failure::is_retryable) does.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Protocol(failure) => failure.is_retryable(),
            // Another program may give the port up, and a network may come up.
            Self::Listen { kind, .. } => matches!(kind, Some(ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable)),
            Self::NoAddress => true,
            _ => false,
        }
    }
}

/// A failed attempt to dial a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DialFailure {
    /// The address, if the cause concerns only that one.
    pub address: Option<Multiaddr>,
    /// The cause.
    pub cause: DialCause,
}

/// The reason why a dial has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DialCause {
    /// The time was up.
    #[error("no answer")]
    NoAnswer,
    /// The host has no transport for the address.
    #[error("no transport for this kind of address")]
    Unsupported,
    /// A peer with another identity has the address.
    #[error("another node answers there")]
    WrongPeer,
    /// Another error of the system or of libp2p.
    #[error("{0}")]
    Other(#[source] Cause),
    /// The lookup of a host name has found nothing.
    #[error("the name has no address")]
    UnknownName,
    /// This node cannot use the address, or must not.
    #[error("{0}")]
    Vetoed(#[source] Veto),
}

impl DialCause {
    /// Returns whether another dial of the same address can succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NoAnswer | Self::UnknownName | Self::Other(_) => true,
            Self::Unsupported | Self::WrongPeer => false,
            Self::Vetoed(veto) => veto.is_retryable(),
        }
    }
}

/// Lists what has failed at each address.
pub(crate) fn list_failures(error: DialError) -> Vec<DialFailure> {
    let cause = match error {
        DialError::Transport(errors) => {
            let read = |(address, error)| DialFailure { address: Some(address), cause: read_transport_error(error) };
            return errors.into_iter().map(read).collect();
        }
        DialError::WrongPeerId { .. } => DialCause::WrongPeer,
        error => DialCause::Other(Cause::new(error)),
    };
    vec![DialFailure { address: None, cause }]
}

fn read_transport_error(error: TransportError<std::io::Error>) -> DialCause {
    let TransportError::Other(error) = error else { return DialCause::Unsupported };
    let cause = explain_by_source(error);
    let text = cause.to_string();
    // libp2p wraps an error in types that nobody can name, so only its words tell which it is.
    let vetoes = [Veto::Undialable, Veto::Private, Veto::NoIpv4, Veto::NoIpv6, Veto::BesideVpn, Veto::InterfaceDown];
    let mut own = vetoes.map(DialCause::Vetoed).into_iter().chain([DialCause::UnknownName, DialCause::Unsupported]);
    if let Some(own) = own.find(|own| own.to_string() == text) {
        return own;
    }
    // Each transport has words of its own for that.
    if text.contains("timed out") || text.contains("Timeout") { DialCause::NoAnswer } else { DialCause::Other(cause) }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;
    use std::io;

    use super::*;

    #[test]
    fn a_failed_dial_keeps_the_error_of_the_system() {
        let refusal = TransportError::Other(io::Error::from(ErrorKind::ConnectionRefused));
        let failures = list_failures(DialError::Transport(vec![(Multiaddr::empty(), refusal)]));
        let source = failures[0].cause.source().and_then(|source| source.downcast_ref::<io::Error>());
        assert_eq!(source.map(io::Error::kind), Some(ErrorKind::ConnectionRefused));
        assert_eq!(failures[0].cause.to_string(), "connection refused");
    }
}
