//! Calls for the swarm's event loop. None of them waits.

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Command, Details, Failure, Need, Status, Token};

use super::Behaviour;
use crate::swarm::handle::{Pending, Request, State, group_by_peer};

/// # Calls for the event loop
///
/// A [`Handle`](crate::Handle) answers only while the swarm is polled, so the loop that polls it must not await one. It calls these.
impl Behaviour {
    /// Begins to join the ring of the known peers, or to create a ring if the list is empty, as
    /// [`Handle::subscribe`](crate::Handle::subscribe) does.
    ///
    /// [`Event::Subscribed`](crate::Event::Subscribed) or [`Event::SubscribeFailed`](crate::Event::SubscribeFailed) follows. The node keeps
    /// trying while a known peer answers.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): an address names no peer, or the node cannot work in this swarm.
    /// - [`LimitReached`](Failure::LimitReached): 256 calls wait for the next poll.
    pub fn subscribe(&mut self, known_peers: Vec<Multiaddr>) -> Result<(), Failure> {
        self.join(known_peers, |token, known| Command::Subscribe { token, known })
    }

    /// Does the same as [`subscribe`](Self::subscribe), but creates a ring if no known peer has one, as
    /// [`Handle::rejoin`](crate::Handle::rejoin) does.
    ///
    /// # Errors
    ///
    /// The same as for [`subscribe`](Self::subscribe).
    pub fn rejoin(&mut self, known_peers: Vec<Multiaddr>) -> Result<(), Failure> {
        self.join(known_peers, |token, known| Command::Rejoin { token, known })
    }

    fn join(
        &mut self,
        known_peers: Vec<Multiaddr>,
        command: impl FnOnce(Token, Vec<Contact<PeerId>>) -> Command<PeerId>,
    ) -> Result<(), Failure> {
        if let Some(fault) = self.guest.setup.find_fault() {
            return Err(fault);
        }
        let token = self.shared.next_number();
        let command = command(token, group_by_peer(known_peers)?);
        // It waits for the next poll, because the program may not have called `listen_on` yet.
        self.handle.try_submit(Request::Run { token, command, pending: Pending::Subscription })
    }

    /// Names peers that the program has found, as [`Handle::add_known_peers`](crate::Handle::add_known_peers) does.
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid): an address names no peer.
    pub fn add_known_peers(&mut self, known_peers: Vec<Multiaddr>) -> Result<(), Failure> {
        self.push_command(Command::AddKnownPeers { known: group_by_peer(known_peers)? });
        self.shared.waker.wake();
        Ok(())
    }

    /// Makes the node prefer these first relays. After a restart, pass those of the last
    /// [`Event::FirstRelays`](crate::Event::FirstRelays) before you join. Each new first relay is one more member who knows your paths.
    pub fn prefer_relays(&mut self, relays: Vec<(OverlayAddr, PeerId)>) {
        self.push_command(Command::PreferRelays { relays });
        self.shared.waker.wake();
    }

    /// Returns how the node is doing now. [`Handle::states`](crate::Handle::states) yields the same.
    pub fn state(&self) -> State {
        self.read_facts().state()
    }

    /// Returns the same as [`Handle::status`](crate::Handle::status).
    pub fn status(&self) -> Status {
        let mut status = self.node.status();
        status.counters.extend(self.shared.counters.list());
        status
    }

    /// Returns the same as [`Handle::details`](crate::Handle::details).
    pub fn details(&self) -> Details {
        let mut details = self.node.details();
        self.complete_details(&mut details);
        details
    }

    /// Adds what only the binding knows.
    pub(super) fn complete_details(&self, details: &mut Details) {
        details.exclusion = self.guest.setup.find_likely_fault().or(details.exclusion.take());
        details.has_left = self.guest.has_left;
        details.outdated_peers = self.handle.list_outdated_peers();
    }

    /// Lists the peers that the node needs or is linked with, for a peer manager. It needs none that is missing here.
    ///
    /// Close [spare](Need::Spare) ones first. Exempt [essential](Need::Essential) ones from a limit, for example with libp2p's
    /// `bypass_peer_id`. Those are listed also while they are not connected.
    pub fn list_peers(&self) -> impl Iterator<Item = (PeerId, Need)> + use<> {
        let mut needs = self.node.list_needs();
        for (peer, _) in self.peers.iter().filter(|(_, state)| state.link.is_established()) {
            needs.entry(*peer).or_insert(Need::Spare);
        }
        needs.retain(|peer, _| !self.guest.is_banned(peer));
        needs.into_iter()
    }
}
