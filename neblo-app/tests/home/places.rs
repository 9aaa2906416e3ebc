//! Tests a relay that has too few places.

use std::fs;
use std::time::Duration;

use crate::harness::wait_until;
use crate::lab::Lab;
use crate::nodes::Net;
use crate::router::Kind;

/// With 16 connections, a node has 10 places. The eleventh home and the relay both tell their users.
pub(crate) fn a_full_relay_is_named() {
    let lab = Lab::open();
    let mut net = Net::start(lab, &[Kind::Open]);
    fs::write(net.path("n0/neblo.toml"), "[limits]\nconnections = 16\n").unwrap();
    net.restart_one(0);
    let wait_for = |net: &Net, number: usize, words: &str| {
        wait_until(Duration::from_secs(60), words, || {
            Some(net.nodes[number].run(&["status"]).stdout).filter(|status| status.contains(words))
        })
    };
    for number in 1..=10 {
        net.add(Kind::Port, "tcp");
        wait_for(&net, number, "through other computers");
    }
    net.add(Kind::Port, "tcp");
    println!("{}", wait_for(&net, 11, "the computer that could relay for you is full"));
    println!("{}", wait_for(&net, 0, "all 10 places"));
}
