//! Announces the keeper and its copies in the open, and withdraws rows that an earlier run has left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use neblo_behaviour::internal::{Announcement, HandleExt, Hit, Offer, OfferState, PublicationId};
use tokio_util::sync::CancellationToken;

use super::{Keeper, REVOCATIONS_ARRIVE_WITHIN, copies::Fault, ledger::CopyRow};
use crate::{
    formats::metadata::{
        inside::FileList,
        keeper::{CopyMark, Declined, KeeperMark},
        kept_copy::KeptCopy,
        lease::LeaseId,
    },
    problem::NodeProblem,
    storage::{content::Root, kept_files::KeptFolder},
    tasks,
};

/// Most copies whose rows are written together, and most stale rows that one round withdraws.
const AT_ONCE: usize = 256;
/// A row counts as stale once it has had no offer for this long. An ordinary withdrawal reaches the catalogue sooner.
const STALE_AFTER: Duration = Duration::from_secs(2);
/// Time between two tries to withdraw it.
const WITHDRAW_EVERY: Duration = Duration::from_secs(30);
/// Least time between two rows of the keeper itself. Any publisher can change what it declines.
const KEEPER_ROW_EVERY: Duration = Duration::from_secs(2);

/// The rows of one copy. Dropping this withdraws them.
#[derive(Debug)]
struct OfferedCopy {
    /// The first is the one that streams lead to. The others list a folder's files.
    offers: Box<[Offer]>,
    row: RowSummary,
    serves_from: Instant,
}

/// Tells the rows of one copy apart. Its leases differ in their last day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowSummary {
    last_day: u32,
    expiry_day: u32,
    is_whole: bool,
    withdrawn: usize,
}

impl From<CopyRow> for RowSummary {
    fn from(CopyRow { lease, expiry_day, is_whole, withdrawn }: CopyRow) -> Self {
        Self { last_day: lease.last_day, expiry_day, is_whole, withdrawn }
    }
}

/// The streams of one copy. Dropping this ends them.
#[derive(Debug)]
struct CopyStreams(Weak<CancellationToken>);

impl Drop for CopyStreams {
    fn drop(&mut self) {
        self.0.upgrade().inspect(|ended| ended.cancel());
    }
}

#[derive(Debug, Default)]
pub(super) struct OfferedCopies {
    /// Says that this node is a keeper, what it declines, and since when.
    keeper: Option<(Offer, Declined, Instant)>,
    /// The row before that one, until a leader holds the next. Without any, publishers would take the keeper for gone.
    earlier_keeper: Option<Offer>,
    copies: BTreeMap<LeaseId, OfferedCopy>,
    ids: BTreeMap<PublicationId, LeaseId>,
    /// Only copies that somebody fetches are among these.
    streams: BTreeMap<LeaseId, CopyStreams>,
    /// Listed rows of this keeper without an offer, each with the time of the next try to withdraw it.
    stale: BTreeMap<PublicationId, Instant>,
    /// Folders whose lists from an earlier run may name withdrawn files.
    unswept: BTreeSet<Root>,
}

impl OfferedCopies {
    /// Finds the copy of a row, and the token that ends its streams. There is none while members may still revoke it.
    pub(super) fn find(
        &mut self,
        publication: &PublicationId,
        now: Instant,
    ) -> Option<(LeaseId, Option<Arc<CancellationToken>>)> {
        let id = *self.ids.get(publication)?;
        Some((id, self.find_served(id, now)))
    }

    /// Returns the token that ends the streams of a copy, if it is served.
    pub(super) fn find_served(&mut self, id: LeaseId, now: Instant) -> Option<Arc<CancellationToken>> {
        self.copies.get(&id).filter(|copy| copy.serves_from <= now)?;
        if let Some(ended) = self.streams.get(&id).and_then(|streams| streams.0.upgrade()) {
            return Some(ended);
        }
        let ended = Arc::new(CancellationToken::new());
        self.streams.insert(id, CopyStreams(Arc::downgrade(&ended)));
        Some(ended)
    }

