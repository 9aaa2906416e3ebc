//! Peers that the swarm's own discovery has found.

use super::*;

async fn expect_one_network(net: &Testnet, all: &[Application]) {
    let count_members = |application: &Application| application.with_neblo(|neblo| neblo.status().members);
    let is_one = async || measure_cover(all) == 1_000 && all.iter().all(|node| count_members(node) == all.len());
    assert!(net.wait_until(is_one).await < 3 * MINUTE);
    assert!(
        net.wait_until(async || all.iter().all(|node| matches!(read_state(node), State::Ready { .. }))).await
            < 20 * SECOND
    );
}

#[test]
fn a_member_is_found_behind_many_strangers() {
    run(async |net| {
        let all = start_network(&net, 1, |_| Options::default()).await;
        let start_stranger = |_| Application::start(&net, Options { lacks_neblo: true, ..Options::default() });
        let strangers: Vec<_> = (0..40).map(start_stranger).collect();
        let node = Application::start(&net, Options::default());
        let known = strangers.iter().chain(&all).map(|known| known.machine.address()).collect();
        node.with_neblo(|neblo| neblo.subscribe(known)).unwrap();
        net.wait_until(async || has_seen(&node, |event| matches!(event, Event::Subscribed { .. }))).await;
        let is_dropped = |event: &&Event| matches!(event, Event::KnownPeerDropped(_));
        net.wait_until(async || node.with_seen(|seen| seen.events.iter().filter(is_dropped).count()) == 41 - 32).await;

        let loner = Application::start(&net, Options::default());
        loner.with_neblo(|neblo| neblo.subscribe(vec![strangers[0].machine.address()])).unwrap();
        net.wait_until(async || {
            has_seen(&loner, |event| matches!(event, Event::SubscribeFailed(Failure::NoBootstrap)))
        })
        .await;
    });
}

#[test]
fn a_peer_may_be_named_before_joining() {
    run(async |net| {
        let mut all = start_network(&net, 4, |_| Options::default()).await;
        let node = Application::start(&net, Options::default());
        node.handle().add_known_peers(vec![all[0].machine.address()]).await.unwrap();
        net.advance(MINUTE).await;
        join(&node, None).await;
        all.push(node);
        expect_one_network(&net, &all).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn networks_become_one_when_the_application_connects_them() {
    run_seeds(1..=4, async |net| {
        let mut all = start_network(&net, 4, |_| Options::default()).await;
        all.extend(start_network(&net, 4, |_| Options::default()).await);
        net.advance(10 * MINUTE).await;
        assert_eq!(measure_cover(&all), 2_000);
        all[1].befriend(&all[5], all[5].machine.address());
        expect_one_network(&net, &all).await;
        expect_calls(&all).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn lone_nodes_that_meet_one_by_one_can_all_call() {
    run_seeds(1..=8, async |net| {
        let mut all = Vec::new();
        for _ in 0..5 {
            all.extend(start_network(&net, 1, |_| Options::default()).await);
        }
        for node in &all[1..] {
            net.advance((net.seed() as u32) * SECOND).await;
            node.befriend(&all[0], all[0].machine.address());
        }
        expect_one_network(&net, &all).await;
        expect_calls(&all).await;
    });
}
