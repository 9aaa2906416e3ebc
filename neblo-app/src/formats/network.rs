//! The settings that all nodes of a network share: its name, its secret and its path policy. Codes and `neblo.toml` both hold them.

use neblo_host::circle::{MAX_TITLE, is_network_name, is_title};
pub use neblo_host::circle::{NetworkSecret, USUAL_SUBGROUP_SIZE};
use serde::{Deserialize, Serialize};

use crate::{formats::spelling::fold, problem::Problem};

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

impl Policy {
    pub(crate) fn of(network: &neblo_host::circle::Network) -> Self {
        if network.has_paper_policy { Self::Paper } else { Self::Hardened }
    }
}

/// Refuses invalid network names.
pub(crate) fn check_network(name: &str) -> Result<(), Problem> {
    if !is_network_name(name) {
        return Err(Problem::usage(format!("{name:?} is not a valid network name"))
            .hint("use 1 to 64 letters, digits, `-`, `_` and `.`"));
    }
    Ok(())
}

/// Most letters that the short name of a circle takes from its title. Paths of sockets contain them, and have only 103 bytes.
const MAX_SHORT_NAME: usize = 24;

/// Refuses a title that is empty or too long, or that could change a terminal's display.
pub(crate) fn check_title(title: &str) -> Result<(), Problem> {
    if !is_title(title) {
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

#[cfg(test)]
mod tests {
    use super::*;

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
