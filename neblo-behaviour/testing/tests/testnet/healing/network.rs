//! Draws a circle or an open network, and starts it.
//!
//! Each node is a plain `Behaviour` in a swarm, because a host does not show its protocol's state.

use neblo_behaviour::swarm::circle::{self, Chain, Circle};
use rand::RngExt;
use rand::rngs::StdRng;

use super::*;

/// Times after which a transport gives up a silent connection. `neblo-host` sets the first for QUIC, and Linux the second for TCP.
const QUIC_SILENCE: Duration = Duration::from_secs(40);
const TCP_SILENCE: Duration = Duration::from_secs(15 * 60);
/// The nodes of an open network, and the members at which a subgroup is full. Three subgroups are slow, so they are rare.
const OPEN_SIZES: [(usize, usize); 8] = [(8, 4), (8, 4), (8, 4), (8, 4), (9, 5), (9, 5), (10, 5), (12, 4)];

/// The network that a seed has drawn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub(super) is_circle: bool,
    pub(super) nodes: usize,
    /// Only an open network has one.
    pub(super) subgroup_size: Option<usize>,
    /// Whether connections end as those of QUIC do, or as those of TCP.
    pub(super) is_quic: bool,
    /// Whether NEBLO may close connections, as it does in a host.
    pub(super) closes_connections: bool,
    pub(super) delay: Duration,
}

/// The running nodes of a seed. Their numbers are their positions, and node 0 has founded the network.
pub(super) struct Network {
    pub(super) net: Testnet,
    pub(super) setting: Setting,
    pub(super) nodes: Vec<Node>,
    /// When each node has started. Its protocol counts the time from there.
    pub(super) starts: Vec<Duration>,
    /// The founder's chain, in a circle.
    pub(super) founder: Option<Chain>,
}

impl Setting {
    /// Odd seeds have a circle.
    pub(super) fn draw(seed: u64, rng: &mut StdRng) -> Self {
        let is_circle = seed % 2 == 1;
        let (nodes, subgroup_size) = if is_circle {
            (choose(rng, &[5, 5, 6, 6, 7, 8]), None)
        } else {
            let (nodes, size) = choose(rng, &OPEN_SIZES);
            (nodes, Some(size))
        };
        Self {
            is_circle,
            nodes,
            subgroup_size,
            is_quic: rng.random_ratio(3, 4),
            closes_connections: rng.random_ratio(1, 2),
            delay: Duration::from_millis(choose(rng, &[2, 10, 40])),
        }
    }
}

impl Network {
    pub(super) async fn start(net: &Testnet, setting: Setting, rng: &mut StdRng) -> Self {
        net.set_delay(setting.delay);
        net.set_lossy_closes(setting.is_quic);
        net.set_silence_timeout(if setting.is_quic { QUIC_SILENCE } else { TCP_SILENCE });
        net.configure_binding(|binding| binding.with_closing_connections(setting.closes_connections));
        if let Some(size) = setting.subgroup_size {
            net.configure(|config| config.with_subgroup_size(size));
        }
        let mut network = Self { net: net.clone(), setting, nodes: Vec::new(), starts: Vec::new(), founder: None };
        for _ in 0..setting.nodes {
            network.add_node(rng).await;
        }
        network
    }

    async fn add_node(&mut self, rng: &mut StdRng) {
        let mut machine = self.net.add_machine();
        if self.setting.is_circle {
            let chain = self.create_chain(&machine, rng);
            machine.configure(|config| config.with_circle(Circle::new(chain, Vec::new())));
        }
        self.starts.push(self.net.elapsed());
        let node = self.net.start_node_on(machine).await;
        let known = self.nodes.first().map(|founder| founder.address());
        node.handle().subscribe(Vec::from_iter(known)).await.expect("a new node joins");
        self.net.wait_until(async || node.handle().status().await.unwrap().subgroup.is_some()).await;
        self.nodes.push(node);
    }

    /// Founds the circle, or lets the founder invite one more person.
    fn create_chain(&mut self, machine: &neblo_testing::Machine, rng: &mut StdRng) -> Chain {
        let Some(founder) = &self.founder else {
            return self.founder.insert(circle::found(machine.identity())).clone();
        };
        let invite = circle::invite_with_secret(self.nodes[0].identity(), founder, 1, rng.random());
        circle::accept(machine.identity(), &invite.expect("a founder can invite")).expect("the invitation is true")
    }

    pub(super) fn draw_node(&self, rng: &mut StdRng) -> usize {
        rng.random_range(0..self.nodes.len())
    }

    /// Lists the nodes that lead a subgroup, or else those that lead none.
    pub(super) fn list_by_role(&self, leads: bool) -> Vec<usize> {
        let is_leader = |node: &Node| node.with_swarm(|swarm| swarm.behaviour().node().subgroups().leads());
        (0..self.nodes.len()).filter(|node| is_leader(&self.nodes[*node]) == leads).collect()
    }
}
