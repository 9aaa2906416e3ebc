//! Nodes that nobody can dial.

use libp2p::Multiaddr;
use libp2p::core::ConnectedPoint;
use libp2p::core::transport::ListenerId;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::behaviour::{ConnectionEstablished, NewListenAddr};
use libp2p::swarm::{ConnectionId, FromSwarm, NetworkBehaviour};
use neblo_behaviour::swarm::Mode;

use super::*;

async fn start_mixed(net: &Testnet, servers: usize, clients: usize) -> Vec<Application> {
    start_network(net, servers + clients, |number| Options { is_home: number >= servers, ..Options::default() }).await
}

fn is_client(application: &Application) -> bool {
    application.with_neblo(|neblo| neblo.details().is_client && neblo.status().range.is_none())
}

#[test]
fn clients_own_no_range_and_do_everything_else() {
    run(async |net| {
        let all = start_mixed(&net, 4, 10).await;
        assert!(all[4..].iter().all(is_client));
        assert!(has_seen(&all[4], |event| matches!(event, Event::ModeChanged(Mode::Client))));
        assert_eq!(measure_cover(&all[..4]), 1_000);
        expect_answers(&all).await;
        expect_calls(&all).await;
    });
}

#[test]
fn clients_outlast_their_gateways() {
    run(async |net| {
        let mut all = start_mixed(&net, 5, 6).await;
        wait_until_ready(&net, &all).await;
        net.isolate(&all[1].machine);
        let _silent = all.remove(1);
        all[1].handle().leave().await.unwrap();
        let _left = all.remove(1);
        // All have joined through this one.
        drop(all.remove(0));
        net.advance(MINUTE).await;
        assert!(all[2..].iter().all(is_client));
        expect_answers(&all).await;
    });
}

#[test]
fn a_node_follows_its_addresses_unless_a_setting_overrules_them() {
    run(async |net| {
        let all = start_mixed(&net, 4, 1).await;
        let node = &all[4];
        let expect_mode = async |mode: Mode| {
            let has_range = || node.with_neblo(|neblo| neblo.status().range.is_some());
            let has_changed =
                async || is_client(node) == (mode == Mode::Client) && has_range() == (mode == Mode::Server);
            assert!(net.wait_until(has_changed).await < 15 * SECOND);
            net.wait_until(async || measure_cover(&all) == 1_000).await;
            expect_answers(&all).await;
        };
        let listener = node.with_swarm(|swarm| swarm.listen_on(node.machine.address())).unwrap();
        expect_mode(Mode::Server).await;
        node.with_neblo(|neblo| neblo.set_mode(Some(Mode::Client)));
        expect_mode(Mode::Client).await;
        node.with_neblo(|neblo| neblo.set_mode(None));
        expect_mode(Mode::Server).await;
        node.with_swarm(|swarm| swarm.remove_listener(listener));
        expect_mode(Mode::Client).await;
        node.with_neblo(|neblo| neblo.set_mode(Some(Mode::Server)));
        expect_mode(Mode::Server).await;
    });
}

#[test]
fn a_client_that_finds_no_ring_owns_one_until_it_meets_a_server() {
    run(async |net| {
        let mut all = start_mixed(&net, 0, 1).await;
        expect_answers(&all).await;
        all.extend(start_mixed(&net, 1, 0).await);
        all[0].with_neblo(|neblo| neblo.add_known_peers(vec![all[1].machine.address()])).unwrap();
        net.wait_until(async || is_client(&all[0]) && measure_cover(&all) == 1_000).await;
        expect_answers(&all).await;
    });
}

/// Starts a home with a public IPv6 address that nobody can dial. The kit has no such addresses, so only NEBLO hears of it.
async fn start_home_with_ipv6(net: &Testnet, known: &Application, number: usize) -> (Application, Multiaddr) {
    let home = Application::start(net, Options { is_home: true, ..Options::default() });
    let address: Multiaddr = format!("/ip6/2a02:8100:{number}::7/tcp/4001").parse().unwrap();
    let event = FromSwarm::NewListenAddr(NewListenAddr { listener_id: ListenerId::next(), addr: &address });
    home.with_neblo(|neblo| neblo.on_swarm_event(event));
    join(&home, Some(known)).await;
    (home, address)
}

#[test]
fn a_public_address_counts_once_it_is_confirmed_or_a_connection_has_come_in() {
    run(async |net| {
        let mut all = start_mixed(&net, 4, 0).await;
        let (confirmed, confirmed_address) = start_home_with_ipv6(&net, &all[0], 1).await;
        let (called, local_addr) = start_home_with_ipv6(&net, &all[0], 2).await;
        all.extend([confirmed, called]);
        wait_until_ready(&net, &all).await;
        assert!(all[4..].iter().all(is_client));
        expect_answers(&all).await;

        all[4].with_swarm(|swarm| swarm.add_external_address(confirmed_address));
        net.wait_until(async || !is_client(&all[4])).await;
        assert!(is_client(&all[5]));
        let endpoint = ConnectedPoint::Listener { local_addr, send_back_addr: "/ip6/2600::1/tcp/1".parse().unwrap() };
        let call = ConnectionEstablished {
            peer_id: net.add_machine().peer_id(),
            connection_id: ConnectionId::new_unchecked(usize::MAX),
            endpoint: &endpoint,
            failed_addresses: &[],
            other_established: 0,
        };
        all[5].with_neblo(|neblo| neblo.on_swarm_event(FromSwarm::ConnectionEstablished(call)));
        net.wait_until(async || !is_client(&all[5])).await;
    });
}

#[test]
fn a_home_whose_only_public_peer_has_a_name_is_a_client() {
    run(async |net| {
        let all = start_mixed(&net, 1, 0).await;
        let named = all[0].machine.address().replace(0, |_| Some(Protocol::Dns4("server.test".into()))).unwrap();
        let home = Application::start(&net, Options::default());
        home.handle().subscribe(vec![named]).await.unwrap();
        assert!(is_client(&home));
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn ten_homes_with_ipv6_beside_four_servers_lose_no_question_and_no_call() {
    run_seeds(1..=3, async |net| {
        let mut all = start_mixed(&net, 4, 0).await;
        for number in 1..=10 {
            let (home, _) = start_home_with_ipv6(&net, &all[0], number).await;
            all.push(home);
        }
        net.advance(5 * MINUTE).await;
        assert!(all[4..].iter().all(is_client));
        expect_answers(&all).await;
        expect_calls(&all).await;
    });
}
