//! Streams over one and several connections, with their early data, limits and ends.

use std::io::ErrorKind;

use futures::channel::oneshot;
use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_protocol::interface::{Answer, Failure, PublicationId, Refusal, StreamHeader};
use neblo_protocol::seal::Keys;

use super::connections::connected_twice;
use super::testnet::start_with;
use super::*;
use crate::swarm::handle::Pending;
use crate::swarm::keys::SwarmKeys;
use crate::swarm::stream::{ConnectCall, OpenStream, StreamPurpose, StreamRequest};
use crate::swarm::{AnonymousStream, Incoming};

const ID: PublicationId = PublicationId([3; 32]);

fn header(link: u64) -> StreamHeader {
    StreamHeader { link: Some(link), ticket: [1; 16], version: 1, download: None, early: false }
}

type Opened = oneshot::Receiver<Result<OpenStream, Failure>>;

/// Requests a stream for a `Connect` command.
fn open(node: &mut Swarm<Behaviour>, next: &Contact<PeerId>) -> Opened {
    open_early(node.behaviour_mut(), next, [9; 32], b"")
}

/// Requests a stream to the publication with this key, and sends early data.
pub(super) fn open_early(behaviour: &mut Behaviour, next: &Contact<PeerId>, key: [u8; 32], early: &[u8]) -> Opened {
    let (reply, stream) = oneshot::channel();
    let connect = ConnectCall { publication: ID, key, ticket: None, early: early.to_vec(), reply, attempt: None };
    let token = behaviour.shared.next_number();
    behaviour.pending.insert(token, Pending::Connect(connect));
    behaviour.execute(Output::StreamOpen { token, stream: token, next: next.clone(), header: header(1) });
    stream
}

/// Returns the stream that a neighbour requested and removes it from the recorded inputs.
fn take_request(node: &mut Swarm<Behaviour>) -> Option<u64> {
    let inputs = inputs(node);
    let at = inputs.iter().position(|input| matches!(input, Input::StreamAsked { .. }))?;
    match inputs.remove(at) {
        Input::StreamAsked { stream, .. } => Some(stream),
        _ => None,
    }
}

/// Waits until a neighbour requests a stream from this node.
pub(super) async fn wait_for_request(nodes: &mut [Swarm<Behaviour>], at: usize) -> u64 {
    let mut stream = None;
    run(nodes, |nodes| {
        stream = stream.or_else(|| take_request(&mut nodes[at]));
        stream.is_some()
    })
    .await;
    stream.unwrap()
}

/// Returns how many bytes each ended stream has carried.
fn list_ended(node: &mut Swarm<Behaviour>) -> Vec<u64> {
    let bytes = |input: &Input<PeerId>| match input {
        Input::StreamEnded { bytes, .. } => Some(*bytes),
        _ => None,
    };
    inputs(node).iter().filter_map(bytes).collect()
}

