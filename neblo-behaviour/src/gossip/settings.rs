//! What the program's gossipsub allows, and what an exit takes.

use std::time::Duration;

use libp2p_gossipsub::{Config, Message, MessageAuthenticity, RawMessage, TopicHash};
use libp2p_identity::PeerId;
use neblo_protocol::interface::{Failure, MAX_PAYLOAD};

/// Bytes of a frame around its message: a tag and two lengths.
const FRAME_OVERHEAD: usize = 1 + 2 * 5;
/// Bytes that a subscriber of rust-libp2p may read beyond a frame. It counts them against its limit too.
const READ_AHEAD: usize = 8 << 10;
/// Shortest time for which gossipsub must remember a message. An author needs some of it for a second attempt.
const LEAST_CACHE_TIME: Duration = Duration::from_secs(10);

/// What this node does as an exit.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub(super) is_exit: bool,
    pub(super) messages_per_second: u32,
    pub(super) burst: u32,
}

impl Options {
    /// Sets whether it takes the messages of others, for all topics that it subscribes to. Default: true.
    #[must_use]
    pub fn with_exit(self, is_exit: bool) -> Self {
        Self { is_exit, ..self }
    }

    /// Sets the messages that it takes in a second, from all authors together. Default: 1.
    #[must_use]
    pub fn with_messages_per_second(self, messages_per_second: u32) -> Self {
        Self { messages_per_second, ..self }
    }

    /// Sets the messages that it takes at once after a quiet time. Default: 8.
    #[must_use]
    pub fn with_burst(self, burst: u32) -> Self {
        Self { burst, ..self }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self { is_exit: true, messages_per_second: 1, burst: 8 }
    }
}

/// The settings of the program's gossipsub, once they have proved safe.
pub(super) struct Settings {
    config: Config,
    /// Whether messages carry a source and a signature.
    pub(super) is_signed: bool,
}

impl Settings {
    pub(super) fn new(authenticity: &MessageAuthenticity, config: Config) -> Result<Self, Failure> {
        let settings = Self { config, is_signed: !matches!(authenticity, MessageAuthenticity::Anonymous) };
        if !settings.has_sound_ids() {
            return Err(Failure::Invalid(
                "gossipsub must give each message an id of its own, and always the same: set `message_id_fn` to a hash of the data",
            ));
        }
        if settings.config.duplicate_cache_time() < LEAST_CACHE_TIME {
            return Err(Failure::Invalid("a message could arrive twice: set `duplicate_cache_time` to 10 s or more"));
        }
        if settings.config.max_transmit_size() < 2 * READ_AHEAD {
            return Err(Failure::Invalid(
                "a burst of messages could end the subscribers' streams: set `max_transmit_size` to 16 KiB or more",
            ));
        }
        Ok(settings)
    }

    /// Tries the program's rule for ids with two messages.
    fn has_sound_ids(&self) -> bool {
        let [one, other] = (*b"12").map(|byte| Message {
            source: if self.is_signed { Some(PeerId::random()) } else { None },
            data: vec![byte; 1_024],
            sequence_number: if self.is_signed { Some(1) } else { None },
            topic: TopicHash::from_raw("topic"),
        });
        let [first, again, second] = [&one, &one, &other].map(|message| self.config.message_id(message));
        first == again && first != second
    }

    /// Returns whether a flight and the subscribers take a message of this size. A longer frame would end their streams.
    pub(super) fn fits(&self, message: &RawMessage) -> bool {
        let longest_frame =
            self.config.max_transmit_size().min(self.config.max_transmit_size_for_topic(&message.topic));
        message.raw_protobuf_len() <= longest_frame.saturating_sub(FRAME_OVERHEAD + READ_AHEAD).min(MAX_PAYLOAD)
    }

    /// Returns how long an author may send a message again. After the cache's time, it could arrive twice. Half is left for its way.
    pub(super) fn find_repeat_time(&self) -> Duration {
        self.config.duplicate_cache_time() / 2
    }

    pub(super) fn validates_messages(&self) -> bool {
        self.config.validate_messages()
    }
}
