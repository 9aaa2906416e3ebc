//! Opens streams to the sources of one copy. A keeper does that in the open, so its user's paths carry none of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use neblo_behaviour::swarm::{AnonymousStream, Hit};
use parking_lot::Mutex;
use rand::seq::SliceRandom;

use super::{Keeper, growth::Growth};
use crate::{
    formats::metadata::lease::LeaseId,
    node::steering::{MovingStream, Steering, has_moved, rank_row},
    streams::transfer::{NoMoreSources, Sources, StreamEnd, keeping::FOR_A_COPY},
};

/// Most rows that a keeper tries for one stream. Anybody can repeat a lease in a row of their own.
const MAX_TRIED: usize = 8;

/// The rows with one lease: other keepers first, then the publisher. A row with the same root but another lease does not count.
pub(super) struct CopySources {
    keeper: Keeper,
    id: LeaseId,
    growth: Arc<Growth>,
    steering: Steering,
    /// The stream of a publisher that hands the copy over. The lock only keeps a job `Sync`.
    deposit: Mutex<Option<AnonymousStream>>,
    last: Option<[u8; 32]>,
    /// The keys of rows whose source has refused, or has sent wrong data.
    excluded: BTreeSet<[u8; 32]>,
}

impl CopySources {
    pub(super) fn new(keeper: Keeper, id: LeaseId, growth: Arc<Growth>, deposit: Option<AnonymousStream>) -> Self {
        let counted = growth.clone();
        let steering = Steering::for_copy(keeper.node.clone(), id, move || counted.count_lacking());
        Self { keeper, id, growth, steering, deposit: deposit.into(), last: None, excluded: BTreeSet::new() }
    }

    fn list_hits(&self) -> Vec<Hit> {
        let node = &self.keeper.node;
        let (present, me) = (node.keepers.borrow().present.clone(), node.net.peer_id());
        let mut rows: Vec<_> =
            node.catalogue.leases.read().rows(self.id).map(|row| (row.holder, row.hit.clone())).collect();
        rows.retain(|(holder, hit)| {
            holder.is_none_or(|it| it.keeper != me && present.contains(&it.keeper)) && !self.excluded.contains(&hit.key)
        });
        rows.shuffle(&mut rand::rng());
        rows.sort_by_key(|(holder, _)| rank_row(*holder));
        rows.into_iter().take(MAX_TRIED).map(|(_, hit)| hit).collect()
    }
}

impl Sources for CopySources {
    type Stream = MovingStream<AnonymousStream>;

    async fn open(&mut self) -> Result<Self::Stream, NoMoreSources> {
        if let Some(stream) = self.deposit.get_mut().take() {
            return Ok(MovingStream::fixed(stream, self.keeper.node.clock().clone()));
        }
        let handle = self.keeper.node.handle().clone().without_anonymity();
        let early = if self.keeper.state().urgent == Some(self.id) { &[] } else { FOR_A_COPY };
        self.last = None;
        let mut opened = self.steering.connect(&handle, early).await;
        let mut hits = self.list_hits().into_iter();
        while opened.is_none()
            && let Some(hit) = hits.next()
        {
            opened = handle.connect_early(&hit, true, early).await.ok();
            self.steering.record_listed(&hit);
            self.last = Some(hit.key);
        }
        let (stream, _) = opened.ok_or_else(|| NoMoreSources { why: "no source answers".to_owned() })?;
        self.growth.record_source();
        Ok(self.steering.watch(stream, handle, self.keeper.node.net.watch_faster_paths()))
    }

    fn report_end(&mut self, end: &StreamEnd) {
        if !has_moved(end) {
            self.steering.record_end(end);
        }
        self.excluded.extend(self.last.take().filter(|_| end.is_publishers_fault()));
    }
}
