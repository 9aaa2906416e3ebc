//! Settings of a node. The command line overrides `neblo.toml`, which overrides the defaults.

mod file;
mod ipfs;
mod memory;
mod mistakes;
pub(crate) mod settings;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use libp2p::Multiaddr;
use neblo_host::circle::Network;
use serde::{Deserialize, Serialize};

use crate::{
    formats::codes::address::{self, check_announce},
    problem::{Code, Problem},
};

use self::{ipfs::Ipfs, mistakes::explain_error};
pub(crate) use crate::formats::codes::address::{bootstrap_peer, check_listen};
pub(crate) use crate::formats::network::{USUAL_SUBGROUP_SIZE, check_network};
pub use crate::formats::{
    network::{NetworkSecret, Policy},
    units::Cap,
};
pub(crate) use neblo_host::address::default_listen;

/// Name of the config file in the data directory.
pub(crate) const CONFIG_FILE: &str = "neblo.toml";

/// Fewest connections that keep ring and paths.
pub(crate) const MIN_CONNECTIONS: u32 = 16;
pub(crate) use self::memory::MemoryShares;

/// Least memory for others. The idle connections of a full node take half of it.
const MIN_MEMORY: u64 = 64 << 20;

/// Settings of a node. They begin with [`Config::load`], so that a node keeps the protections of its data directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default = "Config::default", deny_unknown_fields)]
#[non_exhaustive]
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
    /// The only network interface that the node uses.
    pub interface: Option<String>,
    /// Whether the node asks no router, and names no address of its own.
    pub hide_home: bool,
    /// Whether a node that has joined through a VPN also runs without one.
    pub without_vpn: bool,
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
    pub(crate) ipfs: Ipfs,
}

impl Config {
    /// The settings of an empty data directory.
    pub(crate) fn default() -> Self {
        Self {
            network: "neblo".into(),
            secret: None,
            listen: default_listen(),
            bootstrap: Vec::new(),
            announce: Vec::new(),
            interface: None,
            hide_home: false,
            without_vpn: false,
            lan: false,
            subgroup_size: USUAL_SUBGROUP_SIZE,
            join_cost: neblo_protocol::cost::USUAL_JOIN_COST,
            paths: Paths::default(),
            limits: Limits::default(),
            ipfs: Ipfs::default(),
        }
    }
}

/// Settings for building paths.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Paths {
    /// `hardened`, or `paper` for the paper's exact mechanism, which leaks requesters and publishers in ways that
    /// `hardened` prevents. Nodes of different policies never connect.
    pub policy: Policy,
    /// Probability, 0 to 0.95, that a relay passes a path on to another relay instead of the leader. It matters only
    /// under the paper's policy. All other paths have at most three relays (design D10).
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
    /// Seconds between two batches, and from 1970 to the first. All members of a circle need the same.
    pub(crate) batch_every: u64,
    pub(crate) batch_offset: u64,
}

/// Longest [`Paths::return_within`]: a day.
const MAX_RETURN_WITHIN: u64 = 86_400;
/// Longest [`Paths::batch_every`]: a week.
const MAX_BATCH_EVERY: u64 = 7 * 86_400;

impl Paths {
    pub(crate) fn describe_batches(&self) -> neblo_behaviour::topic::BatchSchedule {
        let [period, offset] = [self.batch_every, self.batch_offset].map(std::time::Duration::from_secs);
        neblo_behaviour::topic::BatchSchedule::new(period, offset)
    }

    /// Converts these settings to the library's policy.
    pub(crate) fn policy(&self) -> neblo_behaviour::PathPolicy {
        let policy = match self.policy {
            Policy::Hardened => neblo_behaviour::PathPolicy::hardened(),
            Policy::Paper => neblo_behaviour::PathPolicy::paper(),
        };
        let timer = std::time::Duration::from_secs(self.timer);
        let anew = std::time::Duration::from_secs(self.search_anew);
        let policy = policy.with_search_anew(Some(anew).filter(|anew| !anew.is_zero()));
        policy.with_p(self.p).with_ttl(self.ttl).with_timer(timer).with_second_path(self.second_path)
    }
}

impl Default for Paths {
    fn default() -> Self {
        let policy = neblo_behaviour::PathPolicy::hardened();
        Self {
            policy: Policy::Hardened,
            p: policy.p(),
            ttl: policy.ttl(),
            timer: policy.timer().as_secs(),
            second_path: policy.second_path(),
            search_anew: policy.search_anew().map_or(0, |after| after.as_secs()),
            // People expect that a link works again some seconds after a restart.
            return_within: 5,
            allow_weak: None,
            batch_every: 3 * 86_400,
            batch_offset: 4 * 3_600,
        }
    }
}

