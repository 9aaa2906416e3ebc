//! `neblo up`.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use libp2p::{Multiaddr, multiaddr::Protocol};

use super::{
    Env, absolute,
    background::{self, is_detached},
    data_dir::{check_settings, claim, find_default_network, is_running, probe_node},
    last_start::{save_reach_args, write_reach_args},
    open_network::OpenArgs,
    running::run_node,
};
use crate::{
    config::{CONFIG_FILE, Config, Overrides, Policy, check_interface, settings},
    formats::codes::address::{self, bootstrap_peer, check_announce, check_listen},
    problem::Problem,
};

/// Run a node until you press Ctrl-C or run `neblo stop`
///
/// It returns to the network that you have founded or joined. `neblo new NAME` founds a circle of invited friends, and
/// `neblo join CODE` joins one. With --open, a first start begins or joins an open network instead, which anybody can join.
///
/// The node prints addresses that others can pass to --bootstrap. The first node of a network needs none. The data
/// directory keeps the node's identity, ports, known peers, publications, unfinished downloads, and settings
/// (neblo.toml). Each network has its own data directory. --network selects it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo up                              after `neblo new` or `neblo join`
  neblo up --background                 leave the terminal free
  neblo up --listen /ip4/0.0.0.0/tcp/4001 --listen /ip4/0.0.0.0/udp/4001/quic-v1
  neblo up --open --bootstrap /ip4/192.0.2.7/tcp/4001/p2p/12D3KooW...
  neblo up --announce /ip4/192.0.2.7/tcp/4001 --listen /ip4/0.0.0.0/tcp/4001
  neblo up --open --data-dir /tmp/second --network test --subgroup-size 8

Settings in <data dir>/neblo.toml, all optional, here with their defaults:
  network = \"neblo\"
  secret = \"...\"                 # of a closed network; `neblo new` and
                                 # `neblo join` write it
  listen = [\"/ip4/0.0.0.0/tcp/0\", \"/ip4/0.0.0.0/udp/0/quic-v1\",
            \"/ip6/::/tcp/0\", \"/ip6/::/udp/0/quic-v1\"]
  bootstrap = []
  announce = []                  # addresses where others reach this node
  interface = \"...\"              # use only this network interface
  hide_home = false              # ask no router, name no address of your own
  without_vpn = false            # also run without the VPN of your first join
  lan = false                    # find nodes on the home network
  subgroup_size = 75
  join_cost = 20                 # weekly proof of work, 0 to 30 bits; must
                                 # be the same in the whole network
  [paths]
  policy = \"hardened\"            # or \"paper\", which hides less
  p = 0.7                        # chance that a relay adds another, 0 to 0.95;
                                 # only for \"paper\"
  ttl = 10                       # longest path, only for \"paper\"
  timer = 300                    # seconds between checks, only for \"paper\"
  second_path = false            # also publish over a second path; two first
                                 # relays then know you, not one
  search_anew = 3600             # average seconds until paths for searching and
                                 # downloading start, and until they are
                                 # replaced; 0 starts them now and keeps them
  return_within = 5              # after a restart and joining, publications,
                                 # downloads and services return within so many
                                 # seconds; more hide you better. In a circle,
                                 # whatever all would see appear waits for up
                                 # to two hours, unless this is 0
  allow_weak = false             # share even while fewer than 4 computers are
                                 # here, among the members known at the next
                                 # start; they can then tell what you do.
                                 # With false, each start ends --allow-weak
  batch_every = 259200           # seconds between the batches of --later, and
  batch_offset = 14400           # their time of day in UTC; the whole circle
                                 # needs the same
  [ipfs]
  meet = false                   # find friends through IPFS, if nobody can
                                 # open a port; its hosts see your IP address
  bootstrap = [\"...\"]            # hosts that lead into IPFS; public ones
  [limits]
  connections = 256
  relayed_streams = 2048
  relay = true                   # help others to reach home nodes
  relayed_rate = \"unlimited\"     # number of bytes per second, or \"10 MiB/s\"
  upload_rate = \"unlimited\"
  download_rate = \"unlimited\"
  memory = \"512 MiB\"             # that others can fill; less below 4 GiB
  disk = \"64 GiB\"                # for unfinished and failed downloads")]
