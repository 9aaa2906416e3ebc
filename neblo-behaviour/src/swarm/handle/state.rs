//! Tells a program how its node is doing.

use std::fmt;

use neblo_protocol::client::AnonymitySet;
use neblo_protocol::interface::{Details, Failure, Obstacle, Status};

use super::ready::{count_people, find_missing};

/// How a node is doing. [`Handle::states`](super::Handle::states) yields it. As text, it says what is missing, and what helps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The node is finding members or building its paths. It briefly returns to this state when a relay or leader leaves.
    Joining,
    /// Too few are online to hide it. With [weak anonymity](super::Handle::with_weak_anonymity), it is alone.
    #[non_exhaustive]
    TooFewPeople {
        /// People who are online, with this node's user. All computers behind one of the founder's codes count as one.
        people: usize,
        /// Their computers.
        computers: usize,
        /// An open network cannot tell people apart, so it counts nodes.
        is_circle: bool,
    },
    /// It leads one of several subgroups, and must hide in another one. All of those are too small. It goes on trying.
    LeadsAlone,
    /// It loads what it has missed, for example in its sleep. Its posts and its catalogue may be old.
    CatchingUp,
    /// It can listen, dial and post.
    #[non_exhaustive]
    Ready {
        /// People who are online, with this node's user. In an open network, each computer of the subgroup that hides it counts.
        ///
        /// They are fewer than four only with weak anonymity.
        people: usize,
    },
    /// As many computers are online as the circle has room for. The node goes on trying.
    CircleFull,
    /// Its code was closed or taken back before it came. It needs a new one.
    CodeRefused,
    /// It was a member, and its code was taken back. It needs a new one.
    Removed,
    /// Enough are online, but it can connect to too few of them to hide. It goes on trying.
    #[non_exhaustive]
    TooFewRelays {
        /// Members that it can use as relays.
        relays: usize,
        /// The reason why it cannot use the others.
        obstacle: Obstacle,
    },
    /// It cannot work in this swarm.
    #[non_exhaustive]
    Misconfigured {
        /// The change that the program must make.
        reason: &'static str,
    },
    /// It has joined the ring, and [wants no subgroup](crate::Config::with_subgroups). It can send and ask, but not listen, search or dial.
    RingOnly,
    /// The program has made it [leave](super::Handle::leave). It may join again.
    Left,
}

impl State {
    pub(super) fn derive(status: &Status, details: &Details, allow_weak: bool, has_just_woken: bool) -> Self {
        let people = count_people(status, details);
        match find_missing(status, details, allow_weak) {
            Some(Failure::Removed) => Self::Removed,
            Some(Failure::CodeRefused) => Self::CodeRefused,
            Some(Failure::CircleFull) => Self::CircleFull,
            Some(Failure::Invalid(reason)) => Self::Misconfigured { reason },
            _ if details.has_left => Self::Left,
            _ if has_just_woken => Self::CatchingUp,
            Some(Failure::NoSubgroups) => Self::RingOnly,
            Some(Failure::TooFewRelays { relays, obstacle, .. }) => Self::TooFewRelays { relays, obstacle },
            Some(Failure::LeadsAlone) if status.leaders > 1 => Self::LeadsAlone,
            // While subgroups merge, the counts may be enough before the paths are.
            Some(Failure::TooWeak { .. } | Failure::TooFew { .. })
                if status.members > 0 && people < AnonymitySet::LEAST =>
            {
                let computers = details.computers.unwrap_or(status.members).max(people);
                Self::TooFewPeople { people, computers, is_circle: details.people.is_some() }
            }
            Some(_) => Self::Joining,
            None if details.is_behind => Self::CatchingUp,
            None => Self::Ready { people },
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Joining => f.write_str("joining: it has yet to find members who are online, or paths through them"),
            Self::TooFewPeople { computers: 1, is_circle: false, .. } => {
                f.write_str("too few nodes: nobody else is online")
            }
            Self::TooFewPeople { people, is_circle: false, .. } => {
                write!(f, "too few nodes: {people} online, and hiding takes 4")
            }
            Self::TooFewPeople { computers: 1, .. } => f.write_str("too few people: nobody else is online"),
            Self::TooFewPeople { people, computers, .. } if computers > people => write!(
                f,
                "too few people: {computers} computers are online, but they count as {people} of the 4 people needed, because all \
                 behind one of the founder's codes count as one; only the founder's invitations add people"
            ),
            Self::TooFewPeople { people, .. } => write!(f, "too few people: {people} are online, and hiding takes 4"),
            Self::CatchingUp => f.write_str("catching up"),
            Self::Ready { people } if people < AnonymitySet::LEAST => {
                write!(f, "ready, but not hidden: those who are online count as {people} of the 4 people needed")
            }
            Self::Ready { people } => write!(f, "ready, with {people} online"),
            Self::LeadsAlone => Failure::LeadsAlone.fmt(f),
            Self::CircleFull => Failure::CircleFull.fmt(f),
            Self::CodeRefused => Failure::CodeRefused.fmt(f),
            Self::Removed => Failure::Removed.fmt(f),
            Self::TooFewRelays { relays, obstacle } => {
                write!(f, "too few relays to hide among ({relays} can be used): {obstacle}")
            }
            Self::Misconfigured { reason } => write!(f, "misconfigured: {reason}"),
            Self::RingOnly => {
                f.write_str("on the ring: it sends messages, and has no subgroup for anonymous connections")
            }
            Self::Left => f.write_str("it has left the network"),
        }
    }
}

