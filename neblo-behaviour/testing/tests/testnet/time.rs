//! Virtual time.

use std::sync::mpsc;

use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{Ask, OverlayAddr, Responder};

use super::*;

#[test]
fn tokio_nodes_and_the_calendar_share_one_time() {
    run(async |net| {
        let node = net.start_unjoined_node().await;
        let clock = node.handle().clock();
        assert_eq!(clock.unix_seconds(), 1_894_017_600);
        let (began, day) = (clock.now(), clock.unix_day());
        let own_timer = tokio::spawn(tokio::time::sleep(47 * HOUR));
        net.advance(48 * HOUR).await;
        assert!(own_timer.is_finished());
        assert_eq!((clock.elapsed(began), net.elapsed(), clock.unix_day()), (48 * HOUR, 48 * HOUR, day + 2));
    });
}

#[test]
fn a_stalled_machine_wakes_no_task_and_reads_nothing() {
    run(async |net| {
        let nodes = links::start_pair(&net).await;
        let (began, mut timer) = (net.elapsed(), nodes[1].clock().sleep(SECOND / 10));
        nodes[1].stall(SECOND);
        let mut polls = 0;
        let counting = std::future::poll_fn(move |cx| {
            polls += 1;
            timer.poll_unpin(cx).map(|()| polls)
        });
        assert_eq!((tokio::spawn(counting).await.unwrap(), net.elapsed() - began), (2, SECOND));

        let (began, to) = (net.elapsed(), nodes[1].handle().address().await.unwrap().unwrap());
        nodes[1].stall(SECOND / 2);
        nodes[0].handle().clone().without_anonymity().ask(to, links::PORT, "?").await.unwrap();
        assert!(net.elapsed() - began > SECOND / 2);
    });
}

#[test]
fn a_node_with_a_wrong_clock_learns_it_from_the_others() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let wrong = net.start_unjoined_node().await;
        wrong.set_clock_offset(-3_600);
        wrong.handle().subscribe(vec![nodes[0].address()]).await.unwrap();
        net.wait_until(async || wrong.handle().clock_ahead() == 3_600).await;
    });
}

#[test]
fn time_stands_still_while_a_handler_works() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let nodes = net.start_nodes(1).await;
        let slow = |handle: &Handle, _: Ask, responder: Responder| {
            let began = handle.clock().now();
            // Stands for work. An idle runtime would skip minutes meanwhile.
            let (_sender, nothing) = mpsc::channel::<()>();
            nothing.recv_timeout(Duration::from_millis(100)).unwrap_err();
            responder.respond(handle.clock().elapsed(began).is_zero().then(Vec::new));
        };
        nodes[0].handle().set_request_receiver(2_000, slow).await.unwrap();
        let request = nodes[0]
            .handle()
            .clone()
            .without_anonymity()
            .request(1, 2_000, OverlayAddr(1), vec![], SECOND)
            .await
            .unwrap();
        assert_eq!(request.wait().await, Ok(vec![]));
    });
}

#[test]
fn a_handler_may_block_until_the_network_answers() {
    run(async |net| {
        let nodes = links::start_pair(&net).await;
        let [here, there] = [0, 1].map(|at| nodes[at].handle().address());
        let (here, there) = (here.await.unwrap().unwrap(), there.await.unwrap().unwrap());
        let pass_on = move |handle: &Handle, ask: Ask, responder: Responder| {
            responder.respond(
                futures::executor::block_on(handle.clone().without_anonymity().ask(there, links::PORT, ask.payload))
                    .ok(),
            );
        };
        nodes[0].handle().set_request_receiver(3_000, pass_on).await.unwrap();
        assert_eq!(nodes[1].handle().clone().without_anonymity().ask(here, 3_000, "echo").await.unwrap(), b"echo");
    });
}

#[test]
fn time_stands_still_during_a_proof_of_work() {
    let [free, costly] = [0, 14].map(|bits| {
        run(async |net| {
            net.configure(|config| config.with_join_cost(bits));
            net.start_nodes(1).await;
            net.elapsed()
        })
    });
    assert!(costly <= free + 2 * SECOND, "{costly:?} and {free:?}");
}

#[test]
#[should_panic(expected = "the test has waited for an hour of virtual time")]
fn a_test_that_hangs_fails() {
    run(async |_| std::future::pending::<()>().await);
}

#[test]
#[should_panic(expected = "time.rs")]
fn a_condition_that_never_holds_names_its_place() {
    run(async |net| net.wait_until(async || false).await);
}

#[tokio::test]
#[should_panic(expected = "not #[tokio::test]")]
async fn a_second_runtime_is_refused_clearly() {
    run(async |_| ());
}
