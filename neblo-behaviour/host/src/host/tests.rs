//! Tests hosts on loopback, as a program uses them. Those in `tests/hosts.rs` run in a testnet.

use neblo_behaviour::Config;
use tempfile::{TempDir, tempdir};

use super::*;
use crate::circle::{CircleStatus, InviteOptions, Network};
use crate::{Folder, JoinCode};

const SOON: Duration = Duration::from_secs(60);

fn configure(dir: &TempDir) -> Builder {
    let builder = Host::builder(Folder::open(dir).unwrap()).unwrap().with_protocol(Config::default().with_join_cost(0));
    builder.with_listen(["/ip4/127.0.0.1/tcp/0".parse().unwrap()])
}

pub(crate) fn open_builder() -> (Builder, TempDir) {
    let dir = tempdir().unwrap();
    (configure(&dir), dir)
}

fn name_network() -> Network {
    Network { join_cost: 0, ..Network::new("chess") }
}

async fn start(builder: Builder) -> (Host, Joined) {
    let host = builder.start().await.unwrap();
    let joined = host.join(|| ()).await.unwrap();
    (host, joined)
}

async fn stop(host: Host, dir: &TempDir) {
    host.leave().await;
    wait_until(|| Folder::open(dir).is_ok()).await;
}

async fn wait_until(holds: impl Fn() -> bool) {
    while !holds() {
        Clock::system().sleep(Duration::from_millis(20)).await;
    }
}

fn invite(host: &Host) -> JoinCode {
    host.invite(InviteOptions::default()).unwrap().code.to_string().parse().unwrap()
}

async fn wait_for_circle(host: &Host, holds: impl Fn(&CircleStatus) -> bool) {
    while !holds(&host.describe_circle().await.unwrap()) {
        Clock::system().sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_new_computer_becomes_the_founder_and_the_old_one_may_return() {
    let test = async {
        let [old_dir, new_dir, one, two, three] = [(); 5].map(|()| tempdir().unwrap());
        let (old, _) = start(configure(&old_dir).found_as(name_network(), "Chess club").unwrap()).await;
        let (first, second) = (invite(&old), invite(&old));
        let (friend, _) = start(configure(&one).accept(&first).unwrap()).await;
        let (other, _) = start(configure(&two).accept(&second).unwrap()).await;
        assert_eq!(friend.write_recovery_text(), Err(Error::NoFounderKey));
        wait_for_circle(&friend, |circle| circle.people_here == 3).await;
        wait_until(|| !old.copy_saved().known.is_empty()).await;
        assert!(old.describe_circle().await.unwrap().needs_recovery_text);
        let text = old.write_recovery_text().unwrap().to_string().to_lowercase();
        assert!(!old.describe_circle().await.unwrap().needs_recovery_text);
        stop(old, &old_dir).await;

        let (new, _) = start(configure(&new_dir).recover(&text.parse().unwrap()).unwrap()).await;
        wait_for_circle(&new, |circle| circle.people_here == 3 && circle.is_founder).await;
        assert_eq!(new.list_codes().await.unwrap().len(), 2);
        let number = new.find_code(&second).await.unwrap();
        new.remove(number).await.unwrap();
        wait_until(|| other.is_removed()).await;
        assert_eq!(friend.accept_addresses(&other.write_address_message().unwrap()).await, Err(Error::NoMember));
        let _newcomer = start(configure(&three).accept(&invite(&new)).unwrap()).await;
        new.close_code(new.find_code(&first).await.unwrap()).await.unwrap();

        let (old, _) = start(configure(&old_dir)).await;
        wait_for_circle(&old, |circle| circle.people_here == 3).await;
        while !matches!(&old.list_codes().await.unwrap()[..], [one, two, _, _] if one.is_closed && two.is_removed) {
            Clock::system().sleep(Duration::from_millis(20)).await;
        }
        assert!(!old.has_twin() && !new.has_twin() && !friend.is_removed());
    };
    Clock::system().timeout(SOON, test).await.expect("in time");
}

#[tokio::test]
async fn a_friend_finds_a_node_that_has_moved_through_its_message() {
    let test = async {
        let [one, two, three] = [(); 3].map(|()| tempdir().unwrap());
        let (founder, _) = start(configure(&one).found_as(name_network(), "Chess club").unwrap()).await;
        let (friend, _) = start(configure(&two).accept(&invite(&founder)).unwrap()).await;
        let knows_address = || serde_json::to_string(&founder.membership().circle).unwrap().contains("/tcp/");
        wait_until(|| knows_address() && !founder.copy_saved().circle.is_empty()).await;
        stop(friend, &two).await;
        stop(founder, &one).await;
        let moved = |dir| configure(dir).with_listen(["/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()]);
        let (founder, friend) = (start(moved(&one)).await.0, moved(&two).start().await.unwrap());
        let send_message = async {
            wait_for_circle(&founder, |circle| circle.has_moved).await;
            let message = founder.write_address_message().unwrap().to_string().parse().unwrap();
            let stranger = configure(&three).found_as(name_network(), "Chess club").unwrap();
            assert_eq!(stranger.accept_addresses(&message).unwrap_err(), Error::OtherNetwork);
            assert_eq!(founder.accept_addresses(&message).await, Err(Error::OwnCode));
            friend.accept_addresses(&message).await.unwrap();
        };
        tokio::join!(friend.join(|| ()), send_message).0.unwrap();
        wait_for_circle(&founder, |circle| circle.people_here == 2 && !circle.has_moved).await;
    };
    Clock::system().timeout(SOON, test).await.expect("in time");
}

#[test]
fn the_readme_begins_with_the_example() {
    let example = include_str!("../../examples/circle_chat.rs");
    assert!(include_str!("../../README.md").contains(example) && example.lines().count() <= 60);
}
