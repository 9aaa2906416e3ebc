//! NEBLO's side: a ring without subgroups, and a store with its defaults. Its calls hide their sender, or do not.

use libp2p::Multiaddr;
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::store::{Backend, ContentHash, MemoryBackend, Store};
use neblo_testing::{Node, Testnet};

use crate::network::{HOUR, StoreNode};

pub(crate) struct NebloNode<const HIDES: bool> {
    node: Node,
    store: Store,
    pub(crate) backend: MemoryBackend,
}

/// Starts a node with a store, and joins.
pub(crate) async fn start_with<const HIDES: bool>(
    net: &Testnet,
    known: Vec<Multiaddr>,
    backend: impl Backend,
) -> (Node, Store) {
    let node = net.start_unjoined_node().await;
    let builder = Store::builder(2_000, ContentHash::new()).with_backend(backend).with_quota(u64::MAX);
    let handle = if HIDES { node.handle().clone() } else { node.handle().clone().without_anonymity() };
    let (store, running) = builder.start(&handle).await.expect("the store starts");
    tokio::spawn(running);
    node.handle().subscribe(known).await.expect("the node joins");
    (node, store)
}

impl<const HIDES: bool> StoreNode for NebloNode<HIDES> {
    async fn start(net: &Testnet, known: Vec<Multiaddr>) -> Self {
        let backend = MemoryBackend::default();
        let (node, store) = start_with::<HIDES>(net, known, backend.clone()).await;
        Self { node, store, backend }
    }

    fn address(&self) -> Multiaddr {
        self.node.address()
    }

    async fn put(&self, value: Vec<u8>) -> bool {
        self.store.put(ContentHash::key(&value), value, 48 * HOUR).await.is_ok()
    }

    async fn get(&self, value: &[u8]) -> bool {
        self.store.get(ContentHash::key(value)).await.is_ok_and(|got| got.as_deref() == Some(value))
    }

    fn holds(&self, value: &[u8]) -> bool {
        let address = OverlayAddr::hash(&[&ContentHash::key(value)[..32]]);
        self.backend.clone().read(address).is_ok_and(|body| body.is_some())
    }

    fn kill(&self) {
        self.node.kill();
    }
}
