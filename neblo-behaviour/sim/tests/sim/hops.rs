//! Compares mean hops over ideal rings with the expected values (design D6).

use neblo_protocol::ring::Fingers;
use neblo_sim::IdealRing;

/// Measures the mean over some networks, prints it and compares it.
fn measure(n: u32, delta: f64, expected: f64, networks: u64) {
    let means: Vec<f64> = (0..networks)
        .map(|seed| IdealRing::new(seed, n, delta).mean_hops(20_000).expect("every route ends at the owner"))
        .collect();
    let mean = means.iter().sum::<f64>() / means.len() as f64;
    println!(
        "n = {n}, delta = {delta}: {mean:.3} hops, {expected} expected ({:+.1} %)",
        (mean / expected - 1.0) * 100.0
    );
    assert!((mean / expected - 1.0).abs() <= 0.05, "n = {n}, delta = {delta}: {mean:.3} hops, {expected} expected");
}

#[test]
fn mean_hops_of_small_networks_are_as_expected() {
    measure(64, 0.5, 2.62, 8);
    measure(256, 0.5, 3.99, 4);
}

/// A read of the store races three owners, which lie a third of the ring apart.
#[test]
fn the_nearest_of_three_copies_is_mostly_two_hops_away() {
    let mut fingers = Fingers::new(0.5);
    fingers.add_fine_levels();
    for n in [64, 128, 256] {
        let mut near = 0;
        for seed in 0..2 {
            let mut ring = IdealRing::with_fingers(seed, n, &fingers);
            for reader in (0..n as usize).cycle().take(2_000) {
                let address = ring.draw_address();
                let holders = [0, 1, 2].map(|copy| ring.owner(address.offset(u128::MAX / 3 * copy)));
                near +=
                    u32::from(holders.iter().any(|holder| ring.hops(reader, ring.addresses[*holder]).unwrap() <= 2));
            }
        }
        println!("n = {n}: {} % of the reads take at most two hops", near / 40);
        assert!(near > 2_000, "n = {n}: {near} of 4,000");
    }
}

/// The benchmark `ring` compares its hops with these.
#[test]
fn fine_levels_shorten_routes() {
    let mut fingers = Fingers::new(0.5);
    fingers.add_fine_levels();
    for (n, expected) in [(256, 3.2), (512, 3.85)] {
        let mean = IdealRing::with_fingers(0, n, &fingers).mean_hops(20_000).unwrap();
        println!("n = {n}: {mean:.2} hops, {expected} expected");
        assert!((mean / expected - 1.0).abs() <= 0.05, "n = {n}: {mean:.2} hops, {expected} expected");
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn mean_hops_of_large_networks_are_as_expected() {
    measure(512, 0.5, 4.68, 4);
    for (delta, expected) in [(0.25, 6.39), (0.5, 6.99), (1.0, 8.00)] {
        measure(6_400, delta, expected, 1);
    }
}
