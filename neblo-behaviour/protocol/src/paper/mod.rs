//! The mechanism of paths paper §3, exactly as the paper describes it.
//!
//! Each peer has one connection identifier and one random path. A coin and a TTL decide where the path ends. Peers keep tables of
//! (identifier, previous, next), and check them with pings, failure notifications and totalPings. Downloads bypass the leaders.
//!
//! The mechanism also has the paper's leaks (docs/protocol-paper.md). The TTL gives the owner away, and relays read all messages. One
//! identifier links everything that a peer does. A path may have no relay. The usual mechanism is in `path`, `client` and
//! `directory`.

mod download;
mod leader;
mod message;
mod owner;
mod table;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

pub use download::Download;
use leader::{Leader, PathCheck};
pub use message::*;
use owner::{OpenDownload, OpenLookup, Own};
use table::RoutingTable;

use super::context::{Contact, Part, Peer};
use super::interface::{Answer, Event, PublicationId, Refusal, StreamHeader, Token};
use super::seal::KeyCtx;
use super::seen::Seen;
use crate::address::OverlayAddr;

/// Settings of the mechanism.
#[derive(Clone, Debug)]
pub struct PaperConfig {
    /// Chance that a path continues to another peer instead of the leader.
    pub p: f64,
    /// Initial TTL of a path.
    pub ttl: u8,
    /// Chance that a peer reduces a full TTL. In the paper it is always 1, so that a full TTL gives the owner away. Simulations
    /// also try less.
    pub falls: f64,
    /// Interval between pings to the neighbours of each entry.
    pub timer: Duration,
    /// Whether to maintain paths. Only simulations turn this off, for the paper's figure 7.
    ///
    /// Without it, there are no pings and no totalPings. Nobody notices a broken path, so nobody builds another one. Publications
    /// count as held once they are sent. Leaders still give their table to candidates and successors (§4).
    pub restoration: bool,
}

/// This peer's subgroup: its leader and members. Clones share the list.
#[derive(Clone, Debug)]
pub struct Members<P> {
    /// The subgroup.
    pub subgroup: OverlayAddr,
    /// Its leader, possibly this peer.
    pub leader: Contact<P>,
    /// All members, in their order as candidates. The leader and this peer may be among them.
    pub list: Arc<[Contact<P>]>,
}

impl<P: Peer> Members<P> {
    /// Returns the members without the leader and `me`.
    fn others(&self, me: P) -> impl Iterator<Item = &Contact<P>> {
        self.list.iter().filter(move |other| other.peer != me && other.peer != self.leader.peer)
    }
}

impl<P: Peer> PartialEq for Members<P> {
    fn eq(&self, other: &Self) -> bool {
        let same_list = || Arc::ptr_eq(&self.list, &other.list) || self.list == other.list;
        self.subgroup == other.subgroup && self.leader == other.leader && same_list()
    }
}

/// Timers of the mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PaperTimer {
    /// Ping the neighbours of all entries (the timer of §3.1).
    PingNeighbours,
    /// Report the connections to neighbours that have not answered as failed.
    FailSilentNeighbours,
    /// End a totalPing that nobody has answered.
    EndTotalPing(u64),
    /// End a lookup, or a download that has not begun.
    EndRequest(u64),
    /// End a search that the application has not answered.
    EndSearch(u64),
    /// Publish again. All peers know by now that this peer's path has failed.
    Republish,
}

/// Events of the mechanism.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum PaperEvent<P> {
    /// Answer a command of the application.
    Answer(Token, Answer),
    /// A leader has stored this publication.
    Stored(PublicationId),
    /// Send this to all leaders.
    Multicast(Vec<u8>),
    /// Emit this event of the directory for the application.
    Application(Event<P>),
    /// Forward a stream.
    ForwardStream {
        stream: u64,
        /// The next hop.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
    },
    /// Refuse a stream.
    RefuseStream { stream: u64, reason: Refusal },
    /// Start to deliver a requested publication.
    Deliver {
        stream: u64,
        publication: PublicationId,
        /// The secret of its key.
        secret: [u8; 32],
        /// The next hop on this peer's path.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
    },
    /// A delivery has arrived.
    Received {
        stream: u64,
        /// The token of the command that requested it.
        token: Token,
    },
}

/// A peer as in the paper: publisher, requester, relay and leader.
pub struct Paper<P> {
    config: PaperConfig,
    me: P,
    members: Option<Members<P>>,
    own: Own,
    table: RoutingTable<P>,
    lookups: BTreeMap<u64, OpenLookup>,
    queued: VecDeque<u64>,
    downloads: BTreeMap<u64, OpenDownload>,
    /// The pending totalPing of this peer.
    pinging: Option<u64>,
    /// Peers that have not answered a ping, each with the path.
    unanswered: BTreeSet<(Connection, P)>,
    leader: Leader<P>,
    path_checks: BTreeMap<Connection, PathCheck<P>>,
    /// This candidate's copy of the leader's table.
    table_copy: Vec<TableRow<P>>,
    /// The previous leader, which may still send its table.
    former_leader: Option<P>,
    /// Candidates that have the whole table.
    candidates_with_copy: Vec<P>,
    /// Recent lookups of all leaders.
    seen: Seen,
    has_ping_timer: bool,
    last_number: u64,
}

impl<P: Peer> std::fmt::Debug for Paper<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Paper").field("entries", &self.table.len()).finish_non_exhaustive()
    }
}

impl<P: Peer> Part<P> for Paper<P> {
    type Message = PaperMessage<P>;
    type Timer = PaperTimer;
    type Event = PaperEvent<P>;
}

type PaperCtx<'a, P> = KeyCtx<'a, P, Paper<P>>;