/// Limits of a node. With the defaults, a node at home goes unnoticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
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
    /// Most bytes in all buffers that others can fill.
    pub memory: Cap,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            relay: true,
            connections: 256,
            relayed_streams: 2_048,
            relayed_rate: Cap::Unlimited,
            upload_rate: Cap::Unlimited,
            download_rate: Cap::Unlimited,
            disk: Cap::mib(64 * 1024),
            memory: Cap::Bytes(MemoryShares::measure().buffers),
        }
    }
}

/// Settings from the command line. `None` and empty lists change nothing.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// A config file to use instead of the one in the data directory.
    pub file: Option<PathBuf>,
    /// See [`Config::listen`].
    pub listen: Vec<Multiaddr>,
    /// See [`Config::bootstrap`].
    pub bootstrap: Vec<Multiaddr>,
    /// See [`Config::announce`].
    pub announce: Vec<Multiaddr>,
    /// Sets [`Config::lan`].
    pub lan: bool,
    /// See [`Config::network`].
    pub network: Option<String>,
    /// See [`Config::subgroup_size`].
    pub subgroup_size: Option<usize>,
    /// See [`Paths::policy`](field@Paths::policy).
    pub path_policy: Option<Policy>,
}

impl Config {
    /// Loads the settings of the node in `data_dir`. A missing file is an error only if the command line names it.
    pub fn load(data_dir: &Path, over: Overrides) -> Result<Self, Problem> {
        let (path, named) = match over.file {
            Some(path) => (path, true),
            None => (data_dir.join(CONFIG_FILE), false),
        };
        let mut config = match file::read(&path)? {
            Some(text) => Self::parse(&text, &path)?,
            None if named => {
                return Err(Problem::new(Code::NotFound, format!("there is no config {}", path.display()))
                    .hint("check the path"));
            }
            None => Self::default(),
        };
        if !over.listen.is_empty() {
            config.listen = over.listen;
        }
        if !over.bootstrap.is_empty() {
            config.bootstrap = over.bootstrap;
        }
        if !over.announce.is_empty() {
            config.announce = over.announce;
        }
        config.lan |= over.lan;
        config.network = over.network.unwrap_or(config.network);
        config.subgroup_size = over.subgroup_size.unwrap_or(config.subgroup_size);
        config.paths.policy = over.path_policy.unwrap_or(config.paths.policy);
        config.check()?;
        Ok(config)
    }

    /// Returns the settings that all nodes of the network share.
    pub(crate) fn describe_network(&self) -> Network {
        let mut network = Network::new(&self.network);
        (network.secret, network.join_cost) = (self.secret, self.join_cost);
        network.subgroup_size = u8::try_from(self.subgroup_size).unwrap_or(u8::MAX);
        network.has_paper_policy = self.paths.policy == Policy::Paper;
        network
    }

    /// Parses a config file. Errors mention `path`.
    pub(crate) fn parse(text: &str, path: &Path) -> Result<Self, Problem> {
        let settings: Self = toml::from_str(text).map_err(|error| explain_error(text, path, &error))?;
        settings.ipfs.bootstrap.iter().try_for_each(|address| bootstrap_peer(address).map(drop))?;
        Ok(settings)
    }

