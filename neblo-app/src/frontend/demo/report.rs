//! The demo's output, one step a line.

use indicatif::ProgressBar;
use serde::Serialize;

use crate::{
    formats::{codes::link::to_short, units::human},
    frontend::output::Output,
};

pub(super) fn print(out: Output, bar: &ProgressBar, step: &Step) {
    bar.suspend(|| out.data(step, Step::text));
}

/// One step of the demo, one JSON object a line.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "step", rename_all = "snake_case")]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub(crate) enum Step {
    /// The nodes listen.
    Started {
        /// Number of nodes.
        nodes: usize,
        /// Number of members at which a subgroup is full.
        subgroup_size: usize,
    },
    /// All nodes are on one ring with their paths ready.
    Ready {
        /// Number of nodes.
        nodes: usize,
        /// Number of subgroups.
        subgroups: usize,
        /// Time since the first node started.
        milliseconds: u64,
    },
    /// A leader has acknowledged the publication.
    Published {
        /// Number of the node.
        node: usize,
        link: String,
        /// Size of the file.
        bytes: u64,
    },
    /// A node of another subgroup found the file.
    Found {
        /// Number of the node that searched.
        node: usize,
        query: String,
        /// Leaders that answered. The catalogue counts as one.
        answered: u32,
        /// Leaders that were asked.
        asked: u32,
        /// Time from the query to the hit.
        milliseconds: u64,
    },
    /// The path of the download. Only this process can know it, because it runs all nodes.
    Path(PathShown),
    /// A relay of that path was killed.
    Killed {
        /// Number of the node.
        node: usize,
        /// Bytes received so far.
        bytes: u64,
        /// Percentage of the file received so far.
        percent: u64,
    },
    /// The download continues where it stopped.
    Restored {
        /// Time from the kill to the next byte.
        milliseconds: u64,
        /// Bytes received before the kill, all of them kept.
        kept: u64,
        path: PathShown,
    },
    /// The file is complete and matches the original.
    Verified {
        /// Its size.
        bytes: u64,
        /// Its root, 64 hex digits.
        root: String,
    },
    /// The last line.
    Summary {
        /// Whether every step worked.
        ok: bool,
        /// Connections between publisher and requester, on the path after the kill.
        hops: usize,
        /// Bytes a second after the kill, without a rate limit.
        bytes_per_second: u64,
        /// Time from the kill to the next byte.
        restore_milliseconds: u64,
        /// Bytes of the stream relayed by leaders.
        relayed_by_leaders: u64,
        /// Bytes relayed by all nodes.
        relayed: u64,
        failed: Vec<String>,
    },
}

/// A path, by node numbers. Only a process that runs all nodes can know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct PathShown {
    /// The node that downloads.
    pub requester: usize,
    /// Relays in the requester's subgroup, in no order. A relay that the path crosses twice appears twice.
    pub requester_relays: Vec<usize>,
    /// Relays in the publisher's subgroup, in the same way.
    pub publisher_relays: Vec<usize>,
    /// The node that publishes.
    pub publisher: usize,
}

impl PathShown {
    /// All relays.
    pub(crate) fn relays(&self) -> impl Iterator<Item = usize> + '_ {
        self.requester_relays.iter().chain(&self.publisher_relays).copied()
    }

    /// Number of connections from end to end.
    pub(crate) fn hops(&self) -> usize {
        self.relays().count().saturating_add(1)
    }

    fn text(&self) -> String {
        let list = |relays: &[usize]| {
            let names = relays.iter().map(|relay| format!("#{relay}"));
            names.collect::<Vec<_>>().join(" ")
        };
        let mut nodes: Vec<_> = [self.requester, self.publisher].into_iter().chain(self.relays()).collect();
        nodes.sort_unstable();
        let has_repeat = nodes.windows(2).any(|pair| pair[0] == pair[1]);
        let note = if has_repeat { ". A node may appear twice: if it could not, others could rule it out" } else { "" };
        format!(
            "#{} asks, relays {} in its subgroup and {} in that of #{}, who serves: {} hops{note}",
            self.requester,
            list(&self.requester_relays),
            list(&self.publisher_relays),
            self.publisher,
            self.hops()
        )
    }
}

fn seconds(milliseconds: u64) -> String {
    format!("{:.2} s", std::time::Duration::from_millis(milliseconds).as_secs_f64())
}

impl Step {
    /// Text of the step for users.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Started { nodes, subgroup_size } => format!(
                "started    {nodes} nodes that share nothing but loopback sockets, subgroups of at most {subgroup_size}"
            ),
            Self::Ready { nodes, subgroups, milliseconds } => format!(
                "ready      one ring of {nodes}, {subgroups} subgroups, paths built, after {}",
                seconds(*milliseconds)
            ),
            Self::Published { node, link, bytes } => {
                format!("published  {} by #{node}\n           {}", human(*bytes), to_short(link))
            }
            Self::Found { node, query, milliseconds, .. } => format!(
                "found      by #{node}, in another subgroup, searching its own catalogue for '{query}': {}",
                seconds(*milliseconds)
            ),
            Self::Path(path) => format!("path       {}", path.text()),
            Self::Killed { node, bytes, percent } => {
                format!("killed     relay #{node} of that path, with {} ({percent} %) fetched", human(*bytes))
            }
            Self::Restored { milliseconds, kept, path } => format!(
                "restored   after {}, {} kept\npath       {}",
                seconds(*milliseconds),
                human(*kept),
                path.text()
            ),
            Self::Verified { bytes, root } => {
                format!("verified   {}, same bytes, root {root}", human(*bytes))
            }
            Self::Summary { ok, hops, bytes_per_second, restore_milliseconds, relayed_by_leaders, relayed, failed } => {
                let mut text = format!(
                    "{}         {hops} hops, {}/s, restored in {}, {} relayed in all, {relayed_by_leaders} bytes by leaders",
                    if *ok { "OK" } else { "NO" },
                    human(*bytes_per_second),
                    seconds(*restore_milliseconds),
                    human(*relayed),
                );
                for what in failed {
                    text.push_str(&format!("\n  did not hold: {what}"));
                }
                text
            }
        }
    }
}
