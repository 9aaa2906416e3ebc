//! Notices that friends know only an old address of this node, and passes the new one on.
//!
//! Nobody can dial friends behind routers. So if the one reachable node moves, only its user can tell them.

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol};
use neblo_behaviour::swarm::circle;
use serde::{Deserialize, Serialize};

use super::Membership;
use super::peers::{choose_invited_peers, list_own_addresses};
use crate::address::{Reach, find_peer, is_named};
use crate::code::AddressMessage;
use crate::{Error, Host, JoinCode, SavedState};

/// This node's addresses, as its friends know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OwnAddresses {
    /// The node had these when friends were last here.
    known: Vec<Multiaddr>,
    /// It had these when it last wrote a message.
    sent: Vec<Multiaddr>,
    pub(super) has_moved: bool,
}

/// Those who have found this node at its present addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Company {
    Nobody,
    /// Some friends, such as a laptop in the same home.
    Some,
    /// All friends, or one through whom the others find the circle.
    Enough,
}

impl OwnAddresses {
    /// Records the addresses in a new code. Its friend may come and go before the next review.
    pub(super) fn record_told(&mut self, now: Vec<Multiaddr>) {
        if !now.is_empty() && !is_elsewhere(&self.known, &now) {
            self.known = now;
        }
    }

    fn review(&self, now: Vec<Multiaddr>, company: Company) -> Self {
        let has_moved = is_elsewhere(&self.known, &now);
        let has_sent = !self.sent.is_empty() && !is_elsewhere(&self.sent, &now);
        let is_known = company == Company::Enough || company == Company::Some && (has_sent || !has_moved);
        match (is_known || self.known.is_empty()) && !now.is_empty() {
            true => Self { known: now, ..Self::default() },
            false => Self { has_moved, ..self.clone() },
        }
    }
}

/// Returns whether friends who know the addresses `before` cannot reach a node that has those of `now`.
fn is_elsewhere(before: &[Multiaddr], now: &[Multiaddr]) -> bool {
    let is_v4 = |address: &Multiaddr| matches!(address.iter().next(), Some(Protocol::Ip4(_)));
    // Many friends have no IPv6. And IPv6 addresses change daily, while the IPv4 address stays.
    let needs_v4 = before.iter().any(is_v4) && now.iter().any(is_v4);
    let still_works = |address: &Multiaddr| now.contains(address) && (!needs_v4 || is_v4(address) || is_named(address));
    !now.is_empty() && find_reach(before) == find_reach(now) && !before.iter().any(still_works)
}

