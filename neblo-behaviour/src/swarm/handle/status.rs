//! Reads the state of the node.

use std::sync::atomic::Ordering;

use libp2p_identity::PeerId;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Answer, Command, Details, Failure, Ownership, Status};

use super::Handle;
use crate::swarm::clock::Clock;

/// # State of the node
impl Handle {
    /// Returns the node's state, such as its neighbours, its subgroup, its paths and its counters.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn status(&self) -> Result<Status, Failure> {
        match self.run_briefly(|token| Command::Status { token }).await? {
            Answer::Status(mut status) => {
                status.counters.extend(self.shared.counters.list());
                Ok(*status)
            }
            _ => Err(Failure::Closed),
        }
    }

    /// Returns the facts that [`status`](Self::status) lacks, such as how the node reaches its first relay.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn details(&self) -> Result<Details, Failure> {
        match self.run_briefly(|token| Command::Details { token }).await? {
            Answer::Details(details) => Ok(*details),
            _ => Err(Failure::Closed),
        }
    }

    /// Returns this node's overlay address, or `None` before it has joined a network.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn address(&self) -> Result<Option<OverlayAddr>, Failure> {
        self.status().await.map(|status| status.address)
    }

    /// Returns whether this node owns an overlay address. `Changing` means that the address, or its data, is moving between two nodes.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn owns(&self, address: OverlayAddr) -> Result<Ownership, Failure> {
        match self.run_briefly(|token| Command::Owns { token, address }).await? {
            Answer::Owns(ownership) => Ok(self.shared.correct_ownership(address, ownership)),
            _ => Err(Failure::Closed),
        }
    }

    /// Returns the node's clock. Code that takes its time from here also runs on the virtual clock of a test.
    pub fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// Returns how many seconds the network's clock is ahead of this computer's, or a negative number if it is behind.
    pub(crate) fn clock_ahead(&self) -> i64 {
        self.shared.clock_ahead.load(Ordering::Relaxed)
    }

    /// Returns the same as `Details::outdated_peers`, without waiting.
    pub(crate) fn list_outdated_peers(&self) -> Vec<PeerId> {
        self.shared.outdated_peers.lock().list(self.shared.now())
    }

    /// Returns how many bytes a second this node relays at most now, or `None` without a limit. The node measures its line, and gives
    /// relaying a part of it.
    pub(crate) fn relay_rate(&self) -> Option<u64> {
        self.shared.limiter.rate()
    }

    /// Returns how many bytes of other nodes' streams this node has relayed, in both directions together.
    pub fn relayed_bytes(&self) -> u64 {
        self.shared.counters.relayed_bytes.load(Ordering::Relaxed)
    }
}
