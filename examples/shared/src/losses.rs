//! Lets bystanders leave and die during a test.

use std::ops::Range;
use std::time::Duration;

use neblo_behaviour::Handle;
use neblo_testing::{Node, Testnet};

/// Returns the seeds to try: 100 with `NEBLO_ALL_SEEDS`, and otherwise the first ten.
pub fn list_seeds() -> Range<u64> {
    0..if std::env::var_os("NEBLO_ALL_SEEDS").is_some() { 100 } else { 10 }
}

/// The end of one node.
#[derive(Debug)]
pub struct Loss<'a> {
    net: &'a Testnet,
    node: &'a Node,
    is_killed: bool,
}

impl Loss<'_> {
    /// Lets the node leave, or die without a word.
    pub async fn happen(self) {
        if self.is_killed {
            assert!(self.node.handle().status().await.is_ok_and(|status| status.is_leader), "it still leads");
            self.net.isolate(self.node);
            self.node.kill();
        } else {
            self.node.stop().await;
        }
    }
}

/// Chooses two of eight nodes as the ends of a connection. Of the others, three leave, and the leader is killed. The seed decides when.
///
/// # Panics
///
/// If the nodes have no leader, or are too few.
pub async fn plan_losses<'a>(net: &'a Testnet, nodes: &'a [Node]) -> ([&'a Handle; 2], Vec<Loss<'a>>) {
    // The leader may still change while the nodes measure each other.
    net.advance(Duration::from_secs(5)).await;
    let (mut leaders, mut others) = (Vec::new(), Vec::new());
    for node in nodes {
        let leads = node.handle().status().await.is_ok_and(|status| status.is_leader);
        if leads { &mut leaders } else { &mut others }.push(node);
    }
    let mut losses: Vec<_> = others[2..5].iter().map(|node| Loss { net, node, is_killed: false }).collect();
    losses.insert(net.seed() as usize % 4, Loss { net, node: leaders[0], is_killed: true });
    ([others[0].handle(), others[1].handle()], losses)
}
