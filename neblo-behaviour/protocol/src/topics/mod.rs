//! Topics: anonymous posts that every member of a circle gets (design D41).
//!
//! ```text
//!         one-shot path           at once
//! author ───────────────▶ leader ─────────────────────────▶ all members
//!                           └──▶ holder ── with its batch ──┘
//! ```
//!
//! | a member | in |
//! |---|---|
//! | hands a post over, repeats or recalls it, and sends cover traffic | `author` |
//! | takes one as leader or holder | `recipient` |
//! | lets held posts appear at the time of their batch | `batches` |
//! | copies the entries that it lacks | `replication` |
//! | keeps them within limits | `log`, `room` |
//! | remembers what has become of held posts | `markers` |
//! | has the application save them | `storage` |

mod author;
mod batches;
mod log;
mod markers;
mod message;
mod recipient;
mod replication;
mod room;
pub mod sealed_records;
mod storage;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use self::author::Author;
pub(crate) use self::author::{Caller, OneShot};
use self::batches::Batches;
use self::log::{Log, find_oldest_day};
pub(crate) use self::message::TopicMessage;
use self::recipient::Inbox;
use self::replication::Replication;
use self::storage::Storage;
use crate::circle::People;
use crate::context::{Contact, Part, Peer, Time};
use crate::interface::{Answer, BatchSchedule, Event, Token};
use crate::leader_rpc::{PathEnd, SEALED_SIZES};
use crate::seal::KeyCtx;
use crate::timers::TimerTable;

/// Interval at which a member looks at its clock and its outbox.
const TICK: Duration = Duration::from_secs(60);
/// The network's time has jumped if it differs by more seconds from the time that has passed.
const MAX_DRIFT: u64 = 30;
/// A tick this late means that the node was suspended.
const SUSPENDED_AFTER: Duration = Duration::from_secs(600);

/// Timers of topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicTimer<P> {
    Tick,
    /// Send the leader a summary that asks for one.
    Greet,
    /// Tell the partners about new entries.
    Notify,
    /// Ask this partner again.
    Resend(P),
    /// Stop waiting for the greetings of members.
    CatchUp,
    /// Send a holder a handover, real or not.
    Slot,
    /// End this call of an author.
    EndCall(u64),
    /// Ask members for the entry of this receipt.
    CheckCopies(u64),
    /// End this attempt of an author.
    EndAttempt(u64),
    /// Send this receipt, if its entry is saved.
    SendReceipt(u64),
}

/// Events of topics.
#[derive(Debug)]
pub(crate) enum TopicEvent<P> {
    SendOneShot(OneShot<P>),
    CloseOneShot(u64),
    /// Send this sealed reply down a path that ends at this leader. Without one, close the path.
    AnswerOneShot {
        end: PathEnd<P>,
        reply: Option<crate::codec::Blob<{ SEALED_SIZES[1] }>>,
    },
    HoldersChanged,
    Answer(Token, Box<Answer>),
    Application(Event<P>),
}

/// A member of the circle that is here.
#[derive(Clone, Debug)]
pub(crate) struct Member<P> {
    pub(crate) contact: Contact<P>,
    /// The X25519 key for sealing messages to it.
    pub(crate) sealing: [u8; 32],
}

/// The posts of one member, and its part in spreading them.
#[derive(Debug)]
pub(crate) struct Topics<P> {
    me: P,
    /// The secrets of this node's sealing key, and of the one before while that still works.
    pub(crate) secrets: [Option<[u8; 32]>; 2],
    schedule: BatchSchedule,
    /// Both clocks at the last tick. `None` until the application starts topics.
    last_tick: Option<(Time, u64)>,
    timers: TimerTable<TopicTimer<P>>,
    last_number: u64,

    leader: Option<P>,
    members: BTreeMap<P, Member<P>>,
    people: People<P>,

    log: Log,
    replication: Replication<P>,
    author: Author<P>,
    inbox: Inbox<P>,
    batches: Batches,
    storage: Storage,
}

impl<P: Peer> Part<P> for Topics<P> {
    type Message = TopicMessage;
    type Timer = TopicTimer<P>;
    type Event = TopicEvent<P>;
}

type TopicCtx<'a, P> = KeyCtx<'a, P, Topics<P>>;

impl<P: Peer> Topics<P> {
    pub(crate) fn new(me: P, secret: [u8; 32], schedule: BatchSchedule) -> Self {
        Self {
            me,
            secrets: [Some(secret), None],
            schedule,
            last_tick: None,
            timers: TimerTable::default(),
            last_number: 0,
            leader: None,
            members: BTreeMap::new(),
            people: People::default(),
            log: Log::default(),
            replication: Replication::new(),
            author: Author::default(),
            inbox: Inbox::new(),
            batches: Batches::new(),
            storage: Storage::default(),
        }
    }

    pub(crate) fn is_started(&self) -> bool {
        self.last_tick.is_some()
    }

    pub(crate) fn start(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if !self.is_started() {
            self.replication.run = ctx.rng.next_u64();
            let runs = vec![(self.replication.run, 1)];
            ctx.out.emit(TopicEvent::Application(Event::PostRuns { runs, is_restored: false }));
            self.schedule_tick(ctx);
        }
    }

