//! `neblo-follow:` links. Each leads to the latest version of a file or folder that changes.
//!
//! Version 1 has these fields in its envelope: key and name of the network. Version 2 has the same, and belongs to an unlisted folder.

use std::{fmt, str::FromStr};

use neblo_host::{
    code::{CodeError, Scheme},
    internal::envelope::{self, Fields},
};

use crate::{formats::network::check_network, problem::Problem};

const VERSION: u8 = 1;
const UNLISTED_VERSION: u8 = 2;

/// The Ed25519 key with which a publisher signs the versions of one file or folder.
pub(crate) type FollowKey = [u8; 32];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FollowLink {
    pub(crate) network: String,
    pub(crate) key: FollowKey,
    /// Whether its key is a secret, which no leader may get.
    pub(crate) is_unlisted: bool,
}

impl FollowLink {
    /// Returns whether a text holds such a link, possibly a damaged one.
    pub(crate) fn is_meant(text: &str) -> bool {
        Scheme::find(text) == Some(Scheme::Follow)
    }

    /// Parses the link in a pasted text. `None` if the text holds no such link, not even a damaged one.
    pub(crate) fn find(text: &str) -> Result<Option<Self>, Problem> {
        Self::is_meant(text).then(|| text.parse()).transpose()
    }

    fn decode(fields: &[u8], is_unlisted: bool) -> Result<Self, CodeError> {
        let mut fields = Fields::new(fields);
        let key = fields.read_array()?;
        let network = std::str::from_utf8(fields.rest()).ok().filter(|name| check_network(name).is_ok());
        Ok(Self {
            network: network.ok_or(CodeError::Invalid("no network has this name"))?.to_owned(),
            key,
            is_unlisted,
        })
    }
}

impl fmt::Display for FollowLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = if self.is_unlisted { UNLISTED_VERSION } else { VERSION };
        f.write_str(&envelope::write(Scheme::Follow, version, &[&self.key[..], self.network.as_bytes()].concat()))
    }
}

impl FromStr for FollowLink {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        match envelope::read(Scheme::Follow, text).map_err(explain)? {
            (VERSION, fields) => Self::decode(&fields, false).map_err(explain),
            (UNLISTED_VERSION, fields) => Self::decode(&fields, true).map_err(explain),
            _ => Err(Problem::usage("the link comes from a newer version of neblo").hint("install the newest version")),
        }
    }
}

fn explain(error: CodeError) -> Problem {
    match error {
        CodeError::Several => Problem::usage("the text has several different links").hint(super::PASTE_ONE),
        _ => Problem::usage("the link is damaged or its end is missing").hint("copy the whole link"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_found_in_a_message_unless_it_is_damaged() {
        let link = FollowLink { network: "our-photos".into(), key: [7; 32], is_unlisted: true };
        let text = link.to_string();
        assert_eq!(FollowLink::find(&format!("our album: <{text}> enjoy")), Ok(Some(link)));
        assert_eq!(FollowLink::find("neblo:5f1c"), Ok(None));
        for end in Scheme::Follow.prefix().len()..text.len() {
            FollowLink::find(&text[..end]).unwrap_err();
        }
    }
}
