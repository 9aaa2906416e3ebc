//! Peers that the application has banned.

use neblo_behaviour::swarm::{BanCost, Obstacle};

use super::*;

fn find_cost(node: &Application, banned: &Application) -> Option<BanCost> {
    let read_cost = |event: &Event| match event {
        Event::Banned { peer, cost, .. } if *peer == banned.id() => Some(*cost),
        _ => None,
    };
    node.with_seen(|seen| seen.events.iter().find_map(read_cost))
}

#[test]
fn a_banned_neighbour_is_not_dialled_until_the_ban_ends() {
    run(async |net| {
        let mut all = start_network(&net, 10, |_| Options::default()).await;
        wait_until_ready(&net, &all).await;
        let find_successor = |node: &Application| node.with_neblo(|neblo| neblo.status().neighbours[0].clone());
        let at = (1..all.len()).find(|at| find_successor(&all[*at]) != all[0].id().to_bytes()).unwrap();
        let node = all.remove(at);
        let banned = all.remove(all.iter().position(|other| other.id().to_bytes() == find_successor(&node)).unwrap());
        node.with_neblo(|neblo| neblo.ban_peer(banned.id()));
        node.with_seen(|seen| seen.dials.clear());
        net.advance(5 * MINUTE).await;
        assert_eq!(find_cost(&node, &banned), Some(BanCost::RingNeighbour));
        assert!(!node.with_seen(|seen| seen.dials.contains(&banned.id())));
        assert!(node.with_neblo(|neblo| neblo.list_peers().all(|(peer, _)| peer != banned.id())));
        expect_calls(&all).await;

        node.with_neblo(|neblo| neblo.unban_peer(banned.id()));
        net.wait_until(async || node.with_neblo(|neblo| neblo.list_peers().any(|(peer, _)| peer == banned.id()))).await;
        all.extend([node, banned]);
        net.advance(MINUTE).await;
        expect_answers(&all).await;
    });
}

#[test]
fn the_event_and_the_state_say_what_bans_cost() {
    run(async |net| {
        let all = start_network(&net, 5, |_| Options::default()).await;
        let stranger = Application::start(&net, Options { lacks_neblo: true, ..Options::default() });
        wait_until_ready(&net, &all).await;
        let node = &all[4];
        for banned in [&stranger, &all[1], &all[2]] {
            node.with_neblo(|neblo| neblo.ban_peer(banned.id()));
        }
        let is_short = || matches!(read_state(node), State::TooFewRelays { relays: 1, obstacle: Obstacle::Banned, .. });
        assert!(net.wait_until(async || is_short()).await < SECOND);
        node.with_neblo(|neblo| neblo.ban_peer(all[0].id()));
        net.wait_until(async || find_cost(node, &all[0]) == Some(BanCost::Leader)).await;
        assert_eq!(find_cost(node, &stranger), Some(BanCost::Nothing));
        assert!(find_cost(node, &all[1]) >= Some(BanCost::Relay));
    });
}
