//! A member that learns what is asked must not be the first relay, which learns who asks.

use neblo_behaviour::internal::{Announcement, HandleExt};

use super::*;

/// Starts five members. The last one avoids nobody as its first relay. Also returns the number of that relay.
async fn start_exposed_circle(net: &Testnet) -> (Vec<Member>, usize) {
    let members = net.start_circle(5).await;
    let user = members[4].handle();
    // A node ignores a list that leaves it too few.
    user.avoid_first_relays(members[..4].iter().map(|member| member.peer_id()).collect()).await.unwrap();
    net.advance(MINUTE).await;
    let relays = user.details().await.unwrap().first_relay_nodes;
    let first_relay = members.iter().position(|member| relays == [member.peer_id().to_bytes()]).unwrap();
    (members, first_relay)
}

#[test]
fn no_call_opens_a_stream_to_a_server_that_is_its_first_relay() {
    run(async |net| {
        let (members, first_relay) = start_exposed_circle(&net).await;
        let user = members[4].handle();
        user.set_server_reader(|hit| hit.payload.to_vec().try_into().ok());
        let mut incoming = members[0].handle().incoming();
        tokio::spawn(async move {
            let mut streams = Vec::new();
            while let Some(stream) = incoming.next().await {
                streams.push(stream.accept().await);
            }
        });
        let catalogue = user.follow_rows();
        for (number, member) in members[..4].iter().enumerate() {
            let payload = member.peer_id().to_bytes();
            let announcement = Announcement { secret: [number as u8; 32], payload, expiry_day: u32::MAX };
            let key = announcement.key();
            let _offer = members[0].handle().offer_row(announcement);
            let find_hit = || catalogue.list().into_iter().find(|hit| hit.key == key);
            net.wait_until(async || find_hit().is_some()).await;
            let hit = find_hit().unwrap();

            let expected = if number == first_relay { Err(Failure::ServerIsFirstRelay) } else { Ok(()) };
            assert_eq!(user.connect(&hit, false).await.map(drop), expected, "member {number}");
            for is_ahead in [false, true] {
                let mut finder = user.find(Vec::new(), 0, |_| true).with_hits(vec![hit.clone()]);
                if is_ahead {
                    finder.connect_ahead(&[]);
                }
                let (_, opened) = finder.connect(&[]).await.unwrap();
                assert_eq!(opened.map(drop), expected, "member {number}");
            }
        }
    });
}

#[test]
fn a_post_for_later_goes_to_no_holder_that_is_its_authors_first_relay() {
    run(async |net| {
        let (members, first_relay) = start_exposed_circle(&net).await;
        let board = members[4].handle().topic("board").unwrap();
        members[first_relay].handle().hold_posts(true).await.unwrap();
        net.advance(10 * SECOND).await;
        assert_eq!(board.post_later("first").await.err(), Some(Failure::ServerIsFirstRelay));

        let other = (1..4).find(|number| *number != first_relay).unwrap();
        members[other].handle().hold_posts(true).await.unwrap();
        net.advance(10 * SECOND).await;
        board.post_later("second").await.unwrap();
    });
}
