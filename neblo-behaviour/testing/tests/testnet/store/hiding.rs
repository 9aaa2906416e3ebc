//! A store's calls hide their sender.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use neblo_behaviour::{Passage, Transit};

use super::*;

#[test]
fn the_calls_of_a_store_wait_for_four_people_and_its_upkeep_does_not() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let nodes = net.start_nodes(3).await;
        let mut stores = Vec::new();
        for node in &nodes {
            let (store, running) = build_hashed().start(node.handle()).await.unwrap();
            tokio::spawn(running);
            stores.push(store);
        }
        net.advance(10 * SECOND).await;
        let value = Value::hash(0, 100);
        for failed in [value.put(&stores[0], DAY).await.err(), stores[0].get(&value.key).await.err()] {
            assert!(matches!(failed, Some(Error::Network(Failure::TooWeak { members: 3 }))), "{failed:?}");
        }
        let _fourth = net.add_node(&nodes[0]).await;
        assert_eq!(value.put(&stores[0], DAY).await.unwrap().nodes, 3);
    });
}

/// A flight avoids the receivers of its call as relays. Without the greetings, the other owners could relay the write to the first.
#[test]
fn a_write_to_one_owner_leaves_together_with_greetings_to_the_others() {
    /// The field `from` with the value null, in CBOR. The upkeep of a member always names its sender.
    const WITHOUT_SENDER: &[u8] = b"\x64from\xf6";
    run(async |net| {
        let network = Network::start(&net, 5, build_signed).await;
        let greetings = Arc::new(AtomicUsize::new(0));
        for node in &network.nodes {
            let greetings = greetings.clone();
            let count = move |_: &Handle, transit: Transit| {
                if transit.payload.windows(WITHOUT_SENDER.len()).any(|part| part == WITHOUT_SENDER) {
                    greetings.fetch_add(1, Ordering::Relaxed);
                }
                Passage::Forward(transit.payload)
            };
            node.handle().set_request_forwarder(PORT, count).await.unwrap();
        }
        for name in 0..5 {
            Value::sign(name, 1, "").put(network.store(0), DAY).await.unwrap();
        }
        assert!(greetings.load(Ordering::Relaxed) > 0);
    });
}
