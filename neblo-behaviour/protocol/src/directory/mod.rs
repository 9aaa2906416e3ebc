//! The directory of a leader (paths paper §3, design D13, D15).
//!
//! The application builds the index. The directory tells it about each row, and asks it which rows match a query.
//!
//! ```text
//! search:    requester ──Lookup──▶ its leader ──LeaderLookup──▶ all other leaders
//!            requester ◀──Hits──── its leader ◀──LeaderHits──── each of them
//!
//! download:  requester ──Resolve──▶ its leader ──ResolveAsk────▶ publisher's leader ──Incoming──▶ publisher
//!            requester ◀─Resolved── its leader ◀─ResolveAnswer── publisher's leader
//! ```
//!
//! | a leader | in |
//! |---|---|
//! | keeps what its members publish, as rows | `rows`, `quota` |
//! | sends its members' lookups to all leaders | `lookups` |
//! | tells the catalogue which rows have changed | `shard` |
//! | answers lookups from its index | `searches` |
//! | joins the paths of requester and publisher | `resolve` |
//! | lets relays repair a path | `repairable` |
//! | copies its table to candidates | `copying`, `table_key`; they keep it in `replica` |

mod copying;
mod lookups;
mod message;
mod quota;
mod repairable;
mod replica;
mod resolve;
mod rows;
mod searches;
mod shard;
mod table_key;
#[cfg(test)]
mod testing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use copying::{TableCopies, TablePart};
use lookups::MemberLookups;
pub use message::*;
use repairable::RepairablePaths;
use replica::{EarlyMessage, Replica};
use resolve::StreamRequests;
use rows::{Rows, SealedRow};
use searches::IndexSearches;
use table_key::OwnTableKey;

use super::context::{Contact, Part, Peer, Time};
use super::interface::Event;
use super::leader_rpc::{Envelope, LeaderReply, LeaderRequest, PathEnd, prove_ownership};
use super::path::PathUserCtx;
use super::timers::TimerTable;
use crate::address::OverlayAddr;

/// Timers of the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DirectoryTimer {
    /// Remove expired rows and paths.
    RemoveExpired,
    /// Send a lookup directly to the leaders that have not answered.
    AskSilentLeaders([u8; 16]),
    /// Report the number of answers without hits.
    ReportCount([u8; 16]),
    /// End a member's lookup.
    EndLookup([u8; 16]),
    /// End the searches that the application has not answered.
    EndSearches,
    /// Abandon a stream that took too long to prepare.
    AbandonStream([u8; 16]),
    /// Send the collected changes of the table.
    SendChanges,
    /// Resend unanswered pieces of the table.
    ResendPieces,
    /// Ask the members for the key of the copy again.
    AskForTableKey(u64),
    /// Take rows off the shard whose paths nobody has repaired.
    HideUnreachable,
}

/// Events of the directory.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum DirectoryEvent<P> {
    /// Send this to all leaders.
    Multicast(Vec<u8>),
    /// Find a subgroup's leader. [`Directory::on_leader_found`] takes the answer.
    SeekLeader {
        subgroup: OverlayAddr,
        /// A former leader, which does not count.
        except: Option<P>,
    },
    /// Rows have changed. [`Directory::take_changed_rows`] returns them.
    RowsChanged,
    /// A candidate has received the whole table, as requested.
    TableCopied(P),
    /// A candidate received the table at this speed.
    BandwidthMeasured {
        /// The candidate.
        peer: P,
        /// Bytes a second.
        rate: u64,
    },
    /// Emit this event of the directory for the application.
    Application(Event<P>),
}

/// The leader of a subgroup, as far as this peer knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubgroupLeader<P> {
    /// The subgroup.
    pub subgroup: OverlayAddr,
    /// Its leader.
    pub contact: Contact<P>,
}

/// The other leaders that this leader knows.
#[derive(Clone, Debug)]
pub struct OtherLeaders<P> {
    /// One for each subgroup. Lost leaders are among them while a successor may follow.
    pub leaders: Vec<SubgroupLeader<P>>,
    /// When a leader last came, went or changed.
    pub changed_at: Time,
}

/// A subgroup that this peer leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The subgroup.
    pub subgroup: OverlayAddr,
    /// The term. The first leader of a subgroup has term 1.
    pub term: u64,
}

/// How to reach the owner of a path.
#[derive(Clone, Copy, Debug)]
struct ReturnPath<P> {
    end: PathEnd<P>,
    /// The key that seals replies to the owner.
    reply: [u8; 32],
}

