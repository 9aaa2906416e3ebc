//! Tests that the words of a search stay at home while a member overfills the catalogue.

use neblo_behaviour::internal::{Announcement, CatalogueState, HandleExt, Offer};

use super::*;

async fn count_lookups(node: &Files) -> u64 {
    let counters = node.handle().status().await.unwrap().counters;
    counters.into_iter().filter(|(name, _)| *name == "swarm_lookups").map(|(_, count)| count).sum()
}

/// Lets these members offer more than a catalogue holds.
pub(super) fn overfill_catalogue(members: &[&Files]) -> Vec<Offer> {
    let mut offers = Vec::new();
    for (nth, member) in (0..5_500_u32).zip(members.iter().cycle()) {
        let payload = [&nth.to_be_bytes()[..], &[0; 8_000]].concat();
        offers.push(member.handle().offer_row(Announcement { secret: [7; 32], payload, expiry_day: u32::MAX }));
    }
    offers
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_search_in_a_partial_catalogue_asks_leaders_only_if_that_is_allowed() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = start(&net, dir.path(), 5).await;
        let file = dir.path().join("holiday.txt");
        fs::write(&file, "calm").unwrap();
        let link = nodes[1].publish(&file).await.unwrap();
        let catalogue = nodes[2].handle().follow_rows();
        let _offers = overfill_catalogue(&Vec::from_iter(&nodes));
        net.wait_until(async || catalogue.state() == CatalogueState::Partial).await;

        let before = count_lookups(&nodes[2]).await;
        let problem = nodes[2].search("holiday").await.unwrap_err();
        assert_eq!(problem.code, Code::Partial);
        assert!(problem.hint.unwrap().contains("with_asking_leaders"));
        assert_eq!(count_lookups(&nodes[2]).await, before);

        nodes[2].ask_leaders = true;
        let hits = nodes[2].search("holiday").await.unwrap();
        assert_eq!(hits.into_iter().map(|hit| hit.link).collect::<Vec<_>>(), [link]);
        assert!(count_lookups(&nodes[2]).await > before);
    });
}
