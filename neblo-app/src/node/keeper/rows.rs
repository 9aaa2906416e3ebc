//! Announces the keeper and its copies in the open, and withdraws rows that an earlier run has left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_behaviour::swarm::{Announcement, Handle, Hit, Offer, PublicationId};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Keeper;
use crate::{
    kept_files::KeptFolder,
    metadata::{
        inside::FileList,
        keeper::{CopyMark, KeeperMark},
        lease::LeaseId,
    },
    problem::NodeProblem,
    store::{CopyState, KeptCopy},
    tasks,
};

/// Most copies that one round announces. The next round follows at once.
const AT_ONCE: usize = 256;
/// A row counts as stale once it has had no offer for this long. An ordinary withdrawal reaches the catalogue sooner.
const STALE_AFTER: Duration = Duration::from_secs(2);
/// Time between two tries to withdraw it.
const WITHDRAW_EVERY: Duration = Duration::from_secs(30);

/// The rows of one copy. Dropping this withdraws them, and ends their streams.
#[derive(Debug)]
struct OfferedCopy {
    /// The first is the one that streams lead to. The others list a folder's files.
    offers: Vec<Offer>,
    is_whole: bool,
    last_day: u32,
    /// The day of its last renewal. The row follows a day later, so that its time shows nobody when the publisher was online.
    renewed_day: u32,
    ended: CancellationToken,
    _guard: DropGuard,
}

#[derive(Debug, Default)]
pub(super) struct OfferedCopies {
    /// Says that this node is a keeper.
    keeper: Option<Offer>,
    copies: BTreeMap<LeaseId, OfferedCopy>,
    ids: BTreeMap<PublicationId, LeaseId>,
    /// Listed rows of this keeper without an offer, each with the time of the next try to withdraw it.
    stale: BTreeMap<PublicationId, Instant>,
    /// Whether some copies still wait for their rows.
    is_behind: bool,
}

impl OfferedCopies {
    pub(super) fn find(&self, publication: &PublicationId) -> Option<(LeaseId, CancellationToken)> {
        let id = *self.ids.get(publication)?;
        Some((id, self.copies.get(&id)?.ended.clone()))
    }

    pub(super) fn remove(&mut self, id: LeaseId) {
        if let Some(offer) = self.copies.remove(&id).as_ref().and_then(|copy| copy.offers.first()) {
            self.ids.remove(&offer.id());
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { stale: std::mem::take(&mut self.stale), ..Self::default() };
    }

    pub(super) fn note_renewal(&mut self, id: LeaseId, today: u32) {
        self.copies.get_mut(&id).into_iter().for_each(|copy| copy.renewed_day = today);
    }

    pub(super) fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    fn is_current(&self, copy: &KeptCopy, today: u32) -> bool {
        self.copies.get(&copy.id).is_some_and(|offered| {
            let has_lease = offered.last_day == copy.last_day || offered.renewed_day == today;
            has_lease && offered.is_whole == (copy.state == CopyState::Whole)
        })
    }

    fn insert(&mut self, copy: &KeptCopy, offers: Vec<Offer>) {
        let before = self.copies.remove(&copy.id);
        before.iter().filter_map(|it| it.offers.first()).for_each(|offer| _ = self.ids.remove(&offer.id()));
        self.ids.extend(offers.first().map(|offer| (offer.id(), copy.id)));
        // Streams to the last row go on.
        let ended = before.map(|before| before._guard.disarm()).unwrap_or_default();
        let (is_whole, last_day, _guard) = (copy.state == CopyState::Whole, copy.last_day, ended.clone().drop_guard());
        self.copies.insert(copy.id, OfferedCopy { offers, is_whole, last_day, renewed_day: 0, ended, _guard });
    }
}

/// A damaged folder still serves its other files.
fn is_served(copy: &KeptCopy) -> bool {
    copy.state == CopyState::Whole || copy.state == CopyState::Damaged && copy.is_folder
}

impl Keeper {
    fn open_handle(&self) -> Handle {
        self.node.handle().clone().without_anonymity()
    }

    /// Derives the secret of a row. After a restart, the keeper takes over the same rows.
    fn derive_secret(&self, name: &[u8]) -> [u8; 32] {
        let seed = blake3::derive_key("neblo 1 keeper rows", self.shared.identity.secret().as_ref());
        *blake3::keyed_hash(&seed, name).as_bytes()
    }

    fn describe_keeper(&self) -> Announcement {
        let row = Announcement { secret: self.derive_secret(&[]), payload: Vec::new(), expiry_day: u32::MAX };
        Announcement { payload: KeeperMark::encode(&self.shared.identity, &row.key()), ..row }
    }