    /// Checks the values of the settings.
    pub fn check(&self) -> Result<(), Problem> {
        check_network(&self.network)?;
        if !(2..=150).contains(&self.subgroup_size) {
            return Err(Problem::usage(format!("a subgroup of {} members is not possible", self.subgroup_size))
                .hint("choose a subgroup size from 2 to 150, the default is 75"));
        }
        if self.join_cost > neblo_protocol::cost::MAX_JOIN_COST {
            return Err(Problem::usage(format!("join_cost = {} would take hours", self.join_cost))
                .hint("choose from 0 to 30 bits, the same as the whole network; the default is 20"));
        }
        if self.listen.is_empty() {
            return Err(Problem::usage("the list of listen addresses is empty")
                .hint("name at least one, for example \"/ip4/0.0.0.0/tcp/0\""));
        }
        for address in &self.listen {
            check_listen(address)?;
        }
        for address in &self.bootstrap {
            bootstrap_peer(address)?;
        }
        self.announce.iter().try_for_each(check_announce)?;
        self.interface.as_deref().map_or(Ok(()), check_interface)?;
        if self.interface.is_some() && self.lan {
            return Err(Problem::usage("a node that is tied to one interface cannot search the home network")
                .hint(format!("leave out --lan or --interface, or delete one of the two in {CONFIG_FILE}")));
        }
        if self.hide_home && self.lan {
            return Err(Problem::usage("a node that hides its home cannot search the home network")
                .hint(format!("leave out --lan or --hide-home, or delete one of the two in {CONFIG_FILE}")));
        }
        if !(0.0..=0.95).contains(&self.paths.p) {
            return Err(Problem::usage(format!("paths.p = {} is not allowed", self.paths.p))
                .hint("choose paths.p from 0 to 0.95, the default is 0.7"));
        }
        if self.paths.ttl == 0 || self.paths.timer == 0 {
            return Err(Problem::usage("paths.ttl and paths.timer must not be 0").hint("the defaults are 10 and 300"));
        }
        if self.paths.return_within > MAX_RETURN_WITHIN {
            return Err(Problem::usage(format!("paths.return_within = {} is too long", self.paths.return_within))
                .hint(format!("choose at most {MAX_RETURN_WITHIN} seconds, which is a day")));
        }
        if !(1..=MAX_BATCH_EVERY).contains(&self.paths.batch_every) {
            return Err(Problem::usage(format!("paths.batch_every = {} is not allowed", self.paths.batch_every))
                .hint(format!("choose from 1 to {MAX_BATCH_EVERY} seconds, which is a week")));
        }
        if self.limits.connections < MIN_CONNECTIONS {
            return Err(Problem::usage(format!(
                "{} connections are too few to keep ring and paths",
                self.limits.connections
            ))
            .hint(format!("set limits.connections to {MIN_CONNECTIONS} or more")));
        }
        if self.limits.memory.bytes().is_some_and(|bytes| bytes < MIN_MEMORY) {
            return Err(Problem::usage(format!("{} of memory are too little for the connections", self.limits.memory))
                .hint(format!("set limits.memory to \"{} MiB\" or more", MIN_MEMORY >> 20)));
        }
        Ok(())
    }

    /// Refuses to meet through IPFS in an open network. Anybody could derive its key from its name, and list its members.
    pub(crate) fn check_meeting(&self) -> Result<(), Problem> {
        if self.ipfs.is_on() && self.secret.is_none() {
            return Err(Problem::usage(format!(
                "network {} has no secret, so it cannot meet through IPFS",
                self.network
            ))
            .hint("found one that has: neblo new NAME --meet-through-ipfs"));
        }
        Ok(())
    }
}