fn find_reach<'a>(addresses: impl IntoIterator<Item = &'a Multiaddr>) -> Option<Reach> {
    addresses.into_iter().filter_map(Reach::of).max()
}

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
        let ((_, peers), sent) = (choose_invited_peers(self, &bootstrap, self.copy_saved()), list_own_addresses(self));
        self.change_circle(|own| {
            if peers.is_empty() {
                return Err(Error::NoAddress);
            }
            own.addresses.sent = sent;
            Ok(AddressMessage::sign(self.identity(), network.name, own.read_own_chain(self.identity())?, peers))
        })
    }

    /// Remembers the addresses in a member's message, and dials them until somebody answers.
    ///
    /// # Errors
    ///
    /// The message is for another circle, forged, from a removed member, or this node's own. Or the storage fails.
    pub async fn accept_addresses(&self, message: &AddressMessage) -> Result<(), Error> {
        self.add_addresses(self.membership().check_message((self.identity(), &self.copy_saved()), message)?).await
    }

    /// Does the same with the addresses in a code for this circle. Members of release 0.2 can send nothing else.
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
        let (own, membership, saved) = (list_own_addresses(self), self.membership(), self.copy_saved());
        let before = membership.circle.iter().flat_map(|circle| &circle.addresses.known);
        let needed = find_reach(membership.bootstrap.iter().chain(&saved.known).chain(before));
        if find_reach(&own) >= needed { own } else { Vec::new() }
    }

    /// Returns whether this node has recorded where its friends know it.
    pub(crate) fn has_known_addresses(&self) -> bool {
        self.membership().circle.is_some_and(|own| !own.addresses.known.is_empty())
    }

    /// Compares this node's addresses with those that its friends know. `is_fresh` says that all connections are younger than those of `now`.
    pub(crate) async fn review_addresses(&self, now: Vec<Multiaddr>, is_fresh: bool) -> Result<(), Error> {
        let before = self.membership().circle.ok_or(Error::NoCircle)?.addresses;
        if !before.has_moved && (now.is_empty() || now == before.known) || self.reachability().awaits_address {
            return Ok(());
        }
        let company = self.find_company(find_reach(&now), is_fresh).await?;
        // Release 0.2 remembers only the public addresses.
        let known = if before.known.is_empty() { self.copy_saved().public_addresses } else { before.known.clone() };
        let after = OwnAddresses { known, ..before.clone() }.review(now, company);
        if after != before {
            self.change_circle_aside(move |own| own.addresses = after).await?;
        }
        Ok(())
    }

    async fn find_company(&self, reach: Option<Reach>, is_fresh: bool) -> Result<Company, Error> {
        let nodes = self.read_circle().await?.1.nodes;
        let here = nodes.iter().filter(|node| node.is_here).count();
        let has_other_way_in = match reach {
            Some(Reach::Internet) => !self.relays().is_empty(),
            _ => self.peers().iter().any(|peer| peer.is_outbound && !peer.is_relayed),
        };
        Ok(match here {
            _ if self.meets() || nodes.is_empty() && self.copy_saved().known.is_empty() => Company::Enough,
            1.. if has_other_way_in || is_fresh && here == nodes.len() => Company::Enough,
            1.. if is_fresh => Company::Some,
            _ => Company::Nobody,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "/ip4/203.0.113.7/tcp/1";
    const NEW: &str = "/ip4/198.51.100.7/tcp/1";

    fn parse(all: &[&str]) -> Vec<Multiaddr> {
        all.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn a_node_has_moved_if_friends_cannot_use_its_old_addresses() {
        let (name, v6, other_v6) = ("/dns4/example.org/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip6/2001:db8::8/tcp/1");
        for (before, now, has_moved) in [
            (&[OLD][..], &[NEW][..], true),
            (&[OLD], &["/ip4/203.0.113.7/tcp/2"], true),
            (&[OLD, v6], &[NEW, v6], true),
            (&[v6], &[other_v6], true),
            (&[OLD], &[NEW, name], true),
            (&[OLD, v6], &[OLD, other_v6], false),
            (&[OLD, name], &[NEW, name], false),
            (&["/ip4/192.168.1.7/tcp/1"], &[NEW], false),
            (&[OLD], &[], false),
            (&[], &[NEW], false),
        ] {
            assert_eq!(is_elsewhere(&parse(before), &parse(now)), has_moved, "{before:?} to {now:?}");
        }
    }

    #[test]
    fn the_notice_stays_until_the_message_has_worked_or_nobody_needs_it() {
        let moved =
            OwnAddresses::default().review(parse(&[OLD]), Company::Nobody).review(parse(&[NEW]), Company::Nobody);
        let stays = |own: &OwnAddresses, now, company| own.review(parse(&[now]), company).has_moved;
        assert!(moved.has_moved && stays(&moved, NEW, Company::Some));
        assert!(!stays(&moved, NEW, Company::Enough) && !stays(&moved, OLD, Company::Nobody));
        let sent = OwnAddresses { sent: parse(&[NEW]), ..moved };
        assert!(stays(&sent, NEW, Company::Nobody) && !stays(&sent, NEW, Company::Some));
        assert!(stays(&sent, "/ip4/198.51.100.8/tcp/1", Company::Some));
    }
}