impl<P: Peer> Paper<P> {
    /// Creates a peer without a subgroup.
    pub fn new(config: PaperConfig, me: P) -> Self {
        Self {
            config,
            me,
            members: None,
            own: Own::default(),
            table: RoutingTable::default(),
            lookups: BTreeMap::new(),
            queued: VecDeque::new(),
            downloads: BTreeMap::new(),
            pinging: None,
            unanswered: BTreeSet::new(),
            leader: Leader::default(),
            path_checks: BTreeMap::new(),
            table_copy: Vec::new(),
            former_leader: None,
            candidates_with_copy: Vec::new(),
            seen: Seen::new(leader::MAX_SEEN, leader::SEEN_FOR),
            has_ping_timer: false,
            last_number: 0,
        }
    }

    /// Handles a message.
    pub fn on_message(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, message: PaperMessage<P>) {
        match message {
            PaperMessage::Publish(publish) => self.on_publish(ctx, from, publish),
            PaperMessage::Lookup(lookup) => self.on_lookup(ctx, from, lookup),
            PaperMessage::LookupResponse(response) => self.on_lookup_response(ctx, from, response),
            PaperMessage::DownloadRequest(request) => self.on_download_request(ctx, from, request),
            PaperMessage::RequestCrosses(request) => self.on_request_down(ctx, None, request),
            PaperMessage::RequestDown(request) => self.on_request_down(ctx, Some(from), request),
            PaperMessage::Ping(ping) => self.on_ping(ctx, from, &ping),
            PaperMessage::Failure(failure) => self.on_failure(ctx, from, &failure),
            PaperMessage::TotalPing(ping) => self.on_total_ping(ctx, from, &ping),
            PaperMessage::PathFailed(failed) => self.on_path_failed(ctx, from, failed.connection),
            PaperMessage::Replace(replace) => self.on_replace(ctx, from, replace),
            PaperMessage::Table(table) => self.on_table(ctx, from, table),
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut PaperCtx<'_, P>, timer: PaperTimer) {
        match timer {
            PaperTimer::PingNeighbours => self.ping_neighbours(ctx),
            PaperTimer::FailSilentNeighbours => self.fail_silent_neighbours(ctx),
            PaperTimer::EndTotalPing(number) => self.end_total_ping(ctx, number),
            PaperTimer::EndRequest(request) => self.end_request(ctx, request),
            PaperTimer::Republish => self.republish(ctx),
            PaperTimer::EndSearch(ask) => self.answer(ctx, ask, &[]),
        }
    }

    /// Updates the subgroup.
    pub fn set_members(&mut self, ctx: &mut PaperCtx<'_, P>, members: Option<Members<P>>) {
        if self.members == members {
            return;
        }
        let before = std::mem::replace(&mut self.members, members);
        let leader = |members: &Members<P>| (members.subgroup, members.leader.peer);
        if before.as_ref().map(leader) != self.members.as_ref().map(leader) {
            self.former_leader = before.as_ref().map(|before| before.leader.peer);
            self.on_leader_change(ctx, before.as_ref());
        } else if self.leads() {
            self.copy_to_new_candidates(ctx);
        }
        if self.config.restoration && self.members.is_some() && !self.has_ping_timer {
            // "From this joint to the anonymous system, each peer maintains a timeout timer" (§3.1).
            self.has_ping_timer = true;
            ctx.out.arm(self.config.timer, PaperTimer::PingNeighbours);
        }
    }

    /// Returns the number of paths that this peer relays.
    pub fn relayed(&self) -> usize {
        self.table.relayed()
    }

    /// Returns the previous and next peers of all entries, for tests and simulations.
    pub fn path_links(&self) -> impl Iterator<Item = P> {
        self.table.all().flat_map(|(_, entry)| entry.previous.into_iter().chain([entry.next]))
    }

    /// Returns the first hop of this peer's own path, for tests and simulations.
    pub fn first_hop(&self) -> Option<(Connection, P)> {
        let own = self.own.connection?;
        self.next_hop(&own, None).map(|next| (own, next))
    }

    /// Returns the next hop of a path from `previous` (`None` for this peer's path), for tests and simulations.
    pub fn next_hop(&self, connection: &Connection, previous: Option<P>) -> Option<P> {
        self.table.by_previous(connection, previous).map(|entry| entry.next)
    }

    /// Returns whether a path ends at this leader, with `last` as its last peer, for tests and simulations.
    pub fn is_end(&self, connection: &Connection, last: P) -> bool {
        self.leads() && self.leader.end(connection) == Some(last)
    }

    /// Returns the number of peers in the subgroup, including this one. 0 without a subgroup.
    pub fn members(&self) -> usize {
        let me = self.me;
        self.members.as_ref().map_or(0, |members| members.others(me).count() + 1 + usize::from(!self.leads()))
    }

    /// Returns the number of rows in this leader's table.
    pub fn rows(&self) -> usize {
        self.leader.rows()
    }

    /// Returns the number of rows in this candidate's copy.
    pub fn copied_rows(&self) -> usize {
        self.table_copy.len()
    }

    fn leads(&self) -> bool {
        self.is_leader(self.me)
    }

    fn is_leader(&self, peer: P) -> bool {
        self.members.as_ref().is_some_and(|members| members.leader.peer == peer)
    }

    /// Returns a peer's contact from the member list.
    fn contact(&self, ctx: &PaperCtx<'_, P>, peer: P) -> Contact<P> {
        let members = self.members.iter().flat_map(|members| members.list.iter().chain([&members.leader]));
        std::iter::once(ctx.me)
            .chain(members)
            .find(|contact| contact.peer == peer)
            .cloned()
            .unwrap_or_else(|| Contact::bare(peer))
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
