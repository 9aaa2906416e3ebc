//! Values that never change.

use std::cmp::Ordering;

use super::cipher::{Secret, decrypt, encrypt};
use super::key::{Key, split};
use super::rule::Rule;

/// The rule for values that never change. A value's key follows from the value, so owners and readers can check it.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ContentHash;

impl ContentHash {
    /// Creates the rule.
    pub fn new() -> Self {
        Self
    }

    /// Returns the key under which a value is stored encrypted, as with Freenet's content hash keys.
    ///
    /// Whoever can guess a value can compute its key, and so confirm the guess. Add random bytes to a value that is easy to guess.
    pub fn key(value: impl AsRef<[u8]>) -> Key {
        let secret = derive_secret(value.as_ref());
        Key::new(Self::clear_key(encrypt(&secret, value.as_ref().to_vec())), Some(&secret))
    }

    /// Returns the key under which a value is stored in the clear: its BLAKE3 hash. Owners and forwarders can read that value.
    pub fn clear_key(value: impl AsRef<[u8]>) -> [u8; 32] {
        blake3::hash(value.as_ref()).into()
    }
}

fn derive_secret(value: &[u8]) -> Secret {
    blake3::derive_key("neblo 1 secret of a hashed value", value)
}

impl Rule for ContentHash {
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool {
        key == Self::clear_key(value)
    }

    fn compare(&self, _: &[u8], _: &[u8], _: &[u8]) -> Ordering {
        Ordering::Equal
    }

    fn is_immutable(&self) -> bool {
        true
    }

    fn public_key<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        split(key).0
    }

    fn seal(&self, key: &[u8], value: Vec<u8>) -> Option<Vec<u8>> {
        match split(key).1 {
            None => Some(value),
            Some(secret) if *secret == derive_secret(&value) => Some(encrypt(secret, value)),
            Some(_) => None,
        }
    }

    fn open(&self, key: &[u8], sealed: Vec<u8>) -> Option<Vec<u8>> {
        match split(key).1 {
            None => Some(sealed),
            Some(secret) => decrypt(secret, sealed).filter(|value| derive_secret(value) == *secret),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_the_key_of_one_value_only() {
        let key = ContentHash::clear_key("hello");
        assert!(ContentHash.is_valid(&key, b"hello") && !ContentHash.is_valid(&key, b"hallo"));
        assert!(ContentHash.is_immutable());
    }

    #[test]
    fn an_owner_can_check_a_sealed_value_but_only_the_whole_key_opens_it() {
        let (key, other) = (ContentHash::key("hello"), ContentHash::key("hallo"));
        let sealed = ContentHash.seal(&key, b"hello".to_vec()).unwrap();
        assert!(ContentHash.is_valid(ContentHash.public_key(&key), &sealed) && !sealed.starts_with(b"hello"));
        assert_eq!(ContentHash.seal(&other, b"hello".to_vec()), None);
        assert_eq!(ContentHash.open(&other, sealed.clone()), None);
        assert_eq!(ContentHash.open(&key, sealed).unwrap(), b"hello");
    }

    #[test]
    fn a_key_opens_only_the_value_from_which_its_secret_derives() {
        let secret = derive_secret(b"hello");
        let sealed = encrypt(&secret, b"other".to_vec());
        let key = Key::new(ContentHash::clear_key(&sealed), Some(&secret));
        assert_eq!(ContentHash.open(&key, sealed), None);
    }

    #[test]
    fn a_log_gets_no_secret_of_a_key() {
        let printed = [[1; 32], [2; 32]].map(|secret| format!("{:?}", Key::new([0; 32], Some(&secret))));
        assert_eq!(printed[0], printed[1]);
    }
}
