//! Nodes: libp2p swarms with NEBLO's behaviour, in an open network.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt};
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm};
use neblo_behaviour::swarm::clock::Sleep;
use neblo_behaviour::{Behaviour, Handle};
use parking_lot::Mutex;

use crate::{machine::Machine, testnet::Testnet};

/// Events that wait for the test. Past this, the oldest is dropped.
const MAX_EVENTS: usize = 1024;

/// A swarm with NEBLO's behaviour, which runs on a task of its own. Dropping it kills it.
///
/// It also has the methods of its [`Machine`].
pub struct Node<B: NetworkBehaviour = Behaviour> {
    machine: Machine,
    network: Rc<Network<B>>,
    handle: Handle,
    process: Arc<Mutex<Process<B>>>,
}

/// Puts NEBLO's behaviour into that of the swarm.
type Compose<B> = dyn Fn(&Keypair, Behaviour) -> B;

/// The state that the nodes of one network share.
struct Network<B> {
    compose: Box<Compose<B>>,
    /// Addresses of all nodes, for restarts.
    addresses: RefCell<Vec<Multiaddr>>,
}

impl<B> Network<B> {
    fn new(compose: impl Fn(&Keypair, Behaviour) -> B + 'static) -> Rc<Self> {
        Rc::new(Self { compose: Box::new(compose), addresses: RefCell::default() })
    }
}

/// One start of a node.
struct Process<B: NetworkBehaviour> {
    /// `None` once it is killed.
    swarm: Option<Swarm<B>>,
    events: VecDeque<SwarmEvent<B::ToSwarm>>,
    /// Runs while the swarm is not polled.
    stall: Option<Sleep>,
    task: Waker,
    reader: Waker,
}

impl<B: NetworkBehaviour> Process<B> {
    /// Ready once it is killed.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(swarm) = &mut self.swarm else { return Poll::Ready(()) };
        self.task.clone_from(cx.waker());
        if let Some(stall) = &mut self.stall {
            ready!(stall.poll_unpin(cx));
            self.stall = None;
        }
        while let Poll::Ready(Some(event)) = swarm.poll_next_unpin(cx) {
            if self.events.len() == MAX_EVENTS {
                self.events.pop_front();
            }
            self.events.push_back(event);
            std::mem::replace(&mut self.reader, Waker::noop().clone()).wake();
        }
        Poll::Pending
    }
}

/// # Nodes
impl Testnet {
    /// Starts nodes, and waits until they form one network. Anonymous services need at least four.
    pub async fn start_nodes(&self, count: usize) -> Vec<Node> {
        self.start_nodes_with(count, |_, neblo| neblo).await
    }

    /// Starts nodes with behaviours of your own, and waits until they form one network.
    ///
    /// At each start, `compose` gets the node's key and NEBLO's behaviour, and returns the behaviour of the swarm.
    pub async fn start_nodes_with<B>(
        &self,
        count: usize,
        compose: impl Fn(&Keypair, Behaviour) -> B + 'static,
    ) -> Vec<Node<B>>
    where
        B: NetworkBehaviour + Send,
    {
        let (network, mut nodes) = (Network::new(compose), Vec::<Node<B>>::new());
        for _ in 0..count {
            let node = Node::start(self.add_machine(), network.clone()).await;
            node.subscribe(nodes.first()).await;
            nodes.push(node);
        }
        self.wait_until_joined(&nodes.iter().map(Node::handle).collect::<Vec<_>>()).await;
        nodes
    }

    /// Starts another node with the behaviours of `known`, and joins through that one.
    pub async fn add_node<B: NetworkBehaviour + Send>(&self, known: &Node<B>) -> Node<B> {
        let node = Node::start(self.add_machine(), known.network.clone()).await;
        node.subscribe(Some(known)).await;
        self.wait_until_joined(&[node.handle()]).await;
        node
    }

    /// Starts a node that has not joined any network. Set its handlers first, or test the joining itself.
    pub async fn start_unjoined_node(&self) -> Node {
        self.start_node_on(self.add_machine()).await
    }

    /// Starts such a node on a machine that you have [configured](Machine::configure).
    pub async fn start_node_on(&self, machine: Machine) -> Node {
        start_plain_node(machine).await
    }
}

/// An `async fn` is compiled by each crate that awaits it. With this box, the kit compiles the swarm once, and its users' tests share that.
fn start_plain_node(machine: Machine) -> LocalBoxFuture<'static, Node> {
    Node::start(machine, Network::new(|_, neblo| neblo)).boxed_local()
}

