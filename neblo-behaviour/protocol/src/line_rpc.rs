//! Messages with which a member times its line (design D33). They travel in frames of subgroups.

use crate::codec::{Blob, choice, record};

/// Most padding in one frame, in bytes.
pub const MAX_PADDING: usize = 32 * 1024;

record! {
    /// A part of a burst.
    pub struct Burst {
        /// Only the last part has an id. The receiver answers it at once.
        1 => id: Option<u64>,
        /// The receiver ignores these bytes.
        2 => padding: Blob<MAX_PADDING>,
    }
}

record! {
    /// The answer to the last part of a burst.
    pub struct Echo { 1 => id: u64 }
}

choice! {
    /// The messages of lines.
    pub enum LineMessage {
        0 => Burst(Burst),
        1 => Echo(Echo),
    }
}
