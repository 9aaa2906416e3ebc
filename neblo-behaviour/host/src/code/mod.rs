//! The codes that people pass on.

mod address_message;
pub(crate) mod envelope;
mod founder_key;
mod join_code;
pub(crate) mod network;
mod paper;
pub(crate) mod pasted;
mod recovery_text;
mod scheme;

pub use address_message::AddressMessage;
pub(crate) use founder_key::FounderKey;
pub(crate) use join_code::Pass;
pub use join_code::{InvitedPeer, JoinCode, MAX_ADDRESSES, MAX_PEERS};
pub use recovery_text::RecoveryText;
pub use scheme::Scheme;

/// The reason why a text is no valid code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CodeError {
    /// It holds another kind of code, or none.
    #[error("this is not such a code")]
    Foreign(Option<Scheme>),
    /// No code has this character. The first position is 1.
    #[error("the code is damaged: {0:?} at position {1} cannot be right")]
    Character(char, usize),
    /// It ends after so many characters.
    #[error("the end of the code is missing")]
    CutOff(usize),
    /// Some characters are wrong.
    #[error("the code is damaged")]
    Checksum,
    /// A later release has written it.
    #[error("the code comes from a newer version")]
    Newer,
    /// It is complete, but its fields are invalid.
    #[error("the code is complete, but invalid: {0}")]
    Invalid(&'static str),
    /// This line of a text from paper is missing, or has several slips. The first line after the prefix is 1.
    #[error("line {0} is wrong or missing")]
    Line(usize),
    /// The text holds different codes, so nobody can tell which one is meant.
    #[error("the text has several different codes")]
    Several,
}

impl CodeError {
    /// Returns whether trying again can help. It never does, because the text stays the same.
    pub fn is_retryable(&self) -> bool {
        false
    }
}
