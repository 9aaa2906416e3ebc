//! Takes handovers as the leader or a holder, and answers each with a receipt. A leader passes those for other holders on, unread.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::author::ATTEMPT_TIMEOUT;
use super::log::Origin;
use super::message::{
    AskEntries, Entries, Forward, Forwarded, Handover, Id, PostState, RECEIPT_SIZE, Receipt, Refusal, Stamped,
    TopicMessage,
};
use super::{TopicCtx, TopicEvent, TopicTimer, Topics};
use crate::circle::Party;
use crate::codec::{Blob, List};
use crate::context::{Peer, Time, shuffle};
use crate::interface::{ENTRIES, ENTRIES_PER_TOPIC, Entry, MIDNIGHT_TOLERANCE, day_at};
use crate::leader_rpc::{Delivery, HANDOVER_SIZE, PathEnd};
use crate::rate::{Bucket, Limit, Rates};
use crate::seal::{open_padded, seal_padded};

/// Handovers that a node opens or passes on for one last relay, or for its leader. Each costs a key exchange. Further ones get no receipt.
const HANDOVERS_PER_NEIGHBOUR: Limit = Limit { per_second: 100, burst: 400 };
/// Days by which a post may be older than today. One that its author tries again keeps its day, and so its id.
const MAX_RETRY_DAYS: u32 = 8;
/// Members whom a leader asks at once for their copy of a new entry, and the interval at which it asks others.
const COPY_CHECKS: usize = 3;
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Most handovers that wait for the disk, and most that wait for a holder. Further ones get no receipt.
const MAX_WAITING: usize = 1_024;
/// A holder sends no receipt sooner. Otherwise, the time for its disk would tell a relay which handovers are real.
const RECEIPT_DELAY: Duration = Duration::from_secs(1);

/// Where a receipt goes.
#[derive(Clone, Copy, Debug)]
enum ReplyTo<P> {
    /// Down a path that ends at this leader.
    Path(PathEnd<P>),
    /// To the leader, for its request with this number.
    Leader(P, u64),
}

/// A leader's check that members have copied a new entry. It asks them for it.
#[derive(Debug)]
struct CopyCheck<P> {
    id: Id,
    is_withdrawal: bool,
    asked: usize,
    copies: BTreeSet<P>,
    deadline: Time,
}

/// A receipt that waits for the disk, for its time, or for copies.
#[derive(Debug)]
struct PendingReceipt<P> {
    to: ReplyTo<P>,
    key: [u8; 32],
    refusal: Option<Refusal>,
    state: PostState,
    is_due: bool,
    /// Only an entry that appears at once has it.
    check: Option<CopyCheck<P>>,
    /// The request that saves its entry.
    save: Option<u64>,
    /// The post to give up if saving fails.
    newly_held: Option<Id>,
}

#[derive(Debug)]
pub(super) struct Inbox<P> {
    handover_rates: Rates<Party<P>>,
    topic_rates: Rates<([u8; 32], bool)>,
    entry_rate: Bucket,
    /// The order of the last entry that this leader has stamped.
    last_order: u64,
    receipts: BTreeMap<u64, PendingReceipt<P>>,
    /// Handovers that this leader has passed on, each with its holder, its path and its deadline.
    forwarded: BTreeMap<u64, (P, PathEnd<P>, Time)>,
}

impl<P: Peer> Inbox<P> {
    pub(super) fn new() -> Self {
        Self {
            handover_rates: Rates::new(HANDOVERS_PER_NEIGHBOUR),
            topic_rates: Rates::new(ENTRIES_PER_TOPIC),
            entry_rate: Bucket::new(ENTRIES, Time(0)),
            last_order: 0,
            receipts: BTreeMap::new(),
            forwarded: BTreeMap::new(),
        }
    }
}

impl<P: Peer> Topics<P> {
    /// Handles a handover that has reached this leader over a path.
    pub(crate) fn on_delivery(&mut self, ctx: &mut TopicCtx<'_, P>, end: PathEnd<P>, delivery: Delivery) {
        let is_admitted = self.admit_handover(ctx, end.last_relay, &delivery.sealed);
        let is_taken = match P::from_bytes(&delivery.recipient).filter(|_| is_admitted) {
            Some(recipient) if recipient == self.me => self.take_handover(ctx, ReplyTo::Path(end), &delivery.sealed),
            Some(holder) => self.forward_handover(ctx, holder, end, delivery),
            None => false,
        };
        if !is_taken {
            ctx.out.emit(TopicEvent::AnswerOneShot { end, reply: None });
        }
    }

