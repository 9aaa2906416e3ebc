//! A node's keys under libp2p. Its identity signs, and Noise seals.

use std::fmt;

use chacha20::XChaCha20;
use chacha20::cipher::{KeyIvInit, StreamCipher};
use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use curve25519_dalek::MontgomeryPoint;
use libp2p_identity::{Keypair, PeerId, PublicKey};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::cost::JoinCost;
use neblo_protocol::seal::{ENCRYPTION_OVERHEAD, Keys, LAYER, LAYER_PLAIN, SEAL_OVERHEAD};
use rand::Rng;
use snow::Builder;

use super::clock::Clock;
use super::proof_of_work::JoinProofs;

const PATTERN: &str = "Noise_N_25519_ChaChaPoly_BLAKE2s";
const PROLOGUE: &[u8] = b"neblo 1 seal";

/// Signs with the libp2p identity and seals with Noise pattern N.
///
/// The identity must be an Ed25519 or secp256k1 key. Other keys do not fit into the statements that members sign.
#[derive(Clone)]
pub struct SwarmKeys {
    keypair: Keypair,
    proofs: JoinProofs,
}

impl SwarmKeys {
    /// Creates the keys of the node with this identity.
    pub fn new(keypair: Keypair) -> Self {
        Self { keypair, proofs: JoinProofs::default() }
    }

    /// Creates keys that hold `clock` while they compute a proof of work.
    pub(crate) fn with_clock(keypair: Keypair, clock: Clock) -> Self {
        Self { keypair, proofs: JoinProofs::new(clock) }
    }

    /// Returns the seed for the keys of this node's services. It derives from the identity and the network's name, so it stays the same
    /// after a restart.
    pub(crate) fn service_seed(&self, network: &str) -> [u8; 32] {
        match self.keypair.to_protobuf_encoding() {
            Ok(identity) => blake3::derive_key("neblo 1 service keys", &[&identity, network.as_bytes()].concat()),
            Err(_) => rand::random(),
        }
    }
}

impl fmt::Debug for SwarmKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SwarmKeys").finish_non_exhaustive()
    }
}

/// The ciphers of an onion layer: one for its head, one for the rest. Their keys are independent.
fn layer_ciphers(key: &[u8; 32], nonce: &[u8; 24]) -> (XChaCha20Poly1305, XChaCha20) {
    let head = blake3::derive_key("neblo 1 onion head", key);
    let rest = blake3::derive_key("neblo 1 onion rest", key);
    (XChaCha20Poly1305::new(&head.into()), XChaCha20::new(&rest.into(), nonce.into()))
}

fn seal(to: &[u8; 32], plain: &[u8]) -> Result<Vec<u8>, snow::Error> {
    let mut noise = Builder::new(PATTERN.parse()?).prologue(PROLOGUE)?.remote_public_key(to)?.build_initiator()?;
    let mut sealed = vec![0; plain.len() + SEAL_OVERHEAD];
    let len = noise.write_message(plain, &mut sealed)?;
    sealed.truncate(len);
    Ok(sealed)
}

fn open(secret: &[u8; 32], sealed: &[u8]) -> Result<Vec<u8>, snow::Error> {
    let mut noise = Builder::new(PATTERN.parse()?).prologue(PROLOGUE)?.local_private_key(secret)?.build_responder()?;
    let mut plain = vec![0; sealed.len()];
    let len = noise.read_message(sealed, &mut plain)?;
    plain.truncate(len);
    Ok(plain)
}

impl Keys<PeerId> for SwarmKeys {
    fn generate(&self, rng: &mut dyn Rng) -> ([u8; 32], [u8; 32]) {
        let mut secret = [0; 32];
        rng.fill_bytes(&mut secret);
        (secret, self.public(&secret))
    }

    fn public(&self, secret: &[u8; 32]) -> [u8; 32] {
        MontgomeryPoint::mul_base_clamped(*secret).to_bytes()
    }

    fn agree(&self, secret: &[u8; 32], public: &[u8; 32]) -> Option<[u8; 32]> {
        Some(MontgomeryPoint(*public).mul_clamped(*secret).to_bytes())
    }

    /// Seals `plain` with an ephemeral key from the operating system.
    ///
    /// If `plain` is longer than a Noise message allows (65,487 bytes), the result is empty and nobody can open it.
    fn seal(&self, _: &mut dyn Rng, to: &[u8; 32], plain: &[u8]) -> Vec<u8> {
        seal(to, plain).unwrap_or_default()
    }

    fn open(&self, secret: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
        open(secret, sealed).ok()
    }

    fn encrypt(&self, rng: &mut dyn Rng, key: &[u8; 32], plain: &[u8]) -> Vec<u8> {
        let mut nonce = [0; 24];
        rng.fill_bytes(&mut nonce);
        let mut encrypted = Vec::with_capacity(plain.len() + ENCRYPTION_OVERHEAD);
        encrypted.extend(nonce);
        encrypted.extend_from_slice(plain);
        let body = &mut encrypted[nonce.len()..];
        // The cipher fails only for 256 GiB. Nobody can open an empty result.
        let Ok(tag) = XChaCha20Poly1305::new(&(*key).into()).encrypt_inout_detached(&nonce.into(), &[], body.into())
        else {
            return Vec::new();
        };
        encrypted.extend_from_slice(&tag);
        encrypted
    }

