//! Registers this leader, and reads the list of leaders from the registry.
//!
//! Leaders change rarely and tell each other, and rows are long. So a settled leader asks one copy of one bucket in each round,
//! in turn. It sends a digest of the rows that it knows. Usually there are no others.
//!
//! If there are more leaders than fit into one answer, it asks all buckets in each round. Each answer contains other rows, while
//! old ones expire.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::leader_search::{LeaderSearch, WantedLeader};
use super::membership::{Membership, Stage};
use super::message::{FindRows, LeaderRow, MAX_ROWS, RegistryRequest, Rows, Statement};
use super::registry::{ALL_COPIES, COPIES};
use super::{Place, SubgroupCtx, SubgroupEvent, Subgroups, registry};
use crate::address::OverlayAddr;
use crate::codec::{from_bytes, to_bytes};
use crate::context::Peer;
use crate::cost::{STATEMENT_LASTS, week_of};
use crate::interface::{Failure, Recipients};

/// Seconds for which a row is valid. Anybody can register a dead leader's row again until then. A shorter time would exclude nodes
/// whose clocks differ.
const ROW_LASTS: u64 = 3_600;
/// Seconds after which a leader signs its row with a later time.
const SIGN_ROW_EVERY: u64 = 900;
/// Rounds in which a settled leader asks each bucket once and renews its row.
const ROUNDS_PER_RENEWAL: u32 = registry::BUCKETS as u32;
/// Every second request to a bucket asks for all rows, because a subgroup's size does not count as news. Tuned by hand: every two
/// minutes.
const ALL_ROWS_EVERY: u32 = 2;
/// Every so many rounds (two minutes), a leader checks whether somebody else has registered its subgroup.
///
/// This is often enough, because its requests to the buckets reveal a rival too.
const RIVAL_CHECK_EVERY: u32 = 8;
/// Length of a settled leader's round.
pub(super) const ROUND_LASTS: Duration =
    Duration::from_secs(registry::RENEW_EVERY.as_secs() / ROUNDS_PER_RENEWAL as u64);

/// Open requests to the registry.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct RegistryRequests<P> {
    /// The bucket of each unanswered request for news, by token.
    buckets: BTreeMap<u64, u8>,
    /// Whether there are more leaders than fit into one answer.
    is_crowded: bool,
    /// Searches for the leader of one subgroup.
    pub(super) searches: BTreeMap<u64, LeaderSearch<P>>,
    /// Leaders that the directory wants to ask, by subgroup.
    pub(super) wanted: BTreeMap<OverlayAddr, WantedLeader<P>>,
}

impl<P: Peer> Subgroups<P> {
    /// Returns this leader's row for the registry.
    pub(super) fn own_row(&self, ctx: &SubgroupCtx<'_, P>) -> Option<LeaderRow<P>> {
        Some(self.unsigned_row(ctx)?.sign(ctx.keys))
    }

    /// Signs this leader's statement again, so that it expires within [`ROW_LASTS`].
    fn shorten_statement(&self, ctx: &SubgroupCtx<'_, P>, statement: &Statement<P>) -> Option<Statement<P>> {
        // Leaders compare these times, so they must grow with each new statement.
        let age = ctx.unix.saturating_sub(statement.expires.saturating_sub(STATEMENT_LASTS));
        let expires = (ctx.unix - age % SIGN_ROW_EVERY).saturating_add(ROW_LASTS);
        let paid = ctx.keys.find_join_proof(&self.config.cost, week_of(expires))?;
        Some(Statement { expires, paid, ..statement.clone() }.sign(ctx.keys))
    }

    fn unsigned_row(&self, ctx: &SubgroupCtx<'_, P>) -> Option<LeaderRow<P>> {
        let (home, _) = (self.home()?, self.leading.as_ref()?);
        let statement = home.leader()?;
        Some(LeaderRow {
            // On the last day of a week, the proof of work for the shorter one may take a moment.
            statement: self.shorten_statement(ctx, statement).map_or_else(|| statement.clone(), Into::into),
            term: home.list.term,
            size: u16::try_from(home.list.size()).unwrap_or(u16::MAX),
            full: u16::try_from(self.full_size()).unwrap_or(u16::MAX),
            signature: Default::default(),
        })
    }

