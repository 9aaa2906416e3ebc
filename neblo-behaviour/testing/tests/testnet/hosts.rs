//! Tests hosts with their folders in a testnet, as a program uses them.

use std::time::Duration;

use futures::StreamExt;
use libp2p::{gossipsub, identity::Keypair};
use neblo_behaviour::gossip;
use neblo_host::circle::{CircleStatus, InviteOptions, Network};
use neblo_host::{Builder, Error, Folder, Host, JoinCode, Joined};
use neblo_host::{code::Scheme, internal::envelope};
use neblo_testing::{Machine, Testnet, run};
use tempfile::{TempDir, tempdir};

use super::MINUTE;

/// Time in which a host saves what it knows of its circle.
const SAVED_WITHIN: Duration = Duration::from_secs(5);

/// A machine with a folder.
type Home = (Machine, TempDir);

fn add_home(net: &Testnet) -> Home {
    (net.add_machine(), tempdir().unwrap())
}

fn configure((machine, dir): &Home) -> Builder {
    machine.attach(Host::builder(Folder::open(dir).unwrap()).unwrap())
}

fn name_network() -> Network {
    let mut network = Network::new("chess");
    network.join_cost = 0;
    network
}

async fn start(builder: Builder) -> (Host, Joined) {
    let host = builder.start().await.unwrap();
    let joined = host.join(|| ()).await.unwrap();
    (host, joined)
}

async fn stop(host: Host, (_, dir): &Home) {
    host.leave().await;
    assert!(Folder::open(dir).is_ok());
}

fn invite(host: &Host) -> JoinCode {
    host.invite(InviteOptions::default()).unwrap().code.to_string().parse().unwrap()
}

async fn wait_for_circle(net: &Testnet, host: &Host, holds: impl Fn(&CircleStatus) -> bool) {
    net.wait_until(async || holds(&host.describe_circle().await.unwrap())).await;
}

fn make_chat(identity: &Keypair) -> gossipsub::Behaviour {
    let signed = gossipsub::MessageAuthenticity::Signed(identity.clone());
    gossipsub::Behaviour::new(signed, gossipsub::Config::default()).unwrap()
}

#[test]
fn own_behaviours_talk_in_the_swarms_of_hosts() {
    run(async |net| {
        let homes = [(); 2].map(|()| add_home(&net));
        let [first, second] = homes.each_ref().map(configure);
        let [one, other] = [&first, &second].map(|builder| make_chat(builder.identity()));
        let (first, mut writer) = first.with_open_network(name_network(), []).start_with(one).await.unwrap();
        first.join(|| ()).await.unwrap();
        let (second, mut reader) = second.accept(&invite(&first)).unwrap().start_with(other).await.unwrap();
        assert_eq!(second.join(|| ()).await, Ok(Joined::Others));
        let topic = gossipsub::IdentTopic::new("moves");
        reader.with(|chat| chat.subscribe(&topic)).unwrap();
        while !matches!(writer.next().await.unwrap(), gossipsub::Event::Subscribed { .. }) {}
        writer.with(|chat| chat.publish(topic, *b"e4")).unwrap();
        loop {
            if let gossipsub::Event::Message { message, .. } = reader.next().await.unwrap() {
                break assert_eq!(message.data, b"e4");
            }
        }
        second.leave().await;
        while reader.next().await.is_some() {}
    });
}

#[test]
fn a_chat_goes_on_with_a_member_whose_crash_nobody_has_noticed() {
    run(async |net| {
        let topic = || gossipsub::IdentTopic::new("moves");
        let start = async move |builder: Builder| {
            let mut chat = make_chat(builder.identity());
            chat.subscribe(&topic()).unwrap();
            builder.start_with(chat).await
        };
        let mut members = net.start_circle_with(2, start).await;
        for round in 0..3 {
            let message = format!("move {round}");
            let publish = |chat: &mut gossipsub::Behaviour| chat.publish(topic(), message.clone());
            assert!(net.wait_until(async || members[1].own().with(publish).is_ok()).await < MINUTE);
            loop {
                if let gossipsub::Event::Message { message: got, .. } = members[0].own_mut().next().await.unwrap() {
                    break assert_eq!(got.data, message.as_bytes());
                }
            }
            // As over QUIC, the friend still holds the connections of the former process.
            net.reset_connections(&members[1], &members[0]);
            members[1].restart().await;
        }
    });
}