/// Opens a stream from the first node to the last through all nodes between.
pub(super) async fn chain(
    nodes: &mut [Swarm<Behaviour>],
    incoming: &mut Incoming,
) -> (AnonymousStream, AnonymousStream) {
    let keys = SwarmKeys::new(Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    let opened = open_early(nodes[0].behaviour_mut(), &peers[1], public, b"early");
    let last = nodes.len() - 1;
    for at in 1..last {
        let stream = wait_for_request(nodes, at).await;
        let next = peers[at + 1].clone();
        nodes[at].behaviour_mut().execute(Output::StreamGranted { stream, next, header: header(at as u64 + 1) });
    }
    let stream = wait_for_request(nodes, last).await;
    nodes[last].behaviour_mut().execute(Output::StreamAccepted { stream, publication: ID, secret });
    while_running(nodes, async {
        let requester = async {
            let (stream, is_accepted) = opened.await.unwrap().unwrap().finish().await.unwrap();
            assert!(is_accepted);
            stream
        };
        let publisher = async {
            let stream = incoming.next().await.unwrap();
            assert_eq!(stream.publication, ID);
            let (stream, early) = stream.accept_early().await.unwrap();
            assert_eq!(early, b"early");
            stream
        };
        futures::future::join(requester, publisher).await
    })
    .await
}

async fn transfer(mut nodes: Vec<Swarm<Behaviour>>) {
    let mut incoming = nodes.last().unwrap().behaviour().handle().incoming();
    let (mut a, mut b) = chain(&mut nodes, &mut incoming).await;
    let sent: Vec<u8> = (0..2_000_000u32).map(|at| (at % 251) as u8).collect();
    let mut got = Vec::new();
    while_running(&mut nodes, async {
        let asking = async {
            a.write_all(b"give").await.unwrap();
            a.flush().await.unwrap();
            a.read_to_end(&mut got).await.unwrap();
            a.close().await.unwrap();
            drop(a);
        };
        let giving = async {
            let mut question = [0; 4];
            b.read_exact(&mut question).await.unwrap();
            b.write_all(&sent).await.unwrap();
            b.close().await.unwrap();
            drop(b);
        };
        futures::future::join(asking, giving).await
    })
    .await;
    assert!(got == sent);
    run(&mut nodes, |nodes| nodes.iter_mut().all(|node| list_ended(node).len() == 1)).await;
    let relays = nodes.len() - 2;
    for node in &mut nodes[1..=relays] {
        let bytes = list_ended(node)[0];
        assert!(bytes > 2_000_000 && bytes < 2_200_000, "{bytes}");
        assert_eq!(node.behaviour().handle().relayed_bytes(), bytes);
    }
    assert_eq!(nodes[0].behaviour().handle().relayed_bytes(), 0);
}

#[test]
fn a_stream_is_carried_in_a_testnet() {
    neblo_testing::run(async |net| {
        transfer(vec![start(&net).await, start(&net).await, start(&net).await]).await;
    });
}

#[tokio::test]
async fn a_stream_is_carried_over_three_tcp_relays() {
    transfer(vec![tcp().await, tcp().await, tcp().await, tcp().await, tcp().await]).await;
}

#[test]
fn a_relay_that_dies_cuts_the_stream_on_both_ends() {
    neblo_testing::run(async |net| {
        let mut nodes =
            vec![start_lazy(&net).await, start_lazy(&net).await, start_lazy(&net).await, start_lazy(&net).await];
        let mut incoming = nodes[3].behaviour().handle().incoming();
        let (mut a, mut b) = chain(&mut nodes, &mut incoming).await;
        while_running(&mut nodes, async {
            b.write_all(b"half").await.unwrap();
            b.flush().await.unwrap();
            a.read_exact(&mut [0; 4]).await.unwrap();
        })
        .await;
        drop(nodes.remove(1));
        let (one, other) = while_running(&mut nodes, async {
            let (mut x, mut y) = ([0; 1], [0; 1]);
            futures::future::join(a.read(&mut x), b.read(&mut y)).await
        })
        .await;
        for result in [one, other] {
            let error = result.unwrap_err();
            assert!(
                matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe),
                "{error:?}"
            );
        }
    });
}

/// A stopped relay closes no connection. Its neighbours time out the link, and both ends of the stream notice at once. This works
/// although nobody reads on the far side of that link.
#[test]
fn a_disconnect_ends_all_streams_at_once() {
    neblo_testing::run(async |net| {
        let mut nodes =
            vec![start_lazy(&net).await, start_lazy(&net).await, start_lazy(&net).await, start_lazy(&net).await];
        let mut incoming = nodes[3].behaviour().handle().incoming();
        let (mut a, mut b) = chain(&mut nodes, &mut incoming).await;
        while_running(&mut nodes, async {
            b.write_all(b"half").await.unwrap();
            b.flush().await.unwrap();
            a.read_exact(&mut [0; 4]).await.unwrap();
        })
        .await;
        let stopped = nodes.remove(1);
        let peer = *stopped.local_peer_id();
        for neighbour in &mut nodes[..2] {
            neighbour.behaviour_mut().execute(Output::Disconnect(peer));
        }
        let begun = net.elapsed();
        let (one, other) = while_running(&mut nodes, async {
            let (mut x, mut y) = ([0; 1], [0; 1]);
            futures::future::join(a.read(&mut x), b.read(&mut y)).await
        })
        .await;
        assert!(one.is_err() && other.is_err(), "{one:?} {other:?}");
        assert!(net.elapsed() - begun < Duration::from_secs(2), "{:?}", net.elapsed() - begun);
        drop((a, b));
        run(&mut nodes, |nodes| nodes.iter_mut().all(|node| list_ended(node).len() == 1)).await;
    });
}

