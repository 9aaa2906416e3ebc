//! The history of one seed. The story writes it, and the checker reads it.

use std::fmt::Display;

use super::snapshot::Snapshot;
use super::*;
use crate::faults::FaultKind;

#[derive(Debug, Default)]
pub(super) struct History {
    /// The story in words, each line with its time.
    pub(super) log: Vec<String>,
    pub(super) faults: Vec<FaultKind>,
    /// Each has the name of its round.
    pub(super) observations: Vec<(String, Observation)>,
}

#[derive(Clone, Debug)]
pub(super) enum Observation {
    /// The state of all nodes, shortly before the minute after a round is over, and when it is.
    State(Box<[Snapshot; 2]>),
    /// Whether a file has come into a node's catalogue that was published after the minute.
    Listing(Attempt),
    /// A download of such a file.
    Download(Attempt),
    /// A download while two members cannot talk.
    DownloadDuringCut(Attempt),
    /// The connections that have closed during a short stall of an event loop, or in the minute after it.
    Stall { node: usize, time: Duration, closed: Vec<String> },
}

/// A node has tried to find or fetch a file, until its deadline.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) reader: usize,
    pub(super) publisher: usize,
    pub(super) file: String,
    pub(super) outcome: Result<(), String>,
    /// Whether the status of either node has named a wait for the path that this needs.
    pub(super) has_named_wait: bool,
}

impl History {
    pub(super) fn note(&mut self, net: &Testnet, text: impl Display) {
        self.log.push(format!("{:>9.3} s  {text}", net.elapsed().as_secs_f64()));
    }

    pub(super) fn print(&self) {
        self.log.iter().for_each(|line| println!("{line}"));
    }
}
