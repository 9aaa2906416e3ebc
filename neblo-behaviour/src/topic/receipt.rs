//! The author's proof of a post, and the token that withdraws it.

use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use data_encoding::BASE64URL_NOPAD;
use neblo_protocol::interface::{Submitted, TopicEntry};

use crate::swarm::posts::{PostId, find_expiry, to_system_time};

/// Longest text of a token. A real one has at most 450 characters.
const MAX_TOKEN_TEXT: usize = 512;

/// Says that the circle has a post. Dropping it changes nothing.
#[derive(Clone, Debug)]
pub struct Receipt {
    token: WithdrawalToken,
    time: u64,
    has_second_copy: bool,
}

impl Receipt {
    pub(super) fn new(withdrawal: TopicEntry, time: u64, submitted: &Submitted, circle_id: &[u8; 32]) -> Self {
        let token = WithdrawalToken(submitted.complete_withdrawal(withdrawal).with_checksum(circle_id));
        Self { token, time, has_second_copy: submitted.has_second_copy() }
    }

    /// Returns the id of the post.
    pub fn id(&self) -> PostId {
        PostId(self.token.0.compute_id())
    }

    /// Returns when the post appears, by the network's clock. If its holder is off then, it appears later.
    pub fn appears_at(&self) -> SystemTime {
        to_system_time(self.time)
    }

    /// Returns when members delete it. A post that appears late stays so much longer.
    pub fn expires_at(&self) -> SystemTime {
        find_expiry(self.token.0.day())
    }

    /// Returns whether two computers have the post. That is false only if the only holder online posts for later itself.
    ///
    /// Any other member who got a copy of such a post would know its author.
    pub fn has_second_copy(&self) -> bool {
        self.has_second_copy
    }

    /// Returns the token that withdraws it. The node keeps no copy.
    pub fn token(&self) -> &WithdrawalToken {
        &self.token
    }
}

/// Withdraws one post. To save it, use `to_string` and `parse`. **It proves who wrote the post,** so keep it secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WithdrawalToken(TopicEntry);

impl WithdrawalToken {
    pub(super) fn entry(&self) -> &TopicEntry {
        &self.0
    }
}

impl fmt::Display for WithdrawalToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64URL_NOPAD.encode(&self.0.to_bytes()))
    }
}

impl FromStr for WithdrawalToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let text = Some(text.trim()).filter(|text| text.len() <= MAX_TOKEN_TEXT).ok_or(InvalidToken)?;
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).map_err(|_| InvalidToken)?;
        TopicEntry::from_bytes(&bytes).ok().filter(|entry| entry.payload().is_none()).map(Self).ok_or(InvalidToken)
    }
}

/// A text is no [`WithdrawalToken`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is no token that withdraws a post")]
#[non_exhaustive]
pub struct InvalidToken;

impl InvalidToken {
    /// Returns whether trying again can help. It never does, because the text stays the same.
    pub fn is_retryable(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn fuzz(run: Run) {
        let (_, withdrawal) = TopicEntry::create(&[b'x'; 64], b"hello", 20_000, [1; 32]).unwrap();
        run.fuzz_text("withdrawal token", &[WithdrawalToken(withdrawal).to_string()], |text| {
            let Ok(token) = text.parse::<WithdrawalToken>() else { return false };
            assert_eq!(token.to_string().parse(), Ok(token));
            true
        });
    }

    fuzz_tests!(fuzz);
}
