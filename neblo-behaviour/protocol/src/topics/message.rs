//! The messages of topics, and the records that a node saves.

use crate::codec::{Blob, List, choice, record};
use crate::interface::{Entry, HolderTag, MAX_HOLDERS};
use crate::leader_rpc::{SEALED_SIZES, SealedHandover};

/// Most runs that a node remembers. A reader's cursor from an earlier one starts over.
pub(super) const MAX_RUNS: usize = 512;
/// Most keys in one [`KeyList`]. They take 36 KiB.
pub(super) const MAX_LISTED: usize = 2_048;
/// Most entries in one request.
pub(super) const MAX_ASKED: usize = 256;
/// Bytes of a sealed [`Receipt`].
pub(super) const RECEIPT_SIZE: usize = SEALED_SIZES[0];

/// The id of a post.
pub(super) type Id = [u8; 16];
/// The id of a post, and then 1 for its withdrawal or else 0.
pub(super) type Key = [u8; 17];

record! {
    /// An entry with its place in the order of a topic.
    pub struct Stamped {
        1 => entry: Entry,
        /// Milliseconds since 1970 at which the leader got it, or the time of its batch.
        2 => order: u64,
    }
}

impl Stamped {
    pub(super) fn find_first_day(&self) -> u32 {
        self.entry.find_first_day(self.order)
    }
}

record! {
    /// A member that holds posts for batches.
    pub struct Holder {
        1 => peer: Blob<64>,
        2 => period: u32,
        3 => offset: u32,
        /// The last batch that it has released in this run, or 0.
        4 => released: Option<u64>,
    }
}

record! {
    /// Tells a partner the state of the sender's log.
    pub struct Summary {
        /// A random number for this run of the sender. Positions start again in each run.
        1 => run: u64,
        /// The position of its latest entry.
        2 => last: u64,
        /// The network's time at the sender, in seconds since 1970.
        3 => clock: u64,
        /// The sender, if it holds. A leader names all holders.
        4 => holders: List<Holder, MAX_HOLDERS>,
        5 => asks: bool,
        /// The sender leads, and still loads its members' entries.
        6 => is_behind: bool,
    }
}

record! {
    /// Asks for the keys behind a position of the receiver's log.
    pub struct AskKeys { 1 => request: u64, 2 => after: u64 }
}

record! {
    /// The keys up to the position `last`.
    pub struct KeyList { 1 => request: u64, 2 => last: u64, 3 => keys: List<Key, MAX_LISTED> }
}

record! {
    /// Asks for entries.
    pub struct AskEntries { 1 => request: u64, 2 => ids: List<Id, MAX_ASKED> }
}

record! {
    /// The entries that the sender has among the first `served` ids.
    pub struct Entries { 1 => request: u64, 2 => served: u16, 3 => entries: List<Stamped, MAX_ASKED> }
}

record! {
    /// A leader passes a handover on to its recipient.
    pub struct Forward { 1 => request: u64, 2 => sealed: SealedHandover }
}

record! {
    /// The recipient's receipt, which the leader sends down the path.
    pub struct Forwarded { 1 => request: u64, 2 => sealed: Blob<RECEIPT_SIZE> }
}

choice! {
    /// The messages of topics.
    pub enum TopicMessage {
        0 => Summary(Summary),
        1 => AskKeys(AskKeys),
        2 => KeyList(KeyList),
        3 => AskEntries(AskEntries),
        4 => Entries(Entries),
        5 => Forward(Forward),
        6 => Forwarded(Forwarded),
    }
}

record! {
    /// An author's request, sealed to the leader or a holder.
    pub(super) struct Handover {
        /// The X25519 key for the receipt.
        1 => reply: [u8; 32],
        /// Cover traffic has none.
        2 => entry: Option<Entry>,
        /// The time of the batch, in seconds since 1970. Without it, the entry appears at once.
        3 => batch: Option<u64>,
        /// The entry withdraws a post that has not appeared, and so must not appear either.
        4 => is_recall: bool,
    }
}

record! {
    /// The answer to a handover, sealed to its author.
    pub(super) struct Receipt {
        1 => refusal: Option<u8>,
        /// A [`PostState`].
        2 => state: Option<u8>,
    }
}

/// The state of a post at its holder before a handover. The numbers are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PostState {
    Unknown = 1,
    Held = 2,
    Appeared = 3,
}

/// Why the leader or a holder takes no entry. The numbers are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    NoRoom = 1,
    TooFast = 2,
    WrongTime = 3,
    NotHolding = 4,
}