    /// Writes the rows of a copy. `None` if it lacks its list of files. Blocks on the disk.
    fn describe_copy(&self, copy: &KeptCopy, folder: &KeptFolder) -> Option<Vec<Announcement>> {
        let announce = |name: &[u8], payload| Announcement {
            secret: self.derive_secret(name),
            payload,
            expiry_day: copy.last_day,
        };
        let row = announce(&copy.id.to_bytes(), Vec::new());
        let mark = CopyMark::sign(&self.shared.identity, &row.key(), copy.id, copy.state == CopyState::Whole);
        let mut rows =
            vec![Announcement { payload: mark.add_to(&self.node.store().kept_payload(copy.id).ok()??)?, ..row }];
        if copy.is_folder {
            let manifest = folder.find(&copy.id.key).read_manifest(&copy.root)?;
            let (lists, _) =
                FileList::encode_all(copy.root, manifest.files().iter().map(|it| (it.path.as_str(), it.len)));
            rows.extend(lists.into_iter().map(|list| announce(&list.clone(), list)));
        }
        Some(rows)
    }

    /// Gives each copy the rows that its state calls for.
    pub(super) async fn announce_copies(&self, folder: &KeptFolder) -> Result<(), NodeProblem> {
        let (handle, today) = (self.open_handle(), self.node.today());
        let due: Vec<KeptCopy> = {
            let state = &mut *self.state();
            if state.settings.is_none() {
                return Ok(());
            }
            state.offered.keeper.get_or_insert_with(|| handle.offer(self.describe_keeper()));
            state.copies.values().filter(|copy| !is_served(copy)).for_each(|copy| state.offered.remove(copy.id));
            let due = state.copies.values().filter(|copy| is_served(copy) && !state.offered.is_current(copy, today));
            due.take(AT_ONCE).copied().collect()
        };
        let (keeper, read_from) = (self.clone(), folder.clone());
        let describe =
            move || Ok(due.into_iter().map(|copy| (copy, keeper.describe_copy(&copy, &read_from))).collect());
        let described: Vec<(KeptCopy, Option<Vec<Announcement>>)> = self.node.run_at(&folder.0, describe).await?;
        let is_behind = described.len() == AT_ONCE && described.iter().any(|(_, rows)| rows.is_some());
        for (copy, rows) in described {
            let Some(rows) = rows else {
                self.state().offered.remove(copy.id);
                self.mark_damaged(copy.id).await;
                continue;
            };
            let mut state = self.state();
            if state.copies.get(&copy.id) == Some(&copy) {
                state.offered.insert(&copy, rows.into_iter().map(|row| handle.offer(row)).collect());
            }
        }
        self.state().offered.is_behind = is_behind;
        if is_behind {
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    /// Withdraws this keeper's listed rows that have no offer. A circle would list them for a week.
    pub(super) fn withdraw_stale_rows(&self) {
        let me = self.node.net.peer_id();
        let (mut rows, mut folders) = (Vec::new(), BTreeSet::new());
        {
            let (leases, offered) = (self.node.catalogue.leases.read(), &mut self.state().offered);
            if offered.is_behind {
                return;
            }
            let copies = leases.iter().filter(|row| row.holder.is_some_and(|holder| holder.keeper == me));
            let copies = copies.map(|row| (&row.hit, row.lease.id.to_bytes(), Some(row.root)));
            let own = leases.keepers().filter(|(keeper, _)| *keeper == me && offered.keeper.is_none());
            let mut stale = BTreeMap::new();
            for (hit, name, root) in copies.chain(own.map(|(_, hit)| (hit, Vec::new(), None))) {
                let (id, now) = (hit.id(), Instant::now());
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
            let all = self.node.handle().catalogue().list();
            let lists =
                all.iter().filter(is_meant).map(|hit| (hit.key, repeat_row(hit, self.derive_secret(&hit.payload))));
            rows.extend(lists.filter(|(key, row)| row.key() == *key).map(|(_, row)| row));
        }
        for row in rows {
            // Only the node that has announced a row can withdraw it. Dropping the offer does that.
            let offer = self.open_handle().offer(row);
            tasks::spawn(async move { offer.wait_until_held(Duration::ZERO).await });
        }
    }
}

fn repeat_row(hit: &Hit, secret: [u8; 32]) -> Announcement {
    Announcement { secret, payload: hit.payload.to_vec(), expiry_day: hit.expiry_day }
}
