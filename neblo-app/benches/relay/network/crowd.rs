//! One friend publishes an album, and five fetch it at once. Each circle does so without a keeper, with one, and with Syncthing.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::circle::Circle;
use super::homes::{Host, describe_faults, wait_until_ready};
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
/// Bytes of a stream for each byte of an album, with padding and proofs.
const STREAM_OVERHEAD: f64 = 1.042;
/// Time for the members to hear of the keeper, and for the last padding to arrive.
const PAUSE: Duration = Duration::from_secs(4);
const CASES: [&str; 6] =
    ["one", "all", "one, with a keeper", "all, with a keeper", "all, with Syncthing", "all, after the accident"];
const USES: [&str; 4] = [
    "the album",
    "padding, proofs and bytes that are fetched twice",
    "headers, acknowledgements, lost packets and cover",
    "nothing",
];
/// The upload of a line in a bad start, in Mbit/s.
const BAD_UPLOAD: f64 = 1.0;
/// Members with such a line. The draw of relays may spare a single one.
const BAD_LINES: usize = 2;
/// Time between the recovery of those lines and the album.
const RECOVERED_FOR: Duration = Duration::from_secs(20);
/// Time after which the keeper stops, and for which it stays off.
const KEEPER_STOPS_AFTER: Duration = Duration::from_secs(8);
const KEEPER_OFF_FOR: Duration = Duration::from_secs(10);

/// A small accident. The circle then shares an album after it, and one on a calm evening, both with a keeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Accident {
    /// The last two members upload 1 Mbit/s until the circle has settled. They restart before the calm album
    BadStart,
    /// The keeper is off for 10 s, while the friends fetch
    KeeperOff,
    /// The publisher has shared a film of a quarter of the album just before
    FilmFirst,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The upload of each member in Mbit/s. The default is a quarter of usual home lines
    #[arg(long, value_delimiter = ',', default_value = "10,10,12.5,5,2.5,5,2.5,10")]
    uploads: Vec<f64>,
    /// Photos of 500 kB in the album
    #[arg(long, default_value_t = 8)]
    photos: u64,
    /// Fresh circles. Each draws its relays once
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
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
    #[arg(long, value_enum)]
    accident: Option<Accident>,
    /// Leave out the downloads without a keeper
    #[arg(long)]
    only_kept: bool,
    #[arg(long, default_value = env!("CARGO_BIN_EXE_neblo"))]
    program: PathBuf,
}

#[derive(Clone, Copy, Default)]
struct Outcome {
    seconds: f64,
    /// Albums that all lines have uploaded.
    albums: f64,
    /// Albums that the publisher has sent. It is 0 for Syncthing.
    crossings: f64,
    /// Those of them that have followed a restart of the keeper.
    crossings_after_restart: Option<f64>,
    /// The share of the busiest line's time that has carried the album's own bytes. It is 0 for Syncthing.
    efficiency: f64,
    /// The seconds of the busiest line for each of the [`USES`], if its member only relays.
    profile: Option<[f64; USES.len()]>,
}

pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    anyhow::ensure!(options.uploads.len() >= 4, "a circle needs four members");
    let runs = stream::iter(1..=options.runs).map(|number| measure_circle(options, number));
    let circles: Vec<_> = runs.buffer_unordered(options.at_once.into()).try_collect().await?;
    let print = |name: &str, select: &dyn Fn(&[Option<Outcome>]) -> Option<f64>| {
        let Some(all) = circles.iter().map(|circle| select(circle)).collect::<Option<Vec<_>>>() else { return };
        let mean = all.iter().sum::<f64>() / all.len() as f64;
        let (least, most) = (all.iter().copied().fold(f64::MAX, f64::min), all.iter().copied().fold(0.0, f64::max));
        println!("{name}: mean {mean:.2}, from {least:.2} to {most:.2}");
    };
    for (case, name) in CASES.iter().enumerate() {
        print(&format!("{name}, seconds"), &|circle| Some(circle[case]?.seconds));
        print(&format!("{name}, albums uploaded"), &|circle| Some(circle[case]?.albums));
        print(&format!("{name}, crossings"), &|circle| (case != 4).then_some(circle[case]?.crossings));
        print(&format!("{name}, crossings after the restart"), &|circle| circle[case]?.crossings_after_restart);
        print(&format!("{name}, efficiency"), &|circle| (case != 4).then_some(circle[case]?.efficiency));
        let profiles: Vec<_> = circles.iter().filter_map(|circle| circle[case]?.profile).collect();
        for (column, purpose) in USES.iter().enumerate().filter(|_| !profiles.is_empty()) {
            let mean = profiles.iter().map(|profile| profile[column]).sum::<f64>() / profiles.len() as f64;
            println!(
                "{name}, seconds of the busiest relay for {purpose}: mean {mean:.1} in {} circles",
                profiles.len()
            );
        }
    }
    for (case, base) in [(2, 0), (3, 1), (3, 4), (5, 3), (5, 4)] {
        print(&format!("({}) / ({})", CASES[case], CASES[base]), &|circle| {
            Some(circle[case]?.seconds / circle[base]?.seconds)
        });
    }
    Ok(())
}

