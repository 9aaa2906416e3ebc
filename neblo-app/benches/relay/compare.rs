//! Measures both sides in turn, without delay and with it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;

use crate::{
    Options, Transports, chain,
    network::Network,
    report::{Compared, Outcome, Report},
    transport::Transport,
};

/// Runs all measurements and prints them.
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    let (size, relays) = (options.size.as_u64(), usize::from(options.relays));
    ensure!(size >= 1 << 20, "--size: less than 1 MiB says nothing about a rate");
    ensure!(
        options.delay.is_none() || options.transport != Transports::Quic,
        "--delay: it needs --transport tcp or both"
    );
    let mut report = Report::new(size, relays);
    for transport in options.transport.list() {
        let delay = options.delay.filter(|_| *transport == Transport::Tcp).map(Duration::from_millis);
        // The proxies cost processor time. So the links without delay pass them too.
        let plain = compare(options, *transport, delay.map(|_| Duration::ZERO)).await?;
        let delayed = match delay {
            Some(_) => Some(compare(options, *transport, delay).await?),
            None => None,
        };
        report.add(Outcome { plain, delayed });
    }
    report.print()
}

/// Measures both sides over one transport. Each link has this round trip, if any.
async fn compare(options: &Options, transport: Transport, round_trip: Option<Duration>) -> anyhow::Result<Compared> {
    let (size, relays) = (options.size.as_u64(), usize::from(options.relays));
    let dir = create_workspace()?;
    let mut network = Network::start(transport, dir.path(), round_trip).await?;
    let mut compared = Compared::new(transport, round_trip);
    for run in 1..=options.runs {
        let delay = round_trip.map(|it| format!(" with {} ms a link", it.as_millis())).unwrap_or_default();
        eprintln!("{transport}{delay}: run {run} of {}", options.runs);
        let (measured, first_byte) = network.measure(size, relays).await.context("NEBLO's side")?;
        compared.neblo.push(measured);
        compared.first_bytes.push(first_byte);
        let chain = chain::measure(transport, size, relays, round_trip).await;
        compared.chain.push(chain.context("the chain's side")?);
    }
    network.check_delay().await?;
    compared.peak = network.peak()?;
    Ok(compared)
}

/// Creates a folder in memory if possible, so that the disk does not affect the results.
pub(crate) fn create_workspace() -> anyhow::Result<TempDir> {
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() {
        TempDir::with_prefix_in("neblo-bench-", memory)
    } else {
        TempDir::with_prefix("neblo-bench-")
    };
    dir.context("cannot make a folder for the benchmark's files")
}
