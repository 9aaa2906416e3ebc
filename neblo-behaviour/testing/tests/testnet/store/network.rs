//! Runs nodes with a store each, and looks into their backends.

use libp2p::Multiaddr;

use super::*;

/// The program on a node.
pub(super) struct Program {
    pub(super) store: Store,
    /// It outlasts a restart, like a disk.
    pub(super) backend: MemoryBackend,
}

/// The honest nodes that run, with their programs in the same order.
pub(super) struct Network {
    net: Testnet,
    build: fn() -> Builder,
    pub(super) nodes: Vec<Node>,
    pub(super) programs: Vec<Program>,
    /// Members without the store.
    pub(super) bystanders: Vec<Node>,
}

pub(super) fn list_addresses(backend: &MemoryBackend) -> Vec<OverlayAddr> {
    let all = backend.clone().list(OverlayAddr(0)..=OverlayAddr(u128::MAX), usize::MAX).unwrap();
    all.into_iter().map(|(address, _)| address).collect()
}

/// Starts a store whose calls hide their sender, and go on among fewer than four people.
pub(super) async fn start_store(handle: &Handle, builder: Builder) -> Store {
    let (store, running) = builder.start(&handle.clone().with_weak_anonymity(true)).await.unwrap();
    tokio::spawn(running);
    store
}

impl Network {
    /// Starts a ring on lines with a round trip of 0.1 s.
    pub(super) async fn start(net: &Testnet, count: usize, build: fn() -> Builder) -> Self {
        net.configure(|config| config.with_subgroups(false));
        net.set_delay(Duration::from_millis(50));
        let (nodes, programs, bystanders) = Default::default();
        let mut network = Self { net: net.clone(), build, nodes, programs, bystanders };
        for _ in 0..count {
            network.add(1, Mode::Server).await;
        }
        net.advance(10 * SECOND).await;
        network
    }

    pub(super) fn store(&self, number: usize) -> &Store {
        &self.programs[number].store
    }

    pub(super) fn list_known(&self) -> Vec<Multiaddr> {
        self.nodes.iter().map(|node| node.address()).collect()
    }

    async fn start_program(&self, node: &Node, backend: MemoryBackend) -> Program {
        Program { store: start_store(node.handle(), (self.build)().with_backend(backend.clone())).await, backend }
    }

    fn extend(&mut self, started: Vec<(Node, Program)>) {
        let (nodes, programs): (Vec<_>, Vec<_>) = started.into_iter().unzip();
        self.nodes.extend(nodes);
        self.programs.extend(programs);
    }

    /// Lets new nodes join at once.
    pub(super) async fn add(&mut self, count: usize, mode: Mode) {
        let start = async |_| {
            let node = self.net.start_unjoined_node().await;
            node.with_swarm(|swarm| swarm.behaviour_mut().set_mode(Some(mode)));
            let program = self.start_program(&node, MemoryBackend::default()).await;
            node.handle().subscribe(self.list_known()).await.unwrap();
            (node, program)
        };
        let started = join_all((0..count).map(start)).await;
        self.extend(started);
    }

    pub(super) async fn add_bystanders(&mut self, count: usize) {
        for _ in 0..count {
            let node = self.net.start_unjoined_node().await;
            node.handle().subscribe(self.list_known()).await.unwrap();
            self.bystanders.push(node);
        }
    }

    /// Takes a node out. It dies when it is dropped.
    pub(super) fn take(&mut self, number: usize) -> (Node, Program) {
        (self.nodes.remove(number), self.programs.remove(number))
    }

    /// Starts nodes again at once, each with its backend.
    pub(super) async fn restart(&mut self, stopped: Vec<(Node, Program)>) {
        let start = async |(mut node, former): (Node, Program)| {
            node.restart_unjoined().await;
            let program = self.start_program(&node, former.backend).await;
            node.handle().rejoin(self.list_known()).await.unwrap();
            (node, program)
        };
        let started = join_all(stopped.into_iter().map(start)).await;
        self.extend(started);
    }

    /// Lists the backends of the nodes that are no clients.
    pub(super) async fn list_members(&self) -> Vec<MemoryBackend> {
        let mut members = Vec::new();
        for (node, program) in self.nodes.iter().zip(&self.programs) {
            members.extend(node.handle().status().await.unwrap().range.map(|_| program.backend.clone()));
        }
        members
    }

    pub(super) fn list_holders(&self, value: &Value) -> Vec<usize> {
        (0..self.programs.len()).filter(|number| value.is_in(&self.programs[*number].backend)).collect()
    }

    pub(super) fn has_copies(&self, values: &[Value], copies: usize) -> bool {
        values.iter().all(|value| self.list_holders(value).len() == copies)
    }
}
