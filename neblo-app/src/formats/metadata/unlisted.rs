//! Publications that only those find who have the link.
//!
//! Their row holds no metadata, only a hash of their root and their key. With the root from the link, a requester recognises it. Nobody
//! else can copy it into a row of their own, where a requester would then name the root.

use super::Metadata;
use crate::formats::root::Root;

/// A publication with this tag is unlisted. Nobody announces the tag. It is saved with the other metadata, so no crash can lose it.
pub(crate) const UNLISTED_TAG: (&str, &str) = ("neblo unlisted", "yes");
/// Begins the payload, which is then no valid CBOR.
const MARK: u8 = 0xff;

/// Returns the payload that announces unlisted content under a publication's key.
pub(crate) fn write_unlisted(root: &Root, key: &[u8; 32]) -> Vec<u8> {
    [&[MARK][..], &blake3::derive_key("neblo 1 unlisted", &[*root, *key].concat())].concat()
}

/// Returns whether a row announces this content as unlisted.
pub(crate) fn is_unlisted_row(payload: &[u8], root: &Root, key: &[u8; 32]) -> bool {
    payload.first() == Some(&MARK) && payload == write_unlisted(root, key)
}

impl Metadata {
    /// Whether its user has published it as unlisted.
    pub(crate) fn is_unlisted(&self) -> bool {
        self.tags.contains_key(UNLISTED_TAG.0)
    }
}