    fn decrypt(&self, key: &[u8; 32], encrypted: &[u8]) -> Option<Vec<u8>> {
        let (nonce, encrypted) = encrypted.split_first_chunk::<24>()?;
        let (body, tag) = encrypted.split_last_chunk::<16>()?;
        let mut plain = body.to_vec();
        let cipher = XChaCha20Poly1305::new(&(*key).into());
        cipher.decrypt_inout_detached(nonce.into(), &[], plain.as_mut_slice().into(), &(*tag).into()).ok()?;
        Some(plain)
    }

    fn seal_layer(&self, rng: &mut dyn Rng, key: &[u8; 32], head: &[u8; LAYER_PLAIN], rest: &mut [u8]) -> [u8; LAYER] {
        let mut nonce = [0; 24];
        rng.fill_bytes(&mut nonce);
        let (aead, mut stream) = layer_ciphers(key, &nonce);
        let mut sealed = *head;
        // Both inputs are far below the limit of one nonce, so neither cipher fails. If one did, random bytes would replace its output.
        let tag = aead.encrypt_inout_detached(&nonce.into(), &[], sealed.as_mut_slice().into()).unwrap_or_else(|_| {
            rng.fill_bytes(&mut sealed);
            Default::default()
        });
        if stream.try_apply_keystream(rest).is_err() {
            rng.fill_bytes(rest);
        }
        let mut layer = [0; LAYER];
        for (byte, of) in layer.iter_mut().zip(nonce.iter().chain(&sealed).chain(&tag)) {
            *byte = *of;
        }
        layer
    }

    fn open_layer(&self, key: &[u8; 32], layer: &[u8; LAYER], rest: &mut [u8]) -> Option<[u8; LAYER_PLAIN]> {
        let (nonce, body) = layer.split_first_chunk::<24>()?;
        let (plain, tag) = body.split_first_chunk::<LAYER_PLAIN>()?;
        let tag: [u8; 16] = tag.try_into().ok()?;
        let (aead, mut stream) = layer_ciphers(key, nonce);
        let mut head = *plain;
        aead.decrypt_inout_detached(nonce.into(), &[], head.as_mut_slice().into(), &tag.into()).ok()?;
        stream.try_apply_keystream(rest).ok()?;
        Some(head)
    }

    fn identity(&self) -> Vec<u8> {
        self.keypair.public().encode_protobuf()
    }

    /// A separate thread computes the proof.
    fn find_join_proof(&self, cost: &JoinCost, week: u64) -> Option<u64> {
        self.proofs.get(|| self.identity(), cost, week)
    }

    fn derive_place(&self, network: &str) -> Option<OverlayAddr> {
        let identity = self.keypair.to_protobuf_encoding().ok()?;
        let key = blake3::derive_key("neblo 1 ring place", &[&identity, network.as_bytes()].concat());
        key.first_chunk().copied().map(OverlayAddr::from_bytes)
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.keypair.sign(message).unwrap_or_default()
    }

    fn verify(&self, peer: &PeerId, identity: &[u8], message: &[u8], signature: &[u8]) -> bool {
        decode_member_key(identity).is_some_and(|key| key.to_peer_id() == *peer && key.verify(message, signature))
    }

    fn verify_key(&self, identity: &[u8], message: &[u8], signature: &[u8]) -> bool {
        decode_member_key(identity).is_some_and(|key| key.verify(message, signature))
    }
}

