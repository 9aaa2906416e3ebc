//! Parameters of a simulation with whole nodes.

use std::time::Duration;

use neblo_protocol::Config;

use crate::world::World;

/// A scenario. The default is that of paths paper §5 with default nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// The peers' behaviour.
    pub world: World,
    /// The configuration of every node, including path policy and subgroup size.
    pub config: Config,
    /// How long a download takes. Its bytes are not simulated, but nodes probe its links more often.
    pub download: Duration,
    /// How a leaving peer disappears: `true` if its connections close, as when a process is killed; `false` if it goes silent, as after a
    /// power failure.
    pub closes: bool,
    /// Whether frames are encoded to count their bytes.
    pub count_bytes: bool,
    /// Whether probes of idle links are counted instead of simulated.
    pub model_links: bool,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            world: World::default(),
            config: Config::default().with_subgroup_size(50),
            download: Duration::from_secs(10),
            closes: false,
            count_bytes: true,
            model_links: false,
        }
    }
}

impl Scenario {
    /// Returns an error if the parameters make no sense.
    pub fn check(&self) -> Result<(), &'static str> {
        self.world.check()?;
        let rules = [
            ((4..=20_000).contains(&self.world.peers), "there are 4 to 20,000 peers"),
            (!self.world.window.is_zero(), "a lookup waits longer than nothing"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))
    }
}
