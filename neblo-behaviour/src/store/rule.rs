//! The application's rule for values.

use std::cmp::Ordering;

/// Says which values are valid, and which of two is newer. Writers, owners and readers all apply it.
///
/// It gets the bytes of strangers. Its answers must depend on its arguments alone.
pub trait Rule: Send + Sync + 'static {
    /// Returns whether a key may have this value.
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool;

    /// Compares two different valid values of a key. The greater one is newer, and replaces the other.
    ///
    /// If they are `Equal`, each owner keeps the one that it got first. A reader may then get either.
    fn compare(&self, key: &[u8], one: &[u8], other: &[u8]) -> Ordering;

    /// Returns whether a key has only one valid value. A reader then needs only one owner's answer.
    fn is_immutable(&self) -> bool {
        false
    }
}

/// The rule for values that never change. A value's key is its hash.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ContentHash;

impl ContentHash {
    /// Creates the rule.
    pub fn new() -> Self {
        Self
    }

    /// Returns the key of a value: its BLAKE3 hash.
    pub fn key(value: impl AsRef<[u8]>) -> [u8; 32] {
        blake3::hash(value.as_ref()).into()
    }
}

impl Rule for ContentHash {
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool {
        key == Self::key(value)
    }

    fn compare(&self, _: &[u8], _: &[u8], _: &[u8]) -> Ordering {
        Ordering::Equal
    }

    fn is_immutable(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_the_key_of_one_value_only() {
        let key = ContentHash::key("hello");
        assert!(ContentHash.is_valid(&key, b"hello") && !ContentHash.is_valid(&key, b"hallo"));
        assert!(ContentHash.is_immutable());
    }
}