pub(super) struct Up {
    #[command(flatten)]
    reach: ReachArgs,
    #[command(flatten)]
    open: OpenArgs,
    /// Addresses of nodes to join through, each ending in /p2p/<peer id>
    #[arg(long, value_name = "MULTIADDR", num_args = 1.., value_parser = bootstrap_addresses)]
    bootstrap: Vec<Addresses>,
    /// Maximum number of members in a subgroup, 2 to 150
    #[arg(long, value_name = "N")]
    subgroup_size: Option<usize>,
    /// How to build paths; `paper` follows the 2007 paper exactly, which hides less
    #[arg(long, value_name = "POLICY")]
    path_policy: Option<Policy>,
    /// Settings file to use instead of <data dir>/neblo.toml
    #[arg(long, value_name = "FILE", conflicts_with_all = ["interface", "hide_home", "without_vpn"])]
    config: Option<PathBuf>,
    /// Serve counts for Prometheus at this port of 127.0.0.1, under /metrics; every user of this computer can read them
    #[arg(long, env = "NEBLO_METRICS", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    metrics: Option<u16>,
}

/// The addresses in one argument. `neblo up` prints several, and users paste them together.
#[derive(Clone, Debug)]
struct Addresses(Vec<Multiaddr>);

/// How the node runs, and how others reach it.
#[derive(Debug, Args)]
pub(super) struct ReachArgs {
    /// Address to listen on; port 0 picks a free port and keeps it across restarts
    #[arg(long, value_name = "MULTIADDR", value_parser = listen_address)]
    listen: Vec<Multiaddr>,
    /// Address where others reach this node, such as a forwarded port of your router; the node remembers it, and --listen beside it
    #[arg(long, value_name = "MULTIADDR", value_parser = announced_address)]
    announce: Vec<Multiaddr>,
    /// Use only this network interface, such as a VPN's, and stay silent while it is down; the node remembers it
    #[arg(long, value_name = "NAME", value_parser = parse_interface, conflicts_with = "lan")]
    interface: Option<String>,
    /// Ask no router for a port, and name no address of this computer; use it with a VPN; the node remembers it
    #[arg(long, conflicts_with = "lan")]
    hide_home: bool,
    /// Also run without the VPN through which you have joined; friends then see your home's address; the node remembers it
    #[arg(long)]
    without_vpn: bool,
    /// Find nodes on the home network; everybody there can see that you run NEBLO
    #[arg(long)]
    lan: bool,
    /// Find friends through IPFS if nobody can open a port; its hosts see your IP address; the node remembers it
    #[arg(long)]
    pub(super) meet_through_ipfs: bool,
    /// Run without this terminal, until `neblo stop` or the end of your session
    #[arg(long)]
    background: bool,
}

impl ReachArgs {
    /// Whether this command should start the node in the background, and end.
    pub(super) fn starts_in_background(&self) -> bool {
        self.background && !is_detached()
    }

    /// Returns whether the user wants to meet through IPFS, or `None` if neither an option nor the settings say so.
    pub(super) fn choose_meeting(&self, settings: &Config) -> Option<bool> {
        if self.meet_through_ipfs { Some(true) } else { settings.ipfs.meet }
    }

    /// Saves the options that the node remembers. Without them, the settings stay.
    pub(super) fn save(&self, data_dir: &Path) -> Result<(), Problem> {
        let file = data_dir.join(CONFIG_FILE);
        if !self.announce.is_empty() {
            // Only a node with an interface waits for an address. Any other would fail at each later start too.
            let has_interface =
                self.interface.is_some() || Config::load(data_dir, self.overrides())?.interface.is_some();
            let is_usable = has_interface || !self.listen.iter().any(is_foreign);
            settings::save_announce(&file, &self.announce, if is_usable { &self.listen } else { &[] })?;
        }
        if self.hide_home {
            settings::save_switch(&file, "hide_home")?;
        }
        if self.without_vpn {
            settings::save_switch(&file, "without_vpn")?;
        }
        self.interface.as_ref().map_or(Ok(()), |name| settings::save_interface(&file, name))
    }

    /// Refuses the options for a VPN if the node runs already, and would go on without them.
    pub(super) fn check_restart(&self, data_dir: &Path) -> Result<(), Problem> {
        let change = if self.interface.is_some() { "take another interface" } else { "take that option" };
        if (self.interface.is_some() || self.hide_home || self.without_vpn) && is_running(data_dir) {
            return Err(Problem::usage(format!("a running node cannot {change}")).hint("run `neblo stop` first"));
        }
        Ok(())
    }

    /// The settings that these options override.
    pub(super) fn overrides(&self) -> Overrides {
        Overrides {
            listen: self.listen.clone(),
            announce: self.announce.clone(),
            lan: self.lan,
            ..Overrides::default()
        }
    }
}

