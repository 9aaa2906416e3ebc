//! Compares NEBLO with a plain libp2p chain, with Tor and with Syncthing, on loopback and on home lines. Each node is a process.
//!
//! `--help` has the methods. `benches/jobs` times the features and their interfaces.

#![allow(clippy::disallowed_methods, reason = "it measures real time")]

mod chain;
mod compare;
mod files;
mod measured;
mod network;
mod process;
mod proxy;
mod report;
mod tor;
mod transport;

use bytesize::ByteSize;
use clap::{Parser, Subcommand};

use transport::Transport;

/// Measure NEBLO against a plain libp2p chain
///
/// Both send a file over the same number of relays. NEBLO's ends read, hash, encrypt and write it. The chain sends bytes from
/// memory, and discards them. NEBLO's nodes run on meanwhile, so both have the same machine. They need twice the file's length in memory.
/// On loopback, NEBLO's QUIC packets have 4,000 bytes, and the chain's have 1,452.
///
/// It fails if the bytes differ, or if NEBLO reaches less than 0.6 of the chain's speed without delay. It also fails if a node needs
/// 64 MiB, without the mapped program.
///
/// With `--lines home`, 14 nodes have lines that upload 5 to 50 Mbit/s, delay packets and lose some. They make 10 downloads right
/// after their start. A direct connection is the comparison then. Home lines need root on Linux.
#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  cargo bench -p neblo-app --bench relay
  cargo bench -p neblo-app --bench relay -- --transport tcp --delay 50
  cargo bench -p neblo-app --bench relay -- --size 64MiB --runs 3
  cargo bench -p neblo-app --bench relay -- --lines home
  cargo bench -p neblo-app --bench relay -- tor")]
struct Options {
    /// Length of the file
    #[arg(long, default_value = "1GiB", default_value_if("lines", "home", "12MiB"))]
    size: ByteSize,
    /// The lines of the nodes
    #[arg(long, value_enum, default_value = "loopback")]
    lines: Lines,
    /// Different relays between requester and publisher. Each side has three. Fewer than 6 means that one relay serves
    /// twice
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u16).range(4..=6))]
    relays: u16,
    /// Transport between nodes
    #[arg(long, value_enum, default_value = "both")]
    transport: Transports,
    /// Number of measurements of each side
    #[arg(long, default_value_t = 1, default_value_if("lines", "home", "3"))]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Measure without delay, then with this round trip on each link. Both use proxies. It needs TCP. On home lines, it
    /// is the round trip between two homes, and 40 by default
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u64).range(1..=1000))]
    delay: Option<u64>,
    /// On home lines, the share of the packets that is lost between two homes
    #[cfg(target_os = "linux")]
    #[arg(long, default_value_t = 0.002)]
    loss: f64,
    /// Passed by cargo to every benchmark
    #[arg(long, hide = true, global = true)]
    bench: bool,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Lines {
    /// Without a limit
    Loopback,
    /// 5 to 50 Mbit/s up
    #[cfg(target_os = "linux")]
    Home,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Transports {
    Tcp,
    Quic,
    Both,
}

impl Transports {
    fn list(self) -> &'static [Transport] {
        match self {
            Self::Tcp => &[Transport::Tcp],
            Self::Quic => &[Transport::Quic],
            Self::Both => &[Transport::Tcp, Transport::Quic],
        }
    }
}

#[derive(Debug, Subcommand)]
enum Role {
    /// One process of the plain chain.
    #[command(hide = true)]
    Chain(chain::Link),
    /// Compare an exposed port with a Tor onion service
    ///
    /// It starts a private Tor network on 127.0.0.1. Both sides have six relays, each a process. Install Debian's package `tor` first.
    Tor(tor::Options),
    /// Time small requests beside large transfers on home lines, in turns with another build
    ///
    /// Each run has a fresh circle of eight. The large transfers are streams of one connection, and no `neblo get`.
    #[cfg(target_os = "linux")]
    Answers(network::answers::Options),
    /// Time a new album's way to five friends, with and without a keeper, and with Syncthing
    ///
    /// Among eight on home lines, one member publishes an album, and five fetch it at once. Each fresh circle shares an album after the
    /// accident, then a calm one, and then one with Debian's Syncthing. Crossings of the publisher's path are estimated from the lines'
    /// counters, to about 0.3. Several circles at once can fill the cores, so compare only the rows of one command.
    #[cfg(target_os = "linux")]
    Crowd(network::crowd::Options),
    /// Count the wakeups and the processor time of idle nodes, beside Syncthing
    ///
    /// Six nodes run beside six of Debian's Syncthing. In each group, one member shares a folder of 500 files. A wakeup is a thread's
    /// voluntary context switch.
    #[cfg(target_os = "linux")]
    Idle(network::idle::Options),
    /// Run a circle of 150 members, and measure its leader
    ///
    /// They use TCP on loopback. The circle fills at 75 computers, and its founder raises the limit to 150.
    #[cfg(target_os = "linux")]
    FullCircle,
    /// Check that a node keeps its memory budget while 50 programs read nothing
    #[cfg(target_os = "linux")]
    Programs,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    match options.role {
        Some(Role::Chain(link)) => runtime.block_on(link.run()),
        Some(Role::Tor(options)) => runtime.block_on(tor::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Answers(options)) => runtime.block_on(network::answers::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Crowd(options)) => runtime.block_on(network::crowd::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Idle(options)) => runtime.block_on(network::idle::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::FullCircle) => runtime.block_on(network::full_circle::run()),
        #[cfg(target_os = "linux")]
        Some(Role::Programs) => runtime.block_on(network::programs::run()),
        None => match options.lines {
            Lines::Loopback => runtime.block_on(compare::run(&options)),
            #[cfg(target_os = "linux")]
            Lines::Home => {
                let round_trip = std::time::Duration::from_millis(options.delay.unwrap_or(40));
                runtime.block_on(network::lines::run(options.size.as_u64(), options.runs, round_trip, options.loss))
            }
        },
    }
}
