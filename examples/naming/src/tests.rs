use example_nodes::until;
use neblo_behaviour::Ownership;

use super::*;
use crate::record::address_of;

const DEADLINE: Duration = Duration::from_secs(30);

#[test]
fn forwarders_answer_from_their_caches_until_records_expire() {
    neblo_testing::run(async |net| {
        let (_nodes, services) = start(&Wiring::Testnet(net), 24, Duration::from_secs(2)).await.unwrap();
        let (ann, bob) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
        services[0].register(&Record::sign(&ann, "a", "old", 1).unwrap()).await.unwrap();
        let mut turn = services.iter().cycle();
        let cached = async || turn.next().unwrap().resolve("a").await.unwrap().cached;
        until("an answer by a forwarder", DEADLINE, cached).await.unwrap();
        let taken = services[1].register(&Record::sign(&bob, "a", "2", 2).unwrap()).await.unwrap_err();
        assert!(taken.to_string().contains("taken by another key"), "{taken}");
        services[1].register(&Record::sign(&ann, "a", "new", 2).unwrap()).await.unwrap();
        for service in &services {
            let new = async || service.resolve("a").await.unwrap().record.value == "new";
            until("the update", DEADLINE, new).await.unwrap();
        }
        let unknown = services[2].resolve("nobody").await.unwrap_err();
        assert!(unknown.to_string().contains("is it registered"), "{unknown}");
    });
}

#[test]
fn a_name_outlives_its_owner() {
    neblo_testing::run(async |net| {
        net.set_delay(Duration::from_millis(50));
        let (mut nodes, mut services) = start(&Wiring::Testnet(net), 8, Duration::ZERO).await.unwrap();
        let (name, mut owner) = ("a", 0);
        while nodes[owner].handle.owns(address_of(name)).await != Ok(Ownership::Yes) {
            owner += 1;
        }
        services[0].register(&Record::sign(&Keypair::generate_ed25519(), name, "1", 1).unwrap()).await.unwrap();
        drop((nodes.remove(owner), services.remove(owner)));
        let found = async || services[0].resolve(name).await.is_ok_and(|found| found.record.value == "1");
        until("an answer by the new owner", DEADLINE, found).await.unwrap();
    });
}
