//! `Handle::offer_row` with a script that answers its commands.

use futures::FutureExt;
use neblo_protocol::interface::{Announcement, Answer, Command, Event as NodeEvent, Failure, Purpose};

use super::open::{answer, next_command};
use super::*;
use crate::swarm::offers::OfferState;

fn announcement() -> Announcement {
    Announcement { secret: [9; 32], payload: b"clock".to_vec(), expiry_day: 40_000 }
}

/// Answers the next command, which must be an announcement. Returns whether it accepts weak anonymity.
async fn answer_announcement(nodes: &mut [Swarm<Behaviour>], with: Answer) -> bool {
    let Command::Announce { token, allow_weak, .. } = next_command(nodes).await else { panic!("no announcement") };
    answer(nodes, token, with);
    allow_weak
}

#[test]
fn an_offer_outlasts_failures_and_broken_paths_until_it_is_dropped() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let offer = nodes[0].behaviour().handle().offer_row(announcement());
        assert_eq!(offer.state(), OfferState::Announcing);
        let too_weak = Failure::TooWeak { members: 2 };
        for _ in 0..2 {
            assert!(!answer_announcement(&mut nodes, Answer::Failed(too_weak.clone())).await);
            assert_eq!(offer.state(), OfferState::Failed(too_weak.clone()));
        }
        assert_eq!(offer.wait_until_held(Duration::ZERO).await, Err(too_weak));
        let mut patient = Box::pin(offer.wait_until_held(Duration::MAX));
        assert_eq!(patient.as_mut().now_or_never(), None);
        answer_announcement(&mut nodes, Answer::Announced(offer.id())).await;
        assert_eq!(patient.await, Ok(()));

        nodes[0].behaviour_mut().execute(Output::Event(NodeEvent::PathLost(Purpose::Searching)));
        assert_eq!(offer.state(), OfferState::Held);
        nodes[0].behaviour_mut().execute(Output::Event(NodeEvent::PathLost(Purpose::Publishing)));
        assert_eq!(offer.state(), OfferState::Announcing);
        nodes[0].behaviour_mut().execute(Output::Event(NodeEvent::Held(offer.id())));
        assert_eq!(offer.state(), OfferState::Held);

        drop(offer);
        let Command::Withdraw { publication, .. } = next_command(&mut nodes).await else {
            panic!("it stays announced")
        };
        assert_eq!(publication, announcement().id());
    });
}

#[test]
fn two_offers_of_one_publication_count_as_one() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = nodes[0].behaviour().handle();
        let strict = handle.offer_row(announcement());
        answer_announcement(&mut nodes, Answer::Failed(Failure::TooWeak { members: 2 })).await;
        let weak = handle.clone().with_weak_anonymity(true).offer_row(announcement());
        assert_eq!(weak.state(), OfferState::Announcing);
        drop(strict);
        assert!(answer_announcement(&mut nodes, Answer::Announced(weak.id())).await);
        assert_eq!(weak.state(), OfferState::Held);

        // Commands keep their order, so a withdrawal would come first.
        let _other = handle.offer_row(Announcement { secret: [8; 32], ..announcement() });
        assert!(matches!(next_command(&mut nodes).await, Command::Announce { .. }));
    });
}

#[test]
fn an_offer_says_when_it_is_late_and_when_its_node_has_stopped() {
    neblo_testing::run(async |net| {
        let node = start(&net).await;
        let handle = node.behaviour().handle();
        let late = handle.clone().with_deadline(Duration::ZERO).offer_row(announcement());
        let offer = handle.offer_row(announcement());
        net.advance(Duration::from_millis(1)).await;
        assert_eq!((late.state(), offer.state()), (OfferState::Failed(Failure::NoPath), OfferState::Announcing));
        let (held, ()) = futures::join!(offer.wait_until_held(Duration::MAX), async { drop(node) });
        assert_eq!(held, Err(Failure::Closed));
        assert_eq!(handle.offer_row(announcement()).state(), OfferState::Failed(Failure::Closed));
    });
}