    fn remove(&mut self, id: LeaseId) {
        self.streams.remove(&id);
        if let Some(offer) = self.copies.remove(&id).as_ref().and_then(|copy| copy.offers.first()) {
            self.ids.remove(&offer.id());
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { stale: std::mem::take(&mut self.stale), ..Self::default() };
    }

    pub(super) fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    fn insert(&mut self, copy: &KeptCopy, row: CopyRow, offers: Box<[Offer]>, was_unlisted: bool, now: Instant) {
        let before = self.copies.remove(&copy.id());
        before.iter().filter_map(|it| it.offers.first()).for_each(|offer| _ = self.ids.remove(&offer.id()));
        self.ids.extend(offers.first().map(|offer| (offer.id(), copy.id())));
        self.unswept.extend((before.is_none() && row.withdrawn > 0).then_some(copy.root()));
        let wait = if was_unlisted { REVOCATIONS_ARRIVE_WITHIN } else { Duration::ZERO };
        let serves_from = before.as_ref().map_or(now + wait, |before| before.serves_from);
        // Streams to the last row go on.
        self.copies.insert(copy.id(), OfferedCopy { offers, row: row.into(), serves_from });
    }

    pub(super) fn is_keepers_row(&self, id: PublicationId) -> bool {
        self.keeper.iter().map(|(offer, ..)| offer).chain(&self.earlier_keeper).any(|offer| offer.id() == id)
    }
}

impl Keeper {
    fn offer(&self, row: Announcement) -> Offer {
        Offer::new(self.shared.open_handle.clone(), row)
    }

    /// Derives the secret of a row. After a restart, the keeper takes over the same rows.
    fn derive_secret(&self, name: &[u8]) -> [u8; 32] {
        let seed = blake3::derive_key("neblo 1 keeper rows", self.shared.identity.secret().as_ref());
        *blake3::keyed_hash(&seed, name).as_bytes()
    }

    /// Announces that this node is a keeper, with what it declines.
    fn announce_keeper(&self) {
        let clock = self.node.clock();
        let state = &mut *self.state();
        let (offered, identity) = (&mut state.offered, &self.shared.identity);
        if let Some((offer, declined, since)) = &offered.keeper {
            if offer.state() != OfferState::Held {
                return;
            }
            offered.earlier_keeper = None;
            if *declined == state.declined || clock.elapsed(*since) < KEEPER_ROW_EVERY {
                return;
            }
        }
        let row = Announcement { secret: self.derive_secret(&[]), payload: Vec::new(), expiry_day: u32::MAX };
        let payload = state.declined.add_to(KeeperMark::encode(identity, &row.key()), identity, &row.key());
        let keeper = (self.offer(Announcement { payload, ..row }), state.declined.clone(), clock.now());
        offered.earlier_keeper = offered.keeper.replace(keeper).map(|(offer, ..)| offer);
    }

    /// Writes the rows of a copy. `None` if it counts as whole, but lacks its list of files. Blocks on the disk.
    fn describe_copy(&self, copy: &KeptCopy, row: CopyRow, folder: &KeptFolder) -> Option<Vec<Announcement>> {
        let announce = |name: &[u8], payload| Announcement {
            secret: self.derive_secret(name),
            payload,
            expiry_day: row.expiry_day,
        };
        let first = announce(&copy.id().to_bytes(), Vec::new());
        let mark = CopyMark::sign(&self.shared.identity, &first.key(), copy.id(), row.is_whole);
        let mut rows = vec![Announcement { payload: mark.add_to(&copy.write_row(&row.lease)?)?, ..first }];
        if copy.is_folder() {
            let Some(manifest) = folder.find(&copy.id().key).read_manifest(&copy.root()) else {
                return (!row.is_whole).then_some(rows);
            };
            let files = manifest.files().iter().filter(|it| !copy.withdrawn.contains(&it.root));
            let (lists, _) = FileList::encode_all(copy.root(), files.map(|it| (it.path.as_str(), it.len)));
            rows.extend(lists.into_iter().map(|list| announce(&list.clone(), list)));
        }
        Some(rows)
    }

    /// Gives each copy the rows that the ledger calls for.
    pub(super) async fn announce_copies(&self, folder: &KeptFolder) -> Result<(), NodeProblem> {
        self.announce_keeper();
        for due in self.review_rows().chunks(AT_ONCE) {
            self.announce_due(due.to_vec(), folder).await?;
        }
        Ok(())
    }

