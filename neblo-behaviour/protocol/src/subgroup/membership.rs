//! A peer's place in a subgroup, and its search for one.

use std::collections::VecDeque;
use std::time::Duration;

use derive_where::derive_where;

use super::message::{ListRoot, MemberList, Statement, SubgroupInfo};
use crate::address::OverlayAddr;
use crate::codec::Shared;
use crate::context::{Contact, Peer, Time};

/// Time without a leader after which a peer creates a subgroup itself.
pub(super) const CREATE_SUBGROUP_AFTER: Duration = Duration::from_secs(24);

/// A peer has a place in its home subgroup, and may have another as a guest elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[doc(alias("membership"))]
pub enum Place {
    /// In the home subgroup.
    Home,
    /// As a guest.
    Guest,
}

impl Place {
    pub(super) const BOTH: [Self; 2] = [Self::Home, Self::Guest];
}

/// A subgroup as one of its members sees it.
#[derive(Clone, Debug)]
pub struct Membership<P> {
    /// The member list.
    pub list: MemberList<P>,
    /// The list's root, computed once.
    pub(super) root: ListRoot,
}

impl<P: Peer> From<MemberList<P>> for Membership<P> {
    fn from(list: MemberList<P>) -> Self {
        Self { root: list.list_root(), list }
    }
}

impl<P: Peer> Membership<P> {
    /// Returns the subgroup.
    pub fn subgroup(&self) -> OverlayAddr {
        self.list.subgroup
    }

    pub(crate) fn root(&self) -> &ListRoot {
        &self.root
    }

    /// Returns the leader's statement.
    pub fn leader(&self) -> Option<&Shared<Statement<P>>> {
        self.list.leader()
    }

    /// Returns whether `peer` is the leader.
    pub fn is_led_by(&self, peer: P) -> bool {
        self.leader().is_some_and(|leader| leader.contact.peer == peer)
    }

    /// Returns the members that may relay: all except the leader and `me`.
    pub fn relays(&self, me: P) -> impl Iterator<Item = &Contact<P>> {
        self.list.members.iter().skip(1).map(|member| &member.contact).filter(move |contact| contact.peer != me)
    }
}

/// The progress in joining a subgroup.
#[derive(Clone, Debug, Default)]
pub(super) enum Stage<P> {
    /// Looks for no subgroup.
    #[default]
    Idle,
    /// Asks known peers for their subgroups.
    Asking { peers: Vec<Contact<P>>, answers: Vec<(P, SubgroupInfo<P>)> },
    /// Asks the registry for the subgroup's leader.
    Finding { subgroup: OverlayAddr, search: u64 },
    /// Asks the registry for any leader, to be its guest.
    Listing,
    /// Asks the leader to let this peer in.
    Joining { subgroup: OverlayAddr, leader: Contact<P> },
    /// Is a member.
    Joined,
}

impl<P> Stage<P> {
    /// Returns the subgroup that this peer has chosen to join.
    pub(super) fn target(&self) -> Option<OverlayAddr> {
        match self {
            Self::Finding { subgroup, .. } | Self::Joining { subgroup, .. } => Some(*subgroup),
            _ => None,
        }
    }
}

/// A peer's claim to be the new leader.
#[derive(Clone, Debug)]
pub(super) struct Claim<P> {
    /// Number of the request to the current leader.
    pub(super) request: u64,
    pub(super) asks: u8,
    /// The current leader, which can deny the claim.
    pub(super) leader: Contact<P>,
    pub(super) subgroup: OverlayAddr,
    pub(super) claimant: Contact<P>,
    /// The list from the new leader. Without one, the member asks for it.
    pub(super) list: Option<MemberList<P>>,
}

#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct MembershipState<P> {
    pub(super) stage: Stage<P>,
    pub(super) membership: Option<Membership<P>>,
    /// Peers to ask for their subgroup.
    pub(super) known_peers: Vec<Contact<P>>,
    /// Leaders that copies of the registration name. This peer asks them in turn.
    pub(super) named_leaders: VecDeque<(OverlayAddr, Contact<P>)>,
    /// Number of the last request to known peers.
    pub(super) request: u64,
    /// Steps so far.
    pub(super) steps: u32,
    /// How many leaders in a row have refused it.
    pub(super) refusals: u32,
    /// Since when it has no subgroup, or no leader.
    pub(super) leaderless_since: Option<Time>,
    /// An unverified claim by a new leader.
    pub(super) claim: Option<Claim<P>>,
}

impl<P: Peer> MembershipState<P> {
    /// Returns whether this peer is in a subgroup with a leader. It may be moving to another one.
    pub(super) fn has_place(&self) -> bool {
        self.membership.is_some() && self.leaderless_since.is_none()
    }

    /// Returns whether this member of a subgroup is about to move to another one.
    pub(super) fn is_moving_from(&self, subgroup: OverlayAddr) -> bool {
        self.has_place() && self.stage.target().is_some_and(|target| target != subgroup)
    }

    /// Starts to count the time without a subgroup or leader.
    pub(super) fn start_search_clock(&mut self, now: Time) {
        self.leaderless_since.get_or_insert(now);
        self.steps = 0;
    }

    pub(super) fn stop_searching(&mut self) {
        self.stage = Stage::Joined;
        self.steps = 0;
        self.refusals = 0;
        self.leaderless_since = None;
    }

    /// Returns whether this peer has asked `leader` to let it into the subgroup.
    pub(super) fn has_asked(&self, subgroup: OverlayAddr, leader: P) -> bool {
        matches!(&self.stage, Stage::Joining { subgroup: to, leader: asked } if *to == subgroup && asked.peer == leader)
    }
}
