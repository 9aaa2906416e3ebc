//! Tests when a publisher renews its lease.

use std::collections::BTreeSet;

use super::among_few::publish_to_keeper;
use super::publisher::{Publisher, START};
use super::{DAY, HOUR, MINUTE};

/// Counts the minutes from the midnight at which a renewal is due until that renewal.
fn count_minutes_until_renewal(seed: u64) -> u64 {
    let mut publisher = publish_to_keeper(seed, false);
    let lessor = publisher.saved.lessor.clone().unwrap();
    let due_day = (START / DAY..).find(|day| lessor.is_renewal_due(*day as u32)).unwrap();
    publisher.time = due_day * DAY - START;
    let is_renewed = |publisher: &Publisher| publisher.saved.lessor.as_ref().unwrap().last_day > lessor.last_day;
    let minutes = (1..=61).find(|_| {
        publisher.run(MINUTE);
        is_renewed(&publisher)
    });
    minutes.expect("it renews within an hour")
}

#[test]
fn a_renewal_comes_at_a_random_time_within_an_hour() {
    let minutes: BTreeSet<_> = (0..8).map(count_minutes_until_renewal).collect();
    assert!(minutes.len() > 4, "{minutes:?}");
}

#[test]
fn no_lease_is_renewed_among_fewer_than_four_people() {
    let mut publisher = publish_to_keeper(1, false);
    let read_last_day = |publisher: &Publisher| publisher.saved.lessor.as_ref().unwrap().last_day;
    let before = read_last_day(&publisher);
    publisher.is_among_few = true;
    publisher.run(12 * DAY);
    assert_eq!(read_last_day(&publisher), before);
    publisher.is_among_few = false;
    publisher.run(3 * HOUR);
    assert!(read_last_day(&publisher) > before);
}
