//! The leaders' multicast.

use neblo_protocol::interface::Verdict;

use super::*;

fn find_message(node: &mut Swarm<Behaviour>, bytes: &[u8]) -> Option<(u64, PeerId)> {
    inputs(node).iter().find_map(|input| match input {
        Input::Multicast { message, from, bytes: content } if content == bytes => Some((*message, *from)),
        _ => None,
    })
}

/// Opens the gates between two leaders, or closes them.
async fn set_link(nodes: &mut [Swarm<Behaviour>], [a, b]: [usize; 2], on: bool) {
    let peers = [*nodes[a].local_peer_id(), *nodes[b].local_peer_id()];
    for (node, peer) in [(a, peers[1]), (b, peers[0])] {
        nodes[node].behaviour_mut().execute(Output::MulticastLink { peer, on });
        // In practice the two ends never act at the same moment.
        let pause = nodes[node].behaviour().shared.clock.sleep(Duration::from_millis(100));
        while_running(nodes, pause).await;
    }
}

/// Connects the leaders of each pair, and waits until they forward messages to each other.
async fn link(nodes: &mut [Swarm<Behaviour>], pairs: &[[usize; 2]]) {
    for &[a, b] in pairs {
        hold(nodes, a, b).await;
        set_link(nodes, [a, b], true).await;
    }
    run(nodes, |nodes| pairs.iter().all(|&[a, b]| forwards(nodes, a, b) && forwards(nodes, b, a))).await;
}

/// Connects two nodes.
async fn hold(nodes: &mut [Swarm<Behaviour>], a: usize, b: usize) {
    let (one, other) = (*nodes[a].local_peer_id(), contact(&nodes[b]));
    nodes[a].behaviour_mut().execute(Output::Hold(other));
    run(nodes, |nodes| has_connected(&mut nodes[b], one)).await;
}

fn forwards(nodes: &[Swarm<Behaviour>], from: usize, to: usize) -> bool {
    nodes[from].behaviour().multicast.as_ref().unwrap().mesh().contains(nodes[to].local_peer_id())
}

fn publish(node: &mut Swarm<Behaviour>, bytes: &[u8]) {
    node.behaviour_mut().execute(Output::MulticastPublish(bytes.to_vec()));
}

/// Decides on a message that the node has received.
fn judge(node: &mut Swarm<Behaviour>, bytes: &[u8], verdict: Verdict) {
    let (message, from) = find_message(node, bytes).unwrap();
    node.behaviour_mut().execute(Output::MulticastVerdict { message, from, verdict });
}

#[test]
fn multicast_reaches_only_leaders_and_only_after_a_verdict() {
    neblo_testing::run(async |net| {
        reach_only_leaders(vec![start(&net).await, start(&net).await, start(&net).await, start(&net).await]).await;
    });
}

/// gossipsub keeps a mesh only in real time.
#[tokio::test]
async fn the_multicast_works_with_a_mesh_and_lazy_negotiation() {
    reach_only_leaders(vec![tcp().await, tcp().await, tcp().await, tcp().await]).await;
}

async fn reach_only_leaders(mut nodes: Vec<Swarm<Behaviour>>) {
    for node in &mut nodes {
        node.behaviour_mut().execute(Output::MulticastMember(true));
    }
    // The last peer is connected, but not named as a leader.
    hold(&mut nodes, 0, 3).await;
    link(&mut nodes, &[[0, 1], [1, 2]]).await;

    // Messages stay in order, so the first one would arrive before the second one if it needed no verdict.
    let (first, second) = (b"who has it?", b"who else?");
    publish(&mut nodes[0], first);
    publish(&mut nodes[0], second);
    run(&mut nodes, |nodes| {
        find_message(&mut nodes[1], first).is_some() && find_message(&mut nodes[1], second).is_some()
    })
    .await;
    judge(&mut nodes[1], second, Verdict::Accept);
    run(&mut nodes, |nodes| find_message(&mut nodes[2], second).is_some()).await;
    assert_eq!(find_message(&mut nodes[2], first), None);
    judge(&mut nodes[1], first, Verdict::Accept);
    run(&mut nodes, |nodes| find_message(&mut nodes[2], first).is_some()).await;

    // A closed gate stays silent and works again after reopening.
    set_link(&mut nodes, [0, 1], false).await;
    publish(&mut nodes[0], b"anybody?");
    link(&mut nodes, &[[0, 1]]).await;
    publish(&mut nodes[0], b"and now?");
    run(&mut nodes, |nodes| find_message(&mut nodes[1], b"and now?").is_some()).await;
    assert_eq!(find_message(&mut nodes[1], b"anybody?"), None);
    assert!(!inputs(&mut nodes[3]).iter().any(|input| matches!(input, Input::Multicast { .. })));
}

#[test]
fn a_neighbour_that_sends_rejected_messages_is_silenced_alone() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await, start(&net).await];
        for node in &mut nodes {
            node.behaviour_mut().execute(Output::MulticastMember(true));
        }
        link(&mut nodes, &[[0, 1], [1, 2]]).await;
        let mut judged = 0;
        for nth in 0..6u8 {
            let (bad, good) = ([nth; 40], [nth; 50]);
            publish(&mut nodes[0], &bad);
            publish(&mut nodes[2], &good);
            run(&mut nodes, |nodes| find_message(&mut nodes[1], &good).is_some()).await;
            if nth < 2 {
                run(&mut nodes, |nodes| find_message(&mut nodes[1], &bad).is_some()).await;
            } else {
                while_running(&mut nodes, net.advance(Duration::from_millis(100))).await;
            }
            if let Some((_, from)) = find_message(&mut nodes[1], &bad) {
                assert_eq!(from, *nodes[0].local_peer_id());
                judge(&mut nodes[1], &bad, Verdict::Reject);
                judged += 1;
            }
            judge(&mut nodes[1], &good, Verdict::Accept);
        }
        assert!((2..=4).contains(&judged), "{judged} of six bad messages arrived");
    });
}
