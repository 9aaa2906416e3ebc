//! The name and the greatest length of content.

/// Root of a BLAKE3 tree.
pub(crate) type Root = [u8; 32];

/// Longest content: 64 TiB, so that arithmetic on lengths cannot overflow.
pub(crate) const MAX_CONTENT_LEN: u64 = 1 << 46;
