//! The handlers of ranges, on lines with a round trip of 0.1 s.

mod overlay;
mod restarts;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use futures::StreamExt;
use futures::executor::block_on;
use futures::future::join_all;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{AddrRange, Ask, Delivery, Migration, OverlayAddr, Ownership, RangeChange, Responder, Role};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::overlay::{GET, PUT, store_values};
use super::*;

async fn start_unjoined(net: &Testnet) -> Node {
    net.configure(|config| config.with_subgroups(false));
    net.set_delay(Duration::from_millis(50));
    net.start_unjoined_node().await
}

async fn subscribe(node: &Node, known: Option<&Node>) {
    node.handle().subscribe(known.iter().map(|known| known.address()).collect()).await.unwrap();
}

async fn start_with_store(net: &Testnet, known: Option<&Node>) -> Node {
    let node = start_unjoined(net).await;
    tokio::spawn(store_values(node.handle()).await.unwrap());
    subscribe(&node, known).await;
    node
}

/// Returns two joined nodes. The second has joined last, so it has not had to migrate anything.
async fn start_pair(net: &Testnet) -> [Node; 2] {
    let pair = [start_unjoined(net).await, start_unjoined(net).await];
    subscribe(&pair[0], None).await;
    subscribe(&pair[1], Some(&pair[0])).await;
    net.advance(5 * SECOND).await;
    pair
}

/// Returns a handle that hides among four nodes, and goes on among fewer.
fn with_consent(node: &Node) -> Handle {
    node.handle().clone().with_weak_anonymity(true)
}

async fn put_values(node: &Node, addresses: impl IntoIterator<Item = OverlayAddr>) -> Vec<OverlayAddr> {
    let put = async |to: OverlayAddr| with_consent(node).ask(to, PUT, to.to_string()).await.map(|_| to).unwrap();
    futures::stream::iter(addresses).map(put).buffered(32).collect().await
}

async fn expect_values(node: &Node, addresses: &[OverlayAddr]) {
    let get = async |to: &OverlayAddr| {
        assert_eq!(with_consent(node).ask(*to, GET, "").await, Ok(to.to_string().into_bytes()))
    };
    futures::stream::iter(addresses).for_each_concurrent(32, get).await;
}

fn read_cause(left: Result<(), Failure>) -> String {
    let Err(Failure::DataLeftBehind(cause)) = left else { panic!("leave says {left:?}") };
    cause.to_string()
}

