//! Records the places whose data a migration handler is sending. A node that gets such a place back does not have all its data yet.

use neblo_protocol::address::AddrRange;
use neblo_protocol::interface::{Migration, placement};

use crate::swarm::shared::Shared;

/// Marks the places of a migration until it is dropped.
pub(super) struct RunningMigration<'a> {
    shared: &'a Shared,
    number: u64,
}

impl<'a> RunningMigration<'a> {
    pub(super) fn record(shared: &'a Shared, migration: &Migration) -> Self {
        let copy = migration.role.copy();
        let after = placement(migration.range.after, copy);
        let to = placement(migration.range.to, copy);
        let number = shared.next_number();
        shared.migrating.lock().insert(number, AddrRange { after, to });
        Self { shared, number }
    }
}

impl Drop for RunningMigration<'_> {
    fn drop(&mut self) {
        self.shared.migrating.lock().remove(&self.number);
    }
}
