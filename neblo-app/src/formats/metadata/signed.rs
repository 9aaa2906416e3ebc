//! Signed versions, for `neblo-follow:` links. Anybody can announce anything, so only a signature shows that a version belongs to a link.
//!
//! A signed version has two tags, because leaders of all releases find tags. One names the key. The other has the version's number and
//! the signature.

use libp2p::identity::ed25519::PublicKey;
use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};

use super::{
    Metadata, MetadataError,
    lease::{to_keypair, verify},
    versions::{KEY, SIGNED, tag_of},
};
use crate::formats::{
    codes::{
        follow::FollowKey,
        link::{Kind, parse_root},
    },
    query::Query,
    root::Root,
};

/// Keeps a signature from counting for anything else.
const DOMAIN: &[u8] = b"neblo 1 signed version";
const PREVIEWS_DOMAIN: &[u8] = b"neblo 1 signed previews";
/// The key of the tag with which previews are signed. It sorts after the tag that names their folder, which must be the first.
const SIGNATURE: &str = "signature";
/// The numbers of a day begin at the day times this.
const NUMBERS_PER_DAY: u64 = 1 << 20;
/// Seconds in a day.
const DAY: u64 = 86_400;

/// Signs the versions of one file or folder. It is saved with the latest one.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Signer {
    secret: [u8; 32],
    /// Number of the latest version.
    pub(crate) number: u64,
}

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signer").finish_non_exhaustive()
    }
}

impl Signer {
    pub(crate) fn random(rng: &mut impl Rng) -> Self {
        Self { secret: rng.random(), number: 0 }
    }

    pub(crate) fn key(&self) -> FollowKey {
        to_keypair(self.secret).public().to_bytes()
    }

    /// Returns the lowest number for a version at `now`, in seconds since 1970. Each day begins at a secret offset, so a number does not
    /// show the time of day.
    fn find_lowest_number(&self, now: u64) -> u64 {
        let (day, mut offset) = (now / DAY, [0; 8]);
        blake3::Hasher::new_keyed(&blake3::derive_key("neblo 1 version offset", &self.secret))
            .update(&day.to_be_bytes())
            .finalize_xof()
            .fill(&mut offset);
        day.saturating_mul(NUMBERS_PER_DAY)
            .saturating_add(u64::from_be_bytes(offset) % (NUMBERS_PER_DAY - 2 * DAY) + now % DAY)
    }

    /// Signs the next version. Numbers grow with the clock too, so a node that was restored from a backup outranks what it has forgotten.
    pub(crate) fn sign(&mut self, metadata: &mut Metadata, now: u64) -> Result<(), MetadataError> {
        self.number = self.number.saturating_add(1).max(self.find_lowest_number(now));
        let signature = hex::encode(to_keypair(self.secret).sign(&write_statement(metadata, self.number)));
        let key = self.key();
        metadata.tags.extend([tag_of(KEY, &key), (tag_of(SIGNED, &key).0, format!("{} {signature}", self.number))]);
        metadata.encode().map(drop)
    }

    /// Signs the previews of a version.
    pub(crate) fn sign_previews(&self, previews: &mut Metadata) {
        let Some(statement) = write_previews_statement(previews) else { return };
        let signature = hex::encode(to_keypair(self.secret).sign(&statement));
        previews.tags.insert(SIGNATURE.to_owned(), format!("{} {signature}", hex::encode(self.key())));
    }
}

/// Returns the key that has signed these previews.
pub(super) fn find_previews_signer(previews: &Metadata) -> Option<FollowKey> {
    let (key, signature) = previews.tags.get(SIGNATURE)?.split_once(' ')?;
    let key = parse_root(key).ok()?;
    let signature = hex::decode(signature).ok()?.try_into().ok()?;
    if verify(&key, &write_previews_statement(previews)?, &signature) { Some(key) } else { None }
}

fn write_previews_statement(previews: &Metadata) -> Option<Vec<u8>> {
    Some([PREVIEWS_DOMAIN, &previews.find_previewed()?, &previews.root, &previews.len.to_be_bytes()].concat())
}

/// Asks for the versions that name `key`.
pub(crate) fn find_signed(key: &FollowKey) -> Query {
    let (key, value) = tag_of(KEY, key);
    Query::Tag { key, value }
}

/// A version whose signature is valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignedVersion {
    pub(crate) number: u64,
    name: String,
    pub(crate) root: Root,
}

