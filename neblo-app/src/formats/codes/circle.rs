//! The texts that lead to a circle: invitations, messages with addresses, and recovery texts. The host reads and writes them.

use neblo_host::code::CodeError;
use neblo_host::{AddressMessage, JoinCode, RecoveryText};

use super::{PASTE_ONE, Scheme, invitation::parse_code, name_command};
use crate::problem::Problem;

/// A text that a user has pasted to reach a circle.
#[derive(Debug)]
pub(crate) enum Pasted {
    Invitation(JoinCode),
    Addresses(AddressMessage),
    Recovery(RecoveryText),
}

/// The kind of text for which a field of the page asks.
#[derive(Clone, Copy, Debug, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Expected {
    Invitation,
    Addresses,
    Recovery,
}

impl Pasted {
    /// Parses any such text. If it is none of them, the error is about the `expected` one.
    pub(crate) fn parse_expecting(text: &str, expected: Expected) -> Result<Self, Problem> {
        let is_named = matches!(Scheme::find(text), Some(Scheme::Invitation | Scheme::Address | Scheme::Recovery));
        match expected {
            Expected::Recovery if !is_named => parse_recovery(text).map(Self::Recovery),
            Expected::Addresses if !is_named => {
                let prefix = Scheme::Address.prefix();
                Err(Problem::usage(format!("this is not a message with a new address: those contain {prefix}"))
                    .hint("copy the whole message again, as your friend sent it"))
            }
            _ => Self::parse(text),
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        match Scheme::find(text) {
            Some(Scheme::Address) => parse_addresses(text).map(Self::Addresses),
            Some(Scheme::Recovery) => parse_recovery(text).map(Self::Recovery),
            // People leave out the prefix when they copy from paper.
            None if !matches!(text.parse::<RecoveryText>(), Err(CodeError::Foreign(_) | CodeError::Line(1))) => {
                parse_recovery(text).map(Self::Recovery)
            }
            _ => parse_code(text).map(Self::Invitation),
        }
    }

    /// Returns whether its circle meets through IPFS.
    pub(crate) fn meets(&self) -> bool {
        match self {
            Self::Invitation(code) => code.meets,
            Self::Addresses(_) => false,
            Self::Recovery(text) => text.meets(),
        }
    }

    /// Returns whether it leads to an open network, which anybody can join.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Self::Invitation(code) if code.network.secret.is_none())
    }

    /// Returns the name of its network.
    pub(crate) fn network(&self) -> &str {
        match self {
            Self::Invitation(code) => &code.network.name,
            Self::Addresses(message) => message.network(),
            Self::Recovery(text) => &text.network().name,
        }
    }
}

fn parse_addresses(text: &str) -> Result<AddressMessage, Problem> {
    text.parse().map_err(|error| match error {
        CodeError::Newer => explain_newer(),
        CodeError::Several => Problem::usage("the text has several different messages").hint(PASTE_ONE),
        _ => Problem::usage("the message is damaged, or its end is missing")
            .hint("copy the whole message again, as your friend sent it"),
    })
}

pub(crate) fn parse_recovery(text: &str) -> Result<RecoveryText, Problem> {
    text.parse().map_err(|error| match error {
        CodeError::Newer => explain_newer(),
        CodeError::Foreign(Some(scheme)) => Problem::usage("this is not a recovery text").hint(name_command(scheme)),
        CodeError::Foreign(None) => Problem::usage("this is not a recovery text")
            .hint(format!("type all lines below {} on your paper", Scheme::Recovery.prefix())),
        CodeError::Line(number) => Problem::usage(format!("line {number} of the recovery text is wrong or missing"))
            .hint("compare it with your paper; each line has eight groups of four characters"),
        error => Problem::usage(error.to_string()).hint("take all lines from one recovery text"),
    })
}

fn explain_newer() -> Problem {
    Problem::usage("the text comes from a newer version of neblo").hint("install the newest neblo, then try again")
}
