//! A malicious leader answers searches first, with many forged hits. Measures how many downloads try those first.

use super::lies::{look_up_with_liar, start_with_liar};
use super::*;
use neblo_protocol::OverlayAddr;
use neblo_protocol::directory::LeaderHits;
use neblo_protocol::interface::{Hit, in_turn};
use neblo_protocol::{Blob, List};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

/// Hits that a download requests from each leader.
const WANTED: u16 = 20;
const DRAWS: u64 = 2_000;

fn forged(nonce: [u8; 16], says: OverlayAddr, in_hits: OverlayAddr) -> LeaderHits {
    let hit = |number: u64| Hit {
        key: [7; 32],
        expiry_day: 40_000,
        payload: Blob::new(format!("picture, not really {number}").into_bytes()).unwrap(),
        subgroup: in_hits,
        registration: number,
        reference: None,
    };
    LeaderHits { nonce, subgroup: says, hits: List::new((0..200).map(hit).collect()).unwrap(), last: true }
}

/// Share of first attempts that go to forged hits, and the mean number of attempts until an honest one.
fn tries(hits: &[Hit]) -> (f64, f64) {
    let honest = |hit: &Hit| !hit.payload.starts_with(b"picture, not really");
    let (mut first, mut all) = (0u32, 0usize);
    for draw in 0..DRAWS {
        let mut rng = ChaCha8Rng::seed_from_u64(draw);
        let order = in_turn(&mut rng, hits.to_vec(), |hit| hit.subgroup);
        let at = order.iter().position(honest).expect("an honest one");
        first += u32::from(at > 0);
        all += at + 1;
    }
    (f64::from(first) / DRAWS as f64, all as f64 / DRAWS as f64)
}

/// One leader answers first and sends as many hits as allowed. The hits name its own subgroup or the publishers'.
#[test]
fn a_leader_with_many_forged_hits_gets_one_turn_like_others() {
    for publishers in [1usize, 3] {
        for (whose, what) in [(false, "in its own name"), (true, "in another's name")] {
            let (mut shares, mut means, mut drawn, mut cut) = (Vec::new(), Vec::new(), Vec::new(), 0);
            for seed in seeds(840..844) {
                let (mut sim, first, requester, liar) = start_with_liar(seed);
                let home = |sim: &Simulation, peer: u32| sim.node(peer).subgroups().home().unwrap().subgroup();
                let (theirs, own) = (home(&sim, first), home(&sim, liar));
                // Other members of the same subgroup publish too.
                let others: Vec<_> = members(&sim)
                    .into_iter()
                    .filter(|peer| ![first, requester].contains(peer) && home(&sim, *peer) == theirs)
                    .take(publishers - 1)
                    .collect();
                for other in others {
                    announce(&mut sim, other, format!("picture of {other}").as_bytes());
                }
                sim.run(Duration::from_secs(2));
                let says = if whose { theirs } else { own };
                let hits = look_up_with_liar(&mut sim, (requester, liar), WANTED, |nonce| {
                    vec![forged(nonce, says, says), forged(nonce, own, theirs)]
                });
                let bad = hits.iter().filter(|hit| hit.payload.starts_with(b"picture, not really")).count();
                assert!(bad <= usize::from(WANTED), "seed {seed}: {bad}");
                assert_eq!(hits.len() - bad, publishers, "seed {seed}");
                drawn.push(bad as f64 / hits.len() as f64);
                // If the list were cut before it is ordered, it would contain only the liar's hits.
                cut += u32::from(hits.iter().take(usize::from(WANTED)).all(|hit| hit.subgroup == own));
                let (share, mean) = tries(&hits);
                shares.push(share);
                means.push(mean);
            }
            let mean = |of: &[f64]| of.iter().sum::<f64>() / of.len() as f64;
            println!(
                "{publishers} publications of one subgroup, a leader forges 200 {what}: {:.2} of the hits are forged, {:.2} of \
                 the first tries, {:.2} tries until an honest one; the first {WANTED} hits are all forged in {cut} of 4",
                mean(&drawn),
                mean(&shares),
                mean(&means)
            );
            assert!(mean(&shares) <= 0.55 && mean(&means) <= 1.6, "{shares:?} {means:?}");
        }
    }
}
