//! Keys: sign a member's statements, and seal messages for a leader.
//!
//! This is a trait, so that the protocol contains no cryptography. `SwarmKeys` of `neblo_behaviour` implements it with libp2p's identity and Noise.
//! The simulator uses a stand-in with the same lengths.

use std::fmt;

use rand::Rng;

use super::codec::{Blob, Wire, from_bytes, to_bytes};
use super::context::{Contact, Part, Peer, Sink, Time};
use super::cost::JoinCost;
use crate::address::OverlayAddr;

/// Bytes that sealing adds: an ephemeral X25519 key and a tag (Noise pattern N).
pub const SEAL_OVERHEAD: usize = 32 + 16;

/// Bytes that encryption adds: a nonce and a tag (XChaCha20-Poly1305).
pub const ENCRYPTION_OVERHEAD: usize = 24 + 16;

/// Bytes of an onion's sealed layer: a nonce, the plain text and a tag (XChaCha20-Poly1305).
pub const LAYER: usize = 24 + LAYER_PLAIN + 16;
/// Bytes of plain text in a layer.
pub const LAYER_PLAIN: usize = 88;

/// The keys of a node, and operations with other peers' keys.
pub trait Keys<P: Peer>: Send {
    /// Generates an X25519 pair: secret, public.
    fn generate(&self, rng: &mut dyn Rng) -> ([u8; 32], [u8; 32]);

    /// Returns the public half of an X25519 secret.
    fn public(&self, secret: &[u8; 32]) -> [u8; 32];

    /// Runs an X25519 key exchange. If it returns `None`, the node cannot prove that it owns a key.
    fn agree(&self, _secret: &[u8; 32], _public: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    /// Seals `plain` to an X25519 key (`Noise_N_25519_ChaChaPoly_BLAKE2s`). The result has `plain.len() + SEAL_OVERHEAD` bytes.
    fn seal(&self, rng: &mut dyn Rng, to: &[u8; 32], plain: &[u8]) -> Vec<u8>;

    /// Opens a message with its secret key. Returns `None` if the key does not fit or the message was changed.
    fn open(&self, secret: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>>;

    /// Encrypts `plain` with a shared key and a random nonce. The result has `plain.len() + ENCRYPTION_OVERHEAD` bytes.
    fn encrypt(&self, rng: &mut dyn Rng, key: &[u8; 32], plain: &[u8]) -> Vec<u8>;

    /// Decrypts a message. Returns `None` if the key does not fit or the message was changed.
    fn decrypt(&self, key: &[u8; 32], encrypted: &[u8]) -> Option<Vec<u8>>;

    /// Seals a layer of an onion with a key that this node has drawn.
    ///
    /// It encrypts and authenticates `head`. It encrypts `rest` in place, so that it looks random (XChaCha20 with the same nonce
    /// and another key). Each layer has a new nonce.
    fn seal_layer(&self, rng: &mut dyn Rng, key: &[u8; 32], head: &[u8; LAYER_PLAIN], rest: &mut [u8]) -> [u8; LAYER];

    /// Opens a layer and decrypts `rest`. Returns `None` and leaves `rest` unchanged if the key does not fit or the layer was
    /// changed.
    fn open_layer(&self, key: &[u8; 32], layer: &[u8; LAYER], rest: &mut [u8]) -> Option<[u8; LAYER_PLAIN]>;

    /// Returns the encoded public key of this node's identity, at most 64 bytes.
    fn identity(&self) -> Vec<u8>;

    /// Returns the proof of work for this node's identity and a week ([`JoinCost::find_proof`]).
    ///
    /// Returns `None` while it is being computed. The first call starts the computation.
    fn find_join_proof(&self, cost: &JoinCost, week: u64) -> Option<u64>;

    /// Returns this node's own place on the ring of a network (design D1). Only its secret key reveals it.
    ///
    /// With `None`, the node draws a place each time.
    fn derive_place(&self, _network: &str) -> Option<OverlayAddr> {
        None
    }

    /// Signs with this node's identity, in at most 96 bytes.
    fn sign(&self, message: &[u8]) -> Vec<u8>;

    /// Returns whether `identity` is the key of `peer` and has signed `message`.
    fn verify(&self, peer: &P, identity: &[u8], message: &[u8], signature: &[u8]) -> bool;

    /// Returns whether the key `identity` has signed `message`. A node needs it only in a [circle](crate::circle).
    fn verify_key(&self, _identity: &[u8], _message: &[u8], _signature: &[u8]) -> bool {
        false
    }
}

/// Seals a value, padded to the first of these sizes that it fits. Returns `None` if it fits none.
pub(crate) fn seal_padded<P: Peer, const MAX: usize>(
    keys: &dyn Keys<P>,
    rng: &mut dyn Rng,
    to: &[u8; 32],
    value: &impl Wire,
    sizes: &[usize],
) -> Option<Blob<MAX>> {
    Blob::new(keys.seal(rng, to, &pad(value, sizes, SEAL_OVERHEAD)?))
}

/// Encodes a value with its length, and pads it so that `overhead` further bytes give the first of these sizes that it fits.
pub(crate) fn pad(value: &impl Wire, sizes: &[usize], overhead: usize) -> Option<Vec<u8>> {
    let bytes = to_bytes(value);
    let fits = sizes.iter().find(|size| bytes.len() + 4 + overhead <= **size)?;
    let mut plain = Vec::with_capacity(fits - overhead);
    plain.extend(u32::try_from(bytes.len()).ok()?.to_be_bytes());
    plain.extend(bytes);
    plain.resize(fits - overhead, 0);
    Some(plain)
}

/// Returns the bytes of a padded value.
pub(crate) fn unpad(plain: &[u8]) -> Option<Vec<u8>> {
    let (len, rest) = plain.split_first_chunk::<4>()?;
    rest.get(..usize::try_from(u32::from_be_bytes(*len)).ok()?).map(<[u8]>::to_vec)
}

/// Opens a padded message with the secret of its key, and returns its bytes without the padding.
pub(crate) fn open_bytes<P: Peer>(keys: &dyn Keys<P>, secret: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
    unpad(&keys.open(secret, sealed)?)
}

/// Opens a padded message, and decodes its value.
pub(crate) fn open_padded<P: Peer, T: Wire>(keys: &dyn Keys<P>, secret: &[u8; 32], sealed: &[u8]) -> Option<T> {
    from_bytes(&open_bytes(keys, secret, sealed)?).ok()
}

/// The environment of a part that signs or seals: a [`Ctx`](super::context::Ctx) with the node's keys and addresses.
#[doc(hidden)]
pub struct KeyCtx<'a, P: Peer, X: Part<P> + ?Sized> {
    /// The current time.
    pub now: Time,
    /// Seconds since 1970, for values that peers compare, such as expiry dates.
    pub unix: u64,
    /// The source of randomness.
    pub rng: &'a mut dyn Rng,
    /// The node's keys.
    pub keys: &'a dyn Keys<P>,
    /// This peer, with its current addresses.
    pub me: &'a Contact<P>,
    /// The sink for outputs.
    pub out: &'a mut dyn Sink<P, X>,
}

impl<P: Peer, X: Part<P> + ?Sized> fmt::Debug for KeyCtx<'_, P, X> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyCtx").field("now", &self.now).finish_non_exhaustive()
    }
}

