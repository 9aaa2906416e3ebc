//! Counters of the libp2p binding. `Handle::status` lists them.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[$meta:meta])* $name:ident),* $(,)?) => {
        /// Counters of the libp2p binding, for people and monitoring.
        #[derive(Debug, Default)]
        pub(crate) struct Counters { $($(#[$meta])* pub(crate) $name: AtomicU64),* }

        impl Counters {
            /// Returns names and values.
            pub(crate) fn list(&self) -> Vec<(&'static str, u64)> {
                vec![$((concat!("swarm_", stringify!($name)), self.$name.load(Ordering::Relaxed))),*]
            }
        }
    };
}

counters! {
    frames_in,
    frames_out,
    frame_bytes_in,
    frame_bytes_out,
    /// Frames sent, by protocol part.
    sent_frames_link,
    sent_frames_ring,
    sent_frames_messaging,
    sent_frames_subgroup,
    sent_frames_path,
    sent_frames_directory,
    sent_frames_catalogue,
    sent_frames_line,
    /// Bytes of frames sent, by protocol part.
    sent_bytes_link,
    sent_bytes_ring,
    sent_bytes_messaging,
    sent_bytes_subgroup,
    sent_bytes_path,
    sent_bytes_directory,
    sent_bytes_catalogue,
    sent_bytes_line,
    /// Frames of kinds that this version does not know.
    frames_unknown,
    /// Frames dropped because their lane was full.
    frames_dropped,
    /// Connections closed because the peer broke the protocol.
    violations,
    /// Queries of the program that leaders have got.
    lookups,
    dials,
    dials_failed,
    streams_asked,
    streams_refused,
    /// Messages and hits dropped because the application was too slow.
    application_dropped,
    /// Panics in the application's handlers.
    handler_panics,
    multicast_dropped,
    /// Bytes of streams relayed for others, in both directions together.
    relayed_bytes,
}

impl Counters {
    /// Counts a sent frame under its kind (`Frame::kind`).
    pub(crate) fn count_sent(&self, kind: &str, bytes: usize) {
        let (frames, sum) = match kind {
            "link" => (&self.sent_frames_link, &self.sent_bytes_link),
            "ring" => (&self.sent_frames_ring, &self.sent_bytes_ring),
            "messaging" => (&self.sent_frames_messaging, &self.sent_bytes_messaging),
            "subgroup" => (&self.sent_frames_subgroup, &self.sent_bytes_subgroup),
            "path" => (&self.sent_frames_path, &self.sent_bytes_path),
            "directory" => (&self.sent_frames_directory, &self.sent_bytes_directory),
            "catalogue" => (&self.sent_frames_catalogue, &self.sent_bytes_catalogue),
            "line" => (&self.sent_frames_line, &self.sent_bytes_line),
            _ => return,
        };
        count(frames);
        add(sum, bytes as u64);
    }
}

/// Adds one to a counter.
pub(crate) fn count(counter: &AtomicU64) {
    add(counter, 1);
}

pub(crate) fn add(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}