    fn admit_handover(&mut self, ctx: &TopicCtx<'_, P>, from: P, sealed: &[u8]) -> bool {
        sealed.len() == HANDOVER_SIZE && self.inbox.handover_rates.take(ctx.now, self.people.party(from), 1)
    }

    fn forward_handover(&mut self, ctx: &mut TopicCtx<'_, P>, holder: P, end: PathEnd<P>, delivery: Delivery) -> bool {
        let forwarded = &mut self.inbox.forwarded;
        while forwarded.first_key_value().is_some_and(|(_, (.., deadline))| *deadline < ctx.now) {
            forwarded.pop_first();
        }
        // A member that has stopped holding may still have posts to recall.
        if forwarded.len() >= MAX_WAITING || !self.list_partners().contains(&holder) {
            return false;
        }
        let request = self.next_number();
        self.inbox.forwarded.insert(request, (holder, end, ctx.now + ATTEMPT_TIMEOUT));
        self.send(ctx, holder, TopicMessage::Forward(Forward { request, sealed: delivery.sealed }));
        true
    }

    pub(super) fn on_forward(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, forward: &Forward) {
        if self.leader == Some(from) && self.admit_handover(ctx, from, &forward.sealed) {
            self.take_handover(ctx, ReplyTo::Leader(from, forward.request), &forward.sealed);
        }
    }

    pub(super) fn on_forwarded(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        from: P,
        Forwarded { request, sealed }: Forwarded,
    ) {
        if let Some(&(holder, end, _)) = self.inbox.forwarded.get(&request)
            && holder == from
        {
            self.inbox.forwarded.remove(&request);
            ctx.out.emit(TopicEvent::AnswerOneShot { end, reply: Blob::new(sealed.into_inner()) });
        }
    }

    /// Opens a handover for this node. Returns whether a receipt will follow.
    fn take_handover(&mut self, ctx: &mut TopicCtx<'_, P>, to: ReplyTo<P>, sealed: &[u8]) -> bool {
        if self.inbox.receipts.len() >= MAX_WAITING {
            return false;
        }
        let opened = self.secrets.iter().flatten().find_map(|secret| open_padded(ctx.keys, secret, sealed));
        let Some(Handover { reply: key, entry, batch, is_recall }) = opened else { return false };
        let (number, state, appears_now) = (self.next_number(), PostState::Unknown, entry.is_some() && batch.is_none());
        let mut receipt =
            PendingReceipt { to, key, refusal: None, state, is_due: false, check: None, save: None, newly_held: None };
        if let Some(entry) = entry {
            receipt.refusal = self.take_entry(ctx, entry, (batch, is_recall), &mut receipt).err();
        }
        let is_refused = receipt.refusal.is_some();
        self.inbox.receipts.insert(number, receipt);
        match (appears_now, is_refused) {
            (true, true) => self.on_receipt_due(ctx, number),
            (true, false) => ctx.out.arm(COPY_CHECK_INTERVAL, TopicTimer::CheckCopies(number)),
            (false, _) => ctx.out.arm(RECEIPT_DELAY, TopicTimer::SendReceipt(number)),
        }
        true
    }

    fn take_entry(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        mut entry: Entry,
        (batch, is_recall): (Option<u64>, bool),
        receipt: &mut PendingReceipt<P>,
    ) -> Result<(), Refusal> {
        entry.take_custody();
        let (id, is_withdrawal, deadline) = (entry.compute_id(), entry.is_withdrawal(), ctx.now + ATTEMPT_TIMEOUT);
        receipt.state = self.find_post_state(&id);
        receipt.check =
            batch.is_none().then(|| CopyCheck { id, is_withdrawal, asked: 0, copies: BTreeSet::new(), deadline });
        if self.log.covers(&id, is_withdrawal) {
            return Ok(());
        }
        let topic = (blake3::hash(entry.topic()).into(), is_withdrawal);
        if !self.inbox.topic_rates.take(ctx.now, topic, 1) || !self.inbox.entry_rate.take(ctx.now, ENTRIES, 1) {
            return Err(Refusal::TooFast);
        }
        if let Some(batch) = batch {
            receipt.save = self.hold(ctx, (id, entry), batch, is_recall && is_withdrawal)?;
            receipt.newly_held = (receipt.state == PostState::Unknown).then_some(id);
            return Ok(());
        }
        if !is_withdrawal && entry.day().saturating_add(MAX_RETRY_DAYS) < day_at(ctx.unix) {
            return Err(Refusal::WrongTime);
        }
        let [now, latest] = [0, MIDNIGHT_TOLERANCE].map(|ahead| ctx.unix.saturating_add(ahead).saturating_mul(1_000));
        let order =
            Some(self.inbox.last_order.saturating_add(1)).filter(|it| (now..latest).contains(it)).unwrap_or(now);
        let stamped = Stamped { entry, order };
        self.log.check(&id, &stamped, Origin::Author, ctx.unix)?;
        self.inbox.last_order = order;
        let records = self.offer_entry(ctx, stamped, Origin::Author, None);
        receipt.save = self.save(ctx, records);
        Ok(())
    }

