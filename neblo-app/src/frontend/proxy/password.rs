//! The proxy's password. It has one only where the system cannot tell whose a connection is.

use data_encoding::BASE64;

pub(super) struct Password(pub(super) String);

impl Password {
    pub(super) fn generate() -> Self {
        Self(hex::encode(rand::random::<[u8; 16]>()))
    }

    /// Returns it with a user's name, as a URL has it.
    pub(super) fn to_credentials(&self) -> String {
        format!("neblo:{}", self.0)
    }

    pub(super) fn matches(&self, given: &str) -> bool {
        is_same_secret(given.as_bytes(), &self.0)
    }

    pub(super) fn matches_header(&self, given: &[u8]) -> bool {
        is_same_secret(given, &format!("Basic {}", BASE64.encode(self.to_credentials().as_bytes())))
    }
}

/// Hashes compare in constant time.
fn is_same_secret(given: &[u8], expected: &str) -> bool {
    blake3::hash(given) == blake3::hash(expected.as_bytes())
}
