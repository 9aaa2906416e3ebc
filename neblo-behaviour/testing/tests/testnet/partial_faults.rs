//! Faults that only one end of a connection notices, or neither.
//!
//! Most of these tests use the bare transport. So no behaviour closes or dials a connection.

use futures::StreamExt;
use futures::future::poll_fn;
use libp2p::core::Endpoint;
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportEvent};
use libp2p::swarm::{SwarmEvent, dummy};
use libp2p::{Multiaddr, Swarm, Transport};
use neblo_behaviour::internal::HandleExt;
use neblo_testing::Machine;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::links::{measure_round_trip, start_pair};
use super::*;

/// Time after which the kit gives up a silent connection by default.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(40);

/// One end of a connection with one stream.
struct End {
    machine: Machine,
    stream: SubstreamBox,
    /// Polls the connection, until that ends. Aborting it closes the connection.
    task: JoinHandle<()>,
}

impl End {
    fn new(machine: Machine, stream: SubstreamBox, mut muxer: StreamMuxerBox) -> Self {
        let task = tokio::spawn(async move { while poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await.is_ok() {} });
        Self { machine, stream, task }
    }

    async fn send(&mut self) {
        self.stream.write_all(b"!").await.unwrap();
    }

    /// Returns whether a byte arrives within a second.
    async fn receive(&mut self) -> bool {
        matches!(timeout(SECOND, self.stream.read_exact(&mut [0])).await, Ok(Ok(())))
    }

    /// Returns the whole seconds until its connection ends.
    async fn wait_for_end(&self, net: &Testnet) -> u64 {
        net.wait_until(async || self.task.is_finished()).await.as_secs()
    }
}

/// Connects two new machines.
async fn connect(net: &Testnet) -> [End; 2] {
    let [caller, server] = [net.add_machine(), net.add_machine()];
    let mut listener = server.create_transport(server.peer_id());
    listener.listen_on(ListenerId::next(), server.address()).unwrap();
    let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    let dial = caller.create_transport(caller.peer_id()).dial(server.address(), options).unwrap();
    let (_, mut near) = dial.await.unwrap();
    let (_, mut far) = loop {
        if let Some(TransportEvent::Incoming { upgrade, .. }) = listener.next().await {
            break upgrade.await.unwrap();
        }
    };
    let outbound = poll_fn(|cx| near.poll_outbound_unpin(cx)).await.unwrap();
    let mut caller = End::new(caller, outbound, near);
    caller.send().await;
    let inbound = poll_fn(|cx| far.poll_inbound_unpin(cx)).await.unwrap();
    let mut server = End::new(server, inbound, far);
    assert!(server.receive().await);
    [caller, server]
}

/// Returns whether a new machine can dial an address.
async fn can_dial(net: &Testnet, address: Multiaddr) -> bool {
    let machine = net.add_machine();
    let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    machine.create_transport(machine.peer_id()).dial(address, options).unwrap().await.is_ok()
}

#[test]
fn a_one_way_cut_holds_the_bytes_of_one_direction_until_it_heals() {
    run(async |net| {
        let [mut one, mut other] = connect(&net).await;
        net.cut_one_way(&one.machine, &other.machine);
        one.send().await;
        other.send().await;
        assert!(one.receive().await);
        assert!(!other.receive().await);
        net.advance(HOUR).await;
        net.heal(&other.machine, &one.machine);
        assert!(other.receive().await);
    });
}

#[test]
fn a_connection_outlasts_a_cut_only_until_the_silence_timeout() {
    run(async |net| {
        net.set_silence_timeout(MINUTE);
        let [mut one, mut other] = connect(&net).await;
        net.cut(&one.machine, &other.machine);
        one.send().await;
        net.advance(MINUTE - SECOND).await;
        net.heal(&one.machine, &other.machine);
        assert!(other.receive().await);

        net.cut(&one.machine, &other.machine);
        assert_eq!(one.wait_for_end(&net).await, 60);
        assert_eq!(other.wait_for_end(&net).await, 0);
    });
}