async fn measure_circle(options: &Options, number: u16) -> anyhow::Result<[Option<Outcome>; CASES.len()]> {
    let faults = describe_faults(Duration::from_millis(40), 0.002)?;
    let has_bad_start = options.accident == Some(Accident::BadStart);
    let hit = options.uploads.len() - if has_bad_start { BAD_LINES } else { 0 }..options.uploads.len();
    let mut first_uploads = options.uploads.clone();
    first_uploads[hit.clone()].fill(BAD_UPLOAD);
    let mut circle = Circle::start(&options.program, &first_uploads, faults, false).await?;
    let dir = tempfile::tempdir()?;
    let last_fetcher = (PUBLISHER + FETCHERS).min(options.uploads.len() - 1);
    let label = |case: usize| format!("circle {number}, {}", CASES[case]);
    let mut outcomes = [None; CASES.len()];
    tokio::time::sleep(Duration::from_secs(options.settle)).await;
    for (case, last) in
        [(0, PUBLISHER + 1), (1, last_fetcher), (2, PUBLISHER + 1), (5, last_fetcher), (3, last_fetcher)]
    {
        if case == 2 {
            circle.nodes[KEEPER].run(&["keep", "10GB"]).await?;
        }
        let accident = options.accident.filter(|_| case == 5);
        let lacks_keeper = case < 2 && (options.only_kept || options.accident.is_some());
        if options.only_all && last < last_fetcher || lacks_keeper || case == 5 && accident.is_none() {
            continue;
        }
        if accident == Some(Accident::BadStart) {
            hit.clone().try_for_each(|member| circle.hosts[member].set_upload(options.uploads[member]))?;
            tokio::time::sleep(RECOVERED_FOR - PAUSE).await;
        }
        tokio::time::sleep(PAUSE).await;
        let album = dir.path().join(format!("album-{case}"));
        outcomes[case] = Some(share_album(options, &mut circle, &label(case), (&album, last), accident).await?);
        if accident == Some(Accident::BadStart) {
            for member in hit.clone() {
                circle.nodes[member].run(&["stop"]).await?;
                circle.nodes[member] = circle.start_member(&options.program, member).await?;
            }
            wait_until_ready(&circle.nodes).await?;
            tokio::time::sleep(RECOVERED_FOR).await;
        }
    }
    println!("circle {number}: the keeper needed {} MiB", process::read_own_peak(circle.nodes[KEEPER].id()?)? >> 20);
    circle.nodes.clear();

    let peers = Syncthing::start_all(&circle.hosts[PUBLISHER..=last_fetcher], dir.path()).await?;
    tokio::time::sleep(PAUSE).await;
    let names = write_album(&peers[0].folder, options.photos, PHOTO_LEN)?;
    let (seconds, albums) = measure(options, &circle.hosts, &label(4), Syncthing::spread(&peers, &names)).await?;
    let albums = albums.iter().sum();
    outcomes[4] = Some(Outcome { seconds, albums, ..Outcome::default() });
    for peer in &peers[1..] {
        names.iter().try_for_each(|name| check_file(&peers[0].folder.join(name), &peer.folder.join(name)))?;
    }
    Ok(outcomes)
}

