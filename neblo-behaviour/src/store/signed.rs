//! Values that only their signer can replace or delete.

mod envelope;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::fmt;
use std::time::{Duration, SystemTime};

use libp2p_identity::{Keypair, PeerId};

use self::envelope::{EndlessRecord, Envelope, Statement};
use super::cipher::{Secret, decrypt, encrypt};
use super::error::Error;
use super::key::{Key, split};
use super::message::encode;
use super::rule::Rule;

/// The rule for [`SignedRecord`]s. A higher version replaces a lower one. Of two with one version, the first stays.
///
/// ```no_run
/// # async fn example(store: neblo_behaviour::store::Store) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::{Duration, SystemTime};
///
/// use libp2p::identity::Keypair;
/// use neblo_behaviour::store::SignedRecord;
///
/// let (signer, hour) = (Keypair::generate_ed25519(), Duration::from_secs(3600));
/// let record = SignedRecord::sign(&signer, "status", 1, "on holiday", SystemTime::now() + hour)?;
/// store.put(record.key(), record.to_bytes(), hour).await?;
///
/// let value = store.get(record.key()).await?; // on any node that has this key
/// let record = value.as_deref().and_then(SignedRecord::from_bytes).ok_or("no status")?;
/// assert_eq!(record.data(), b"on holiday");
///
/// store.delete(&signer, &record).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SignedRecords;

impl SignedRecords {
    /// Creates the rule.
    pub fn new() -> Self {
        Self
    }
}

/// Returns a valid value's version, and whether it is the deletion of that version.
fn rank(value: &[u8]) -> Option<(u64, bool)> {
    match Envelope::decode(value) {
        Some(envelope) => Some((envelope.statement.version, envelope.statement.end == 0)),
        None => EndlessRecord::verify(value).map(|(_, record)| (record.version, false)),
    }
}

impl Rule for SignedRecords {
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool {
        let signed = match Envelope::decode(value) {
            Some(envelope) if envelope.secret.is_some() => None,
            Some(envelope) => envelope.verify().map(|signer| (signer, envelope.statement.name)),
            None => EndlessRecord::verify(value).map(|(signer, record)| (signer, record.name)),
        };
        signed.is_some_and(|(signer, name)| key == SignedRecord::key_of(&signer, name))
    }

    fn compare(&self, _: &[u8], one: &[u8], other: &[u8]) -> Ordering {
        rank(one).cmp(&rank(other))
    }

    fn public_key<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        split(key).0
    }

    fn seal(&self, key: &[u8], value: Vec<u8>) -> Option<Vec<u8>> {
        let Some(secret) = split(key).1 else { return Some(value) };
        let envelope = Envelope::decode(&value).filter(|envelope| envelope.secret.as_deref() == Some(secret))?;
        Some(encode(&envelope.with_secret(None)))
    }

    fn open(&self, key: &[u8], sealed: Vec<u8>) -> Option<Vec<u8>> {
        let Some(secret) = split(key).1 else { return Some(sealed) };
        let envelope = Envelope::decode(&sealed)?.with_secret(Some(*secret));
        read_data(&envelope).map(|_| encode(&envelope))
    }

    fn end(&self, value: &[u8]) -> Option<u64> {
        match Envelope::decode(value) {
            Some(envelope) if envelope.body.is_none() => Some(0),
            Some(envelope) => Some(envelope.statement.end),
            None => Some(u64::MAX),
        }
    }

    fn to_marker(&self, value: &[u8]) -> Option<Vec<u8>> {
        let mut envelope = Envelope::decode(value)?;
        envelope.body = None;
        Some(encode(&envelope))
    }
}

/// Returns an envelope's data, which is empty for a marker. Returns `None` unless it has the secret that it needs.
fn read_data(envelope: &Envelope) -> Option<Vec<u8>> {
    if envelope.secret.is_some() != envelope.statement.is_encrypted {
        return None;
    }
    match (&envelope.body, &envelope.secret) {
        (None, _) => Some(Vec::new()),
        (Some(body), None) => Some(body.to_vec()),
        (Some(body), Some(secret)) => decrypt(secret, body.to_vec()),
    }
}

/// Tells one record of a signer from her others.
#[derive(Clone, PartialEq, Eq)]
enum Name {
    Clear(Vec<u8>),
    /// It derives from the signer's private key and the name.
    Secret(Secret),
}

/// Data with a version, an end and a valid signature. All versions of one signer and name have the same key.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedRecord {
    key: Key,
    name: Name,
    version: u64,
    end: Option<u64>,
    /// `None` once it is deleted, or has expired.
    data: Option<Vec<u8>>,
    bytes: Vec<u8>,
}

impl fmt::Debug for SignedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedRecord").field("key", &self.key).field("version", &self.version).finish_non_exhaustive()
    }
}

