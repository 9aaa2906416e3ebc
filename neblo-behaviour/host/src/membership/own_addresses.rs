//! Notices that friends know only an old address of this node.

use libp2p::Multiaddr;
use neblo_behaviour::internal::address_policy;
use serde::{Deserialize, Serialize};

use crate::address::Reach;

/// This node's addresses, as its friends know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OwnAddresses {
    /// The node had these when friends were last here.
    pub(crate) known: Vec<Multiaddr>,
    /// It had these when it last wrote a message.
    pub(crate) sent: Vec<Multiaddr>,
    pub(crate) has_moved: bool,
}

/// Those who have found this node at its present addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    Nobody,
    /// Some friends, such as a laptop in the same home.
    Some,
    /// All friends, or one through whom the others find the circle.
    Enough,
}

/// Numbers of other nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Friends {
    /// All that have been in the circle.
    pub(crate) known: usize,
    /// Those in the member list. It keeps them for some seconds after their connections have ended.
    pub(crate) listed: usize,
    pub(crate) connected: usize,
}

impl Company {
    /// `is_fresh` says that no connection may be a dead one from before a move.
    pub(crate) fn find(friends: Friends, has_other_way_in: bool, is_fresh: bool) -> Self {
        let here = friends.listed.min(friends.connected);
        match here {
            1.. if has_other_way_in || is_fresh && here == friends.known => Self::Enough,
            1.. if is_fresh => Self::Some,
            _ => Self::Nobody,
        }
    }
}

impl OwnAddresses {
    /// Records the addresses in a new code. Its friend may come and go before the next review.
    pub(crate) fn record_told(&mut self, now: Vec<Multiaddr>) {
        if !now.is_empty() && !address_policy::has_moved(&self.known, &now) {
            self.known = now;
        }
    }

    pub(crate) fn review(&self, now: Vec<Multiaddr>, company: Company) -> Self {
        let has_moved = address_policy::has_moved(&self.known, &now);
        let has_sent = !self.sent.is_empty() && !address_policy::has_moved(&self.sent, &now);
        let is_known = company == Company::Enough || company == Company::Some && (has_sent || !has_moved);
        match (is_known || self.known.is_empty()) && !now.is_empty() {
            true => Self { known: now, ..Self::default() },
            false => Self { has_moved, ..self.clone() },
        }
    }
}

pub(crate) fn find_reach<'a>(addresses: impl IntoIterator<Item = &'a Multiaddr>) -> Option<Reach> {
    addresses.into_iter().filter_map(Reach::of).max()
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
            assert_eq!(address_policy::has_moved(&parse(before), &parse(now)), has_moved, "{before:?} to {now:?}");
        }
    }

    #[test]
    fn friends_who_are_only_still_listed_have_not_found_the_new_address() {
        let find = |connected| Company::find(Friends { known: 2, listed: 2, connected }, false, true);
        assert_eq!([0, 1, 2].map(find), [Company::Nobody, Company::Some, Company::Enough]);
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
