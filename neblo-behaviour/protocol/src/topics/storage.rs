//! Has the application save entries, and reads them after a start.

use super::log::Origin;
use super::message::{Held, Id, Passed, Saved, Stamped};
use super::{TopicCtx, TopicEvent, Topics};
use crate::codec::{from_bytes, to_bytes};
use crate::context::Peer;
use crate::interface::{Event, PostRecord};

#[derive(Debug, Default)]
pub(super) struct Storage {
    pub(super) is_attached: bool,
    /// The number of the last request to save.
    last_number: u64,
}

fn name_record(kind: &str, id: &Id) -> String {
    format!("{kind}-{:032x}", u128::from_be_bytes(*id))
}

fn create_record(name: String, saved: &Saved, needs_sync: bool) -> PostRecord {
    PostRecord { name, bytes: Some(to_bytes(saved)), needs_sync }
}

pub(super) fn record_post(id: &Id, stamped: &Stamped, needs_sync: bool) -> PostRecord {
    create_record(name_record("post", id), &Saved::Stamped(stamped.clone()), needs_sync)
}

pub(super) fn record_held(id: &Id, held: Option<&Held>) -> PostRecord {
    let bytes = held.map(|held| to_bytes(&Saved::Held(held.clone())));
    PostRecord { name: name_record("held", id), needs_sync: bytes.is_some(), bytes }
}

pub(super) fn record_passed(batch: u64) -> PostRecord {
    create_record("batch".to_owned(), &Saved::Passed(Passed { batch }), true)
}

impl<P: Peer> Topics<P> {
    /// Takes in the records of earlier runs, and saves all changes from now on. It skips damaged records.
    pub(crate) fn attach_storage(&mut self, ctx: &mut TopicCtx<'_, P>, saved: &[Vec<u8>]) {
        self.storage.is_attached = true;
        let unsaved = self.log.iter().map(|(id, stamped)| record_post(id, stamped, false)).collect();
        self.save(ctx, unsaved);
        let mut saved: Vec<Saved> = saved.iter().filter_map(|bytes| from_bytes(bytes).ok()).collect();
        saved.sort_by_key(|record| if let Saved::Stamped(stamped) = record { stamped.order } else { 0 });
        for record in saved {
            match record {
                Saved::Stamped(stamped) => _ = self.offer_entry(ctx, stamped, Origin::Own, None),
                Saved::Held(held) => self.batches.insert(held.entry.compute_id(), held),
                Saved::Passed(Passed { batch }) => self.batches.passed = batch,
            }
        }
    }

    /// Asks the application to save records. Returns the number that it confirms, or `None` if there is nothing to wait for.
    pub(super) fn save(&mut self, ctx: &mut TopicCtx<'_, P>, records: Vec<PostRecord>) -> Option<u64> {
        if !self.storage.is_attached || records.is_empty() {
            return None;
        }
        self.storage.last_number += 1;
        let number = self.storage.last_number;
        ctx.out.emit(TopicEvent::Application(Event::SavePosts { number, records }));
        Some(number)
    }

    pub(super) fn delete_posts(&mut self, ctx: &mut TopicCtx<'_, P>, ids: &[Id]) {
        let delete = |id| PostRecord { name: name_record("post", id), bytes: None, needs_sync: false };
        self.save(ctx, ids.iter().map(delete).collect());
    }

    /// Adds an entry if it is new and has room. Returns its record then.
    pub(super) fn offer_entry(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        stamped: Stamped,
        origin: Origin,
        source: Option<u64>,
    ) -> Option<PostRecord> {
        let id = stamped.entry.compute_id();
        if self.log.covers(&id, stamped.entry.is_withdrawal()) {
            return None;
        }
        self.log.check(&id, &stamped.entry, origin, ctx.unix).ok()?;
        let record = record_post(&id, &stamped, origin == Origin::Own);
        self.add_entry(ctx, id, stamped, source);
        Some(record)
    }
}
