use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use libp2p::kad::{self, store::MemoryStore, store::RecordStore};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::DialError;
use libp2p::{Multiaddr, TransportError, identify};
use neblo_behaviour::net::Address;
use neblo_testing::{run, run_seeds};

use super::*;

/// libp2p's own timers count real time. This one is out of a test's reach.
const HOUR: Duration = Duration::from_secs(3600);

/// Runs the example's swarms until one hears these news. They must not lose each other.
async fn expect_news(swarms: &mut [Swarm<Stock>; 2], expected: &str) {
    loop {
        let (event, at, _) = select_all(swarms.iter_mut().map(StreamExt::select_next_some)).await;
        assert!(!matches!(event, SwarmEvent::ConnectionClosed { num_established: 0, .. }), "{event:?}");
        if let SwarmEvent::Behaviour(StockEvent::Gossip(Gossip::Message { message, .. })) = &event {
            assert!(swarms.iter().all(|swarm| message.source != Some(*swarm.local_peer_id())));
        }
        if handle_event(&mut swarms[at], event).is_some_and(|news| news == expected) {
            return;
        }
    }
}

#[test]
fn both_protocols_outlive_three_leaves_and_a_killed_leader() {
    run_seeds(example_nodes::list_seeds(), async |net| {
        let nodes = net.start_nodes(8).await;
        let (ends, losses) = example_nodes::plan_losses(&net, &nodes).await;
        let mut swarms = ends.map(|neblo| create_swarm(neblo).unwrap());
        expect_news(&mut swarms, "HELLO").await;
        let peer = *swarms[0].local_peer_id();
        for (round, loss) in losses.into_iter().enumerate() {
            loss.happen().await;
            swarms[1].behaviour_mut().calls.send_request(&peer, format!("round {round}"));
            expect_news(&mut swarms, &format!("ROUND {round}")).await;
        }
    });
}

/// The behaviours of libp2p's chat and key-value store, with discovery in place of mDNS.
#[derive(NetworkBehaviour)]
struct ChatAndStore {
    mdns: discovery::Behaviour,
    gossipsub: gossipsub::Behaviour,
    kademlia: kad::Behaviour<MemoryStore>,
}

fn start_chat_and_store(neblo: &Handle) -> Swarm<ChatAndStore> {
    let create = |key: &Keypair| {
        let (peer, signed) = (key.public().to_peer_id(), gossipsub::MessageAuthenticity::Signed(key.clone()));
        ChatAndStore {
            mdns: discovery::Behaviour::new(neblo, "stock", peer).unwrap(),
            gossipsub: gossipsub::Behaviour::new(signed, Default::default()).unwrap(),
            kademlia: kad::Behaviour::new(peer, MemoryStore::new(peer)),
        }
    };
    let builder = SwarmBuilder::with_new_identity().with_tokio();
    let builder = builder.with_other_transport(|key| Transport::new(neblo, key)).unwrap();
    let builder = builder.with_behaviour(create).unwrap();
    let builder = builder.with_swarm_config(|config| config.with_idle_connection_timeout(HOUR));
    let mut swarm = builder.with_connection_timeout(HOUR).build();
    swarm.behaviour_mut().gossipsub.subscribe(&IdentTopic::new("chat")).unwrap();
    swarm.listen_on("/unix/stock.neblo".parse().unwrap()).unwrap();
    swarm
}

/// Runs the swarms as those programs do, until an event of one is the expected one.
async fn run_until(swarms: &mut [Swarm<ChatAndStore>], mut is_expected: impl FnMut(usize, ChatAndStoreEvent) -> bool) {
    loop {
        let (event, at, _) = select_all(swarms.iter_mut().map(StreamExt::select_next_some)).await;
        let Ok(event) = event.try_into_behaviour_event() else { continue };
        if let ChatAndStoreEvent::Mdns(Discovered(found)) = &event {
            for (peer, address) in found {
                swarms[at].behaviour_mut().gossipsub.add_explicit_peer(peer);
                swarms[at].behaviour_mut().kademlia.add_address(peer, address.clone());
            }
        }
        if is_expected(at, event) {
            return;
        }
    }
}

