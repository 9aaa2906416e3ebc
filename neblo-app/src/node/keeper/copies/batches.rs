//! Changes the copies that wait for a batch.

use std::sync::Arc;

use super::Copies;
use crate::formats::metadata::{kept_copy::KeptCopy, lease::Lease};

impl Copies {
    /// Takes an untrusted lease from a publisher who hands over for this batch. Returns its copy, if there is one.
    pub(in crate::node::keeper) fn renew_later(&self, lease: Lease, batch: u64, today: u32) -> Option<Arc<KeptCopy>> {
        let before = self.find(lease.id)?;
        let (renewed, row) = {
            let ledger = self.ledger();
            (ledger.renew(lease, true, today), ledger.describe_row(&before, today))
        };
        let renewed = renewed.filter(|_| lease.is_signed_for(&before.metadata));
        self.update(lease.id, |copy| {
            if renewed.is_some() {
                // Its row stays as it is until the batch, and so does the lack of one.
                (copy.lease, copy.earlier_lease) = (lease, row.map(|row| Box::new((row.lease, u32::MAX))));
                (copy.is_hidden, copy.batch) = (row.is_none(), Some(batch));
            } else if copy.is_hidden && !copy.is_whole() {
                copy.batch = Some(batch);
            }
        });
        self.tidy(true);
        self.find(lease.id)
    }

    /// Lets the copies of a batch appear. One that cannot be served now waits for the `next` batch, or it would appear alone.
    pub(in crate::node::keeper) fn release_batch(&self, batch: u64, next: u64, today: u32) {
        let (is_attached, day) = (self.attached().is_some(), u32::try_from(batch / 86_400).ok());
        let release = |copy: &Arc<KeptCopy>| {
            let copy = KeptCopy::clone(copy);
            // After a month, the post of its revocation may have expired unread. So only its publisher's renewal lets it appear.
            let may_appear = copy.is_whole() && copy.lease.last_day >= today;
            match is_attached && (may_appear || !copy.is_hidden) {
                true => KeptCopy {
                    batch: None,
                    is_hidden: false,
                    earlier_lease: None,
                    since_day: copy.since_day.or(day),
                    ..copy
                },
                false => KeptCopy { batch: Some(next), ..copy },
            }
        };
        let released = self.ledger().list_due(batch).map(release).collect();
        self.note(released);
        self.tidy(true);
    }
}
