//! Why a host does not start or run, and why it does not reach a peer.

use std::io::ErrorKind;

use libp2p::{Multiaddr, TransportError, swarm::DialError};

/// A failure of a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system lacks something that a transport needs.
    #[error("cannot set up the transports: {0}")]
    Transport(String),
    /// The system refuses an address.
    #[error("cannot listen on {address}: {cause}")]
    #[non_exhaustive]
    Listen {
        /// The address as it was configured.
        address: Multiaddr,
        /// The kind of the system's error, if it has named one.
        kind: Option<ErrorKind>,
        /// The system's words.
        cause: String,
    },
    /// The task that polls the swarm has ended.
    #[error("the node's network task has stopped")]
    Stopped,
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
    /// Another cause, in the words of the system or of libp2p.
    #[error("{0}")]
    Other(String),
}

/// Lists what has failed at each address.
pub(crate) fn list_failures(error: &DialError) -> Vec<DialFailure> {
    let cause = match error {
        DialError::Transport(errors) => {
            let read = |(address, error): &(Multiaddr, _)| DialFailure {
                address: Some(address.clone()),
                cause: read_transport_error(error),
            };
            return errors.iter().map(read).collect();
        }
        DialError::WrongPeerId { .. } => DialCause::WrongPeer,
        error => DialCause::Other(error.to_string()),
    };
    vec![DialFailure { address: None, cause }]
}

fn read_transport_error(error: &TransportError<std::io::Error>) -> DialCause {
    let TransportError::Other(error) = error else { return DialCause::Unsupported };
    let cause = find_cause(error);
    // Each transport has words of its own for that.
    if cause.contains("timed out") || cause.contains("Timeout") { DialCause::NoAnswer } else { DialCause::Other(cause) }
}

/// Returns the innermost error. The outer ones tell a user nothing to act on.
pub(crate) fn find_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
