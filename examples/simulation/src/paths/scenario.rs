//! Parameters of the simulation, including those that the paper leaves open (docs/protocol-paper.md), and their TOML files.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use neblo_protocol::paper::PaperConfig;
use serde::Deserialize;

use crate::world::{World, WorldFile, nothing_else, seconds, text_of};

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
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

/// A scenario with its seeds. The default values are those of the paper.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) scenario: Scenario,
    pub(crate) hours: u32,
    pub(crate) seeds: Vec<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct File {
    seeds: Vec<u64>,
    hours: u32,
    subgroups: u32,
    p: f64,
    ttl: u8,
    ttl_falls: f64,
    timer_seconds: f64,
    restoration: bool,
    rejoin: Rejoin,
    count_bytes: bool,
    #[serde(flatten)]
    world: WorldFile,
    #[serde(flatten)]
    left: toml::Table,
}

impl Default for File {
    fn default() -> Self {
        let paper = Scenario::default();
        Self {
            seeds: vec![1],
            hours: 160,
            subgroups: paper.subgroups,
            p: paper.p,
            ttl: paper.ttl,
            ttl_falls: paper.ttl_falls,
            timer_seconds: paper.timer.as_secs_f64(),
            restoration: paper.restoration,
            rejoin: Rejoin::Anew,
            count_bytes: paper.count_bytes,
            world: WorldFile::default(),
            left: toml::Table::new(),
        }
    }
}

impl Plan {
    /// Reads a scenario from a file.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let (text, dir) = text_of(path)?;
        Self::parse(&text, dir).with_context(|| format!("{} is not a scenario", path.display()))
    }

    /// Parses a scenario. Relative file names in it start at `dir`.
    fn parse(text: &str, dir: &Path) -> Result<Self> {
        let file: File = toml::from_str(text)?;
        nothing_else(&file.left)?;
        let scenario = Scenario {
            world: file.world.world(dir)?,
            subgroups: file.subgroups,
            p: file.p,
            ttl: file.ttl,
            ttl_falls: file.ttl_falls,
            timer: seconds("timer-seconds", file.timer_seconds)?,
            restoration: file.restoration,
            rejoin: file.rejoin,
            count_bytes: file.count_bytes,
        };
        scenario.check().map_err(|rule| anyhow!(rule))?;
        ensure!(!file.seeds.is_empty(), "there must be a seed");
        ensure!((1..=100_000).contains(&file.hours), "hours lie between 1 and 100,000");
        Ok(Self { scenario, hours: file.hours, seeds: file.seeds })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_means_the_papers_scenario() {
        let plan = Plan::parse("", Path::new(".")).unwrap();
        assert_eq!((plan.scenario, plan.hours, plan.seeds), (Scenario::default(), 160, vec![1]));
    }

    #[test]
    fn the_example_file_has_the_same_settings() {
        let plan = Plan::parse(include_str!("../../scenarios/paper.toml"), Path::new(".")).unwrap();
        assert_eq!((plan.scenario, plan.hours), (Scenario::default(), 160));
    }

    #[test]
    fn invalid_settings_are_explained() {
        let wrong = |text: &str| format!("{:#}", Plan::parse(text, Path::new(".")).unwrap_err());
        assert!(wrong("peer = 3").contains("unknown field `peer`"));
        assert!(wrong("p = 1.5").contains("p lies between 0 and 1"));
        assert!(wrong("timer-seconds = -1.0").contains("timer-seconds lies between"));
        assert!(wrong("rejoin = 'never'").contains("as-left"));
        assert!(wrong("subgroups = 0").contains("subgroup"));
        assert!(wrong("seeds = []").contains("a seed"));
    }

    #[test]
    fn lifetimes_and_latencies_are_read_from_files_beside_the_scenario() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("lives.csv"), "1,0,60\n").unwrap();
        std::fs::write(dir.path().join("pairs.csv"), "1,20\n30,2\n").unwrap();
        let text = "lifetimes-file = 'lives.csv'\nlatency-file = 'pairs.csv'\nttl-falls = 0.25";
        let found = Plan::parse(text, dir.path()).unwrap().scenario;
        assert_eq!(found.world.matrix.unwrap().between(1, 2), Duration::from_millis(30));
        assert!(found.world.lifetimes.is_some());
        assert_eq!(found.ttl_falls, 0.25);
        std::fs::write(dir.path().join("lives.csv"), "1,60,0\n").unwrap();
        let wrong = format!("{:#}", Plan::parse(text, dir.path()).unwrap_err());
        assert!(wrong.contains("lives.csv: line 1: it goes before it comes"), "{wrong}");
    }
}
