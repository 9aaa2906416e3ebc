//! Measures how often observers name the author of a gossipsub message: without help, with a stem as in Dandelion++, and with NEBLO.
//!
//! ```text
//! cargo bench -p neblo-testing --bench gossip -- [--nodes 100] [--seed 1]
//! ```
//!
//! All three run in one network of real nodes, on the test kit's virtual time. `docs/measurements.md` has the method.

mod network;
mod observers;
mod stem;

use std::time::Duration;

use clap::Parser;
use futures::future::join_all;
use neblo_testing::run_seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::network::{Message, Network, WAYS, Way};
use self::observers::Observers;

/// Messages of the busy topic for each way, and the mean time between two.
const BUSY_MESSAGES: usize = 300;
const BUSY_INTERVAL: Duration = Duration::from_millis(500);
/// Authors of the quiet topic, the messages of each for each way, and the time between two messages of anybody.
const REGULAR_AUTHORS: usize = 4;
const REGULAR_MESSAGES: usize = 100;
const QUIET_INTERVAL: Duration = Duration::from_secs(15);
const SHARES: [f64; 3] = [0.05, 0.10, 0.20];
/// Observers follow the protocols, so each run is judged with many draws of them.
const DRAWS: usize = 2_000;

/// Measures who is named as the author of a message.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(20..=1024))]
    nodes: u16,
    /// Seed for delays, authors, paths and observers
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Passed by cargo to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

/// The messages of one way.
struct Record {
    way: Way,
    busy: Vec<Message>,
    quiet: Vec<Message>,
    /// Bytes of all nodes for one message of the busy topic.
    bytes: f64,
}

async fn play_busy(network: &Network, way: Way, rng: &mut StdRng, idle_rate: f64) -> (Vec<Message>, f64) {
    let net = &network.net;
    let (began, sent, mut start) = (net.elapsed(), net.sent_bytes(), Duration::ZERO);
    let mut plan = Vec::new();
    for _ in 0..BUSY_MESSAGES {
        start += BUSY_INTERVAL.mul_f64(-(1.0 - rng.random::<f64>()).ln());
        plan.push((start, rng.random_range(0..network.size())));
    }
    let publish = async |(start, author): (Duration, usize)| {
        tokio::time::sleep(start).await;
        network.publish(way, author).await
    };
    let messages = join_all(plan.into_iter().map(publish)).await;
    let idle = idle_rate * (net.elapsed() - began).as_secs_f64();
    (messages, ((net.sent_bytes() - sent) as f64 - idle) / BUSY_MESSAGES as f64)
}

async fn play(network: &Network, rng: &mut StdRng) -> Vec<Record> {
    let net = &network.net;
    net.advance(Duration::from_secs(600)).await;
    let sent = net.sent_bytes();
    net.advance(Duration::from_secs(150)).await;
    let idle_rate = (net.sent_bytes() - sent) as f64 / 150.0;
    println!("an idle node sends {:.0} bytes a second", idle_rate / network.size() as f64);
    let mut records = Vec::new();
    for way in WAYS {
        let (busy, bytes) = play_busy(network, way, rng, idle_rate).await;
        records.push(Record { way, busy, quiet: Vec::new(), bytes });
    }
    let authors = rand::seq::index::sample(rng, network.size(), REGULAR_AUTHORS).into_vec();
    for author in authors.into_iter().cycle().take(REGULAR_AUTHORS * REGULAR_MESSAGES) {
        let (messages, ()) =
            tokio::join!(join_all(WAYS.map(|way| network.publish(way, author))), net.advance(QUIET_INTERVAL));
        records.iter_mut().zip(messages).for_each(|(record, message)| record.quiet.push(message));
    }
    records
}

fn print_costs(records: &[Record]) {
    println!("way       until half have it: median, 95 %   kB of all nodes   reached");
    for Record { way, busy, bytes, .. } in records {
        let mut delays: Vec<_> = busy.iter().map(Message::measure_delay).collect();
        delays.sort_unstable();
        let [median, late] = [50, 95].map(|percent| delays[delays.len() * percent / 100].as_secs_f64());
        let reached = busy.iter().map(|message| message.arrivals.len()).sum::<usize>() as f64 / busy.len() as f64;
        println!("{:<9} {median:>24.2} s {late:>5.2} s {:>17.1} {reached:>9.1}", format!("{way:?}"), bytes / 1e3);
    }
}

fn print_shares(network: &Network, records: &[Record], rng: &mut StdRng) {
    println!("authors named, %   busy topic   quiet topic   hundredth message");
    let first_relays = network.list_first_relays();
    for share in SHARES {
        let draws: Vec<_> = (0..DRAWS).map(|_| Observers::draw(&first_relays, share, rng)).collect();
        for Record { way, busy, quiet, .. } in records {
            let average = |judge: &dyn Fn(&Observers) -> (f64, usize)| {
                let (named, cases) = draws.iter().map(judge).fold((0.0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
                100.0 * named / cases as f64
            };
            let busy = average(&|observers| observers.judge_each(busy));
            let single = average(&|observers| observers.judge_each(quiet));
            let hundredth = average(&|observers| observers.judge_linked(quiet));
            println!(
                "{:>3.0} % {:<12} {busy:>10.1} {single:>13.1} {hundredth:>19.1}",
                100.0 * share,
                format!("{way:?}")
            );
        }
    }
}

fn main() {
    let Options { nodes, seed, .. } = Options::parse();
    run_seeds([seed], async |net| {
        let mut rng = StdRng::seed_from_u64(seed);
        let (network, running) = Network::start(&net, nodes.into(), &mut rng).await;
        let records = tokio::select! {
            biased;
            records = play(&network, &mut rng) => records,
            () = network.run(running) => unreachable!("the nodes do not end"),
        };
        print_costs(&records);
        print_shares(&network, &records, &mut rng);
    });
}