#[cfg(test)]
mod tests {
    use neblo_protocol::address::OverlayAddr;
    use neblo_protocol::interface::Purpose;

    use super::*;

    /// The counts disagree in all these ways while subgroups merge.
    fn list_statuses() -> Vec<Status> {
        let mut all = Vec::new();
        for counts in 0..6 * 6 * 4 {
            for flags in 0..16 {
                all.push(Status {
                    address: Some(OverlayAddr(1)),
                    members: counts % 6,
                    anonymity_set: counts / 6 % 6,
                    carriers: counts / 36,
                    ready: flags & 1 != 0,
                    is_leader: flags & 2 != 0,
                    leaders: if flags & 4 != 0 { 2 } else { 1 },
                    paths_ready: if flags & 8 != 0 { vec![Purpose::Publishing] } else { Vec::new() },
                    ..Status::default()
                });
            }
        }
        all
    }

    fn expect_consistent(status: &Status, details: &Details, allow_weak: bool) {
        let state = State::derive(status, details, allow_weak, false);
        let is_consistent = match state {
            State::TooFewPeople { people, computers, .. } => (1..4).contains(&people) && computers >= people,
            State::Ready { people } => people >= 4 || allow_weak && state.to_string().contains("not hidden"),
            State::LeadsAlone => status.is_leader && status.leaders > 1,
            _ => state == State::Joining,
        };
        assert!(is_consistent, "{state}, for {status:?} and {:?} people", details.people);
        if let Some(Failure::TooWeak { members }) = find_missing(status, details, allow_weak) {
            assert!((1..4).contains(&members));
        }
    }

    /// Describes a member of a circle whose paths are ready.
    fn describe(people: usize, computers: usize, allow_weak: bool) -> String {
        let status = Status {
            address: Some(OverlayAddr(1)),
            members: computers,
            anonymity_set: people,
            ready: people >= AnonymitySet::LEAST,
            paths_ready: vec![Purpose::Publishing],
            ..Status::default()
        };
        let mut details = Details::default();
        details.people = Some(people);
        details.computers = Some(computers);
        State::derive(&status, &details, allow_weak, false).to_string()
    }

    #[test]
    fn one_to_five_computers_read_who_is_missing() {
        for allow_weak in [false, true] {
            assert_eq!(describe(1, 1, allow_weak), "too few people: nobody else is online");
            assert_eq!(describe(4, 4, allow_weak), "ready, with 4 online");
            assert_eq!(describe(4, 5, allow_weak), "ready, with 4 online");
        }
        assert_eq!(describe(3, 3, false), "too few people: 3 are online, and hiding takes 4");
        assert!(describe(1, 2, false).starts_with("too few people: 2 computers are online, but they count as 1 of"));
        assert!(describe(3, 5, false).starts_with("too few people: 5 computers are online, but they count as 3 of"));
        assert_eq!(
            describe(3, 5, true),
            "ready, but not hidden: those who are online count as 3 of the 4 people needed"
        );
    }

    #[test]
    fn no_state_contradicts_its_numbers() {
        for status in list_statuses() {
            for people in [None, Some(0), Some(1), Some(3), Some(4)] {
                let mut details = Details::default();
                details.people = people;
                expect_consistent(&status, &details, false);
                expect_consistent(&status, &details, true);
            }
        }
    }
}
