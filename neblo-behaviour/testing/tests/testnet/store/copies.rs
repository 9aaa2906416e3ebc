//! Where the copies lie.

use super::*;

#[test]
fn of_three_or_more_nodes_any_two_may_die_at_once() {
    run_seeds(3..6, async |net| {
        let mut network = Network::start(&net, net.seed() as usize, build_hashed).await;
        let values = put_values(network.store(0), 0..30).await;
        assert!(network.has_copies(&values, COPIES));
        for holder in network.list_holders(&values[0]).into_iter().rev().take(2) {
            network.take(holder);
        }
        network.add(1, Mode::Server).await;
        expect_values(network.store(0), &values).await;
        net.advance(20 * SECOND).await;
        assert!(network.has_copies(&values, COPIES.min(network.nodes.len())));
    });
}

#[test]
fn a_member_without_the_store_harms_nobody() {
    run(async |net| {
        let mut network = Network::start(&net, 4, build_hashed).await;
        network.add_bystanders(4).await;
        let values = put_values(network.store(0), 0..30).await;
        assert!(network.has_copies(&values, COPIES));
        assert_eq!(network.store(1).get("absent").await.unwrap(), None);
        let (leaver, program) = network.take(0);
        let held = list_addresses(&program.backend);
        leaver.handle().shutdown().await.unwrap();
        assert!(network.has_copies(&values, COPIES));
        assert_eq!(list_addresses(&program.backend), held, "it may return before the others");
        expect_values(network.store(0), &values).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn three_nodes_and_a_client_find_each_other_among_forty_without_the_store() {
    run_seeds(1..4, async |net| {
        let mut network = Network::start(&net, 1, build_hashed).await;
        network.add_bystanders(40).await;
        net.advance(30 * SECOND).await;
        network.add(2, Mode::Server).await;
        network.add(1, Mode::Client).await;
        net.advance(10 * SECOND).await;
        let values = put_values(network.store(3), 0..10).await;
        assert!(network.has_copies(&values, COPIES));
        expect_values(network.store(1), &values).await;
    });
}

#[test]
fn a_store_that_ends_on_a_running_node_is_replaced() {
    run(async |net| {
        let mut network = Network::start(&net, 3, build_hashed).await;
        network.add_bystanders(1).await;
        let (_store, running) = build_hashed().start(network.bystanders[0].handle()).await.unwrap();
        let running = tokio::spawn(running);
        net.advance(5 * SECOND).await;
        let values = put_values(network.store(0), 0..30).await;
        assert!(!network.has_copies(&values, COPIES));
        running.abort();
        let later = put_values(network.store(0), 30..40).await;
        net.advance(10 * SECOND).await;
        assert!(network.has_copies(&values, COPIES) && network.has_copies(&later, COPIES));
    });
}
