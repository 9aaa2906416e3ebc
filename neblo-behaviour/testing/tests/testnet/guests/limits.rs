//! Swarms that limit their connections.

use neblo_behaviour::swarm::{Need, Obstacle};

use super::*;

/// The first node leads, and has no limit.
async fn start_limited(net: &Testnet, count: usize, limit: u32, gossips: bool) -> Vec<Application> {
    let options = |number| Options { max_connections: (number > 0).then_some(limit), gossips, ..Options::default() };
    start_network(net, count, options).await
}

/// Returns nodes that all have a limit, because their first leader has died.
async fn start_with_limited_leader(net: &Testnet, count: usize, limit: u32) -> Vec<Application> {
    let mut all = start_limited(net, count, limit, false).await;
    wait_until_ready(net, &all).await;
    drop(all.remove(0));
    net.advance(3 * MINUTE).await;
    all
}

fn expect_work_and_rest(count: usize, limit: u32, gossips: bool) {
    run(async |net| {
        let all = start_limited(&net, count, limit, gossips).await;
        wait_until_ready(&net, &all).await;
        expect_calls(&all).await;
        expect_answers(&all).await;
        net.advance(10 * MINUTE).await;
        take_dials(&all);
        net.advance(10 * MINUTE).await;
        expect_answers(&all).await;
        let dials = take_dials(&all);
        assert!(dials <= 20 * count, "{dials} dials in ten minutes");
        assert_eq!(measure_cover(&all), 1_000);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn nodes_work_within_a_limit_and_come_to_rest() {
    expect_work_and_rest(12, 8, false);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn more_nodes_and_nodes_that_gossip_work_within_a_limit() {
    expect_work_and_rest(12, 8, true);
    expect_work_and_rest(20, 12, false);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn peers_that_dial_each_other_at_once_keep_one_connection_under_a_limit() {
    run(async |net| {
        net.configure_binding(|binding| binding.with_max_peers(Some(20)).with_closing_surplus(true));
        let all = start_network(&net, 10, |_| Options { gossips: true, ..Options::default() }).await;
        let count_redundant = |application: &Application| {
            let info = application.with_swarm(|swarm| swarm.network_info());
            info.connection_counters().num_established() as usize - info.num_peers()
        };
        let count_all = || all.iter().map(count_redundant).sum::<usize>();
        net.wait_until(async || count_all() > 0).await;
        net.advance(MINUTE).await;
        assert_eq!(count_all(), 0);
        assert!(all.iter().all(|application| application.with_seen(|seen| seen.lost_peers.is_empty())));
        expect_calls(&all).await;
        expect_answers(&all).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_peer_manager_may_close_all_spare_peers() {
    run(async |net| {
        let all = start_network(&net, 20, |_| Options::default()).await;
        wait_until_ready(&net, &all).await;
        let list = |application: &Application| application.with_neblo(|neblo| neblo.list_peers().collect::<Vec<_>>());
        let mut closed = 0;
        for application in &all[1..] {
            let peers = list(application);
            assert!(peers.contains(&(all[0].id(), Need::Essential)));
            // The leader, two neighbours on the ring, and a first relay.
            assert!(peers.iter().filter(|(_, need)| *need == Need::Essential).count() <= 5, "{peers:?}");
            for (peer, _) in peers.into_iter().filter(|(_, need)| *need == Need::Spare) {
                closed += usize::from(application.with_swarm(|swarm| swarm.disconnect_peer_id(peer)).is_ok());
            }
            net.advance(SECOND).await;
        }
        assert!(closed >= all.len(), "{closed}");
        expect_calls(&all).await;
        expect_answers(&all).await;
    });
}

#[test]
fn a_node_without_room_for_relays_says_so() {
    run(async |net| {
        let all = start_network(&net, 6, |_| Options::default()).await;
        // A client needs no neighbours on the ring, so it connects to little more than its leader.
        let cramped =
            Application::start(&net, Options { is_home: true, max_connections: Some(2), ..Options::default() });
        join(&cramped, all.first()).await;
        let is_short = || matches!(read_state(&cramped), State::TooFewRelays { obstacle: Obstacle::NoRoom, .. });
        net.wait_until(async || is_short()).await;
        let failure = cramped.handle().listen("anything").await.unwrap_err();
        assert!(matches!(failure, Failure::TooFewRelays { relays: 0 | 1, .. }), "{failure}");
        assert!(read_state(&cramped).to_string().contains("raise their limits"));
        expect_calls(&all).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_leader_without_room_for_all_members_sends_some_to_other_subgroups() {
    run(async |net| {
        let all = start_with_limited_leader(&net, 20, 16).await;
        expect_answers(&all).await;
        expect_calls(&all).await;
        // Each application has room for a peer of its own.
        for application in &all {
            net.wait_until(async || application.count_peers() < 16).await;
        }
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_leader_with_a_very_small_limit_keeps_its_place_on_the_ring() {
    run(async |net| {
        let all = start_with_limited_leader(&net, 12, 8).await;
        expect_answers(&all).await;
        assert_eq!(measure_cover(&all), 1_000);
    });
}

#[test]
fn a_node_that_has_left_keeps_no_connection_alive() {
    run(async |net| {
        let all = start_network(&net, 5, |_| Options::default()).await;
        wait_until_ready(&net, &all).await;
        all[4].handle().leave().await.unwrap();
        // The others look for a lost peer now and then, so a new connection may be open by now.
        net.advance(11 * SECOND).await;
        assert!(all[..4].iter().all(|other| all[4].with_seen(|seen| seen.lost_peers.contains(&other.id()))));
        net.wait_until(async || all[4].count_peers() == 0).await;
        all[4].handle().subscribe(vec![all[0].machine.address()]).await.unwrap();
        net.advance(MINUTE).await;
        assert_eq!(all[4].count_peers(), 4);
    });
}

#[test]
fn a_limit_on_incoming_connections_takes_no_outgoing_one() {
    run(async |net| {
        let all = start_network(&net, 6, |_| Options::default()).await;
        let node = Application::start(&net, Options { max_incoming: Some(2), ..Options::default() });
        let knock = async || {
            let user = Application::start(&net, Options { lacks_neblo: true, is_home: true, ..Options::default() });
            user.befriend(&node, node.machine.address());
            net.advance(SECOND).await;
            user
        };
        let users = [knock().await, knock().await, knock().await];
        assert_eq!(users.each_ref().map(|user| node.is_connected(user)), [true, true, false]);
        join(&node, all.first()).await;
        wait_until_ready(&net, std::slice::from_ref(&node)).await;
        net.wait_until(async || all.iter().all(|other| node.is_connected(other))).await;
        net.advance(30 * SECOND).await;
        knock().await;
        net.advance(20 * SECOND).await;
        assert!(all.iter().all(|other| node.is_connected(other)));
        serve_greeting(&all[3].handle()).await;
        expect_greeting(&node.handle()).await;
    });
}

/// Returns how many peers the applications lose, when NEBLO has room for only two.
fn count_lost_peers(gossips: bool, closes_surplus: bool) -> usize {
    run(async |net| {
        net.configure_binding(|binding| binding.with_max_peers(Some(2)).with_closing_surplus(closes_surplus));
        let all = start_network(&net, 7, |_| Options { gossips, ..Options::default() }).await;
        net.advance(40 * SECOND).await;
        all.iter().map(|application| application.with_seen(|seen| seen.lost_peers.len())).sum()
    })
}

#[test]
fn a_connection_that_another_behaviour_uses_stays_unless_the_program_allows_its_close() {
    assert_eq!(count_lost_peers(true, false), 0);
    assert!(count_lost_peers(false, false) > 0);
    assert!(count_lost_peers(true, true) > 0);
}
