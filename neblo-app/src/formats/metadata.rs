//! The metadata that publishers announce and leaders index.

pub(crate) mod inside;
pub(crate) mod keeper;
pub(crate) mod kept_copy;
pub(crate) mod lease;
pub(crate) mod previews;
pub(crate) mod publisher;
pub(crate) mod revocation;
pub(crate) mod signed;
pub(crate) mod unlisted;
pub(crate) mod versions;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::formats::{
    cbor::{self, CborError},
    codes::link::{Kind, Link},
    names::{NameError, check_name, is_deceptive},
    root::{MAX_CONTENT_LEN, Root},
};

/// Most tags of one publication.
pub(crate) const MAX_TAGS: usize = 32;
/// Longest tag key in bytes.
pub(crate) const MAX_TAG_KEY: usize = 64;
/// Longest tag value in bytes.
pub(crate) const MAX_TAG_VALUE: usize = 256;
/// Longest media type in bytes.
pub(crate) const MAX_MEDIA_TYPE: usize = 127;
/// Longest encoding in bytes.
pub(crate) const MAX_ENCODED: usize = 8 * 1024;

/// Key of the day from which on the publisher shares it.
const SINCE: &str = "d";

/// Media type of a folder.
const DIRECTORY: &str = "inode/directory";

/// Media type of an exposed port.
pub(crate) const SERVICE: &str = "application/vnd.neblo.service";

/// Metadata of one publication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Metadata {
    /// File or folder name.
    #[serde(rename = "n")]
    pub name: String,
    /// Size shown to users: of the file, or of all files in a collection.
    #[serde(rename = "s")]
    pub size: u64,
    /// Length of the content of `root`; for a collection, of its manifest.
    #[serde(rename = "l")]
    pub len: u64,
    /// Media type, such as `video/mp4`.
    #[serde(rename = "m")]
    pub media_type: String,
    /// Tags chosen by the publisher, by key.
    #[serde(rename = "t", default)]
    pub tags: BTreeMap<String, String>,
    /// File or collection.
    #[serde(rename = "k", with = "kind")]
    pub kind: Kind,
    /// Root of the content's BLAKE3 tree.
    #[serde(rename = "r", with = "crate::formats::cbor::byte_array")]
    pub root: Root,
}

/// The reason why metadata is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MetadataError {
    /// The name is not a valid file name.
    #[error("invalid name: {0}")]
    Name(#[from] NameError),
    /// Too many tags.
    #[error("{0} tags are too many; the limit is {MAX_TAGS}")]
    TooManyTags(usize),
    /// A tag is empty, too long or not printable.
    #[error(
        "bad tag {key:?}: a key has 1 to {MAX_TAG_KEY} bytes, a value 1 to {MAX_TAG_VALUE}, both without control characters"
    )]
    Tag {
        /// Its key, shortened.
        key: String,
    },
    /// The media type does not have the form `class/subtype`.
    #[error("bad media type {0:?}: expected a form such as video/mp4")]
    MediaType(String),
    /// The length exceeds the maximum.
    #[error("{0} bytes are more than {MAX_CONTENT_LEN}, the most that can be published")]
    TooLarge(u64),
    /// The encoding is invalid or too long.
    #[error("bad metadata: {0}")]
    Cbor(#[from] CborError),
}

impl Metadata {
    /// Creates metadata of a file. The extension determines the media type.
    pub(crate) fn file(name: String, root: Root, len: u64) -> Self {
        let media_type = media_type_of(&name);
        Metadata { name, size: len, len, media_type, tags: BTreeMap::new(), kind: Kind::File, root }
    }

    /// Creates metadata of a collection. `len` is the length of its manifest, `size` the total size of its files.
    pub(crate) fn collection(name: String, root: Root, len: u64, size: u64) -> Self {
        Metadata {
            name,
            size,
            len,
            media_type: DIRECTORY.to_owned(),
            tags: BTreeMap::new(),
            kind: Kind::Collection,
            root,
        }
    }

    /// Checks all limits.
    pub(crate) fn check(&self) -> Result<(), MetadataError> {
        check_name(&self.name)?;
        check_media_type(&self.media_type)?;
        if self.tags.len() > MAX_TAGS {
            return Err(MetadataError::TooManyTags(self.tags.len()));
        }
        for (key, value) in &self.tags {
            check_tag(key, value)?;
        }
        for len in [self.len, self.size] {
            if len > MAX_CONTENT_LEN {
                return Err(MetadataError::TooLarge(len));
            }
        }
        Ok(())
    }

    /// Encodes the metadata for an announcement.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, MetadataError> {
        self.check()?;
        Ok(cbor::encode(self, MAX_ENCODED)?)
    }

    /// Encodes the metadata with the day from which on it is shared.
    pub(crate) fn encode_since(&self, day: u32) -> Result<Vec<u8>, MetadataError> {
        let plain = self.encode()?;
        // Long tags may leave no room for it.
        Ok(cbor::add_key(&plain, SINCE, &day, MAX_ENCODED).unwrap_or(plain))
    }

    /// Reads that day from untrusted metadata.
    pub(crate) fn decode_since(bytes: &[u8]) -> Option<u32> {
        #[derive(Deserialize)]
        struct Since {
            d: Option<u32>,
        }
        cbor::decode::<Since>(bytes, MAX_ENCODED).ok()?.d
    }

    /// Decodes and checks untrusted metadata.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MetadataError> {
        let metadata: Metadata = cbor::decode(bytes, MAX_ENCODED)?;
        metadata.check()?;
        Ok(metadata)
    }

    /// Whether searches show it: it is neither an exposed port nor the notice of a change.
    pub(crate) fn is_listed(&self) -> bool {
        self.media_type != SERVICE && !self.is_changed()
    }

    /// Counts the bytes of all its files, and of a folder's list.
    pub(crate) fn count_bytes(&self) -> u64 {
        if self.kind == Kind::File { self.len } else { self.len.saturating_add(self.size) }
    }

    /// The link to this content in `network`.
    pub(crate) fn link(&self, network: &str) -> Link {
        Link { network: network.to_owned(), root: self.root, len: self.len, name: self.name.clone(), kind: self.kind }
    }
}

