//! The answers of `put`, `get` and `shutdown`.

use neblo_behaviour::store::{MAX_KEY_LEN, MAX_VALUE_LEN};

use super::*;

fn build_on(port: u16) -> Builder {
    Store::builder(port, ContentHash::new()).with_backend(MemoryBackend::default())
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
        assert_eq!(store.get(ContentHash::key([0; MAX_VALUE_LEN])).await.unwrap(), Some(vec![0; MAX_VALUE_LEN]));
        let results = join_all((1..4).map(|byte| put(vec![byte; MAX_VALUE_LEN], MINUTE))).await;
        assert!(results.iter().any(|result| matches!(result, Err(Error::Full))), "{results:?}");
        assert!(net.elapsed() - began < 2 * SECOND);
        net.advance(2 * MINUTE).await;
        put(vec![9; MAX_VALUE_LEN], MINUTE).await.unwrap();
        let handle = network.nodes[0].handle();
        assert!(matches!(Store::builder(PORT + 1, ContentHash::new()).start(handle).await, Err(Error::NoBackend)));
        for builder in [build_hashed().with_copies(0), build_hashed().with_copies(9), build_on(80)] {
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
        net.advance(5 * MINUTE - 2 * SECOND).await;
        assert_eq!(store.get(key).await.unwrap().unwrap(), b"value");
        net.advance(6 * SECOND).await;
        assert_eq!(store.get(key).await.unwrap(), None);
        net.advance(15 * MINUTE).await;
        assert!(network.programs.iter().all(|program| list_addresses(&program.backend).is_empty()));
    });
}

#[test]
fn a_node_that_is_alone_says_neither_ok_nor_none_and_waits_for_another() {
    run(async |net| {
        let mut network = Network::start(&net, 1, build_hashed).await;
        network.add_bystanders(2).await;
        let (store, value) = (network.store(0).clone(), Value::hash(0, 100));
        let results = futures::join!(value.put(&store, DAY), store.get("absent"));
        assert!(matches!(results, (Err(Error::Alone), Err(Error::Alone))), "{results:?}");
        let (stored, got, ()) =
            futures::join!(value.put(&store, DAY), store.get("absent"), network.add(1, Mode::Server));
        assert_eq!((stored.unwrap().nodes, got.unwrap()), (2, None));

        let unjoined = net.start_unjoined_node().await;
        let store = start_store(unjoined.handle(), build_hashed()).await;
        assert!(matches!(store.get("absent").await, Err(Error::Network(Failure::NotSubscribed))));
        unjoined.kill();
        assert!(matches!(store.get("absent").await, Err(Error::Network(Failure::Closed))));
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn no_value_is_called_missing_while_eight_nodes_join_two_on_slow_lines() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let (store, values) =
            (network.store(0).clone(), Vec::from_iter((0..900).map(|it| Value::hash(it, MAX_VALUE_LEN))));
        join_all(values.iter().map(async |value| value.put(&store, DAY).await.unwrap())).await;
        let read = async |(number, value): (u32, &Value)| {
            tokio::time::sleep(number * SECOND).await;
            assert!(!matches!(store.get(&value.key).await, Ok(None)));
        };
        let joining = async {
            network.add(8, Mode::Server).await;
            net.set_delay(SECOND);
        };
        futures::join!(joining, join_all((0..120).zip(&values).map(read)));
        net.set_delay(SECOND / 20);
        net.advance(MINUTE).await;
        assert!(network.has_copies(&values, COPIES));
    });
}

#[test]
fn a_lone_node_hands_its_values_to_one_that_has_only_just_joined() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let values = put_values(network.store(0), 0..20).await;
        network.take(1);
        net.advance(MINUTE).await;
        network.add(1, Mode::Server).await;
        network.take(0).0.handle().shutdown().await.unwrap();
        assert!(network.has_copies(&values, 1));
    });
}