/// The directory of one leader.
#[derive(Debug)]
pub struct Directory<P> {
    me: P,
    /// How long a row stays without renewal.
    row_lifetime: Duration,
    /// Contacts of the subgroup's members.
    members: Vec<Contact<P>>,
    /// Members that have their home in another subgroup.
    guests: BTreeSet<P>,

    // While this peer leads:
    /// Its secret key for requests before the last rotation, while that still works.
    pub(crate) former_secret: Option<[u8; 32]>,
    leads: Option<Leadership>,
    leads_since: Time,
    rows: Rows<P>,
    /// Rows that have changed since the catalogue last took them.
    changed_rows: BTreeSet<u64>,
    repairable: RepairablePaths<P>,
    /// Lookups of members, until all leaders have answered.
    lookups: MemberLookups<P>,
    /// Searches that the application's index has not answered.
    searches: IndexSearches<P>,
    /// Streams in preparation.
    streams: StreamRequests<P>,
    /// How much of the table each candidate has.
    copies: TableCopies<P>,
    /// Key of this leader's copies, and the members that hold it.
    table_key: OwnTableKey<P>,
    /// Rows of the former leader that this leader cannot open yet.
    sealed: BTreeMap<u64, SealedRow<P>>,

    // While another member leads:
    /// The leader at home, whose table this peer accepts.
    follows: Option<SubgroupLeader<P>>,
    /// The leader of the subgroup in which this peer is a guest.
    guest_of: Option<SubgroupLeader<P>>,
    replica: Option<Replica<P>>,
    /// Messages from peers that this one does not follow yet.
    early: VecDeque<(P, EarlyMessage<P>)>,
    /// Keys that this member keeps for the copies of its leaders.
    kept_keys: VecDeque<TableKey>,

    /// The timers that concern no single lookup or stream.
    timers: TimerTable<DirectoryTimer>,
}

impl<P: Peer> Part<P> for Directory<P> {
    type Message = DirectoryMessage<P>;
    type Timer = DirectoryTimer;
    type Event = DirectoryEvent<P>;
}

type DirectoryCtx<'a, P> = PathUserCtx<'a, P, Directory<P>>;

/// Interval for removing expired rows. Tuned by hand: rows last for minutes, so half a minute more does not matter.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

impl<P: Peer> Directory<P> {
    /// Creates the directory of a peer that does not lead yet. A row stays for the time `lasts` without renewal.
    pub fn new(me: P, lasts: Duration) -> Self {
        Self {
            me,
            row_lifetime: lasts,
            former_secret: None,
            leads: None,
            leads_since: Time(0),
            members: Vec::new(),
            guests: BTreeSet::new(),
            rows: Rows::default(),
            changed_rows: BTreeSet::new(),
            repairable: RepairablePaths::default(),
            lookups: MemberLookups::default(),
            searches: IndexSearches::default(),
            streams: StreamRequests::default(),
            copies: TableCopies::default(),
            table_key: OwnTableKey::default(),
            follows: None,
            guest_of: None,
            replica: None,
            early: VecDeque::new(),
            kept_keys: VecDeque::new(),
            sealed: BTreeMap::new(),
            timers: TimerTable::default(),
        }
    }

    /// Handles a message from another leader, or between leader and candidate. [`Directory::on_multicast`] explains `is_leader`.
    pub fn on_message(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        is_leader: impl FnOnce(P, OverlayAddr) -> bool,
        from: P,
        message: DirectoryMessage<P>,
    ) {
        match message {
            DirectoryMessage::Hits(hits) => self.on_leader_hits(ctx, from, hits),
            DirectoryMessage::ResolveAsk(ask) => self.on_resolve_ask(ctx, from, false, &ask),
            DirectoryMessage::ResolveAnswer(answer) => self.on_resolve_answer(ctx, from, answer),
            DirectoryMessage::TableCopy(piece) => self.on_table_copy(ctx, from, piece),
            DirectoryMessage::TableCopied(copied) => self.on_table_copied(ctx, from, &copied),
            DirectoryMessage::TableKey(key) => self.on_table_key(ctx, from, key),
            DirectoryMessage::AskTableKey(ask) => self.on_ask_table_key(ctx, from, &ask),
            DirectoryMessage::Lookup(lookup) => self.on_direct_lookup(ctx, is_leader, from, lookup),
            // These need more than the directory has.
            DirectoryMessage::SealedAsk(_) | DirectoryMessage::Catalogue(_) => {}
        }
    }