/// Guesses the media type from the extension of `name`.
pub(crate) fn media_type_of(name: &str) -> String {
    mime_guess::from_path(name).first_or_octet_stream().essence_str().to_owned()
}

/// Lower-case extension of `name`; empty if it has none.
pub(crate) fn extension_of(name: &str) -> String {
    match name.rsplit_once('.') {
        Some((stem, extension)) if !stem.is_empty() => extension.to_lowercase(),
        _ => String::new(),
    }
}

/// Checks one tag.
pub(crate) fn check_tag(key: &str, value: &str) -> Result<(), MetadataError> {
    let bad = |text: &str, max: usize| text.is_empty() || text.len() > max || text.chars().any(is_deceptive);
    if bad(key, MAX_TAG_KEY) || bad(value, MAX_TAG_VALUE) {
        return Err(MetadataError::Tag { key: key.chars().take(MAX_TAG_KEY).collect() });
    }
    Ok(())
}

fn check_media_type(text: &str) -> Result<(), MetadataError> {
    let token =
        |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&b));
    match text.split_once('/') {
        Some((class, subtype)) if token(class) && token(subtype) && text.len() <= MAX_MEDIA_TYPE => Ok(()),
        _ => Err(MetadataError::MediaType(text.chars().take(MAX_MEDIA_TYPE).collect())),
    }
}

/// Encodes [`Kind`] as 0 or 1.
mod kind {
    use super::Kind;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(kind: &Kind, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_u8(match kind {
            Kind::File => 0,
            Kind::Collection => 1,
        })
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Kind, D::Error> {
        match u8::deserialize(input)? {
            0 => Ok(Kind::File),
            1 => Ok(Kind::Collection),
            other => Err(D::Error::custom(format!("unknown kind {other}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn metadata() -> Metadata {
        let mut metadata = Metadata::file("Report.PDF".into(), [3; 32], 99);
        metadata.tags.insert("author".into(), "Zoë".into());
        metadata
    }

    #[test]
    fn media_type_and_extension_come_from_the_name() {
        assert_eq!(metadata().media_type, "application/pdf");
        assert_eq!(media_type_of("film.mkv"), "video/x-matroska");
        assert_eq!(media_type_of("README"), "application/octet-stream");
        assert_eq!(extension_of("a.tar.GZ"), "gz");
        assert_eq!(extension_of(".bashrc"), "");
    }

    #[test]
    fn encoding_reads_back() {
        let bytes = metadata().encode().unwrap();
        assert_eq!(Metadata::decode(&bytes).unwrap(), metadata());
    }

    #[test]
    fn the_day_is_one_more_field() {
        let (plain, dated) = (metadata().encode().unwrap(), metadata().encode_since(20_808).unwrap());
        assert_eq!(Metadata::decode(&dated).unwrap(), metadata());
        assert_eq!((Metadata::decode_since(&plain), Metadata::decode_since(&dated)), (None, Some(20_808)));
        // The map says how many fields it has.
        assert_eq!((plain[0] + 1, &plain[1..]), (dated[0], &dated[1..plain.len()]));
    }

    #[test]
    fn bounds_hold_when_writing_and_when_reading() {
        let refused = |change: fn(&mut Metadata)| {
            let mut metadata = metadata();
            change(&mut metadata);
            assert!(metadata.encode().is_err());
            let bytes = cbor::encode(&metadata, usize::MAX).unwrap();
            assert!(Metadata::decode(&bytes).is_err());
        };
        refused(|m| m.name = "../evil".into());
        refused(|m| m.name = "x".repeat(256));
        refused(|m| m.media_type = "pdf".into());
        refused(|m| m.media_type = "a/b\n".into());
        refused(|m| m.size = u64::MAX);
        refused(|m| m.tags = (0..33).map(|i| (format!("k{i}"), "v".into())).collect());
        refused(|m| m.tags = [("k".repeat(65), "v".into())].into());
        refused(|m| m.tags = [("k".into(), "v".repeat(257))].into());
        // Each tag is valid, but together they exceed the limit.
        refused(|m| m.tags = (10..42).map(|i| (format!("k{i}"), "v".repeat(256))).collect());
    }

    proptest! {
        #[test]
        fn decoding_never_panics(bytes: Vec<u8>) {
            let _ = Metadata::decode(&bytes);
        }

        #[test]
        fn decoding_damaged_bytes_never_panics(at: prop::sample::Index, byte: u8) {
            let mut bytes = metadata().encode().unwrap();
            let at = at.index(bytes.len());
            bytes[at] = byte;
            if let Ok(decoded) = Metadata::decode(&bytes) {
                decoded.check().unwrap();
            }
        }
    }

    fn fuzz(run: Run) {
        let folder = Metadata::collection("photos".into(), [4; 32], 300, 5_000_000);
        let samples = [metadata(), folder].map(|sample| sample.encode().unwrap());
        run.fuzz("metadata", &samples, |bytes| {
            let Ok(metadata) = Metadata::decode(bytes) else { return false };
            assert_eq!(Metadata::decode(&metadata.encode().unwrap()).unwrap(), metadata);
            true
        });
    }

    fuzz_tests!(fuzz);
}
