//! A node learns the network's time from its peers.

use neblo_protocol::interface::MAX_FRAME;
use neblo_protocol::node::Hello;

use super::*;

#[test]
fn a_node_notices_that_its_clock_is_an_hour_behind() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await, start(&net).await];
        let now = nodes[0].behaviour().shared.clock.unix_seconds();
        for node in &mut nodes[1..] {
            let (versions, max_frame) = (Hello::VERSION_1, MAX_FRAME as u32);
            let features = Hello::LINK_TICKETS;
            let hello =
                Hello { versions, features, max_frame, clock: Some(now + 3_600), link: Some(1), ..Hello::default() };
            node.behaviour_mut().first_frame = Some(Frame::<PeerId>::Hello(hello).to_bytes().into());
        }
        let peers: Vec<_> = nodes[1..].iter().map(contact).collect();
        let behaviour = nodes[0].behaviour_mut();
        behaviour.recorded_inputs = None;
        peers.into_iter().for_each(|peer| behaviour.execute(Output::Hold(peer)));
        let handle = behaviour.handle();
        let ahead = while_running(&mut nodes, async {
            while handle.clock_ahead() == 0 {
                // The node compares clocks when it has something to do, and once a second at most.
                handle.status().await.unwrap();
                net.advance(Duration::from_millis(50)).await;
            }
            handle.clock_ahead()
        })
        .await;
        assert_eq!(ahead, 3_600);
    });
}
