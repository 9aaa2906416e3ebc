//! Encrypts values with XChaCha20-Poly1305. The nonce is a keyed hash of the value, as in SIV, so one value always gives the same bytes.

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};

pub(super) type Secret = [u8; 32];

const TAG_LEN: usize = 16;
const NONCE_LEN: usize = 24;
/// Bytes that encryption adds.
pub(super) const OVERHEAD: usize = TAG_LEN + NONCE_LEN;

fn create_cipher(secret: &Secret) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(&blake3::derive_key("neblo 1 cipher of a value", secret).into())
}

/// Returns the ciphertext, followed by its tag and its nonce.
pub(super) fn encrypt(secret: &Secret, mut value: Vec<u8>) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    let mut hasher = blake3::Hasher::new_derive_key("neblo 1 nonce of a value");
    hasher.update(secret).update(&value).finalize_xof().fill(&mut nonce);
    // This fails only for a value of 256 GiB.
    let Ok(tag) = create_cipher(secret).encrypt_inout_detached(&nonce.into(), &[], value.as_mut_slice().into()) else {
        return Vec::new();
    };
    value.reserve_exact(OVERHEAD);
    value.extend_from_slice(&tag);
    value.extend_from_slice(&nonce);
    value
}

pub(super) fn decrypt(secret: &Secret, mut sealed: Vec<u8>) -> Option<Vec<u8>> {
    let (rest, nonce) = sealed.split_last_chunk_mut::<NONCE_LEN>()?;
    let (value, tag) = rest.split_last_chunk_mut::<TAG_LEN>()?;
    create_cipher(secret).decrypt_inout_detached(&(*nonce).into(), &[], value.into(), &(*tag).into()).ok()?;
    sealed.truncate(sealed.len() - OVERHEAD);
    Some(sealed)
}
