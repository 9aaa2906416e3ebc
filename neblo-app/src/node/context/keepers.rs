//! Knows which keepers are here and what they keep, and takes no first relay from them.

use std::collections::BTreeSet;
use std::sync::Arc;

use libp2p::PeerId;
use neblo_behaviour::internal::{AnonymousStream, Finder, HandleExt, Hit};
use neblo_behaviour::{Failure, Handle};

use super::Context;
use crate::{
    formats::metadata::{
        Metadata,
        keeper::{CopyMark, Declined, KeeperMark},
        lease::{Lease, LeaseId, LeaseKey, choose_last_day},
    },
    model::{KeeperAnswer, KeptCause, StillKept},
    storage::content::Root,
};

/// Tries to open a stream to a keeper that is here. Each has half as much time again as the last, for slow lines and busy computers.
const MAX_CONNECT_TRIES: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::node) struct Keepers {
    /// All that have a row. In a circle, a row stays for days after its keeper has left.
    pub(in crate::node) listed: BTreeSet<PeerId>,
    pub(in crate::node) present: BTreeSet<PeerId>,
}

/// Creates a finder that tries these hits, and looks for no others.
pub(in crate::node) fn create_finder_of(handle: &Handle, hits: Vec<Hit>) -> Finder {
    handle.find(Vec::new(), 0, |_| true).with_hits(hits)
}

/// Reads which keeper has signed a hit. It asks no catalogue, because a hit from leaders may be in none.
pub(super) fn read_keeper(hit: &Hit) -> Option<PeerId> {
    match read_copy(hit) {
        Some((_, keeper)) => Some(keeper),
        None => KeeperMark::read(&hit.payload, &hit.key),
    }
}

/// Reads the version and the keeper of a hit that is a copy.
fn read_copy(hit: &Hit) -> Option<(LeaseId, PeerId)> {
    let metadata = Metadata::decode(&hit.payload).ok()?;
    let lease = Lease::read(&hit.payload, &metadata)?;
    let holder = CopyMark::read(&hit.payload, &hit.key, lease.id)?;
    Some((lease.id, holder.keeper))
}

impl Context {
    /// Follows the keepers until the node stops.
    pub(in crate::node) async fn keep_watching_keepers(self: Arc<Self>) {
        let mut changes = self.catalogue.watch();
        let mut watcher = self.watcher.clone();
        loop {
            let listed: BTreeSet<_> = self.catalogue.leases.read().keepers().map(|(keeper, _)| *keeper).collect();
            let mut present = listed.clone();
            if self.is_in_circle() && !listed.is_empty() {
                let members = watcher.get().members;
                present.retain(|keeper| members.contains(keeper));
            }
            if listed != self.keepers.borrow().listed {
                let others = listed.iter().copied().filter(|keeper| *keeper != self.net.peer_id());
                let _has_stopped = self.handle().avoid_first_relays(others.collect()).await;
            }
            let (is_idle, now) = (listed.is_empty(), Keepers { listed, present });
            self.keepers.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() { return },
                changed = watcher.changed(), if !is_idle => if changed.is_err() { return },
            }
        }
    }

    /// Returns a function that says whether another keeper will take a version. That gives `None` while none is here.
    pub(in crate::node) fn read_keeper_answers(&self) -> impl Fn(LeaseId) -> Option<KeeperAnswer> + use<> {
        let (present, me) = (self.keepers.borrow().present.clone(), self.net.peer_id());
        let leases = self.catalogue.leases.read();
        let rows = leases.keepers().filter(|(keeper, _)| *keeper != me && present.contains(keeper));
        let lists: Vec<_> = rows.map(|(_, hit)| Declined::read(&hit.payload, &hit.key)).collect();
        move |id| {
            let answer = |list: &Option<Declined>| match list {
                Some(list) if list.contains(id) => KeeperAnswer::Declined,
                Some(list) if !list.is_cut => KeeperAnswer::Expected,
                _ => KeeperAnswer::Unknown,
            };
            lists.iter().map(answer).max()
        }
    }

    /// Opens a stream to one of a keeper's rows. `early` says what it is for.
    pub(in crate::node) async fn connect_to_keeper(
        &self,
        keeper: PeerId,
        hit: Hit,
        early: &[u8],
        allow_weak: bool,
    ) -> Result<AnonymousStream, Failure> {
        let mut finder = create_finder_of(&self.choose_handle(allow_weak), Vec::new());
        for _ in 0..MAX_CONNECT_TRIES {
            finder = finder.with_hits(vec![hit.clone()]);
            match finder.connect(early).await {
                Some((_, Ok((stream, true)))) => return Ok(stream),
                Some((_, Err(Failure::TimedOut))) if self.keepers.borrow().present.contains(&keeper) => {}
                Some((_, Err(failure))) => return Err(failure),
                _ => return Err(Failure::NoPath),
            }
        }
        Err(Failure::TimedOut)
    }

    /// Returns whether the catalogue lists a hit as the copy of a keeper that is here.
    pub(in crate::node) fn is_at_present_keeper(&self, hit: &Hit) -> bool {
        let holder = self.catalogue.leases.read().find_row((hit.subgroup, hit.registration)).and_then(|row| row.holder);
        holder.is_some_and(|holder| self.keepers.borrow().present.contains(&holder.keeper))
    }

    /// Finds a copy of some content that this node cannot revoke with its `own` keys. `lost` names a publication whose key is unreadable.
    pub(in crate::node) fn find_irrevocable_copy(
        &self,
        root: &Root,
        own: &BTreeSet<LeaseKey>,
        lost: Option<String>,
    ) -> Option<StillKept> {
        let leases = self.catalogue.leases.read();
        if let Some(name) = lost.filter(|_| self.is_in_circle()) {
            // A copy that waits for its batch has no row, and its keeper may be off.
            return Some(StillKept {
                name,
                last_day: choose_last_day(self.today()),
                cause: KeptCause::LostKey,
                reason: None,
            });
        }
        let copies = leases.rows_with_root(root).filter(|row| row.holder.is_some());
        let served =
            copies.filter(|row| !own.contains(&row.lease.id.key) && leases.find_revocation(row.lease.id).is_none());
        let hit = &served.max_by_key(|row| row.hit.expiry_day)?.hit;
        let name = Metadata::decode(&hit.payload).ok()?.name;
        Some(StillKept { name, last_day: hit.expiry_day, cause: KeptCause::OtherPublisher, reason: None })
    }

    /// Returns whether a hit is a copy that its publisher has taken back.
    pub(in crate::node) fn is_revoked_copy(&self, hit: &Hit) -> bool {
        read_copy(hit).is_some_and(|(id, _)| self.catalogue.leases.read().find_revocation(id).is_some())
    }
}
