use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use super::super::backend::MemoryBackend;
use super::super::rule::ContentHash;
use super::*;

const NOW: u64 = 1_000_000;
const WHOLE_RING: AddrRange = AddrRange { after: OverlayAddr(7), to: OverlayAddr(7) };

fn create_replica(backend: &MemoryBackend, quota: u64) -> Replica {
    let max_lifetime = Duration::from_secs(10_000);
    let settings = Settings { port: 2_000, rule: Arc::new(ContentHash), copies: 3, quota, max_lifetime };
    let mut replica = Replica::new(Box::new(backend.clone()), settings);
    replica.sweep(NOW).unwrap();
    replica.set_position(Some(WHOLE_RING), false);
    replica
}

fn create_record(value: &str, lifetime: u64) -> Record {
    Record { key: ContentHash::key(value).to_vec(), value: value.into(), expires: NOW + lifetime }
}

fn ask(replica: &mut Replica, to: OverlayAddr, request: &Request) -> Result<Response, Failure> {
    replica.answer(NOW, &Ask { port: 2_000, to, copy: 0, payload: encode(request) }).unwrap()
}

/// Returns whether the replica has the value, and whether it has all data of its address.
fn get(replica: &mut Replica, record: &Record) -> (bool, bool) {
    let Ok(Response::Get(value, is_settled)) = ask(replica, record.address(), &Request::Get) else {
        panic!("no value")
    };
    (value.is_some(), is_settled)
}

#[test]
fn an_owner_refuses_what_is_forged_expired_or_too_long_lived() {
    let mut replica = create_replica(&MemoryBackend::default(), u64::MAX);
    let forged = Record { value: b"other".to_vec(), ..create_record("a", 10) };
    let records = vec![forged, create_record("b", 0), create_record("c", 20_000), create_record("d", 10)];
    let expected = vec![Outcome::Invalid, Outcome::Expired, Outcome::TooLong, Outcome::Stored];
    assert_eq!(replica.insert(NOW, records).unwrap(), (expected, 1));
}

#[test]
fn a_put_lengthens_the_life_of_a_value_and_never_shortens_it() {
    let mut replica = create_replica(&MemoryBackend::default(), u64::MAX);
    for (lifetime, expected) in [(100, 100), (10, 100), (200, 200)] {
        let record = create_record("a", lifetime);
        assert_eq!(replica.insert(NOW, vec![record.clone()]).unwrap().0, [Outcome::Stored]);
        assert_eq!(replica.find(record.address()).unwrap().unwrap().expires, NOW + expected);
        assert_eq!(replica.used, record.size());
    }
}

#[test]
fn the_quota_counts_the_values_of_an_earlier_run_until_they_expire() {
    let (backend, first, second) = (MemoryBackend::default(), create_record("a", 100), create_record("b", 500));
    let quota = first.size();
    create_replica(&backend, quota).insert(NOW, vec![first]).unwrap();
    let mut replica = create_replica(&backend, quota);
    assert_eq!(replica.insert(NOW + 99, vec![second.clone()]).unwrap().0, [Outcome::Full]);
    assert_eq!(replica.insert(NOW + 100, vec![second]).unwrap().0, [Outcome::Stored]);
}

#[test]
fn a_part_of_the_range_that_has_been_away_must_be_compared_again() {
    let (mut replica, record) = (create_replica(&MemoryBackend::default(), u64::MAX), create_record("a", 10));
    assert_eq!(get(&mut replica, &record), (false, false));
    replica.settle(replica.position.generation);
    assert_eq!(get(&mut replica, &record), (false, true));
    let shrunk = replica.set_position(Some(AddrRange { after: OverlayAddr(6), ..WHOLE_RING }), false);
    assert!(matches!(ask(&mut replica, record.address(), &Request::Put(vec![record.clone()])), Err(Failure::NotYet)));
    let regrown = replica.set_position(Some(WHOLE_RING), false);
    replica.settle(shrunk.generation);
    assert_eq!(get(&mut replica, &record), (false, false));
    replica.settle(regrown.generation);
    assert_eq!(get(&mut replica, &record), (false, true));
    replica.set_position(Some(WHOLE_RING), true);
    assert_eq!(get(&mut replica, &record), (false, false));
}

#[test]
fn a_value_stays_if_its_range_has_been_back_during_its_handover() {
    let (mut replica, record) = (create_replica(&MemoryBackend::default(), u64::MAX), create_record("a", 10));
    replica.insert(NOW, vec![record.clone()]).unwrap();
    let first = replica.set_position(None, false);
    replica.set_position(Some(WHOLE_RING), false);
    let second = replica.set_position(None, false);
    assert!(!replica.remove_handed_over(first.generation, Span::ALL).unwrap() && get(&mut replica, &record).0);
    assert!(replica.remove_handed_over(second.generation, Span::ALL).unwrap() && !get(&mut replica, &record).0);
}

#[test]
fn a_damaged_value_is_dropped_so_that_a_comparison_restores_it() {
    let (mut backend, record) = (MemoryBackend::default(), create_record("a", 10));
    let body = encode(&Record { value: b"b".to_vec(), ..record.clone() });
    backend
        .write(vec![Change::Insert { address: record.address(), header: record.to_entry().to_header(), body }])
        .unwrap();
    let mut replica = create_replica(&backend, u64::MAX);
    assert!(!get(&mut replica, &record).0);
    assert!(replica.list(NOW, Span::ALL, 10).unwrap().entries.is_empty());
}

#[test]
fn comparisons_of_others_get_a_limited_share_of_each_second() {
    let mut replica = create_replica(&MemoryBackend::default(), u64::MAX);
    replica.insert(NOW, (0..=PAGE_LEN).map(|number| create_record(&number.to_string(), 10)).collect()).unwrap();
    let request = Request::Summarise { span: Span::ALL, is_split: false };
    let answered = (0..100).filter(|_| ask(&mut replica, OverlayAddr(8), &request).is_ok()).count();
    assert_eq!(answered, MAX_LISTED_PER_SECOND / PAGE_LEN);
}

proptest! {
    #[test]
    fn a_damaged_request_gets_an_answer_that_fits_into_a_message(kind in 0..4_usize, flips: Vec<(usize, u8)>, to: u128, copy: u8) {
        let mut replica = create_replica(&MemoryBackend::default(), u64::MAX);
        let record = create_record(&"a".repeat(64_000), 10);
        replica.insert(NOW, vec![record.clone(), create_record("b", 10)]).unwrap();
        let requests = [
            Request::Get,
            Request::Put(vec![create_record("c", 10)]),
            Request::Summarise { span: Span::ALL, is_split: true },
            Request::Exchange { span: Span::ALL, digests: vec![Digest::new([0; 16]); 3], wants_records: true },
        ];
        let mut payload = encode(&requests[kind]);
        for (at, byte) in flips.into_iter().take(2) {
            let at = at % payload.len();
            payload[at] = byte;
        }
        let answer = replica.answer(NOW, &Ask { port: 2_000, to: OverlayAddr(to), copy: copy % 4, payload }).unwrap();
        prop_assert!(answer.is_err() || encode(&answer.unwrap()).len() <= 1 << 16);
    }
}
