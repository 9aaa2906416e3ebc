//! Tells who has published a row. Anybody can announce any root and any tag, so only keys connect one version with another.

use serde::{Deserialize, Serialize};

use super::{
    Metadata,
    lease::{Lease, LeaseKey},
    signed::{SignedVersion, find_previews_signer},
};
use crate::formats::codes::follow::FollowKey;

/// The keys under which something is published. They last from version to version, and name no person.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PublisherKeys"))]
#[serde(default)]
pub(crate) struct Publisher {
    /// The key of its leases.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseKey>,
    /// The key of its `neblo-follow:` link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signer: Option<FollowKey>,
}

impl Publisher {
    pub(crate) fn from_signer(key: FollowKey) -> Self {
        Self { lease: None, signer: Some(key) }
    }

    /// Returns the keys that all of these have. Content that several people share has none.
    pub(crate) fn find_common(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().reduce(Self::intersect).unwrap_or_default()
    }

    fn intersect(self, other: Self) -> Self {
        Self {
            lease: self.lease.filter(|key| other.lease == Some(*key)),
            signer: self.signer.filter(|key| other.signer == Some(*key)),
        }
    }

    pub(crate) fn is_known(&self) -> bool {
        *self != Self::default()
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.intersect(*other).is_known()
    }
}

/// The valid signatures of a row.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Signatures {
    pub(crate) publisher: Publisher,
    /// The number of a signed version.
    pub(crate) number: u64,
}

impl Signatures {
    /// Checks an untrusted row with this metadata.
    pub(crate) fn read(payload: &[u8], metadata: &Metadata) -> Self {
        let lease = Lease::read(payload, metadata).map(|lease| lease.id.key);
        let version = metadata.find_follow_key().and_then(|key| Some((key, SignedVersion::verify(metadata, &key)?)));
        let (signer, number) = match version {
            Some((key, version)) => (Some(key), version.number),
            None => (find_previews_signer(metadata), 0),
        };
        Self { publisher: Publisher { lease, signer }, number }
    }

    /// Whether this row is to be believed if it says that it replaces `other`.
    pub(crate) fn may_replace(&self, other: &Self) -> bool {
        let has_same_signer = self.publisher.signer.is_some() && self.publisher.signer == other.publisher.signer;
        // Anybody can announce an old signed version again, with other tags.
        if has_same_signer { self.number > other.number } else { self.publisher.is_same(&other.publisher) }
    }
}
