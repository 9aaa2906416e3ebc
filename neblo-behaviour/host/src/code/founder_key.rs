//! The founder's key, as a recovery text holds it.

use std::fmt;

use data_encoding::HEXLOWER;
use libp2p::identity::Keypair;
use serde::{Deserialize, Serialize};

/// The secret half of the founder's Ed25519 key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct FounderKey(pub(crate) [u8; 32]);

impl FounderKey {
    pub(crate) fn from_keypair(key: Keypair) -> Option<Self> {
        key.try_into_ed25519().ok()?.secret().as_ref().try_into().ok().map(Self)
    }

    pub(crate) fn to_keypair(&self) -> Option<Keypair> {
        Keypair::ed25519_from_bytes(self.0).ok()
    }
}

impl fmt::Debug for FounderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FounderKey")
    }
}

impl From<FounderKey> for String {
    fn from(key: FounderKey) -> Self {
        HEXLOWER.encode(&key.0)
    }
}

impl TryFrom<String> for FounderKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = HEXLOWER.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or("a key has 64 hex digits")
    }
}
