//! NEBLO in the swarms of others.

mod application;
mod bans;
mod candidates;
mod clients;
mod comparison;
mod keep_alive;
mod limits;
mod metrics;
mod relays;
mod setups;

use neblo_behaviour::{Event, State};

use self::application::{Application, Options};
use super::*;

const PORT: u16 = 2_000;

/// Starts applications whose nodes answer on the ring. They join through the first one.
async fn start_network(net: &Testnet, count: usize, options: impl Fn(usize) -> Options) -> Vec<Application> {
    let mut all = Vec::new();
    for number in 0..count {
        let application = Application::start(net, options(number));
        join(&application, all.first()).await;
        all.push(application);
    }
    all
}

async fn join(application: &Application, known: Option<&Application>) {
    let handle = application.handle();
    tokio::spawn(handle.answer(PORT, async |question: Vec<u8>| Some(question)).await.unwrap());
    handle.subscribe(known.iter().map(|known| known.machine.address()).collect()).await.unwrap();
}

fn read_state(application: &Application) -> State {
    application.with_neblo(|neblo| neblo.state())
}

async fn wait_until_ready(net: &Testnet, all: &[Application]) {
    net.wait_until(async || all.iter().all(|application| matches!(read_state(application), State::Ready { .. }))).await;
}

/// Returns how often the ranges of these nodes cover the ring, in thousandths.
fn measure_cover(all: &[Application]) -> u32 {
    let ranges = all.iter().filter_map(|application| application.with_neblo(|neblo| neblo.status().range));
    let shares = ranges.map(|range| range.after.distance_to(range.to).wrapping_sub(1) as f64 / u128::MAX as f64);
    (shares.sum::<f64>() * 1_000.0).round() as u32
}

/// Lets each node ask the owners of some addresses.
async fn expect_answers(all: &[Application]) {
    expect_answers_with(all, all.len() < 4).await;
}

async fn expect_answers_with(all: &[Application], allows_weak: bool) {
    for (number, application) in all.iter().enumerate() {
        let handle = application.handle().with_deadline(20 * SECOND).with_weak_anonymity(allows_weak);
        for question in 0..4 {
            let name = format!("question {question} of {number}");
            let answer = handle.ask(name.as_str(), PORT, "hello").await;
            assert_eq!(answer.as_deref(), Ok(&b"hello"[..]), "{name}");
        }
    }
}

/// Lets each node listen, and call the next one.
async fn expect_calls(all: &[Application]) {
    let mut listeners = Vec::new();
    for application in all {
        listeners.push(application.handle().listen("service").await.unwrap());
    }
    listeners.rotate_left(1);
    for (application, listener) in all.iter().zip(&mut listeners) {
        let connection = application.handle().with_deadline(20 * SECOND).dial(listener.address()).await.unwrap();
        let (mut stream, mut greeting) = (connection.open_stream().await.unwrap(), String::new());
        listener.accept_stream().await.unwrap().write_all(b"hello").await.unwrap();
        stream.read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello");
    }
}

fn has_seen(application: &Application, is_wanted: impl Fn(&Event) -> bool) -> bool {
    application.with_seen(|seen| seen.events.iter().any(is_wanted))
}

/// Returns the dials of all since the last call.
fn take_dials(all: &[Application]) -> usize {
    all.iter().map(|application| application.with_seen(|seen| std::mem::take(&mut seen.dials).len())).sum()
}
