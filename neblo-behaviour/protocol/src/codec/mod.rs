//! CBOR with integer keys and strict limits.
//!
//! A record is a map from small integers to values. The decoder skips unknown keys, so fields can be added. Missing optional fields
//! are absent from the map. The type of each byte string and list sets its limit, which the decoder checks before it allocates
//! memory.

mod blob;
mod buffers;
mod list;
mod shared;

use std::sync::Arc;

use bytes::Bytes;
use cbor4ii::core::dec::{Decode, IgnoredAny};
use cbor4ii::core::enc::Encode;
use cbor4ii::core::types;

pub use blob::Blob;
pub use buffers::{Pieces, Reader, Writer};
pub use list::List;
pub use shared::Shared;
pub(crate) use shared::digest_of;

use crate::address::{AddrRange, OverlayAddr};

/// Why another peer's bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The bytes are not CBOR, or do not fit the type.
    #[error("malformed {0}")]
    Malformed(&'static str),
    /// A list or byte string exceeds its limit.
    #[error("{0} is longer than its limit")]
    TooLong(&'static str),
    /// A required field is missing.
    #[error("the field {0} is missing")]
    Missing(&'static str),
    /// This version does not know the kind of message. Callers should ignore it.
    #[error("unknown kind of message")]
    UnknownKind,
    /// Bytes follow the end of the value.
    #[error("bytes after the end")]
    Trailing,
}

impl WireError {
    /// Returns whether trying again can help. It never does, because the bytes stay the same.
    pub fn is_retryable(&self) -> bool {
        false
    }
}

/// A value with a wire form.
pub trait Wire: Sized {
    fn put(&self, writer: &mut Writer);
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError>;
    /// Returns whether a record omits the field.
    fn is_absent(&self) -> bool {
        false
    }
    /// Returns the value of a missing field, or `None` if the field is required.
    fn absent() -> Option<Self> {
        None
    }
}

pub(crate) fn put<T: Encode>(writer: &mut Writer, value: T) {
    // Writing fails only without memory, and then everything else fails too.
    let _ = value.encode(writer);
}

pub(crate) fn get<'a, T: Decode<'a>>(reader: &mut Reader<'a>, what: &'static str) -> Result<T, WireError> {
    T::decode(reader).map_err(|_| WireError::Malformed(what))
}

/// Encodes a value.
pub fn to_bytes<T: Wire>(value: &T) -> Vec<u8> {
    let mut writer = Writer::copying();
    value.put(&mut writer);
    writer.into_bytes()
}

/// Encodes a value. It shares one long byte string and copies the rest.
pub fn to_pieces<T: Wire>(value: &T) -> Pieces {
    let mut writer = Writer::sharing();
    value.put(&mut writer);
    writer.into_pieces()
}

/// Returns the length of an encoded value.
pub(crate) fn encoded_len<T: Wire>(value: &T) -> usize {
    let mut writer = Writer::counting();
    value.put(&mut writer);
    writer.count()
}

/// Decodes a value that fills `bytes` exactly.
pub fn from_bytes<T: Wire>(bytes: &[u8]) -> Result<T, WireError> {
    read_all(Reader::copying(bytes))
}

/// Decodes a value that fills `bytes` exactly. It shares a byte string that makes up most of them.
pub fn from_shared<T: Wire>(bytes: &Bytes) -> Result<T, WireError> {
    read_all(Reader::sharing(bytes))
}

fn read_all<T: Wire>(mut reader: Reader<'_>) -> Result<T, WireError> {
    let value = T::get(&mut reader)?;
    reader.is_at_end().then_some(value).ok_or(WireError::Trailing)
}

pub(crate) fn put_map(writer: &mut Writer, len: usize) {
    let _ = types::Map::bounded(len, writer);
}

pub(crate) fn put_array(writer: &mut Writer, len: usize) {
    let _ = types::Array::bounded(len, writer);
}

pub(crate) fn get_map(reader: &mut Reader<'_>, what: &'static str) -> Result<usize, WireError> {
    match types::Map::len(reader) {
        Ok(Some(len)) if len <= 64 => Ok(len),
        Ok(Some(_)) => Err(WireError::TooLong(what)),
        _ => Err(WireError::Malformed(what)),
    }
}

pub(crate) fn get_array(reader: &mut Reader<'_>, max: usize, what: &'static str) -> Result<usize, WireError> {
    match types::Array::len(reader) {
        Ok(Some(len)) if len <= max => Ok(len),
        Ok(Some(_)) => Err(WireError::TooLong(what)),
        _ => Err(WireError::Malformed(what)),
    }
}

pub(crate) fn skip(reader: &mut Reader<'_>) -> Result<(), WireError> {
    get::<IgnoredAny>(reader, "value").map(drop)
}

macro_rules! integer {
    ($($t:ty),*) => {$(
        impl Wire for $t {
            fn put(&self, writer: &mut Writer) { put(writer, *self); }
            fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> { get(reader, stringify!($t)) }
        }
    )*};
}
integer!(u8, u16, u32, u64);

/// Records omit a flag that is false.
impl Wire for bool {
    fn put(&self, writer: &mut Writer) {
        put(writer, *self);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        get(reader, "bool")
    }
    fn is_absent(&self) -> bool {
        !self
    }
    fn absent() -> Option<Self> {
        Some(false)
    }
}

impl<const N: usize> Wire for [u8; N] {
    fn put(&self, writer: &mut Writer) {
        put(writer, types::Bytes(self.as_slice()));
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let bytes: types::Bytes<&[u8]> = get(reader, "byte string")?;
        bytes.0.try_into().map_err(|_| WireError::Malformed("byte string"))
    }
}

impl Wire for OverlayAddr {
    fn put(&self, writer: &mut Writer) {
        self.to_bytes().put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        <[u8; 16]>::get(reader).map(Self::from_bytes)
    }
}

record! {
    /// A range on the wire.
    struct WireRange { 1 => after: OverlayAddr, 2 => to: OverlayAddr }
}

impl Wire for AddrRange {
    fn put(&self, writer: &mut Writer) {
        WireRange { after: self.after, to: self.to }.put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        WireRange::get(reader).map(|range| Self { after: range.after, to: range.to })
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, writer: &mut Writer) {
        match self {
            Some(value) => value.put(writer),
            None => put(writer, types::Null),
        }
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        T::get(reader).map(Some)
    }
    fn is_absent(&self) -> bool {
        self.is_none()
    }
    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, writer: &mut Writer) {
        (**self).put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        T::get(reader).map(Box::new)
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, writer: &mut Writer) {
        (**self).put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        T::get(reader).map(Arc::new)
    }
}

/// Defines a struct and its wire form: a CBOR map from the given integers to its fields.
///
/// After `@secret`, its `Debug` prints only its name.
macro_rules! record {
    ($(#[$meta:meta])* $vis:vis struct $($rest:tt)*) => {
        $crate::codec::record! { @define $(#[$meta])* #[derive(Debug)] $vis struct $($rest)* }
    };
    (@secret $(#[$meta:meta])* $vis:vis struct $name:ident $fields:tt) => {
        $crate::codec::record! { @define $(#[$meta])* $vis struct $name $fields }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
    (@define $(#[$meta:meta])* $vis:vis struct $name:ident $(<$p:ident>)? {
        $($(#[$fmeta:meta])* $key:literal => $field:ident : $ty:ty),* $(,)?
    }) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, Hash)]
        $vis struct $name $(<$p>)? {
            $($(#[$fmeta])* #[doc = concat!("\n\nKey ", stringify!($key), ".")] pub $field: $ty),*
        }

        impl $(<$p: $crate::peer::Peer>)? $crate::codec::Wire for $name $(<$p>)? {
            #[allow(unused_mut, unused_variables)]
            fn put(&self, writer: &mut $crate::codec::Writer) {
                let mut len = 0usize;
                $( if !$crate::codec::Wire::is_absent(&self.$field) { len += 1; } )*
                $crate::codec::put_map(writer, len);
                $( if !$crate::codec::Wire::is_absent(&self.$field) {
                    $crate::codec::put(writer, $key as u64);
                    $crate::codec::Wire::put(&self.$field, writer);
                } )*
            }
            #[allow(unused_mut)]
            fn get(reader: &mut $crate::codec::Reader<'_>)
                -> Result<Self, $crate::codec::WireError>
            {
                let len = $crate::codec::get_map(reader, stringify!($name))?;
                $( let mut $field: Option<$ty> = None; )*
                for _ in 0..len {
                    match $crate::codec::get::<u64>(reader, "key")? {
                        $( $key => $field = Some($crate::codec::Wire::get(reader)?), )*
                        _ => $crate::codec::skip(reader)?,
                    }
                }
                Ok(Self { $(
                    $field: match $field {
                        Some(value) => value,
                        None => <$ty as $crate::codec::Wire>::absent()
                            .ok_or($crate::codec::WireError::Missing(stringify!($field)))?,
                    },
                )* })
            }
        }
    };
}
pub(crate) use record;

/// Defines an enum and its wire form: an array of an integer and a record. An unknown integer gives `WireError::UnknownKind`, so
/// that newer peers can add messages.
macro_rules! choice {
    ($(#[$meta:meta])* $vis:vis enum $name:ident $(<$p:ident>)? {
        $($(#[$vmeta:meta])* $key:literal => $variant:ident ($ty:ty)),* $(,)?
    }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        $vis enum $name $(<$p>)? {
            $($(#[$vmeta])* #[doc = concat!("\n\nKind ", stringify!($key), ".")] $variant($ty)),*
        }

        impl $(<$p: $crate::peer::Peer>)? $crate::codec::Wire for $name $(<$p>)? {
            fn put(&self, writer: &mut $crate::codec::Writer) {
                $crate::codec::put_array(writer, 2);
                match self { $( Self::$variant(value) => {
                    $crate::codec::put(writer, $key as u64);
                    $crate::codec::Wire::put(value, writer);
                } )* }
            }
            fn get(reader: &mut $crate::codec::Reader<'_>)
                -> Result<Self, $crate::codec::WireError>
            {
                if $crate::codec::get_array(reader, 2, stringify!($name))? != 2 {
                    return Err($crate::codec::WireError::Malformed(stringify!($name)));
                }
                match $crate::codec::get::<u64>(reader, "kind")? {
                    $( $key => $crate::codec::Wire::get(reader).map(Self::$variant), )*
                    _ => Err($crate::codec::WireError::UnknownKind),
                }
            }
        }
    };
}
pub(crate) use choice;

/// Adds encoding to types that travel outside frames: in the multicast, in a payload, or sealed.
macro_rules! standalone {
    ($($name:ident $(<$p:ident>)?),* $(,)?) => { $(
        impl $(<$p: $crate::peer::Peer>)? $name $(<$p>)? {
            /// Encodes the value.
            pub fn to_bytes(&self) -> Vec<u8> {
                $crate::codec::to_bytes(self)
            }
            /// Decodes a value that fills `bytes` exactly.
            pub fn from_bytes(bytes: &[u8]) -> Result<Self, $crate::codec::WireError> {
                $crate::codec::from_bytes(bytes)
            }
        }
    )* };
}
pub(crate) use standalone;

#[cfg(test)]
mod tests {
    use super::*;

    record! { struct Old { 1 => a: u64, 3 => b: Option<Blob<4>> } }
    record! { struct New { 1 => a: u64, 2 => extra: List<u64, 8>, 3 => b: Option<Blob<4>>, 9 => flag: bool } }
    record! { struct TooLong { 1 => a: u64, 2 => extra: List<u64, 9> } }

    #[test]
    fn unknown_keys_are_skipped_and_missing_fields_are_none() {
        let new = New { a: 7, extra: List::chop(vec![1, 2]), b: None, flag: true };
        assert_eq!(from_bytes::<Old>(&to_bytes(&new)), Ok(Old { a: 7, b: None }));
        let old = Old { a: 7, b: Blob::new(vec![1]) };
        let read = from_bytes::<New>(&to_bytes(&old)).unwrap();
        assert_eq!((read.a, read.flag, read.extra.len()), (7, false, 0));
    }

    #[test]
    fn long_lists_and_trailing_bytes_are_errors() {
        let long = TooLong { a: 1, extra: List::chop(vec![0; 9]) };
        assert_eq!(from_bytes::<New>(&to_bytes(&long)), Err(WireError::TooLong("list")));
        let mut bytes = to_bytes(&Old { a: 1, b: None });
        bytes.push(0);
        assert_eq!(from_bytes::<Old>(&bytes), Err(WireError::Trailing));
        assert_eq!(from_bytes::<Old>(&[0xa0]), Err(WireError::Missing("a")));
    }

    record! { struct Long { 1 => before: Blob<200>, 2 => long: Blob<70_000>, 3 => other: Blob<70_000>, 4 => after: u64 } }

    fn blob<const MAX: usize>(len: usize) -> Blob<MAX> {
        Blob::new(vec![len as u8; len]).unwrap()
    }

    fn is_part(part: &[u8], whole: &[u8]) -> bool {
        whole.as_ptr_range().contains(&part.as_ptr())
    }

    #[test]
    fn long_byte_strings_are_shared_and_not_copied() {
        let long = Long { before: blob(200), long: blob(65_535), other: Blob::default(), after: 7 };
        let pieces = to_pieces(&long);
        assert!(is_part(&pieces.0[1], &long.long));
        let whole = Bytes::from(pieces.0.concat());
        let read = from_shared::<Long>(&whole).unwrap();
        assert!(is_part(&read.long, &whole) && !is_part(&read.before, &whole));
        drop(whole);
        assert_eq!((read.after, read.long.into_inner()), (7, long.long.into_inner()));
        // A part below half of the input is copied, because sharing it would keep the rest in memory.
        let whole = Bytes::from(to_bytes(&Long { long: blob(5_000), other: blob(6_000), before: blob(1), after: 0 }));
        let read = from_shared::<Long>(&whole).unwrap();
        assert!(!is_part(&read.long, &whole) && is_part(&read.other, &whole));
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = from_bytes::<New>(&bytes);
            let _ = from_shared::<New>(&bytes.into());
        }

        #[test]
        fn joined_pieces_equal_the_encoded_value(lengths in [0..200usize, 0..9_000, 0..9_000], after: u64) {
            let [before, long, other] = lengths;
            let value = Long { before: blob(before), long: blob(long), other: blob(other), after };
            let (bytes, pieces) = (to_bytes(&value), to_pieces(&value));
            proptest::prop_assert_eq!(pieces.len(), bytes.len());
            proptest::prop_assert_eq!(pieces.0.concat(), bytes.as_slice());
            proptest::prop_assert_eq!(from_shared::<Long>(&bytes.into()), Ok(value));
        }
    }
}
