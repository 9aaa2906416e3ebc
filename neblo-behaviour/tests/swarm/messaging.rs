use neblo_behaviour::internal::HandleExt;

use super::*;

const PORT: u16 = 2000;
const WAIT: Duration = Duration::from_secs(10);

#[test]
fn messages_and_requests_reach_the_owner_of_an_address() {
    run(async |net| {
        let hosts = network(&net, 4, Config::default()).await;
        let mut addresses = Vec::new();
        for host in &hosts {
            let status = host.handle().status().await.unwrap();
            assert!(status.counters.iter().any(|(name, count)| *name == "swarm_frames_out" && *count > 0));
            addresses.push(status.address.unwrap());
        }
        let to = addresses[2];
        // Nobody listens on the port yet.
        let asked = hosts[0].handle().request(1, PORT, to, b"?".to_vec(), WAIT).await.unwrap();
        assert_eq!(asked.wait().await, Err(Failure::NoReceiver));

        let mut messages = receive_messages(hosts[2].handle(), PORT).await;
        let mut requests = hosts[2].handle().request_receiver(PORT).await.unwrap();
        hosts[0].handle().send(1, PORT, to, b"hello".to_vec()).await.unwrap();
        let delivery = messages.next().await.unwrap();
        assert_eq!((delivery.to, delivery.copy, &delivery.payload[..]), (to, 0, &b"hello"[..]));

        let mut asked = hosts[1].handle().request(1, PORT, to, b"2 + 2".to_vec(), WAIT).await.unwrap();
        let (ask, responder) = requests.next().await.unwrap();
        assert_eq!(ask.payload, b"2 + 2");
        assert!(asked.test().is_none());
        responder.respond(Some(b"4".to_vec()));
        let mut answer = None;
        eventually(&net, async || {
            answer = answer.take().or_else(|| asked.test());
            answer.is_some()
        })
        .await;
        assert_eq!(answer.unwrap(), Ok(b"4".to_vec()));

        // Dropping a responder refuses the request. Dropping the receiver leaves the port without one.
        let asked = hosts[1].handle().request(1, PORT, to, b"?".to_vec(), WAIT).await.unwrap();
        drop(requests.next().await.unwrap());
        assert_eq!(asked.wait().await, Err(Failure::Refused));
        drop(requests);
        eventually(&net, async || {
            let asked = hosts[1].handle().request(1, PORT, to, b"?".to_vec(), WAIT).await.unwrap();
            asked.wait().await == Err(Failure::NoReceiver)
        })
        .await;

        let asked = hosts[1].handle().request(1, PORT, to, vec![0; 65 * 1024], WAIT).await.unwrap();
        assert!(matches!(asked.wait().await, Err(Failure::Invalid(_))));
        let largest = vec![7; 64 * 1024];
        hosts[3].handle().send(1, PORT, to, largest.clone()).await.unwrap();
        assert_eq!(messages.next().await.unwrap().payload, largest);
    });
}

#[test]
fn a_wrong_bootstrap_address_is_an_error() {
    run(async |net| {
        let host = net.start_unjoined_node().await;
        let bare = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        assert!(matches!(host.handle().subscribe(vec![bare]).await, Err(Failure::Invalid(_))));
        let nobody = format!("/ip4/127.0.0.1/tcp/1/p2p/{}", PeerId::random()).parse().unwrap();
        assert_eq!(host.handle().subscribe(vec![nobody]).await, Err(Failure::NoBootstrap));
    });
}

#[test]
fn calls_fail_once_the_node_has_stopped() {
    run(async |net| {
        let host = net.start_unjoined_node().await;
        let handle = host.handle().clone();
        let mut requests = handle.request_receiver(PORT).await.unwrap();
        let mut directory = handle.directory();
        let mut incoming = handle.incoming();
        drop(host);
        eventually(&net, async || handle.status().await == Err(Failure::Closed)).await;
        assert!(requests.next().await.is_none());
        assert!(directory.next().await.is_none());
        assert!(incoming.next().await.is_none());
    });
}

#[test]
fn the_ring_closes_again_when_a_member_dies() {
    run(async |net| {
        let mut hosts = network(&net, 5, Config::default()).await;
        drop(hosts.remove(2));
        for host in &hosts {
            eventually(&net, async || host.handle().status().await.unwrap().successors == 3).await;
        }
    });
}
