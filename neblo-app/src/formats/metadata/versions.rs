//! Leads from an earlier version to the latest one.
//!
//! The latest version has a tag for each earlier one, because leaders of all releases find tags. While a source has
//! changed and is not shared again yet, its publisher announces the old root without a name, and refuses to serve it.

use super::{MAX_TAGS, Metadata};
use crate::formats::{
    codes::{follow::FollowKey, link::parse_root},
    query::Query,
    root::Root,
};

/// Most earlier versions with a tag. They take an eighth of the metadata.
pub(crate) const MAX_EARLIER: usize = 12;
/// Begins the key of such a tag. Half of the earlier root follows. The other half is the value.
const REPLACES: &str = "replaces ";
/// Begin the keys of the two tags of a signed version.
pub(super) const KEY: &str = "follows ";
pub(super) const SIGNED: &str = "signed ";
/// Media type of a publication whose source has changed.
const CHANGED: &str = "application/vnd.neblo.changed";

pub(super) fn tag_of(prefix: &str, bytes: &[u8; 32]) -> (String, String) {
    let (first, second) = bytes.split_at(bytes.len() / 2);
    (format!("{prefix}{}", hex::encode(first)), hex::encode(second))
}

/// Whether a tag with this key is about versions. Users did not choose it.
pub(crate) fn is_version_tag(key: &str) -> bool {
    // Half a root has as many hex digits as the whole has bytes.
    [REPLACES, KEY, SIGNED]
        .into_iter()
        .find_map(|prefix| key.strip_prefix(prefix))
        .is_some_and(|half| half.len() == size_of::<Root>() && !half.contains(' '))
}

/// Whether it is one of the two tags of a signed version.
pub(super) fn is_signed_tag(key: &str) -> bool {
    is_version_tag(key) && !key.starts_with(REPLACES)
}

/// Asks for the versions that replace `earlier`.
pub(crate) fn find_newer(earlier: &Root) -> Query {
    let (key, value) = tag_of(REPLACES, earlier);
    Query::Tag { key, value }
}

/// Returns the earlier version that a tag names.
pub(crate) fn read_replaced((key, value): &(String, String)) -> Option<Root> {
    parse_root(&format!("{}{value}", key.strip_prefix(REPLACES)?)).ok().filter(|_| is_version_tag(key))
}

impl Metadata {
    /// Adds a tag for each earlier version. The first one is the latest. Long tags of the user may leave no room.
    pub(crate) fn replace(&mut self, earlier: &[Root]) {
        let mut replaced = self.clone();
        let room = MAX_TAGS.saturating_sub(replaced.tags.len()).min(MAX_EARLIER);
        replaced.tags.extend(earlier.iter().take(room).map(|root| tag_of(REPLACES, root)));
        if replaced.encode().is_ok() {
            *self = replaced;
        }
    }

    fn read_tags(&self, prefix: &'static str) -> impl Iterator<Item = [u8; 32]> {
        let halves = self.tags.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)));
        halves.filter_map(|(first, second)| parse_root(&format!("{first}{second}")).ok())
    }

    /// Returns the key that it names as its signer.
    pub(crate) fn find_follow_key(&self) -> Option<FollowKey> {
        self.read_tags(KEY).next()
    }

    /// Whether it says that it is a newer version of `earlier`. Only its [signatures](super::publisher::Signatures) prove that.
    pub(crate) fn replaces(&self, earlier: &Root) -> bool {
        self.root != *earlier && self.read_tags(REPLACES).any(|root| root == *earlier)
    }

    /// The announcement while the source has changed. A search for words does not find it.
    pub(crate) fn as_changed(&self) -> Self {
        let mut changed = Self { name: "-".to_owned(), size: 0, media_type: CHANGED.to_owned(), ..self.clone() };
        changed.tags.retain(|key, _| is_version_tag(key));
        changed
    }

    /// Whether the publisher only says that its source has changed.
    pub(crate) fn is_changed(&self) -> bool {
        self.media_type == CHANGED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(number: u8) -> Metadata {
        Metadata::file("letter.txt".into(), [number; 32], 5)
    }

    #[test]
    fn the_links_of_earlier_versions_lead_to_the_latest() {
        let mut latest = version(50);
        let earlier: Vec<_> = (0..20).map(|number| [number; 32]).collect();
        latest.replace(&earlier);
        assert!(latest.replaces(&[0; 32]) && !latest.replaces(&[19; 32]) && !latest.replaces(&[50; 32]));
        let Query::Tag { key, value } = find_newer(&[11; 32]) else { panic!("no tag") };
        assert_eq!(latest.tags[&key], value);
        find_newer(&[11; 32]).check().unwrap();
        let changed = latest.as_changed();
        assert!(changed.is_changed() && changed.replaces(&[0; 32]));
        Metadata::decode(&changed.encode().unwrap()).unwrap();
    }

    #[test]
    fn tags_of_the_user_come_first() {
        let mut full = version(2);
        full.tags = (10..42).map(|number| (number.to_string(), "x".repeat(200))).collect();
        let before = full.clone();
        full.replace(&[[1; 32]]);
        assert_eq!(full, before);
    }
}
