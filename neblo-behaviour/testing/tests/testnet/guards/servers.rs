//! A member that learns what is asked must not be the first relay, which learns who asks.

use neblo_behaviour::internal::HandleExt;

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
fn a_finder_opens_no_stream_to_a_server_that_is_its_first_relay() {
    run(async |net| {
        let (members, first_relay) = start_exposed_circle(&net).await;
        let user = members[4].handle();
        let _listener = members[0].handle().listen("box").await.unwrap();
        let catalogue = user.follow_rows();
        net.wait_until(async || !catalogue.list().is_empty()).await;
        for (number, member) in members[..4].iter().enumerate() {
            let server = member.peer_id();
            for is_ahead in [false, true] {
                let finder = user.find(Vec::new(), 0, |_| true).with_hits(catalogue.list());
                let mut finder = finder.with_servers(move |_| Some(server));
                if is_ahead {
                    finder.connect_ahead(&[]);
                }
                let (_, opened) = finder.connect(&[]).await.unwrap();
                let expected = if number == first_relay { Err(Failure::ServerIsFirstRelay) } else { Ok(()) };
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
