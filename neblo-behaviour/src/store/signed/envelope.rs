//! The bytes of a signed record. `docs/protocol-extensions.md` describes them.

use libp2p_core::SignedEnvelope;
use libp2p_identity::{Keypair, PeerId, PublicKey, SigningError};
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteArray, ByteBuf};

use crate::store::message::{decode, encode};

/// Keeps these signatures apart from all others of the same key.
const DOMAIN: &str = "neblo-store-record";

/// What a signer signs. It has only the hash of the body, so the signature still holds when the body is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Statement {
    /// The public key, in libp2p's encoding.
    pub(super) signer: ByteBuf,
    pub(super) name: ByteBuf,
    pub(super) version: u64,
    /// The second since 1970 from which it is gone. A deletion has 0.
    pub(super) end: u64,
    pub(super) hash: ByteArray<32>,
    pub(super) is_encrypted: bool,
}

impl Statement {
    fn to_signed_bytes(&self) -> Vec<u8> {
        encode(&(DOMAIN, self))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) statement: Statement,
    signature: ByteBuf,
    /// A marker has none.
    pub(super) body: Option<ByteBuf>,
    /// It decrypts the body. Only programs have it, and no owner.
    pub(super) secret: Option<ByteArray<32>>,
}

impl Envelope {
    pub(super) fn sign(signer: &Keypair, statement: Statement, body: Option<Vec<u8>>) -> Result<Self, SigningError> {
        let signature = signer.sign(&statement.to_signed_bytes())?.into();
        Ok(Self { statement, signature, body: body.map(ByteBuf::from), secret: None })
    }

    pub(super) fn with_secret(self, secret: Option<[u8; 32]>) -> Self {
        Self { secret: secret.map(ByteArray::new), ..self }
    }

    /// Decodes it, and checks no signature.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        // Otherwise, anybody could add bytes that the signature does not cover.
        decode(bytes).filter(|envelope| encode(envelope) == bytes)
    }

    /// Returns its signer if the signature covers statement and body.
    pub(super) fn verify(&self) -> Option<PeerId> {
        let signer = PublicKey::try_decode_protobuf(&self.statement.signer).ok()?;
        let has_own_body = self.body.as_ref().is_none_or(|body| blake3::hash(body) == *self.statement.hash);
        if has_own_body && signer.verify(&self.statement.to_signed_bytes(), &self.signature) {
            return Some(signer.to_peer_id());
        }
        None
    }
}

/// A record as release 0.2.6 has stored it, in libp2p's signed envelope. It names no end.
#[derive(Deserialize)]
pub(super) struct EndlessRecord {
    pub(super) name: ByteBuf,
    pub(super) version: u64,
    pub(super) data: ByteBuf,
}

impl EndlessRecord {
    /// Decodes it, and returns it with its signer if the signature is valid.
    pub(super) fn verify(bytes: &[u8]) -> Option<(PeerId, Self)> {
        let envelope = SignedEnvelope::from_protobuf_encoding(bytes).ok()?;
        let (payload, key) = envelope.payload_and_signing_key(DOMAIN.to_owned(), b"/neblo/store/record/1").ok()?;
        let verified = (key.to_peer_id(), decode(payload)?);
        if envelope.into_protobuf_encoding() == bytes { Some(verified) } else { None }
    }
}