record! {
    /// An entry that waits for its batch.
    pub(super) struct Held {
        1 => entry: Entry,
        2 => batch: u64,
        /// This withdrawal appears only if its post has appeared.
        3 => is_recall: bool,
        /// The entry is a post, or has replaced one.
        4 => had_post: bool,
    }
}

record! {
    /// The time of the last batch at which a holder was running.
    pub(super) struct Passed {
        1 => batch: u64,
        /// The same, or else the last batch before it began to hold.
        2 => since: Option<u64>,
    }
}

record! {
    /// A [`Stamped`] with its position in this node's log. Records that release 0.2.3 has stored have none.
    pub(super) struct Positioned { 1 => entry: Entry, 2 => order: u64, 3 => position: Option<u64> }
}

record! {
    /// A run of this node, and the first position that it has given out.
    pub(super) struct Run { 1 => id: u64, 2 => first_position: u64 }
}

record! {
    /// The last runs, the oldest first.
    pub(super) struct Runs { 1 => runs: List<Run, MAX_RUNS> }
}

record! {
    /// An entry for a batch, which its author keeps until it appears.
    pub(super) struct Outgoing {
        1 => entry: Entry,
        2 => batch: u64,
        /// All holders that may have it.
        3 => holders: List<HolderTag, MAX_HOLDERS>,
        /// The one that has answered last. Without one, the author's call has failed, and the node does not repeat it.
        4 => taken_by: Option<HolderTag>,
        5 => allow_weak: bool,
        // Stored records may have key 6, so it stays unused.
    }
}

record! {
    /// The progress of withdrawing a post that has not appeared.
    pub(super) struct Recall {
        1 => withdrawal: Entry,
        /// The day of the last batch before the recall began.
        2 => day: u32,
        /// The holders that have yet to confirm it.
        3 => untold: List<HolderTag, MAX_HOLDERS>,
        /// No other holder has the post, or will get it.
        4 => is_complete: bool,
        5 => allow_weak: bool,
        6 => was_held: bool,
        7 => has_appeared: bool,
        // Stored records may have key 8, so it stays unused.
        /// Another member has recalled the post. The record only names its holders, in case the author withdraws it too.
        9 => is_dormant: bool,
    }
}

choice! {
    /// A record in the node's storage.
    pub(super) enum Saved {
        0 => Positioned(Positioned),
        1 => Held(Held),
        2 => Passed(Passed),
        3 => Runs(Runs),
        4 => Outgoing(Outgoing),
        5 => Recall(Recall),
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::fuzz_tests;

    use super::*;
    use crate::codec::{Wire, from_bytes, to_bytes};
    use crate::interface::TopicEntry;
    use crate::leader_rpc::{Delivery, OneShotEnvelope, OneShotRequest};

    fn fuzz_record<T: Wire + PartialEq + std::fmt::Debug>(run: neblo_fuzz::Run, parser: &str, samples: &[T]) {
        run.fuzz(parser, &samples.iter().map(to_bytes).collect::<Vec<_>>(), |bytes| {
            let Ok(value) = from_bytes::<T>(bytes) else { return false };
            assert_eq!(from_bytes(&to_bytes(&value)), Ok(value));
            true
        });
    }

    /// The frames are fuzzed with all others, from their golden files. These records travel sealed, or come from a disk.
    fn fuzz(run: neblo_fuzz::Run) {
        let (TopicEntry(post), TopicEntry(withdrawal)) = TopicEntry::create(b"board", b"hello", 9, [1; 32]).unwrap();
        let hand_over = |entry, batch| Handover { reply: [2; 32], entry, batch, is_recall: true };
        let handovers = [hand_over(Some(post.clone()), Some(7)), hand_over(Some(withdrawal.clone()), None)];
        fuzz_record(run, "handover", &handovers);
        fuzz_record(run, "receipt", &[Receipt { refusal: Some(1), state: Some(2) }]);
        let delivery = Delivery { recipient: Blob::new(vec![3; 38]).unwrap(), sealed: Blob::new(vec![4; 9]).unwrap() };
        fuzz_record(run, "one-shot envelope", &[OneShotEnvelope { request: OneShotRequest::Delivery(delivery) }]);
        let saved = [
            Saved::Positioned(Positioned { entry: post, order: 5, position: Some(1) }),
            Saved::Held(Held { entry: withdrawal, batch: 7, is_recall: true, had_post: true }),
            Saved::Passed(Passed { batch: 7, since: Some(1) }),
            Saved::Runs(Runs { runs: List::chop(vec![Run { id: 7, first_position: 1 }]) }),
        ];
        fuzz_record(run, "saved post", &saved);
    }

    fuzz_tests!(fuzz);
}