    /// Withdraws the rows of copies that are no longer served. Returns the copies that need other rows than they have.
    fn review_rows(&self) -> Vec<(Arc<KeptCopy>, CopyRow)> {
        let today = self.node.today();
        let (ledger, offered) = (self.copies().ledger(), &mut self.state().offered);
        offered.streams.retain(|_, streams| streams.0.strong_count() > 0);
        let mut unlisted: Vec<_> =
            offered.copies.keys().filter(|id| !ledger.copies.contains_key(id)).copied().collect();
        let mut due = Vec::new();
        for (id, copy) in ledger.copies.iter() {
            match (ledger.describe_row(copy, today), offered.copies.get(id)) {
                (Some(row), before) if before.is_none_or(|it| it.row != row.into()) => due.push((copy.clone(), row)),
                (None, Some(_)) => unlisted.push(*id),
                _ => {}
            }
        }
        let has_ended = |id| ledger.copies.get(id).is_some_and(|it| it.is_shared() && !ledger.is_live(it, today));
        if unlisted.iter().any(has_ended) {
            tracing::warn!(target: "neblo", "a copy for others is no longer served, because nobody has renewed it");
        }
        unlisted.into_iter().for_each(|id| offered.remove(id));
        due
    }

    async fn announce_due(&self, due: Vec<(Arc<KeptCopy>, CopyRow)>, folder: &KeptFolder) -> Result<(), NodeProblem> {
        let (keeper, read_from) = (self.clone(), folder.clone());
        let describe = move || {
            Ok(due.into_iter().map(|(copy, row)| (keeper.describe_copy(&copy, row, &read_from), copy, row)).collect())
        };
        let described: Vec<(Option<Vec<Announcement>>, _, _)> = self.node.run_at(&folder.0, describe).await?;
        for (rows, copy, row) in described {
            match rows {
                Some(rows) => {
                    let was_unlisted = self.copies().note_listed(copy.id());
                    let offers = rows.into_iter().map(|it| self.offer(it)).collect();
                    self.state().offered.insert(&copy, row, offers, was_unlisted, self.node.clock().now());
                }
                None => {
                    self.change(move |copies| copies.record_failure(copy.id(), &copy.root(), Fault::Missing)).await?
                }
            }
        }
        Ok(())
    }

    /// Withdraws this keeper's listed rows that have no offer. A circle would list them for a week.
    pub(super) fn withdraw_stale_rows(&self) {
        let me = self.node.net.peer_id();
        let (mut rows, mut folders);
        {
            let (leases, offered) = (self.node.catalogue.leases.read(), &mut self.state().offered);
            (rows, folders) = (Vec::new(), std::mem::take(&mut offered.unswept));
            let copies = leases.copies_at(me).map(|row| (&row.hit, row.lease.id.to_bytes(), Some(row.root)));
            let own = leases.keepers().filter(|(keeper, hit)| *keeper == me && !offered.is_keepers_row(hit.id()));
            let mut stale = BTreeMap::new();
            for (hit, name, root) in copies.chain(own.map(|(_, hit)| (hit, Vec::new(), None))) {
                let (id, now) = (hit.id(), self.node.clock().now());
                if offered.ids.contains_key(&id) {
                    continue;
                }
                let mut next_try = offered.stale.get(&id).copied().unwrap_or(now + STALE_AFTER);
                if next_try <= now && rows.len() < AT_ONCE {
                    rows.push(repeat_row(hit, self.derive_secret(&name)));
                    folders.extend(root);
                    next_try = now + WITHDRAW_EVERY;
                }
                stale.insert(id, next_try);
            }
            offered.stale = stale;
        }
        if !folders.is_empty() {
            let is_meant =
                |hit: &&Hit| FileList::decode(&hit.payload).is_some_and(|list| folders.contains(&list.folder));
            let all = self.node.handle().follow_rows().list();
            let lists =
                all.iter().filter(is_meant).map(|hit| (hit.key, repeat_row(hit, self.derive_secret(&hit.payload))));
            rows.extend(lists.filter(|(key, row)| row.key() == *key).map(|(_, row)| row));
        }
        for row in rows {
            // Only the node that has announced a row can withdraw it. Dropping the offer does that.
            let offer = self.offer(row);
            tasks::spawn(async move { offer.wait_until_held(Duration::ZERO).await });
        }
    }
}

fn repeat_row(hit: &Hit, secret: [u8; 32]) -> Announcement {
    Announcement { secret, payload: hit.payload.to_vec(), expiry_day: hit.expiry_day }
}
