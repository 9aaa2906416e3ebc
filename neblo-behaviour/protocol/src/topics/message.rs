//! The messages of topics, and the records that a node saves.

use crate::codec::{Blob, List, choice, record};
use crate::interface::Entry;
use crate::leader_rpc::{SEALED_SIZES, SealedHandover};

/// Most holders that a leader names.
pub(super) const MAX_HOLDERS: usize = 16;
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
    pub(crate) struct Stamped {
        1 => entry: Entry,
        /// Milliseconds since 1970 at which the leader got it, or the time of its batch.
        2 => order: u64,
    }
}

record! {
    /// A member that holds posts for batches.
    pub(crate) struct Holder {
        1 => peer: Blob<64>,
        2 => period: u32,
        3 => offset: u32,
    }
}

record! {
    /// Tells a partner the state of the sender's log.
    pub(crate) struct Summary {
        /// A random number for this run of the sender. Positions start again in each run.
        1 => run: u64,
        /// The position of its latest entry.
        2 => last: u64,
        /// The network's time at the sender, in seconds since 1970.
        3 => clock: u64,
        /// The sender, if it holds. A leader names all holders.
        4 => holders: List<Holder, MAX_HOLDERS>,
        5 => asks: bool,
    }
}

record! {
    /// Asks for the keys behind a position of the receiver's log.
    pub(crate) struct AskKeys { 1 => request: u64, 2 => after: u64 }
}

record! {
    /// The keys up to the position `last`.
    pub(crate) struct KeyList { 1 => request: u64, 2 => last: u64, 3 => keys: List<Key, MAX_LISTED> }
}

record! {
    /// Asks for entries.
    pub(crate) struct AskEntries { 1 => request: u64, 2 => ids: List<Id, MAX_ASKED> }
}

record! {
    /// The entries that the sender has among the first `served` ids.
    pub(crate) struct Entries { 1 => request: u64, 2 => served: u16, 3 => entries: List<Stamped, MAX_ASKED> }
}

record! {
    /// A leader passes a handover on to its recipient.
    pub(crate) struct Forward { 1 => request: u64, 2 => sealed: SealedHandover }
}

record! {
    /// The recipient's receipt, which the leader sends down the path.
    pub(crate) struct Forwarded { 1 => request: u64, 2 => sealed: Blob<RECEIPT_SIZE> }
}

choice! {
    /// The messages of topics.
    pub(crate) enum TopicMessage {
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
    }
}

record! {
    /// The answer to a handover, sealed to its author.
    pub(super) struct Receipt { 1 => refusal: Option<u8> }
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
    pub(super) struct Held { 1 => entry: Entry, 2 => batch: u64 }
}

record! {
    /// The time of the last batch at which a holder was running.
    pub(super) struct Passed { 1 => batch: u64 }
}

choice! {
    /// A record in the node's storage.
    pub(super) enum Saved {
        0 => Stamped(Stamped),
        1 => Held(Held),
        2 => Passed(Passed),
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;
    use crate::codec::{Wire, from_bytes, to_bytes};
    use crate::interface::TopicEntry;
    use crate::leader_rpc::{Delivery, OneShotEnvelope, OneShotRequest};

    fn fuzz_record<T: Wire + PartialEq + std::fmt::Debug>(run: Run, parser: &str, samples: &[T]) {
        run.fuzz(parser, &samples.iter().map(to_bytes).collect::<Vec<_>>(), |bytes| {
            let Ok(value) = from_bytes::<T>(bytes) else { return false };
            assert_eq!(from_bytes(&to_bytes(&value)), Ok(value));
            true
        });
    }

    /// The frames are fuzzed with all others, from their golden files. These records travel sealed, or come from a disk.
    fn fuzz(run: Run) {
        let (TopicEntry(post), TopicEntry(withdrawal)) = TopicEntry::create(b"board", b"hello", 9, [1; 32]).unwrap();
        let hand_over = |entry, batch| Handover { reply: [2; 32], entry, batch };
        let handovers = [hand_over(Some(post.clone()), Some(7)), hand_over(Some(withdrawal.clone()), None)];
        fuzz_record(run, "handover", &handovers);
        fuzz_record(run, "receipt", &[Receipt { refusal: Some(1) }]);
        let delivery = Delivery { recipient: Blob::new(vec![3; 38]).unwrap(), sealed: Blob::new(vec![4; 9]).unwrap() };
        fuzz_record(run, "one-shot envelope", &[OneShotEnvelope { request: OneShotRequest::Delivery(delivery) }]);
        let saved = [
            Saved::Stamped(Stamped { entry: post, order: 5 }),
            Saved::Held(Held { entry: withdrawal, batch: 7 }),
            Saved::Passed(Passed { batch: 7 }),
        ];
        fuzz_record(run, "saved post", &saved);
    }

    fuzz_tests!(fuzz);
}