impl SignedVersion {
    /// Checks that `key` has signed this metadata.
    pub(crate) fn verify(metadata: &Metadata, key: &FollowKey) -> Option<Self> {
        let (number, signature) = metadata.tags.get(&tag_of(SIGNED, key).0)?.split_once(' ')?;
        let (number, signature) = (number.parse().ok()?, hex::decode(signature).ok()?);
        let is_valid = PublicKey::try_from_bytes(key).ok()?.verify(&write_statement(metadata, number), &signature);
        is_valid.then(|| Self { number, name: metadata.name.clone(), root: metadata.root })
    }

    /// Whether it may take the place of a version that the user has seen. Under another name, it could overwrite other files.
    pub(crate) fn may_follow(&self, seen: &Self) -> bool {
        self == seen || (self.number > seen.number && self.name == seen.name)
    }
}

/// The bytes that a publisher signs: all that a plain link says about the content.
fn write_statement(metadata: &Metadata, number: u64) -> Vec<u8> {
    let (len, kind) = (metadata.len.to_be_bytes(), [u8::from(metadata.kind == Kind::Collection)]);
    [DOMAIN, &number.to_be_bytes(), &metadata.root, &len, &kind, metadata.name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::{super::versions::is_version_tag, *};

    fn sign(signer: &mut Signer, name: &str, today: u32) -> (Metadata, SignedVersion) {
        let mut metadata = Metadata::collection(name.into(), [1; 32], 50, 900);
        signer.sign(&mut metadata, u64::from(today) * DAY).unwrap();
        let version = SignedVersion::verify(&metadata, &signer.key()).unwrap();
        (metadata, version)
    }

    #[test]
    fn only_the_key_of_the_link_signs_a_version() {
        let mut signer = Signer::random(&mut rand::rng());
        let (signed, version) = sign(&mut signer, "album", 20_000);
        assert!(signed.tags.keys().all(|key| is_version_tag(key)));
        let tag = tag_of(SIGNED, &signer.key()).0;
        let with_proof = |proof: String| Metadata { tags: [(tag.clone(), proof)].into(), ..signed.clone() };
        let mut stranger = Signer::random(&mut rand::rng());
        let foreign = sign(&mut stranger, "album", 20_000).0.tags.remove(&tag_of(SIGNED, &stranger.key()).0).unwrap();
        for forged in [
            Metadata { root: [2; 32], ..signed.clone() },
            Metadata { len: 51, ..signed.clone() },
            Metadata { kind: Kind::File, ..signed.clone() },
            Metadata { name: "other".into(), ..signed.clone() },
            with_proof(signed.tags[&tag].replacen(&version.number.to_string(), &u64::MAX.to_string(), 1)),
            with_proof("1 ".into()),
            with_proof(foreign),
            signed.as_changed(),
        ] {
            assert_eq!(SignedVersion::verify(&forged, &signer.key()), None, "{forged:?}");
        }
    }

    #[test]
    fn an_older_version_never_follows_a_newer_one() {
        let mut signer = Signer::random(&mut rand::rng());
        let (_, first) = sign(&mut signer, "album", 20_000);
        let mut backup = signer.clone();
        sign(&mut signer, "album", 20_000);
        // The clock went back.
        let (_, later) = sign(&mut signer, "album", 5);
        assert!(later.may_follow(&first) && later.may_follow(&later) && !first.may_follow(&later));
        assert!(!SignedVersion { root: [2; 32], ..later.clone() }.may_follow(&later), "the number is used twice");
        let mut same_day = backup.clone();
        same_day.sign(&mut Metadata::file("album".into(), [1; 32], 1), 20_000 * DAY + 5).unwrap();
        assert!(same_day.number > later.number);
        assert!(sign(&mut backup, "album", 20_001).1.may_follow(&later));
        assert!(!sign(&mut signer, "other", 20_002).1.may_follow(&later));
    }

    #[test]
    fn the_numbers_of_a_day_begin_anywhere_grow_each_second_and_leave_room_before_the_next_day() {
        let signer = Signer { secret: [1; 32], number: 0 };
        let find_offset = |day| {
            let first = signer.find_lowest_number(day * DAY);
            assert_eq!(signer.find_lowest_number(day * DAY + DAY - 1), first + DAY - 1);
            first.checked_sub(day << 20).unwrap()
        };
        let highest = (20_000..20_200).map(find_offset).max().unwrap();
        assert!((NUMBERS_PER_DAY - 3 * DAY..NUMBERS_PER_DAY - 2 * DAY).contains(&highest), "{highest}");
    }

    #[test]
    fn all_releases_sign_the_same_bytes() {
        let album = Metadata::collection("album".into(), [1; 32], 50, 900);
        let expected = [&b"neblo 1 signed version\0\0\0\0\0\0\0\x07"[..], &[1; 32], b"\0\0\0\0\0\0\0\x32\x01album"];
        assert_eq!(write_statement(&album, 7), expected.concat());
    }
}