/// This happens after hole punching.
#[test]
fn a_stream_takes_the_direct_connection_though_the_lanes_are_on_a_relayed_one() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = connected_twice(&net).await;
        let relayed = nodes[0].behaviour().any_connection(peers[1].peer).unwrap();
        nodes[0].behaviour_mut().peers.get_mut(&peers[1].peer).unwrap().relay(relayed);
        let mut incoming = nodes[1].behaviour().handle().incoming();
        let (mut a, mut b) = chain(&mut nodes, &mut incoming).await;
        assert!(nodes[0].close_connection(relayed));
        run(&mut nodes, |nodes| {
            nodes.iter().all(|node| node.network_info().connection_counters().num_established() == 1)
        })
        .await;
        while_running(&mut nodes, async {
            a.write_all(b"on").await.unwrap();
            a.flush().await.unwrap();
            b.read_exact(&mut [0; 2]).await.unwrap();
        })
        .await;
    });
}

/// The muxer reports nothing when we close the link ourselves.
#[test]
fn a_disconnect_is_an_error_for_a_side_that_only_writes() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peer = *nodes[1].local_peer_id();
        let mut incoming = nodes[1].behaviour().handle().incoming();
        let (mut a, _unread) = chain(&mut nodes, &mut incoming).await;
        let chunk = vec![7; 1 << 16];
        // Write until the stream blocks.
        let clock = nodes[0].behaviour().shared.clock.clone();
        let full = async { while clock.timeout(Duration::from_millis(300), a.write_all(&chunk)).await.is_ok() {} };
        while_running(&mut nodes, full).await;
        let writes = tokio::spawn(async move { a.write_all(&chunk).await });
        // Let the write block.
        tokio::task::yield_now().await;
        nodes[0].behaviour_mut().execute(Output::Disconnect(peer));
        assert!(while_running(&mut nodes, writes).await.unwrap().is_err());
    });
}

#[test]
fn one_end_that_goes_away_ends_the_stream_everywhere() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await, start(&net).await];
        let mut incoming = nodes[2].behaviour().handle().incoming();
        let (a, mut b) = chain(&mut nodes, &mut incoming).await;
        drop(a);
        let cut = while_running(&mut nodes, async { b.read(&mut [0; 1]).await }).await;
        assert!(cut.is_err());
        drop(b);
        run(&mut nodes, |nodes| nodes.iter_mut().all(|node| list_ended(node).len() == 1)).await;
    });
}

/// Acts as a node that tries no other stream.
fn give_up(node: &mut Swarm<Behaviour>) {
    let refused: Vec<_> = inputs(node).extract_if(.., |input| matches!(input, Input::StreamRefused { .. })).collect();
    for input in refused {
        if let Input::StreamRefused { token, reason } = input {
            let answer = Answer::Failed(Failure::StreamRefused(reason));
            node.behaviour_mut().execute(Output::Done { token, answer });
        }
    }
}

