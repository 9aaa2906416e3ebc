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

#[cfg(test)]
mod tests {
    use super::*;

    /// All versions of a signed record have one secret. With one nonce too, an owner could subtract one version from another.
    #[test]
    fn two_values_under_one_secret_share_no_nonce() {
        let [one, other] = [b"here", b"away"].map(|value| encrypt(&[1; 32], value.to_vec()));
        assert_ne!(one.last_chunk::<NONCE_LEN>(), other.last_chunk());
        assert_eq!(decrypt(&[1; 32], one).unwrap(), b"here");
    }

    /// An owner could otherwise confirm a guess of a signed record's data.
    #[test]
    fn the_nonce_of_a_value_depends_on_the_secret() {
        let [one, other] = [[1; 32], [2; 32]].map(|secret| encrypt(&secret, b"here".to_vec()));
        assert_ne!(one.last_chunk::<NONCE_LEN>(), other.last_chunk());
    }
}
