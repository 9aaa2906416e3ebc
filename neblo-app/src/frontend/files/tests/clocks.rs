//! Tests that all works again soon after a computer's clock has been wrong.

use super::{friends::Friends, *};
use crate::model::KeepRequest;

const YEAR: i64 = 365 * 86_400;
/// Time for which a clock stays wrong.
const WRONG_FOR: Duration = Duration::from_secs(20);
const WORKS_WITHIN: Duration = Duration::from_secs(60);

/// Publishes a file, and returns its link.
async fn publish(friends: &Friends<'_>, publisher: &Files) -> String {
    let source = friends.dir.path().join("notes.txt");
    fs::write(&source, "calm").unwrap();
    publisher.publish(&source).await.unwrap()
}

async fn check_fetch(net: &Testnet, friend: &Files, link: &str, case: &str) {
    let dir = tempfile::tempdir().unwrap();
    let fetching = async {
        while friend.get(link, dir.path(), |_, _| {}).await.is_err() {
            net.advance(Duration::from_secs(1)).await;
        }
    };
    assert!(net.clock().timeout(WORKS_WITHIN, fetching).await.is_ok(), "{case}");
}

fn check_keeper(number: usize, offset: i64) {
    neblo_testing::run(async |net| {
        let (friends, mut nodes) = Friends::found(&net).await;
        let (publisher, keeper) = (nodes.pop().unwrap(), nodes.remove(number));
        keeper.node().service().keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        let link = publish(&friends, &publisher).await;
        let is_serving = async || keeper.node().service().keeper.list_askable().await.iter().any(|(_, grows)| !grows);
        net.wait_until(is_serving).await;
        publisher.leave().await;

        friends.machines[number].set_clock_offset(offset);
        net.advance(WRONG_FOR).await;
        keeper.leave().await;
        let _keeper = friends.start(number).await;
        net.advance(WRONG_FOR).await;
        friends.machines[number].set_clock_offset(0);
        check_fetch(&net, &nodes[1], &link, &format!("keeper {number}, {offset} s ahead")).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_keeper_that_has_led_with_its_clock_ahead_serves_again() {
    check_keeper(0, YEAR);
}

#[test]
fn a_keeper_that_has_started_with_its_clock_ahead_serves_again() {
    check_keeper(3, YEAR);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_keeper_that_has_started_with_its_clock_behind_serves_again() {
    check_keeper(3, -YEAR);
}

fn check_publisher(number: usize, offset: i64) {
    neblo_testing::run(async |net| {
        let (friends, nodes) = Friends::found(&net).await;
        let link = publish(&friends, &nodes[3]).await;
        for offset in [offset, 0] {
            friends.machines[number].set_clock_offset(offset);
            net.advance(WRONG_FOR).await;
            check_fetch(&net, &nodes[1], &link, &format!("node {number}, {offset} s ahead")).await;
        }
    });
}

#[test]
fn a_file_stays_shared_while_its_publishers_clock_jumps_ahead_and_back() {
    check_publisher(3, YEAR);
}

#[test]
fn a_file_stays_shared_while_its_publishers_clock_jumps_back_and_ahead() {
    check_publisher(3, -YEAR);
}

#[test]
fn a_file_stays_shared_while_the_leaders_clock_jumps_ahead_and_back() {
    check_publisher(0, YEAR);
}
