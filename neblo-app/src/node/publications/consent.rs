//! Takes back the consent to weak anonymity that publications have from their commands.

use super::ledger::Event;
use crate::{node::publications::Publications, problem::NodeProblem};

impl Publications {
    /// Counts the publications with a consent. Previews count with their folder.
    pub(in crate::node) fn count_consents(&self) -> usize {
        self.executor.lock_refreshed().count_consents()
    }

    /// Lets their new versions, edits and renewals wait for four people.
    pub(in crate::node) async fn withdraw_consent(&self) -> Result<(), NodeProblem> {
        let rows = self.executor.select(|slot| slot.has_consent().then_some(slot.record.version.publication.row));
        self.executor.apply_to_each(rows, || Event::ConsentWithdrawn).await
    }
}