    /// Registers and looks for other leaders. A settled leader does one part of it in each round.
    pub(super) fn use_registry(&mut self, ctx: &mut SubgroupCtx<'_, P>, settled: Option<u32>) {
        if self.circle.is_some() {
            return;
        }
        self.register(ctx, settled.is_none_or(|round| round.is_multiple_of(ROUNDS_PER_RENEWAL)));
        match settled {
            Some(round) => self.ask_buckets_again(ctx, round),
            None => self.ask_buckets(ctx),
        }
        // Check for another leader of this subgroup.
        let recipients = match settled {
            Some(round) if !round.is_multiple_of(RIVAL_CHECK_EVERY) => return,
            Some(round) => Recipients::Only((round / RIVAL_CHECK_EVERY % u32::from(COPIES)) as u8),
            None => ALL_COPIES,
        };
        if let Some(subgroup) = self.home().map(Membership::subgroup) {
            let token = self.next_number();
            let payload = to_bytes(&RegistryRequest::<P>::Find(FindRows { most: 1, known: None }));
            ctx.out.emit(SubgroupEvent::AskRegistry { token, recipients, to: subgroup, payload });
        }
    }

    /// Renews this leader's row, at the subgroup's address and in its bucket, if it is due or has changed.
    fn register(&mut self, ctx: &mut SubgroupCtx<'_, P>, due: bool) {
        let Some(row) = self.unsigned_row(ctx) else { return };
        let Some(leading) = &mut self.leading else { return };
        let digest = registry::digest(std::iter::once(&row));
        if leading.registered.replace(digest) == Some(digest) && !due {
            return;
        }
        let subgroup = row.statement.subgroup;
        self.send_registration(ctx, subgroup, &RegistryRequest::Register(row.sign(ctx.keys)));
    }

    /// Sends a request to all copies of the subgroup's address and of its bucket.
    pub(super) fn send_registration(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        subgroup: OverlayAddr,
        request: &RegistryRequest<P>,
    ) {
        let payload = to_bytes(request);
        for to in [subgroup, registry::bucket_of(&self.config.network, subgroup)] {
            let token = self.next_number();
            ctx.out.emit(SubgroupEvent::AskRegistry { token, recipients: ALL_COPIES, to, payload: payload.clone() });
        }
    }

    /// Asks each copy of all buckets for all rows. A copy may lack some, because its owner has just changed.
    pub(super) fn ask_buckets(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        for bucket in 0..registry::BUCKETS {
            for copy in 0..COPIES {
                self.ask_bucket(ctx, bucket, Recipients::Only(copy), None);
            }
        }
    }

    /// Asks one copy of a bucket for unknown rows.
    fn ask_buckets_again(&mut self, ctx: &mut SubgroupCtx<'_, P>, round: u32) {
        self.requests.buckets.clear();
        let turn = round / ROUNDS_PER_RENEWAL;
        let crowded = std::mem::take(&mut self.requests.is_crowded);
        for bucket in
            (0..registry::BUCKETS).filter(|bucket| crowded || u32::from(*bucket) == round % ROUNDS_PER_RENEWAL)
        {
            let known = (!turn.is_multiple_of(ALL_ROWS_EVERY)).then(|| self.leaders.digest_of_bucket(ctx.now, bucket));
            let copy = if crowded { round } else { turn } % u32::from(COPIES);
            self.ask_bucket(ctx, bucket, Recipients::Only(copy as u8), known);
        }
    }

    fn ask_bucket(&mut self, ctx: &mut SubgroupCtx<'_, P>, bucket: u8, recipients: Recipients, known: Option<u64>) {
        let token = self.next_number();
        if known.is_some() {
            self.requests.buckets.insert(token, bucket);
        }
        let payload = to_bytes(&RegistryRequest::<P>::Find(FindRows { most: MAX_ROWS as u16, known }));
        let to = registry::bucket_address(&self.config.network, bucket);
        ctx.out.emit(SubgroupEvent::AskRegistry { token, recipients, to, payload });
    }

    /// Handles an answer from the registry.
    pub fn on_registry_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, token: u64, result: Result<Vec<u8>, Failure>) {
        let bucket = self.requests.buckets.remove(&token);
        let answer = result.ok().and_then(|bytes| from_bytes::<Rows<P>>(&bytes).ok());
        if let (Some(bucket), Some(Rows { same: true, .. })) = (bucket, &answer) {
            return self.leaders.extend_bucket(ctx.now, bucket);
        }
        let rows = answer.map(|rows| rows.rows.into_inner()).unwrap_or_default();
        self.requests.is_crowded |= rows.len() >= MAX_ROWS;
        let rows: Vec<_> = rows.into_iter().filter(|row| row.is_valid(ctx.keys, &self.config.cost, ctx.unix)).collect();
        if self.on_copy_answer(ctx, token, &rows) {
            return;
        }
        for row in &rows {
            self.leaders.learn(ctx.now, row.clone());
            self.on_rival(ctx, row.statement.subgroup, row.statement.contact.clone(), row.term);
        }
        self.report_found_leaders(ctx);
        for place in Place::BOTH {
            if matches!(self.state(place).stage, Stage::Listing) && !rows.is_empty() {
                self.retry_soon(ctx, place);
            }
        }
        self.greet_leaders(ctx);
    }
}
