//! One friend publishes an album, and five fetch it at once. Each circle does so without a keeper, with one, and with Syncthing.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::circle::Circle;
use super::homes::{Host, describe_faults};
use super::lines::find_median;
use super::syncthing::{Syncthing, write_album};
use crate::{
    files::{check_file, check_folder},
    process,
};

/// The founder leads, and is the keeper. The members after the publisher fetch.
const KEEPER: usize = 0;
const PUBLISHER: usize = 1;
const FETCHERS: usize = 5;
const PHOTO_LEN: u64 = 500_000;
/// Time for the members to hear of the keeper, and for the last padding to arrive.
const PAUSE: Duration = Duration::from_secs(4);
const CASES: [&str; 5] = ["one", "all", "one, with a keeper", "all, with a keeper", "all, with Syncthing"];

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The upload of each member in Mbit/s. The default is a quarter of usual home lines
    #[arg(long, value_delimiter = ',', default_value = "10,10,12.5,5,2.5,5,2.5,10")]
    uploads: Vec<f64>,
    /// Photos of 500 kB in the album
    #[arg(long, default_value_t = 8)]
    photos: u64,
    /// Fresh circles. Each draws its relays once
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Circles that run side by side. Their lines set the pace, as long as the processors are not busy
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    at_once: u16,
    /// Seconds for the members to measure their lines
    #[arg(long, default_value_t = 50)]
    settle: u64,
    /// Leave out the downloads of one friend alone
    #[arg(long)]
    only_all: bool,
    #[arg(long, default_value = env!("CARGO_BIN_EXE_neblo"))]
    program: PathBuf,
}

#[derive(Clone, Copy)]
struct Outcome {
    seconds: f64,
    /// Albums that all lines have uploaded.
    albums: f64,
}

pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    anyhow::ensure!(options.uploads.len() >= 4, "a circle needs four members");
    let runs = stream::iter(1..=options.runs).map(|number| measure_circle(options, number));
    let circles: Vec<_> = runs.buffer_unordered(options.at_once.into()).try_collect().await?;
    let print = |name: &str, select: &dyn Fn(&[Option<Outcome>]) -> Option<f64>| {
        let Some(mut all) = circles.iter().map(|circle| select(circle)).collect::<Option<Vec<_>>>() else { return };
        println!("{name}: median {:.2}, from {:.2} to {:.2}", find_median(&mut all), all[0], all[all.len() - 1]);
    };
    for (case, name) in CASES.iter().enumerate() {
        print(&format!("{name}, seconds"), &|circle| Some(circle[case]?.seconds));
        print(&format!("{name}, albums uploaded"), &|circle| Some(circle[case]?.albums));
    }
    for (case, base) in [(2, 0), (3, 1), (3, 4)] {
        print(&format!("({}) / ({})", CASES[case], CASES[base]), &|circle| {
            Some(circle[case]?.seconds / circle[base]?.seconds)
        });
    }
    Ok(())
}

async fn measure_circle(options: &Options, number: u16) -> anyhow::Result<[Option<Outcome>; CASES.len()]> {
    let faults = describe_faults(Duration::from_millis(40), 0.002)?;
    let mut circle = Circle::start(&options.program, &options.uploads, faults, false).await?;
    let dir = tempfile::tempdir()?;
    let last_fetcher = (PUBLISHER + FETCHERS).min(options.uploads.len() - 1);
    let label = |case: usize| format!("circle {number}, {}", CASES[case]);
    let mut outcomes = [None; CASES.len()];
    tokio::time::sleep(Duration::from_secs(options.settle)).await;
    for (case, last) in [PUBLISHER + 1, last_fetcher].repeat(2).into_iter().enumerate() {
        if case == 2 {
            circle.nodes[KEEPER].run(&["keep", "10GB"]).await?;
        }
        if options.only_all && last < last_fetcher {
            continue;
        }
        tokio::time::sleep(PAUSE).await;
        let album = dir.path().join(format!("album-{case}"));
        write_album(&album, options.photos, PHOTO_LEN)?;
        let locate_copy = |fetcher: usize| album.with_extension(fetcher.to_string());
        let sharing = async {
            let link = circle.nodes[PUBLISHER].publish(&album).await?;
            let fetch = async |fetcher: usize| circle.nodes[fetcher].fetch(&link, &locate_copy(fetcher)).await;
            try_join_all((PUBLISHER + 1..=last).map(fetch)).await.map(drop)
        };
        outcomes[case] = Some(measure(options, &circle.hosts, &label(case), sharing).await?);
        (PUBLISHER + 1..=last).try_for_each(|fetcher| check_folder(&album, &locate_copy(fetcher)))?;
        circle.nodes[PUBLISHER].run(&["unpublish", &album.to_string_lossy()]).await?;
    }
    println!("circle {number}: the keeper needed {} MiB", process::read_own_peak(circle.nodes[KEEPER].id()?)? >> 20);
    circle.nodes.clear();

    let peers = Syncthing::start_all(&circle.hosts[PUBLISHER..=last_fetcher], dir.path()).await?;
    tokio::time::sleep(PAUSE).await;
    let names = write_album(&peers[0].folder, options.photos, PHOTO_LEN)?;
    outcomes[4] = Some(measure(options, &circle.hosts, &label(4), Syncthing::spread(&peers, &names)).await?);
    for peer in &peers[1..] {
        names.iter().try_for_each(|name| check_file(&peers[0].folder.join(name), &peer.folder.join(name)))?;
    }
    Ok(outcomes)
}

/// Times a case, and prints which line has limited it.
async fn measure(
    options: &Options,
    hosts: &[Host],
    label: &str,
    sharing: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<Outcome> {
    let count_sent = || hosts.iter().map(Host::count_sent).collect::<anyhow::Result<Vec<_>>>();
    let before = count_sent()?;
    let began = Instant::now();
    sharing.await?;
    let seconds = began.elapsed().as_secs_f64();
    let album_len = (options.photos * PHOTO_LEN) as f64;
    let albums: Vec<_> =
        count_sent()?.iter().zip(before).map(|(after, before)| (after - before) as f64 / album_len).collect();
    let loads = albums.iter().zip(&options.uploads).map(|(albums, line)| albums * album_len * 8e-6 / line / seconds);
    let (busiest, load) = loads.enumerate().max_by(|one, other| one.1.total_cmp(&other.1)).unwrap_or_default();
    println!("{label}: {seconds:.1} s; albums uploaded {albums:.1?}; line {busiest} was {:.0} % full", load * 100.0);
    Ok(Outcome { seconds, albums: albums.iter().sum() })
}
