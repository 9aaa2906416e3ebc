//! A peer that leaves a connection for a newer one. The old connection may be dead.

use libp2p_core::Transport;
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};

use super::testnet::script_on;
use super::*;

/// Starts a node with an address on each of these machines. Returns it, and its contact at each.
pub(super) async fn start_on(machines: [&neblo_testing::Machine; 2]) -> (Swarm<Behaviour>, Vec<Contact<PeerId>>) {
    let (peer, behaviour) = (machines[0].peer_id(), script_on(machines[0], machines[0].identity(), Config::default()));
    let [one, other] = machines.map(|machine| machine.create_transport(peer));
    let transport = Transport::map(one.or_transport(other), |either, _| either.into_inner());
    let (mut swarm, mut contacts) =
        (Swarm::new(Transport::boxed(transport), behaviour, peer, machines[0].swarm_config()), vec![]);
    for machine in machines {
        contacts.push(Contact::new(peer, vec![listen(&mut swarm, machine.address()).await.to_vec()]));
    }
    (swarm, contacts)
}

#[test]
fn a_peer_with_a_new_address_gets_frames_at_once_and_its_dead_connection_closes() {
    neblo_testing::run(async |net| {
        let (old_line, new_line) = (net.add_machine(), net.add_machine());
        let (moving, addresses) = start_on([&old_line, &new_line]).await;
        let mut nodes = vec![start_lazy(&net).await, moving];
        let (old_address, peers) = (&addresses[0], [contact(&nodes[0]), addresses[1].clone()]);
        send(&mut nodes[0], old_address, Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1]).await;
        send(&mut nodes[1], &Contact::bare(peers[0].peer), Lane::Urgent, probe(2));
        run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [2]).await;
        let old = nodes[1].behaviour().any_connection(peers[0].peer).unwrap();

        net.isolate(&old_line);
        nodes[0].behaviour_mut().execute(Output::Disconnect(peers[1].peer));
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(3));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1, 3]).await;
        let begun = net.elapsed();
        for (nonce, lane) in [(4, Lane::Urgent), (5, Lane::App)] {
            send(&mut nodes[1], &Contact::bare(peers[0].peer), lane, probe(nonce));
            run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer).last() == Some(&nonce)).await;
        }
        assert!(net.elapsed() - begun < Duration::from_secs(3), "{:?}", net.elapsed() - begun);

        // The peer has begun another link, so it has given the old connection up.
        assert_ne!(nodes[1].behaviour().any_connection(peers[0].peer), Some(old));
        send(&mut nodes[1], &Contact::bare(peers[0].peer), Lane::Urgent, probe(6));
        run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [2, 4, 5, 6]).await;
    });
}

/// After simultaneous dials, a peer may leave a connection that still works.
#[test]
fn a_connection_that_answers_its_probe_stays_open() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let [one, other] = [*nodes[0].local_peer_id(), *nodes[1].local_peer_id()];
        let to = contact(&nodes[1]);
        send(&mut nodes[0], &to, Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| has_connected(&mut nodes[0], other)).await;
        let old = nodes[1].behaviour().any_connection(one);
        // The first node believes that this connection is relayed, and leaves it for the next one.
        let relayed = nodes[0].behaviour().any_connection(other).unwrap();
        nodes[0].behaviour_mut().peers.get_mut(&other).unwrap().relay(relayed);
        let addresses = nodes[1].external_addresses().cloned().collect();
        let again = DialOpts::peer_id(other).condition(PeerCondition::Always).addresses(addresses).allocate_new_port();
        nodes[0].dial(again.build()).unwrap();
        let is_probing = |node: &Swarm<Behaviour>| node.behaviour().peers[&one].has_probes();
        run(&mut nodes, |nodes| is_probing(&nodes[1]) && !nonces(&mut nodes[0], other).is_empty()).await;
        let newer = nodes[1].behaviour().peers[&one].direct_frame_connection().unwrap();
        nodes[1].behaviour_mut().peers.get_mut(&one).unwrap().relay(newer);

        let nonce = nonces(&mut nodes[0], other)[0];
        send(&mut nodes[0], &to, Lane::Urgent, Frame::Link(LinkMessage { nonce, answer: true, patient: true }));
        run(&mut nodes, |nodes| !is_probing(&nodes[1])).await;
        assert_eq!(nodes[1].behaviour().any_connection(one), old);
        // It is direct, and the newer one is not, so it carries frames again.
        run(&mut nodes, |nodes| nodes[1].behaviour().peers[&one].direct_frame_connection() == old).await;
    });
}
