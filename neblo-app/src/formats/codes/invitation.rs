//! Words the errors of `neblo-join:` codes. [`neblo_host::JoinCode`] reads and writes them.

use neblo_host::code::{CodeError, JoinCode};

use super::{PASTE_ONE, Scheme, name_command};

/// The prefix of a code.
const SCHEME: &str = Scheme::Invitation.prefix();

/// The reason why a code cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvitationError {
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
    /// The text has more than one.
    #[error("the text has several different codes")]
    Several,
}

impl InvitationError {
    /// The next step for the user.
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Self::Link => name_command(Scheme::Content),
            Self::Service => name_command(Scheme::Connect),
            Self::Newer => "install the newest neblo, then join again",
            Self::Senseless(_) => "ask for a new code, made by `neblo invite`",
            Self::Several => PASTE_ONE,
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
            CodeError::Several => Self::Several,
            _ => Self::Newer,
        }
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
    use neblo_host::{circle::Network, code::InvitedPeer};

    use super::*;

    fn write_code() -> String {
        let id = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA".parse().unwrap();
        let peer = InvitedPeer::new(id, vec!["/ip4/198.51.100.7/tcp/4001".parse().unwrap()]);
        JoinCode::new(Network::from_full_name("chess/a4dqobyha4dqobyha4dqobyha4"), vec![peer]).to_string()
    }

    #[test]
    fn each_damage_is_named() {
        let text = write_code();
        let says = |text: &str, part: &str| {
            let error = parse_code(text).unwrap_err();
            assert!(error.message.contains(part), "{text}: {error}");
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