#[test]
fn a_stock_chat_and_store_find_their_peers_and_a_latecomer_and_notice_a_leave() {
    run_seeds(0..3, async |net| {
        let members = net.start_circle(5).await;
        let mut swarms = Vec::new();
        for member in &members[1..4] {
            let mut missing = 2 * swarms.len();
            swarms.push(start_chat_and_store(member.handle()));
            if missing > 0 {
                run_until(&mut swarms, |_, event| {
                    missing -= usize::from(matches!(event, ChatAndStoreEvent::Gossipsub(Gossip::Subscribed { .. })));
                    missing == 0
                })
                .await;
            }
        }
        swarms[2].behaviour_mut().gossipsub.publish(IdentTopic::new("chat"), "hi").unwrap();
        run_until(&mut swarms, |at, it| at == 0 && matches!(it, ChatAndStoreEvent::Gossipsub(Gossip::Message { .. })))
            .await;

        let record = kad::Record::new(b"key".to_vec(), b"value".to_vec());
        swarms[0].behaviour_mut().kademlia.put_record(record.clone(), kad::Quorum::One).unwrap();
        run_until(&mut swarms, |_, event| {
            let ChatAndStoreEvent::Kademlia(kad::Event::OutboundQueryProgressed { result, .. }) = event else {
                return false;
            };
            matches!(result, kad::QueryResult::PutRecord(stored) if stored.clone().map(|_| true).unwrap())
        })
        .await;
        let has_record =
            |swarm: &mut Swarm<ChatAndStore>| swarm.behaviour_mut().kademlia.store_mut().get(&record.key).is_some();
        assert!(swarms[1..].iter_mut().any(has_record));

        let gone = *swarms.pop().unwrap().local_peer_id();
        members[3].stop().await;
        run_until(
            &mut swarms,
            |_, it| matches!(it, ChatAndStoreEvent::Mdns(discovery::Event::Expired(all)) if all[0].0 == gone),
        )
        .await;
    });
}

#[test]
fn a_swarm_that_starts_among_three_listens_when_the_fourth_comes() {
    run(async |net| {
        let mut members = net.start_circle(4).await;
        members[3].stop().await;
        net.advance(Duration::from_secs(30)).await;
        let neblo = members[0].handle().clone();
        let listening = tokio::spawn(async move { listen_anew(&neblo).await.1 });
        net.advance(Duration::from_secs(120)).await;
        assert!(!listening.is_finished());
        members[3].restart().await;
        Address::try_from(&listening.await.unwrap()).unwrap();
    });
}

#[derive(NetworkBehaviour)]
struct More {
    kad: kad::Behaviour<MemoryStore>,
    identify: identify::Behaviour,
    streams: libp2p_stream::Behaviour,
}

async fn listen(neblo: &Handle, key: Keypair) -> (Swarm<More>, Multiaddr) {
    let peer = key.public().to_peer_id();
    let mut kad = kad::Behaviour::new(peer, MemoryStore::new(peer));
    kad.set_mode(Some(kad::Mode::Server));
    let identify = identify::Behaviour::new(identify::Config::new("/more/1".into(), key.public()));
    let builder = SwarmBuilder::with_existing_identity(key).with_tokio();
    let builder = builder.with_other_transport(|key| Transport::new(neblo, key)).unwrap();
    let builder = builder.with_behaviour(|_| More { kad, identify, streams: Default::default() }).unwrap();
    let builder = builder.with_swarm_config(|config| config.with_idle_connection_timeout(HOUR));
    let mut swarm = builder.with_connection_timeout(HOUR).build();
    swarm.listen_on("/unix/more.neblo".parse().unwrap()).unwrap();
    loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            return (swarm, address);
        }
    }
}

async fn listen_anew(neblo: &Handle) -> (Swarm<More>, Multiaddr) {
    listen(neblo, Keypair::generate_ed25519()).await
}

#[test]
fn kademlia_finds_a_record_through_a_third_peer_and_streams_reach_its_holder() {
    run(async |net| {
        let nodes = net.start_nodes(6).await;
        let (mut holder, far) = listen_anew(nodes[1].handle()).await;
        let (mut middle, near) = listen_anew(nodes[2].handle()).await;
        let (mut seeker, _) = listen_anew(nodes[3].handle()).await;
        let (peer, protocol) = (*holder.local_peer_id(), StreamProtocol::new("/bytes/1"));
        let record = kad::Record::new(b"key".to_vec(), b"value".to_vec());
        holder.behaviour_mut().kad.store_mut().put(record.clone()).unwrap();
        let mut incoming = holder.behaviour().streams.new_control().accept(protocol.clone()).unwrap();
        middle.behaviour_mut().kad.add_address(&peer, far);
        seeker.behaviour_mut().kad.add_address(middle.local_peer_id(), near);
        for swarm in [holder, middle] {
            tokio::spawn(swarm.for_each(async |_| ()));
        }
        seeker.behaviour_mut().kad.get_record(record.key.clone());
        let found = loop {
            if let SwarmEvent::Behaviour(MoreEvent::Kad(kad::Event::OutboundQueryProgressed { result, .. })) =
                seeker.select_next_some().await
                && let kad::QueryResult::GetRecord(found) = result
            {
                break found.unwrap();
            }
        };
        assert!(matches!(found, kad::GetRecordOk::FoundRecord(found) if found.record.value == record.value));

        let mut control = seeker.behaviour().streams.new_control();
        tokio::spawn(seeker.for_each(async |_| ()));
        let (mut stream, sent, mut arrived) =
            (control.open_stream(peer, protocol).await.unwrap(), vec![7; 600_000], vec![]);
        let writing = async { stream.write_all(&sent).await.and(stream.close().await).unwrap() };
        tokio::join!(writing, async { incoming.next().await.unwrap().1.read_to_end(&mut arrived).await.unwrap() });
        assert!(arrived == sent);
    });
}

