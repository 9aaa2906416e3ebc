//! Opens streams to the sources of one copy. A keeper does that in the open, so its user's paths carry none of it.

use std::collections::BTreeSet;

use neblo_behaviour::swarm::{AnonymousStream, Hit};
use parking_lot::Mutex;
use rand::seq::SliceRandom;

use super::Keeper;
use crate::{
    formats::metadata::lease::LeaseId,
    streams::transfer::{NoMoreSources, Sources, StreamEnd, keeping::FOR_A_COPY},
};

/// Most rows that a keeper tries for one stream. Anybody can repeat a lease in a row of their own.
const MAX_TRIED: usize = 8;

/// The rows with one lease: other keepers first, then the publisher. A row with the same root but another lease does not count.
pub(super) struct CopySources {
    keeper: Keeper,
    id: LeaseId,
    /// The stream of a publisher that hands the copy over. The lock only keeps a job `Sync`.
    deposit: Mutex<Option<AnonymousStream>>,
    last: Option<[u8; 32]>,
    /// The keys of rows whose source has refused, or has sent wrong data.
    excluded: BTreeSet<[u8; 32]>,
}

impl CopySources {
    pub(super) fn new(keeper: Keeper, id: LeaseId, deposit: Option<AnonymousStream>) -> Self {
        Self { keeper, id, deposit: deposit.into(), last: None, excluded: BTreeSet::new() }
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
        rows.sort_by_key(|(holder, _)| holder.map_or(1, |holder| if holder.is_whole { 0 } else { 2 }));
        rows.into_iter().take(MAX_TRIED).map(|(_, hit)| hit).collect()
    }
}

impl Sources for CopySources {
    type Stream = AnonymousStream;

    async fn open(&mut self) -> Result<AnonymousStream, NoMoreSources> {
        if let Some(stream) = self.deposit.get_mut().take() {
            return Ok(stream);
        }
        let handle = self.keeper.node.handle().clone().without_anonymity();
        for hit in self.list_hits() {
            if let Ok((stream, _)) = handle.connect_early(&hit, true, FOR_A_COPY).await {
                self.last = Some(hit.key);
                return Ok(stream);
            }
        }
        Err(NoMoreSources { why: "no source answers".to_owned() })
    }

    fn report_end(&mut self, end: &StreamEnd) {
        self.excluded.extend(self.last.take().filter(|_| end.is_publishers_fault()));
    }
}
