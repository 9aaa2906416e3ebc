//! Knows which copies an order would delete, although no other computer is known to have them.

use std::sync::Arc;

use super::{
    Keeper,
    choices::{match_target, read_order},
    copies::KeepOrder,
    ledger::Ledger,
};
use crate::{
    formats::metadata::kept_copy::{CopyState, KeptCopy, Standing},
    model::KeepRequest,
    problem::NodeProblem,
    storage::index::Leases,
};

impl Keeper {
    /// Names the last copies that would go with these settings, and with these refusals.
    pub(crate) fn list_last_copies(
        &self,
        settings: Option<KeepRequest>,
        refused: &[String],
    ) -> Result<Vec<String>, NodeProblem> {
        let order = settings.map(|request| read_order(request, self.node.data.path().to_owned())).transpose()?;
        let mut keepers = self.node.keepers.borrow().present.clone();
        keepers.remove(&self.node.net.peer_id());
        let leases = self.node.catalogue.leases.read();
        let ledger = self.copies().ledger();
        let mut ending = list_ending(&ledger, order, refused, self.node.today());
        ending.retain(|copy| is_last(copy, &leases, |keeper| keepers.contains(keeper)));
        Ok(ending.iter().map(|copy| copy.metadata.name.clone()).collect())
    }
}

fn list_ending<'a>(
    ledger: &'a Ledger,
    order: Option<KeepOrder>,
    refused: &[String],
    today: u32,
) -> Vec<&'a Arc<KeptCopy>> {
    let mut ending = match order {
        Some(KeepOrder::Off) => ledger.copies.values().collect(),
        Some(KeepOrder::On { size: Some(size), .. }) => {
            ledger.find_surplus(size, today).into_iter().flat_map(|it| ledger.list_evicted(it)).collect()
        }
        Some(KeepOrder::On { size: None, .. }) | None => Vec::new(),
    };
    for target in refused {
        let is_meant = match_target(target);
        for named in ledger.copies.values().filter(|copy| is_meant(&copy.metadata.name, &copy.root())) {
            ending.extend(ledger.list_versions(named.id().key));
        }
    }
    ending
}

/// Whether a copy may be the last one. A publisher whose keepers serve her has no row, so nobody knows whether she still has the files.
fn is_last(copy: &KeptCopy, leases: &Leases, is_other_keeper_here: impl Fn(&libp2p::PeerId) -> bool) -> bool {
    if copy.is_previews() || copy.state == CopyState::Fetching || copy.standing == Standing::Removed {
        return false;
    }
    if copy.retains_files() && (copy.has_retained_files || !copy.is_shared()) {
        return true;
    }
    let has_other_source = leases.rows(copy.id()).any(|row| match row.holder {
        Some(holder) => holder.is_whole && is_other_keeper_here(&holder.keeper),
        // A row outlasts its publisher, and a keeper adopts what has none any more.
        None => !copy.is_adopted,
    });
    copy.is_shared() && !has_other_source
}
