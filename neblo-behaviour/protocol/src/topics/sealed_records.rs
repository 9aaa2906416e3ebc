//! Decodes the private records that travel sealed, and encodes them again. Tests compare them with the protocol document.

use super::message::{Handover, Receipt};
use crate::codec::{Wire, WireError, from_bytes, to_bytes};
use crate::leader_rpc::OneShotEnvelope;

fn read<T: Wire>(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    from_bytes::<T>(bytes).map(|record| to_bytes(&record))
}

/// Reads a `OneShotEnvelope`.
pub fn read_envelope(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    read::<OneShotEnvelope>(bytes)
}

/// Reads a `Handover`.
pub fn read_handover(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    read::<Handover>(bytes)
}

/// Reads a `Receipt`.
pub fn read_receipt(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    read::<Receipt>(bytes)
}