/// Publishes a new album, and lets the members up to `last` fetch it.
async fn share_album(
    options: &Options,
    circle: &mut Circle,
    label: &str,
    (album, last): (&Path, usize),
    accident: Option<Accident>,
) -> anyhow::Result<Outcome> {
    write_album(album, options.photos, PHOTO_LEN)?;
    let film = album.with_extension("film");
    let locate_copy = |fetcher: usize| album.with_extension(fetcher.to_string());
    let before = circle.count_relayed().await?;
    let sharing = async {
        if accident == Some(Accident::FilmFirst) {
            write_album(&film, 1, options.photos * PHOTO_LEN / 4)?;
            circle.nodes[PUBLISHER].publish(&film).await?;
        }
        let link = circle.nodes[PUBLISHER].publish(album).await?;
        let fetch = async |fetcher: usize| circle.nodes[fetcher].fetch(&link, &locate_copy(fetcher)).await;
        try_join_all((PUBLISHER + 1..=last).map(fetch)).await.map(drop)
    };
    let restarting = async {
        if accident != Some(Accident::KeeperOff) {
            return anyhow::Ok(None);
        }
        tokio::time::sleep(KEEPER_STOPS_AFTER).await;
        circle.nodes[KEEPER].run(&["stop"]).await?;
        tokio::time::sleep(KEEPER_OFF_FOR).await;
        let keeper = circle.start_member(&options.program, KEEPER).await?;
        Ok(Some((keeper, count_publishers_bytes(circle).await?)))
    };
    let ((seconds, albums), restart) = futures::try_join!(measure(options, &circle.hosts, label, sharing), restarting)?;
    let (keeper, at_restart) = restart.unzip();
    if let Some(keeper) = keeper {
        circle.nodes[KEEPER] = keeper;
    }
    let at_end = count_publishers_bytes(circle).await?;
    let album_len = (options.photos * PHOTO_LEN) as f64;
    let after = circle.count_relayed().await?;
    let relayed: Vec<_> =
        after.iter().zip(before).map(|(after, before)| after.saturating_sub(before) as f64 / album_len).collect();
    (PUBLISHER + 1..=last).try_for_each(|fetcher| check_folder(album, &locate_copy(fetcher)))?;
    for path in [album, &film].into_iter().filter(|path| path.exists()) {
        circle.nodes[PUBLISHER].run(&["unpublish", &path.to_string_lossy()]).await?;
    }

    // The other members only relay, so their lines show the bytes that a stream's byte costs.
    let overhead = albums[PUBLISHER + 1..].iter().sum::<f64>() / relayed[PUBLISHER + 1..].iter().sum::<f64>();
    let film_albums = if accident == Some(Accident::FilmFirst) { 0.25 } else { 0.0 };
    let count_crossings = |sent: f64, relayed: f64| (sent / overhead - relayed) / STREAM_OVERHEAD;
    let crossings = count_crossings(albums[PUBLISHER], relayed[PUBLISHER]) - film_albums;
    let crossings_after_restart =
        at_restart.map(|(sent, relayed)| count_crossings(at_end.0 - sent, at_end.1 - relayed) / album_len);
    let count_seconds = |member: usize, albums: f64| albums * album_len * 8e-6 / options.uploads[member];
    let compare = |one: &usize, other: &usize| {
        count_seconds(*one, albums[*one]).total_cmp(&count_seconds(*other, albums[*other]))
    };
    let busiest = (0..albums.len()).max_by(compare).unwrap_or_default();
    // A line carries each stream's album once. Anything beyond whole albums is padding, or was sent again.
    let copies = (albums[busiest] / overhead / STREAM_OVERHEAD + 0.25).floor();
    let [own, streams, sent] = [copies, relayed[busiest], albums[busiest]].map(|albums| count_seconds(busiest, albums));
    let profile = if busiest > PUBLISHER { Some([own, streams - own, sent - streams, seconds - sent]) } else { None };
    let albums = albums.iter().sum();
    Ok(Outcome { profile, seconds, albums, crossings, crossings_after_restart, efficiency: own / seconds })
}

/// Returns the bytes that the publisher's line has sent, and those that her node has relayed.
async fn count_publishers_bytes(circle: &Circle) -> anyhow::Result<(f64, f64)> {
    let relayed = circle.nodes[PUBLISHER].status().await?.relayed_bytes;
    Ok((circle.hosts[PUBLISHER].count_sent()? as f64, relayed as f64))
}

/// Times a case, and prints which line has limited it. Returns the seconds, and the albums that each line has uploaded.
async fn measure(
    options: &Options,
    hosts: &[Host],
    label: &str,
    sharing: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<(f64, Vec<f64>)> {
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
    Ok((seconds, albums))
}
