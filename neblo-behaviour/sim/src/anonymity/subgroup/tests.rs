//! Paths of one subgroup.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Setting, Subgroup};

/// An owner, three relays and the leader.
const HOPS: usize = 5;

#[test]
fn the_smallest_subgroups_have_paths() {
    // Below five members, a path has no middle relay. A relay that draws itself is the last one.
    for (n, relays) in [(3, 1..=2), (4, 1..=2), (5, 2..=3)] {
        let mut subgroup = Subgroup::new(n.into(), Setting::hardened(n - 1));
        for owner in subgroup.members() {
            subgroup.open(owner);
        }
        subgroup.run(Duration::from_secs(2));
        for owner in subgroup.members() {
            let path = subgroup.path(owner);
            assert!(relays.contains(&(path.len() - 2)) && path.last() == Some(&subgroup.leader()), "{path:?}");
        }
    }
}

/// Half of the members do not know relay counts. Once a path reaches one of them, chance decides where it ends.
#[test]
fn members_with_and_without_relay_counts_share_paths() {
    let mut relays: BTreeMap<bool, Vec<usize>> = BTreeMap::new();
    for seed in 0..40 {
        let mut subgroup = Subgroup::new(seed, Setting::hardened(100).with_uncounted(50));
        let owners = subgroup.members();
        owners.iter().for_each(|owner| subgroup.open(*owner));
        subgroup.run(Duration::from_secs(3));
        for owner in owners {
            let path = subgroup.path(owner);
            assert_eq!(path.last(), Some(&subgroup.leader()), "{path:?}");
            let counted = path.iter().take(HOPS - 1).all(|hop| *hop > 50);
            relays.entry(counted).or_default().push(path.len() - 2);
        }
    }
    assert!(relays[&true].iter().all(|relays| *relays == 3));
    let share = relays[&true].len() as f64 / 4_000.0;
    let mean = relays.values().flatten().sum::<usize>() as f64 / 4_000.0;
    println!("{share:.3} of the paths are counted to their end; a download has {:.2} links", 2.0 * mean + 1.0);
    assert!((share - 0.0625).abs() < 0.02, "{share:.3}");
}