#[test]
fn the_hosts_of_a_circle_gossip_anonymously() {
    run(async |net| {
        let topic = || gossipsub::IdentTopic::new("moves");
        let start = async move |builder: Builder| {
            let signed = gossipsub::MessageAuthenticity::Signed(builder.identity().clone());
            let create = |neblo: &_| gossip::Behaviour::new(neblo, signed, gossipsub::Config::default());
            let (host, chat) = builder.start_with_fn(create).await?;
            chat.with(|chat| chat.subscribe(&topic())).unwrap();
            Ok((host, chat))
        };
        let mut members = net.start_circle_with(4, start).await;
        net.advance(MINUTE).await;
        members[1].own().with(|chat| chat.author()).publish(topic(), "e4").await.unwrap();
        let peers: Vec<_> = members.iter().map(|member| Some(member.peer_id())).collect();
        for member in &mut members {
            loop {
                if let gossipsub::Event::Message { message, .. } = member.own_mut().next().await.unwrap() {
                    assert!(!peers.contains(&message.source));
                    break assert_eq!(message.data, b"e4");
                }
            }
        }
    });
}

#[test]
fn a_host_returns_to_its_friends_without_an_address() {
    run(async |net| {
        let [one, two, three] = [(); 3].map(|()| add_home(&net));
        let (first, joined) = start(configure(&one).with_open_network(name_network(), [])).await;
        assert_eq!(joined, Joined::Founded);
        let (second, _) = start(configure(&two).with_open_network(name_network(), first.addresses())).await;
        let _third = start(configure(&three).with_open_network(name_network(), first.addresses())).await;
        net.wait_until(async || second.was_member()).await;
        stop(second, &two).await;
        assert_eq!(start(configure(&two).with_open_network(name_network(), [])).await.1, Joined::Others);
    });
}

#[test]
fn a_friend_joins_a_circle_resumes_and_is_removed() {
    run(async |net| {
        let [one, two, three] = [(); 3].map(|()| add_home(&net));
        assert_eq!(configure(&one).start().await.unwrap_err(), Error::NoNetwork);
        assert_eq!(configure(&one).found("two words").unwrap_err(), Error::InvalidName);
        let (founder, _) = start(configure(&one).found_as(name_network(), "Chess club").unwrap()).await;
        let code = invite(&founder);
        let (friend, joined) = start(configure(&two).accept(&code).unwrap()).await;
        assert_eq!((joined, &*friend.describe_circle().await.unwrap().title), (Joined::Others, "Chess club"));
        stop(friend, &two).await;

        let (stranger, _) = start(configure(&three).found_as(name_network(), "Chess club").unwrap()).await;
        assert_eq!(configure(&two).accept(&invite(&stranger)).unwrap_err(), Error::OtherNetwork);
        assert_eq!(configure(&two).found("another").unwrap_err(), Error::OtherNetwork);
        assert_eq!(stranger.find_code(&code).await, Err(Error::UnknownCode));

        let (friend, joined) = start(configure(&two)).await;
        assert!(joined == Joined::Others && !friend.is_removed());
        founder.remove(founder.find_code(&code).await.unwrap()).await.unwrap();
        assert!(founder.list_codes().await.unwrap()[0].is_removed);
        net.wait_until(async || friend.is_removed()).await;
    });
}

#[test]
fn a_new_computer_becomes_the_founder_and_the_old_one_may_return() {
    run(async |net| {
        let [old_home, new_home, one, two, three] = [(); 5].map(|()| add_home(&net));
        let (old, _) = start(configure(&old_home).found_as(name_network(), "Chess club").unwrap()).await;
        let (first, second) = (invite(&old), invite(&old));
        let (friend, _) = start(configure(&one).accept(&first).unwrap()).await;
        let (other, _) = start(configure(&two).accept(&second).unwrap()).await;
        assert_eq!(friend.write_recovery_text(), Err(Error::NoFounderKey));
        wait_for_circle(&net, &friend, |circle| circle.people_here == 3).await;
        net.advance(SAVED_WITHIN).await;
        assert!(old.describe_circle().await.unwrap().needs_recovery_text);
        let text = old.write_recovery_text().unwrap().to_string().to_lowercase();
        assert!(!old.describe_circle().await.unwrap().needs_recovery_text);
        stop(old, &old_home).await;

        let (new, _) = start(configure(&new_home).recover(&text.parse().unwrap()).unwrap()).await;
        wait_for_circle(&net, &new, |circle| circle.people_here == 3 && circle.is_founder).await;
        assert_eq!(new.list_codes().await.unwrap().len(), 2);
        let number = new.find_code(&second).await.unwrap();
        new.remove(number).await.unwrap();
        net.wait_until(async || other.is_removed()).await;
        assert_eq!(friend.accept_addresses(&other.write_address_message().unwrap()).await, Err(Error::NoMember));
        let _newcomer = start(configure(&three).accept(&invite(&new)).unwrap()).await;
        new.close_code(new.find_code(&first).await.unwrap()).await.unwrap();

        let (old, _) = start(configure(&old_home)).await;
        wait_for_circle(&net, &old, |circle| circle.people_here == 3).await;
        let has_both_changes = async || matches!(&old.list_codes().await.unwrap()[..], [one, two, _, _] if one.is_closed && two.is_removed);
        net.wait_until(has_both_changes).await;
        assert!(!old.has_twin() && !new.has_twin() && !friend.is_removed());
        assert!(net.elapsed() < MINUTE);
    });
}