#[test]
fn the_overlays_page_has_the_tested_store() {
    let tested = include_str!("overlay.rs").replace("pub(crate) ", "");
    assert!(include_str!("../../../../OVERLAY.md").contains(&tested));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn the_overlays_store_denies_and_loses_no_value_while_nodes_join_and_leave() {
    run_seeds(1..4, async |net| {
        let first = start_with_store(&net, None).await;
        let mut stored = put_values(&first, (0..300_u32).map(|number| number.to_string().as_str().into())).await;
        let changing = async {
            let mut others = Vec::new();
            for (joining, leaving) in [(1, 0), (3, 2), (8, 4), (0, 6)] {
                others.extend(join_all((0..joining).map(|_| start_with_store(&net, Some(&first)))).await);
                join_all(others.drain(..leaving).map(async |node| node.handle().shutdown().await.unwrap())).await;
            }
        };
        let using = async {
            loop {
                let new = OverlayAddr::from(stored.len().to_string().as_str());
                stored.extend(put_values(&first, [new]).await);
                expect_values(&first, &stored[stored.len() * 7 % 290..][..10]).await;
                net.advance(SECOND / 20).await;
            }
        };
        tokio::select! { biased; () = changing => {}, () = using => {} }
        expect_values(&first, &stored).await;
        assert_eq!(with_consent(&first).ask("absent", GET, "").await, Err(Failure::Refused));
    });
}

/// Lets a node give a range to a second one, which dies. Returns an address in that range, once the first has it back.
async fn take_range_back(net: &Testnet, first: &Node) -> OverlayAddr {
    subscribe(first, None).await;
    let second = start_unjoined(net).await;
    subscribe(&second, Some(first)).await;
    let moved = second.handle().address().await.unwrap().unwrap();
    net.advance(SECOND).await;
    second.kill();
    net.wait_until(async || first.handle().status().await.unwrap().range.is_some_and(|own| own.contains(moved))).await;
    moved
}

#[test]
fn an_address_that_comes_back_during_its_migration_is_not_denied() {
    run(async |net| {
        let first = start_unjoined(&net).await;
        let (release, released) = watch::channel(false);
        let on_range = async move |change| {
            if matches!(change, RangeChange::Migration(_)) {
                released.clone().wait_for(|is_released| *is_released).await.unwrap();
            }
            Ok::<_, Failure>(())
        };
        tokio::spawn(first.handle().handle_ranges(on_range).await.unwrap());
        let deny = |_: &Handle, _: Ask, responder: Responder| responder.respond(None);
        first.handle().set_request_receiver(GET, deny).await.unwrap();
        let moved = take_range_back(&net, &first).await;
        net.advance(2 * MINUTE).await;

        assert_eq!(with_consent(&first).ask(moved, GET, "").await, Err(Failure::NotYet));
        release.send_replace(true);
        assert_eq!(with_consent(&first).ask(moved, GET, "").await, Err(Failure::Refused));
    });
}

#[test]
fn an_address_that_comes_back_is_changing_until_the_closure_returns() {
    run(async |net| {
        let first = start_unjoined(&net).await;
        let clock = first.handle().clock().clone();
        let end = clock.now() + 15 * SECOND;
        let migrate = move |neblo: &Handle, _: Migration| block_on(neblo.clock().sleep_until(end));
        first.handle().set_migration_handler(migrate).await.unwrap();
        let moved = take_range_back(&net, &first).await;

        net.wait_until(async || first.handle().owns(moved).await == Ok(Ownership::Yes)).await;
        assert!(clock.now() >= end);
    });
}

type Values = Arc<Mutex<BTreeMap<OverlayAddr, Vec<u8>>>>;

/// Keeps values with the paper's closures.
async fn start_with_closures(net: &Testnet, values: Values) -> Node {
    let node = start_unjoined(net).await;
    let (stored, read, moved) = (values.clone(), values.clone(), values);
    let on_put = move |_: &Handle, put: Ask, responder: Responder| {
        stored.lock().insert(put.to, put.payload);
        responder.respond(Some(vec![]));
    };
    let on_get = move |_: &Handle, get: Ask, responder: Responder| responder.respond(read.lock().get(&get.to).cloned());
    let migrate = move |neblo: &Handle, migration: Migration| {
        if migration.role != Role::Primary {
            return;
        }
        let moving: Vec<_> = moved.lock().extract_if(.., |to, _| migration.range.contains(*to)).collect();
        for (to, value) in moving {
            block_on(neblo.ask(to, PUT, value)).unwrap();
        }
    };
    node.handle().set_request_receiver(PUT, on_put).await.unwrap();
    node.handle().set_request_receiver(GET, on_get).await.unwrap();
    node.handle().set_migration_handler(migrate).await.unwrap();
    node
}

/// Returns the values that lie at these addresses.
fn create_values(addresses: &[OverlayAddr]) -> Values {
    Arc::new(Mutex::new(addresses.iter().map(|to| (*to, to.to_string().into_bytes())).collect()))
}

#[test]
fn a_closure_hands_over_the_values_of_an_earlier_run_and_none_is_denied() {
    run(async |net| {
        let addresses: Vec<OverlayAddr> = (0..20_u32).map(|number| number.to_string().as_str().into()).collect();
        let first = start_with_closures(&net, Values::default()).await;
        subscribe(&first, None).await;
        let returning = start_with_closures(&net, create_values(&addresses)).await;
        subscribe(&returning, Some(&first)).await;
        net.advance(5 * SECOND).await;
        let third = start_with_closures(&net, Values::default()).await;
        subscribe(&third, Some(&first)).await;
        expect_values(&third, &addresses).await;
        assert_eq!(third.handle().clone().without_anonymity().ask("absent", GET, "").await, Err(Failure::Refused));
    });
}

#[test]
fn the_messages_of_a_closure_arrive_before_its_node_has_left() {
    run(async |net| {
        let [first, leaver] = start_pair(&net).await;
        let (deliver, arrived) = std::sync::mpsc::channel();
        let receive = move |_: &Handle, delivery: Delivery| deliver.send(delivery.payload).unwrap();
        first.handle().set_message_receiver(PUT, receive).await.unwrap();
        let to = leaver.handle().address().await.unwrap().unwrap();
        let migrate = move |neblo: &Handle, migration: Migration| {
            if migration.role == Role::Secondary(7) && migration.range.after == migration.range.to {
                block_on(neblo.send(1, PUT, to, b"last".to_vec())).unwrap();
            }
        };
        leaver.handle().set_migration_handler(migrate).await.unwrap();
        leaver.handle().leave().await.unwrap();
        assert_eq!(arrived.recv_timeout(MINUTE).unwrap(), b"last");
    });
}

/// Lets a node take this `time` for each of the ten requests that it sends in a migration. Returns whether it has sent them.
async fn migrate_slowly(node: &Node, time: Duration) -> watch::Receiver<bool> {
    let (done, is_done) = watch::channel(false);
    let sender = node.handle().clone().without_anonymity();
    let on_range = async move |change| {
        if let RangeChange::Migration(Migration { range, role: Role::Primary, .. }) = change {
            for _ in 0..if *done.borrow() { 0 } else { 10 } {
                sender.clock().sleep(time).await;
                sender.ask(range.to, PUT, "").await?;
            }
            done.send_replace(true);
        }
        Ok::<_, Failure>(())
    };
    tokio::spawn(node.handle().handle_ranges(on_range).await.unwrap());
    is_done
}

async fn start_receiver(net: &Testnet, known: Option<&Node>) -> Node {
    let node = start_unjoined(net).await;
    tokio::spawn(node.handle().answer(PUT, async |_| Some("")).await.unwrap());
    subscribe(&node, known).await;
    node
}

#[test]
fn joiners_wait_for_their_data_as_long_as_it_flows() {
    run(async |net| {
        let first = start_receiver(&net, None).await;
        let is_sent = migrate_slowly(&first, 30 * SECOND).await;
        let mut joiners = Vec::new();
        for _ in 0..4 {
            joiners.push(start_receiver(&net, Some(&first)).await);
        }
        net.advance(4 * MINUTE).await;
        assert!(!*is_sent.borrow());
        for expected in [Ownership::Changing, Ownership::Yes] {
            for joiner in &joiners {
                let address = joiner.handle().address().await.unwrap().unwrap();
                assert_eq!(joiner.handle().owns(address).await, Ok(expected));
            }
            net.advance(2 * MINUTE).await;
        }
    });
}

#[test]
fn a_node_leaves_for_as_long_as_its_data_flows() {
    for (time, is_in_time) in [(30 * SECOND, true), (70 * SECOND, false)] {
        run(async |net| {
            let first = start_receiver(&net, None).await;
            let leaver = start_receiver(&net, Some(&first)).await;
            let is_sent = migrate_slowly(&leaver, time).await;
            assert_eq!(leaver.handle().leave().await.is_ok(), is_in_time);
            assert_eq!(*is_sent.borrow(), is_in_time);
        });
    }
}

#[test]
fn a_second_user_of_a_port_is_refused() {
    run(async |net| {
        let node = start_unjoined(&net).await;
        let handle = node.handle();
        let is_refused = |result: Result<(), Failure>| matches!(result, Err(Failure::Invalid(_)));
        let deny = |_: &Handle, _: Ask, _: Responder| ();
        let requests = handle.request_receiver(PUT).await.unwrap();
        assert!(is_refused(handle.request_receiver(PUT).await.map(drop)));
        assert!(is_refused(handle.answer(PUT, async |question| Some(question)).await.map(drop)));
        assert!(is_refused(handle.set_request_receiver(PUT, deny).await));
        // Messages have a receiver of their own.
        handle.set_message_receiver(PUT, |_: &Handle, _| ()).await.unwrap();
        drop(requests);
        handle.set_request_receiver(PUT, deny).await.unwrap();
        assert!(is_refused(handle.set_request_receiver(PUT, deny).await));
        assert!(is_refused(handle.request_receiver(PUT).await.map(drop)));
        handle.clear_handlers(PUT).await.unwrap();
        handle.request_receiver(PUT).await.unwrap();
    });
}

#[test]
fn leave_fails_if_the_new_owner_does_not_take_the_values() {
    run(async |net| {
        let first = start_with_store(&net, None).await;
        let leaver = start_with_store(&net, Some(&first)).await;
        put_values(&first, leaver.handle().address().await.unwrap()).await;
        first.handle().clear_handlers(PUT).await.unwrap();
        let failure = leaver.handle().leave().await.unwrap_err();
        assert_eq!(failure.source().and_then(|source| source.downcast_ref()), Some(&Failure::NoReceiver));
        assert_eq!(read_cause(Err(failure)), Failure::NoReceiver.to_string());
        // The last node has nobody to give them to. Without any, it leaves in order.
        first.handle().leave().await.unwrap();
        let alone = start_with_store(&net, None).await;
        put_values(&alone, ["value".into()]).await;
        assert!(alone.handle().shutdown().await.unwrap_err().to_string().contains("without handing all its data over"));
    });
}

#[test]
fn leave_fails_if_a_closure_is_too_slow_or_panics() {
    run(async |net| {
        let [_first, slow] = start_pair(&net).await;
        let migrate = |neblo: &Handle, _: Migration| block_on(neblo.clock().sleep(10 * SECOND));
        slow.handle().set_migration_handler(migrate).await.unwrap();
        assert!(read_cause(slow.handle().leave().await).contains("not finished in time"));
        let [_first, failing] = start_pair(&net).await;
        let migrate = |_: &Handle, _: Migration| std::panic::resume_unwind(Box::new("on purpose"));
        failing.handle().set_migration_handler(migrate).await.unwrap();
        assert!(read_cause(failing.handle().leave().await).contains("has failed"));
    });
}

#[test]
fn leave_fails_unless_a_closures_request_gets_an_answer_in_the_end() {
    for is_received in [true, false] {
        run(async |net| {
            let [first, leaver] = start_pair(&net).await;
            let to = leaver.handle().address().await.unwrap().unwrap();
            let migrate = move |neblo: &Handle, migration: Migration| {
                if migration.role == Role::Primary && migration.range.contains(to) {
                    let _ignored = block_on(neblo.ask(to, PUT, "value"));
                }
            };
            leaver.handle().set_migration_handler(migrate).await.unwrap();
            let receiving = async {
                net.advance(5 * SECOND).await;
                if is_received {
                    tokio::spawn(first.handle().answer(PUT, async |_| Some("")).await.unwrap());
                }
            };
            let (left, ()) = tokio::join!(leaver.handle().leave(), receiving);
            assert_eq!(left.is_ok(), is_received, "{left:?}");
        });
    }
}

#[test]
fn a_node_learns_where_its_old_data_belongs_and_repeats_a_failed_migration() {
    run(async |net| {
        let [_first, node] = start_pair(&net).await;
        let calls = Arc::new(Mutex::new(Vec::new()));
        let seen = calls.clone();
        let handler = async move |change| match change {
            RangeChange::Migration(Migration { range, role: Role::Primary, .. }) => {
                seen.lock().push(range);
                if seen.lock().len() < 8 { Err("the disk is busy") } else { Ok(()) }
            }
            _ => Ok(()),
        };
        tokio::spawn(node.handle().handle_ranges(handler).await.unwrap());
        net.advance(10 * MINUTE).await;
        let own = node.handle().status().await.unwrap().range.unwrap();
        assert_eq!(*calls.lock(), [AddrRange { after: own.to, to: own.after }; 8]);
        node.handle().leave().await.unwrap();
    });
}

#[test]
fn leave_fails_if_the_handlers_future_does_not_run() {
    run(async |net| {
        let [_first, node] = start_pair(&net).await;
        let _not_spawned = node.handle().handle_ranges(async |_| Ok::<_, Failure>(())).await.unwrap();
        assert!(read_cause(node.handle().leave().await).contains("does not run"));
    });
}

#[test]
fn a_requester_waits_while_the_owner_answers_not_yet() {
    run(async |net| {
        let [asker, owner] = start_pair(&net).await;
        let to = owner.handle().address().await.unwrap().unwrap();
        let (clock, began) = (net.clock().clone(), net.clock().now());
        let answer = move |(_, responder): (_, Responder)| {
            match clock.elapsed(began).as_secs() {
                20..30 => responder.respond(Some(b"now".to_vec())),
                _ => responder.respond_not_yet(),
            }
            std::future::ready(())
        };
        tokio::spawn(owner.handle().request_receiver(GET).await.unwrap().for_each(answer));
        assert_eq!(with_consent(&asker).ask(to, GET, "").await.unwrap(), b"now");
        net.advance(10 * SECOND).await;
        assert_eq!(with_consent(&asker).ask(to, GET, "").await, Err(Failure::NotYet));
        let response = with_consent(&asker).request(1, GET, to, vec![], 3 * SECOND).await.unwrap();
        assert_eq!(response.wait().await, Err(Failure::NotYet));
    });
}