impl Up {
    /// Writes the options for a node in the background that [`background::write_node_args`] leaves out.
    ///
    /// Those that this command has saved are not among them. After a crash, they would overrule what the user has chosen since.
    fn write_further_args(&self, is_json: bool) -> Result<Vec<String>, Problem> {
        let mut args = Vec::new();
        let peers = self.bootstrap.iter().flat_map(|Addresses(all)| all);
        args.extend(peers.map(|address| format!("--bootstrap={address}")));
        args.extend(self.subgroup_size.map(|size| format!("--subgroup-size={size}")));
        let policy = self.path_policy.and_then(|policy| policy.to_possible_value());
        args.extend(policy.map(|policy| format!("--path-policy={}", policy.get_name())));
        args.extend(self.metrics.map(|port| format!("--metrics={port}")));
        if is_json {
            args.push("--json".to_owned());
        }
        if let Some(file) = &self.config {
            args.push(format!("--config={}", absolute(file)?));
            args.extend(self.reach.announce.iter().map(|address| format!("--announce={address}")));
            if self.reach.meet_through_ipfs {
                args.push("--meet-through-ipfs".to_owned());
            }
        }
        Ok(args)
    }

    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let named = match (&env.network, &self.config) {
            (Some(network), _) => Some(network.clone()),
            (None, Some(file)) => settings::named_network(file)?,
            (None, None) => None,
        };
        let starts_in_background = self.reach.starts_in_background();
        let data_dir = env.data_dirs.choose_for_node(named.as_deref())?;
        let network = named.map_or_else(|| find_default_network(&data_dir), Ok)?;
        if starts_in_background {
            // A node that was just killed still has the directory for a moment.
            probe_node(&data_dir).await?;
        }
        self.reach.check_restart(&data_dir)?;
        let (meets, is_own_file) = (self.reach.meet_through_ipfs, self.config.is_none());
        let file = self.config.clone().unwrap_or_else(|| data_dir.join(CONFIG_FILE));
        let reach = self.reach.overrides();
        let reach_args = write_reach_args(&reach);
        let over = Overrides {
            file: self.config.clone(),
            bootstrap: self.bootstrap.iter().flat_map(|Addresses(all)| all).cloned().collect(),
            network: Some(network),
            subgroup_size: self.subgroup_size,
            path_policy: self.path_policy,
            ..reach
        };
        let mut config = Config::load(&data_dir, over.clone())?;
        config.ipfs.meet = self.reach.choose_meeting(&config);
        config.interface = self.reach.interface.clone().or(config.interface);
        config.hide_home |= self.reach.hide_home;
        config.without_vpn |= self.reach.without_vpn;
        config.check()?;
        config.check_meeting()?;
        check_settings(&data_dir, &config)?;
        self.open.apply(&data_dir, &config)?;
        claim(&data_dir, &config.network)?;
        if meets && is_own_file {
            settings::save_meeting(&file, true)?;
        }
        if is_own_file {
            self.reach.save(&data_dir)?;
        }
        save_reach_args(&data_dir, &reach_args)?;
        if starts_in_background {
            let mut args = background::write_node_args(&data_dir, &config.network, &over);
            args.extend(self.write_further_args(env.out.json())?.into_iter().map(Into::into));
            return background::start(env, &data_dir, args).await;
        }
        run_node(env, &data_dir, config, over, self.metrics).await
    }
}

/// Saves that this node meets its friends through IPFS, and tells the user what that reveals.
pub(super) fn save_meeting(env: &Env, data_dir: &Path) -> Result<(), Problem> {
    settings::save_meeting(&data_dir.join(CONFIG_FILE), true)?;
    env.out.say("note: this network meets through IPFS, whose hosts see your IP address and that you run NEBLO");
    Ok(())
}

/// Returns whether the system says that this machine lacks the host of `address`.
fn is_foreign(address: &Multiaddr) -> bool {
    let host = match address.iter().next() {
        Some(Protocol::Ip4(host)) => IpAddr::V4(host),
        Some(Protocol::Ip6(host)) => IpAddr::V6(host),
        _ => return false,
    };
    UdpSocket::bind((host, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

fn parse_interface(text: &str) -> Result<String, String> {
    check_interface(text).map_err(|problem| problem.to_string())?;
    Ok(text.to_owned())
}

fn listen_address(text: &str) -> Result<Multiaddr, String> {
    let address = address::parse(text)?;
    check_listen(&address).map_err(|problem| problem.to_string())?;
    Ok(address)
}

fn bootstrap_addresses(text: &str) -> Result<Addresses, String> {
    let all = address::parse_all(text)?;
    all.iter().try_for_each(|address| bootstrap_peer(address).map(drop)).map_err(|problem| problem.to_string())?;
    Ok(Addresses(all))
}

fn announced_address(text: &str) -> Result<Multiaddr, String> {
    let address = address::parse(text)?;
    check_announce(&address).map_err(|problem| problem.to_string())?;
    Ok(address)
}
