//! A node that has stalled finds its connections closed, because its peers took it for dead.

use super::*;

/// Lets a node hold a peer that then closes the connection. Returns what the node hears of that, if it runs again after `stall`.
async fn hear_of_closing(net: &Testnet, stall: Duration) -> Input<PeerId> {
    let mut nodes = vec![start_lazy(net).await, start_lazy(net).await];
    let peer = contact(&nodes[1]);
    nodes[0].behaviour_mut().execute(Output::Hold(peer.clone()));
    run(&mut nodes, |nodes| has_connected(&mut nodes[0], peer.peer)).await;
    nodes.pop();
    // Nobody polls it meanwhile.
    net.advance(stall).await;
    let is_end = |input: &Input<PeerId>| matches!(input, Input::Disconnected(_) | Input::LinkReset(_));
    run(&mut nodes, |nodes| inputs(&mut nodes[0]).iter().any(is_end)).await;
    inputs(&mut nodes[0]).drain(..).find(is_end).unwrap()
}

#[test]
fn only_a_healthy_node_takes_a_closed_connection_for_a_death() {
    neblo_testing::run(async |net| {
        assert!(matches!(hear_of_closing(&net, Duration::ZERO).await, Input::Disconnected(_)));
        let after_stall = hear_of_closing(&net, Duration::from_secs(12)).await;
        assert!(matches!(after_stall, Input::LinkReset(_)));
    });
}
