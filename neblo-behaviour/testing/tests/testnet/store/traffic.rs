//! The cost of comparing copies.

use neblo_behaviour::store::Change;

use super::network::list_addresses;
use super::*;

/// Returns the bytes that a ring sends in the time of one comparison, after a node has lost so many values. They are back by then.
async fn count_bytes(net: &Testnet, network: &Network, lost: usize) -> u64 {
    let mut backend = network.programs[0].backend.clone();
    let before = list_addresses(&backend);
    let has_other_copy = |address: &&OverlayAddr| {
        network.programs[1..].iter().any(|other| other.backend.clone().read(**address).unwrap().is_some())
    };
    let removed: Vec<_> = before.iter().filter(has_other_copy).step_by(7).take(lost).collect();
    assert_eq!(removed.len(), lost);
    backend.write(removed.into_iter().map(|address| Change::Remove { address: *address }).collect()).unwrap();
    let sent = net.sent_bytes();
    net.advance(15 * MINUTE + 5 * SECOND).await;
    assert_eq!(list_addresses(&backend), before);
    net.sent_bytes() - sent
}

#[test]
fn the_traffic_of_a_comparison_grows_with_the_difference_and_not_with_the_store() {
    run(async |net| {
        let network = Network::start(&net, 4, build_hashed).await;
        net.advance(HOUR).await;
        put_values(&network.programs[0].store, 0..30).await;
        let small = count_bytes(&net, &network, 0).await;
        put_values(&network.programs[0].store, 30..3_000).await;
        let large = count_bytes(&net, &network, 0).await;
        let with_difference = count_bytes(&net, &network, 3).await;
        assert!(large < small + small / 4, "{small} {large}");
        // The digests of all values would take 48,000 bytes.
        assert!(with_difference < large + 20_000, "{large} {with_difference}");
    });
}