async fn wait_for_refusal(nodes: &mut [Swarm<Behaviour>], mut stream: Opened) -> Refusal {
    let mut answer = None;
    run(nodes, |nodes| {
        give_up(&mut nodes[0]);
        answer = answer.take().or_else(|| stream.try_recv().unwrap());
        answer.is_some()
    })
    .await;
    match answer.unwrap() {
        Err(Failure::StreamRefused(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_refusal_reaches_the_requester_over_the_relay() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        for reason in [Refusal::Unknown, Refusal::Withdrawn, Refusal::Full] {
            let opened = open(&mut nodes[0], &peers[1]);
            let stream = wait_for_request(&mut nodes, 1).await;
            let next = peers[2].clone();
            nodes[1].behaviour_mut().execute(Output::StreamGranted { stream, next, header: header(2) });
            let stream = wait_for_request(&mut nodes, 2).await;
            nodes[2].behaviour_mut().execute(Output::StreamRefused { stream, reason });
            assert_eq!(wait_for_refusal(&mut nodes, opened).await, reason);
        }
        run(&mut nodes, |nodes| list_ended(&mut nodes[0]).len() == 3 && list_ended(&mut nodes[1]).len() == 3).await;
    });
}

#[test]
fn a_relay_reports_a_missing_next_hop() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        let nobody = Contact::new(PeerId::random(), vec![net.add_machine().address().to_vec()]);
        let opened = open(&mut nodes[0], &peers[1]);
        let stream = wait_for_request(&mut nodes, 1).await;
        nodes[1].behaviour_mut().execute(Output::StreamGranted { stream, next: nobody.clone(), header: header(2) });
        assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Unreachable);
        let opened = open(&mut nodes[0], &nobody);
        assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Unreachable);
        run(&mut nodes, |nodes| list_ended(&mut nodes[0]).len() == 2 && list_ended(&mut nodes[1]).len() == 1).await;
    });
}

#[test]
fn without_a_listener_a_stream_is_refused() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let next = contact(&nodes[1]);
        let opened = open(&mut nodes[0], &next);
        let stream = wait_for_request(&mut nodes, 1).await;
        nodes[1].behaviour_mut().execute(Output::StreamAccepted { stream, publication: ID, secret: [1; 32] });
        assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Withdrawn);
    });
}

#[test]
fn a_publisher_accepts_a_first_message_only_on_the_stream_whose_ticket_it_names() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let mut incoming = nodes[1].behaviour().handle().incoming();
        let (secret, key) = SwarmKeys::new(Keypair::generate_ed25519()).generate(&mut rand::rng());
        for ticket in [header(1).ticket, [2; 16]] {
            let (reply, opened) = oneshot::channel();
            let early = b"early".to_vec();
            let mut connect = ConnectCall { publication: ID, key, ticket: Some(ticket), early, reply, attempt: None };
            let next = contact(&nodes[1]);
            let requester = nodes[0].behaviour_mut();
            let token = requester.shared.next_number();
            let attempt = connect.start_attempt(token, token, requester.shared.clone(), requester.answer_within);
            requester.pending.insert(token, Pending::Connect(connect));
            let purpose = StreamPurpose::Connect(attempt.unwrap());
            let guard = requester.create_end_guard(token);
            requester.request_stream(&next, StreamRequest { header: header(1), purpose, guard });
            let stream = wait_for_request(&mut nodes, 1).await;
            nodes[1].behaviour_mut().execute(Output::StreamAccepted { stream, publication: ID, secret });
            let opening = async { opened.await.unwrap().unwrap().finish().await };
            let accepting = async { incoming.next().await.unwrap().accept_early().await };
            let (_, accepted) = while_running(&mut nodes, futures::future::join(opening, accepting)).await;
            assert_eq!(accepted.is_ok(), ticket == header(1).ticket);
        }
    });
}

