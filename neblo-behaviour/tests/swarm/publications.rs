//! Publishes, searches and downloads with the three calls.

use std::io;

use futures::future::try_join_all;
use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_behaviour::internal::{AddressExt, DirectoryEvent, HandleExt};
use neblo_behaviour::net::{Address, HitEvent, ListenOptions, Listener, MAX_DESCRIPTION};

use super::*;

const NAME: &str = "files";

/// Sends this content to each caller. Returns the address.
fn serve(mut listener: Listener, content: impl Into<Vec<u8>>) -> Address {
    let (address, content) = (listener.address().clone(), content.into());
    tokio::spawn(async move {
        while let Ok(mut stream) = listener.accept_stream().await {
            stream.write_all(&content).await.unwrap();
        }
    });
    address
}

async fn download(neblo: &Handle, address: &Address) -> io::Result<String> {
    let mut content = String::new();
    neblo.dial(address).await?.open_stream().await?.read_to_string(&mut content).await?;
    Ok(content)
}

async fn list(neblo: &Handle, words: &str) -> Vec<String> {
    let hits = neblo.search(NAME, words).await.unwrap();
    hits.iter().map(|hit| hit.description().to_owned()).collect()
}

#[test]
fn a_search_sees_only_its_own_program_and_tells_no_leader() {
    for count in [4, 5] {
        run(async |net| {
            let members = net.start_circle(count).await;
            let mut directories = futures::stream::select_all(members.iter().map(|it| it.handle().directory()));
            let ann = members[1].handle();
            serve(ann.offer(NAME, "Ölberg Holiday.jpg").await.unwrap(), "a picture");
            let _taxes = ann.offer(NAME, "taxes.pdf").await.unwrap();
            let _strangers = (ann.offer("films", "holiday").await.unwrap(), ann.listen(NAME).await.unwrap());

            for member in &members {
                let neblo = member.handle();
                assert_eq!(list(neblo, "").await, ["taxes.pdf", "Ölberg Holiday.jpg"]);
                assert!(list(neblo, "holiday taxes").await.is_empty());
                let hits = neblo.search(NAME, " HOLIDAY  öl").await.unwrap();
                assert_eq!(hits.len(), 1);
                assert_eq!(download(neblo, &hits[0]).await.unwrap(), "a picture");
            }
            while let Some(event) = futures::FutureExt::now_or_never(directories.next()).flatten() {
                assert!(!matches!(event, DirectoryEvent::Asked { .. }), "{event:?}");
            }
        });
    }
}

#[test]
fn a_member_of_a_circle_loads_the_catalogue_before_its_first_search() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let _listener = members[1].handle().offer(NAME, "holiday.jpg").await.unwrap();
        net.advance(MINUTE).await;
        for member in &members {
            assert_eq!(member.handle().follow_rows().list().len(), 1);
        }
    });
}

#[test]
fn a_hit_outlasts_the_restart_of_its_publisher_and_of_the_searcher() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        serve(members[1].handle().offer(NAME, "holiday.jpg").await.unwrap(), "Ann's");
        let anns = members[3].handle().search(NAME, "holiday").await.unwrap().remove(0);
        members[1].stop().await;
        let bens = serve(members[2].handle().offer(NAME, "holiday.jpg").await.unwrap(), "Ben's");

        members[3].restart().await;
        assert_eq!(list(members[3].handle(), "holiday").await, ["holiday.jpg"; 2]);
        assert_eq!(members[3].handle().dial(&anns).await.unwrap_err(), Failure::NotFound);
        assert_eq!(download(members[3].handle(), &bens).await.unwrap(), "Ben's");

        members[1].restart().await;
        assert_eq!(serve(members[1].handle().offer(NAME, "holiday.jpg").await.unwrap(), "Ann's"), *anns.address());
        let saved = anns.address().to_string().parse().unwrap();
        assert_eq!(download(members[3].handle(), &saved).await.unwrap(), "Ann's");
        assert_eq!(list(members[3].handle(), "holiday").await.len(), 2);
    });
}

#[test]
fn a_bare_swarm_keeps_its_addresses_with_its_key() {
    run(async |net| {
        let mut nodes = net.start_nodes(5).await;
        serve(nodes[1].handle().offer(NAME, "holiday.jpg").await.unwrap(), "before");
        let hits = nodes[2].handle().search(NAME, "holiday").await.unwrap();
        nodes[1].restart().await;
        serve(nodes[1].handle().offer(NAME, "holiday.jpg").await.unwrap(), "after");
        assert_eq!(download(nodes[2].handle(), &hits[0]).await.unwrap(), "after");
        assert_eq!(nodes[2].handle().search(NAME, "holiday").await.unwrap(), hits);
    });
}

