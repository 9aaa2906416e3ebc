//! Drafts: the secrets of posts whose call has ended without a receipt. The next call with that payload takes the same id.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use neblo_protocol::interface::PostRecord;
use rand::RngExt;

use crate::swarm::Clock;
use crate::swarm::shared::Shared;

/// Days for which a node keeps a draft.
const LIFETIME_DAYS: u32 = 7;
/// The oldest draft makes way for each further one.
const MAX_DRAFTS: usize = 4_096;
/// A call goes on without a storage that takes longer.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Tells a draft's record from the node's.
const RECORD_PREFIX: &[u8] = b"draft 1\n";

#[derive(Clone, Copy)]
struct Saved {
    /// The hash of topic, payload and the kind of call.
    content: [u8; 32],
    secret: [u8; 32],
    day: u32,
}

impl Saved {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, rest) = bytes.strip_prefix(RECORD_PREFIX)?.split_first_chunk()?;
        let (secret, day) = rest.split_first_chunk()?;
        Some(Self { content: *content, secret: *secret, day: u32::from_be_bytes(day.try_into().ok()?) })
    }

    fn create_record(&self, is_kept: bool) -> PostRecord {
        let bytes = is_kept.then(|| [RECORD_PREFIX, &self.content, &self.secret, &self.day.to_be_bytes()].concat());
        PostRecord::new(format!("draft-{:.32}", blake3::hash(&self.secret).to_hex().as_str()), bytes)
    }
}

/// The drafts that no call is using.
#[derive(Default)]
pub(crate) struct Drafts(VecDeque<Saved>);

impl Drafts {
    pub(crate) fn restore(&mut self, records: &[Vec<u8>]) {
        self.0.extend(records.iter().filter_map(|bytes| Saved::decode(bytes)));
    }

    /// Removes the drafts that are too old or too many, because they show who has written a post.
    pub(crate) fn expire(shared: &Shared, today: u32) {
        let mut drafts = shared.drafts.lock();
        let mut surplus = drafts.0.len().saturating_sub(MAX_DRAFTS);
        drafts.0.retain(|saved| {
            let stays = surplus == 0 && saved.day.saturating_add(LIFETIME_DAYS) >= today;
            if !stays {
                surplus = surplus.saturating_sub(1);
                drop(shared.unsaved_posts.lock().add_own(saved.create_record(false)));
            }
            stays
        });
    }
}

/// Shows no secret.
impl std::fmt::Debug for Drafts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Drafts").finish_non_exhaustive()
    }
}

/// The draft of a call under way. After a drop, the node keeps it if its post may have arrived.
pub(crate) struct Draft {
    shared: Arc<Shared>,
    saved: Saved,
    is_on_disk: bool,
    pub(crate) may_have_arrived: bool,
}

impl Draft {
    /// Takes the draft for this content, or creates one.
    pub(crate) fn take(shared: Arc<Shared>, content: [u8; 32], today: u32) -> Self {
        Drafts::expire(&shared, today);
        let mut drafts = shared.drafts.lock();
        let found = drafts.0.iter().position(|saved| saved.content == content).and_then(|at| drafts.0.remove(at));
        drop(drafts);
        let saved = found.unwrap_or_else(|| Saved { content, secret: shared.rng.lock().random(), day: today });
        Self { shared, saved, is_on_disk: found.is_some(), may_have_arrived: found.is_some() }
    }

    /// Saves the draft before an attempt. Returns its secret and its day, which is this one unless the post may have arrived.
    pub(crate) async fn prepare(&mut self, clock: &Clock, day: u32) -> ([u8; 32], u32) {
        if !self.may_have_arrived && (self.saved.day != day || !self.is_on_disk) {
            self.saved.day = day;
            self.save(clock, true).await;
        }
        (self.saved.secret, self.saved.day)
    }

    /// Deletes the draft before its call succeeds. Otherwise, an equal post after a crash would count as the same.
    pub(crate) async fn finish(mut self, clock: &Clock) {
        self.save(clock, false).await;
        self.may_have_arrived = false;
    }

    async fn save(&mut self, clock: &Clock, is_kept: bool) {
        self.is_on_disk = is_kept;
        let saving = self.shared.unsaved_posts.lock().add_own(self.saved.create_record(is_kept));
        let _is_slow = clock.timeout(SAVE_TIMEOUT, saving).await;
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.may_have_arrived {
            self.shared.drafts.lock().0.push_back(self.saved);
        }
        if self.may_have_arrived != self.is_on_disk {
            drop(self.shared.unsaved_posts.lock().add_own(self.saved.create_record(self.may_have_arrived)));
        }
    }
}
