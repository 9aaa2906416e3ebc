//! Six idle nodes beside six idle Syncthings. In each group, one member shares 500 files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use futures::future::try_join_all;

use super::circle::Circle;
use super::homes::{Host, Internet, describe_faults};
use super::lines::find_median;
use super::syncthing::{Syncthing, write_album};

const LINES: [u8; 6] = [20; 6];
const FILES: u64 = 500;
const WAITING_DOWNLOADS: usize = 10;
const MINUTE: Duration = Duration::from_secs(60);
/// An idle thread of tokio ends after 10 s, and takes its counters with it.
const READ_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Length of the run. It prints a line for each minute
    #[arg(long, default_value_t = 16)]
    minutes: u32,
    /// Let the founder keep copies, so that all send cover traffic
    #[arg(long)]
    keeper: bool,
    /// Let one member follow the folder, and wait with ten downloads for a seventh member, who has left
    #[arg(long, conflicts_with = "keeper")]
    waiting: bool,
    #[arg(long, default_value = env!("CARGO_BIN_EXE_neblo"))]
    program: PathBuf,
}

struct Process<'a> {
    id: u32,
    host: &'a Host,
    /// Voluntary context switches and nanoseconds of each thread.
    threads: BTreeMap<PathBuf, [f64; 2]>,
}

impl Process<'_> {
    /// Returns its wakeups, its processor seconds, and the megabytes on its line, all since its start.
    fn read(&mut self) -> anyhow::Result<[f64; 3]> {
        for thread in fs::read_dir(format!("/proc/{}/task", self.id))? {
            let thread = thread?.path();
            let read = || {
                let status = fs::read_to_string(thread.join("status")).ok()?;
                let wakeups = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
                let times = fs::read_to_string(thread.join("schedstat")).ok()?;
                Some([wakeups.trim().parse().ok()?, times.split(' ').next()?.parse().ok()?])
            };
            self.threads.extend(read().map(|counters| (thread, counters)));
        }
        let sum = |counter: usize| self.threads.values().map(|counters| counters[counter]).sum::<f64>();
        Ok([sum(0), sum(1) / 1e9, self.host.count_traffic()? as f64 / 1e6])
    }
}

/// Lets member 2 follow the link in `printed`, and wait for the files of the last member, who leaves.
async fn start_waiting(circle: &Circle, printed: &str, dir: &Path) -> anyhow::Result<()> {
    let (member, leaver) = (&circle.nodes[2], &circle.nodes[LINES.len()]);
    let followed =
        printed.split_whitespace().find(|word| word.starts_with("neblo-follow:")).context("no follow link")?;
    member.fetch_unattended("/v1/follow", followed, &dir.join("followed")).await?;
    let mut downloads = Vec::new();
    for number in 0..WAITING_DOWNLOADS {
        let file = dir.join(format!("away-{number}"));
        fs::write(&file, number.to_string())?;
        downloads.push((leaver.publish(&file).await?, file.with_extension("fetched")));
    }
    leaver.run(&["stop"]).await?;
    try_join_all(downloads.iter().map(|(link, output)| member.fetch_unattended("/v1/get", link, output))).await?;
    let transfers = member.run(&["transfers", "--json"]).await?;
    anyhow::ensure!(transfers.matches(r#""waiting""#).count() >= WAITING_DOWNLOADS, "not all wait: {transfers}");
    Ok(())
}

pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    let faults = describe_faults(Duration::from_millis(40), 0.0)?;
    let dir = tempfile::tempdir()?;
    let (_internet, hosts) = Internet::connect(&LINES, faults)?;
    let peers = Syncthing::start_all(&hosts, dir.path()).await?;
    Syncthing::spread(&peers, &write_album(&peers[0].folder, FILES, 1_000)?).await?;
    let lines = vec![LINES[0]; LINES.len() + usize::from(options.waiting)];
    let circle = Circle::start(&options.program, &lines, faults, false).await?;
    if options.keeper {
        circle.nodes[0].run(&["keep", "1GB"]).await?;
    }
    let album = dir.path().join("album");
    write_album(&album, FILES, 1_000)?;
    let printed = circle.nodes[1].run(&["publish", &album.to_string_lossy(), "--follow"]).await?;
    if options.waiting {
        start_waiting(&circle, &printed, dir.path()).await?;
    }

    let mut processes = Vec::new();
    for (node, host) in circle.nodes.iter().zip(&circle.hosts).take(LINES.len()) {
        processes.push(Process { id: node.id()?, host, threads: BTreeMap::new() });
    }
    for peer in &peers {
        processes.push(Process {
            id: peer.process.id().context("Syncthing has ended")?,
            host: peer.host,
            threads: BTreeMap::new(),
        });
    }
    let mut read_all = || processes.iter_mut().map(Process::read).collect::<anyhow::Result<Vec<_>>>();
    println!("Each cell has wakeups a second, processor seconds an hour, and megabytes an hour.");
    println!("minute | founder | publisher | member 2, who may wait | median other member | median Syncthing");
    for minute in 1..=options.minutes {
        let began = Instant::now();
        let before = read_all()?;
        let mut after = Vec::new();
        while began.elapsed() < MINUTE {
            tokio::time::sleep(READ_EVERY).await;
            after = read_all()?;
        }
        let cells = [0..1, 1..2, 2..3, 3..6, 6..12].map(|group| {
            let find_rate = |counter: usize| {
                let mut gains: Vec<_> =
                    group.clone().map(|process| after[process][counter] - before[process][counter]).collect();
                find_median(&mut gains) / began.elapsed().as_secs_f64()
            };
            format!("{:5.1} {:5.2} {:5.1}", find_rate(0), find_rate(1) * 3_600.0, find_rate(2) * 3_600.0)
        });
        println!("{minute:6} | {}", cells.join(" | "));
    }
    Ok(())
}