#[test]
fn a_friend_finds_a_node_that_has_moved_through_its_message() {
    run(async |net| {
        let [one, two, three] = [(); 3].map(|()| add_home(&net));
        let (founder, _) = start(configure(&one).found_as(name_network(), "Chess club").unwrap()).await;
        let (friend, _) = start(configure(&two).accept(&invite(&founder)).unwrap()).await;
        let knows_address = || serde_json::to_string(&founder.membership().circle).unwrap().contains("/tcp/");
        net.wait_until(async || knows_address()).await;
        net.advance(SAVED_WITHIN).await;
        stop(friend, &two).await;
        stop(founder, &one).await;
        let [one, two] = [one, two].map(|(_, dir)| (net.add_machine(), dir));
        let (founder, friend) = (start(configure(&one)).await.0, configure(&two).start().await.unwrap());
        let send_message = async {
            wait_for_circle(&net, &founder, |circle| circle.has_moved).await;
            let message = founder.write_address_message().unwrap().to_string().parse().unwrap();
            let stranger = configure(&three).found_as(name_network(), "Chess club").unwrap();
            assert_eq!(stranger.accept_addresses(&message).unwrap_err(), Error::OtherNetwork);
            assert_eq!(founder.accept_addresses(&message).await, Err(Error::OwnCode));
            friend.accept_addresses(&message).await.unwrap();
        };
        tokio::join!(friend.join(|| ()), send_message).0.unwrap();
        wait_for_circle(&net, &founder, |circle| circle.people_here == 2 && !circle.has_moved).await;
        assert!(net.elapsed() < MINUTE);
    });
}

#[test]
fn a_move_ends_when_all_friends_are_back_also_if_their_old_connections_ended_late() {
    run(async |net| {
        let [one, two] = [(); 2].map(|()| add_home(&net));
        let (founder, _) = start(configure(&one).found_as(name_network(), "Chess club").unwrap()).await;
        let (friend, _) = start(configure(&two).accept(&invite(&founder)).unwrap()).await;
        net.advance(MINUTE).await;
        let since = founder.peers()[0].since;
        net.change_address(&one.0);
        net.wait_until(async || {
            founder.addresses().iter().any(|own| own.iter().next() == one.0.address().iter().next())
        })
        .await;
        // A running friend would wait for the end of its connection.
        drop(friend);
        net.wait_until(async || Folder::open(&two.1).is_ok()).await;
        let message = founder.write_address_message().unwrap();
        let _friend = start(configure(&two).accept_addresses(&message).unwrap()).await;
        net.advance(MINUTE).await;
        assert_eq!(founder.peers()[0].since, since, "a new connection has opened before the old one ended");
        let circle = founder.describe_circle().await.unwrap();
        assert_eq!((circle.people_here, circle.has_moved), (2, false));
    });
}

#[test]
fn a_message_with_addresses_needs_its_senders_signature() {
    run(async |net| {
        let members = net.start_circle(2).await;
        let message = members[0].host().write_address_message().unwrap();
        let (version, mut fields) = envelope::read(Scheme::Address, &message.to_string()).unwrap();
        // The signature is the last field.
        *fields.last_mut().unwrap() ^= 1;
        let forged = envelope::write(Scheme::Address, version, &fields).parse().unwrap();
        assert_eq!(members[1].host().accept_addresses(&forged).await, Err(Error::WrongSignatures));
        assert_eq!(members[1].host().accept_addresses(&message).await, Ok(()));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_and_ports_are_free_after_a_leave() {
    let dirs = [(); 2].map(|()| tempdir().unwrap());
    let listen = ["/ip4/127.0.0.1/udp/0/quic-v1", "/ip4/127.0.0.1/tcp/0"].map(|address| address.parse().unwrap());
    let open =
        |dir, ports| Host::builder(Folder::open(dir).unwrap()).unwrap().with_listen(listen.iter().take(ports).cloned());
    let (founder, _) = start(open(&dirs[0], 1).found_as(name_network(), "Chess").unwrap()).await;
    let (member, _) = start(open(&dirs[1], 2).accept(&invite(&founder)).unwrap()).await;
    let [server, caller] = [&founder, &member].map(|host| host.handle().clone().with_weak_anonymity(true));
    let listener = server.listen("wait").await.unwrap();
    // The program still holds a stream of the QUIC connection.
    let _stream = caller.dial(listener.address()).await.unwrap().open_stream().await.unwrap();
    let before = member.addresses();
    member.leave().await;
    let after = open(&dirs[1], 2).start().await.unwrap().addresses();
    assert!(after.len() == 2 && after.iter().all(|address| before.contains(address)), "{before:?}, {after:?}");
}