#[test]
fn a_reset_ends_a_connection_at_one_end_only() {
    run(async |net| {
        let [mut one, mut other] = connect(&net).await;
        one.send().await;
        net.reset_connections(&one.machine, &other.machine);
        assert_eq!(one.wait_for_end(&net).await, 0);
        assert!(!other.receive().await);
        net.advance(SILENCE_TIMEOUT - 2 * SECOND).await;
        assert!(!other.task.is_finished());
        assert!(other.wait_for_end(&net).await <= 1);
    });
}

#[test]
fn a_lossy_close_drops_the_waiting_bytes() {
    for is_lossy in [false, true] {
        run(async |net| {
            net.set_lossy_closes(is_lossy);
            let [mut one, mut other] = connect(&net).await;
            one.send().await;
            net.advance(Duration::from_millis(1)).await;
            one.task.abort();
            assert_eq!(other.receive().await, !is_lossy);
            assert_eq!(other.wait_for_end(&net).await, 0);
        });
    }
}

#[test]
fn a_lossy_close_is_lost_at_a_cut() {
    for (is_lossy, seconds) in [(false, 0), (true, 30)] {
        run(async |net| {
            net.set_lossy_closes(is_lossy);
            let [one, other] = connect(&net).await;
            net.cut(&one.machine, &other.machine);
            one.task.abort();
            net.advance(10 * SECOND).await;
            net.heal(&one.machine, &other.machine);
            assert_eq!(other.wait_for_end(&net).await, seconds);
        });
    }
}

#[test]
fn a_new_address_silences_the_connections_of_its_machine() {
    run(async |net| {
        let [mut one, mut other] = connect(&net).await;
        net.change_address(&one.machine);
        one.send().await;
        other.send().await;
        assert_eq!(one.wait_for_end(&net).await, SILENCE_TIMEOUT.as_secs());
        assert_eq!(other.wait_for_end(&net).await, 0);
        assert!(!one.receive().await && !other.receive().await);
    });
}

/// Waits until a swarm listens on a new address.
async fn wait_for_listener(swarm: &mut Swarm<dummy::Behaviour>) {
    while !matches!(swarm.select_next_some().await, SwarmEvent::NewListenAddr { .. }) {}
}

#[test]
fn a_swarm_listens_only_on_the_new_address() {
    run(async |net| {
        let machine = net.add_machine();
        let former = machine.address();
        let mut swarm = machine.create_swarm(dummy::Behaviour);
        wait_for_listener(&mut swarm).await;
        net.change_address(&machine);
        wait_for_listener(&mut swarm).await;
        let listening: Vec<_> =
            swarm.listeners().map(|address| address.clone().with_p2p(machine.peer_id()).unwrap()).collect();
        assert_eq!(listening, [machine.address()]);
        assert!(!can_dial(&net, former).await);
        assert!(can_dial(&net, machine.address()).await);
    });
}

#[test]
fn a_stalled_event_loop_answers_when_it_goes_on() {
    run(async |net| {
        let nodes = start_pair(&net).await;
        measure_round_trip(&net, &nodes).await;
        nodes[1].stall_event_loop(SECOND);
        let began = net.elapsed();
        nodes[1].handle().status().await.unwrap();
        assert_eq!(net.elapsed() - began, SECOND);
        assert_eq!(measure_round_trip(&net, &nodes).await, Duration::from_millis(10));
    });
}

#[test]
fn a_node_takes_the_options_of_its_machine() {
    run(async |net| {
        let mut machine = net.add_machine();
        machine.configure(|config| config.with_network("another"));
        let stranger = net.start_node_on(machine).await;
        let known = net.start_nodes(1).await;
        assert_eq!(stranger.handle().subscribe(vec![known[0].address()]).await, Err(Failure::NoBootstrap));
    });
}

#[test]
fn nodes_take_the_options_of_the_binding() {
    run(async |net| {
        net.configure_binding(|binding| binding.with_relay_rate(Some(4_096)));
        assert_eq!(net.start_unjoined_node().await.handle().relay_rate(), Some(4_096));
    });
}
