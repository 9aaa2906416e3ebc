//! The answers of `put`, `get` and `shutdown`.

use std::collections::BTreeSet;

use neblo_behaviour::store::{MAX_KEY_LEN, MAX_VALUE_LEN};
use neblo_behaviour::swarm::Mode;

use super::network::{find_owners, list_addresses, start_store};
use super::*;

#[test]
fn put_tells_how_many_different_nodes_hold_the_copies() {
    run(async |net| {
        let network = Network::start(&net, 4, build_hashed).await;
        let mut counts = BTreeSet::new();
        for value in (0..40).map(create_value) {
            let key = ContentHash::key(&value);
            let stored = network.programs[0].store.put(key, value.clone(), DAY).await.unwrap();
            assert_eq!((stored.copies, usize::from(stored.nodes)), (COPIES, network.count_holders(key, &value)));
            counts.insert(stored.nodes);
        }
        assert!(counts.len() > 1, "{counts:?}");
    });
}

#[test]
fn what_cannot_be_stored_is_refused_at_once() {
    run(async |net| {
        let network = Network::start(&net, 3, || build_hashed().with_quota(100_000)).await;
        let store = &network.programs[0].store;
        let put = async |value: Vec<u8>, lifetime| store.put(ContentHash::key(&value), value, lifetime).await;
        let began = net.elapsed();
        assert!(matches!(put(vec![0; MAX_VALUE_LEN + 1], DAY).await, Err(Error::TooLarge)));
        assert!(matches!(store.get([0; MAX_KEY_LEN + 1]).await, Err(Error::TooLarge)));
        assert!(matches!(store.put("not the hash", "value", DAY).await, Err(Error::Invalid)));
        for lifetime in [Duration::ZERO, 31 * DAY, Duration::MAX] {
            assert!(matches!(put(vec![1], lifetime).await, Err(Error::Lifetime)));
        }
        assert_eq!(net.elapsed(), began);
        put(vec![0; MAX_VALUE_LEN], MINUTE).await.unwrap();
        expect_values(store, &[vec![0; MAX_VALUE_LEN]]).await;
        let results = join_all((1..4).map(|byte| put(vec![byte; MAX_VALUE_LEN], MINUTE))).await;
        assert!(results.iter().any(|result| matches!(result, Err(Error::Full))), "{results:?}");
        assert!(net.elapsed() - began < 2 * SECOND);
        net.advance(2 * MINUTE).await;
        put(vec![9; MAX_VALUE_LEN], MINUTE).await.unwrap();
        let handle = network.nodes[0].handle();
        for builder in
            [build_hashed().with_copies(0), build_hashed().with_copies(9), Store::builder(80, ContentHash::new())]
        {
            assert!(matches!(builder.start(handle).await, Err(Error::Network(Failure::Invalid(_)))));
        }
    });
}

#[test]
fn a_value_expires_everywhere_unless_it_is_put_again() {
    run(async |net| {
        let network = Network::start(&net, 4, build_hashed).await;
        let (store, key) = (&network.programs[0].store, ContentHash::key("value"));
        store.put(key, "value", 5 * MINUTE).await.unwrap();
        net.advance(4 * MINUTE).await;
        store.put(key, "value", 5 * MINUTE).await.unwrap();
        net.advance(5 * MINUTE - SECOND).await;
        expect_values(store, &["value".into()]).await;
        net.advance(4 * SECOND).await;
        assert_eq!(store.get(key).await.unwrap(), None);
        net.advance(15 * MINUTE).await;
        assert!(network.programs.iter().all(|program| list_addresses(&program.backend).is_empty()));
    });
}

#[test]
fn only_a_newer_record_replaces_another() {
    run(async |net| {
        let network = Network::start(&net, 4, build_signed).await;
        let put =
            async |version| network.programs[0].store.put(sign("a", 0).key(), sign("a", version).to_bytes(), DAY).await;
        put(2).await.unwrap();
        assert!(matches!(put(1).await, Err(Error::Superseded)));
        put(3).await.unwrap();
        put(3).await.unwrap();
        assert_eq!(network.programs[1].store.get(sign("a", 0).key()).await.unwrap(), Some(sign("a", 3).to_bytes()));
    });
}

