//! Tests the kit as a program's tests use it.

mod circles;
mod codes;
mod errors;
mod faults;
mod flights;
mod guards;
mod guests;
mod healing;
mod hosts;
mod limits;
mod links;
mod listeners;
mod nodes;
mod partial_faults;
mod range_handlers;
mod readme;
mod searches;
mod seeds;
mod slow_nodes;
mod speed;
mod states;
mod store;
mod time;
mod topics;
mod unsteady_links;
mod withdrawals;

use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt};
use neblo_behaviour::net::HitEvent;
use neblo_behaviour::{Failure, Handle};
use neblo_testing::{Node, Testnet, run, run_seeds};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

fn read_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a whole number"))
}

/// Offers a publication that says hello.
async fn serve_greeting(server: &Handle) {
    let mut listener = server.offer("tests", "greet").await.unwrap();
    tokio::spawn(async move {
        while let Ok(mut stream) = listener.accept_stream().await {
            stream.write_all(b"hello").await.unwrap();
        }
    });
}

async fn expect_greeting(caller: &Handle) {
    let mut greeting = String::new();
    let Some(HitEvent::Added(hit)) = caller.catalogue("tests").unwrap().next().await else { panic!("no greeter") };
    caller.dial(&hit).await.unwrap().open_stream().await.unwrap().read_to_string(&mut greeting).await.unwrap();
    assert_eq!(greeting, "hello");
}

async fn count_successors(node: &Handle) -> usize {
    node.status().await.unwrap().successors
}

/// Waits until these nodes, and no others, form a ring. Returns the virtual time that took.
async fn wait_for_ring<'a>(net: &Testnet, nodes: impl IntoIterator<Item = &'a Handle>) -> Duration {
    let (began, nodes) = (net.elapsed(), Vec::from_iter(nodes));
    for node in &nodes {
        net.wait_until(async || count_successors(node).await == nodes.len() - 1).await;
    }
    net.elapsed() - began
}

#[test]
fn the_readme_has_its_test_in_25_lines() {
    let test = include_str!("readme.rs");
    assert!(include_str!("../../README.md").contains(test) && test.lines().count() <= 25);
}
