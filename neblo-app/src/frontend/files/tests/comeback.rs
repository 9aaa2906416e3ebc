//! Shows what a watching member learns when a service comes back, as the threat model says.

use neblo_behaviour::net::{Address, ListenOptions, Listener, Pause};

use super::*;
use crate::model::ExposeRequest;

const MINUTE: Duration = Duration::from_secs(60);

async fn listen(owner: &Files) -> Listener {
    owner.handle().listen_with("shop", ListenOptions::waiting(Pause::NewCallers)).await.unwrap()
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
        let request = ExposeRequest { to: "8080".into(), allow_weak: false };
        let port: Address =
            owner.node().service().tunnels.expose(request.into()).await.unwrap().address.parse().unwrap();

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
            let count_rows = || watcher.catalogue().list().len();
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