#[test]
fn not_found_needs_every_owner() {
    run(async |net| {
        let network = Network::start(&net, 4, build_hashed).await;
        let (store, without_store) = (&network.programs[0].store, net.start_unjoined_node().await);
        assert_eq!(store.get("absent").await.unwrap(), None);
        let lonely = start_store(net.start_unjoined_node().await.handle(), build_hashed()).await;
        assert!(matches!(lonely.get("absent").await, Err(Error::Network(Failure::Closed))));
        without_store.handle().subscribe(network.list_known()).await.unwrap();
        net.advance(MINUTE).await;
        let ranges = network.list_ranges().await;
        for key in (0..30_u8).map(|number| [number]) {
            match (store.get(key).await, find_owners(&ranges, locate(key)).contains(&None)) {
                (Ok(None), false) | (Err(Error::Network(Failure::NoReceiver)), true) => {}
                other => panic!("{other:?}"),
            }
        }
    });
}

#[test]
fn shutdown_fails_if_a_full_owner_refuses_the_values() {
    run(async |net| {
        let network = Network::start(&net, 1, build_hashed).await;
        let values = put_values(&network.programs[0].store, 0..100).await;
        let small = net.start_unjoined_node().await;
        start_store(small.handle(), build_hashed().with_quota(1_000)).await;
        small.handle().subscribe(network.list_known()).await.unwrap();
        let error = network.nodes[0].handle().shutdown().await.unwrap_err();
        assert!(error.to_string().contains("is full"), "{error}");
        let is_held = |value: &&Vec<u8>| network.count_holders(ContentHash::key(value), value) == 1;
        assert!(values.iter().filter(is_held).count() >= 97);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn nodes_that_leave_together_hand_everything_to_the_last_one() {
    run(async |net| {
        let mut network = Network::start(&net, 10, build_hashed).await;
        let values = put_values(&network.programs[0].store, 0..800).await;
        network.add(1, Mode::Client).await;
        let leavers: Vec<_> = (1..10).map(|_| network.take(1)).collect();
        join_all(leavers.into_iter().map(async |(node, _)| node.handle().shutdown().await.unwrap())).await;
        assert_eq!(list_addresses(&network.programs[0].backend).len(), values.len());
        expect_values(&network.programs[1].store, &values).await;
    });
}

#[test]
fn two_stores_and_a_migration_handler_share_a_node() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let mut second = Vec::new();
        for node in &network.nodes {
            second.push(start_store(node.handle(), Store::builder(PORT + 1, ContentHash::new())).await);
        }
        let (sender, migrations) = std::sync::mpsc::channel();
        let migrate = move |_: &Handle, migration| sender.send(migration).unwrap();
        network.nodes[1].handle().set_migration_handler(migrate).await.unwrap();
        let values = [put_values(&network.programs[0].store, 0..50).await, put_values(&second[0], 50..100).await];
        migrations.try_iter().for_each(drop);
        network.take(1).0.handle().shutdown().await.unwrap();
        assert!(migrations.try_iter().count() >= 8);
        expect_values(&network.programs[0].store, &values[0]).await;
        expect_values(&second[0], &values[1]).await;
    });
}

#[test]
fn the_shutdown_of_a_host_waits_for_its_values() {
    run(async |net| {
        let members = net.start_circle(3).await;
        let mut stores = Vec::new();
        for member in &members {
            stores.push(start_store(member.handle(), build_hashed().with_copies(1)).await);
        }
        let values = put_values(&stores[0], 0..100).await;
        // The handover then takes longer than a host without values waits.
        net.set_delay(SECOND / 2);
        for member in &members[1..] {
            member.host().shutdown().await.unwrap();
        }
        expect_values(&stores[0], &values).await;
        assert!(
            members[0].host().shutdown().await.unwrap_err().to_string().contains("without handing all its data over")
        );
    });
}

#[test]
fn a_store_starts_puts_and_gets_in_a_spawned_task() {
    run(async |net| {
        let network = Network::start(&net, 1, build_hashed).await;
        let handle = network.nodes[0].handle().clone();
        let task = tokio::spawn(async move {
            let (store, running) = Store::builder(PORT + 1, ContentHash::new()).start(&handle).await?;
            tokio::spawn(running);
            let key = ContentHash::key(b"value");
            store.put(key, "value", DAY).await?;
            store.get(key).await
        });
        assert_eq!(task.await.unwrap().unwrap().as_deref(), Some(&b"value"[..]));
    });
}
