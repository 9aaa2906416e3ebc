//! `Ok` from `withdraw` and `shutdown` means that the row is gone.

use neblo_behaviour::internal::{Announcement, HandleExt, OfferState};
use neblo_behaviour::net::ListenOptions;
use neblo_testing::Member;

use super::*;

fn mistake() -> Announcement {
    Announcement { secret: [7; 32], payload: b"a mistake".to_vec(), expiry_day: u32::MAX }
}

/// Starts a circle of five. Its leader comes first.
async fn start_circle(net: &Testnet) -> Vec<Member> {
    let mut members = net.start_circle(5).await;
    for at in 0..members.len() {
        members[at].handle().ready().await.unwrap();
        if members[at].handle().status().await.unwrap().is_leader {
            members.swap(0, at);
        }
    }
    members
}

async fn count_rows(leader: &Member) -> usize {
    leader.handle().status().await.unwrap().rows
}

#[test]
fn the_row_is_gone_when_withdraw_returns() {
    run(async |net| {
        let members = start_circle(&net).await;
        for publisher in [members[1].handle().clone(), members[1].handle().clone().without_anonymity()] {
            let listener = publisher.offer("tests", "a mistake").await.unwrap();
            assert_eq!(count_rows(&members[0]).await, 1);
            listener.withdraw().await.unwrap();
            assert_eq!(count_rows(&members[0]).await, 0);
        }
    });
}

#[test]
fn withdraw_fails_until_the_line_is_back() {
    run(async |net| {
        let members = start_circle(&net).await;
        let ann = members[1].handle();
        let listener = ann.offer("tests", "a mistake").await.unwrap();
        net.isolate(&members[1]);
        assert_eq!(listener.withdraw().await, Err(Failure::StillListed));
        assert_eq!(count_rows(&members[0]).await, 1);
        net.reconnect(&members[1]);
        ann.clone().with_deadline(10 * MINUTE).finish_work().await.unwrap();
        for member in &members {
            assert_eq!(count_rows(member).await, 0);
        }
    });
}

#[test]
fn shutdown_waits_for_a_dropped_offer_and_fails_without_a_line() {
    for has_line in [true, false] {
        run(async |net| {
            let members = start_circle(&net).await;
            let offer = members[1].handle().offer_row(mistake());
            offer.wait_until_held(MINUTE).await.unwrap();
            if !has_line {
                net.isolate(&members[1]);
            }
            drop(offer);
            let failure = members[1].host().shutdown().await.err().map(|error| error.downcast::<Failure>().unwrap());
            let expected = if has_line { (None, 0) } else { (Some(Failure::StillListed), 1) };
            assert_eq!((failure, count_rows(&members[0]).await), expected);
        });
    }
}

#[test]
fn the_row_of_an_earlier_run_goes_only_with_its_announcement() {
    run(async |net| {
        let mut members = start_circle(&net).await;
        let _listener = members[1].handle().offer("tests", "a mistake").await.unwrap();
        members[1].kill();
        members[1].restart().await;
        let ann = members[1].handle();
        ann.ready().await.unwrap();
        assert_eq!(ann.search("tests", "mistake").await.unwrap().len(), 1);
        ann.offer("tests", "a mistake").await.unwrap().withdraw().await.unwrap();
        assert_eq!(count_rows(&members[0]).await, 0);
    });
}

#[test]
fn a_listener_that_pauses_is_withdrawn_once_enough_are_back() {
    run(async |net| {
        let mut members = start_circle(&net).await;
        let listener = members[1].handle().offer("tests", "a mistake").await.unwrap();
        members[3].stop().await;
        members[4].stop().await;
        net.advance(MINUTE).await;
        assert_eq!(listener.withdraw().await, Err(Failure::TooWeak { members: 3 }));
        assert_eq!(members[2].handle().search("tests", "mistake").await.unwrap().len(), 1);
        members[3].restart().await;
        net.wait_until(async || members[2].handle().search("tests", "mistake").await.unwrap().is_empty()).await;
    });
}

#[test]
fn what_is_withdrawn_before_anybody_has_seen_it_never_appears() {
    run(async |net| {
        let mut members = net.start_circle(3).await;
        let mut hits = members[2].handle().catalogue("tests").unwrap();
        let options = ListenOptions::at_once().with_description("a mistake");
        let listener =
            members[1].handle().clone().with_deadline(5 * SECOND).listen_with("tests", options).await.unwrap();
        assert_eq!(listener.withdraw().await, Err(Failure::TooWeak { members: 3 }));
        members.push(net.add_member(&members[0]).await);
        members[1].handle().ready().await.unwrap();
        assert!(net.clock().timeout(30 * SECOND, hits.next()).await.is_err());
    });
}

#[test]
fn an_expired_offer_is_not_held() {
    run(async |net| {
        let members = start_circle(&net).await;
        let ann = members[1].handle();
        let offer = ann.offer_row(Announcement { expiry_day: ann.clock().unix_day(), ..mistake() });
        offer.wait_until_held(MINUTE).await.unwrap();
        let until_midnight = 86_400 - ann.clock().unix_seconds() % 86_400;
        let until_midnight = i64::try_from(until_midnight).unwrap();
        members[1].set_clock_offset(until_midnight - 1);
        assert_eq!(offer.state(), OfferState::Held);
        members[1].set_clock_offset(until_midnight);
        assert!(matches!(offer.state(), OfferState::Failed(Failure::Invalid(_))));
        assert!(matches!(offer.wait_until_held(MINUTE).await, Err(Failure::Invalid(_))));
    });
}
