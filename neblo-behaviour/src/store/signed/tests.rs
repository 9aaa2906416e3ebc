use data_encoding::HEXLOWER;
use libp2p_core::SignedEnvelope;
use serde::Serialize;
use serde_bytes::Bytes;

use super::*;

fn create_signer(seed: u8) -> Keypair {
    Keypair::ed25519_from_bytes([seed; 32]).unwrap()
}

fn sign(signer: u8, name: &str, version: u64) -> SignedRecord {
    let end = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
    SignedRecord::sign(&create_signer(signer), name, version, "on holiday", end).unwrap()
}

fn seal(record: &SignedRecord) -> Vec<u8> {
    SignedRecords.seal(&record.key(), record.to_bytes()).unwrap()
}

#[test]
fn only_the_signer_makes_a_valid_value_for_a_key() {
    let record = sign(1, "status", 1);
    let (key, sealed) = (record.key(), seal(&record));
    let is_valid = |value: &[u8]| SignedRecords.is_valid(SignedRecords.public_key(&key), value);
    assert!(is_valid(&sealed));
    assert!(!is_valid(&seal(&sign(2, "status", 2))) && !is_valid(&seal(&sign(1, "other", 2))));
    assert!(!is_valid(&seal(&record.sign_deletion(&create_signer(2)).unwrap())));
    assert!(!is_valid(&record.to_bytes()), "no owner takes the secret");
    assert!(!is_valid(&[sealed.clone(), vec![0]].concat()));
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(!is_valid(&changed), "byte {at}");
    }
}

#[test]
fn owners_see_neither_signer_nor_name_nor_data() {
    let record = sign(1, "status", 7);
    let (key, sealed) = (record.key(), seal(&record));
    for hidden in [&create_signer(1).public().encode_protobuf()[4..], b"status", b"on holiday", &key[32..]] {
        assert!(!sealed.windows(hidden.len()).any(|part| part == hidden));
    }
    assert_eq!(SignedRecord::from_bytes(&sealed), None);
    assert_eq!(SignedRecords.open(&sign(1, "other", 7).key(), sealed.clone()), None);
    let read = SignedRecord::from_bytes(&SignedRecords.open(&key, sealed).unwrap()).unwrap();
    assert_eq!((read.version(), read.data(), &read), (7, &b"on holiday"[..], &record));
}

/// Readers keep these keys. And if one followed from the public key, everybody could read the record.
#[test]
fn the_key_of_a_record_follows_from_the_private_key_in_all_releases() {
    let key = sign(1, "status", 1).key();
    assert_eq!(HEXLOWER.encode(&key[..32]), "04ce8dbc32c89ca8a567fa88e0bd7fc286c84c85526495821a9b43fa3cb8c0d8");
    assert_eq!(HEXLOWER.encode(&key[32..]), "d39cf3422f3054ffb40bd38039f34ae99081368865517af5c80ac79b1981decc");
}

#[test]
fn a_deletion_lies_between_its_version_and_the_next_and_a_marker_keeps_the_rank() {
    let deletion = sign(1, "status", 1).sign_deletion(&create_signer(1)).unwrap();
    let [first, deletion, second] = [sign(1, "status", 1), deletion, sign(1, "status", 2)].each_ref().map(seal);
    let marker = SignedRecords.to_marker(&second).unwrap();
    let compare = |one: &[u8], other: &[u8]| SignedRecords.compare(&[], one, other);
    assert!(compare(&first, &deletion).is_lt() && compare(&deletion, &second).is_lt());
    assert!(compare(&marker, &second).is_eq());
    assert_eq!([&second, &marker, &deletion].map(|value| SignedRecords.end(value)), [Some(1_001), Some(0), Some(0)]);
}

#[test]
fn a_record_without_an_end_opens_and_its_signer_can_replace_it() {
    #[derive(Serialize)]
    struct Payload<'a> {
        name: &'a Bytes,
        version: u64,
        data: &'a Bytes,
    }
    let signer = create_signer(1);
    let payload = encode(&Payload { name: Bytes::new(b"status"), version: 3, data: Bytes::new(b"here") });
    let envelope = SignedEnvelope::new(&signer, "neblo-store-record".into(), b"/neblo/store/record/1".into(), payload);
    let bytes = envelope.unwrap().into_protobuf_encoding();
    let record = SignedRecord::from_bytes(&bytes).unwrap();
    assert_eq!((record.version(), record.data(), record.end()), (3, &b"here"[..], None));
    assert_eq!(*record.key(), SignedRecord::key_of(&signer.public().to_peer_id(), "status"));
    assert!(SignedRecords.is_valid(&record.key(), &bytes));
    let newer = SignedRecord::sign_in_the_clear(&signer, "status", 4, "away", SystemTime::UNIX_EPOCH).unwrap();
    for successor in [newer, record.sign_deletion(&signer).unwrap()] {
        assert!(SignedRecords.is_valid(&record.key(), &seal(&successor)));
        assert!(SignedRecords.compare(&record.key(), &seal(&successor), &bytes).is_gt());
    }
}
