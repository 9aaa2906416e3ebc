//! The application's rule for values.

use std::cmp::Ordering;

/// Says which values are valid, and which of two is newer. Writers, owners and readers all apply it.
///
/// It gets the bytes of strangers. Its answers must depend on its arguments alone.
///
/// **A rule of your own publishes its keys and values in the clear,** because owners must judge them. To hide them, implement
/// [`public_key`](Self::public_key), [`seal`](Self::seal) and [`open`](Self::open). All other methods then get the sealed forms.
pub trait Rule: Send + Sync + 'static {
    /// Returns whether a key may have this value.
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool;

    /// Compares two different valid values of a key. The greater one is newer, and replaces the other.
    ///
    /// If they are `Equal`, the one that was put first stays.
    fn compare(&self, key: &[u8], one: &[u8], other: &[u8]) -> Ordering;

    /// Returns whether a key has only one valid value. A reader then needs only one owner's answer.
    fn is_immutable(&self) -> bool {
        false
    }

    /// Returns the part of a program's key that owners get.
    fn public_key<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key
    }

    /// Turns a program's value into the one that owners get. Returns `None` if it does not belong to this key.
    fn seal(&self, _key: &[u8], value: Vec<u8>) -> Option<Vec<u8>> {
        Some(value)
    }

    /// Undoes [`seal`](Self::seal) for a reader. Returns `None` if this key does not open the value.
    fn open(&self, _key: &[u8], sealed: Vec<u8>) -> Option<Vec<u8>> {
        Some(sealed)
    }

    /// Returns the end that a value names itself, in seconds since 1970. Nobody can store it for longer. A marker's end is 0.
    fn end(&self, _value: &[u8]) -> Option<u64> {
        None
    }

    /// Returns a short valid value that compares like this one. Owners keep it after the value's end, so that no older one returns.
    ///
    /// Without a marker, they keep the whole value while one that it has replaced could live, and no reader gets it.
    fn to_marker(&self, _value: &[u8]) -> Option<Vec<u8>> {
        None
    }
}
