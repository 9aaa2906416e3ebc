//! Many calls wait their turn, and each refusal names its limit.

use futures::StreamExt;
use futures::future::join_all;
use neblo_behaviour::internal::{HandleExt, LookupEvent};
use neblo_behaviour::{Limit, OverlayAddr};
use neblo_testing::Member;

use super::*;

async fn post_at_once(member: &Member, topic: &str, count: usize) {
    let topic = member.handle().topic(topic).unwrap();
    join_all((0..count).map(async |number| topic.post(number.to_string()).await.unwrap())).await;
}

fn count_posts(member: &Member, topic: &str) -> usize {
    let mut posts = member.handle().topic(topic).unwrap().read();
    std::iter::from_fn(|| posts.next().now_or_never().flatten()).count()
}

#[test]
fn posts_beyond_the_rate_wait_their_turn_and_hold_up_no_other_topic() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let began = net.elapsed();
        let beside = async {
            net.advance(SECOND).await;
            post_at_once(&members[1], "quiet", 1).await;
            assert!(net.elapsed() - began < 2 * SECOND);
        };
        futures::join!(post_at_once(&members[1], "busy", 260), beside);
        assert!(net.elapsed() - began < 6 * SECOND);
        assert_eq!(count_posts(&members[1], "busy"), 260);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_thousand_posts_in_a_loop_and_a_thousand_from_each_of_three_authors_all_appear() {
    run(async |net| {
        let members = net.start_circle(5).await;
        let (topic, began) = (members[1].handle().topic("loop").unwrap(), net.elapsed());
        for number in 0..1_000 {
            topic.post(number.to_string()).await.unwrap();
        }
        println!("in a loop: {:.1?}", net.elapsed() - began);
        assert_eq!(count_posts(&members[1], "loop"), 1_000);

        let began = net.elapsed();
        join_all(members[..3].iter().map(|author| post_at_once(author, "shared", 1_000))).await;
        println!("three at once: {:.1?}", net.elapsed() - began);
        net.wait_until(async || count_posts(&members[4], "shared") == 3_000).await;
    });
}

#[test]
fn a_full_queue_refuses_at_once_and_the_waiting_calls_say_what_is_missing() {
    run(async |net| {
        let members = net.start_circle(3).await;
        let topic = members[1].handle().clone().with_deadline(SECOND).topic("board").unwrap();
        // Beside the 10,000 that wait, 64 have their turn.
        let mut waiting: Vec<_> = (0..10_064).map(|_| Box::pin(topic.post("note"))).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        let refusal = topic.post("too many").now_or_never().unwrap().unwrap_err();
        assert!(matches!(refusal, Failure::LimitReached(Limit::Waiting { max: 10_000, .. })), "{refusal}");
        assert!(refusal.to_string().ends_with("try again in a second"));
        assert_eq!((refusal.is_retryable(), refusal.retry_after()), (true, Some(SECOND)));

        waiting.truncate(200);
        let began = net.elapsed();
        for result in join_all(waiting).await {
            assert_eq!(result.unwrap_err(), Failure::TooWeak { members: 3 });
        }
        assert!(net.elapsed() - began < 4 * SECOND);
    });
}

#[test]
fn requests_wait_their_turn_also_if_nobody_reads_a_response_yet() {
    run(async |net| {
        let members = net.start_circle(1).await;
        let node = members[0].handle().clone().without_anonymity();
        let mut requests = node.request_receiver(2_000).await.unwrap();
        // The receiver answers only when the node has as many under way as it runs at once.
        tokio::spawn(async move {
            let held: Vec<_> = requests.by_ref().take(960).collect().await;
            let mut all = futures::stream::iter(held).chain(requests);
            while let Some((request, responder)) = all.next().await {
                responder.respond(Some(request.payload));
            }
        });
        let mut responses = Vec::new();
        for number in 0..1_100 {
            responses.push(node.request(1, 2_000, OverlayAddr(number), vec![7], MINUTE).await.unwrap());
        }
        for response in responses {
            assert_eq!(response.wait().await.unwrap(), [7]);
        }
    });
}

#[test]
fn searches_at_leaders_keep_their_pace() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let search = async |_| members[1].handle().lookup(b"word".to_vec(), 1, SECOND, false).collect::<Vec<_>>().await;
        for events in join_all((0..80).map(search)).await {
            assert!(matches!(events.last(), Some(LookupEvent::Ended { .. })), "{events:?}");
        }
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn five_hundred_dials_at_once_all_reach_their_listener() {
    run(async |net| {
        let members = net.start_circle(5).await;
        let mut listener = members[1].handle().listen("shop").await.unwrap();
        let address = listener.address().clone();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        join_all((0..500).map(async |_| drop(members[2].handle().dial(&address).await.unwrap()))).await;
    });
}