#[test]
fn the_catalogue_shows_a_publication_until_it_is_withdrawn() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let mut catalogue = members[2].handle().catalogue(NAME).unwrap();
        let _listener = members[1].handle().listen(NAME).await.unwrap();
        let listener = members[1].handle().offer(NAME, "a mistake").await.unwrap();
        let Some(HitEvent::Added(hit)) = catalogue.next().await else { panic!("no hit") };
        assert_eq!((hit.description(), hit.address()), ("a mistake", listener.address()));
        listener.withdraw().await.unwrap();
        assert_eq!(catalogue.next().await, Some(HitEvent::Removed(hit)));
    });
}

#[test]
fn a_hostile_description_is_neither_offered_nor_found() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let (ann, eve) = (members[1].handle(), members[2].handle());
        let longest = "x".repeat(MAX_DESCRIPTION);
        let _longest = ann.offer(&"n".repeat(255), &longest).await.unwrap();
        for description in ["two\nlines", "\x1b[2J", &format!("{longest}x")] {
            assert!(matches!(ann.offer(NAME, description).await, Err(Failure::Invalid(_))));
        }
        let unlisted = ListenOptions::default().with_description("a secret").unlisted();
        assert!(matches!(ann.listen_with(NAME, unlisted).await, Err(Failure::Invalid(_))));

        let mut rows = Vec::new();
        for description in [&b"\x1b[2J"[..], b"\xff", b"a\0b", b"plain"] {
            let payload = [b"offer\0files\0", description].concat();
            rows.push(announce(eve, Announcement { secret: [7; 32], payload, expiry_day: u32::MAX }, false).await);
        }
        assert_eq!(list(ann, "plain").await, ["plain"]);
        assert_eq!(list(ann, "").await, ["plain"]);
    });
}

#[test]
fn a_key_beside_another_description_does_not_lead_to_its_owner() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let ann = members[1].handle();
        let address = serve(ann.offer(NAME, "holiday.jpg").await.unwrap(), "a picture");
        let other = ann.offer(NAME, "taxes.pdf").await.unwrap();
        let forged = Address::new(address.key(), Some(other.address().password()));
        assert!(download(members[2].handle(), &forged).await.is_err());
        assert_eq!(download(members[2].handle(), &address).await.unwrap(), "a picture");
    });
}

fn offer_many(count: usize) {
    run(async |net| {
        let mut members = net.start_circle(4).await;
        let descriptions: Vec<_> = (0..count).map(|number| format!("file {number}.txt")).collect();
        let offers = descriptions.iter().map(|description| members[1].handle().offer(NAME, description));
        for (listener, description) in try_join_all(offers).await.unwrap().into_iter().zip(&descriptions) {
            serve(listener, description.as_str());
        }
        // They pause among three, and return by themselves.
        members[3].stop().await;
        net.advance(MINUTE).await;
        members[3].restart().await;
        let hits = members[3].handle().search(NAME, "file").await.unwrap();
        assert_eq!(hits.len(), count);
        for hit in hits.iter().step_by(count / 4) {
            assert_eq!(download(members[3].handle(), hit).await.unwrap(), hit.description());
        }
    });
}

#[test]
fn a_node_offers_more_than_a_thousand_files() {
    offer_many(1_100);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_node_offers_ten_thousand_files() {
    offer_many(10_000);
}

/// Downloads blocks of 100 kB, each filled with its number, and kills the busiest relay after a third of them.
fn download_while_a_relay_dies(blocks: usize) {
    const BLOCK: usize = 100_000;
    run(async |net| {
        let members = net.start_circle(5).await;
        let content: Vec<u8> = (0..blocks).map(|number| vec![number as u8; BLOCK]).collect::<Vec<_>>().concat();
        serve(members[1].handle().offer(NAME, "film.mkv").await.unwrap(), content.clone());
        let hits = members[2].handle().search(NAME, "film").await.unwrap();
        let connection = members[2].handle().dial(&hits[0]).await.unwrap();
        let mut stream = connection.open_stream().await.unwrap();
        let mut received = vec![0; blocks / 3 * BLOCK];
        stream.read_exact(&mut received).await.unwrap();

        let bystanders = [0, 3, 4].map(|number| &members[number]);
        let relay = bystanders.into_iter().max_by_key(|member| member.handle().relayed_bytes()).unwrap();
        assert!(relay.handle().relayed_bytes() >= received.len() as u64);
        relay.kill();
        futures::io::copy(stream, &mut received).await.unwrap();
        assert!(received == content);
    });
}

#[test]
fn a_download_survives_the_death_of_a_relay() {
    download_while_a_relay_dies(15);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_of_100_mb_survives_the_death_of_a_relay() {
    download_while_a_relay_dies(1_000);
}
