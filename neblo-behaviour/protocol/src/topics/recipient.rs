//! Takes handovers as the leader or a holder, and answers each with a receipt. A leader passes those for other holders on, unread.

use std::collections::BTreeMap;
use std::time::Duration;

use super::author::ATTEMPT_TIMEOUT;
use super::log::{MIDNIGHT_TOLERANCE, Origin};
use super::message::{Forward, Forwarded, Handover, Id, RECEIPT_SIZE, Receipt, Refusal, Stamped, TopicMessage};
use super::storage::record_post;
use super::{TopicCtx, TopicEvent, TopicTimer, Topics};
use crate::circle::Party;
use crate::codec::Blob;
use crate::context::{Peer, Time};
use crate::interface::{Entry, day_at};
use crate::leader_rpc::{Delivery, HANDOVER_SIZE, PathEnd};
use crate::rate::{Bucket, Limit, Rates};
use crate::seal::{open_padded, seal_padded};

/// Handovers that a node opens or passes on for one last relay, or for its leader. Each costs a key exchange. Further ones get no receipt.
const HANDOVERS_PER_NEIGHBOUR: Limit = Limit { per_second: 100, burst: 400 };
/// Entries that a leader or holder takes from all authors together. It cannot tell them apart.
const ENTRIES: Limit = Limit { per_second: 20, burst: 200 };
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

/// A receipt that waits for the disk, or for its time.
#[derive(Debug)]
struct PendingReceipt<P> {
    to: ReplyTo<P>,
    key: [u8; 32],
    refusal: Option<Refusal>,
    is_due: bool,
    /// The request that saves its entry.
    save: Option<u64>,
    /// The entry to give up if saving fails.
    newly_held: Option<Id>,
}

#[derive(Debug)]
pub(super) struct Inbox<P> {
    handover_rates: Rates<Party<P>>,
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
        if forwarded.len() >= MAX_WAITING || !self.is_holder(holder) {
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
        let Some(Handover { reply: key, entry, batch }) = open_padded(ctx.keys, &self.secret, sealed) else {
            return false;
        };
        let is_due = entry.is_some() && batch.is_none();
        let mut receipt = PendingReceipt { to, key, refusal: None, is_due, save: None, newly_held: None };
        if let Some(entry) = entry {
            receipt.refusal = self.take_entry(ctx, entry, batch, &mut receipt).err();
        }
        let number = self.next_number();
        self.inbox.receipts.insert(number, receipt);
        if is_due {
            self.send_receipt(ctx, number);
        } else {
            ctx.out.arm(RECEIPT_DELAY, TopicTimer::SendReceipt(number));
        }
        true
    }

    fn take_entry(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        entry: Entry,
        batch: Option<u64>,
        receipt: &mut PendingReceipt<P>,
    ) -> Result<(), Refusal> {
        let id = entry.compute_id();
        if self.log.covers(&id, entry.is_withdrawal()) {
            return Ok(());
        }
        if !self.inbox.entry_rate.take(ctx.now, ENTRIES, 1) {
            return Err(Refusal::TooFast);
        }
        if let Some(batch) = batch {
            let (save, is_new) = self.hold(ctx, id, entry, batch)?;
            (receipt.save, receipt.newly_held) = (save, is_new.then_some(id));
            return Ok(());
        }
        if !entry.is_withdrawal() && entry.day() < day_at(ctx.unix.saturating_sub(MIDNIGHT_TOLERANCE)) {
            return Err(Refusal::WrongTime);
        }
        self.log.check(&id, &entry, Origin::Anybody, ctx.unix)?;
        self.inbox.last_order = self.inbox.last_order.saturating_add(1).max(ctx.unix.saturating_mul(1_000));
        let stamped = Stamped { entry, order: self.inbox.last_order };
        receipt.save = self.save(ctx, vec![record_post(&id, &stamped, true)]);
        self.add_entry(ctx, id, stamped, None);
        Ok(())
    }

    /// Handles the end of all requests to save, up to this number.
    pub(crate) fn on_saved(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, is_saved: bool) {
        let mut ready = Vec::new();
        for (receipt_number, receipt) in &mut self.inbox.receipts {
            if receipt.save.take_if(|save| *save <= number).is_none() {
                continue;
            }
            // A post that has appeared is on its way to the other members' disks. A held one is nowhere else.
            if let Some(id) = receipt.newly_held.filter(|_| !is_saved) {
                self.batches.remove(&id);
                receipt.refusal = Some(Refusal::NoRoom);
            }
            ready.push(*receipt_number);
        }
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
        let Some(PendingReceipt { to, key, refusal, .. }) = self.inbox.receipts.remove(&number) else { return };
        let receipt = Receipt { refusal: refusal.map(|refusal| refusal as u8) };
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
