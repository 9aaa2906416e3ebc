//! Passes this node's new address on to its friends.
//!
//! Nobody can dial friends behind routers. So if the one reachable node moves, only its user can tell them.

use libp2p::{Multiaddr, identity::Keypair};
use neblo_behaviour::internal::address_policy::is_other_way_in;
use neblo_behaviour::swarm::circle;

use super::Membership;
use super::peers::choose_invited_peers;
use crate::address::{Reach, find_peer};
use crate::code::AddressMessage;
use crate::membership::own_addresses::{Company, Friends, OwnAddresses, find_reach};
use crate::{code::JoinCode, error::Error, host::Host, saved_state::SavedState};

impl Membership {
    /// Returns the addresses in a message, if a member of this circle has signed it.
    pub(crate) fn check_message(
        &self,
        (identity, saved): (&Keypair, &SavedState),
        message: &AddressMessage,
    ) -> Result<Vec<Multiaddr>, Error> {
        let own = self.circle.as_ref().map(|own| own.restore(saved)).transpose()?;
        let own = own.filter(|own| own.chain.founder == message.sender.founder).ok_or(Error::OtherNetwork)?;
        if !message.is_signed() {
            return Err(Error::WrongSignatures);
        }
        if message.sender.member() == identity.public().encode_protobuf() {
            return Err(Error::OwnCode);
        }
        if !circle::admits(identity, &own, &message.sender) {
            return Err(Error::NoMember);
        }
        leave_out_own(identity, message.addresses())
    }

    /// Remembers new addresses of friends. A newcomer joins through them, and a member only needs to know them.
    pub(crate) fn add_addresses(&mut self, saved: &mut SavedState, addresses: &[Multiaddr]) {
        if self.is_only_invited {
            self.bootstrap.retain(|earlier| !addresses.contains(earlier));
            self.bootstrap.splice(..0, addresses.iter().cloned());
        } else {
            addresses.iter().rev().cloned().for_each(|address| saved.add_peer(address));
        }
    }
}

fn leave_out_own(identity: &Keypair, mut addresses: Vec<Multiaddr>) -> Result<Vec<Multiaddr>, Error> {
    addresses.retain(|address| find_peer(address) != Some(identity.public().to_peer_id()));
    if addresses.is_empty() { Err(Error::OwnCode) } else { Ok(addresses) }
}

impl Host {
    /// Writes a message that tells members where the circle is reachable: at this node, or at friends. It blocks.
    ///
    /// Send it to all friends when [`CircleStatus::has_moved`](super::CircleStatus::has_moved) is set.
    ///
    /// # Errors
    ///
    /// The node is no member of a circle, knows no address, or the storage fails.
    pub fn write_address_message(&self) -> Result<AddressMessage, Error> {
        let Membership { network, bootstrap, .. } = self.membership();
        let ((_, peers), sent) =
            (choose_invited_peers(self, &bootstrap, self.copy_saved()), self.address_facts().list_ways_in());
        let message = self.change_circle(|own| {
            if peers.is_empty() {
                return Err(Error::NoAddress);
            }
            own.addresses.sent = sent;
            Ok(AddressMessage::sign(self.identity(), network.name, own.read_own_chain(self.identity())?, peers))
        })?;
        self.record_given_out(&message.addresses())?;
        Ok(message)
    }

    /// Remembers the addresses in a member's message, and dials them until somebody answers.
    ///
    /// # Errors
    ///
    /// The message is for another circle, forged, from a removed member, or this node's own. Or the storage fails.
    pub async fn accept_addresses(&self, message: &AddressMessage) -> Result<(), Error> {
        self.add_addresses(self.membership().check_message((self.identity(), &self.copy_saved()), message)?).await
    }

    /// Does the same with the addresses in a code for this circle.
    ///
    /// # Errors
    ///
    /// As for [`accept_addresses`](Self::accept_addresses).
    pub async fn accept_addresses_of(&self, code: &JoinCode) -> Result<(), Error> {
        let (membership, saved) = (self.membership(), self.copy_saved());
        let own = membership.circle.as_ref().ok_or(Error::NoCircle)?.restore(&saved)?;
        let invite = code.pass.as_ref().map(|pass| &pass.invite);
        let invite = invite.filter(|it| it.inviter.founder == own.chain.founder).ok_or(Error::OtherNetwork)?;
        circle::accept(self.identity(), invite).ok_or(Error::WrongSignatures)?;
        if !circle::admits(self.identity(), &own, &invite.inviter) {
            return Err(Error::NoMember);
        }
        self.add_addresses(leave_out_own(self.identity(), code.bootstrap())?).await
    }

    async fn add_addresses(&self, addresses: Vec<Multiaddr>) -> Result<(), Error> {
        let (host, new) = (self.clone(), addresses.clone());
        let save = move || {
            host.change_membership(|membership| {
                host.change_saved(|saved| membership.add_addresses(saved, &new));
                Ok(())
            })
        };
        tokio::task::spawn_blocking(save).await.map_err(|_| Error::Stopped)??;
        self.introduce(addresses).await;
        Ok(())
    }

    /// Lists this node's addresses, if friends dial it there. Its address at home is no way into a circle that spans the internet.
    pub(crate) fn list_ways_in(&self) -> Vec<Multiaddr> {
        let (own, membership, saved) = (self.address_facts().list_ways_in(), self.membership(), self.copy_saved());
        let before = membership.circle.iter().flat_map(|circle| &circle.addresses.known);
        let needed = find_reach(membership.bootstrap.iter().chain(&saved.known).chain(before));
        if find_reach(&own) >= needed { own } else { Vec::new() }
    }

    /// Returns whether this node has recorded where its friends know it.
    pub(crate) fn has_known_addresses(&self) -> bool {
        self.membership().circle.is_some_and(|own| !own.addresses.known.is_empty())
    }

    /// Compares this node's addresses with those that its friends know. `is_fresh` says that no connection may be a dead one from before a move.
    pub(crate) async fn review_addresses(&self, now: Vec<Multiaddr>, is_fresh: bool) -> Result<(), Error> {
        let before = self.membership().circle.ok_or(Error::NoCircle)?.addresses;
        if !before.has_moved && (now.is_empty() || now == before.known) || self.reachability().awaits_address {
            return Ok(());
        }
        let company = self.find_company(&before.known, &now, is_fresh).await?;
        // The state that release 0.2 has stored has only the public addresses.
        let known = if before.known.is_empty() { self.copy_saved().public_addresses } else { before.known.clone() };
        let after = OwnAddresses { known, ..before.clone() }.review(now, company);
        if after != before {
            self.change_circle_aside(move |own| own.addresses = after).await?;
        }
        Ok(())
    }

    async fn find_company(&self, known: &[Multiaddr], now: &[Multiaddr], is_fresh: bool) -> Result<Company, Error> {
        let nodes = self.read_circle().await?.1.nodes;
        if self.meets() || nodes.is_empty() && self.copy_saved().known.is_empty() {
            return Ok(Company::Enough);
        }
        let peers = self.peers();
        let own = [known, now].concat();
        let has_other_way_in = match find_reach(now) {
            Some(Reach::Internet) => self.relays().iter().any(|relay| is_other_way_in(relay, &own)),
            _ => peers.iter().any(|peer| peer.is_outbound && !peer.is_relayed),
        };
        let listed = nodes.iter().filter(|node| node.is_here).count();
        let friends = Friends { known: nodes.len(), listed, connected: peers.len() };
        Ok(Company::find(friends, has_other_way_in, is_fresh))
    }
}
