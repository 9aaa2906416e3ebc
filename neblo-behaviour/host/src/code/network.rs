//! The settings that all nodes of a network share. Codes carry them.

use std::fmt;

use data_encoding::BASE32_NOPAD;
use neblo_behaviour::Config;
use neblo_protocol::{cost::USUAL_JOIN_COST, policy::Mechanism};
use serde::{Deserialize, Serialize};

use super::pasted::is_deceptive;

/// Default number of members at which a subgroup is full.
pub const USUAL_SUBGROUP_SIZE: usize = 75;
/// Most bytes of a circle's title, and of a note about a code.
pub const MAX_TITLE: usize = 120;
/// Bytes of a secret. Nobody can try 2^128 of them.
const SECRET_LEN: usize = 16;

/// The settings that all nodes of a network share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Network {
    /// The name in links. See [`is_network_name`].
    pub name: String,
    /// Without a secret, anybody who knows the name can find the network.
    pub secret: Option<NetworkSecret>,
    /// Bits of work that an address on the ring costs.
    pub join_cost: u8,
    /// Number of members at which a subgroup is full.
    pub subgroup_size: u8,
    /// Whether paths follow the paper's mechanism, which hides less.
    pub has_paper_policy: bool,
}

impl Network {
    /// Returns the usual settings, without a secret.
    pub fn new(name: impl Into<String>) -> Self {
        let subgroup_size = u8::try_from(USUAL_SUBGROUP_SIZE).unwrap_or(u8::MAX);
        Self { name: name.into(), secret: None, join_cost: USUAL_JOIN_COST, subgroup_size, has_paper_policy: false }
    }

    /// Reads a name as [`write_full_name`](Self::write_full_name) writes it. The other settings are the usual ones.
    pub fn from_full_name(full: &str) -> Self {
        let (name, secret) = full.split_once('/').unwrap_or((full, ""));
        Self { secret: secret.to_owned().try_into().ok(), ..Self::new(name) }
    }

    /// Formats the name as nodes use it among themselves. Strangers cannot guess one with a secret.
    #[doc(alias("format_full_name"))]
    pub fn write_full_name(&self) -> String {
        // No open network has a slash in its name.
        self.secret.map_or_else(|| self.name.clone(), |secret| format!("{}/{secret}", self.name))
    }

    /// Puts these settings into those of the protocol.
    pub fn apply_to(&self, protocol: Config) -> Config {
        let mechanism = if self.has_paper_policy { Mechanism::Paper } else { Mechanism::Hardened };
        let policy = protocol.path_policy().with_mechanism(mechanism);
        let protocol = protocol.with_network(self.write_full_name()).with_join_cost(self.join_cost);
        protocol.with_subgroup_size(self.subgroup_size.into()).with_path_policy(policy)
    }
}

/// Returns whether `name` has 1 to 64 ASCII letters, digits, `-`, `_` and `.`.
pub fn is_network_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

/// Returns whether `title` is one short line that cannot change a terminal's display.
pub fn is_title(title: &str) -> bool {
    !title.trim().is_empty() && title.len() <= MAX_TITLE && !title.chars().any(is_deceptive)
}

/// The secret of a closed network. Invitations contain it. The name alone leads nobody there, so it may be in every word list.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NetworkSecret(pub(crate) [u8; SECRET_LEN]);

impl NetworkSecret {
    /// Draws the secret of a new network.
    #[doc(alias("random"))]
    pub fn draw() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for NetworkSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE32_NOPAD.encode(&self.0).to_ascii_lowercase())
    }
}

impl fmt::Debug for NetworkSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NetworkSecret")
    }
}

impl From<NetworkSecret> for String {
    fn from(secret: NetworkSecret) -> Self {
        secret.to_string()
    }
}

impl TryFrom<String> for NetworkSecret {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = BASE32_NOPAD.decode(text.to_ascii_uppercase().as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or("a secret has 26 letters and digits, and comes with an invitation")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_reads_back_and_stays_out_of_logs() {
        let secret = NetworkSecret::draw();
        let text = secret.to_string();
        assert_eq!((text.len(), NetworkSecret::try_from(text.clone())), (26, Ok(secret)));
        assert!(NetworkSecret::try_from(text[1..].to_owned()).is_err());
        assert!(!format!("{secret:?}").contains(&text));
    }
}
