//! The streams of a connection, as its driver sees them.
//!
//! A stream that this end has opened stays here until both programs have dropped it. So the table knows how many the other end holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::delivery::Delivery;
use super::scheduler::{Scheduler, Tag};
use crate::net::connection::Loss;
use crate::net::control::MAX_ACCEPTED;
use crate::net::stream::{Progress, SharedStream};

struct Entry {
    stream: Arc<SharedStream>,
    is_outbound: bool,
    /// The program that did not open it has accepted it.
    is_accepted: bool,
    /// The other end has dropped or refused it.
    is_released: bool,
    /// This end has told the other one that its program has dropped it.
    is_lingering: bool,
    /// The position after its last byte, or 0.
    position: u64,
    tag: Tag,
}

#[derive(Default)]
pub(super) struct StreamTable {
    entries: BTreeMap<u32, Entry>,
    outbound: usize,
    scheduler: Scheduler,
    /// The position after the last byte of those streams that have left the table before the other end dropped them.
    removed_position: u64,
    has_refusal: bool,
    /// Bytes that Yamux has taken from all streams.
    pub(super) payload: u64,
}

impl StreamTable {
    /// Returns whether the other end has room for another stream.
    pub(super) fn may_open(&self) -> bool {
        self.outbound < MAX_ACCEPTED
    }

    /// Returns whether the other end has opened more streams than it may.
    pub(super) fn is_overfull(&self) -> bool {
        self.entries.len() - self.outbound > MAX_ACCEPTED
    }

    pub(super) fn insert(&mut self, stream: Arc<SharedStream>, is_outbound: bool) {
        self.outbound += usize::from(is_outbound);
        let (is_accepted, is_released, is_lingering) = (!is_outbound, false, false);
        let entry = Entry { stream, is_outbound, is_accepted, is_released, is_lingering, position: 0, tag: Tag::NEW };
        self.entries.insert(entry.stream.id, entry);
    }

    pub(super) fn list(&self) -> impl Iterator<Item = &SharedStream> {
        self.entries.values().map(|entry| &*entry.stream)
    }

    pub(super) fn on_accepted(&mut self, id: u32) {
        self.entries.entry(id).and_modify(|entry| entry.is_accepted = true);
    }

    pub(super) fn on_released(&mut self, id: u32, delivery: &mut Delivery) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let had_unsent = entry.stream.on_released();
        self.has_refusal |= !entry.is_accepted && (had_unsent || entry.position > 0);
        entry.is_released = true;
        self.update(id, delivery);
    }

    /// Looks at a stream that has changed.
    pub(super) fn update(&mut self, id: u32, delivery: &mut Delivery) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        match entry.stream.check_progress() {
            Progress::Sending => return self.scheduler.add(id, &mut entry.tag),
            Progress::Idle => return,
            Progress::Done => self.scheduler.remove(id, entry.tag),
        }
        if !entry.is_released {
            delivery.request_confirmation(entry.position);
            if entry.is_outbound {
                entry.is_lingering = entry.is_lingering || entry.stream.send_fin();
                return;
            }
            self.removed_position = self.removed_position.max(entry.position);
        }
        entry.stream.free();
        self.outbound -= usize::from(entry.is_outbound);
        self.entries.remove(&id);
    }

    /// Gives one stream its turn. Returns false if none waits, or if the window is full.
    pub(super) fn send_next(&mut self, delivery: &mut Delivery, ignores_window: bool) -> bool {
        let next = self.scheduler.peek().filter(|(_, is_small)| ignores_window || delivery.has_room(*is_small));
        let Some((id, is_small)) = next else { return false };
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        let sent = entry.stream.send_chunk();
        self.scheduler.end_turn(id, &mut entry.tag, sent);
        // Otherwise it waits for its reader, and reports when that goes on.
        if sent > 0 {
            entry.position = delivery.record_sent(sent, is_small);
            self.payload += sent as u64;
            self.update(id, delivery);
        }
        true
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.list().any(|stream| stream.check_progress() == Progress::Sending)
    }

    /// Returns why accepted bytes would count as lost if the connection ended now.
    pub(super) fn find_loss(&self, delivery: &Delivery) -> Option<Loss> {
        let wanted = self.entries.values().filter(|entry| !entry.is_released).map(|entry| entry.position);
        if self.has_unsent() || !delivery.is_confirmed(wanted.fold(self.removed_position, u64::max)) {
            return Some(Loss::Unconfirmed);
        }
        self.has_refusal.then_some(Loss::Refused)
    }
}
