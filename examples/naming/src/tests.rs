use example_nodes::until;
use neblo_behaviour::Ownership;
use neblo_behaviour::protocol::messaging::placement;

use super::*;
use crate::record::address_of;

const DEADLINE: Duration = Duration::from_secs(30);

#[test]
fn forwarders_answer_from_their_caches_until_records_expire() {
    neblo_testing::run(async |net| {
        let nodes = start(&Wiring::Testnet(net), 24, Duration::from_secs(2)).await.unwrap();
        let (ann, bob) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
        register(&nodes[0].handle, &Record::sign(&ann, "a", "old", 1).unwrap()).await.unwrap();
        let mut turn = nodes.iter().cycle();
        let cached = async || resolve(&turn.next().unwrap().handle, "a").await.unwrap().cached;
        until("an answer by a forwarder", DEADLINE, cached).await.unwrap();
        let taken = register(&nodes[1].handle, &Record::sign(&bob, "a", "2", 2).unwrap()).await.unwrap_err();
        assert!(taken.to_string().contains("taken by another key"), "{taken}");
        register(&nodes[1].handle, &Record::sign(&ann, "a", "new", 2).unwrap()).await.unwrap();
        for node in &nodes {
            let new = async || resolve(&node.handle, "a").await.unwrap().record.value == "new";
            until("the update", DEADLINE, new).await.unwrap();
        }
        let unknown = resolve(&nodes[2].handle, "nobody").await.unwrap_err();
        assert!(unknown.to_string().contains("is it registered"), "{unknown}");
    });
}

#[test]
fn a_name_outlives_its_owner() {
    neblo_testing::run(async |net| {
        let mut nodes = start(&Wiring::Testnet(net), 8, Duration::ZERO).await.unwrap();
        // One node may own several copies. The first owner of this name does not own the second copy.
        let mut name = String::new();
        let owner = 'found: loop {
            name.push('a');
            for (nth, node) in nodes.iter().enumerate() {
                let owns =
                    async |copy| node.handle.owns(placement(address_of(&name), copy)).await == Ok(Ownership::Yes);
                if owns(0).await && !owns(1).await {
                    break 'found nth;
                }
            }
        };
        register(&nodes[0].handle, &Record::sign(&Keypair::generate_ed25519(), &name, "1", 1).unwrap()).await.unwrap();
        drop(nodes.remove(owner));
        let found = async || resolve(&nodes[0].handle, &name).await.is_ok_and(|found| found.record.value == "1");
        until("an answer by the new owner", DEADLINE, found).await.unwrap();
    });
}
