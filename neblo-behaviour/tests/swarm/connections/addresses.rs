//! The addresses of listeners, and the callers that can reach them.

use neblo_behaviour::internal::{AddressExt, HandleExt};

use super::*;

#[test]
fn an_address_outlasts_a_restart_and_a_secret_moves_it() {
    run(async |net| {
        let mut nodes = net.start_nodes(5).await;
        let (listener, caller, _callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        assert!(matches!(nodes[1].handle().listen("test").await, Err(Failure::Invalid(_))));
        nodes[1].restart().await;
        let mut again = nodes[1].handle().listen("test").await.unwrap();
        assert_eq!(again.address(), listener.address());
        // The new start does not know the old connection, and says so.
        assert!(net.wait_until(async || caller.is_closed()).await < 30 * SECOND);
        let caller = nodes[2].handle().dial(&listener.address().to_string().parse().unwrap()).await.unwrap();
        assert_works(&caller, &again.accept().await.unwrap()).await;

        let options = ListenOptions::default().with_secret([7; 32]);
        let first = nodes[3].handle().listen_with("test", options.clone()).await.unwrap().address().clone();
        let mut moved = nodes[4].handle().listen_with("test", options).await.unwrap();
        assert!(*moved.address() == first && first != *again.address());
        assert_works(&nodes[2].handle().dial(&first).await.unwrap(), &moved.accept().await.unwrap()).await;
    });
}

#[test]
fn an_unlisted_listener_shows_no_name_and_needs_its_whole_address() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let (server, caller) = (nodes[1].handle(), nodes[2].handle());
        let mut listed = server.listen("listed").await.unwrap();
        let mut unlisted = server.listen_with("unlisted", ListenOptions::default().unlisted()).await.unwrap();
        assert_works(&caller.dial(listed.address()).await.unwrap(), &listed.accept().await.unwrap()).await;
        assert_works(&caller.dial(unlisted.address()).await.unwrap(), &unlisted.accept().await.unwrap()).await;

        let catalogue = nodes[3].handle().follow_rows();
        net.wait_until(async || catalogue.list().len() == 2).await;
        let hidden = catalogue.list().into_iter().find(|hit| *hit.payload != *b"listed").unwrap();
        assert!(!hidden.payload.windows(6).any(|part| part == b"listed"));
        assert!(nodes[3].handle().dial(&Address::new(hidden.key, None)).await.is_err(), "the key alone");
        assert!(unlisted.accept().now_or_never().is_none());
    });
}

#[test]
fn a_listener_in_the_open_needs_no_relays_of_its_own() {
    run(async |net| {
        let nodes = net.start_nodes(8).await;
        let mut passes = Vec::new();
        for server in [nodes[1].handle().clone(), nodes[1].handle().clone().without_anonymity()] {
            let (listener, caller, callee) = connect(&server, nodes[2].handle()).await;
            let count_relayed = || nodes.iter().map(|node| node.handle().relayed_bytes()).sum::<u64>();
            let (before, (mut near, mut far)) = (count_relayed(), open(&caller, &callee).await);
            near.write_all(&[7; 200_000]).await.unwrap();
            far.read_exact(&mut [0; 200_000]).await.unwrap();
            passes.push((count_relayed() - before) / 200_000);
            caller.close().await.unwrap();
            drop(listener);
            net.advance(5 * SECOND).await;
        }
        assert!(passes[0] >= 4 && passes[1] <= 3, "{passes:?}");
    });
}

#[test]
fn an_open_run_does_not_show_the_hidden_address() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let hidden = nodes[1].handle();
        let open = hidden.clone().without_anonymity();
        let plain = ListenOptions::default;
        for options in [plain(), plain().unlisted(), plain().with_description("a file")] {
            let first = hidden.listen_with("test", options.clone()).await.unwrap();
            let second = open.listen_with("test", options).await.unwrap();
            assert_ne!(first.address().key(), second.address().key());
        }
    });
}

#[test]
fn a_dropped_listener_refuses_callers_and_its_connections_still_resume() {
    run(async |net| {
        let nodes = net.start_nodes(8).await;
        let (listener, caller, callee) = connect(nodes[0].handle(), nodes[1].handle()).await;
        let address = listener.address().clone();
        drop(listener);
        assert_eq!(nodes[2].handle().dial(&address).await.unwrap_err(), Failure::NotFound);
        find_relays(&nodes[2..]).await[0].kill();
        assert_works(&caller, &callee).await;
        let (listener, _, _) = connect(nodes[0].handle(), nodes[1].handle()).await;
        assert_eq!(*listener.address(), address);
    });
}

#[test]
fn a_listener_resumes_only_connections_that_it_knows() {
    use neblo_behaviour::internal::layers::{EARLY, ResumeToken, send_password, send_token};
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let catalogue = nodes[3].handle().follow_rows();
        net.wait_until(async || catalogue.list().len() == 1).await;
        let (mut stream, _) = nodes[3].handle().connect_early(&catalogue.list()[0], false, EARLY).await.unwrap();
        send_password(&mut stream, &[0; 16]).await.unwrap();
        send_token(&mut stream, Some(&ResumeToken::draw())).await.unwrap();
        assert_eq!(read_all(&mut stream).await.unwrap(), b"");
        assert!(!caller.is_resuming());
        assert_works(&caller, &callee).await;
    });
}

#[test]
fn a_service_whose_node_is_off_is_not_found_within_30_s() {
    for count in [4, 5] {
        run(async |net| {
            let members = net.start_circle(count).await;
            let listener = members[1].handle().listen("test").await.unwrap();
            net.isolate(&members[1]);
            let (caller, began) = (members[2].handle().clone().with_weak_anonymity(count == 4), net.elapsed());
            let failure = caller.dial(listener.address()).await.unwrap_err();
            assert_eq!(failure, Failure::NotFound);
            assert!(failure.is_retryable() && net.elapsed() - began < 30 * SECOND);
            assert_eq!(io::Error::from(failure).kind(), ErrorKind::NotFound);
            members[2].stop().await;
            assert!(!caller.dial(listener.address()).await.unwrap_err().is_retryable());
        });
    }
}

#[test]
fn each_of_two_members_can_dial_itself() {
    run(async |net| {
        for member in &net.start_circle(2).await {
            let handle = member.handle().clone().with_weak_anonymity(true);
            let (_listener, caller, callee) = connect(&handle, &handle).await;
            assert_works(&caller, &callee).await;
        }
    });
}
