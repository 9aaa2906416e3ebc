//! Anonymous streams over QUIC, in real time.

use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_behaviour::internal::{DirectoryEvent, HandleExt};
use neblo_protocol::interface::Announcement;

use super::search::{find, members_with_paths};
use super::*;

fn listen_on_quic(config: &Config) -> Swarm<Behaviour> {
    let builder = libp2p::SwarmBuilder::with_new_identity().with_tokio().with_quic();
    let mut swarm = builder.with_behaviour(|key| Behaviour::new(key, config.clone())).unwrap().build();
    swarm.listen_on("/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()).unwrap();
    swarm
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    neblo_behaviour::Clock::system().timeout(MINUTE, work).await.expect("in time")
}

/// Answers searches like a leader's application, with the rows that contain the query.
fn index(handle: &Handle) {
    let (handle, mut directory) = (handle.clone(), handle.directory());
    tokio::spawn(async move {
        let mut rows: std::collections::BTreeMap<u64, Vec<u8>> = Default::default();
        while let Some(event) = directory.next().await {
            match event {
                DirectoryEvent::RowAdded { row, payload } => drop(rows.insert(row, payload)),
                DirectoryEvent::RowRemoved { row } => drop(rows.remove(&row)),
                DirectoryEvent::RowsCleared => rows.clear(),
                DirectoryEvent::Asked { ask, query, limit } => {
                    let matches = |payload: &[u8]| payload.windows(query.len()).any(|window| window == query);
                    let found = rows.iter().filter(|(_, payload)| matches(payload)).map(|(row, _)| *row);
                    handle.directory_answer(ask, found.take(limit.into()).collect());
                }
                _ => {}
            }
        }
    });
}

/// Lists the leaders that relay no path. A leader relays where it is a guest, and a relay can become a leader at any time.
async fn list_pure_leaders(hosts: &[Handle]) -> Vec<usize> {
    let mut leaders = Vec::new();
    for (at, host) in hosts.iter().enumerate() {
        let status = host.status().await.unwrap();
        leaders.extend((status.is_leader && status.relayed_paths == 0).then_some(at));
    }
    leaders
}

#[tokio::test]
async fn a_publication_is_found_and_streamed_from_another_subgroup_over_quic() {
    let config = Config::default().with_subgroup_size(5).with_join_cost(JOIN_COST);
    let hosts = join_swarms((0..10).map(|_| listen_on_quic(&config)).collect()).await;
    for host in &hosts {
        index(host);
    }
    let members = members_with_paths(&hosts).await;
    // The first members are the candidates for leader. One that takes over publishes in another subgroup, and its hit is stale then.
    let (publisher, home) = *members.last().unwrap();
    let (requester, _) = *members.iter().rfind(|(_, subgroup)| *subgroup != home).expect("two subgroups");

    let announcement = Announcement { secret: [9; 32], payload: b"a red canary".to_vec(), expiry_day: 40_000 };
    let offer = in_time(announce(&hosts[publisher], announcement, true)).await.unwrap();
    let mut hits = Vec::new();
    wait_on_clock_of(&hosts[requester], async || {
        hits = find(&hosts[requester], b"canary").await;
        !hits.is_empty()
    })
    .await;
    assert_eq!((hits[0].id(), &hits[0].payload[..]), (offer.id(), &b"a red canary"[..]));
    assert!(find(&hosts[requester], b"zebra").await.is_empty());

    let content: Vec<u8> = (0..3_000_000u32).map(|at| (at % 251) as u8).collect();
    let leaders = list_pure_leaders(&hosts).await;
    let mut incoming = hosts[publisher].incoming();
    let sent = content.clone();
    let server = tokio::spawn(async move {
        let mut stream = in_time(incoming.next()).await.unwrap().accept().await.unwrap();
        let mut question = Vec::new();
        stream.read_to_end(&mut question).await.unwrap();
        assert_eq!(question, b"all of it");
        stream.write_all(&sent).await.unwrap();
        stream.close().await.unwrap();
    });
    let opened = in_time(hosts[requester].connect(&hits[0], true)).await;
    let statuses = futures::future::join_all(hosts.iter().map(Handle::status)).await;
    let mut stream = opened
        .unwrap_or_else(|failure| panic!("{failure:?} from {requester} to {publisher} in {home:?}: {statuses:#?}"));
    stream.write_all(b"all of it").await.unwrap();
    stream.close().await.unwrap();
    let mut got = Vec::new();
    in_time(stream.read_to_end(&mut got)).await.unwrap();
    assert!(got == content);
    in_time(server).await.unwrap();

    let relayed: u64 = hosts.iter().map(|host| host.relayed_bytes()).sum();
    assert!(relayed >= 2 * 3_000_000, "{relayed}");
    for at in list_pure_leaders(&hosts).await.into_iter().filter(|at| leaders.contains(at)) {
        assert_eq!(hosts[at].relayed_bytes(), 0, "a leader carried content");
    }

    drop(offer);
    wait_on_clock_of(&hosts[requester], async || find(&hosts[requester], b"canary").await.is_empty()).await;
    assert!(in_time(hosts[requester].connect(&hits[0], true)).await.is_err());
}
