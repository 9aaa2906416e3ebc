//! The key of a value that may be encrypted.

use std::fmt;
use std::ops::Deref;

use super::cipher::Secret;

const HALF: usize = 32;

/// The key of a value. Give its bytes to all who may read that value.
///
/// Owners get only the first 32 bytes. An encrypted value has 32 more, which decrypt it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    bytes: [u8; 2 * HALF],
    len: usize,
}

impl Key {
    pub(super) fn new(public: [u8; HALF], secret: Option<&Secret>) -> Self {
        let mut bytes = [0; 2 * HALF];
        bytes[..HALF].copy_from_slice(&public);
        bytes[HALF..].copy_from_slice(secret.unwrap_or(&[0; HALF]));
        Self { bytes, len: if secret.is_some() { 2 * HALF } else { HALF } }
    }
}

/// Returns the public part of a key, and its secret if it has one.
pub(super) fn split(key: &[u8]) -> (&[u8], Option<&Secret>) {
    match key.split_last_chunk() {
        Some((public, secret)) if public.len() == HALF => (public, Some(secret)),
        _ => (key, None),
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Shows only the public part.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", data_encoding::HEXLOWER.encode(&self.bytes[..HALF]))
    }
}
