//! The cost of comparing copies, and of many calls at once.

use neblo_behaviour::store::{Change, MAX_VALUE_LEN};

use super::*;

/// Returns the bytes that a ring sends in the time of one comparison, after a node has lost so many values. They are back by then.
async fn count_bytes(net: &Testnet, network: &Network, lost: usize) -> u64 {
    let mut backend = network.programs[0].backend.clone();
    let before = list_addresses(&backend);
    let removed: Vec<_> = before.iter().step_by(7).take(lost).collect();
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

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_thousand_large_puts_at_once_all_succeed() {
    run(async |net| {
        let network = Network::start(&net, 12, build_hashed).await;
        let values: Vec<_> = (0..1_000).map(|number| Value::hash(number, MAX_VALUE_LEN)).collect();
        let (began, sent) = (net.elapsed(), net.sent_bytes());
        join_all(values.iter().map(async |value| value.put(network.store(0), DAY).await.unwrap())).await;
        println!("{:.1?}, {} MB", net.elapsed() - began, (net.sent_bytes() - sent) / 1_000_000);
        assert!(network.has_copies(&values, COPIES));
    });
}

#[test]
fn waiting_calls_are_small_and_end_when_none_succeeds() {
    run(async |net| {
        let network = Network::start(&net, 1, build_hashed).await;
        let (store, key, began) = (network.store(0), ContentHash::key("value"), net.elapsed());
        // Beside its future, a waiting call has only its value and a timer.
        let sizes = [size_of_val(&store.put(key, "value", DAY)), size_of_val(&store.get(key))];
        println!("{sizes:?}");
        assert!(sizes.iter().all(|size| *size < 3_000));
        let results = join_all((0..300).map(|_| store.put(key, "value", DAY))).await;
        assert!(results.iter().all(|result| matches!(result, Err(Error::Alone))));
        assert!(net.elapsed() - began <= 2 * MINUTE + SECOND);
    });
}
