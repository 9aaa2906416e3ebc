//! Publications that only those find who have the link.
//!
//! Their row holds no metadata, only a hash of their root and their key. With the root from the link, a requester recognises it. Nobody
//! else can copy it into a row of their own, where a requester would then name the root.
//!
//! A folder has a second row with its signed version. Only those can decrypt that who have its `neblo-follow:` link.

use chacha20poly1305::{KeyInit, XChaCha20Poly1305, aead::AeadInOut};

use super::{Metadata, versions::is_signed_tag};
use crate::formats::{codes::follow::FollowKey, root::Root};

/// A publication with this tag is unlisted. Nobody announces the tag. It is saved with the other metadata, so no crash can lose it.
pub(crate) const UNLISTED_TAG: (&str, &str) = ("neblo unlisted", "yes");
/// Begins the payload, which is then no valid CBOR.
const MARK: u8 = 0xff;
/// Begins the payload of a sealed version, which is no valid CBOR either.
const SEALED_MARK: u8 = 0xfe;
/// Length of the plain text in such a row. It holds the longest name, and is the same for all.
const SEALED_LEN: usize = 768;
const NONCE_LEN: usize = 24;
const TAG_LEN: usize = 16;

/// Returns the payload that announces unlisted content under a publication's key.
pub(crate) fn write_unlisted(root: &Root, key: &[u8; 32]) -> Vec<u8> {
    [&[MARK][..], &blake3::derive_key("neblo 1 unlisted", &[*root, *key].concat())].concat()
}

/// Returns whether a row may announce any content as unlisted.
pub(crate) fn looks_unlisted(payload: &[u8]) -> bool {
    matches!(payload, [MARK, hash @ ..] if hash.len() == blake3::OUT_LEN)
}

/// Returns whether a row announces this content as unlisted.
pub(crate) fn is_unlisted_row(payload: &[u8], root: &Root, key: &[u8; 32]) -> bool {
    looks_unlisted(payload) && payload == write_unlisted(root, key)
}

fn create_cipher(key: &FollowKey) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(&blake3::derive_key("neblo 1 sealed version", key).into())
}

/// Encrypts a signed version for those who have its key. `secret` belongs to its row, so that equal calls give equal payloads.
pub(crate) fn seal_version(metadata: &Metadata, secret: &[u8; 32]) -> Option<Vec<u8>> {
    let key = metadata.find_follow_key()?;
    let mut version = metadata.clone();
    version.tags.retain(|name, _| is_signed_tag(name));
    let encoded = version.encode().ok().filter(|encoded| encoded.len() <= SEALED_LEN - size_of::<u16>())?;
    let mut text = [&u16::try_from(encoded.len()).ok()?.to_be_bytes()[..], &encoded].concat();
    text.resize(SEALED_LEN, 0);
    let nonce_key = blake3::derive_key("neblo 1 sealed version nonce", secret);
    let nonce: [u8; NONCE_LEN] = *blake3::keyed_hash(&nonce_key, &text).as_bytes().first_chunk()?;
    let tag = create_cipher(&key).encrypt_inout_detached(&nonce.into(), &[], text.as_mut_slice().into()).ok()?;
    Some([&[SEALED_MARK][..], &nonce, &tag, &text].concat())
}

/// Decrypts an untrusted row. Everybody with the link can make one, so its signature still needs a check.
pub(crate) fn open_version(payload: &[u8], key: &FollowKey) -> Option<Metadata> {
    let (nonce, rest) = payload.strip_prefix(&[SEALED_MARK])?.split_first_chunk::<NONCE_LEN>()?;
    let (tag, text) = rest.split_first_chunk::<TAG_LEN>()?;
    let mut text: [u8; SEALED_LEN] = text.try_into().ok()?;
    create_cipher(key).decrypt_inout_detached(nonce.into(), &[], text.as_mut_slice().into(), tag.into()).ok()?;
    let (len, rest) = text.split_first_chunk()?;
    Metadata::decode(rest.get(..u16::from_be_bytes(*len).into())?).ok()
}

impl Metadata {
    /// Whether its user has published it as unlisted.
    pub(crate) fn is_unlisted(&self) -> bool {
        self.tags.contains_key(UNLISTED_TAG.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::{
        metadata::signed::{SignedVersion, Signer},
        names::MAX_NAME,
        root::MAX_CONTENT_LEN,
    };

    #[test]
    fn only_its_key_opens_a_sealed_version() {
        let mut signer = Signer::random(&mut rand::rng());
        let mut lengths = Vec::new();
        for name in ["a".to_owned(), "x".repeat(MAX_NAME)] {
            let mut folder = Metadata::collection(name, [1; 32], MAX_CONTENT_LEN, MAX_CONTENT_LEN);
            signer.sign(&mut folder, u64::MAX).unwrap();
            folder.replace(&[[2; 32]]);
            let sealed = seal_version(&folder, &[3; 32]).unwrap();
            let opened = open_version(&sealed, &signer.key()).unwrap();
            assert_eq!(SignedVersion::verify(&opened, &signer.key()).unwrap().root, folder.root);
            assert!(!opened.replaces(&[2; 32]));
            assert_eq!(open_version(&sealed, &[4; 32]), None);
            assert_ne!(seal_version(&folder, &[5; 32]).unwrap(), sealed);
            for at in (0..sealed.len()).step_by(7) {
                let mut damaged = sealed.clone();
                damaged[at] ^= 1;
                assert_eq!(open_version(&damaged, &signer.key()), None);
                assert_eq!(open_version(&sealed[..at], &signer.key()), None);
            }
            lengths.push(sealed.len());
        }
        assert_eq!(lengths[0], lengths[1]);
    }
}
