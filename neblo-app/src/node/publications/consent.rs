//! Takes back the consent to weak anonymity that publications have from their commands.

use super::{ledger::Event, table::Slot};
use crate::{node::publications::Publications, problem::NodeProblem};

fn has_consent(slot: &Slot) -> bool {
    let version = &slot.record.version;
    version.publication.allow_weak
        || version.lessor.as_ref().and_then(|lessor| lessor.later).is_some_and(|later| later.allow_weak)
}

impl Publications {
    /// Counts the publications with a consent. Previews count with their folder.
    pub(in crate::node) fn count_consents(&self) -> usize {
        let is_counted =
            |slot: &Slot| has_consent(slot) && slot.record.version.publication.metadata.find_previewed().is_none();
        self.executor.select(|slot| is_counted(slot).then_some(())).len()
    }

    /// Lets their new versions, edits and renewals wait for four people.
    pub(in crate::node) async fn withdraw_consent(&self) -> Result<(), NodeProblem> {
        let rows = self.executor.select(|slot| has_consent(slot).then_some(slot.record.version.publication.row));
        self.executor.apply_to_each(rows, || Event::ConsentWithdrawn).await
    }
}
