//! The first bytes of each anonymous stream. They prove that the caller has the address, and name the connection.
//!
//! Nobody else can read them: the stream is encrypted, and the listener has already proved its key.

use std::fmt;
use std::io::{self, ErrorKind};

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use serde::{Deserialize, Serialize};

/// Early data of a caller. It tells a connection from a plain stream.
pub const EARLY: &[u8] = &[1];
/// Longest message in bytes.
const MAX_MESSAGE: usize = 1024;

/// A secret that only the address contains.
pub(super) type Password = [u8; 16];

/// Names a connection to both of its ends. Nobody else knows it, and each connection has another one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResumeToken(#[serde(with = "serde_bytes")] pub(super) [u8; 32]);

impl ResumeToken {
    /// Returns a random token.
    #[doc(alias("random"))]
    pub fn draw() -> Self {
        Self(rand::random())
    }
}

impl fmt::Debug for ResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeToken").finish_non_exhaustive()
    }
}

/// A caller's request, or the listener's answer to one without a token.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Message {
    #[serde(rename = "i", default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<ResumeToken>,
    /// The listener has no room for another connection.
    #[serde(rename = "f", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_full: bool,
}

impl Message {
    pub(super) async fn send<S: AsyncWrite + Unpin>(&self, stream: &mut S) -> io::Result<()> {
        let body = cbor4ii::serde::to_vec(Vec::new(), self).map_err(io::Error::other)?;
        stream.write_all(&[&(body.len() as u32).to_be_bytes()[..], &body].concat()).await?;
        stream.flush().await
    }

    pub(super) async fn read<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Self> {
        let mut length = [0; 4];
        stream.read_exact(&mut length).await?;
        let length = Some(u32::from_be_bytes(length) as usize).filter(|length| *length <= MAX_MESSAGE);
        let mut body = vec![0; length.ok_or(ErrorKind::InvalidData)?];
        stream.read_exact(&mut body).await?;
        cbor4ii::serde::from_slice(&body).map_err(|_| ErrorKind::InvalidData.into())
    }
}

/// Says which connection the stream belongs to. A caller without one asks for a new connection, and the listener answers with its token.
pub async fn send_token<S: AsyncWrite + Unpin>(stream: &mut S, token: Option<&ResumeToken>) -> io::Result<()> {
    Message { token: token.cloned(), is_full: false }.send(stream).await
}

/// Reads which connection the stream belongs to.
pub async fn read_token<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Option<ResumeToken>> {
    Ok(Message::read(stream).await?.token)
}

pub(super) fn derive_proof(password: &Password) -> [u8; blake3::OUT_LEN] {
    blake3::derive_key("neblo 1 tunnel greeting", password)
}

/// Proves that this side knows the password.
pub async fn send_password<S: AsyncWrite + Unpin>(stream: &mut S, password: &Password) -> io::Result<()> {
    stream.write_all(&derive_proof(password)).await?;
    stream.flush().await
}

/// Returns whether the other side knows the password.
pub async fn check_password<S: AsyncRead + Unpin>(stream: &mut S, password: &Password) -> io::Result<bool> {
    let mut proof = [0; blake3::OUT_LEN];
    stream.read_exact(&mut proof).await?;
    // `Hash` compares in constant time.
    Ok(blake3::Hash::from(proof) == derive_proof(password))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn encode(message: &Message) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.send(&mut bytes).now_or_never().unwrap().unwrap();
        bytes
    }

    fn list_samples() -> [Vec<u8>; 3] {
        let (token, full) = (Some(ResumeToken([7; 32])), Message { token: None, is_full: true });
        [Message::default(), Message { token, is_full: false }, full].each_ref().map(encode)
    }

    #[test]
    fn messages_have_the_documented_bytes() {
        let with_token = [&b"\0\0\0\x25\xa1\x61i\x58\x20"[..], &[7; 32]].concat();
        assert_eq!(list_samples(), [b"\0\0\0\x01\xa0".to_vec(), with_token, b"\0\0\0\x04\xa1\x61f\xf5".to_vec()]);
    }

    fn fuzz(run: Run) {
        run.fuzz("greeting of a connection", &list_samples(), |mut bytes| {
            let Some(Ok(message)) = Message::read(&mut bytes).now_or_never() else { return false };
            assert_eq!(Message::read(&mut &encode(&message)[..]).now_or_never().unwrap().unwrap(), message);
            true
        });
    }

    fuzz_tests!(fuzz);
}
