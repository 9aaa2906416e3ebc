//! The settings that all nodes of a network share: its name, its secret and its path policy. Codes and `neblo.toml` both hold them.

use std::fmt;

use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Serialize};

use crate::{names::is_deceptive, problem::Problem, spelling::fold};

/// Default number of members at which a subgroup is full.
pub const USUAL_SUBGROUP_SIZE: usize = 75;

/// Bytes of a secret. Nobody can try 2^128 of them.
const SECRET_LEN: usize = 16;

/// The mechanism for building paths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "commands", derive(clap::ValueEnum))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Policy {
    /// Fixed first relays, encrypted payloads, and repair by the relay before the break.
    #[default]
    Hardened,
    /// The paper's exact mechanism, which leaks.
    Paper,
}

/// Refuses invalid network names.
pub fn check_network(name: &str) -> Result<(), Problem> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > 64 || !name.chars().all(plain) {
        return Err(Problem::usage(format!("{name:?} is not a valid network name"))
            .hint("use 1 to 64 letters, digits, `-`, `_` and `.`"));
    }
    Ok(())
}

/// Most bytes of a circle's name, and of a note about a code.
const MAX_TITLE: usize = 120;
/// Most letters that the short name of a circle takes from its title. Paths of sockets contain them, and have only 103 bytes.
const MAX_SHORT_NAME: usize = 24;

/// Refuses a title that is empty or too long, or that could change a terminal's display.
pub(crate) fn check_title(title: &str) -> Result<(), Problem> {
    if title.trim().is_empty() || title.len() > MAX_TITLE || title.chars().any(is_deceptive) {
        return Err(Problem::usage(format!("{title:?} is not a valid name"))
            .hint(format!("use one line of at most {MAX_TITLE} bytes")));
    }
    Ok(())
}

/// Returns the name of a circle in links, folders and commands. It needs no quotes in a shell.
pub(crate) fn shorten_title(title: &str) -> String {
    if check_network(title).is_ok() {
        return title.to_owned();
    }
    let folded = fold(title);
    let words: Vec<_> = folded.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let mut short = words.join("-");
    // Titles in other scripts, and long ones, would all become the same.
    if short.is_empty() || short.len() > MAX_SHORT_NAME || folded.chars().any(|c| !c.is_ascii() && c.is_alphanumeric())
    {
        short.truncate(MAX_SHORT_NAME);
        let hash = blake3::hash(folded.as_bytes()).to_hex();
        short = format!("{}-{hash:.6}", if short.is_empty() { "circle" } else { short.trim_end_matches('-') });
    }
    short
}

/// The secret of a closed network. Invitations contain it. The name alone leads nobody there, so it may be in every word list.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NetworkSecret(pub(crate) [u8; SECRET_LEN]);

impl NetworkSecret {
    /// Draws the secret of a new network.
    pub fn draw() -> Self {
        Self(rand::random())
    }
}

/// Writes the name of a network as its nodes use it among themselves. Strangers cannot guess that of a closed one.
pub(crate) fn write_full_name(name: &str, secret: Option<NetworkSecret>) -> String {
    // No open network has a slash in its name.
    secret.map_or_else(|| name.to_owned(), |secret| format!("{name}/{secret}"))
}

/// Splits such a name into the one that people read, and the secret.
pub(crate) fn split_full_name(full: &str) -> (&str, Option<NetworkSecret>) {
    match full.split_once('/') {
        Some((name, secret)) => (name, NetworkSecret::try_from(secret.to_owned()).ok()),
        None => (full, None),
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
        bytes.map(Self).ok_or("a secret has 26 letters and digits; `neblo join` gets it from an invitation")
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

    #[test]
    fn any_title_has_a_short_name_of_its_own() {
        assert_eq!(shorten_title("Familie Müller"), "familie-muller");
        assert_eq!(shorten_title("Our_Photos.2"), "Our_Photos.2");
        let long = "a very long name for a very small circle, number ";
        let short = ["家族", "友達", "📷", "../..", &format!("{long}1"), &format!("{long}2")].map(shorten_title);
        assert!(short.iter().all(|name| check_network(name).is_ok()), "{short:?}");
        assert_eq!(short.iter().collect::<std::collections::BTreeSet<_>>().len(), short.len());
        assert!(["", " ", "a\nb", "\u{1b}[31m", "\u{202e}exe"].iter().all(|title| check_title(title).is_err()));
    }
}