/// Checks the name of an interface. The interface may be missing, because a VPN may start later.
pub(crate) fn check_interface(name: &str) -> Result<(), Problem> {
    if name.is_empty() || name.trim() != name || name.contains(char::is_control) || name.parse::<IpAddr>().is_ok() {
        return Err(Problem::usage(format!("{name:?} is not the name of a network interface"))
            .hint("use a name such as wg0; while a VPN is on, `neblo status` shows it"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    fn parse(text: &str) -> Result<Config, Problem> {
        let config = Config::parse(text, Path::new("neblo.toml"))?;
        config.check()?;
        Ok(config)
    }

    #[test]
    fn an_empty_file_gives_the_defaults_and_they_survive_toml() {
        assert_eq!(parse("").unwrap(), Config::default());
        let text = toml::to_string(&Config::default()).unwrap();
        assert_eq!(parse(&text).unwrap(), Config::default());
    }

    #[test]
    fn every_setting_can_be_set() {
        let config = parse(
            r#"
            network = "home"
            listen = ["/ip4/127.0.0.1/udp/0/quic-v1"]
            bootstrap = ["/ip4/127.0.0.1/tcp/1/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA"]
            announce = ["/dns4/home.example.org/tcp/4001"]
            lan = true
            subgroup_size = 5
            join_cost = 12
            [paths]
            p = 0.5
            return_within = 600
            [limits]
            connections = 64
            relayed_streams = 8
            relayed_rate = "10 MiB/s"
            relay = false
            upload_rate = 1000000
            download_rate = "unlimited"
            disk = "2 GiB"
            memory = "128 MiB"
            "#,
        )
        .unwrap();
        assert_eq!(config.subgroup_size, 5);
        assert_eq!(config.join_cost, 12);
        assert_eq!(config.announce, ["/dns4/home.example.org/tcp/4001".parse().unwrap()]);
        assert!(config.lan && !config.limits.relay);
        assert_eq!((config.paths.p, config.paths.return_within), (0.5, 600));
        assert_eq!(config.limits.relayed_rate, Cap::mib(10));
        assert_eq!(config.limits.upload_rate, Cap::Bytes(1_000_000));
        assert_eq!(config.limits.download_rate, Cap::Unlimited);
        assert_eq!((config.limits.disk, config.limits.memory), (Cap::mib(2048), Cap::mib(128)));
    }

    #[test]
    fn addresses_are_read_as_they_are_pasted() {
        let config = parse("listen = [\" \u{200b}<\\\"/ip4/127.0.0.1/tcp/0\\\">, \"]").unwrap();
        assert_eq!(config.listen, ["/ip4/127.0.0.1/tcp/0".parse().unwrap()]);
    }

    #[test]
    fn all_interfaces_are_listened_to_by_default() {
        let listen: Vec<_> = default_listen().iter().map(ToString::to_string).collect();
        let expected = ["/ip4/0.0.0.0/tcp/0", "/ip4/0.0.0.0/udp/0/quic-v1", "/ip6/::/tcp/0", "/ip6/::/udp/0/quic-v1"];
        assert_eq!(listen, expected);
    }

    #[test]
    fn the_next_step_fits_what_stands_there() {
        for (text, says) in [
            ("network = \u{201c}home\u{201d}", "straight quotes"),
            ("network\u{a0}= \"home\"", "type a space"),
            ("bootstrap = \"/ip4/192.0.2.7/tcp/1\"", "brackets"),
            ("subgroup_size = \"12\"", "without quotes"),
            ("lan = \"yes\"", "without quotes"),
            ("network = home", "correct that line"),
            ("network = 5", "into quotes"),
            ("upload_rate = \"1 MB\"", "[limits]"),
            ("[limits]\nrelay = false\nnetwork = \"home\"", "to the top"),
        ] {
            let hint = parse(text).unwrap_err().hint.unwrap();
            assert!(hint.contains(says), "{text}: {hint}");
        }
    }

    #[test]
    fn mistakes_name_line_or_value_and_a_next_step() {
        for (text, says) in [
            ("netwrok = \"x\"", "netwrok"),
            ("[limits]\nupload = 3", "upload"),
            ("[limits]\nupload_rate = \"fast\"", "fast"),
            ("[limits]\nupload_rate = 0", "unlimited"),
            ("[limits]\nconnections = 3", "3 connections"),
            ("[limits]\nmemory = \"1 MiB\"", "too little"),
            ("[paths]\np = 0.96", "0.96"),
            ("[paths]\np = -0.1", "-0.1"),
            ("[paths]\np = nan", "NaN"),
            ("[paths]\nreturn_within = 90000", "return_within = 90000"),
            ("network = \"a b\"", "a b"),
            ("subgroup_size = 1", "1 members"),
            ("join_cost = 31", "join_cost = 31"),
            ("listen = []", "empty"),
            ("listen = [\"/memory/1\"]", "/memory/1"),
            ("listen = [\"127.0.0.1\"]", "line 1"),
            ("bootstrap = [\"/ip4/127.0.0.1/tcp/1\"]", "does not name a peer"),
            ("bootstrap = [\n\"127.0.0.1\"]", "\"127.0.0.1\": invalid"),
            ("announce = [\"/ip4/0.0.0.0/tcp/1\"]", "name one of them"),
            ("lan = 1", "lan"),
        ] {
            let problem = parse(text).unwrap_err();
            assert_eq!(problem.code, Code::Usage, "{text}");
            assert!(problem.message.contains(says), "{text}: {}", problem.message);
            assert!(problem.hint.is_some(), "{text}");
        }
    }

    #[test]
    fn no_mistake_prints_the_secret() {
        let secret = "a4dqobyha5dqobyhb6dqobyhc7";
        let (first, second) = secret.split_at(13);
        for text in [
            format!("secret = \u{201c}{secret}\u{201d}"),
            format!("secret = {secret}"),
            format!("secret = \"{first} {second}\""),
            format!("secret = \"{first}\n{second}\""),
            format!("secrte = \"{secret}\""),
            format!("secret =\n{secret}"),
            format!("{secret} = 1"),
            format!("lan = \"{secret}\""),
            format!("lan = true secret = \"{secret}\""),
            format!("lan = true\rsecret = \"{secret}\"\r"),
            format!("[paths]\nsecret = \"{secret}\""),
            format!("secret = \"{secret}\"\nsecret = \"{secret}\""),
        ] {
            let said = parse(&text).unwrap_err().to_string();
            assert!(said.contains("line ") && !said.contains(first) && !said.contains(second), "{text}: {said}");
        }
    }

    fn fuzz(run: Run) {
        let usual = toml::to_string(&Config::default()).unwrap();
        let short = "network = \"chess\"\nlan = true\n[paths]\np = 0.5\n[limits]\ndisk = \"2 GiB\"\n".to_owned();
        run.fuzz_text("settings", &[usual, short], |text| {
            let Ok(config) = parse(text) else { return false };
            assert_eq!(parse(&toml::to_string(&config).unwrap()).unwrap(), config);
            true
        });
    }

    fuzz_tests!(fuzz);
}
