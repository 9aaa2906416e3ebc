//! Reads the state of the node.

use std::sync::atomic::Ordering;

use libp2p_identity::PeerId;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Answer, Command, Details, Failure, Ownership, Status};

use super::{Handle, Request};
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

    /// Makes the node prefer these first relays. Pass those of the last [`Event::FirstRelays`](crate::Event::FirstRelays) after a
    /// restart.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn prefer_relays(&self, relays: Vec<(OverlayAddr, PeerId)>) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::PreferRelays { relays })).await
    }

    /// Returns the node's clock. Code that takes its time from here also runs on the virtual clock of a test.
    pub fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// Returns how many seconds the network's clock is ahead of this computer's, or a negative number if it is behind.
    pub fn clock_ahead(&self) -> i64 {
        self.shared.clock_ahead.load(Ordering::Relaxed)
    }

    /// Lists the peers that must upgrade. This node has refused them within the last hour, because their release is too old.
    ///
    /// A circle needs 0.2.6 or a later one. An open network with anonymous paths needs a later one. So does a node that should carry
    /// [hidden messages](Self::ask): it is listed once a call has failed for lack of it.
    ///
    /// It lists only peers that this node has asked for a link, and members of its circle. Any stranger could claim such a release.
    pub fn list_outdated_peers(&self) -> Vec<PeerId> {
        self.shared.outdated_peers.lock().list(self.shared.now())
    }

    /// Returns how many bytes a second this node relays at most now, or `None` without a limit. The node measures its line, and gives
    /// relaying a part of it.
    pub fn relay_rate(&self) -> Option<u64> {
        self.shared.limiter.rate()
    }

    /// Returns how many bytes of other nodes' streams this node has relayed, in both directions together.
    pub fn relayed_bytes(&self) -> u64 {
        self.shared.counters.relayed_bytes.load(Ordering::Relaxed)
    }
}
