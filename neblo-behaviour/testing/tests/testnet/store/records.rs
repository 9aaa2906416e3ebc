//! A record is its signer's.

use std::sync::Arc;

use libp2p::identity::Keypair;
use neblo_behaviour::{Passage, Transit};
use parking_lot::Mutex;

use super::values::{SECRET, create_signer, find_winner};
use super::*;

#[test]
fn only_a_newer_record_replaces_another() {
    run(async |net| {
        let network = Network::start(&net, 4, build_signed).await;
        let put = async |version, text| Value::sign(0, version, text).put(network.store(0), DAY).await;
        put(2, "").await.unwrap();
        for loser in [put(1, "").await, put(2, "other").await] {
            assert_eq!(find_winner(&loser).unwrap(), Value::sign(0, 2, "").bytes);
        }
        put(3, "").await.unwrap();
        put(3, "").await.unwrap();
        expect_values(network.store(1), &[Value::sign(0, 3, "")]).await;
    });
}

#[test]
fn of_two_puts_with_one_version_one_wins_and_the_other_learns_it() {
    run(async |net| {
        let network = &Network::start(&net, 5, build_signed).await;
        let race = async |name| {
            let values = ["one", "other"].map(|text| Value::sign(name, 1, text));
            let results = join_all([0, 1].map(|at| values[at].put(network.store(at), DAY))).await;
            let winner = results.iter().position(Result::is_ok).unwrap();
            assert_eq!(find_winner(&results[1 - winner]).unwrap(), values[winner].bytes);
            assert!(network.has_copies(&values[winner..=winner], COPIES));
        };
        join_all((0..20).map(race)).await;
    });
}

#[test]
fn after_a_split_all_owners_take_the_same_of_two_records() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_signed).await;
        let mut other_side = Network::start(&net, 3, build_signed).await;
        let [few, most] = ["few", "most"].map(|text| Value::sign(0, 1, text));
        few.put(network.store(0), DAY).await.unwrap();
        most.put(other_side.store(0), DAY).await.unwrap();
        other_side.take(2);
        let moved = network.take(0);
        drop(network);
        other_side.restart(vec![moved]).await;
        expect_values(other_side.store(2), std::slice::from_ref(&most)).await;
        net.advance(20 * SECOND).await;
        assert!(other_side.has_copies(&[most], COPIES));
    });
}

#[test]
fn a_deleted_or_expired_record_keeps_its_older_versions_out() {
    run(async |net| {
        let mut network = Network::start(&net, 3, build_signed).await;
        let (store, olds) = (network.store(0).clone(), [0, 1].map(|name| Value::sign(name, 1, "")));
        join_all(olds.iter().map(async |old| old.put(&store, DAY).await.unwrap())).await;
        let absent = network.take(2);
        absent.0.kill();
        let record = SignedRecord::from_bytes(&olds[0].bytes).unwrap();
        let stranger = Keypair::ed25519_from_bytes([8; 32]).unwrap();
        assert!(matches!(store.delete(&stranger, &record).await, Err(Error::Invalid)));
        store.delete(&create_signer(), &record).await.unwrap();
        Value::sign(1, 2, "").put(&store, MINUTE).await.unwrap();
        net.advance(16 * MINUTE).await;
        network.restart(vec![absent]).await;
        for (old, version) in olds.iter().zip([1, 2]) {
            assert_eq!(network.store(2).get(&old.key).await.unwrap(), None);
            let winner = SignedRecord::from_bytes(find_winner(&old.put(&store, DAY).await).unwrap()).unwrap();
            assert!(winner.is_gone() && winner.version() == version && network.list_holders(old).is_empty());
        }
        let next = Value::sign(0, 2, "");
        next.put(&store, DAY).await.unwrap();
        expect_values(&store, &[next]).await;
    });
}

#[test]
fn a_reader_cannot_keep_a_record_beyond_its_signed_end() {
    run(async |net| {
        let network = Network::start(&net, 3, build_signed).await;
        let (signer, now) = (create_signer(), net.clock().system_time());
        let sign = |end| SignedRecord::sign_in_the_clear(&signer, "paste", 1, "text", end).unwrap();
        let too_long = Value::from_record(&sign(now + 31 * DAY)).put(network.store(0), DAY).await;
        assert!(matches!(too_long, Err(Error::Lifetime)));
        Value::from_record(&sign(now + 10 * SECOND)).put(network.store(0), 10 * SECOND).await.unwrap();
        let (reader, key) = (network.store(1), SignedRecord::key_of(&signer.public().to_peer_id(), "paste"));
        let bytes = reader.get(key).await.unwrap().unwrap();
        reader.put(key, bytes.clone(), DAY).await.unwrap();
        net.advance(12 * SECOND).await;
        assert_eq!(reader.get(key).await.unwrap(), None);
        assert!(matches!(reader.put(key, bytes, DAY).await, Err(Error::Lifetime)));
    });
}

#[test]
fn no_forwarder_or_owner_sees_a_value_or_the_secret_of_its_key() {
    for is_signed in [false, true] {
        let build = if is_signed { build_signed } else { build_hashed };
        run(async |net| {
            let mut network = Network::start(&net, 4, build).await;
            network.add_bystanders(8).await;
            let seen = Arc::new(Mutex::new(Vec::new()));
            for node in network.nodes.iter().chain(&network.bystanders) {
                let seen = seen.clone();
                let record = move |_: &Handle, transit: Transit| {
                    seen.lock().push(transit.payload.clone());
                    Passage::Forward(transit.payload)
                };
                node.handle().set_request_forwarder(PORT, record.clone()).await.unwrap();
                node.handle().set_response_forwarder(PORT, record).await.unwrap();
            }
            let value = if is_signed { Value::sign(0, 1, "") } else { Value::hash(0, 100) };
            for program in &network.programs {
                value.put(&program.store, DAY).await.unwrap();
                expect_values(&program.store, std::slice::from_ref(&value)).await;
            }
            let is_in = |all: &[Vec<u8>], part: &[u8]| all.iter().any(|it| it.windows(part.len()).any(|it| it == part));
            let mut seen = seen.lock().clone();
            assert!(is_in(&seen, &value.key[..32]), "no put or answer has passed a forwarder");
            seen.extend(network.programs.iter().filter_map(|it| it.backend.clone().read(value.address).unwrap()));
            assert!(!is_in(&seen, SECRET.as_bytes()) && !is_in(&seen, &value.key[32..]));
        });
    }
}
