//! The handlers of ranges, on lines with a round trip of 0.1 s.

mod overlay;

use std::sync::Arc;

use futures::StreamExt;
use futures::executor::block_on;
use futures::future::join_all;
use neblo_behaviour::{AddrRange, Migration, OverlayAddr, Ownership, RangeChange, Responder, Role};
use parking_lot::Mutex;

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

async fn put_values(node: &Node, addresses: impl IntoIterator<Item = OverlayAddr>) -> Vec<OverlayAddr> {
    let put = async |to: OverlayAddr| node.handle().ask(to, PUT, to.to_string()).await.map(|_| to).unwrap();
    futures::stream::iter(addresses).map(put).buffered(32).collect().await
}

async fn expect_values(node: &Node, addresses: &[OverlayAddr]) {
    let get =
        async |to: &OverlayAddr| assert_eq!(node.handle().ask(*to, GET, "").await, Ok(to.to_string().into_bytes()));
    futures::stream::iter(addresses).for_each_concurrent(32, get).await;
}

fn read_cause(left: Result<(), Failure>) -> String {
    let Err(Failure::DataLeftBehind(cause)) = left else { panic!("leave says {left:?}") };
    cause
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
        assert_eq!(first.handle().ask("absent", GET, "").await, Err(Failure::Refused));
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
        let (release, released) = tokio::sync::watch::channel(false);
        let on_range = async move |change| {
            if matches!(change, RangeChange::Migration(_)) {
                released.clone().wait_for(|is_released| *is_released).await.unwrap();
            }
            Ok::<_, Failure>(())
        };
        tokio::spawn(first.handle().handle_ranges(on_range).await.unwrap());
        let deny = |_: &Handle, _: neblo_behaviour::Ask, responder: Responder| responder.respond_as_owner(None);
        first.handle().set_request_receiver(GET, deny).await.unwrap();
        let moved = take_range_back(&net, &first).await;
        net.advance(2 * MINUTE).await;

        assert_eq!(first.handle().ask(moved, GET, "").await, Err(Failure::NotYet));
        release.send_replace(true);
        assert_eq!(first.handle().ask(moved, GET, "").await, Err(Failure::Refused));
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

#[test]
fn leave_fails_if_the_new_owner_does_not_take_the_values() {
    run(async |net| {
        let first = start_with_store(&net, None).await;
        let leaver = start_with_store(&net, Some(&first)).await;
        put_values(&first, leaver.handle().address().await.unwrap()).await;
        first.handle().clear_handlers(PUT).await.unwrap();
        assert_eq!(read_cause(leaver.handle().leave().await), Failure::NoReceiver.to_string());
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
        assert_eq!(asker.handle().ask(to, GET, "").await.unwrap(), b"now");
        net.advance(10 * SECOND).await;
        assert_eq!(asker.handle().ask(to, GET, "").await, Err(Failure::NotYet));
        let response = asker.handle().request(1, GET, to, vec![], 3 * SECOND).await.unwrap();
        assert_eq!(response.wait().await, Err(Failure::NotYet));
    });
}
