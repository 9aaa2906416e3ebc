//! The previews of a folder: a publication of its own, with one thumbnail for each photo (design D39).
//!
//! Its content is the length of an index in four bytes, the index in CBOR, and then all thumbnails as JPEG. Its row has the media type of
//! a service, so that no release lists it, and a tag that names the folder.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Metadata, SERVICE, versions::tag_of};
use crate::formats::{
    cbor::{self, CborError},
    codes::link::parse_root,
    query::Query,
    root::Root,
};

/// Begins the key of that tag.
const PREVIEWS: &str = "previews ";
/// Most thumbnails of one folder. They take about 250 MB.
pub(crate) const MAX_THUMBNAILS: usize = 20_000;
pub(crate) const MAX_THUMBNAIL_LEN: usize = 128 * 1024;
/// An entry takes at most 15 bytes.
const MAX_INDEX_LEN: usize = 16 * MAX_THUMBNAILS;
/// Times in one list. Each takes at most 19 bytes, and a list must not be longer than a thumbnail.
const TIMES_IN_LIST: usize = 5000;
/// The place of the index's length.
pub(crate) const HEADER: Range<u64> = 0..4;

/// Asks for the previews of a folder.
pub(crate) fn find_previews(folder: &Root) -> Query {
    let (key, value) = tag_of(PREVIEWS, folder);
    Query::Tag { key, value }
}

impl Metadata {
    pub(crate) fn previews(folder: &Root, root: Root, len: u64) -> Self {
        let tags = [tag_of(PREVIEWS, folder)].into();
        // Two versions of a folder may have the same thumbnails. A node tells its publications apart by root and name.
        Self { media_type: SERVICE.to_owned(), tags, ..Self::file(hex::encode(folder), root, len) }
    }

    /// Returns the folder whose previews these are.
    pub(crate) fn find_previewed(&self) -> Option<Root> {
        let (key, second) = self.tags.first_key_value().filter(|_| self.media_type == SERVICE)?;
        parse_root(&format!("{}{second}", key.strip_prefix(PREVIEWS)?)).ok()
    }
}

