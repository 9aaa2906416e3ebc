//! Keys for the simulator. They have the lengths of real keys, but protect nothing.

use std::hash::Hasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rand::Rng;

use super::trace::Trace;
use crate::address::OverlayAddr;
use crate::codec::from_bytes;
use crate::cost::JoinCost;
use crate::leader_rpc::{Envelope, LeaderReply, LeaderRequest};
use crate::seal::{ENCRYPTION_OVERHEAD, Keys, LAYER, LAYER_PLAIN, SEAL_OVERHEAD};

/// Bytes of the number that makes each sealed message unique.
const NUMBER: usize = 8;

/// The fake keys of a simulated peer.
#[derive(Debug)]
pub struct StandInKeys {
    peer: u32,
    finds_proofs: Arc<AtomicBool>,
    /// The number of the next sealed message. No other peer has the same.
    sealed: AtomicU64,
    /// Its place on the ring. A first start has none, so that each seed draws another ring.
    pub place: Option<OverlayAddr>,
}

impl StandInKeys {
    /// Creates the keys of a peer.
    pub fn new(peer: u32) -> Self {
        Self::with_proofs(peer, Arc::new(AtomicBool::new(true)))
    }

    /// Creates the keys of a peer that finds its proofs of work while `finds_proofs` is set.
    pub fn with_proofs(peer: u32, finds_proofs: Arc<AtomicBool>) -> Self {
        Self { peer, finds_proofs, sealed: AtomicU64::new(u64::from(peer) << 32), place: None }
    }

    /// Reads a sealed request to the leader without its key.
    #[doc(hidden)]
    pub fn read_request(sealed: &[u8]) -> Option<LeaderRequest> {
        from_bytes::<Envelope>(read(sealed)?).ok().map(|envelope| envelope.request)
    }

    /// Reads a sealed reply of the leader without its key.
    #[doc(hidden)]
    pub fn read_reply(sealed: &[u8]) -> Option<LeaderReply> {
        from_bytes(read(sealed)?).ok()
    }
}

/// Reads what [`Keys::seal`] sealed. The length comes first, and padding may follow.
fn read(sealed: &[u8]) -> Option<&[u8]> {
    let plain = sealed.get(32..sealed.len().checked_sub(SEAL_OVERHEAD - 32)?)?;
    let (len, rest) = plain.split_first_chunk::<4>()?;
    rest.get(..u32::from_be_bytes(*len) as usize)
}

/// Derives a stream of numbers from `parts`. It only has to be distinct. Real hashes would take much of a run's time.
fn stream(parts: &[&[u8]]) -> impl Iterator<Item = u64> {
    let mut trace = Trace::default();
    parts.iter().for_each(|part| trace.write(part));
    let start = trace.value();
    (1u64..).map(move |nth| {
        let mut next = Trace::default();
        next.add(start ^ nth);
        next.add(nth);
        next.value()
    })
}

fn digest(parts: &[&[u8]]) -> [u8; 32] {
    let mut digest = [0; 32];
    digest.chunks_mut(8).zip(stream(parts)).for_each(|(to, from)| to.copy_from_slice(&from.to_le_bytes()));
    digest
}

/// Masks bytes with a stream derived from `parts`. Applying it twice restores them.
fn mask(parts: &[&[u8]], bytes: &mut [u8]) {
    for (chunk, word) in bytes.chunks_mut(8).zip(stream(parts)) {
        chunk.iter_mut().zip(word.to_le_bytes()).for_each(|(byte, other)| *byte ^= other);
    }
}

impl Keys<u32> for StandInKeys {
    fn generate(&self, rng: &mut dyn Rng) -> ([u8; 32], [u8; 32]) {
        let mut secret = [0; 32];
        rng.fill_bytes(&mut secret);
        (secret, self.public(&secret))
    }

    fn public(&self, secret: &[u8; 32]) -> [u8; 32] {
        digest(&[b"public", secret])
    }

