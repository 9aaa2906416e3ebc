//! Tests what a publication shows by itself while fewer than four people are online.

use libp2p::PeerId;
use rand::{SeedableRng, rngs::StdRng};

use super::super::Event;
use super::checker::{Fact, History};
use super::publisher::{Publisher, Source};
use super::story::create_version;
use super::{DAY, HOUR};
use crate::node::context::{comeback::Attendance, session::Session};

/// Returns a publisher whose keeper has a copy.
pub(super) fn publish_to_keeper(seed: u64, is_later: bool) -> Publisher {
    let mut rng = StdRng::seed_from_u64(seed);
    let version =
        std::iter::repeat_with(|| create_version(is_later, &mut rng)).find(|version| version.lessor.is_some());
    let history = History { is_for_later: is_later, ..History::default() };
    let mut publisher = Publisher::new(version.unwrap(), history, rng);
    let keeper = PeerId::random();
    publisher.keepers.listed.insert(keeper);
    publisher.keepers.present.insert(keeper);
    publisher.attendance = Attendance::Here(Session::begin([1; 32], publisher.to_instant(0), true));
    publisher.apply(Event::Published);
    publisher.run(HOUR);
    assert_eq!(publisher.copies.len(), 1);
    publisher
}

/// Returns such a publisher who is then left with fewer than four people.
fn publish_and_shrink(is_later: bool) -> Publisher {
    let mut publisher = publish_to_keeper(1, is_later);
    // A visit counts as news from the next session on.
    publisher.loaded_at = None;
    publisher.is_among_few = true;
    publisher
}

fn shows_something_within(publisher: &mut Publisher, seconds: u64) -> bool {
    publisher.history.facts.clear();
    publisher.run(seconds);
    publisher.history.facts.iter().any(|(_, fact)| matches!(fact, Fact::Shown(_) | Fact::Revoked { .. }))
}

#[test]
fn edits_and_renewals_wait_for_four_people() {
    let cases =
        [(false, Source::OneFileEdited, DAY), (false, Source::Whole, 12 * DAY), (true, Source::Whole, 12 * DAY)];
    for (number, (is_later, source, seconds)) in cases.into_iter().enumerate() {
        let mut publisher = publish_and_shrink(is_later);
        publisher.source = source;
        assert!(!shows_something_within(&mut publisher, seconds), "case {number} does not wait");
        publisher.is_among_few = false;
        assert!(shows_something_within(&mut publisher, 3 * HOUR), "case {number} waits for ever");
    }
}