/// Names a photo by its path in the folder.
pub(crate) fn hash_path(path: &str) -> u64 {
    blake3::hash(path.as_bytes()).as_bytes().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// No file has such a path, so it cannot be mistaken for one.
fn name_time_list(nth: usize) -> String {
    format!("/times/{nth}")
}

/// Writes when photos and films were taken. Each list goes into the index under its name, like a thumbnail.
pub(crate) fn encode_times(times: &[(String, i64)]) -> Result<Vec<(String, Vec<u8>)>, CborError> {
    let hashed: Vec<_> = times.iter().map(|(path, time)| (hash_path(path), time)).collect();
    let lists = hashed.chunks(TIMES_IN_LIST).enumerate();
    lists.map(|(nth, list)| Ok((name_time_list(nth), cbor::encode(&list, MAX_THUMBNAIL_LEN)?))).collect()
}

/// Reads an untrusted list of times, by the hashes of their paths.
pub(crate) fn decode_times(list: &[u8]) -> Vec<(u64, i64)> {
    cbor::decode(list, MAX_THUMBNAIL_LEN).unwrap_or_default()
}

/// The places of the thumbnails.
#[derive(Debug, Default)]
pub(crate) struct PreviewIndex(BTreeMap<u64, Range<u64>>);

impl PreviewIndex {
    /// Writes all that comes before the thumbnails. Each has the path of its photo, and its own length.
    pub(crate) fn encode(thumbnails: &[(String, usize)]) -> Result<Vec<u8>, CborError> {
        let entries: Vec<_> = thumbnails.iter().map(|(path, len)| (hash_path(path), len)).collect();
        let index = cbor::encode(&entries, MAX_INDEX_LEN)?;
        Ok([&u32::try_from(index.len()).unwrap_or(u32::MAX).to_be_bytes()[..], &index].concat())
    }

    /// Reads the place of the index from an untrusted header.
    pub(crate) fn locate(header: &[u8]) -> Option<Range<u64>> {
        let len = u32::from_be_bytes(header.try_into().ok()?);
        (len as usize <= MAX_INDEX_LEN).then(|| HEADER.end..HEADER.end.saturating_add(len.into()))
    }

    /// Reads an untrusted index. It leaves out thumbnails that are too long.
    pub(crate) fn decode(index: &[u8]) -> Option<Self> {
        let entries: Vec<(u64, u32)> = cbor::decode(index, MAX_INDEX_LEN).ok()?;
        let mut end = HEADER.end.saturating_add(index.len() as u64);
        let places = entries.into_iter().take(MAX_THUMBNAILS).filter_map(|(name, len)| {
            let start = end;
            end = end.saturating_add(len.into());
            (len as usize <= MAX_THUMBNAIL_LEN).then_some((name, start..end))
        });
        Some(Self(places.collect()))
    }

    pub(crate) fn find(&self, path: &str) -> Option<Range<u64>> {
        self.0.get(&hash_path(path)).cloned()
    }

    pub(crate) fn list_time_lists(&self) -> Vec<Range<u64>> {
        (0..MAX_THUMBNAILS / TIMES_IN_LIST).map_while(|nth| self.find(&name_time_list(nth))).collect()
    }

    /// Finds the first thumbnail.
    pub(crate) fn find_cover(&self) -> Option<Range<u64>> {
        let time_lists = self.list_time_lists();
        self.0.values().filter(|place| !time_lists.contains(place)).min_by_key(|place| place.start).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_leads_to_each_thumbnail_and_survives_any_damage() {
        let head =
            PreviewIndex::encode(&[("a.jpg".into(), 300), ("huge".into(), 1 << 20), ("b/c.png".into(), 7)]).unwrap();
        let (start, index) = (head.len() as u64, &head[4..]);
        assert_eq!(PreviewIndex::locate(&head[..4]), Some(4..start));
        let read = PreviewIndex::decode(index).unwrap();
        let last = start + 300 + (1 << 20);
        let found = ["a.jpg", "huge", "b/c.png", "other"].map(|path| read.find(path));
        assert_eq!(found, [Some(start..start + 300), None, Some(last..last + 7), None]);
        assert_eq!(PreviewIndex::locate(&[255; 4]), None);
        for (at, byte) in (0..index.len()).flat_map(|at| [0, 0x9b, 0xff].map(|byte| (at, byte))) {
            let mut damaged = index.to_vec();
            damaged[at] = byte;
            assert!(PreviewIndex::decode(&damaged).is_none_or(|read| read.0.len() <= 3));
        }
    }

    #[test]
    fn the_most_times_fit_and_are_no_cover() {
        let times: Vec<_> = (0..MAX_THUMBNAILS).map(|nth| (nth.to_string(), i64::MIN)).collect();
        let lists = encode_times(&times).unwrap();
        let entries: Vec<_> = lists.iter().map(|(name, list)| (name.clone(), list.len())).collect();
        let index = PreviewIndex::decode(&PreviewIndex::encode(&entries).unwrap()[4..]).unwrap();
        assert_eq!((index.list_time_lists().len(), index.find_cover()), (4, None));
        assert_eq!(decode_times(&lists[1].1)[0], (hash_path("5000"), i64::MIN));
        assert_eq!(decode_times(&lists[1].1[..99]), []);
    }

    #[test]
    fn previews_name_their_folder_and_are_not_listed() {
        let previews = Metadata::decode(&Metadata::previews(&[7; 32], [1; 32], 9).encode().unwrap()).unwrap();
        assert_eq!((previews.find_previewed(), previews.is_listed()), (Some([7; 32]), false));
        assert_eq!(Metadata { media_type: "image/jpeg".into(), ..previews }.find_previewed(), None);
    }
}
