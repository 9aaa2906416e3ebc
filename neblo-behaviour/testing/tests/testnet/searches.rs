//! No word of a search reaches a leader, unless its caller allows that.

use std::sync::{Arc, Mutex};

use futures::StreamExt;
use neblo_behaviour::internal::{AddressExt, Announcement, CatalogueState, DirectoryEvent, HandleExt, LookupEvent};
use neblo_behaviour::net::Address;
use neblo_testing::Member;

use super::*;

type Queries = Arc<Mutex<Vec<Vec<u8>>>>;

/// Collects the queries that any of these members reads as the leader.
fn collect_queries(members: &[Member]) -> Queries {
    let queries = Queries::default();
    for member in members {
        let (handle, queries) = (member.handle().clone(), queries.clone());
        let mut directory = handle.directory();
        tokio::spawn(async move {
            while let Some(event) = directory.next().await {
                if let DirectoryEvent::Asked { ask, query, .. } = event {
                    queries.lock().unwrap().push(query);
                    handle.directory_answer(ask, Vec::new());
                }
            }
        });
    }
    queries
}

/// Returns the number of hits for a payload.
async fn search(handle: &Handle, payload: &'static [u8]) -> Result<usize, Failure> {
    let mut lookup = handle.search_rows(payload.to_vec(), 20, 5 * SECOND, move |row| *row.payload == *payload);
    let mut count = 0;
    while let Some(event) = lookup.next().await {
        match event {
            LookupEvent::Hits { hits, .. } => count += hits.len(),
            LookupEvent::Failed(failure) => return Err(failure),
            _ => {}
        }
    }
    Ok(count)
}

async fn find(handle: &Handle, query: &[u8]) -> Result<usize, Failure> {
    let mut finder = handle.find(query.to_vec(), 20, |_| true);
    finder.look_up(5 * SECOND).await?;
    Ok(finder.found().hits.len())
}

#[test]
fn each_first_search_starts_the_catalogue_and_tells_no_leader() {
    run(async |net| {
        let members = net.start_circle(7).await;
        let queries = collect_queries(&members);
        let nodes: Vec<_> = members.iter().map(Member::handle).collect();
        serve_greeting(nodes[0]).await;
        let listener = nodes[0].listen("lawyer").await.unwrap();
        net.advance(10 * SECOND).await;

        assert_eq!(search(nodes[1], b"lawyer").await, Ok(1));
        assert_eq!(search(nodes[1], b"doctor").await, Ok(0));
        assert_eq!(find(nodes[2], b"lawyer").await, Ok(1));
        assert_eq!(find(nodes[2], b"doctor").await, Ok(0));
        nodes[3].dial(listener.address()).await.unwrap();
        assert_eq!(nodes[4].search("tests", "doctor").await, Ok(Vec::new()));
        expect_greeting(nodes[5]).await;
        assert_eq!(nodes[6].dial(&Address::new([9; 32], None)).await.err(), Some(Failure::NotFound));
        assert_eq!(*queries.lock().unwrap(), Vec::<Vec<u8>>::new());
    });
}

#[test]
fn the_leader_of_an_open_network_does_not_see_a_first_search() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let _listener = nodes[1].handle().offer("tests", "a lawyer").await.unwrap();
        net.advance(10 * SECOND).await;
        // A node that is cut off can tell nobody.
        net.isolate(&nodes[2]);
        assert_eq!(nodes[2].handle().search("tests", "lawyer").await.unwrap().len(), 1);
    });
}

#[test]
fn a_search_fails_if_the_catalogue_never_arrives() {
    run(async |net| {
        let node = net.start_unjoined_node().await;
        assert_eq!(search(node.handle(), b"doctor").await, Err(Failure::NotSubscribed));
    });
}

#[test]
fn a_partial_catalogue_fails_a_search_unless_it_may_ask_leaders() {
    run(async |net| {
        let members = net.start_circle(5).await;
        let queries = collect_queries(&members);
        let ann = members[1].handle();
        let catalogue = ann.follow_rows();
        // These rows have more bytes than a catalogue holds.
        let mut offers = Vec::new();
        for nth in 0..5_500_u32 {
            let payload = [&nth.to_be_bytes()[..], &[0; 8_000]].concat();
            let announcement = Announcement { secret: [7; 32], payload, expiry_day: u32::MAX };
            offers.push(members[nth as usize % members.len()].handle().offer_row(announcement));
        }
        net.wait_until(async || catalogue.state() == CatalogueState::Partial).await;

        assert_eq!(search(ann, b"doctor").await, Err(Failure::PartialCatalogue));
        assert_eq!(find(ann, b"doctor").await, Err(Failure::PartialCatalogue));
        assert_eq!(ann.search("tests", "doctor").await, Err(Failure::PartialCatalogue));
        assert_eq!(ann.dial(&Address::new([9; 32], None)).await.err(), Some(Failure::NotFound));
        assert_eq!(*queries.lock().unwrap(), Vec::<Vec<u8>>::new());

        assert_eq!(ann.clone().with_asking_leaders(true).search("tests", "doctor").await, Ok(Vec::new()));
        assert_eq!(*queries.lock().unwrap(), [b"offer\0tests\0"]);
        assert_eq!(search(&ann.clone().with_asking_leaders(true), b"doctor").await, Ok(0));
        assert!(queries.lock().unwrap().contains(&b"doctor".to_vec()));
    });
}