#[test]
fn more_streams_than_a_neighbour_may_have_are_refused() {
    neblo_testing::run(async |net| {
        let config = Config::default().with_max_streams_per_neighbour(32);
        let mut nodes = vec![start(&net).await, start_with(&net, None, config, |swarm| swarm).await];
        let next = contact(&nodes[1]);
        let usual = std::mem::replace(&mut nodes[0].behaviour_mut().answer_within, Duration::from_secs(1));
        let mut streams = Vec::new();
        for _ in 0..32 {
            streams.push(open(&mut nodes[0], &next));
            wait_for_request(&mut nodes, 1).await;
        }
        nodes[0].behaviour_mut().answer_within = usual;
        let opened = open(&mut nodes[0], &next);
        assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Full);
        // The neighbour never decides on the others, so the requester gives them up.
        for opened in streams {
            assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Unreachable);
        }
        // The neighbour does so itself, and then has room again.
        nodes[1].behaviour_mut().answer_within = Duration::ZERO;
        run(&mut nodes, |nodes| list_ended(&mut nodes[1]).len() == 32).await;
        nodes[1].behaviour_mut().answer_within = usual;
        let opened = open(&mut nodes[0], &next);
        let stream = wait_for_request(&mut nodes, 1).await;
        nodes[1].behaviour_mut().execute(Output::StreamRefused { stream, reason: Refusal::Unknown });
        assert_eq!(wait_for_refusal(&mut nodes, opened).await, Refusal::Unknown);
    });
}

/// Starts a node and a peer that opens a stream with these bytes and never says Hello.
async fn send_first_bytes(net: &Testnet, bytes: &'static [u8]) -> ([Swarm<Behaviour>; 1], PeerId) {
    let mut node = start(net).await;
    let mut stranger = net.add_machine().create_swarm(libp2p_stream::Behaviour::new());
    let (me, peer) = (*node.local_peer_id(), *stranger.local_peer_id());
    stranger.dial(node.external_addresses().next().unwrap().clone()).unwrap();
    let name = format!("/neblo/1/{}/data", Config::default().with_join_cost(0).network_hash());
    let mut control = stranger.behaviour().new_control();
    let said = async {
        while !stranger.is_connected(&me) {
            stranger.select_next_some().await;
        }
        let task = tokio::spawn(async move {
            let name = libp2p_swarm::StreamProtocol::try_from_owned(name).unwrap();
            let mut stream = control.open_stream(me, name).await.unwrap();
            stream.write_all(bytes).await.unwrap();
            // Either this peer ends the stream, or our node closes the connection.
            let _closed = stream.close().await;
            let _ended = stream.read_to_end(&mut Vec::new()).await;
        });
        let swarm = async { while let Some(_polled) = stranger.next().await {} };
        select(std::pin::pin!(task), std::pin::pin!(swarm)).await;
    };
    while_running(std::slice::from_mut(&mut node), said).await;
    ([node], peer)
}

#[test]
fn an_invalid_header_closes_the_connection_and_is_counted() {
    neblo_testing::run(async |net| {
        for bytes in [&b"\x05hello"[..], b"\xff\xff", b"\x00", b"\x81\x10"] {
            let (mut nodes, peer) = send_first_bytes(&net, bytes).await;
            run(&mut nodes, |nodes| counter(&nodes[0], "violations") == 1 && !nodes[0].is_connected(&peer)).await;
        }
        // A cut stream is no violation, because any node on the way may have cut it.
        let (mut nodes, _) = send_first_bytes(&net, b"\x05he").await;
        while_running(&mut nodes, net.advance(Duration::from_millis(300))).await;
        assert_eq!(counter(&nodes[0], "violations"), 0);
    });
}

#[test]
fn urgent_frames_pass_a_saturated_stream() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        let mut incoming = nodes[2].behaviour().handle().incoming();
        let (mut a, mut b) = chain(&mut nodes, &mut incoming).await;
        let flood = tokio::spawn(async move {
            let chunk = vec![7; 1 << 20];
            while b.write_all(&chunk).await.is_ok() {}
        });
        let drain = tokio::spawn(async move {
            let mut buf = vec![0; 1 << 18];
            while a.read(&mut buf).await.is_ok() {}
        });
        let mut slowest = Duration::ZERO;
        for nonce in 0..50 {
            let start = net.elapsed();
            send(&mut nodes[1], &peers[2], Lane::Urgent, probe(nonce));
            run(&mut nodes, |nodes| nonces(&mut nodes[2], peers[1].peer).last() == Some(&nonce)).await;
            slowest = slowest.max(net.elapsed() - start);
        }
        assert!(nodes[1].behaviour().handle().relayed_bytes() > 0);
        assert!(slowest < Duration::from_secs(2), "{slowest:?}");
        flood.abort();
        drain.abort();
    });
}

