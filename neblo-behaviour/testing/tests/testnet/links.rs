//! Links are cut, healed and slow.

use super::*;

pub(super) const PORT: u16 = 2_000;

/// Starts two nodes. The second answers requests.
pub(super) async fn start_pair(net: &Testnet) -> Vec<Node> {
    net.configure(|config| config.with_subgroups(false));
    let nodes = net.start_nodes(2).await;
    tokio::spawn(nodes[1].handle().answer(PORT, async |question| Some(question)).await.unwrap());
    net.advance(10 * SECOND).await;
    nodes
}

/// Returns the virtual time that a request of the first node to the second takes.
pub(super) async fn measure_round_trip(net: &Testnet, nodes: &[Node]) -> Duration {
    let to = nodes[1].handle().address().await.unwrap().unwrap();
    let began = net.elapsed();
    let request =
        nodes[0].handle().clone().without_anonymity().request(1, PORT, to, b"?".to_vec(), 10 * SECOND).await.unwrap();
    assert_eq!(request.wait().await.unwrap(), b"?");
    net.elapsed() - began
}

#[test]
fn a_request_takes_the_delay_of_its_link_twice() {
    run(async |net| {
        let nodes = start_pair(&net).await;
        // The first request opens the lanes.
        measure_round_trip(&net, &nodes).await;
        assert_eq!(measure_round_trip(&net, &nodes).await, Duration::from_millis(10));
        net.set_delay(Duration::from_millis(40));
        assert_eq!(measure_round_trip(&net, &nodes).await, Duration::from_millis(80));
        net.set_link_delay(&nodes[1], &nodes[0], Duration::from_millis(100));
        net.set_delay(Duration::ZERO);
        assert_eq!(measure_round_trip(&net, &nodes).await, Duration::from_millis(200));
    });
}

#[test]
fn bytes_wait_at_a_short_cut_and_a_long_one_parts_the_ring() {
    run(async |net| {
        let nodes = start_pair(&net).await;
        net.cut(&nodes[0], &nodes[1]);
        let healing = net.advance(SECOND / 2).map(|()| net.heal(&nodes[1], &nodes[0]));
        assert!(futures::join!(measure_round_trip(&net, &nodes), healing).0 >= SECOND / 2);

        net.cut(&nodes[0], &nodes[1]);
        for node in &nodes {
            wait_for_ring(&net, [node.handle()]).await;
        }
        net.heal(&nodes[0], &nodes[1]);
        wait_for_ring(&net, nodes.iter().map(Node::handle)).await;
    });
}

#[test]
fn nobody_reaches_an_isolated_node_until_it_reconnects() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        net.isolate(&nodes[0]);
        wait_for_ring(&net, nodes[1..].iter().map(Node::handle)).await;
        let late = net.start_unjoined_node().await;
        assert_eq!(late.handle().subscribe(vec![nodes[0].address()]).await, Err(Failure::NoBootstrap));
        net.reconnect(&nodes[0]);
        wait_for_ring(&net, nodes.iter().map(Node::handle)).await;
    });
}
