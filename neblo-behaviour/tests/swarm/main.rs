//! Tests the libp2p binding with real nodes, through its public API. All but `quic` run in a testnet.

mod canary;
mod compose;
mod connections;
mod handlers;
mod messaging;
mod paper;
mod publications;
mod quic;
mod search;
mod services;

use std::time::Duration;

use futures::StreamExt;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm};
use neblo_behaviour::internal::{Announcement, AnonymousStream, HandleExt, Offer};
use neblo_behaviour::{Behaviour, Config, Delivery, Failure, Handle, OverlayAddr};
use neblo_testing::{Node, Testnet, run};

/// A proof of work that is quick to find. By default, each takes 0.3 s of processor time.
const JOIN_COST: u8 = 3;
const MINUTE: Duration = Duration::from_secs(60);

/// Starts nodes with these options, and waits until they form one ring.
async fn network(net: &Testnet, count: usize, config: Config) -> Vec<Node> {
    net.configure(|_| config.with_join_cost(JOIN_COST));
    net.start_nodes(count).await
}

/// Runs swarms with transports of their own, each on a task, and waits until they form one ring.
async fn join_swarms(swarms: Vec<Swarm<Behaviour>>) -> Vec<Handle> {
    let (mut handles, mut known) = (Vec::<Handle>::new(), Vec::<Multiaddr>::new());
    for mut swarm in swarms {
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                break address.with_p2p(*swarm.local_peer_id()).unwrap();
            }
        };
        let handle = swarm.behaviour().handle();
        tokio::spawn(swarm.for_each(async |_| ()));
        handle.subscribe(known.first().cloned().into_iter().collect()).await.unwrap();
        known.push(address);
        handles.push(handle);
    }
    for handle in &handles {
        wait_on_clock_of(handle, async || handle.status().await.unwrap().successors == 8.min(handles.len() - 1)).await;
    }
    handles
}

/// Offers a row in `neblo`'s way, and waits until a leader has it.
async fn announce(handle: &Handle, announcement: Announcement, allow_weak: bool) -> Result<Offer, Failure> {
    let offer = handle.clone().with_weak_anonymity(allow_weak).offer_row(announcement);
    offer.wait_until_held(MINUTE).await.map(|()| offer)
}

/// Opens single anonymous streams, as the transfers of `neblo` do. `serve` gets the far end of each. Returns their row, and the near ends.
async fn open_raw(
    server: &Handle,
    caller: &Handle,
    count: usize,
    serve: impl Fn(AnonymousStream),
) -> (Offer, Vec<AnonymousStream>) {
    let mut incoming = server.incoming();
    let announcement = Announcement { secret: [9; 32], payload: b"raw".to_vec(), expiry_day: u32::MAX };
    let offer = announce(server, announcement, false).await.unwrap();
    caller.ready().await.unwrap();
    let hits = search::find(caller, b"raw").await;
    let mut streams = Vec::new();
    for _ in 0..count {
        let accepting = async { serve(incoming.next().await.unwrap().accept().await.unwrap()) };
        let (near, ()) = futures::join!(caller.connect(&hits[0], false), accepting);
        streams.push(near.unwrap());
    }
    (offer, streams)
}

/// Returns the messages that arrive at a port.
async fn receive_messages(handle: &Handle, port: u16) -> impl futures::Stream<Item = Delivery> + use<> {
    let (mut sender, messages) = futures::channel::mpsc::channel(64);
    let receive = move |_: &Handle, delivery: Delivery| drop(sender.try_send(delivery));
    handle.set_message_receiver(port, receive).await.unwrap();
    messages
}

/// Checks that a condition comes true within a virtual minute.
async fn eventually(net: &Testnet, condition: impl AsyncFnMut() -> bool) {
    let took = net.wait_until(condition).await;
    assert!(took <= MINUTE, "{took:?}");
}

/// Waits for a condition, on a real or a virtual clock.
async fn wait_on_clock_of(handle: &Handle, mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            handle.clock().sleep(Duration::from_millis(100)).await;
        }
    };
    handle.clock().timeout(MINUTE, waiting).await.expect("in time");
}