#[test]
fn shutdown_fails_if_a_full_owner_refuses_the_values() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let values = put_values(network.store(0), 0..50).await;
        network.take(1);
        let small = net.start_unjoined_node().await;
        start_store(small.handle(), build_hashed().with_quota(1_000)).await;
        small.handle().subscribe(network.list_known()).await.unwrap();
        net.advance(10 * SECOND).await;
        let error = network.nodes[0].handle().shutdown().await.unwrap_err();
        assert!(error.to_string().contains("is full"), "{error}");
        assert!(network.has_copies(&values, 1));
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
        network.add(1, Mode::Server).await;
        expect_values(&network.programs[1].store, &values).await;
    });
}

#[test]
fn a_client_whose_gateway_leaves_creates_no_empty_ring_for_a_newcomer() {
    run(async |net| {
        let mut network = Network::start(&net, 10, build_hashed).await;
        let values = put_values(&network.programs[0].store, 0..40).await;
        network.add(1, Mode::Client).await;
        let leavers: Vec<_> = (1..10).map(|_| network.take(1)).collect();
        join_all(leavers.into_iter().map(async |(node, _)| node.handle().shutdown().await.unwrap())).await;
        network.add(1, Mode::Server).await;
        assert_eq!(network.nodes[1].handle().status().await.unwrap().range, None);
        expect_values(&network.programs[1].store, &values).await;
    });
}

#[test]
fn two_stores_and_a_migration_handler_share_a_node() {
    run(async |net| {
        let mut network = Network::start(&net, 2, build_hashed).await;
        let mut second = Vec::new();
        for node in &network.nodes {
            second.push(start_store(node.handle(), build_on(PORT + 1)).await);
        }
        let (sender, migrations) = std::sync::mpsc::channel();
        let migrate = move |_: &Handle, migration| sender.send(migration).unwrap();
        network.nodes[1].handle().set_migration_handler(migrate).await.unwrap();
        let values = [put_values(&network.programs[0].store, 0..50).await, put_values(&second[0], 50..100).await];
        migrations.try_iter().for_each(drop);
        network.take(1).0.handle().shutdown().await.unwrap();
        assert!(migrations.try_iter().count() >= 8);
        network.add(1, Mode::Server).await;
        second.push(start_store(network.nodes[1].handle(), build_on(PORT + 1)).await);
        expect_values(&network.programs[0].store, &values[0]).await;
        expect_values(&second[0], &values[1]).await;
    });
}

#[test]
fn the_shutdown_of_a_host_waits_for_its_values() {
    run(async |net| {
        let members = net.start_circle(3).await;
        let (mut stores, backends) = (Vec::new(), [(); 3].map(|()| MemoryBackend::default()));
        for (member, backend) in members.iter().zip(&backends) {
            stores
                .push(start_store(member.handle(), build_hashed().with_copies(1).with_backend(backend.clone())).await);
        }
        let values = put_values(&stores[0], 0..100).await;
        // The handover then takes longer than a host without values waits.
        net.set_delay(SECOND / 2);
        for member in &members[1..] {
            member.host().shutdown().await.unwrap();
        }
        assert!(values.iter().all(|value| value.is_in(&backends[0])));
        assert!(
            members[0].host().shutdown().await.unwrap_err().to_string().contains("without handing all its data over")
        );
    });
}

#[test]
fn a_store_starts_puts_and_gets_in_a_spawned_task() {
    run(async |net| {
        let network = Network::start(&net, 2, build_hashed).await;
        start_store(network.nodes[1].handle(), build_on(PORT + 1)).await;
        let handle = network.nodes[0].handle().clone().without_anonymity();
        let task = tokio::spawn(async move {
            let (store, running) = build_on(PORT + 1).start(&handle).await?;
            tokio::spawn(running);
            let key = ContentHash::key(b"value");
            store.put(key, "value", DAY).await?;
            store.get(key).await
        });
        assert_eq!(task.await.unwrap().unwrap().as_deref(), Some(&b"value"[..]));
    });
}
