//! The price of membership: a proof of work (hashcash) for an identity, a network and a week.
//!
//! The proof stays valid when a member renews its statement or moves to another subgroup.
//!
//! **It is a price, not a defence.** An attacker that pays for each identity and week gets ordinary members. It can pay weeks
//! ahead, and special hardware makes hashes thousands of times cheaper.

use crate::hashing::{finish, hasher};

/// How long a proof is valid, in seconds. All statements that expire in one week share a proof.
pub const WEEK: u64 = 7 * 24 * 3600;
/// Default cost in bits. It takes about a million hashes, which a start can afford.
pub const USUAL_JOIN_COST: u8 = 20;
/// Highest cost in bits. Tuned by hand: some minutes of a processor.
pub const MAX_JOIN_COST: u8 = 30;

/// How long a statement is valid, in seconds.
pub(crate) const STATEMENT_LASTS: u64 = 24 * 3600;

/// Returns the week in which a statement expires, counted from 1970.
pub fn week_of(expires: u64) -> u64 {
    expires / WEEK
}

/// Returns the week whose proof a statement needs if it is made now.
pub fn week_at(unix: u64) -> u64 {
    week_of(unix.saturating_add(STATEMENT_LASTS))
}

/// The proof of work that a network requires of each identity. All members must agree on it, or they reject each other's
/// statements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinCost {
    network: String,
    bits: u8,
}

impl JoinCost {
    /// Requires `bits` leading zero bits, at most [`MAX_JOIN_COST`]. A proof takes 2^`bits` hashes on average.
    pub fn new(network: impl Into<String>, bits: u8) -> Self {
        Self { network: network.into(), bits: bits.min(MAX_JOIN_COST) }
    }

    /// Returns the required number of leading zero bits.
    pub fn bits(&self) -> u8 {
        self.bits
    }

    /// Returns a key for this network, identity (an encoded public key) and week. Each attempt then hashes a single block.
    fn key(&self, identity: &[u8], week: u64) -> [u8; 32] {
        let mut hasher = hasher!("neblo 1 join cost");
        for part in [self.network.as_bytes(), identity] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        finish(hasher.update(&week.to_le_bytes()))
    }

    fn is_proof(&self, key: &[u8; 32], nonce: u64) -> bool {
        let hash = blake3::keyed_hash(key, &nonce.to_le_bytes());
        let head = hash.as_bytes().first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        head.leading_zeros() >= u32::from(self.bits)
    }

    /// Returns whether `nonce` is a valid proof for this identity and week.
    pub fn is_paid(&self, identity: &[u8], week: u64, nonce: u64) -> bool {
        self.bits == 0 || self.is_proof(&self.key(identity, week), nonce)
    }

    /// Searches for a proof among `tries` nonces from `first` on.
    pub fn find_proof(&self, identity: &[u8], week: u64, first: u64, tries: u64) -> Option<u64> {
        if self.bits == 0 {
            return Some(0);
        }
        let key = self.key(identity, week);
        (first..first.saturating_add(tries)).find(|nonce| self.is_proof(&key, *nonce))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_statement_needs_the_proof_of_the_week_in_which_it_expires() {
        assert_eq!([0, 604_799, 604_800, 1_209_600].map(week_of), [0, 0, 1, 2]);
        // A statement lasts for a day.
        assert_eq!([518_399, 518_400].map(week_at), [0, 1]);
    }

    proptest! {
        #[test]
        fn a_proof_is_valid_for_one_network_identity_and_week(
            network in "[a-z]{0,12}", identity: [u8; 36], other: [u8; 36], week in 0..10_000u64, bits in 8..11u8
        ) {
            prop_assume!(identity != other);
            let cost = JoinCost::new(network.clone(), bits);
            let nonce = cost.find_proof(&identity, week, 0, u64::MAX).unwrap();
            prop_assert!(cost.is_paid(&identity, week, nonce));
            // One proof in 2^bits is also valid elsewhere by chance, but not in all of these cases.
            let others = (1..5).any(|further| !cost.is_paid(&identity, week + further, nonce));
            let names = (1..5).any(|nth| !JoinCost::new(format!("{network}{nth}"), bits).is_paid(&identity, week, nonce));
            let shorter = identity.len() - 4..identity.len();
            let parts = shorter.into_iter().any(|len| !cost.is_paid(&identity[..len], week, nonce));
            let who = (0..4).any(|nth| !cost.is_paid(&[&other[..], &[nth]].concat(), week, nonce));
            prop_assert!(others && names && parts && who);
            // The search returns the first valid nonce.
            prop_assert!((0..nonce).all(|before| !cost.is_paid(&identity, week, before)));
            prop_assert_eq!(cost.find_proof(&identity, week, 0, nonce), None);
        }
    }

    #[test]
    fn each_bit_doubles_the_cost() {
        let tries = |bits: u8| {
            let cost = JoinCost::new("test", bits);
            let found = (0..400u64).map(|peer| cost.find_proof(&peer.to_le_bytes(), 2_977, 0, u64::MAX).unwrap() + 1);
            found.sum::<u64>() as f64 / 400.0
        };
        for bits in [4, 6, 8] {
            let (found, wanted) = (tries(bits), f64::from(1 << bits));
            assert!((found / wanted - 1.0).abs() < 0.15, "{bits} bits: {found} tries");
        }
        assert_eq!(JoinCost::new("test", 0).find_proof(b"", 0, 0, 0), Some(0));
        assert_eq!(JoinCost::new("test", 255).bits(), MAX_JOIN_COST);
    }

    /// `cargo test --release -p neblo-protocol --lib cost -- --ignored --nocapture`
    #[test]
    #[ignore = "a measurement"]
    fn seconds_for_an_identity_and_week() {
        for bits in [16, 20, 24] {
            let cost = JoinCost::new("neblo", bits);
            let times = if bits < 24 { 16u64 } else { 3 };
            let (begun, mut tries) = (std::time::Instant::now(), 0);
            for peer in 0..times {
                tries += cost.find_proof(&peer.to_le_bytes(), 2_977, 0, u64::MAX).unwrap() + 1;
            }
            let each = begun.elapsed().as_secs_f64() / tries as f64;
            println!(
                "{bits} bits: {:.0} ns a try, {:.2} s a proof on average",
                each * 1e9,
                each * f64::from(1 << bits)
            );
        }
    }
}
