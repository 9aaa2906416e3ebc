//! The first bytes of each stream. They prove that its opener has the link, and name the tunnel that it belongs to.
//!
//! Nobody else can read them: the stream is encrypted, and the service has already proved its key.

use std::fmt;
use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use serde::{Deserialize, Serialize};

use crate::{codes::connect::Password, transfer::wire};

/// Early data of a requester whose tunnels go on over another stream. Services of release 0.2 do not accept it.
pub const EARLY: &[u8] = &[1];

/// Names a tunnel to both of its ends. Nobody else knows it, and it is another one for each tunnel.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TunnelId(#[serde(with = "crate::cbor::byte_array")] [u8; 32]);

impl TunnelId {
    /// Draws a new one.
    pub fn draw() -> Self {
        Self(rand::random())
    }
}

impl fmt::Debug for TunnelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TunnelId").finish_non_exhaustive()
    }
}

/// Says which tunnel a stream belongs to.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Membership {
    #[serde(rename = "i", default, skip_serializing_if = "Option::is_none")]
    tunnel: Option<TunnelId>,
}

/// Says which tunnel the stream belongs to. A requester without one asks for a new tunnel, and the service answers with its id.
pub async fn send_tunnel<S: AsyncWrite + Unpin>(stream: &mut S, tunnel: Option<&TunnelId>) -> io::Result<()> {
    wire::write(stream, &Membership { tunnel: tunnel.cloned() }).await.map_err(io::Error::other)?;
    stream.flush().await
}

/// Reads which tunnel the stream belongs to.
pub async fn read_tunnel<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Option<TunnelId>> {
    let read = wire::read::<_, Membership>(stream).await.map_err(io::Error::other)?;
    Ok(read.ok_or(io::ErrorKind::UnexpectedEof)?.tunnel)
}

fn proof(password: &Password) -> blake3::Hash {
    blake3::derive_key("neblo 1 tunnel greeting", password).into()
}

/// Proves that this side knows the password.
pub async fn send_greeting<S: AsyncWrite + Unpin>(stream: &mut S, password: &Password) -> io::Result<()> {
    stream.write_all(proof(password).as_bytes()).await?;
    stream.flush().await
}

/// Returns whether the other side knows the password.
pub async fn check_greeting<S: AsyncRead + Unpin>(stream: &mut S, password: &Password) -> io::Result<bool> {
    let mut greeting = [0; blake3::OUT_LEN];
    stream.read_exact(&mut greeting).await?;
    // `Hash` compares in constant time.
    Ok(blake3::Hash::from(greeting) == proof(password))
}