impl<B: NetworkBehaviour + Send> Node<B> {
    async fn start(machine: Machine, network: Rc<Network<B>>) -> Self {
        network.addresses.borrow_mut().push(machine.address());
        let (handle, process) = spawn_process(&machine, &network).await;
        Self { machine, network, handle, process }
    }

    async fn subscribe(&self, known: Option<&Self>) {
        let joined = self.handle.subscribe(known.iter().map(|known| known.address()).collect()).await;
        joined.unwrap_or_else(|failure| panic!("a new node cannot join: {failure}"));
    }

    /// Starts the node again with its key and address, and waits until it is on a ring. If it still runs, it is killed first.
    ///
    /// It gets a new [`handle`](Self::handle), and has forgotten all else. It knows the nodes that were started with it or added to them.
    pub async fn restart(&mut self) {
        self.restart_unjoined().await;
        let mut known = self.network.addresses.borrow().clone();
        known.retain(|address| address.iter().last() != Some(Protocol::P2p(self.peer_id())));
        self.handle.rejoin(known).await.unwrap_or_else(|failure| panic!("a restarted node cannot join: {failure}"));
    }

    /// Starts the node again like [`restart`](Self::restart), but does not join. Set its handlers first, and then call `rejoin`.
    pub async fn restart_unjoined(&mut self) {
        self.kill();
        (self.handle, self.process) = spawn_process(&self.machine, &self.network).await;
    }
}

async fn spawn_process<B>(machine: &Machine, network: &Network<B>) -> (Handle, Arc<Mutex<Process<B>>>)
where
    B: NetworkBehaviour + Send,
{
    let neblo = machine.create_behaviour();
    let handle = neblo.handle();
    let swarm = Some(machine.create_swarm((network.compose)(machine.identity(), neblo)));
    let (task, reader) = (Waker::noop().clone(), Waker::noop().clone());
    let process = Arc::new(Mutex::new(Process { swarm, events: VecDeque::new(), stall: None, task, reader }));
    let polled = process.clone();
    tokio::spawn(poll_fn(move |cx| polled.lock().poll(cx)));
    // The node learns its address before the first call.
    tokio::task::yield_now().await;
    (handle, process)
}

impl<B: NetworkBehaviour> Node<B> {
    /// Returns the handle of its current start. After the node has ended, all calls fail as `Closed`.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Lends you the swarm, and through it your behaviours.
    ///
    /// # Panics
    ///
    /// If the node does not run.
    #[track_caller]
    pub fn with_swarm<T>(&self, call: impl FnOnce(&mut Swarm<B>) -> T) -> T {
        let mut process = self.process.lock();
        process.task.wake_by_ref();
        call(process.swarm.as_mut().expect("the node runs"))
    }

    /// Waits for the next event of the swarm. Returns `None` after the last one of a node that has ended.
    ///
    /// The node keeps its latest 1,024 events. Only one call should wait at a time.
    pub async fn next_event(&self) -> Option<SwarmEvent<B::ToSwarm>> {
        poll_fn(|cx| {
            let mut process = self.process.lock();
            process.reader.clone_from(cx.waker());
            match process.events.pop_front() {
                None if process.swarm.is_some() => Poll::Pending,
                event => Poll::Ready(event),
            }
        })
        .await
    }

    /// Stops polling the swarm for this time, like a program that awaits something else in its event loop.
    ///
    /// The tasks of its connections go on, which they do not in a [`stall`](Machine::stall). Calls of its handle wait.
    pub fn stall_event_loop(&self, time: Duration) {
        let mut process = self.process.lock();
        process.stall = Some(self.clock().sleep(time));
        process.task.wake_by_ref();
    }

    /// Leaves the network in order, and ends the node.
    pub async fn stop(&self) {
        // A node that has ended has nothing to leave.
        let _closed = self.handle.leave().await;
        self.kill();
    }

    /// Ends the node at once, like a crash. Its peers see its connections close. To hide that too, [`isolate`](Testnet::isolate) it first.
    pub fn kill(&self) {
        let mut process = self.process.lock();
        process.swarm = None;
        process.task.wake_by_ref();
        process.reader.wake_by_ref();
    }
}

impl<B: NetworkBehaviour> Deref for Node<B> {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl<B: NetworkBehaviour> Drop for Node<B> {
    fn drop(&mut self) {
        self.kill();
    }
}

impl<B: NetworkBehaviour> fmt::Debug for Node<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("address", &self.address()).finish_non_exhaustive()
    }
}
