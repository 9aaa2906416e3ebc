//! A leader signs its own shard, and collects those of the other leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rows::hash_pages;
use super::shards::Shard;
use super::{Catalogue, CatalogueCtx, CatalogueEvent, CatalogueTimer, Home};
use crate::address::OverlayAddr;
use crate::catalogue_rpc::{AskPages, CatalogueMessage, Difference, ShelfHead, ShelfNews};
use crate::codec::{Blob, List};
use crate::context::{Contact, Peer, Time};
use crate::interface::{ShelfRow, Verdict};
use crate::rate::{Bucket, Limit, Rates};

/// Time for which a leader collects changes before it signs a head. The news then reach members before the publisher has its answer.
const COLLECT_FOR: Duration = Duration::from_millis(1);
/// Work of signing heads. Each head costs one token, and one more for every [`BYTES_PER_TOKEN`] of the shard, which all members hash
/// again.
const SIGNING: Limit = Limit { per_second: 3, burst: 30 };
const BYTES_PER_TOKEN: u64 = 4_000_000;
/// Largest change that travels with the news, in bytes of space. It fits a message of the multicast.
const MAX_DIFFERENCE: u64 = 20 * 1024;
/// News from one other leader. All unknown leaders share this limit.
const NEWS_PER_LEADER: Limit = Limit { per_second: 8, burst: 64 };
/// Requests of one member for all heads.
const FOLLOWS_PER_MEMBER: Limit = Limit { per_second: 1, burst: 8 };
/// Pauses before a leader sends its head again. The multicast loses messages while its links change.
const REPEAT_AFTER: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(900)];
/// Time for which a new leader lists its predecessor's rows. Their publishers announce them again within it.
const INHERITS_FOR: Duration = Duration::from_secs(10);
/// Time that another leader has to hand over its shard. Then it counts as one without a shard.
const SHARD_COMES_WITHIN: Duration = Duration::from_secs(5);
/// Intervals of comparing the shards with the known leaders: after a change, while a shard is due, and otherwise.
const REVIEW_SOON: Duration = Duration::from_millis(20);
const REVIEW_WHILE_DUE: Duration = Duration::from_secs(1);
const REVIEW_EVERY: Duration = Duration::from_secs(30);
/// Interval of asking a leader that has not answered.
const ASK_SILENT_EVERY: Duration = Duration::from_secs(300);

/// The leader of another subgroup.
#[derive(Debug)]
struct OtherLeader<P> {
    contact: Contact<P>,
    /// When this leader has learned of it, or got a page of its first shard.
    since: Time,
    /// When this leader has last asked for its head.
    asked: Option<Time>,
}

impl<P> OtherLeader<P> {
    fn is_due(&self, now: Time) -> bool {
        now.since(self.since) < SHARD_COMES_WITHIN
    }
}

/// A leader's state.
#[derive(Debug)]
pub(super) struct Leading<P> {
    subgroup: OverlayAddr,
    since: Time,
    /// All members, in order.
    pub(super) members: Vec<P>,
    /// `None` until the first review.
    others: Option<BTreeMap<OverlayAddr, OtherLeader<P>>>,
    /// The predecessor's rows that the directory has not confirmed.
    inherited: BTreeSet<u64>,
    signing: Bucket,
    news: Rates<Option<P>>,
    pub(super) follows: Rates<P>,
}

impl<P: Peer> Leading<P> {
    pub(super) fn find_leader(&self, subgroup: OverlayAddr) -> Option<&Contact<P>> {
        self.others.as_ref()?.get(&subgroup).map(|other| &other.contact)
    }

    /// Lists the other leaders' subgroups, each with whether its leader still has time to hand over its shard.
    ///
    /// Returns `None` until the first review.
    pub(super) fn list_others(&self, now: Time) -> Option<Vec<(OverlayAddr, bool)>> {
        Some(self.others.as_ref()?.iter().map(|(subgroup, other)| (*subgroup, other.is_due(now))).collect())
    }

    fn is_known(&self, head: &ShelfHead<P>) -> bool {
        self.find_leader(head.subgroup) == Some(&head.leader)
    }

    /// Counts news that another leader has sent in a frame. Returns whether to accept them.
    pub(super) fn admit_news(&mut self, now: Time, from: P, head: &ShelfHead<P>) -> bool {
        self.is_known(head) && self.news.take(now, Some(from), 1)
    }
}

pub(super) fn create_news<P>(head: ShelfHead<P>, difference: Option<Difference>) -> CatalogueMessage<P> {
    CatalogueMessage::News(Box::new(ShelfNews { head, difference, pages: List::default() }))
}