/// Adds signatures to records. They cover the record without its signature, and a context that separates the types.
macro_rules! signed {
    ($($name:ident $(<$p:ident>)? : $context:literal),* $(,)?) => { $(
        impl $(<$p: $crate::context::Peer>)? $name $(<$p>)? {
            fn to_sign(&self) -> Vec<u8> {
                let unsigned = Self { signature: Default::default(), ..self.clone() };
                [$context.as_slice(), &$crate::codec::to_bytes(&unsigned)].concat()
            }

            /// Signs the record with this node's identity.
            pub fn sign<Q: $crate::context::Peer>(mut self, keys: &dyn $crate::seal::Keys<Q>) -> Self {
                self.signature = $crate::codec::Blob::new(keys.sign(&self.to_sign())).unwrap_or_default();
                self
            }

            /// Returns whether `peer`, with the public key `identity`, signed the record.
            pub fn is_signed_by<Q: $crate::context::Peer>(
                &self,
                keys: &dyn $crate::seal::Keys<Q>,
                peer: &Q,
                identity: &[u8],
            ) -> bool {
                keys.verify(peer, identity, &self.to_sign(), &self.signature)
            }
        }
    )* };
}
pub(crate) use signed;

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::stand_in::StandInKeys;

    /// Keys that have only the required methods.
    struct BareKeys;

    #[rustfmt::skip]
    impl Keys<u32> for BareKeys {
        fn generate(&self, _: &mut dyn Rng) -> ([u8; 32], [u8; 32]) { unreachable!() }
        fn public(&self, _: &[u8; 32]) -> [u8; 32] { unreachable!() }
        fn seal(&self, _: &mut dyn Rng, _: &[u8; 32], _: &[u8]) -> Vec<u8> { unreachable!() }
        fn open(&self, _: &[u8; 32], _: &[u8]) -> Option<Vec<u8>> { unreachable!() }
        fn encrypt(&self, _: &mut dyn Rng, _: &[u8; 32], _: &[u8]) -> Vec<u8> { unreachable!() }
        fn decrypt(&self, _: &[u8; 32], _: &[u8]) -> Option<Vec<u8>> { unreachable!() }
        fn seal_layer(&self, _: &mut dyn Rng, _: &[u8; 32], _: &[u8; LAYER_PLAIN], _: &mut [u8]) -> [u8; LAYER] { unreachable!() }
        fn open_layer(&self, _: &[u8; 32], _: &[u8; LAYER], _: &mut [u8]) -> Option<[u8; LAYER_PLAIN]> { unreachable!() }
        fn identity(&self) -> Vec<u8> { unreachable!() }
        fn find_join_proof(&self, _: &JoinCost, _: u64) -> Option<u64> { unreachable!() }
        fn sign(&self, _: &[u8]) -> Vec<u8> { unreachable!() }
        fn verify(&self, _: &u32, _: &[u8], _: &[u8], _: &[u8]) -> bool { unreachable!() }
    }

    #[test]
    fn keys_without_the_optional_methods_prove_and_accept_nothing() {
        assert_eq!(BareKeys.agree(&[1; 32], &[2; 32]), None);
        assert!(!BareKeys.verify_key(b"identity", b"message", b"signature"));
    }

    #[test]
    fn a_layer_has_the_length_that_the_protocol_fixes() {
        assert_eq!(LAYER, 128);
    }

    #[test]
    fn a_value_is_padded_to_the_first_size_that_it_fits() {
        let keys = StandInKeys::new(0);
        let value = [7_u8; 20];
        let least = to_bytes(&value).len() + 4 + SEAL_OVERHEAD;
        for (sizes, expected) in [([least - 1, least], Some(least)), ([200, 256], Some(200)), ([0, least - 1], None)] {
            let sealed: Option<Blob<256>> =
                seal_padded(&keys, &mut StdRng::seed_from_u64(1), &keys.public(&[1; 32]), &value, &sizes);
            assert_eq!(sealed.as_ref().map(|sealed| sealed.len()), expected);
            assert!(sealed.is_none_or(|sealed| open_padded(&keys, &[1; 32], &sealed) == Some(value)));
        }
    }
}
