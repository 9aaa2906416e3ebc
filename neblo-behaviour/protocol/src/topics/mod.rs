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
//! | hands a post over, or sends cover traffic | `author` |
//! | takes one as leader or holder | `recipient` |
//! | lets held posts appear at the time of their batch | `batches` |
//! | copies the entries that it lacks | `replication` |
//! | keeps them within limits | `log` |
//! | has the application save them | `storage` |

mod author;
mod batches;
mod log;
mod message;
mod recipient;
mod replication;
pub mod sealed_records;
mod storage;

use std::collections::BTreeMap;
use std::time::Duration;

use self::author::Attempt;
use self::batches::Batches;
use self::log::{Log, find_oldest_day};
pub(crate) use self::message::TopicMessage;
use self::message::{Id, Stamped};
use self::recipient::Inbox;
use self::replication::Replication;
use self::storage::Storage;
use crate::circle::People;
use crate::context::{Contact, Part, Peer, Time};
use crate::interface::{BatchSchedule, Event, Failure, Token, TopicEntry};
use crate::leader_rpc::{Delivery, PathEnd, SEALED_SIZES};
use crate::seal::KeyCtx;
use crate::timers::TimerTable;

/// Interval at which a member looks at its clock, and may send cover traffic.
const TICK: Duration = Duration::from_secs(60);
/// The network's time has jumped if it differs by more seconds from the time that has passed.
const MAX_DRIFT: u64 = 30;
/// A tick this late means that the node was suspended.
const SUSPENDED_AFTER: Duration = Duration::from_secs(600);

/// Timers of topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicTimer<P> {
    Tick,
    /// Send the leader a summary that asks for one.
    Greet,
    /// Tell the partners about new entries.
    Notify,
    /// Ask this partner again.
    Resend(P),
    SendCover,
    /// End this attempt of an author.
    EndAttempt(u64),
    /// Send this receipt, if its entry is saved.
    SendReceipt(u64),
}

/// Events of topics.
#[derive(Debug)]
pub(crate) enum TopicEvent<P> {
    /// Send this over a one-shot path, whose first relay must not belong to the user of `hidden_from`.
    SendOneShot {
        number: u64,
        delivery: Delivery,
        hidden_from: Option<P>,
    },
    CloseOneShot(u64),
    /// Send this sealed reply down a path that ends at this leader. Without one, close the path.
    AnswerOneShot {
        end: PathEnd<P>,
        reply: Option<crate::codec::Blob<{ SEALED_SIZES[1] }>>,
    },
    HoldersChanged,
    Answer(Token, Result<(), Failure>),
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
    /// The secret of this node's sealing key.
    secret: [u8; 32],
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
    /// This node's handovers that wait for a receipt.
    attempts: BTreeMap<u64, Attempt>,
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
            secret,
            schedule,
            last_tick: None,
            timers: TimerTable::default(),
            last_number: 0,
            leader: None,
            members: BTreeMap::new(),
            people: People::default(),
            log: Log::default(),
            replication: Replication::new(),
            attempts: BTreeMap::new(),
            inbox: Inbox::new(),
            batches: Batches::default(),
            storage: Storage::default(),
        }
    }

    pub(crate) fn is_started(&self) -> bool {
        self.last_tick.is_some()
    }

    pub(crate) fn start(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if !self.is_started() {
            self.replication.run = ctx.rng.next_u64();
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
        self.members = members.into_iter().map(|member| (member.contact.peer, member)).collect();
        self.people = people;
        let has_new_leader = std::mem::replace(&mut self.leader, leader) != leader;
        self.update_partners(ctx, has_new_leader);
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
            TopicTimer::SendCover => self.send_cover(ctx),
            _ if !self.timers.expire(ctx.now, timer) => {}
            TopicTimer::Tick => self.tick(ctx),
            TopicTimer::Greet => self.greet(ctx),
            TopicTimer::Notify => self.notify_partners(ctx),
            TopicTimer::Resend(partner) => self.send_request(ctx, partner),
        }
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
            self.restart_replication(ctx);
        } else {
            self.record_running_since(ctx, unix_then);
        }
        self.release_batch(ctx);
        self.expire(ctx);
        self.plan_cover(ctx, elapsed);
        self.schedule_tick(ctx);
    }

    /// Deletes old posts, if another member agrees on the date. This node's clock may be wrong, and its copy may be the last.
    fn expire(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let Some(latest) = self.list_partner_clocks(ctx.now).max() else { return };
        let oldest_day = find_oldest_day(latest.min(ctx.unix));
        let expired = self.log.expire(oldest_day);
        if !expired.is_empty() {
            self.delete_posts(ctx, &expired);
            ctx.out.emit(TopicEvent::Application(Event::PostsExpired { oldest_day }));
        }
    }

    /// Adds a new entry to the log, and tells the application and the partners.
    fn add_entry(&mut self, ctx: &mut TopicCtx<'_, P>, id: Id, stamped: Stamped, source: Option<u64>) {
        let (entry, order) = (TopicEntry(stamped.entry.clone()), stamped.order);
        ctx.out.emit(TopicEvent::Application(Event::PostAdded { entry, order }));
        self.log.insert(id, stamped, source);
        self.plan_notification(ctx, source);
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
