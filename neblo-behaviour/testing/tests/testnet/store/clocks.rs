//! Wrong clocks.

use neblo_behaviour::internal::HandleExt;

use super::*;

const YEAR: i64 = 365 * 24 * 3600;

#[test]
fn a_node_with_a_wrong_clock_deletes_nothing_alone_or_among_two() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let values = put_values(network.store(0), 0..20).await;
        let [(healthy, program), wrong] = [1, 0].map(|number| network.take(number));
        healthy.kill();
        wrong.0.set_clock_offset(YEAR);
        network.restart(vec![wrong]).await;
        net.advance(16 * MINUTE).await;
        assert!(network.has_copies(&values, 1));
        network.restart(vec![(healthy, program)]).await;
        net.advance(16 * MINUTE).await;
        assert!(network.has_copies(&values, 2));
        expect_values(network.store(0), &values).await;
    });
}

#[test]
fn records_that_two_members_have_put_while_one_clock_was_ahead_outlast_both() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_signed).await;
        network.nodes[1].set_clock_offset(2 * 24 * 3600);
        net.advance(MINUTE).await;
        let values: Vec<_> = (0..10).map(|name| Value::sign(name, 1, "")).collect();
        for value in &values {
            value.put(network.store(0), DAY).await.unwrap();
        }
        network.nodes[1].set_clock_offset(0);
        net.advance(MINUTE).await;
        network.add(3, Mode::Server).await;
        net.advance(MINUTE).await;
        assert!(network.has_copies(&values, COPIES));
        for _ in 0..2 {
            network.take(0);
        }
        expect_values(network.store(0), &values).await;
    });
}

#[test]
fn a_clock_that_jumps_is_corrected_and_fails_no_put() {
    run_seeds(1..5, async |net| {
        let network = Network::start(&net, 3, build_hashed).await;
        let mut values = put_values(network.store(0), 0..10).await;
        let jump = if net.seed() % 2 == 0 { YEAR } else { -YEAR };
        network.nodes[1].set_clock_offset(jump);
        net.advance(MINUTE).await;
        // Clocks travel as whole seconds.
        assert!(network.nodes[1].handle().clock_ahead().abs_diff(-jump) <= 1);
        values.extend(put_values(network.store(0), 10..15).await);
        values.extend(put_values(network.store(1), 15..20).await);
        assert!(network.has_copies(&values, COPIES));
    });
}
