//! Parameters of the simulation, including those that the paper leaves open (examples/simulation/README.md).

use std::time::Duration;

use neblo_protocol::paper::PaperConfig;

use crate::world::World;

/// A scenario. The default is the evaluation in paths paper §5, in the most direct reading of its text.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// The peers' behaviour.
    pub world: World,
    /// Number of subgroups. A peer never changes its subgroup.
    pub subgroups: u32,
    /// Probability that a path continues after a relay.
    pub p: f64,
    /// Starting value of a path's TTL.
    pub ttl: u8,
    /// Probability that a peer decrements a full TTL ([`PaperConfig::falls`]).
    pub ttl_falls: f64,
    /// The timer of §3.1.
    pub timer: Duration,
    /// Whether peers repair paths ([`PaperConfig::restoration`]).
    pub restoration: bool,
    /// The state that a returning peer still has.
    pub rejoin: Rejoin,
    /// Whether messages are encoded to count their bytes. This costs more than all the rest.
    pub count_bytes: bool,
}

/// The state that a returning peer still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    /// None. It joins as a new peer with a new connection identifier, and publishes its contents over a new path.
    Anew,
    /// All of it: table, identifier and path, as if it had only been suspended. It sends nothing.
    ///
    /// Without restoration nobody rebuilds paths, and each works whenever all its peers are online.
    AsLeft,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            world: World::default(),
            subgroups: 128,
            p: 0.7,
            ttl: 10,
            ttl_falls: 1.0,
            timer: Duration::from_secs(300),
            restoration: true,
            rejoin: Rejoin::Anew,
            count_bytes: false,
        }
    }
}

impl Scenario {
    pub(crate) fn config(&self) -> PaperConfig {
        PaperConfig {
            p: self.p,
            ttl: self.ttl,
            falls: self.ttl_falls,
            timer: self.timer,
            restoration: self.restoration,
        }
    }

    /// Returns an error if the parameters make no sense.
    pub fn check(&self) -> Result<(), &'static str> {
        self.world.check()?;
        let peers = self.world.peers;
        let rules = [
            (self.subgroups >= 1 && peers / self.subgroups.max(1) >= 1, "there must be a subgroup, and a peer in each"),
            (peers <= 2_000_000, "there may be at most 2,000,000 peers"),
            (peers >= 2, "there must be two peers"),
            ((0.0..=1.0).contains(&self.p), "p lies between 0 and 1"),
            (self.ttl >= 1, "the TTL is at least 1"),
            ((0.0..=1.0).contains(&self.ttl_falls), "ttl-falls lies between 0 and 1"),
            (!self.timer.is_zero(), "the timer is longer than nothing"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))
    }
}
