//! The settings as programs know them. They build these types field by field, so none can get a further field.

use std::path::Path;

use libp2p::Multiaddr;
use serde::{Deserialize, Serialize};

use super::{CONFIG_FILE, LimitSettings, NetworkSecret, Overrides, PathSettings, Policy, Settings, file};
use crate::{
    formats::{codes::address, units::Cap},
    problem::Problem,
};

/// Settings of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Name of the network. Nodes of different networks never connect.
    pub network: String,
    /// The secret of a closed network. Only people with an invitation have it.
    pub secret: Option<NetworkSecret>,
    /// Addresses to listen on. Port 0 takes a free port and keeps it across restarts.
    #[serde(deserialize_with = "address::deserialize_all")]
    pub listen: Vec<Multiaddr>,
    /// Members of the network to join through, each ending in `/p2p/<peer id>`.
    #[serde(deserialize_with = "address::deserialize_all")]
    pub bootstrap: Vec<Multiaddr>,
    /// Addresses at which others reach this node from outside, such as a forwarded port.
    #[serde(deserialize_with = "address::deserialize_all")]
    pub announce: Vec<Multiaddr>,
    /// Whether to find nodes on the home network by mDNS. It shows this node's peer id to everyone there.
    pub lan: bool,
    /// Number of members at which a subgroup is full, 2 to 150.
    pub subgroup_size: usize,
    /// Difficulty of the weekly proof of work in bits, 0 to 30. The whole network must use the same value.
    pub join_cost: u8,
    /// Settings for paths.
    pub paths: Paths,
    /// Limits.
    pub limits: Limits,
}

/// Settings for building paths.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Paths {
    /// `hardened`, or `paper` for the paper's exact mechanism, which leaks requesters and publishers in ways that
    /// `hardened` prevents. Nodes of different policies never connect.
    pub policy: Policy,
    /// Probability, 0 to 0.95, that a relay passes a path on to another relay instead of the leader. It matters only
    /// under the paper's policy, and for paths of older nodes. All other paths have at most three relays (design D10).
    pub p: f64,
    /// Longest path. Only for the paper's policy.
    pub ttl: u8,
    /// Seconds between checks of the paths through this node. Only for the paper's policy.
    pub timer: u64,
    /// Whether to publish over a second path with another first relay. Downloads then continue without a pause when one
    /// path breaks. But two peers instead of one know that this node publishes or searches. Only for the hardened
    /// policy.
    pub second_path: bool,
    /// Average seconds until this node starts or replaces its paths for searching and downloading. A path that is
    /// needed earlier starts earlier. Random times keep the leader from linking these paths to the node. With 0 they
    /// start at once and are never replaced. Only for the hardened policy.
    pub search_anew: u64,
    /// After a start, earlier publications, downloads and exposed services return within so many seconds, at random
    /// times. The leader sees who joins meanwhile. A longer time hides this node among more of them.
    ///
    /// If a circle no longer lists a publication or service, it returns within two minutes, unless this is 0.
    pub return_within: u64,
    /// Whether to share while fewer than four computers are here. The others can then tell what this node does. Without a value, commands
    /// in a terminal ask once.
    pub allow_weak: Option<bool>,
}

/// Limits of a node. With the defaults, a node at home goes unnoticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Whether this node relays for home nodes while it is dialable.
    pub relay: bool,
    /// Most connections, counting both directions.
    pub connections: u32,
    /// Most concurrent streams relayed for others.
    pub relayed_streams: usize,
    /// Most bytes a second relayed for others. Circuits of home nodes have this limit too, but keep it only on average.
    pub relayed_rate: Cap,
    /// Most bytes a second uploaded from this node's publications.
    pub upload_rate: Cap,
    /// Most bytes a second for downloads.
    pub download_rate: Cap,
    /// Most bytes on disk for all unfinished and failed downloads, in any folder.
    pub disk: Cap,
}

impl Config {
    /// Loads the settings of the node in `data_dir`. A missing file is an error only if the command line names it.
    pub fn load(data_dir: &Path, over: Overrides) -> Result<Self, Problem> {
        Settings::load(data_dir, over).map(Settings::into_released)
    }

    /// Parses a config file. Errors mention `path`.
    pub fn parse(text: &str, path: &Path) -> Result<Self, Problem> {
        Settings::parse(text, path).map(Settings::into_released)
    }

