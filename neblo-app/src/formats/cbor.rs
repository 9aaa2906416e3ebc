//! Encodes and decodes CBOR, with the checks that data from network and disk needs.

use cbor4ii::core::Value;
use serde::{Deserialize, Serialize};

/// The reason why encoding or decoding failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CborError(String);

impl CborError {
    pub(crate) fn malformed(reason: impl std::fmt::Display) -> Self {
        Self(format!("malformed CBOR: {reason}"))
    }
}

/// The reason for refusing a value with other bytes behind it.
pub(crate) const TRAILING: &str = "bytes follow after the value";

/// Encodes `value`, which must fit in `max` bytes.
pub(crate) fn encode<T: Serialize>(value: &T, max: usize) -> Result<Vec<u8>, CborError> {
    let bytes = cbor4ii::serde::to_vec(Vec::new(), value).map_err(|e| CborError(format!("cannot encode: {e}")))?;
    check_len(bytes.len(), max)?;
    Ok(bytes)
}

/// Decodes exactly one value from at most `max` bytes.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8], max: usize) -> Result<T, CborError> {
    use cbor4ii::core::{dec::Read, utils::SliceReader};
    check_len(bytes.len(), max)?;
    let mut deserializer = cbor4ii::serde::Deserializer::new(SliceReader::new(bytes));
    let value = T::deserialize(&mut deserializer).map_err(CborError::malformed)?;
    let mut rest = deserializer.into_inner();
    match rest.fill(1) {
        Ok(left) if left.as_ref().is_empty() => Ok(value),
        _ => Err(CborError::malformed(TRAILING)),
    }
}

pub(crate) fn check_len(len: usize, max: usize) -> Result<(), CborError> {
    if len > max {
        return Err(CborError(format!("{len} bytes are too many; the limit is {max}")));
    }
    Ok(())
}

/// Adds a key to an encoded map. Readers skip keys that they do not know.
pub(crate) fn add_key<T: Serialize>(map: &[u8], key: &str, value: &T, max: usize) -> Result<Vec<u8>, CborError> {
    let Value::Map(mut fields) = decode(map, max)? else { return Err(CborError::malformed("it is no map")) };
    fields.push((Value::Text(key.to_owned()), decode(&encode(value, max)?, max)?));
    encode(&Value::Map(fields), max)
}

/// Serde form of an array as one CBOR byte string.
pub(crate) mod byte_array {
    use serde::{Deserializer, Serializer, de};
    use std::fmt;

    pub(crate) fn serialize<S: Serializer, const N: usize>(bytes: &[u8; N], out: S) -> Result<S::Ok, S::Error> {
        out.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, const N: usize>(input: D) -> Result<[u8; N], D::Error> {
        struct Visitor<const N: usize>;

        impl<const N: usize> de::Visitor<'_> for Visitor<N> {
            type Value = [u8; N];

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{N} bytes")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<[u8; N], E> {
                bytes.try_into().map_err(|_| E::invalid_length(bytes.len(), &self))
            }
        }

        input.deserialize_bytes(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_after_the_value_are_refused() {
        let mut bytes = encode(&7u8, 16).unwrap();
        bytes.push(0);
        assert!(decode::<u8>(&bytes, 16).unwrap_err().0.ends_with(TRAILING));
    }

    #[test]
    fn too_many_bytes_are_refused_before_they_are_read() {
        assert_eq!(decode::<u8>(&[0; 17], 16).unwrap_err().0, "17 bytes are too many; the limit is 16");
    }
}
