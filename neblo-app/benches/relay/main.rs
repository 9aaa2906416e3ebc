//! Compares NEBLO with a plain libp2p chain in the same run. Both send a file over the same number of relays, and each
//! node is a process:
//!
//! ```text
//! cargo bench -p neblo-app --bench relay -- [--size 1GiB] [--relays 6] [--transport tcp|quic|both] [--runs 1]
//!     [--delay MILLISECONDS] [--files 1000]
//! ```
//!
//! NEBLO does all that a user gets: an anonymous path, end-to-end encryption, and a file that is read, verified on both
//! sides and written. The chain sends bytes from memory and discards them at the other end. NEBLO's nodes maintain
//! their ring while the chain runs, so both have the same machine.
//!
//! NEBLO also sends a folder of small files over the same paths. The benchmark copies the folder for comparison.
//!
//! With `--lines home`, 14 nodes have lines that upload 5 to 50 Mbit/s, delay packets and lose some. A direct connection is the
//! comparison then. This needs root on Linux:
//!
//! ```text
//! cargo bench -p neblo-app --bench relay -- --lines home [--size 12MiB] [--runs 3] [--delay 40] [--loss 0.002]
//! ```
//!
//! Another command compares an exposed port with a Tor onion service. It needs Debian's package `tor`:
//!
//! ```text
//! cargo bench -p neblo-app --bench relay -- tor [--size 64MiB] [--runs 3]
//! ```
//!
//! `connection` in place of `tor` compares a connection of the library with a raw stream, and fails below 0.9 of its speed.
//! `answers --baseline PROGRAM` times small requests beside large transfers on home lines. `full-circle` runs 150 members.
//! `crowd` and `idle` compare a new album and an idle node with Debian's `syncthing`.
//! `programs` compares a client of the node's API with an embedded node.
//!
//! The benchmark fails if the bytes differ or NEBLO reaches less than 0.6 of the chain's speed without delay. It also
//! fails if any NEBLO process ever needs 64 MiB or more, without the mapped program.

#![allow(clippy::disallowed_methods, reason = "it measures real time")]

mod chain;
mod compare;
mod connection;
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
/// Both send a file over the same number of relays. NEBLO also sends a folder of small files. All nodes run on
/// this machine. They need twice the file's length in memory.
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
    /// Number of small files in the folder
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=200_000))]
    files: u32,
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
    /// It starts a private Tor network on 127.0.0.1. Install Debian's package `tor` first.
    Tor(tor::Options),
    /// Compare a connection with a raw anonymous stream
    Connection(connection::Options),
    /// Time small requests beside large transfers on home lines, in turns with another build
    #[cfg(target_os = "linux")]
    Answers(network::answers::Options),
    /// Time a new album's way to five friends, with and without a keeper, and with Syncthing
    #[cfg(target_os = "linux")]
    Crowd(network::crowd::Options),
    /// Count the wakeups and the processor time of idle nodes, beside Syncthing
    #[cfg(target_os = "linux")]
    Idle(network::idle::Options),
    /// Run a circle of 150 members, and measure its leader
    #[cfg(target_os = "linux")]
    FullCircle,
    /// Compare a program that uses a running node with one that embeds it
    #[cfg(target_os = "linux")]
    Programs(connection::Options),
    /// The process of such a program.
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    Client { address: String, size: u64 },
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    match options.role {
        Some(Role::Chain(link)) => runtime.block_on(link.run()),
        Some(Role::Tor(options)) => runtime.block_on(tor::run(&options)),
        Some(Role::Connection(options)) => runtime.block_on(connection::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Answers(options)) => runtime.block_on(network::answers::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Crowd(options)) => runtime.block_on(network::crowd::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Idle(options)) => runtime.block_on(network::idle::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::FullCircle) => runtime.block_on(network::full_circle::run()),
        #[cfg(target_os = "linux")]
        Some(Role::Programs(options)) => runtime.block_on(network::programs::run(&options)),
        #[cfg(target_os = "linux")]
        Some(Role::Client { address, size }) => runtime.block_on(network::programs::run_client(&address, size)),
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
