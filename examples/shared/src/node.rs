//! A node in this process: a swarm with only NEBLO, driven by a task.

use anyhow::{Context, Result};
use futures::{StreamExt, future::LocalBoxFuture};
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, Swarm, SwarmBuilder, noise, tcp, yamux};
use neblo_behaviour::{Behaviour, Config, Handle, OverlayAddr};
use tokio::task::JoinHandle;

use crate::whole;

/// How the nodes reach each other.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Wiring {
    /// Each listens on a free TCP port on loopback.
    Tcp,
    /// They run in the virtual network of a test.
    #[cfg(feature = "testnet")]
    Testnet(neblo_testing::Testnet),
}

impl Wiring {
    fn create_swarm(&self, config: Config) -> Result<Swarm<Behaviour>> {
        match self {
            Self::Tcp => {
                let mut swarm = SwarmBuilder::with_new_identity()
                    .with_tokio()
                    .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
                    .with_behaviour(|key| Behaviour::new(key, config))?
                    .build();
                swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?).context("cannot listen on loopback")?;
                Ok(swarm)
            }
            #[cfg(feature = "testnet")]
            Self::Testnet(net) => {
                net.configure(|_| config);
                let machine = net.add_machine();
                Ok(machine.create_swarm(machine.create_behaviour()))
            }
        }
    }
}

/// A node whose swarm is driven by a task. Dropping it closes all its connections at once, like a crash.
#[derive(Debug)]
pub struct Node {
    /// The handle of its NEBLO behaviour.
    pub handle: Handle,
    /// Its listen address, with the peer id at the end.
    pub address: Multiaddr,
    swarm: JoinHandle<()>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.swarm.abort();
    }
}

impl Node {
    /// Starts a node. Set its handlers, then let it [`join`](Self::join) a ring.
    ///
    /// # Errors
    ///
    /// Fails if no port is available.
    pub fn start(wiring: &Wiring, config: Config) -> LocalBoxFuture<'_, Result<Self>> {
        // In a box, the swarm compiles once and not for each example.
        Box::pin(Self::run_swarm(wiring, config))
    }

    async fn run_swarm(wiring: &Wiring, config: Config) -> Result<Self> {
        let mut swarm = wiring.create_swarm(config)?;
        let address = listening(&mut swarm).await.context("cannot listen on loopback")?;
        let handle = swarm.behaviour().handle();
        let swarm = tokio::spawn(async move {
            loop {
                swarm.next().await;
            }
        });
        Ok(Self { handle, address, swarm })
    }

    /// Joins the ring of `known`. Creates a ring if that is `None`.
    ///
    /// # Errors
    ///
    /// Fails if the known node is gone or does not admit this one.
    pub async fn join(&self, known: Option<&Node>) -> Result<OverlayAddr> {
        let known = known.map(|known| known.address.clone());
        Ok(self.handle.subscribe(known.into_iter().collect()).await?)
    }
}

async fn listening(swarm: &mut Swarm<Behaviour>) -> Result<Multiaddr> {
    loop {
        match swarm.select_next_some().await {
            SwarmEvent::NewListenAddr { address, .. } => {
                return address
                    .with_p2p(*swarm.local_peer_id())
                    .map_err(|other| anyhow::anyhow!("{other} is a peer's"));
            }
            SwarmEvent::ListenerClosed { reason, .. } => reason?,
            SwarmEvent::ListenerError { error, .. } => return Err(error.into()),
            _ => {}
        }
    }
}

/// Starts `n` nodes, sets the handlers of each with `set_up`, and joins them to one ring.
///
/// # Errors
///
/// Fails if a node cannot start or join, or if the ring is incomplete after a minute.
pub async fn network(
    wiring: &Wiring,
    n: usize,
    config: &Config,
    mut set_up: impl AsyncFnMut(usize, &Node) -> Result<()>,
) -> Result<Vec<Node>> {
    allow_many_sockets(n);
    let mut nodes: Vec<Node> = Vec::with_capacity(n);
    for at in 0..n {
        let node = Node::start(wiring, config.clone()).await?;
        set_up(at, &node).await?;
        node.join(nodes.first()).await.with_context(|| format!("node {at} of {n} was not let in"))?;
        nodes.push(node);
    }
    whole(&nodes).await?;
    Ok(nodes)
}

/// Starts `n` nodes on loopback, in one network. They need no proof of work, because all are ours.
///
/// # Errors
///
/// The same as for [`network`].
pub async fn start_network(n: usize) -> Result<Vec<Node>> {
    network(&Wiring::Tcp, n, &Config::default().with_join_cost(0), async |_, _| Ok(())).await
}

/// Raises the limit on open files. A connection inside one process takes two, and many systems start with a limit of 1,024.
fn allow_many_sockets(nodes: usize) {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let wanted = nodes as u64 * 64 + 256;
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        if current.is_some_and(|current| current < wanted) {
            let raised = maximum.map_or(wanted, |maximum| maximum.min(wanted));
            // If the system refuses, opening a socket fails later with an error.
            let _not_allowed = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum });
        }
    }
    #[cfg(not(unix))]
    let _ = nodes;
}