    /// Updates the members that are here. The leader is one of them.
    pub(crate) fn set_members(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        leader: Option<P>,
        members: Vec<Member<P>>,
        people: People<P>,
    ) {
        let members = members.into_iter().map(|member| (member.contact.peer, member)).collect();
        let former_members = std::mem::replace(&mut self.members, members);
        self.people = people;
        let has_new_leader = std::mem::replace(&mut self.leader, leader) != leader;
        self.update_partners(ctx, has_new_leader);
        if self.leads() && !has_new_leader {
            let newcomers = self.members.keys().filter(|peer| !former_members.contains_key(peer));
            for newcomer in newcomers.copied().collect::<Vec<_>>() {
                // It may not have noticed that it was off the list, and would greet again only in minutes.
                self.send_summary(ctx, newcomer, true);
            }
        }
    }

    pub(crate) fn on_message(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, message: TopicMessage) {
        if !self.members.contains_key(&from) {
            return;
        }
        match message {
            TopicMessage::Summary(summary) => self.on_summary(ctx, from, &summary),
            TopicMessage::AskKeys(ask) => self.on_ask_keys(ctx, from, &ask),
            TopicMessage::KeyList(list) => self.on_key_list(ctx, from, &list),
            TopicMessage::AskEntries(ask) => self.on_ask_entries(ctx, from, &ask),
            TopicMessage::Entries(entries) => self.on_entries(ctx, from, entries),
            TopicMessage::Forward(forward) => self.on_forward(ctx, from, &forward),
            TopicMessage::Forwarded(forwarded) => self.on_forwarded(ctx, from, forwarded),
        }
    }

    pub(crate) fn on_timer(&mut self, ctx: &mut TopicCtx<'_, P>, timer: TopicTimer<P>) {
        match timer {
            TopicTimer::EndAttempt(number) => self.time_out_attempt(ctx, number),
            TopicTimer::SendReceipt(number) => self.on_receipt_due(ctx, number),
            TopicTimer::EndCall(number) => self.time_out_call(ctx, number),
            TopicTimer::CheckCopies(number) => self.check_copies(ctx, number),
            _ if !self.timers.expire(ctx.now, timer) => {}
            TopicTimer::Tick => self.tick(ctx),
            TopicTimer::Slot => self.on_slot(ctx),
            TopicTimer::CatchUp => self.update_caught_up(ctx),
            TopicTimer::Greet => self.greet(ctx),
            TopicTimer::Notify => self.notify_partners(ctx),
            TopicTimer::Resend(partner) => self.send_request(ctx, partner),
        }
    }

    /// Handles the end of a sleep.
    pub(crate) fn on_resumed(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.restart_replication(ctx);
        self.postpone_repeats(ctx);
    }

    fn schedule_tick(&mut self, ctx: &mut TopicCtx<'_, P>) {
        self.last_tick = Some((ctx.now, ctx.unix));
        let until_batch = Duration::from_secs(self.schedule.find_next(ctx.unix).saturating_sub(ctx.unix).max(1));
        self.timers.set(ctx, TICK.min(until_batch), TopicTimer::Tick);
    }

    fn tick(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let Some((then, unix_then)) = self.last_tick else { return };
        let elapsed = ctx.now.since(then);
        let has_jumped = ctx.unix.abs_diff(unix_then.saturating_add(elapsed.as_secs())) > MAX_DRIFT;
        if has_jumped || elapsed > SUSPENDED_AFTER {
            self.on_resumed(ctx);
            self.restart_cover(ctx);
        } else {
            self.record_running_since(ctx, unix_then);
        }
        self.update_missed_batches(ctx);
        self.update_caught_up(ctx);
        self.release_batch(ctx);
        self.expire(ctx);
        self.plan_repeats(ctx);
        self.schedule_tick(ctx);
    }

    /// Returns the first day whose posts are still there, by a date that another member has reached too. This node's clock may be wrong.
    fn find_agreed_oldest_day(&self, ctx: &TopicCtx<'_, P>) -> Option<u32> {
        let latest = self.list_partner_clocks(ctx.now).max()?;
        Some(find_oldest_day(latest.min(ctx.unix)))
    }

    /// Deletes old posts, if another member agrees on the date. This node's copy may be the last.
    fn expire(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let Some(oldest_day) = self.find_agreed_oldest_day(ctx) else { return };
        self.expire_outbox(ctx, oldest_day);
        let expired = self.log.expire(oldest_day);
        if !expired.is_empty() {
            self.delete_posts(ctx, &expired);
            expired.into_iter().for_each(|id| ctx.out.emit(TopicEvent::Application(Event::PostExpired(id))));
            ctx.out.emit(TopicEvent::Application(Event::PostsExpired { oldest_day }));
        }
    }

    fn leads(&self) -> bool {
        self.leader == Some(self.me)
    }

    fn send(&self, ctx: &mut TopicCtx<'_, P>, to: P, message: TopicMessage) {
        if let Some(member) = self.members.get(&to) {
            ctx.out.send(&member.contact, message);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
