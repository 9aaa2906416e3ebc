//! A node that is slow itself does not blame its peers.

use libp2p::swarm::SwarmEvent;
use neblo_behaviour::Event;

use super::links::start_pair;
use super::*;

/// Lets the nodes close their connections to dead peers. So a test sees when they give one up.
fn close_connections_of_dead_peers(net: &Testnet) {
    net.configure_binding(|binding| binding.with_closing_connections(true));
}

/// Returns whether a node has lost a connection since the last call.
fn has_lost_connection(node: &Node) -> bool {
    let events = std::iter::from_fn(|| tokio::task::unconstrained(node.next_event()).now_or_never().flatten());
    events.filter(|event| matches!(event, SwarmEvent::ConnectionClosed { .. })).count() > 0
}

/// Returns the virtual time until the first node gives up the second, which dies without a word.
async fn measure_detection(net: &Testnet, nodes: &[Node]) -> Duration {
    let dead = nodes[1].peer_id();
    net.isolate(&nodes[1]);
    net.wait_until(async || !nodes[0].with_swarm(|swarm| swarm.is_connected(&dead))).await
}

/// The nodes share a busy computer. Each runs only for a moment every few seconds.
#[test]
fn starved_nodes_keep_each_other() {
    run_seeds(1..=3, async |net| {
        close_connections_of_dead_peers(&net);
        let nodes = net.start_nodes(5).await;
        net.advance(30 * SECOND).await;
        nodes.iter().for_each(|node| _ = has_lost_connection(node));
        let starve = async |(at, node): (usize, &Node)| {
            let stall = Duration::from_millis(900 + 700 * at as u64);
            while net.elapsed() < 150 * SECOND {
                node.stall(stall);
                net.advance(stall + Duration::from_millis(20)).await;
            }
        };
        futures::future::join_all(nodes.iter().enumerate().map(starve)).await;
        net.advance(10 * SECOND).await;
        assert!(!nodes.iter().any(has_lost_connection));
    });
}

/// Its peers have taken it for dead, and have closed their connections.
#[test]
fn a_node_returns_after_a_long_stall() {
    run_seeds(1..=5, async |net| {
        close_connections_of_dead_peers(&net);
        let nodes = net.start_nodes(5).await;
        net.advance(30 * SECOND).await;
        let (handles, slow) = (Vec::from_iter(nodes.iter().map(Node::handle)), &nodes[net.seed() as usize % 5]);
        serve_greeting(slow.handle()).await;
        slow.stall(15 * SECOND);
        net.advance(15 * SECOND).await;
        assert!(nodes.iter().any(|node| !node.with_swarm(|swarm| swarm.is_connected(&slow.peer_id()))));
        net.advance(SECOND).await;
        let took = wait_for_ring(&net, handles.iter().copied()).await;
        assert!(took < 15 * SECOND, "{took:?}");
        expect_greeting(handles[(net.seed() as usize + 1) % 5]).await;
    });
}

#[test]
fn a_healthy_node_notices_a_death_after_its_idle_time_and_three_probes() {
    run_seeds(1..=5, async |net| {
        close_connections_of_dead_peers(&net);
        let nodes = start_pair(&net).await;
        // It has recovered from this stall.
        nodes[0].stall(SECOND);
        net.advance(7 * SECOND).await;
        let took = measure_detection(&net, &nodes).await;
        // Timers vary by an eighth.
        assert!(took <= (6 * SECOND + 3 * Duration::from_millis(400)) * 9 / 8 + SECOND / 10, "{took:?}");
    });
}

#[test]
fn a_node_that_is_always_slow_still_notices_a_death() {
    run(async |net| {
        close_connections_of_dead_peers(&net);
        let nodes = start_pair(&net).await;
        let (dead, began) = (nodes[1].peer_id(), net.elapsed());
        net.isolate(&nodes[1]);
        while nodes[0].with_swarm(|swarm| swarm.is_connected(&dead)) {
            assert!(net.elapsed() - began < 40 * SECOND);
            net.advance(Duration::from_millis(20)).await;
            nodes[0].stall(2 * SECOND);
            net.advance(2 * SECOND).await;
        }
    });
}

/// The known peer says Hello, but is on no ring.
#[test]
fn subscribe_goes_on_for_ten_minutes_while_a_known_peer_answers() {
    run(async |net| {
        let (known, joiner) = (net.start_unjoined_node().await, net.start_unjoined_node().await);
        joiner.with_swarm(|swarm| swarm.behaviour_mut().subscribe(vec![known.address()])).unwrap();
        let began = net.elapsed();
        while !matches!(
            joiner.next_event().await,
            Some(SwarmEvent::Behaviour(Event::SubscribeFailed(Failure::NoBootstrap)))
        ) {}
        assert!((10 * MINUTE..11 * MINUTE).contains(&(net.elapsed() - began)));
    });
}

#[test]
fn subscribe_outlasts_a_known_peer_that_is_too_busy_for_any_attempt() {
    run(async |net| {
        let nodes = net.start_nodes(2).await;
        let joiner = net.start_unjoined_node().await;
        net.set_delay(Duration::from_millis(250));
        // The first round trips connect the two and carry their Hellos. Then the busy time begins.
        let starve = async {
            net.wait_until(async || joiner.with_swarm(|swarm| swarm.behaviour().list_peers().count()) > 0).await;
            nodes.iter().for_each(|node| node.stall(2 * MINUTE));
        };
        let (joined, ()) = futures::join!(joiner.handle().subscribe(vec![nodes[0].address()]), starve);
        joined.unwrap();
        assert!(net.elapsed() > 2 * MINUTE);
    });
}
