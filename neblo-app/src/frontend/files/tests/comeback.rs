//! Shows what a watching member learns when a service comes back, as the threat model says.

use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::net::{Address, ListenOptions, Listener};

use super::{friends::Friends, *};
use crate::model::{ExposeRequest, GetRequest, KeepRequest};

const MINUTE: Duration = Duration::from_secs(60);

async fn listen(owner: &Files) -> Listener {
    owner.handle().listen_with("shop", ListenOptions::at_once()).await.unwrap()
}

#[test]
fn a_listener_returns_with_its_node_and_a_lost_port_says_that_it_waits() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let machines = [(); 5].map(|()| net.add_machine());
        let start = async |number: usize, code: &Option<String>| {
            start_member(&net, &machines[number], &dir.path().join(number.to_string()), code.as_deref()).await
        };
        let mut codes = vec![None];
        let mut friends = vec![start(0, &None).await];
        for number in 1..5 {
            codes.push(friends[0].invite().await.ok());
            friends.push(start(number, &codes[number]).await);
        }
        let mut owner = friends.pop().unwrap();
        listen(&owner).await.ready().await.unwrap();
        let request = ExposeRequest { to: "8080".into(), allow_weak: false, pause: None };
        let port: Address = owner.node().service().tunnels.expose(request).await.unwrap().address.parse().unwrap();

        for were_all_off in [false, true] {
            owner.leave().await;
            if were_all_off {
                futures::future::join_all(friends.drain(..).map(Files::leave)).await;
                for (number, code) in codes[..4].iter().enumerate() {
                    friends.push(start(number, code).await);
                }
            }
            net.advance(MINUTE).await;
            let watcher = friends[1].handle();
            let count_rows = || watcher.follow_rows().list().len();
            assert_eq!(count_rows(), if were_all_off { 0 } else { 2 });

            owner = start(4, &codes[4]).await;
            let listener = listen(&owner).await;
            net.advance(MINUTE / 3).await;
            assert_eq!(count_rows(), if were_all_off { 1 } else { 2 });
            watcher.dial(listener.address()).await.unwrap();
            assert_eq!(watcher.dial(&port).await.is_err(), were_all_off);
            let status = owner.node().service().report_status().await.unwrap();
            assert_eq!(status.waits.concat().contains("8080: it returns at a random time before"), were_all_off);
            assert_eq!(status.publications, 0, "neither is a file");
        }
    });
}

#[test]
fn the_third_to_return_brings_its_port_back_although_the_others_follow_at_once() {
    neblo_testing::run(async |net| {
        let (friends, nodes) = Friends::found(&net).await;
        nodes[2].handle().ready().await.unwrap();
        let request = ExposeRequest { to: "8080".into(), allow_weak: false, pause: None };
        let exposed = nodes[2].node().service().tunnels.expose(request).await.unwrap();
        futures::future::join_all(nodes.into_iter().map(Files::leave)).await;

        let first = [friends.start(0).await, friends.start(1).await];
        net.advance(MINUTE).await;
        let third = friends.start(2).await;
        third.handle().watch().await.unwrap().wait_for(|snapshot| snapshot.members.len() == 3).await.unwrap();
        let _last = futures::join!(friends.start(3), friends.start(4));
        net.advance(3 * MINUTE).await;
        first[1].handle().dial(&exposed.address.parse().unwrap()).await.unwrap();
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_that_has_waited_for_an_hour_notices_its_publisher_within_a_minute() {
    neblo_testing::run(async |net| {
        let (friends, mut nodes) = Friends::found(&net).await;
        let (source, output) = (friends.dir.path().join("notes.txt"), friends.dir.path().join("fetched.txt"));
        fs::write(&source, "calm").unwrap();
        let publisher = nodes.pop().unwrap();
        let target = publisher.publish(&source).await.unwrap();
        publisher.leave().await;
        let options = GetRequest { target, output: output.display().to_string(), waits: true, ..GetRequest::default() };
        let (events, _reader) = tokio::sync::mpsc::channel(1_024);
        nodes[1].node().service().downloads.get(options, events).await.unwrap_err();

        net.advance(61 * MINUTE).await;
        let _publisher = friends.start(4).await;
        assert!(net.wait_until(async || output.exists()).await < MINUTE);
    });
}

#[test]
fn a_keeper_that_returns_serves_nothing_until_revocations_have_had_six_seconds() {
    neblo_testing::run(async |net| {
        let (friends, mut nodes) = Friends::found(&net).await;
        let is_serving =
            async |keeper: &Files| keeper.node().service().keeper.list_askable().await.iter().any(|(_, grows)| !grows);
        let keeper = nodes.pop().unwrap();
        keeper.node().service().keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        let source = friends.dir.path().join("notes.txt");
        fs::write(&source, "calm").unwrap();
        nodes[1].publish(&source).await.unwrap();
        net.wait_until(async || is_serving(&keeper).await).await;
        net.advance(MINUTE / 6).await;
        keeper.leave().await;

        let began = net.elapsed();
        let keeper = friends.start(4).await;
        net.wait_until(async || is_serving(&keeper).await).await;
        let took = net.elapsed() - began;
        assert!(took >= Duration::from_secs(6), "{took:?}");
    });
}