impl SignedRecord {
    /// Encrypts data, and signs it with its end. Give each new record of a name a higher version.
    ///
    /// Readers need its [`key`](Self::key), which only the signer can compute. Owners learn neither signer nor name, because each name
    /// has a key pair of its own.
    ///
    /// # Errors
    ///
    /// [`CannotSign`](Error::CannotSign): the signer has an RSA key.
    pub fn sign(
        signer: &Keypair,
        name: impl AsRef<[u8]>,
        version: u64,
        data: impl Into<Vec<u8>>,
        end: SystemTime,
    ) -> Result<Self, Error> {
        let secret = derive(signer, "neblo 1 secret of a signed record", name.as_ref())?;
        Self::create(signer, &Name::Secret(secret), version, Some(data.into()), count_seconds(end))
    }

    /// Signs data that everybody may read. A reader finds it by [`key_of`](Self::key_of).
    ///
    /// Owners and forwarders see signer, name and data. So a node's own key would name that node.
    ///
    /// # Errors
    ///
    /// [`CannotSign`](Error::CannotSign): the key cannot sign.
    pub fn sign_in_the_clear(
        signer: &Keypair,
        name: impl AsRef<[u8]>,
        version: u64,
        data: impl Into<Vec<u8>>,
        end: SystemTime,
    ) -> Result<Self, Error> {
        Self::create(signer, &Name::Clear(name.as_ref().to_vec()), version, Some(data.into()), count_seconds(end))
    }

    /// Returns the marker that replaces this version and all before it. Its key differs if the signer does.
    pub(super) fn sign_deletion(&self, signer: &Keypair) -> Result<Self, Error> {
        Self::create(signer, &self.name, self.version, None, 0)
    }

    fn create(signer: &Keypair, name: &Name, version: u64, data: Option<Vec<u8>>, end: u64) -> Result<Self, Error> {
        let (signer, name, body, secret) = match name {
            Name::Clear(name) => (signer.clone(), name.clone(), data, None),
            Name::Secret(secret) => {
                let seed = derive(signer, "neblo 1 signer of a signed record", secret)?;
                let signer = Keypair::ed25519_from_bytes(seed).map_err(|_| Error::CannotSign)?;
                (signer, Vec::new(), data.map(|data| encrypt(secret, data)), Some(*secret))
            }
        };
        let statement = Statement {
            signer: signer.public().encode_protobuf().into(),
            name: name.into(),
            version,
            end,
            hash: (*blake3::hash(body.as_deref().unwrap_or_default()).as_bytes()).into(),
            is_encrypted: secret.is_some(),
        };
        let envelope = Envelope::sign(&signer, statement, body).map_err(|_| Error::CannotSign)?.with_secret(secret);
        Self::open(&signer.public().to_peer_id(), &envelope).ok_or(Error::CannotSign)
    }

    fn open(signer: &PeerId, envelope: &Envelope) -> Option<Self> {
        let (statement, secret) = (&envelope.statement, envelope.secret.as_deref());
        let data = read_data(envelope)?;
        Some(Self {
            key: Key::new(Self::key_of(signer, &statement.name), secret),
            name: secret.map_or_else(|| Name::Clear(statement.name.to_vec()), |secret| Name::Secret(*secret)),
            version: statement.version,
            end: Some(statement.end),
            data: if envelope.body.is_some() { Some(data) } else { None },
            bytes: encode(envelope),
        })
    }

    /// Decodes a value that [`get`](super::Store::get) has returned. Returns `None` unless its signature is valid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let Some(envelope) = Envelope::decode(bytes) {
            return Self::open(&envelope.verify()?, &envelope);
        }
        let (signer, EndlessRecord { name, version, data }) = EndlessRecord::verify(bytes)?;
        let key = Key::new(Self::key_of(&signer, &name), None);
        let (name, data) = (Name::Clear(name.into_vec()), Some(data.into_vec()));
        Some(Self { key, name, version, end: None, data, bytes: bytes.to_vec() })
    }

    /// Returns the key of a record that is [signed in the clear](Self::sign_in_the_clear). It finds no encrypted record.
    pub fn key_of(signer: &PeerId, name: impl AsRef<[u8]>) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 key of a signed record");
        hasher.update(blake3::hash(&signer.to_bytes()).as_bytes()).update(name.as_ref()).finalize().into()
    }

    /// Returns its key in the store. Whoever has it can read all versions, and change none.
    pub fn key(&self) -> Key {
        self.key
    }

    /// Returns its value for [`put`](super::Store::put). Whoever has these bytes also has its key.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// Returns its version.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the signed end. A record that release 0.2.6 has signed has none.
    pub fn end(&self) -> Option<SystemTime> {
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(self.end?))
    }

    /// Returns the signed data.
    pub fn data(&self) -> &[u8] {
        self.data.as_deref().unwrap_or_default()
    }

    /// Returns whether it is deleted or has expired, so that only its version is left. Only [`Error::Superseded`] has such a record.
    pub fn is_gone(&self) -> bool {
        self.data.is_none()
    }
}

/// Derives a secret from a signer's private key.
fn derive(signer: &Keypair, purpose: &str, input: &[u8]) -> Result<Secret, Error> {
    let key = signer.derive_secret(purpose.as_bytes()).ok_or(Error::CannotSign)?;
    Ok(blake3::keyed_hash(&key, input).into())
}

/// Returns the first second after an end. It is never 0, which stands for a deletion.
fn count_seconds(end: SystemTime) -> u64 {
    end.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs().saturating_add(1)
}
