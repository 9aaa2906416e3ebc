//! Copies the entries that this node lacks from its partners. A member's partner is its leader, and a leader's are all members.
//!
//! ```text
//! Summary ─▶   ◀─ AskKeys   KeyList ─▶   ◀─ AskEntries   Entries ─▶
//! ```
//!
//! Each side pulls, with one request at a time, and remembers how far it has read. So a new entry costs the same in a log of any length.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::log::Origin;
use super::message::{AskEntries, AskKeys, Entries, Holder, Id, KeyList, MAX_ASKED, MAX_LISTED, Summary, TopicMessage};
use super::room::measure;
use super::{TopicCtx, TopicEvent, TopicTimer, Topics};
use crate::backoff::Backoff;
use crate::circle::Party;
use crate::codec::{Blob, List};
use crate::context::{Peer, Time};
use crate::interface::{Event, Failure, MAX_HOLDERS};
use crate::rate::{Limit, Rates};

/// Pauses between greetings that the leader does not answer. The longest is also the interval of those that it does.
const GREETING_PAUSE: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(600) };
/// Time for the answer to a greeting after a reconnection. The pauses above follow it.
const GREET_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// Collects new entries, so that one summary covers many.
const NOTIFY_AFTER: Duration = Duration::from_millis(100);
/// Pauses before a request is repeated. The first lets a full answer cross a slow line.
const RESEND_PAUSE: Backoff = Backoff { first: Duration::from_secs(5), longest: Duration::from_secs(120) };
/// Bytes at which an answer takes no further entry.
const MAX_ANSWER: usize = 64 * 1024;
/// Bytes that a node serves to one person. It ignores further requests, and the partner repeats them.
const SERVED_BYTES: Limit = Limit { per_second: 4 << 20, burst: 16 << 20 };
/// Each request counts with at least so many bytes.
const REQUEST_COST: usize = 16 * 1024;
/// Time that a new leader waits for its members' greetings before it counts as caught up.
const GREETINGS_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that it waits for their entries. One member must not keep all others behind.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);

/// How far this node has loaded the entries that a partner had when they met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backlog {
    Unknown,
    EndsAt(u64),
    Loaded,
}

#[derive(Debug)]
struct Partner {
    run: u64,
    /// The position of its latest entry, and the one up to which this node has its keys.
    last: u64,
    read: u64,
    missing: VecDeque<Id>,
    backlog: Backlog,
    /// The number of the unanswered request, and how often it was sent.
    request: Option<(u64, u32)>,
    /// Its clock, and when it said so.
    clock: (u64, Time),
    holders: Vec<Holder>,
    is_notified: bool,
}

#[derive(Debug)]
pub(super) struct Replication<P> {
    pub(super) run: u64,
    partners: BTreeMap<P, Partner>,
    unanswered_greetings: u32,
    served_bytes: Rates<Party<P>>,
    /// When this node met the first of its partners.
    met_at: Option<Time>,
    caught_up_since: Option<Time>,
}

impl<P: Peer> Replication<P> {
    pub(super) fn new() -> Self {
        Self {
            run: 0,
            partners: BTreeMap::new(),
            unanswered_greetings: 0,
            served_bytes: Rates::new(SERVED_BYTES),
            met_at: None,
            caught_up_since: None,
        }
    }
}

impl<P: Peer> Topics<P> {
    /// Returns the leader, if it takes posts.
    pub(super) fn find_leader(&self) -> Result<P, Failure> {
        match self.leader {
            Some(leader) if self.leads() || self.replication.partners.contains_key(&leader) => Ok(leader),
            _ => Err(Failure::NoPath),
        }
    }

    /// Lists the holders that this node names in its summaries.
    fn list_named_holders(&self) -> Vec<Holder> {
        let (peer, schedule) = (Blob::new(self.me.to_bytes()).unwrap_or_default(), self.schedule);
        let own = self.batches.is_holding.then_some(Holder {
            peer,
            period: schedule.period,
            offset: schedule.offset,
            released: Some(self.batches.released),
        });
        let others = self.replication.partners.values().filter(|_| self.leads()).flat_map(|it| &it.holders);
        own.into_iter().chain(others.cloned()).take(MAX_HOLDERS).collect()
    }

    /// Lists the holders that are here, and have this node's schedule.
    pub(crate) fn list_holders(&self) -> Vec<P> {
        self.list_holders_with_batches().into_iter().map(|(peer, _)| peer).collect()
    }

