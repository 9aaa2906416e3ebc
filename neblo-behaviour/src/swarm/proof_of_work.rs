//! Computes the proof of work for joining on a separate thread, so that the event loop does not wait.

use std::sync::{Arc, Weak};
use std::thread;

use neblo_protocol::cost::JoinCost;
use parking_lot::Mutex;

use crate::swarm::clock::Clock;

/// Nonces tried before the thread checks whether anybody still needs the proof. They take a few milliseconds.
const NONCES_AT_ONCE: u64 = 1 << 14;
/// Most proofs to keep. The node needs those of this week and the next.
const MAX_PROOFS: usize = 4;

/// The proof for one week.
#[derive(Debug)]
struct Proof {
    cost: JoinCost,
    week: u64,
    /// `None` until the thread has found it.
    nonce: Option<u64>,
}

/// The proofs of one identity. Clones share them, and dropping the last clone stops the work.
#[derive(Clone, Debug, Default)]
pub(super) struct JoinProofs {
    proofs: Arc<Mutex<Vec<Proof>>>,
    clock: Clock,
}

fn find_entry<'a>(proofs: &'a mut [Proof], cost: &JoinCost, week: u64) -> Option<&'a mut Proof> {
    proofs.iter_mut().find(|proof| proof.cost == *cost && proof.week == week)
}

impl JoinProofs {
    pub(super) fn new(clock: Clock) -> Self {
        Self { proofs: Arc::default(), clock }
    }

    /// Returns the proof for a week if it is ready. The first call starts the work.
    pub(super) fn get(&self, identity: impl FnOnce() -> Vec<u8>, cost: &JoinCost, week: u64) -> Option<u64> {
        if cost.bits() == 0 {
            return Some(0);
        }
        let mut proofs = self.proofs.lock();
        if let Some(proof) = find_entry(&mut proofs, cost, week) {
            return proof.nonce;
        }
        if proofs.len() >= MAX_PROOFS {
            proofs.remove(0);
        }
        let (shared, identity, own_cost) = (Arc::downgrade(&self.proofs), identity(), cost.clone());
        let thread = thread::Builder::new().name("neblo join".into());
        let hold = self.clock.hold();
        let work = move || {
            compute(&shared, &identity, &own_cost, week);
            drop(hold);
        };
        match thread.spawn(work) {
            Ok(_) => proofs.push(Proof { cost: cost.clone(), week, nonce: None }),
            Err(error) => tracing::warn!(%error, "no thread for the proof of work; retrying"),
        }
        None
    }
}

/// Computes a proof, and stops if nobody needs it any more.
fn compute(proofs: &Weak<Mutex<Vec<Proof>>>, identity: &[u8], cost: &JoinCost, week: u64) {
    for first in (0..u64::MAX).step_by(NONCES_AT_ONCE as usize) {
        let nonce = cost.find_proof(identity, week, first, NONCES_AT_ONCE);
        let Some(proofs) = proofs.upgrade() else { return };
        let mut proofs = proofs.lock();
        let Some(proof) = find_entry(&mut proofs, cost, week) else { return };
        if nonce.is_some() {
            proof.nonce = nonce;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn wait_for<T>(mut what: impl FnMut() -> Option<T>) -> T {
        let clock = Clock::system();
        let begun = clock.now();
        loop {
            match what() {
                Some(found) => return found,
                None if clock.elapsed(begun) > Duration::from_secs(60) => panic!("nothing for a minute"),
                None => futures::executor::block_on(clock.sleep(Duration::from_millis(2))),
            }
        }
    }

    #[test]
    #[ignore = "a benchmark: cargo test --workspace --lib proof_of_work -- --ignored --nocapture"]
    fn the_caller_does_not_wait_for_a_proof() {
        let (proofs, cost, clock) = (JoinProofs::default(), JoinCost::new("test", 22), Clock::system());
        let ask = || proofs.get(|| vec![7; 36], &cost, 3);
        let begun = clock.now();
        assert_eq!(ask(), None);
        let waited = clock.elapsed(begun);
        wait_for(ask);
        println!("the caller waits {waited:?}, and the proof takes {:?}", clock.elapsed(begun));
        assert!(waited < Duration::from_millis(500));
    }

    #[test]
    fn a_thread_computes_each_proof_once_and_ends_with_its_owner() {
        let (proofs, cost) = (JoinProofs::default(), JoinCost::new("test", 15));
        let identity = || vec![7; 36];
        assert_eq!(proofs.get(identity, &cost, 3), None);
        let proof = wait_for(|| proofs.get(identity, &cost, 3));
        assert!(cost.is_paid(&identity(), 3, proof));
        assert_eq!(proofs.clone().get(identity, &cost, 3), Some(proof), "kept");
        for week in 4..12 {
            let proof = wait_for(|| proofs.get(identity, &cost, week));
            assert!(cost.is_paid(&identity(), week, proof));
        }
        assert!(proofs.proofs.lock().len() <= MAX_PROOFS);
        // This proof takes too long to find. The caller does not wait for it, and its thread must end when the proofs are dropped.
        let costly = JoinCost::new("test", 30);
        assert_eq!(proofs.get(identity, &costly, 3), None);
        let shared = Arc::downgrade(&proofs.proofs);
        drop(proofs);
        wait_for(|| (shared.strong_count() == 0).then_some(()));
    }

    #[test]
    fn a_free_network_needs_no_work() {
        assert_eq!(JoinProofs::default().get(Vec::new, &JoinCost::new("test", 0), 3), Some(0));
    }
}
