//! `neblo-connect:` links. They hold the key and the password of a service.
//!
//! Version 1 has these fields in its envelope: key, password and name of the network.

use std::{fmt, str::FromStr};

use neblo_host::{
    code::{CodeError, Scheme},
    internal::envelope::{self, Fields},
};

use crate::{formats::network::check_network, problem::Problem};

const SCHEME: &str = Scheme::Connect.prefix();
const VERSION: u8 = 1;

/// A secret that only the link contains.
pub(crate) type Password = [u8; 16];

/// Leads to a port that a node exposes.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectLink {
    /// Name of the network.
    pub network: String,
    /// The service's X25519 key. Nobody else can answer for it.
    pub key: [u8; 32],
    /// Opens the service. Leaders cannot use the service, because its publication lacks the password.
    pub password: Password,
}

impl fmt::Debug for ConnectLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectLink").finish_non_exhaustive()
    }
}

/// The reason why a text is not a link to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectLinkError {
    /// It holds no such link.
    #[error("this is not a link to a service: those begin with {SCHEME}, and a program's address ends in .neblo")]
    Other,
    /// It is a link to content.
    #[error("this is a link to a file or folder, not to a service")]
    Content,
    /// It is an invitation code.
    #[error("this is an invitation to a network, not a link to a service")]
    Invitation,
    /// A part is wrong or missing.
    #[error("the link is damaged or its end is missing")]
    Damaged,
    /// A newer version of the program made it.
    #[error("the link comes from a newer version of neblo")]
    Newer,
    /// The text has more than one.
    #[error("this text names several services")]
    Several,
}

impl From<CodeError> for ConnectLinkError {
    fn from(error: CodeError) -> Self {
        match error {
            CodeError::Foreign(None) => Self::Other,
            CodeError::Foreign(Some(Scheme::Invitation)) => Self::Invitation,
            CodeError::Foreign(Some(_)) => Self::Content,
            CodeError::Several => Self::Several,
            _ => Self::Damaged,
        }
    }
}

impl From<ConnectLinkError> for crate::problem::NodeProblem {
    fn from(error: ConnectLinkError) -> Self {
        Problem::from(error).into()
    }
}

impl From<ConnectLinkError> for Problem {
    fn from(error: ConnectLinkError) -> Self {
        Problem::usage(error.to_string()).hint(match error {
            ConnectLinkError::Newer => "install the newest version",
            ConnectLinkError::Content => super::name_command(Scheme::Content),
            ConnectLinkError::Invitation => super::name_command(Scheme::Invitation),
            ConnectLinkError::Several => "give one link in each argument, file or line",
            _ => "copy the whole link, as `neblo expose` printed it",
        })
    }
}

impl ConnectLink {
    /// Returns whether a text holds such a link, possibly a damaged one.
    pub fn is_meant(text: &str) -> bool {
        Scheme::find(text) == Some(Scheme::Connect)
    }

    /// Returns the tag by which leaders find the service. It reveals nothing about the password.
    pub fn tag(&self) -> [u8; 32] {
        blake3::derive_key("neblo 1 exposed service", &self.key)
    }
}

impl fmt::Display for ConnectLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = [&self.key[..], &self.password, self.network.as_bytes()].concat();
        f.write_str(&envelope::write(Scheme::Connect, VERSION, &fields))
    }
}

impl FromStr for ConnectLink {
    type Err = ConnectLinkError;

    /// Parses a pasted link, in either case, with or without other words around it.
    fn from_str(text: &str) -> Result<Self, ConnectLinkError> {
        let (VERSION, fields) = envelope::read(Scheme::Connect, text)? else { return Err(ConnectLinkError::Newer) };
        let mut fields = Fields::new(&fields);
        let (key, password) = (fields.read_array()?, fields.read_array()?);
        let network = std::str::from_utf8(fields.rest()).ok().filter(|name| check_network(name).is_ok());
        Ok(Self { network: network.ok_or(ConnectLinkError::Damaged)?.to_owned(), key, password })
    }
}