    /// Lists them with the last batch that each has released, if it says so.
    pub(super) fn list_holders_with_batches(&self) -> Vec<(P, Option<u64>)> {
        let leader = self.leader.and_then(|leader| self.replication.partners.get(&leader));
        let mut named = leader.map_or_else(Vec::new, |leader| leader.holders.clone());
        if self.leads() {
            named.extend(self.list_named_holders());
        }
        named.retain(|holder| (holder.period, holder.offset) == (self.schedule.period, self.schedule.offset));
        let peers = named.iter().filter_map(|holder| Some((P::from_bytes(&holder.peer)?, holder.released)));
        peers.filter(|(peer, _)| self.members.contains_key(peer)).collect()
    }

    pub(super) fn list_partners(&self) -> Vec<P> {
        self.replication.partners.keys().copied().collect()
    }

    /// Returns since when this node has had the entries of the members that are here.
    pub(super) fn find_caught_up_since(&self) -> Option<Time> {
        self.replication.caught_up_since
    }

    /// Returns whether this node still loads the entries of a member that has greeted it.
    pub(crate) fn is_behind(&self) -> bool {
        self.replication.caught_up_since.is_none() && !self.replication.partners.is_empty()
    }

    pub(super) fn update_caught_up(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let (leads, replication) = (self.leads(), &mut self.replication);
        let (partners, was_caught_up) = (replication.partners.len(), replication.caught_up_since.is_some());
        let loaded = replication.partners.values().filter(|partner| partner.backlog == Backlog::Loaded).count();
        if partners == 0 {
            replication.met_at = None;
        } else if replication.met_at.is_none() {
            replication.met_at = Some(ctx.now);
            self.timers.set(ctx, GREETINGS_TIMEOUT, TopicTimer::CatchUp);
        }
        let waited = ctx.now.since(replication.met_at.unwrap_or(ctx.now));
        let has_met_all = partners + 1 >= self.members.len() || waited >= GREETINGS_TIMEOUT;
        let has_all = has_met_all && loaded == partners || waited >= CATCH_UP_TIMEOUT;
        let is_caught_up = loaded > 0 && (!leads || was_caught_up || has_all);
        if is_caught_up == was_caught_up {
            return;
        }
        replication.caught_up_since = is_caught_up.then_some(ctx.now);
        self.release_batch(ctx);
        ctx.out.emit(TopicEvent::Application(Event::PostsCaughtUp(is_caught_up)));
        if leads {
            self.plan_notification(ctx, None);
        }
        self.advance_calls(ctx);
    }

    /// Returns whether a partner says that it holds.
    fn is_holder(&self, peer: P) -> bool {
        self.replication.partners.get(&peer).is_some_and(|partner| !partner.holders.is_empty())
    }

    /// Lists the present time by each partner's clock.
    pub(super) fn list_partner_clocks(&self, now: Time) -> impl Iterator<Item = u64> {
        let clocks = self.replication.partners.values().map(|partner| partner.clock);
        clocks.map(move |(clock, at)| clock.saturating_add(now.since(at).as_secs()))
    }

    pub(super) fn update_partners(&mut self, ctx: &mut TopicCtx<'_, P>, has_new_leader: bool) {
        let holders = self.list_named_holders();
        self.replication.partners.retain(|peer, _| !has_new_leader && self.members.contains_key(peer));
        if has_new_leader {
            self.replication.unanswered_greetings = 0;
            self.greet(ctx);
        }
        if holders != self.list_named_holders() {
            self.announce_holders(ctx);
        }
        // A holder counts only while the member list has it.
        ctx.out.emit(TopicEvent::HoldersChanged);
        self.update_caught_up(ctx);
        self.start_cover(ctx);
    }

    /// Greets a partner or the leader again, because frames may have been lost. It may also have restarted.
    pub(crate) fn on_reconnected(&mut self, ctx: &mut TopicCtx<'_, P>, peer: P) {
        if self.replication.partners.contains_key(&peer) || self.leader == Some(peer) && !self.leads() {
            self.replication.partners.entry(peer).and_modify(|partner| partner.backlog = Backlog::Unknown);
            self.update_caught_up(ctx);
            self.send_summary(ctx, peer, true);
            if self.leader == Some(peer) && self.replication.partners.contains_key(&peer) {
                // The leader may have dropped this node meanwhile, and ignores it until it is listed again.
                self.replication.unanswered_greetings = 0;
                self.timers.set(ctx, GREET_AGAIN_AFTER, TopicTimer::Greet);
            }
        }
    }