/// The leader's own shard.
impl<P: Peer> Catalogue<P> {
    /// Starts or stops leading a subgroup, or updates its members.
    pub(super) fn lead(&mut self, ctx: &mut CatalogueCtx<'_, P>, home: Option<Home<'_, P>>) {
        if self.leading.take_if(|leading| home.as_ref().is_none_or(|home| home.subgroup != leading.subgroup)).is_some()
        {
            self.shards.values_mut().for_each(|shard| shard.told = None);
            let is_followed = self.is_followed;
            self.retain_shards(ctx, |_, _| is_followed);
        }
        let Some(Home { subgroup, members, .. }) = home else { return };
        if self.leading.is_some() {
            return self.set_members(ctx, members);
        }
        let inherited =
            self.shards.get(&subgroup).into_iter().flat_map(|shard| shard.rows.iter()).map(|row| row.number);
        let inherited: BTreeSet<_> = inherited.collect();
        if !inherited.is_empty() {
            self.timers.set(ctx, INHERITS_FOR, CatalogueTimer::DropInherited);
        }
        self.leading = Some(Leading {
            subgroup,
            since: ctx.now,
            members: members.to_vec(),
            others: None,
            inherited,
            signing: Bucket::new(SIGNING, ctx.now),
            news: Rates::new(NEWS_PER_LEADER),
            follows: Rates::new(FOLLOWS_PER_MEMBER),
        });
        self.sign_head(ctx, None);
        ctx.out.emit(CatalogueEvent::AskLeaders);
    }

    /// Signs a head soon, because rows of this leader have changed.
    pub fn on_rows_changed(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let Some(leading) = self.leading.as_mut().filter(|_| self.timers.get(CatalogueTimer::Sign).is_none()) else {
            return;
        };
        let wait = leading.signing.borrow(ctx.now, SIGNING, 0);
        self.timers.set(ctx, wait.max(COLLECT_FOR), CatalogueTimer::Sign);
    }

    /// Puts rows on this leader's shard, or removes them, and tells everybody.
    pub fn sign(&mut self, ctx: &mut CatalogueCtx<'_, P>, rows: Vec<(u64, Option<ShelfRow>)>) {
        let Some(leading) = &mut self.leading else { return };
        let Some(shard) = self.shards.get_mut(&leading.subgroup) else { return };
        rows.iter().for_each(|(number, _)| _ = leading.inherited.remove(number));
        let (subgroup, change) = (leading.subgroup, shard.rows.set(rows));
        if change.is_empty() {
            return;
        }
        leading.signing.borrow(ctx.now, SIGNING, 1 + shard.rows.size() / BYTES_PER_TOKEN);
        let difference = change.to_difference(MAX_DIFFERENCE);
        self.report_change(ctx, subgroup, change);
        self.sign_head(ctx, difference);
        self.settle(ctx);
    }

    pub(super) fn drop_inherited(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let inherited = self.leading.iter().flat_map(|leading| &leading.inherited);
        self.sign(ctx, inherited.map(|number| (*number, None)).collect());
    }

    /// Signs the present rows, and sends the head to leaders and members.
    fn sign_head(&mut self, ctx: &mut CatalogueCtx<'_, P>, difference: Option<Difference>) {
        let Some(subgroup) = self.leading.as_ref().map(|leading| leading.subgroup) else { return };
        let shard = self.shards.entry(subgroup).or_insert_with(|| Shard::new(ctx.now));
        (shard.pages, shard.missing) = (shard.rows.name_pages(), Vec::new());
        let head = ShelfHead {
            leader: Contact::bare(self.me),
            identity: Blob::new(ctx.keys.identity()).unwrap_or_default(),
            subgroup,
            version: 0,
            sealing: self.sealing,
            root: hash_pages(&shard.pages),
            size: shard.rows.size(),
            signature: Blob::default(),
        };
        self.send_head(ctx, head, difference.clone(), REPEAT_AFTER[0]);
        self.on_shard_changed(ctx, subgroup, difference);
    }

    /// Publishes a new key for sealed requests.
    pub(crate) fn set_sealing_key(&mut self, ctx: &mut CatalogueCtx<'_, P>, key: [u8; 32]) {
        self.sealing = key;
        if self.find_own_head().is_some_and(|head| head.leader.peer == self.me) {
            self.sign_head(ctx, None);
        }
    }

    pub(super) fn repeat_head(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        if let Some(head) = self.find_own_head().cloned() {
            self.send_head(ctx, head, None, REPEAT_AFTER[1]);
        }
    }

    fn find_own_head(&self) -> Option<&ShelfHead<P>> {
        self.shards.get(&self.leading.as_ref()?.subgroup)?.head.as_ref()
    }

    /// Gives a head the next version, and sends it to all leaders. It does so again after the time `again`.
    fn send_head(
        &mut self,
        ctx: &mut CatalogueCtx<'_, P>,
        head: ShelfHead<P>,
        difference: Option<Difference>,
        again: Duration,
    ) {
        // The clock keeps versions growing over a restart.
        let last = self.find_own_head().filter(|last| last.leader.peer == self.me).map_or(0, |last| last.version);
        let head = ShelfHead { version: last.saturating_add(1).max(ctx.unix << 16), ..head }.sign(ctx.keys);
        if let Some(shard) = self.shards.get_mut(&head.subgroup) {
            shard.head_of_pages = Some(head.clone());
        }
        self.set_head(ctx, head.clone());
        if self.leading.as_ref().and_then(|leading| leading.others.as_ref()).is_some_and(|others| !others.is_empty()) {
            ctx.out.emit(CatalogueEvent::Multicast(create_news(head, difference).to_bytes()));
        }
        self.timers.set(ctx, again, CatalogueTimer::Repeat);
    }
}

