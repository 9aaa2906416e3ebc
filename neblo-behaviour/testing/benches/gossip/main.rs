//! Measures how often observers name the author of a gossipsub message: without help, with a stem as in Dandelion++, and with NEBLO.
//!
//! ```text
//! cargo bench -p neblo-testing --bench gossip -- [--nodes 100] [--messages 300] [--regulars 4] [--seed 1]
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

/// The mean time between two messages of random authors.
const MESSAGE_INTERVAL: Duration = Duration::from_millis(500);
/// The messages of a regular author for each way. She writes one a minute, which only the stem's epochs notice.
const REGULAR_MESSAGES: u32 = 100;
const REGULAR_INTERVAL: Duration = Duration::from_secs(60);
const SHARES: [f64; 3] = [0.05, 0.10, 0.20];
/// Observers follow the protocols, so each run is judged with many draws of them.
const DRAWS: usize = 2_000;

/// Measures who is named as the author of a message.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(10..=1024))]
    nodes: u16,
    /// Messages of random authors, for each way
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u16).range(1..))]
    messages: u16,
    /// Authors who each write a hundred messages
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=10))]
    regulars: u16,
    /// Seed for delays, authors, relays and observers
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Passed by cargo to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

/// The messages of one way.
struct Record {
    way: Way,
    single: Vec<Message>,
    regular: Vec<Message>,
    /// Bytes of all nodes for one message.
    bytes: f64,
}

async fn play_single(network: &Network, way: Way, count: u16, rng: &mut StdRng, idle_rate: f64) -> (Vec<Message>, f64) {
    let net = &network.net;
    let (began, sent, mut start) = (net.elapsed(), net.sent_bytes(), Duration::ZERO);
    let mut plan = Vec::new();
    for _ in 0..count {
        start += MESSAGE_INTERVAL.mul_f64(-(1.0 - rng.random::<f64>()).ln());
        plan.push((start, rng.random_range(0..network.size())));
    }
    let publish = async |(start, author): (Duration, usize)| {
        tokio::time::sleep(start).await;
        network.publish(way, author, start).await
    };
    let messages = join_all(plan.into_iter().map(publish)).await;
    let idle = idle_rate * (net.elapsed() - began).as_secs_f64();
    (messages, ((net.sent_bytes() - sent) as f64 - idle) / f64::from(count))
}

async fn play(network: &Network, options: &Options, rng: &mut StdRng) -> Vec<Record> {
    let net = &network.net;
    net.advance(Duration::from_secs(120)).await;
    let sent = net.sent_bytes();
    net.advance(Duration::from_secs(60)).await;
    let idle_rate = (net.sent_bytes() - sent) as f64 / 60.0;
    println!("an idle node sends {:.0} bytes a second", idle_rate / network.size() as f64);
    let authors = rand::seq::index::sample(rng, network.size(), options.regulars.into()).into_vec();
    let mut records = Vec::new();
    for way in WAYS {
        let (single, bytes) = play_single(network, way, options.messages, rng, idle_rate).await;
        let plan = (0..REGULAR_MESSAGES).flat_map(|number| authors.iter().map(move |author| (number, *author)));
        let publish = async |(number, author): (u32, usize)| {
            tokio::time::sleep(MESSAGE_INTERVAL * number).await;
            network.publish(way, author, REGULAR_INTERVAL * number).await
        };
        records.push(Record { way, single, regular: join_all(plan.map(publish)).await, bytes });
    }
    records
}

fn print_costs(records: &[Record]) {
    println!("way       until half have it: median, 95 %   kB of all nodes   reached");
    for Record { way, single, bytes, .. } in records {
        let mut delays: Vec<_> = single.iter().map(Message::measure_delay).collect();
        delays.sort_unstable();
        let [median, late] = [50, 95].map(|percent| delays[delays.len() * percent / 100].as_secs_f64());
        let reached = single.iter().map(|message| message.arrivals.len()).sum::<usize>() as f64 / single.len() as f64;
        println!("{:<9} {median:>24.2} s {late:>5.2} s {:>17.1} {reached:>9.1}", format!("{way:?}"), bytes / 1e3);
    }
}

fn print_shares(network: &Network, records: &[Record], rng: &mut StdRng) {
    println!("authors named, %   one message   hundredth message   the same, with exits ruled out");
    let places = network.list_places();
    for share in SHARES.into_iter().filter(|share| share * network.size() as f64 >= 1.0) {
        let draws: Vec<_> = (0..DRAWS).map(|_| Observers::draw(&places, share, rng)).collect();
        for Record { way, single, regular, .. } in records {
            let average = |judge: &dyn Fn(&Observers<'_>) -> (f64, usize)| {
                let (named, cases) = draws.iter().map(judge).fold((0.0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
                100.0 * named / cases as f64
            };
            let one = average(&|observers| observers.judge_each(single));
            let hundredth = average(&|observers| observers.judge_linked(regular, false));
            let without_exits = average(&|observers| observers.judge_linked(regular, true));
            let way = format!("{way:?}");
            println!("{:>3.0} % {way:<12} {one:>11.1} {hundredth:>19.1} {without_exits:>32.1}", 100.0 * share);
        }
    }
}

fn main() {
    let options = Options::parse();
    run_seeds([options.seed], async |net| {
        let mut rng = StdRng::seed_from_u64(options.seed);
        let network = Network::start(&net, options.nodes.into(), &mut rng).await;
        let records = tokio::select! {
            biased;
            records = play(&network, &options, &mut rng) => records,
            () = network.run() => unreachable!("the nodes do not end"),
        };
        print_costs(&records);
        print_shares(&network, &records, &mut rng);
    });
}
