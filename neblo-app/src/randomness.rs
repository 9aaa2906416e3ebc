//! The source of a node's keys, delays and random choices.
//!
//! Only tests can give it a seed. A program has no code for that, so its nodes always draw from the system's secure source.

use rand::rngs::StdRng;

/// The source of one node. Clones share it.
#[derive(Clone, Debug)]
pub(crate) enum Randomness {
    System,
    #[cfg(test)]
    Seeded(std::sync::Arc<tests::Seed>),
}

impl Randomness {
    /// Returns a new generator that is good for secrets.
    #[cfg_attr(test, track_caller)]
    pub(crate) fn rng(&self) -> StdRng {
        match self {
            Self::System => rand::make_rng(),
            #[cfg(test)]
            Self::Seeded(seed) => seed.derive_rng(std::panic::Location::caller().file()),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;
    use std::time::Instant;

    use neblo_behaviour::Clock;
    use neblo_host::Builder;
    use neblo_testing::Machine;
    use parking_lot::Mutex;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// The seed of one start of a node.
    #[derive(Debug)]
    pub(crate) struct Seed {
        value: u64,
        clock: Clock,
        start: Instant,
        /// For each source file, the time of its last draw, and the number of its draws at that time.
        draws: Mutex<BTreeMap<&'static str, (Instant, u64)>>,
    }

    impl Seed {
        /// A node works on its disk in real threads, so the order of its tasks within one virtual instant can differ between two runs.
        /// With a single generator, that would change all later draws. So each file of the source gets its own at each instant.
        pub(super) fn derive_rng(&self, file: &'static str) -> StdRng {
            let now = self.clock.now();
            let mut draws = self.draws.lock();
            let count = match draws.get(file) {
                Some((last, count)) if *last == now => count + 1,
                _ => 0,
            };
            draws.insert(file, (now, count));
            let draw = format!("{} {file} {:?} {count}", self.value, now - self.start);
            StdRng::from_seed(blake3::hash(draw.as_bytes()).into())
        }
    }

    impl Randomness {
        /// Returns a source that follows from the seed of the test kit.
        pub(crate) fn from_machine(machine: &Machine) -> Self {
            let clock = machine.clock().clone();
            let seed = Seed { value: machine.draw_seed(), start: clock.now(), clock, draws: Mutex::default() };
            Self::Seeded(seed.into())
        }

        /// Passes the seed on to a host that is on no machine yet, if there is one.
        pub(crate) fn seed_host(&self, host: Builder) -> Builder {
            match self {
                Self::System => host,
                Self::Seeded(seed) => host.with_insecure_seed(seed.value),
            }
        }
    }

    #[test]
    fn no_draw_repeats_another() {
        neblo_testing::run(async |net| {
            let machine = net.add_machine();
            let sources = [Randomness::System, Randomness::from_machine(&machine), Randomness::from_machine(&machine)];
            let mut keys = std::collections::BTreeSet::<[u8; 32]>::new();
            for source in sources.iter().cycle().take(30) {
                assert!(keys.insert(source.rng().random()) && keys.insert(source.rng().random()));
                net.advance(std::time::Duration::from_millis(1)).await;
            }
        });
    }
}