/// Refuses all streams that neighbours have requested.
fn refuse_requests(node: &mut Swarm<Behaviour>) {
    while let Some(stream) = take_request(node) {
        node.behaviour_mut().execute(Output::StreamRefused { stream, reason: Refusal::Unknown });
    }
}

/// A node may open a stream before the leader has answered, and another one afterwards.
#[test]
fn a_second_request_for_one_call_replaces_the_first() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let next = contact(&nodes[1]);
        let mut opened = open(&mut nodes[0], &next);
        let first = wait_for_request(&mut nodes, 1).await;
        let behaviour = nodes[0].behaviour_mut();
        let token = *behaviour.pending.keys().next().unwrap();
        behaviour.execute(Output::StreamOpen { token, stream: 1 << 40, next, header: header(1) });
        let second = wait_for_request(&mut nodes, 1).await;
        run(&mut nodes, |nodes| list_ended(&mut nodes[0]).len() == 1).await;
        // Nobody waits for the first stream, so the node does not hear that it was refused.
        nodes[1].behaviour_mut().execute(Output::StreamRefused { stream: first, reason: Refusal::Unknown });
        nodes[1].behaviour_mut().execute(Output::StreamRefused { stream: second, reason: Refusal::Full });
        let is_refusal = |input: &Input<PeerId>| matches!(input, Input::StreamRefused { .. });
        run(&mut nodes, |nodes| inputs(&mut nodes[0]).iter().any(is_refusal)).await;
        assert_eq!(inputs(&mut nodes[0]).iter().filter(|input| is_refusal(input)).count(), 1);
        assert!(opened.try_recv().unwrap().is_none());
        give_up(&mut nodes[0]);
        assert!(matches!(opened.try_recv().unwrap(), Some(Err(Failure::StreamRefused(Refusal::Full)))));
    });
}

#[test]
fn cancelled_streams_do_no_harm() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let next = contact(&nodes[1]);
        for _ in 0..20 {
            drop(open(&mut nodes[0], &next));
            let mut opened = open(&mut nodes[0], &next);
            let mut answer = None;
            run(&mut nodes, |nodes| {
                refuse_requests(&mut nodes[1]);
                give_up(&mut nodes[0]);
                answer = answer.take().or_else(|| opened.try_recv().unwrap());
                answer.is_some()
            })
            .await;
            assert!(matches!(answer, Some(Err(Failure::StreamRefused(Refusal::Unknown)))));
        }
        run(&mut nodes, |nodes| {
            refuse_requests(&mut nodes[1]);
            list_ended(&mut nodes[0]).len() == 40
        })
        .await;
    });
}

/// Otherwise a peer that requests streams and disconnects would keep the connection's mailbox and its content alive forever.
#[test]
fn a_stream_that_is_refused_after_its_connection_ended_keeps_nothing() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        let opened = open(&mut nodes[0], &peers[1]);
        let stream = wait_for_request(&mut nodes, 1).await;
        let connection = nodes[1].behaviour().any_connection(peers[0].peer).unwrap();
        let mailbox = std::sync::Arc::downgrade(nodes[1].behaviour().mailbox(peers[0].peer, connection).unwrap());
        drop(opened);
        let connection = nodes[0].behaviour().any_connection(peers[1].peer).unwrap();
        assert!(nodes[0].close_connection(connection));
        // Wait until the handler has ended. The behaviour does not know yet.
        net.wait_until(async || mailbox.strong_count() <= 1).await;
        nodes[1].behaviour_mut().execute(Output::StreamRefused { stream, reason: Refusal::Unknown });
        run(&mut nodes, |nodes| !nodes[1].is_connected(&peers[0].peer)).await;
        assert_eq!(mailbox.strong_count(), 0);
    });
}