    /// Handles a request from a path. `sealing` is this leader's secret key for requests.
    pub fn on_request(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        sealing: &[u8; 32],
        others: &dyn Fn() -> OtherLeaders<P>,
        end: PathEnd<P>,
        envelope: Envelope,
    ) {
        let from = ReturnPath { end, reply: envelope.reply };
        match envelope.request {
            LeaderRequest::Announce(announce) => {
                let is_proven = |secret| prove_ownership(ctx.keys, secret, &announce.key) == announce.proof;
                let is_owned =
                    announce.proof.is_some() && [sealing].into_iter().chain(&self.former_secret).any(is_proven);
                self.on_announce(ctx, from, announce, is_owned);
            }
            LeaderRequest::Renew(renew) => self.on_renew(ctx, from, &renew),
            LeaderRequest::Withdraw(withdraw) => self.on_withdraw(ctx, &withdraw),
            LeaderRequest::Lookup(lookup) => self.on_lookup(ctx, others(), from, lookup),
            LeaderRequest::Resolve(resolve) => self.on_resolve(ctx, others, from, &resolve),
            LeaderRequest::SealedResolve(resolve) => self.on_sealed_resolve(ctx, others, from, resolve),
            LeaderRequest::Vouch(vouch) => self.on_vouch(ctx, end, vouch),
            LeaderRequest::Resume(resume) => self.on_resume(ctx, end, &resume),
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: &dyn Fn() -> OtherLeaders<P>,
        timer: DirectoryTimer,
    ) {
        match timer {
            DirectoryTimer::EndLookup(nonce) => self.end_lookup(ctx, nonce),
            DirectoryTimer::ReportCount(nonce) => self.report_count(ctx, nonce),
            DirectoryTimer::AskSilentLeaders(nonce) => self.ask_silent_leaders(ctx, others, nonce),
            DirectoryTimer::AskForTableKey(asked) => self.ask_for_table_key(ctx, asked),
            DirectoryTimer::AbandonStream(id) => self.abandon_stream(ctx, id),
            _ if !self.timers.expire(ctx.now, timer) => {}
            DirectoryTimer::EndSearches => self.end_searches(ctx),
            DirectoryTimer::RemoveExpired => self.remove_expired(ctx),
            DirectoryTimer::SendChanges | DirectoryTimer::ResendPieces => self.send_table_copies(ctx),
            DirectoryTimer::HideUnreachable => self.hide_unreachable(ctx),
        }
    }

    /// Removes expired rows, and paths that nobody has repaired in time.
    fn remove_expired(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        self.remove_stale_rows(ctx);
        for end in self.repairable.remove_stale(ctx.now) {
            self.mark_changed(ctx, TablePart::Path(end));
        }
        self.timers.set(&mut ctx.without_paths(), SWEEP_EVERY, DirectoryTimer::RemoveExpired);
    }

    /// Starts or stops leading a subgroup.
    pub fn lead(&mut self, ctx: &mut DirectoryCtx<'_, P>, leads: Option<Leadership>) {
        if self.leads == leads {
            return;
        }
        let has_only_new_term = self.leads.zip(leads).is_some_and(|(before, now)| before.subgroup == now.subgroup);
        self.leads = leads;
        if has_only_new_term {
            return;
        }
        if !self.rows.is_empty() {
            ctx.emit(DirectoryEvent::Application(Event::RowsCleared));
        }
        self.rows = Rows::default();
        self.changed_rows.clear();
        self.repairable = RepairablePaths::default();
        self.lookups.clear();
        self.searches.clear();
        self.streams.clear();
        self.sealed.clear();
        let (table_key, label_key) = OwnTableKey::draw_first(ctx.rng);
        self.table_key = table_key;
        self.copies.reset(label_key);
        self.leads_since = ctx.now;
        if let Some(Leadership { subgroup, .. }) = leads {
            self.take_over(ctx, subgroup);
            self.timers.set(&mut ctx.without_paths(), SWEEP_EVERY, DirectoryTimer::RemoveExpired);
        } else {
            self.timers.stop(DirectoryTimer::RemoveExpired);
        }
    }

    /// Returns whether this leader has taken over from another one within this time. It may lack something that the former one knew.
    fn is_new(&self, now: Time, within: Duration) -> bool {
        self.leads.is_some_and(|leads| leads.term > 1) && now.since(self.leads_since) < within
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// Sets the subgroup's members, and which of them are guests. Their addresses are needed to name a last relay.
    pub fn set_members(&mut self, members: Vec<Contact<P>>, guests: BTreeSet<P>) {
        (self.members, self.guests) = (members, guests);
    }
}

/// Sends a message to the owner of a path.
fn send_reply<P: Peer>(ctx: &mut DirectoryCtx<'_, P>, to: ReturnPath<P>, message: LeaderReply) {
    ctx.on_paths(|paths, ctx| paths.send_down(ctx, to.end, &to.reply, &message));
}
