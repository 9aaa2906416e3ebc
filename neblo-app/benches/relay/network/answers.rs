//! Times small requests to an exposed port, alone and beside large transfers, in circles on home lines.

mod service;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use self::service::{Caller, Direction, Service};
use super::circle::Circle;
use super::homes::describe_faults;

/// Time for a transfer to reach its speed.
const WARM_UP: Duration = Duration::from_secs(4);
/// Interval of requests on a quiet connection, as for libp2p's ping, and their number.
const QUIET_INTERVAL: Duration = Duration::from_secs(15);
const QUIET_REQUESTS: u32 = 4;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Another program `neblo` to compare with. Its circles take turns with those of this one
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// The program of this release
    #[arg(long, default_value = env!("CARGO_BIN_EXE_neblo"), hide_default_value = true)]
    program: PathBuf,
    /// Fresh circles for each program
    #[arg(long, default_value_t = 3)]
    circles: usize,
    /// Pairs of members in each circle
    #[arg(long, default_value_t = 2)]
    pairs: usize,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// The upload of each member, in Mbit/s
    #[arg(long, value_delimiter = ',', default_value = "40,20,10,20,40,10,20,10")]
    uploads: Vec<u8>,
    /// The round trip between two homes
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 40)]
    delay: u64,
    /// The share of the packets that is lost between two homes
    #[arg(long, default_value_t = 0.002)]
    loss: f64,
    /// Tell each node the speed of its line. Its own measurement varies by a fifth, and so does the rate that it relays
    #[arg(long)]
    known_lines: bool,
    /// Measure the traffic of a quiet connection instead
    #[arg(long)]
    quiet: bool,
}

/// All samples of one program, by the name of their figure.
#[derive(Default)]
struct Figures(BTreeMap<String, Vec<f64>>);

impl Figures {
    fn add(&mut self, name: String, samples: impl IntoIterator<Item = f64>) {
        self.0.entry(name).or_default().extend(samples);
    }
}

fn find_percentile(samples: &mut [f64], percent: usize) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() * percent / 100]
}

pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    anyhow::ensure!(options.uploads.len() >= 5, "a circle for this needs five members");
    let programs = std::iter::once(&options.program).chain(&options.baseline);
    let mut programs = Vec::from_iter(programs.map(|program| (program, Figures::default())));
    for circle in 0..options.circles {
        for (program, figures) in &mut programs {
            eprintln!("circle {} of {}", circle + 1, program.display());
            measure_circle(options, program, circle, figures).await?;
        }
    }
    for (program, figures) in programs {
        println!("{}\n{:<48}{:>10}{:>10}{:>10}", program.display(), "", "median", "95 %", "samples");
        for (name, mut samples) in figures.0 {
            let [median, high] = [50, 95].map(|percent| find_percentile(&mut samples, percent));
            println!("{name:<48}{median:>10.2}{high:>10.2}{:>10}", samples.len());
        }
    }
    Ok(())
}

async fn measure_circle(options: &Options, program: &Path, number: usize, figures: &mut Figures) -> anyhow::Result<()> {
    let faults = describe_faults(Duration::from_millis(options.delay), options.loss)?;
    let circle = Circle::start(program, &options.uploads, faults, options.known_lines).await?;
    for pair in number * options.pairs..(number + 1) * options.pairs {
        let ends = [0, 3].map(|offset| 1 + (2 * pair + offset) % (options.uploads.len() - 1));
        let service = Service::start(&circle.hosts[ends[0]])?;
        let link = circle.nodes[ends[0]].expose(service.port).await?;
        if options.quiet {
            sleep(QUIET_INTERVAL * QUIET_REQUESTS).await;
            figures.add("MB a day for a member: idle".into(), [measure_traffic(&circle, None).await?]);
        }
        let opened = circle.nodes[ends[1]].open(&link).await?;
        let caller = Caller::connect(&circle.hosts[ends[1]], opened.at.parse()?, &service)?;
        if options.quiet {
            sleep(QUIET_INTERVAL).await;
            figures.add("MB a day for a member: connected".into(), [measure_traffic(&circle, Some(&caller)).await?]);
            break;
        }
        measure_pair(&circle, ends, &caller, Duration::from_secs(options.seconds), figures).await?;
    }
    Ok(())
}

/// Returns what the mean member sends and receives, scaled to megabytes a day.
async fn measure_traffic(circle: &Circle, caller: Option<&Caller<'_>>) -> anyhow::Result<f64> {
    let (before, began) = (circle.count_traffic()?, Instant::now());
    for request in 1..=QUIET_REQUESTS {
        caller.map(Caller::time_request).transpose()?;
        sleep((QUIET_INTERVAL * request).saturating_sub(began.elapsed())).await;
    }
    Ok((circle.count_traffic()? - before) as f64 / circle.nodes.len() as f64 / began.elapsed().as_secs_f64()
        * 86_400e-6)
}

async fn measure_pair(
    circle: &Circle,
    [server, client]: [usize; 2],
    caller: &Caller<'_>,
    time: Duration,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let mut times = caller.time_requests(time / 3)?;
    let alone = find_percentile(&mut times, 50);
    figures.add("ms, alone".into(), times);
    let loads =
        [("a download", Direction::Down, 1), ("an upload", Direction::Up, 1), ("eight downloads", Direction::Down, 8)];
    for (name, direction, streams) in loads {
        let transfers = (0..streams).map(|_| caller.start_transfer(direction)).collect::<Result<Vec<_>, _>>()?;
        sleep(WARM_UP).await;
        let (relayed, moved, began) = (circle.count_relayed().await?, caller.count_moved(), Instant::now());
        let mut times = caller.time_requests(time)?;
        let moved = (caller.count_moved() - moved) as f64;
        let rate = moved * 8e-6 / began.elapsed().as_secs_f64();
        let capacity =
            circle.find_capacity(&relayed, moved, if direction == Direction::Up { client } else { server }).await?;
        let median = find_percentile(&mut times, 50);
        eprintln!(
            "  {alone:.0} ms alone, {median:.0} ms beside {name}, with {rate:.1} of the path's {capacity:.1} Mbit/s"
        );
        figures.add(format!("times alone, beside {name}"), times.iter().map(|time| time / alone));
        figures.add(format!("ms, beside {name}"), times);
        figures.add(format!("Mbit/s, on paths of {capacity:.1}"), [rate]);
        figures.add("share of the path's capacity".into(), [rate / capacity]);
        drop(transfers);
        // The first request tells the other end, and the next two wait until its last bytes have passed.
        (0..3).try_for_each(|_| caller.time_request().map(drop))?;
    }
    Ok(())
}