    /// Asks a member for those of these entries whose receipts wait. This leader has just sent them.
    pub(super) fn check_served_copies(&mut self, ctx: &mut TopicCtx<'_, P>, member: P, served: &[Id]) {
        let mut requests = Vec::new();
        for (number, receipt) in &mut self.inbox.receipts {
            if let Some(check) = receipt.check.as_mut().filter(|it| it.asked < COPY_CHECKS && served.contains(&it.id)) {
                check.asked += 1;
                requests.push((*number, check.id));
            }
        }
        requests.into_iter().for_each(|(number, id)| self.ask_for_copy(ctx, member, number, id));
    }

    /// Checks whether random members have copied an entry, until its handover times out.
    pub(super) fn check_copies(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        let Some(check) = self.inbox.receipts.get(&number).and_then(|receipt| receipt.check.as_ref()) else { return };
        if ctx.now >= check.deadline {
            self.inbox.receipts.remove(&number);
            return;
        }
        let mut members = self.list_partners();
        shuffle(ctx.rng, &mut members);
        members.into_iter().take(COPY_CHECKS).for_each(|member| self.ask_for_copy(ctx, member, number, check.id));
        ctx.out.arm(COPY_CHECK_INTERVAL, TopicTimer::CheckCopies(number));
    }

    fn ask_for_copy(&self, ctx: &mut TopicCtx<'_, P>, member: P, request: u64, id: Id) {
        self.send(ctx, member, TopicMessage::AskEntries(AskEntries { request, ids: List::chop(vec![id]) }));
    }

    pub(super) fn on_copy(&mut self, ctx: &mut TopicCtx<'_, P>, from: P, answer: &Entries) {
        // One copy may be the author's. If only she could bring it back, that would name her.
        let needed = if self.list_partners().len() > 2 { 2 } else { 1 };
        let check = self.inbox.receipts.get_mut(&answer.request).and_then(|receipt| receipt.check.as_mut());
        let Some((check, Stamped { entry, .. })) = check.zip(answer.entries.first()) else { return };
        if entry.compute_id() == check.id && (entry.is_withdrawal() || !check.is_withdrawal) {
            check.copies.insert(from);
        }
        if check.copies.len() >= needed {
            self.on_receipt_due(ctx, answer.request);
        }
    }

    /// Sends the receipts that have waited for the requests to save, up to this number.
    pub(super) fn send_saved_receipts(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, is_saved: bool) {
        let (mut ready, mut deletions) = (Vec::new(), Vec::new());
        for (receipt_number, receipt) in &mut self.inbox.receipts {
            if receipt.save.take_if(|save| *save <= number).is_none() {
                continue;
            }
            // An entry that has appeared is on its way to the other members' disks. A held one is not.
            if !is_saved && receipt.check.is_none() {
                deletions.extend(receipt.newly_held.and_then(|id| self.batches.forget_covered(&id, false)));
                receipt.refusal = Some(Refusal::NoRoom);
            }
            ready.push(*receipt_number);
        }
        self.save(ctx, deletions);
        ready.into_iter().for_each(|number| self.send_receipt(ctx, number));
    }

    pub(super) fn on_receipt_due(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        self.inbox.receipts.entry(number).and_modify(|receipt| receipt.is_due = true);
        self.send_receipt(ctx, number);
    }

    /// Sends a receipt if it is due, and its entry is saved.
    fn send_receipt(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        if self.inbox.receipts.get(&number).is_some_and(|receipt| !receipt.is_due || receipt.save.is_some()) {
            return;
        }
        let Some(PendingReceipt { to, key, refusal, state, .. }) = self.inbox.receipts.remove(&number) else { return };
        let receipt = Receipt { refusal: refusal.map(|refusal| refusal as u8), state: Some(state as u8) };
        match to {
            ReplyTo::Path(end) => {
                let reply = seal_padded(ctx.keys, ctx.rng, &key, &receipt, &[RECEIPT_SIZE]);
                ctx.out.emit(TopicEvent::AnswerOneShot { end, reply });
            }
            ReplyTo::Leader(leader, request) => {
                if let Some(sealed) = seal_padded(ctx.keys, ctx.rng, &key, &receipt, &[RECEIPT_SIZE]) {
                    self.send(ctx, leader, TopicMessage::Forwarded(Forwarded { request, sealed }));
                }
            }
        }
    }
}
