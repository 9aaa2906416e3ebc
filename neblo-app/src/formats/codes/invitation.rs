//! `neblo-join:` codes of networks that are no circles. [`neblo_host::JoinCode`] reads and writes all codes.

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, PeerId};
use neblo_host::circle::Network;
use neblo_host::code::{self, CodeError, JoinCode};
pub use neblo_host::code::{MAX_ADDRESSES, MAX_PEERS};

use super::{Scheme, name_command};
use crate::formats::network::Policy;

/// The prefix of a code.
pub const SCHEME: &str = Scheme::Invitation.prefix();

/// An invitation to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// Name of the network. A slash and the secret follow that of a closed one.
    pub network: String,
    /// Its join cost.
    pub join_cost: u8,
    /// Its path policy.
    pub policy: Policy,
    /// Number of members at which its subgroups are full.
    pub subgroup_size: u8,
    /// Peers to join through.
    pub peers: Vec<InvitedPeer>,
}

/// A peer to join through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvitedPeer {
    /// The peer.
    pub id: PeerId,
    /// Its addresses, without `/p2p/`.
    pub addresses: Vec<Multiaddr>,
}

/// The reason why a code cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// It is a link to content.
    #[error("this is a link to a file or folder, not an invitation")]
    Link,
    /// It is a link to a service.
    #[error("this is a link to a service, not an invitation")]
    Service,
    /// It is something else.
    #[error("this is not an invitation: those begin with {SCHEME}")]
    Other,
    /// It has an invalid character.
    #[error("the code is damaged: {0:?} at position {1} cannot be right")]
    Character(char, usize),
    /// Its end is missing.
    #[error("the end of the code is missing: {0} characters are there after {SCHEME}")]
    CutOff(usize),
    /// Some characters are wrong.
    #[error("the code is damaged: a character is wrong, or two changed places")]
    Checksum,
    /// It is from a newer version.
    #[error("the code comes from a newer version of neblo")]
    Newer,
    /// It is complete but invalid.
    #[error("the code is complete, but invalid: {0}")]
    Senseless(&'static str),
}

impl InvitationError {
    /// The next step for the user.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Link => name_command(Scheme::Content),
            Self::Service => name_command(Scheme::Connect),
            Self::Newer => "install the newest neblo, then join again",
            Self::Senseless(_) => "ask for a new code, made by `neblo invite`",
            _ => "copy the whole code again, as your friend sent it",
        }
    }
}

impl From<CodeError> for InvitationError {
    fn from(error: CodeError) -> Self {
        match error {
            CodeError::Foreign(None | Some(Scheme::Address | Scheme::Recovery)) => Self::Other,
            CodeError::Foreign(Some(Scheme::Connect)) => Self::Service,
            CodeError::Foreign(Some(_)) => Self::Link,
            CodeError::Character(c, at) => Self::Character(c, at),
            CodeError::CutOff(len) => Self::CutOff(len),
            CodeError::Checksum => Self::Checksum,
            CodeError::Invalid(why) => Self::Senseless(why),
            _ => Self::Newer,
        }
    }
}

impl Invitation {
    /// The addresses of all peers, in the format of `--bootstrap`.
    pub fn bootstrap(&self) -> Vec<Multiaddr> {
        self.to_code().bootstrap()
    }

    /// Drops the third peer if the QR code would become too large.
    pub fn shortened(mut self) -> Self {
        self.peers.truncate(self.to_code().shortened().peers.len());
        self
    }

    fn to_code(&self) -> JoinCode {
        let mut network = Network::from_full_name(&self.network);
        (network.join_cost, network.subgroup_size) = (self.join_cost, self.subgroup_size);
        network.has_paper_policy = self.policy == Policy::Paper;
        let peers = self.peers.iter().map(|peer| code::InvitedPeer::new(peer.id, peer.addresses.clone()));
        JoinCode::new(network, peers.collect())
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_code().fmt(f)
    }
}

impl FromStr for Invitation {
    type Err = InvitationError;

    /// Parses a pasted code, in either case, with or without other words around it.
    ///
    /// It refuses the code of a circle, because this type cannot hold its pass. Give that to [`Files::join_circle`](crate::Files::join_circle).
    fn from_str(text: &str) -> Result<Self, InvitationError> {
        let code: JoinCode = text.parse()?;
        if code.title().is_some() {
            return Err(InvitationError::Senseless("it has the pass of a circle, which an `Invitation` cannot hold"));
        }
        Ok(Self {
            network: code.network.write_full_name(),
            join_cost: code.network.join_cost,
            policy: Policy::of(&code.network),
            subgroup_size: code.network.subgroup_size,
            peers: code.peers.into_iter().map(|peer| InvitedPeer { id: peer.id, addresses: peer.addresses }).collect(),
        })
    }
}

/// Parses any code, and words its error.
pub(crate) fn parse_code(text: &str) -> Result<JoinCode, crate::problem::Problem> {
    text.parse()
        .map_err(InvitationError::from)
        .map_err(|error| crate::problem::Problem::usage(error.to_string()).hint(error.hint()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        let id = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA".parse().unwrap();
        let peers = vec![InvitedPeer { id, addresses: vec!["/ip4/198.51.100.7/tcp/4001".parse().unwrap()] }];
        let network = "chess/a4dqobyha4dqobyha4dqobyha4".into();
        Invitation { network, join_cost: 3, policy: Policy::Paper, subgroup_size: 8, peers }
    }

    #[test]
    fn an_invitation_reads_back() {
        assert_eq!(invitation().to_string().parse(), Ok(invitation()));
    }

    #[test]
    fn each_damage_is_named() {
        let text = invitation().to_string();
        let says = |text: &str, part: &str| {
            let error = text.parse::<Invitation>().unwrap_err();
            assert!(error.to_string().contains(part), "{text}: {error}");
        };
        says("", "not an invitation");
        says("neblo:5f1c", "a link");
        says("neblo-connect:aeah", "to a service");
        says("/ip4/127.0.0.1/tcp/1", "not an invitation");
        says(SCHEME, "0 characters");
        says(&text[..15], "end of the code is missing");
        says(&text[..text.len() - 1], "end of the code is missing");
        says(&text[..text.len() - 40], "end of the code is missing");
        says(&text.replacen(SCHEME, "neblo-join:1", 1), "'1' at position 1");
        let swapped = format!("{}{}{}", &text[..60], if &text[60..61] == "a" { "b" } else { "a" }, &text[61..]);
        says(&swapped, "a character is wrong");
        says(&format!("{}{}a", &text[..60], &text[61..]), "a character is wrong");
    }
}