    fn agree(&self, secret: &[u8; 32], public: &[u8; 32]) -> Option<[u8; 32]> {
        let own = self.public(secret);
        Some(digest(&[b"shared", own.min(*public).as_slice(), own.max(*public).as_slice()]))
    }

    fn seal(&self, _rng: &mut dyn Rng, to: &[u8; 32], plain: &[u8]) -> Vec<u8> {
        let mut sealed = to.to_vec();
        sealed.extend_from_slice(plain);
        // Real seals of the same bytes differ too. A leader drops a record that it has seen before.
        sealed.extend_from_slice(&self.sealed.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        let tag = digest(&[&sealed]);
        sealed.extend(tag.iter().take(SEAL_OVERHEAD - 32 - NUMBER));
        sealed
    }

    fn open(&self, secret: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
        let (body, tag) = sealed.split_at_checked(sealed.len().checked_sub(SEAL_OVERHEAD - 32 - NUMBER)?)?;
        let (to, rest) = body.split_at_checked(32)?;
        let plain = rest.get(..rest.len().checked_sub(NUMBER)?)?;
        (to == self.public(secret) && digest(&[body]).starts_with(tag)).then(|| plain.to_vec())
    }

    fn encrypt(&self, rng: &mut dyn Rng, key: &[u8; 32], plain: &[u8]) -> Vec<u8> {
        let mut encrypted = rng.next_u64().to_le_bytes().to_vec();
        encrypted.extend_from_slice(plain);
        encrypted.extend(digest(&[key, &encrypted]));
        encrypted
    }

    fn decrypt(&self, key: &[u8; 32], encrypted: &[u8]) -> Option<Vec<u8>> {
        let (body, tag) = encrypted.split_last_chunk::<{ ENCRYPTION_OVERHEAD - NUMBER }>()?;
        body.get(NUMBER..).filter(|_| digest(&[key, body]) == *tag).map(<[u8]>::to_vec)
    }

    fn seal_layer(&self, rng: &mut dyn Rng, key: &[u8; 32], head: &[u8; LAYER_PLAIN], rest: &mut [u8]) -> [u8; LAYER] {
        let mut sealed = [0; LAYER];
        let (nonce, body) = sealed.split_at_mut(24);
        rng.fill_bytes(nonce);
        mask(&[key, nonce], rest);
        let (plain, tag) = body.split_at_mut(LAYER_PLAIN);
        plain.copy_from_slice(head);
        tag.copy_from_slice(&digest(&[key, nonce, head])[..16]);
        sealed
    }

    fn open_layer(&self, key: &[u8; 32], layer: &[u8; LAYER], rest: &mut [u8]) -> Option<[u8; LAYER_PLAIN]> {
        let (nonce, body) = layer.split_at(24);
        let (plain, tag) = body.split_at(LAYER_PLAIN);
        if !digest(&[key, nonce, plain]).starts_with(tag) {
            return None;
        }
        mask(&[key, nonce], rest);
        plain.try_into().ok()
    }

    fn identity(&self) -> Vec<u8> {
        let mut key = vec![0; 36];
        key.splice(..4, self.peer.to_le_bytes());
        key
    }

    /// Finds the proof at once or not at all, because simulated time does not pass meanwhile.
    fn find_join_proof(&self, cost: &JoinCost, week: u64) -> Option<u64> {
        let finds_proofs = cost.bits() == 0 || self.finds_proofs.load(Ordering::Relaxed);
        finds_proofs.then(|| cost.find_proof(&self.identity(), week, 0, u64::MAX)).flatten()
    }

    fn derive_place(&self, _network: &str) -> Option<OverlayAddr> {
        self.place
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        let half = digest(&[&self.identity(), message]);
        [half, half].concat()
    }

    fn verify(&self, peer: &u32, identity: &[u8], message: &[u8], signature: &[u8]) -> bool {
        identity.starts_with(&peer.to_le_bytes()) && self.verify_key(identity, message, signature)
    }

    fn verify_key(&self, identity: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let half = digest(&[identity, message]);
        signature == [half, half].concat()
    }
}
