//! Tests hosts with their folders in a testnet, as a program uses them.

use futures::StreamExt;
use libp2p::{gossipsub, identity::Keypair};
use neblo_host::circle::{InviteOptions, Network};
use neblo_host::{Builder, Error, Folder, Host, JoinCode, Joined};
use neblo_testing::{Machine, Testnet, run};
use tempfile::{TempDir, tempdir};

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

async fn stop(net: &Testnet, host: Host, (_, dir): &Home) {
    host.leave().await;
    net.wait_until(async || Folder::open(dir).is_ok()).await;
}

fn invite(host: &Host) -> JoinCode {
    host.invite(InviteOptions::default()).unwrap().code.to_string().parse().unwrap()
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
fn a_host_returns_to_its_friends_without_an_address() {
    run(async |net| {
        let [one, two, three] = [(); 3].map(|()| add_home(&net));
        let (first, joined) = start(configure(&one).with_open_network(name_network(), [])).await;
        assert_eq!(joined, Joined::Founded);
        let (second, _) = start(configure(&two).with_open_network(name_network(), first.addresses())).await;
        let _third = start(configure(&three).with_open_network(name_network(), first.addresses())).await;
        net.wait_until(async || second.was_member()).await;
        stop(&net, second, &two).await;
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
        stop(&net, friend, &two).await;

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
