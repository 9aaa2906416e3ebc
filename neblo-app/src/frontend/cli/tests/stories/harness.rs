//! Starts nodes and commands on the test kit. It has the same calls as the harness of `tests/cli`, but all times are virtual.

mod command;
mod computer;
mod kit;
#[path = "../../../../../tests/cli/harness/nested_dir.rs"]
mod nested_dir;
mod node;
#[path = "../../../../../tests/cli/harness/values.rs"]
mod values;

use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;

pub(super) use self::command::{Download, Running};
pub(crate) use self::computer::Computer;
pub(super) use self::kit::Kit;
use self::kit::on_kit;
pub(super) use self::nested_dir::NestedDir;
pub(super) use self::node::Node;
pub(super) use self::values::{Finished, bytes, is_member, pick_ends};
use crate::config::Overrides;

/// Time for a step whose story names none.
const STEP_LIMIT: Duration = Duration::from_secs(120);
/// The pauses between two checks of a wait. Most checks run a command, so a long wait checks less often.
const SHORTEST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// An open network. Each node has its own data directory.
pub(super) struct Net {
    pub(super) nodes: Vec<Node>,
    _kit: Kit,
    dir: NestedDir,
}

impl Net {
    /// Starts nodes with this config file.
    pub(super) fn with_config(count: usize, subgroup_size: usize, config: &str) -> Self {
        let mut net = Self { nodes: Vec::new(), _kit: Kit::start(), dir: NestedDir::create() };
        let mut bootstrap = Vec::new();
        for number in 0..count {
            let options = Overrides {
                network: Some("test".to_owned()),
                subgroup_size: Some(subgroup_size),
                bootstrap: bootstrap.clone(),
                ..Overrides::default()
            };
            let node = Node::create_with(&net.path(&format!("n{number}")), config, options);
            let addresses = node.start();
            if number == 0 {
                bootstrap = addresses;
            }
            net.nodes.push(node);
        }
        net
    }

    /// Restarts a node that has ended.
    pub(super) fn restart(&self, number: usize) {
        self.nodes[number].start();
    }

    /// A path in the network's folder.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Waits until all nodes are ready, and returns their statuses.
    #[track_caller]
    pub(super) fn wait_ready(&self, within: Duration) -> Vec<Value> {
        wait_until(within, "all nodes are ready", || {
            self.nodes.iter().map(|node| Some(node.status()).filter(|status| status["ready"] == true)).collect()
        })
    }
}

/// Returns the virtual time since 1970.
pub(super) fn now() -> Duration {
    on_kit(async |net| net.clock().system_time().duration_since(UNIX_EPOCH).unwrap())
}

fn advance(time: Duration) {
    on_kit(async move |net| net.advance(time).await);
}

/// Repeats `ask` until it returns a value.
#[track_caller]
pub(super) fn wait_until<T>(within: Duration, what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let began = now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        let waited = now() - began;
        assert!(waited < within, "not in time: {what}");
        advance((waited / 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}

/// Waits for a condition that is cheap to check, and returns at most one short pause after it has come true.
#[track_caller]
fn wait_closely(within: Duration, what: &str, mut is_true: impl FnMut() -> bool) {
    let mut waited = Duration::ZERO;
    while !is_true() {
        assert!(waited < within, "not in time: {what}");
        advance(SHORTEST_PAUSE);
        waited += SHORTEST_PAUSE;
    }
}
