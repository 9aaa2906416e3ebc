use std::cmp::Ordering;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use libp2p_identity::Keypair;

use super::*;
use crate::store::{ContentHash, MemoryBackend, Rule, SignedRecord, SignedRecords};

const NOW: u64 = 1_000_000;

/// The first byte of a value is its version.
struct FirstByte;

impl Rule for FirstByte {
    fn is_valid(&self, _: &[u8], _: &[u8]) -> bool {
        true
    }

    fn compare(&self, _: &[u8], one: &[u8], other: &[u8]) -> Ordering {
        one.first().cmp(&other.first())
    }
}

fn after(seconds: u64) -> Time {
    Time { confirmed: NOW + seconds, earliest: NOW + seconds, latest: NOW + seconds }
}

fn create_replica(backend: &MemoryBackend, rule: impl Rule, quota: u64) -> Replica {
    let max_lifetime = Duration::from_secs(10_000);
    let settings = Settings { port: 2_000, rule: Arc::new(rule), copies: 3, quota, max_lifetime };
    let mut replica = Replica::new(Box::new(backend.clone()), settings);
    replica.sweep(0).unwrap();
    replica
}

fn create_record(value: &str, lifetime: u64) -> Record {
    Record { key: ContentHash::clear_key(value).to_vec(), value: value.into(), expires: NOW + lifetime, remembered: 0 }
}

#[test]
fn an_owner_refuses_what_is_forged_expired_or_too_long_lived() {
    let mut replica = create_replica(&MemoryBackend::default(), ContentHash, u64::MAX);
    let forged = Record { value: b"other".to_vec(), ..create_record("a", 10) };
    let records = vec![forged, create_record("b", 0), create_record("c", 20_000), create_record("d", 10)];
    let outcomes = vec![Outcome::Invalid, Outcome::Expired, Outcome::TooLong, Outcome::Stored];
    assert_eq!(replica.insert(after(0), records).unwrap(), Inserted { outcomes, changed: 1 });
}

#[test]
fn an_owner_keeps_no_record_beyond_its_signed_end_and_takes_none_that_ends_too_late() {
    let mut replica = create_replica(&MemoryBackend::default(), SignedRecords, u64::MAX);
    let signer = Keypair::generate_ed25519();
    for (signed_for, put_for, outcome) in
        [(100, 200, Outcome::Invalid), (20_000, 100, Outcome::TooLong), (100, 100, Outcome::Stored)]
    {
        let end = UNIX_EPOCH + Duration::from_secs(NOW + signed_for);
        let signed = SignedRecord::sign_in_the_clear(&signer, "status", 1, "here", end).unwrap();
        let record = Record { key: signed.key().to_vec(), value: signed.to_bytes(), ..create_record("", put_for) };
        assert_eq!(replica.put(after(0), record).unwrap(), outcome);
    }
}

#[test]
fn an_owner_takes_a_copy_that_is_remembered_for_too_long_and_forgets_it_in_time() {
    let mut replica = create_replica(&MemoryBackend::default(), FirstByte, u64::MAX);
    let record = Record { remembered: NOW + 1_000_000, ..create_record("a", 10) };
    assert_eq!(replica.insert(after(0), vec![record.clone()]).unwrap().outcomes, [Outcome::Stored]);
    let remembered = NOW + 10_000 + 2 * CLOCK_TOLERANCE;
    assert_eq!(replica.find(record.address()).unwrap(), Some(Record { remembered, ..record }));
}

#[test]
fn a_put_lengthens_the_life_of_a_value_and_never_shortens_it() {
    let mut replica = create_replica(&MemoryBackend::default(), ContentHash, u64::MAX);
    for (lifetime, expected) in [(100, 100), (10, 100), (200, 200)] {
        let record = create_record("a", lifetime);
        assert_eq!(replica.put(after(0), record.clone()).unwrap(), Outcome::Stored);
        assert_eq!(replica.find(record.address()).unwrap(), Some(create_record("a", expected)));
        assert_eq!(replica.used, record.size());
    }
}

#[test]
fn the_quota_counts_the_values_of_an_earlier_run_until_they_expire() {
    let (backend, first, second) = (MemoryBackend::default(), create_record("a", 100), create_record("b", 500));
    let quota = first.size();
    create_replica(&backend, ContentHash, quota).put(after(0), first).unwrap();
    let mut replica = create_replica(&backend, ContentHash, quota);
    assert_eq!(replica.put(after(99), second.clone()).unwrap(), Outcome::Full);
    assert_eq!(replica.put(after(100), second).unwrap(), Outcome::Stored);
}

#[test]
fn an_expired_value_keeps_out_the_one_that_it_has_replaced_for_as_long_as_that_could_live() {
    let backend = MemoryBackend::default();
    let create = |value: &str, lifetime| Record { key: b"key".to_vec(), ..create_record(value, lifetime) };
    let mut replica = create_replica(&backend, FirstByte, u64::MAX);
    replica.insert(after(0), vec![create("1", 500), create("2", 10)]).unwrap();
    assert_eq!(replica.put(after(5), create("2 too", 100)).unwrap(), Outcome::Tied);
    replica.sweep(NOW + 20).unwrap();
    let mut replica = create_replica(&backend, FirstByte, u64::MAX);
    assert!(replica.read(NOW + 20, create("2", 0).address()).unwrap().unwrap().is_marker());
    assert_eq!(replica.put(after(20), create("1", 500)).unwrap(), Outcome::Superseded);
    assert_eq!(replica.put(after(20), create("2 too", 100)).unwrap(), Outcome::Stored);
    assert_eq!(replica.put(after(499), create("1", 500)).unwrap(), Outcome::Superseded);
    replica.sweep(NOW + 500).unwrap();
    assert_eq!((replica.find_first(Span::ALL).unwrap(), replica.used), (None, 0));
}

#[test]
fn a_damaged_value_is_dropped_so_that_a_comparison_restores_it() {
    let (mut backend, record) = (MemoryBackend::default(), create_record("a", 10));
    let body = encode(&Record { value: b"b".to_vec(), ..record.clone() });
    backend
        .write(vec![Change::Insert { address: record.address(), header: record.to_entry().to_header(), body }])
        .unwrap();
    let mut replica = create_replica(&backend, ContentHash, u64::MAX);
    assert_eq!(replica.read(NOW, record.address()).unwrap(), None);
    assert!(replica.list(NOW, Span::ALL, 10).unwrap().entries.is_empty());
}

#[test]
fn comparisons_of_others_get_a_limited_share_of_each_second() {
    let mut replica = create_replica(&MemoryBackend::default(), ContentHash, u64::MAX);
    replica.insert(after(0), (0..=PAGE_LEN).map(|number| create_record(&number.to_string(), 10)).collect()).unwrap();
    let mut answered = 0;
    while replica.may_list(NOW) {
        assert_eq!(replica.summarise(NOW, &[Span::ALL]).unwrap(), [None]);
        answered += 1;
    }
    assert_eq!(answered, MAX_LISTED_PER_SECOND / PAGE_LEN);
    assert!(replica.may_list(NOW + 1));
}