    /// Reads all partners' logs again. With its former clock, this node may have refused their entries.
    pub(super) fn restart_replication(&mut self, ctx: &mut TopicCtx<'_, P>) {
        for partner in self.replication.partners.values_mut() {
            (partner.read, partner.request, partner.backlog) = (0, None, Backlog::Unknown);
        }
        self.replication.met_at = None;
        self.update_caught_up(ctx);
        self.list_partners().into_iter().for_each(|peer| self.send_summary(ctx, peer, true));
    }

    pub(super) fn greet(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let Some(leader) = self.leader.filter(|_| !self.leads()) else { return };
        self.send_summary(ctx, leader, true);
        let unanswered = self.replication.unanswered_greetings;
        self.replication.unanswered_greetings = unanswered.saturating_add(1);
        self.timers.set(ctx, GREETING_PAUSE.after(unanswered), TopicTimer::Greet);
    }

    pub(super) fn send_summary(&mut self, ctx: &mut TopicCtx<'_, P>, to: P, asks: bool) {
        self.replication.partners.entry(to).and_modify(|partner| partner.is_notified = true);
        let (run, holders) = (self.replication.run, List::chop(self.list_named_holders()));
        let (last, is_behind) = (self.log.last(), self.leads() && self.replication.caught_up_since.is_none());
        self.send(ctx, to, TopicMessage::Summary(Summary { run, last, clock: ctx.unix, holders, asks, is_behind }));
    }

    pub(super) fn announce_holders(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.plan_notification(ctx, None);
        self.start_cover(ctx);
        ctx.out.emit(TopicEvent::HoldersChanged);
    }

    /// Sends a summary soon, to all partners but the one with this run.
    pub(super) fn plan_notification(&mut self, ctx: &mut TopicCtx<'_, P>, except: Option<u64>) {
        for partner in self.replication.partners.values_mut().filter(|partner| Some(partner.run) != except) {
            partner.is_notified = false;
            self.timers.start(ctx, NOTIFY_AFTER, TopicTimer::Notify);
        }
    }

