//! Tells the user what this node keeps.

use super::{Keeper, ledger::Ledger};
use crate::{
    formats::metadata::kept_copy::{CopyState, KeptCopy, Standing},
    model::{KeeperStatus, KeeperSummary, KeeperTrouble, KeptPublication, KeptState, LeftFolder},
    problem::NodeProblem,
    storage::store::Store,
};

/// Days before its end on which a copy gets a warning. A publisher who is online renews it earlier.
const WARN_DAYS: u32 = 7;

pub(super) fn describe_state(ledger: &Ledger, copy: &KeptCopy, today: u32) -> KeptState {
    match copy.state {
        _ if !copy.is_shared() => KeptState::Replaced,
        _ if !ledger.is_live(copy, today) => KeptState::Ended,
        CopyState::Fetching => KeptState::Fetching,
        CopyState::Whole => KeptState::Kept,
        CopyState::Damaged => KeptState::Damaged,
    }
}

fn ends_soon(ledger: &Ledger, copy: &KeptCopy, today: u32) -> bool {
    let is_served = !copy.is_adopted && copy.state != CopyState::Fetching && ledger.is_live(copy, today);
    is_served && ledger.find_end_day(copy, today) < today.saturating_add(WARN_DAYS)
}

impl Keeper {
    fn diagnose(&self) -> Option<KeeperTrouble> {
        let (trouble, is_attached) = (self.copies().diagnose(), self.copies().attached());
        trouble.or_else(|| is_attached.and(self.state().trouble.clone()))
    }

    /// Counts the copies that need the user's attention. `None` unless this node is a keeper.
    pub(in crate::node) fn summarize(&self) -> Option<KeeperSummary> {
        self.folder()?;
        let (today, no_room) = (self.node.today(), self.state().left_out);
        let mut summary = KeeperSummary { trouble: self.diagnose(), no_room, ..KeeperSummary::default() };
        let ledger = self.copies().ledger();
        summary.size = Some(ledger.size);
        for copy in ledger.copies.values().filter(|it| !it.is_previews()) {
            let state = describe_state(&ledger, copy, today);
            summary.kept += usize::from(state == KeptState::Kept);
            summary.damaged += usize::from(state == KeptState::Damaged);
            summary.ended += usize::from(state == KeptState::Ended);
            summary.retained += usize::from(copy.has_retained_files && copy.retains_files());
            summary.ending += usize::from(ends_soon(&ledger, copy, today));
            summary.unchecked += usize::from(state == KeptState::Kept && ledger.is_check_due(copy, today));
        }
        Some(summary)
    }

    pub(crate) async fn report(&self) -> Result<KeeperStatus, NodeProblem> {
        let refused = self.node.store().run(Store::refused_copies).await?;
        let mut refused: Vec<_> = refused.into_iter().map(|it| it.name).collect();
        refused.sort();
        refused.dedup();
        let leftovers = self.copies().list_leftovers();
        let left_behind =
            leftovers.into_iter().map(|it| LeftFolder { dir: it.path.display().to_string(), moves: it.is_wanted });
        let status = KeeperStatus { refused, left_behind: left_behind.collect(), ..KeeperStatus::default() };
        let Some((folder, summary)) = self.folder().zip(self.summarize()) else { return Ok(status) };
        let (today, waiting) = (self.node.today(), self.state().waiting);
        let (is_exposed, disk_size) = (self.copies().is_exposed(), self.copies().disk_size());
        let ledger = self.copies().ledger();
        let describe = |copy: &KeptCopy| KeptPublication {
            name: copy.metadata.name.clone(),
            size: copy.metadata.size,
            collection: copy.is_folder(),
            link: copy.metadata.link(&self.node.config().network).to_string(),
            state: describe_state(&ledger, copy, today),
            last_day: ledger.find_end_day(copy, today),
            ends_soon: ends_soon(&ledger, copy, today),
            is_adopted: copy.is_adopted,
            has_retained_files: copy.has_retained_files && copy.retains_files(),
            is_changed: copy.standing == Standing::Changed,
        };
        let mut copies: Vec<_> = ledger.copies.values().filter(|it| !it.is_previews()).map(|it| describe(it)).collect();
        copies.sort_by(|one, other| (&one.name, !one.is_changed).cmp(&(&other.name, !other.is_changed)));
        Ok(KeeperStatus {
            size: Some(ledger.size),
            used: ledger.count_used(),
            dir: Some(folder.0.display().to_string()),
            trouble: summary.trouble,
            waiting,
            no_room: summary.no_room,
            unchecked: summary.unchecked,
            is_exposed,
            smaller_disk: disk_size.filter(|size| *size < ledger.size),
            copies,
            ..status
        })
    }
}