/// The shards of other leaders.
impl<P: Peer> Catalogue<P> {
    /// Checks news from the multicast before they are forwarded.
    pub fn on_multicast(&mut self, ctx: &mut CatalogueCtx<'_, P>, bytes: &[u8]) -> Verdict {
        let Ok(CatalogueMessage::News(news)) = CatalogueMessage::<P>::from_bytes(bytes) else { return Verdict::Reject };
        let head = &news.head;
        let is_outdated = self.is_outdated(head, ctx.unix);
        let Some(leading) = self.leading.as_mut().filter(|_| !is_outdated) else { return Verdict::Ignore };
        if !head.is_valid(ctx.keys) {
            return Verdict::Reject;
        }
        let is_known = leading.is_known(head);
        if !leading.news.take(ctx.now, is_known.then_some(head.leader.peer), 1) {
            return Verdict::Ignore;
        }
        if is_known {
            self.accept_news(ctx, *news);
            self.settle(ctx);
        }
        Verdict::Accept
    }

    /// Returns whether this node has the same head of that leader, or a later one.
    pub(super) fn is_outdated(&self, head: &ShelfHead<P>, unix: u64) -> bool {
        let latest = self.shards.get(&head.subgroup).and_then(|shard| shard.head.as_ref());
        latest.is_some_and(|latest| !head.replaces(latest, unix))
    }

    /// Compares the shards with the known leaders soon, because one of them has come, gone or changed.
    pub fn on_leaders_changed(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        if self.timers.get(CatalogueTimer::Review).is_none_or(|at| at > ctx.now + REVIEW_SOON) {
            self.timers.set(ctx, REVIEW_SOON, CatalogueTimer::Review);
        }
    }

    /// Gives the other leaders time to answer, if nobody has wanted their shards so far.
    pub(super) fn prepare_to_load(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let is_wanted = self.is_wanted();
        let Some(leading) = self.leading.as_mut().filter(|_| !is_wanted) else { return };
        leading.others.iter_mut().flatten().for_each(|(_, other)| other.since = ctx.now);
        self.on_leaders_changed(ctx);
    }

    /// Asks new leaders for their shards, and removes those of former ones.
    pub fn review(&mut self, ctx: &mut CatalogueCtx<'_, P>, leaders: Vec<(OverlayAddr, Contact<P>)>) {
        let (now, is_wanted) = (ctx.now, self.is_wanted());
        let Some(mut leading) = self.leading.take() else { return };
        let mut before = leading.others.take().unwrap_or_default();
        let mut others = BTreeMap::new();
        for (subgroup, contact) in leaders.into_iter().filter(|(subgroup, _)| *subgroup != leading.subgroup) {
            let known = before.remove(&subgroup).filter(|known| known.contact == contact);
            let (since, mut asked) = known.map_or((now, None), |known| (known.since, known.asked));
            let pause = if now.since(since) < SHARD_COMES_WITHIN { REVIEW_WHILE_DUE } else { ASK_SILENT_EVERY };
            let has_head = self.shards.get(&subgroup).and_then(Shard::leader) == Some(contact.peer);
            if is_wanted && !has_head && asked.is_none_or(|asked| now.since(asked) >= pause) {
                asked = Some(now);
                ctx.out.send(&contact, CatalogueMessage::AskPages(AskPages { subgroup }));
            }
            others.insert(subgroup, OtherLeader { contact, since, asked });
        }
        // A new leader needs a moment to find the others.
        let (own, is_new) = (leading.subgroup, now.since(leading.since) < SHARD_COMES_WITHIN);
        self.retain_shards(ctx, |subgroup, shard| match others.get(&subgroup) {
            Some(other) => other.is_due(now) || shard.leader() == Some(other.contact.peer),
            None => subgroup == own || is_new && shard.leader().is_some(),
        });
        let is_due = is_new || others.values().any(|other| other.is_due(now));
        let is_comparing = self.comparisons.has_pending();
        if !others.is_empty() || self.shards.len() > 1 || is_comparing {
            let after = if is_due && is_wanted || is_comparing { REVIEW_WHILE_DUE } else { REVIEW_EVERY };
            self.timers.set(ctx, after, CatalogueTimer::Review);
        }
        leading.others = Some(others);
        self.leading = Some(leading);
        self.settle(ctx);
    }

    /// Gives a leader more time whose first shard is arriving.
    pub(super) fn record_progress(&mut self, now: Time, subgroup: OverlayAddr) {
        let other = self.leading.as_mut().and_then(|leading| leading.others.as_mut()?.get_mut(&subgroup));
        if let Some(other) = other.filter(|other| other.is_due(now)) {
            other.since = now;
        }
    }
}