/// Decodes the key of a member. Only some programs can check RSA keys, and all must agree on who is a member.
fn decode_member_key(identity: &[u8]) -> Option<PublicKey> {
    PublicKey::try_decode_protobuf(identity).ok().filter(|key| key.key_type() != libp2p_identity::KeyType::RSA)
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_protocol::leader_rpc::prove_ownership;

    #[test]
    fn what_is_sealed_opens_for_its_key_alone() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let mut rng = rand::rng();
        let (secret, public) = keys.generate(&mut rng);
        assert_eq!(keys.public(&secret), public);
        let mut sealed = keys.seal(&mut rng, &public, b"canary");
        assert_eq!(sealed.len(), 6 + SEAL_OVERHEAD);
        assert_eq!(keys.open(&secret, &sealed).as_deref(), Some(&b"canary"[..]));
        assert_eq!(keys.open(&[7; 32], &sealed), None);
        sealed[40] ^= 1;
        assert_eq!(keys.open(&secret, &sealed), None);
        assert_eq!(keys.open(&secret, &[]), None);
        let record = vec![1; 16 * 1024 - SEAL_OVERHEAD];
        assert_eq!(keys.seal(&mut rng, &public, &record).len(), 16 * 1024);
    }

    #[test]
    fn what_is_encrypted_opens_for_its_key_alone() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let plain = vec![3; 66_000];
        let mut encrypted = keys.encrypt(&mut rand::rng(), &[1; 32], &plain);
        assert_eq!(encrypted.len(), plain.len() + ENCRYPTION_OVERHEAD);
        assert!(!encrypted.windows(8).any(|part| part == [3; 8]));
        assert_ne!(encrypted, keys.encrypt(&mut rand::rng(), &[1; 32], &plain), "each has a nonce of its own");
        assert_eq!(keys.decrypt(&[1; 32], &encrypted), Some(plain));
        assert_eq!(keys.decrypt(&[2; 32], &encrypted), None);
        encrypted[40] ^= 1;
        assert_eq!(keys.decrypt(&[1; 32], &encrypted), None);
        assert_eq!(keys.decrypt(&[1; 32], &[]), None);
    }

    #[test]
    fn only_the_owner_of_a_key_proves_it() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let ((leader, leader_key), (owner, key)) = (keys.generate(&mut rand::rng()), keys.generate(&mut rand::rng()));
        let proof = prove_ownership(&keys, &owner, &leader_key);
        assert!(proof.is_some() && proof == prove_ownership(&keys, &leader, &key));
        assert_ne!(proof, prove_ownership(&keys, &[7; 32], &leader_key));
    }

    #[test]
    fn only_the_right_key_opens_an_onion_layer() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let mut rng = rand::rng();
        let (key, head, plain) = ([1; 32], [2; LAYER_PLAIN], [3; 300]);
        let mut rest = plain;
        let layer = keys.seal_layer(&mut rng, &key, &head, &mut rest);
        assert_ne!(rest, plain);
        assert!(!layer.windows(8).any(|part| part == [2; 8]));
        let sealed = rest;
        assert_eq!(keys.open_layer(&[7; 32], &layer, &mut rest), None);
        let mut changed = layer;
        changed[60] ^= 1;
        assert_eq!(keys.open_layer(&key, &changed, &mut rest), None);
        assert_eq!(rest, sealed);
        assert_eq!(keys.open_layer(&key, &layer, &mut rest), Some(head));
        assert_eq!(rest, plain);
        let again = keys.seal_layer(&mut rng, &key, &head, &mut rest);
        assert!(layer != again && rest != sealed, "each has a nonce of its own");
    }

    #[test]
    fn a_signature_is_valid_only_for_its_peer_and_message() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let other = SwarmKeys::new(Keypair::generate_ed25519());
        let peer = keys.keypair.public().to_peer_id();
        let (identity, signature) = (keys.identity(), keys.sign(b"message"));
        assert!(identity.len() <= 64 && signature.len() <= 96);
        assert!(other.verify(&peer, &identity, b"message", &signature));
        assert!(!other.verify(&peer, &identity, b"massage", &signature));
        assert!(!other.verify(&peer, &other.identity(), b"message", &other.sign(b"message")));
        assert!(!other.verify(&peer, b"", b"message", b""));
    }

    #[test]
    fn a_signature_of_a_code_is_valid_only_for_its_key_and_message() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        let other = SwarmKeys::new(Keypair::generate_ed25519());
        let signature = keys.sign(b"message");
        assert!(other.verify_key(&keys.identity(), b"message", &signature));
        assert!(!other.verify_key(&keys.identity(), b"massage", &signature));
        assert!(!other.verify_key(&other.identity(), b"message", &signature));
        assert!(!other.verify_key(&keys.identity(), b"message", b""));
    }

    /// If the place followed from the public key, everybody could tell what a peer stores.
    #[test]
    fn the_place_on_the_ring_follows_from_the_private_key_and_the_network_in_all_releases() {
        let keys = SwarmKeys::new(Keypair::ed25519_from_bytes([1; 32]).unwrap());
        assert_eq!(keys.derive_place("chess").map(|place| place.0), Some(0xf40c_281b_c89f_20c6_4e0e_b317_3f14_be89));
        assert_ne!(keys.derive_place("chess"), keys.derive_place("choir"));
    }

    #[test]
    fn the_seed_of_services_depends_on_identity_and_network_alone() {
        let derive =
            |key, network| SwarmKeys::new(Keypair::ed25519_from_bytes([key; 32]).unwrap()).service_seed(network);
        assert_eq!(derive(1, "chess"), derive(1, "chess"));
        assert_ne!(derive(1, "chess"), derive(2, "chess"));
        assert_ne!(derive(1, "chess"), derive(1, "choir"));
    }

    #[test]
    fn only_a_free_network_has_its_proof_of_work_at_the_first_call() {
        let keys = SwarmKeys::new(Keypair::generate_ed25519());
        for (bits, proof) in [(0, Some(0)), (1, None)] {
            let cost = JoinCost::new("test", bits);
            assert_eq!([keys.find_join_proof(&cost, 3), keys.find_join_proof(&cost, 4)], [proof; 2]);
        }
    }
}