    pub(super) fn notify_partners(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let due = self.replication.partners.iter().filter(|(_, partner)| !partner.is_notified);
        for peer in due.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.send_summary(ctx, peer, false);
        }
    }

    pub(super) fn on_summary(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, summary: &Summary) {
        let is_leader = self.leader == Some(from);
        if is_leader {
            self.replication.unanswered_greetings = 0;
            self.timers.set(ctx, GREETING_PAUSE.longest, TopicTimer::Greet);
        } else if !self.leads() {
            return;
        }
        // Only the leader speaks for others.
        let holders = summary.holders.iter().filter(|holder| is_leader || *holder.peer == *from.to_bytes());
        let holders: Vec<_> = holders.take(if is_leader { MAX_HOLDERS } else { 1 }).cloned().collect();
        let before = self.replication.partners.remove(&from);
        let has_news = before.as_ref().map_or(!holders.is_empty(), |before| before.holders != holders);
        let (run, last, clock) = (summary.run, summary.last, (summary.clock, ctx.now));
        let before = before.filter(|before| before.run == run);
        let is_new = before.is_none();
        let mut partner = match before {
            Some(before) => Partner { last, clock, holders, ..before },
            None => Partner {
                run,
                last,
                read: 0,
                missing: VecDeque::new(),
                backlog: Backlog::Unknown,
                request: None,
                clock,
                holders,
                is_notified: true,
            },
        };
        if is_leader && summary.is_behind {
            partner.backlog = Backlog::Unknown;
        } else if partner.backlog == Backlog::Unknown {
            partner.backlog = Backlog::EndsAt(last);
        }
        self.replication.partners.insert(from, partner);
        if has_news {
            self.announce_holders(ctx);
        }
        if summary.asks || is_new {
            self.send_summary(ctx, from, false);
        }
        if self.replication.partners.get(&from).is_some_and(|partner| partner.request.is_none()) {
            self.send_request(ctx, from);
        }
        self.update_caught_up(ctx);
        self.release_batch(ctx);
    }

    /// Asks a partner for the next entries or keys. It repeats an unanswered request under the same number, so a late answer counts.
    pub(super) fn send_request(&mut self, ctx: &mut TopicCtx<'_, P>, to: P) {
        let next = self.next_number();
        let Some(partner) = self.replication.partners.get_mut(&to) else { return };
        let (request, sent) = partner.request.take().unwrap_or((next, 0));
        if matches!(partner.backlog, Backlog::EndsAt(end) if partner.read >= end) && partner.missing.is_empty() {
            partner.backlog = Backlog::Loaded;
        }
        let message = if !partner.missing.is_empty() {
            let ids = List::chop(partner.missing.iter().take(MAX_ASKED).copied().collect());
            TopicMessage::AskEntries(AskEntries { request, ids })
        } else if partner.read < partner.last {
            TopicMessage::AskKeys(AskKeys { request, after: partner.read })
        } else {
            self.timers.stop(TopicTimer::Resend(to));
            return;
        };
        partner.request = Some((request, sent.saturating_add(1)));
        self.timers.set(ctx, RESEND_PAUSE.after(sent), TopicTimer::Resend(to));
        self.send(ctx, to, message);
    }

    /// Counts the bytes of an answer. Returns whether to send it.
    fn admit_request(&mut self, ctx: &TopicCtx<'_, P>, from: P, bytes: usize) -> bool {
        let (party, cost) = (self.people.party(from), bytes.max(REQUEST_COST) as u64);
        self.replication.partners.contains_key(&from) && self.replication.served_bytes.take(ctx.now, party, cost)
    }

    pub(super) fn on_ask_keys(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, ask: &AskKeys) {
        let run = self.replication.partners.get(&from).map(|partner| partner.run);
        if let Some(run) = run.filter(|_| self.admit_request(ctx, from, 0)) {
            let (keys, last) = self.log.list_keys(ask.after, run, MAX_LISTED);
            self.send(ctx, from, TopicMessage::KeyList(KeyList { request: ask.request, last, keys: List::chop(keys) }));
        }
    }

    pub(super) fn on_ask_entries(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, ask: &AskEntries) {
        let (mut entries, mut served, mut bytes) = (Vec::new(), 0, 0);
        for id in ask.ids.iter() {
            served += 1;
            let Some(stamped) = self.log.get(id) else { continue };
            entries.push(stamped.clone());
            bytes += measure(&stamped.entry);
            if bytes >= MAX_ANSWER {
                break;
            }
        }
        if self.admit_request(ctx, from, bytes) {
            let entries = Entries { request: ask.request, served, entries: List::chop(entries) };
            self.send(ctx, from, TopicMessage::Entries(entries));
            self.check_served_copies(ctx, from, ask.ids.get(..served.into()).unwrap_or_default());
        }
    }

    pub(super) fn on_key_list(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, list: &KeyList) {
        let Some(partner) = take_request(&mut self.replication.partners, from, list.request) else { return };
        let keys = list.keys.iter().filter_map(|key| key.split_first_chunk::<16>());
        partner.missing = keys.filter(|(id, flag)| !self.log.covers(id, *flag == [1])).map(|(id, _)| *id).collect();
        partner.read = list.last.max(partner.read.saturating_add(1));
        self.send_request(ctx, from);
        self.update_caught_up(ctx);
    }

    pub(super) fn on_entries(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, answer: Entries) {
        let Some(partner) = take_request(&mut self.replication.partners, from, answer.request) else {
            return self.on_copy(ctx, from, &answer);
        };
        partner.missing.drain(..usize::from(answer.served.max(1)).min(partner.missing.len()));
        let source = Some(partner.run);
        let is_privileged = self.leader == Some(from) || self.is_holder(from);
        let origin = if is_privileged { Origin::Privileged } else { Origin::Member };
        let entries = answer.entries.into_inner().into_iter();
        let records = entries.flat_map(|stamped| self.offer_entry(ctx, stamped, origin, source)).collect();
        self.save(ctx, records);
        self.send_request(ctx, from);
        self.update_caught_up(ctx);
        self.advance_calls(ctx);
    }
}

/// Returns a partner if it has answered this node's request.
fn take_request<P: Peer>(partners: &mut BTreeMap<P, Partner>, from: P, request: u64) -> Option<&mut Partner> {
    let partner = partners.get_mut(&from)?;
    partner.request.take_if(|(number, _)| *number == request).map(|_| partner)
}
