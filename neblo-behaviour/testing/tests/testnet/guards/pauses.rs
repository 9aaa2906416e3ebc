//! What listeners show in the catalogue and below four people, and when the consent of a post ends.

use futures::StreamExt;
use libp2p::core::transport::ListenerId;
use libp2p::identity::Keypair;
use neblo_behaviour::net::{Address, ListenerEvent, Pause, Transport, discovery};

use super::*;

fn create_transport(member: &Member) -> Transport {
    Transport::new(member.handle(), &Keypair::generate_ed25519()).unwrap()
}

/// Lets a transport listen until the test ends, and returns its address.
async fn listen(transport: Transport) -> Address {
    let mut transport = libp2p::Transport::boxed(transport);
    let name = "/unix/diary.neblo".parse().unwrap();
    libp2p::Transport::listen_on(&mut transport, ListenerId::next(), name).unwrap();
    let address = transport.select_next_some().await.into_new_address().unwrap();
    tokio::spawn(transport.collect::<Vec<_>>());
    Address::try_from(&address).unwrap()
}

#[test]
fn a_transport_lists_no_name_and_keeps_its_chosen_pause_despite_a_consent() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let (ann, eve) = (&members[1], members[2].handle().clone().with_weak_anonymity(true));
        let plain = listen(create_transport(ann)).await;
        let chosen = listen(create_transport(ann).with_pause(Pause::NewCallers)).await;
        let _listed = ann.handle().listen("diary").await.unwrap();
        let listed = eve.watch_listeners("diary").unwrap().take_until(net.advance(10 * SECOND));
        assert_eq!(listed.count().await, 1);

        ann.handle().allow_weak_anonymity().await.unwrap();
        members[3].stop().await;
        net.advance(30 * SECOND).await;
        eve.dial(&plain).await.unwrap();
        eve.dial(&chosen).await.unwrap_err();
    });
}

/// A row that went with its program would show who has just ended that.
#[test]
fn a_circle_goes_on_listing_a_listener_that_was_dropped() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let listener = members[1].handle().listen("diary").await.unwrap();
        let mut changes = members[2].handle().watch_listeners("diary").unwrap();
        assert_eq!(changes.next().await, Some(ListenerEvent::Added(listener.address().clone())));
        drop(listener);
        assert_eq!(net.clock().timeout(MINUTE, changes.next()).await.ok(), None);
    });
}

#[test]
fn below_four_discovery_pauses_its_open_connections_too() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let _discovery = discovery::Behaviour::new(members[1].handle(), "chat", libp2p::PeerId::random()).unwrap();
        let eve = members[2].handle().clone().with_weak_anonymity(true);
        let listed = eve.watch_listeners("libp2p/chat").unwrap().next().await;
        let Some(ListenerEvent::Added(address)) = listed else { panic!("discovery does not listen") };
        let connection = eve.dial(&address).await.unwrap();
        net.advance(10 * SECOND).await;
        assert!(!connection.is_resuming());
        members[3].stop().await;
        net.advance(MINUTE).await;
        assert!(connection.is_resuming());
    });
}

#[test]
fn the_consent_of_a_post_for_later_ends_with_a_newcomer_or_a_refusal() {
    run(async |net| {
        let members = net.start_circle(2).await;
        members[0].handle().hold_posts(true).await.unwrap();
        let author = members[1].handle().clone().with_weak_anonymity(true);
        let board = author.topic("board").unwrap();
        let count_weak_posts = async || author.details().await.unwrap().weak_posts;
        net.advance(10 * SECOND).await;

        board.post_later("first").await.unwrap();
        assert_eq!(count_weak_posts().await, 1);
        let _newcomer = net.add_member(&members[0]).await;
        net.advance(10 * SECOND).await;
        assert_eq!(count_weak_posts().await, 0, "after a newcomer");

        board.post_later("second").await.unwrap();
        assert_eq!(count_weak_posts().await, 1);
        author.refuse_weak_anonymity().await.unwrap();
        assert_eq!(count_weak_posts().await, 0, "after a refusal");
    });
}