#[test]
fn no_ip_address_is_dialled_or_told() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (server, address) = listen_anew(nodes[1].handle()).await;
        let (mut client, _) = listen_anew(nodes[2].handle()).await;
        assert_eq!(address.to_string().parse::<Multiaddr>().unwrap(), address);
        for ip in [nodes[1].address(), "/dns/localhost/tcp/1".parse().unwrap()] {
            assert!(matches!(client.listen_on(ip.clone()), Err(TransportError::MultiaddrNotSupported(_))));
            client.dial(ip).unwrap();
            let SwarmEvent::OutgoingConnectionError { error, .. } = client.select_next_some().await else { panic!() };
            assert!(
                matches!(error, DialError::Transport(all) if matches!(all[0].1, TransportError::MultiaddrNotSupported(_)))
            );
        }
        client.dial(address.clone().with(Protocol::P2p(*server.local_peer_id()))).unwrap();
        tokio::spawn(server.for_each(async |_| ()));
        let told = loop {
            if let SwarmEvent::Behaviour(MoreEvent::Identify(identify::Event::Received { info, .. })) =
                client.select_next_some().await
            {
                break info;
            }
        };
        assert_eq!((told.listen_addrs, told.observed_addr), (vec![address], Multiaddr::empty()));
    });
}

#[test]
fn the_inner_swarm_has_a_key_of_its_own_and_its_address_follows_that() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let refusal = Transport::new(nodes[1].handle(), nodes[1].identity()).unwrap_err();
        assert!(refusal.to_string().contains("own key"), "{refusal}");
        let key = Keypair::generate_ed25519();
        let (_, first) = listen(nodes[1].handle(), key.clone()).await;
        assert_eq!(listen(nodes[2].handle(), key).await.1, first, "a key that the program brings");
        let (_, other) = listen_anew(nodes[1].handle()).await;
        assert_ne!(Address::try_from(&other).unwrap(), Address::try_from(&first).unwrap());
    });
}

#[test]
fn a_listener_cannot_pose_as_the_swarm_to_which_it_passes_a_handshake() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let (server, address) = listen_anew(nodes[1].handle()).await;
        let (mut client, _) = listen_anew(nodes[2].handle()).await;
        let mut impostor = nodes[3].handle().listen("impostor").await.unwrap();
        client.dial(impostor.address().to_multiaddr().with(Protocol::P2p(*server.local_peer_id()))).unwrap();
        tokio::spawn(server.for_each(async |_| ()));
        let onward = nodes[3].handle().dial(&Address::try_from(&address).unwrap()).await.unwrap();
        tokio::spawn(async move {
            let (from_client, mut to_client) = impostor.accept_stream().await.unwrap().split();
            let (from_server, mut to_server) = onward.open_stream().await.unwrap().split();
            tokio::join!(futures::io::copy(from_client, &mut to_server), futures::io::copy(from_server, &mut to_client))
        });
        loop {
            match client.select_next_some().await {
                SwarmEvent::ConnectionEstablished { .. } => panic!("the client takes the impostor for the server"),
                SwarmEvent::OutgoingConnectionError { error, .. } => {
                    break assert!(format!("{error:?}").contains("ecrypt"), "{error:?}");
                }
                _ => {}
            }
        }
    });
}

#[test]
fn the_program_runs_by_itself() {
    let output = example_nodes::capture_output(main);
    assert!(output.contains("a swarm hears HELLO"), "{output}");
    assert!(include_str!("main.rs").lines().count() <= 70, "a newcomer reads it at a glance");
}