    /// Checks the values of the settings.
    pub fn check(&self) -> Result<(), Problem> {
        Settings::default().replace_released(self.clone()).check()
    }
}

impl Paths {
    /// Converts these settings to the library's policy.
    pub fn policy(&self) -> neblo_behaviour::PathPolicy {
        Settings::default().replace_released(Config { paths: self.clone(), ..Config::default() }).paths.policy()
    }
}

impl Default for Config {
    fn default() -> Self {
        Settings::default().into_released()
    }
}

impl Default for Paths {
    fn default() -> Self {
        Config::default().paths
    }
}

impl Default for Limits {
    fn default() -> Self {
        Config::default().limits
    }
}

impl Settings {
    /// Completes a program's `config` with the other settings in its data directory. A damaged file stops no such node.
    pub(crate) fn from_released(config: Config, data_dir: &Path) -> Self {
        let path = data_dir.join(CONFIG_FILE);
        let read = file::read(&path).and_then(|text| Self::parse(&text.unwrap_or_default(), &path));
        let settings = read.and_then(|read| read.check().map(|()| read.replace_released(config.clone())));
        let checked = settings.and_then(|settings| settings.check_meeting().map(|()| settings));
        checked.unwrap_or_else(|_| {
            tracing::warn!(target: "neblo", "the node does not use {CONFIG_FILE}, because the settings have an error");
            // Without its interface, the node would give its user away. No interface has an empty name, so it stays silent.
            let text = file::read(&path).ok().flatten().unwrap_or_default();
            let interface = text.lines().any(|line| line.trim_start().starts_with("interface")).then(String::new);
            let hide_home =
                text.lines().any(|line| line.trim_start().starts_with("hide_home") && !line.contains("false"));
            Self { interface, hide_home, ..Self::default() }.replace_released(config)
        })
    }

    #[allow(clippy::needless_update, reason = "a new setting needs no change here")]
    fn replace_released(self, config: Config) -> Self {
        let Config { network, secret, listen, bootstrap, announce, lan, subgroup_size, join_cost, paths, limits } =
            config;
        let Paths { policy, p, ttl, timer, second_path, search_anew, return_within, allow_weak } = paths;
        let paths =
            PathSettings { policy, p, ttl, timer, second_path, search_anew, return_within, allow_weak, ..self.paths };
        let Limits { relay, connections, relayed_streams, relayed_rate, upload_rate, download_rate, disk } = limits;
        let limits = LimitSettings {
            relay,
            connections,
            relayed_streams,
            relayed_rate,
            upload_rate,
            download_rate,
            disk,
            ..self.limits
        };
        Self { network, secret, listen, bootstrap, announce, lan, subgroup_size, join_cost, paths, limits, ..self }
    }

    fn into_released(self) -> Config {
        let Self { network, secret, listen, bootstrap, announce, lan, subgroup_size, join_cost, paths, limits, .. } =
            self;
        let PathSettings { policy, p, ttl, timer, second_path, search_anew, return_within, allow_weak, .. } = paths;
        let paths = Paths { policy, p, ttl, timer, second_path, search_anew, return_within, allow_weak };
        let LimitSettings {
            relay, connections, relayed_streams, relayed_rate, upload_rate, download_rate, disk, ..
        } = limits;
        let limits = Limits { relay, connections, relayed_streams, relayed_rate, upload_rate, download_rate, disk };
        Config { network, secret, listen, bootstrap, announce, lan, subgroup_size, join_cost, paths, limits }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_gets_newer_settings_from_its_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(CONFIG_FILE), "[limits]\nconnections = 64\nmemory = \"128 MiB\"\n").unwrap();
        let mut config = Config::load(dir.path(), Overrides::default()).unwrap();
        config.limits.connections /= 2;
        let settings = Settings::from_released(config.clone(), dir.path());
        assert_eq!((settings.limits.connections, settings.limits.memory), (32, Cap::mib(128)));
        assert_eq!(settings.into_released(), config);
        std::fs::write(dir.path().join(CONFIG_FILE), "[ipfs]\nmeet = true\n").unwrap();
        assert!(!Settings::from_released(config, dir.path()).ipfs.is_on(), "the network has no secret");
    }
}
