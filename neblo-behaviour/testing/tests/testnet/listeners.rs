//! A listener waits for people, pauses among few, is found by its name, and does not give its node away.

use futures::StreamExt;
use neblo_behaviour::internal::{Announcement, HandleExt, OfferState};
use neblo_behaviour::net::{Address, ListenOptions, Listener, ListenerEvent, Pause, Stream};
use neblo_testing::Member;

use super::*;

async fn start_echo(server: &Member, pause: Pause) -> Address {
    start_echo_with(server, "echo", ListenOptions::waiting(pause)).await
}

async fn start_echo_with(server: &Member, name: &str, options: ListenOptions) -> Address {
    let mut listener = server.handle().listen_with(name, options).await.unwrap();
    listener.ready().await.unwrap();
    let address = listener.address().clone();
    tokio::spawn(async move {
        while let Ok((from, mut to)) = listener.accept_stream().await.map(AsyncReadExt::split) {
            tokio::spawn(async move { futures::io::copy(from, &mut to).await });
        }
    });
    address
}

async fn call_weakly(caller: &Member, address: &Address) -> Result<Stream, Failure> {
    Ok(caller.handle().clone().with_weak_anonymity(true).dial(address).await?.open_stream().await.unwrap())
}

/// Returns whether a byte comes back within a minute.
async fn has_echo(net: &Testnet, stream: &mut Stream) -> bool {
    stream.write_all(b"x").await.unwrap();
    net.clock().timeout(MINUTE, stream.read_exact(&mut [0])).await.map(Result::unwrap).is_ok()
}

#[test]
fn a_service_starts_alone_with_its_address_and_answers_once_four_are_online() {
    run(async |net| {
        let mut members = net.start_circle(1).await;
        let options = ListenOptions::at_once();
        let listener = members[0].handle().listen_with("shop", options).now_or_never().unwrap().unwrap();
        for _ in 0..3 {
            assert!(net.clock().timeout(2 * MINUTE, listener.ready()).await.is_err());
            members.push(net.add_member(&members[0]).await);
        }
        listener.ready().await.unwrap();
        members[1].handle().dial(listener.address()).await.unwrap();
    });
}

#[test]
fn below_four_a_listener_takes_no_new_caller_and_goes_on_when_they_return() {
    run_seeds(0..4, async |net| {
        let pause = [Pause::NewCallers, Pause::AllTraffic][net.seed() as usize % 2];
        let mut members = net.start_circle(5).await;
        let address = start_echo(&members[net.seed() as usize / 2], pause).await;
        let mut open = call_weakly(&members[2], &address).await.unwrap();
        assert!(has_echo(&net, &mut open).await);
        for member in &members[3..] {
            member.stop().await;
        }
        net.advance(30 * SECOND).await;
        call_weakly(&members[2], &address).await.unwrap_err();
        assert_eq!(has_echo(&net, &mut open).await, pause == Pause::NewCallers);

        members[3].restart().await;
        assert!(has_echo(&net, &mut open).await);
        net.wait_until(async || call_weakly(&members[2], &address).await.is_ok()).await;
    });
}

#[test]
fn a_consent_lifts_the_default_pause_and_no_chosen_one() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let (ann, eve) = (&members[1], &members[2]);
        let plain = start_echo_with(ann, "plain", ListenOptions::default()).await;
        let chosen = start_echo(ann, Pause::NewCallers).await;
        let eves = eve.handle().clone().with_weak_anonymity(true).listen("eve").await.unwrap();
        members[3].stop().await;
        net.advance(30 * SECOND).await;
        call_weakly(eve, &plain).await.unwrap_err();

        ann.handle().allow_weak_anonymity().await.unwrap();
        net.wait_until(async || call_weakly(eve, &plain).await.is_ok()).await;
        call_weakly(eve, &chosen).await.unwrap_err();
        ann.handle().dial(eves.address()).await.unwrap();
        let pausing = ann.handle().clone().with_weak_anonymity(true).with_dial_pause(Pause::NewCallers);
        assert_eq!(pausing.dial(eves.address()).await.unwrap_err(), Failure::TooWeak { members: 3 });

        ann.handle().refuse_weak_anonymity().await.unwrap();
        call_weakly(eve, &plain).await.unwrap_err();
    });
}

#[test]
fn a_consent_holds_only_while_no_later_member_is_online() {
    run(async |net| {
        let members = net.start_circle(2).await;
        let (lea, ann) = (&members[0], &members[1]);
        ann.handle().allow_weak_anonymity().await.unwrap();
        let address = start_echo_with(ann, "echo", ListenOptions::default()).await;
        let single = ann.handle().offer("echo", "single").await.unwrap();
        let open =
            async |caller: &Member| caller.handle().clone().with_weak_anonymity(true).dial(single.address()).await;
        open(lea).await.unwrap();

        let eve = net.add_member(lea).await;
        net.advance(30 * SECOND).await;
        call_weakly(&eve, &address).await.unwrap_err();
        open(&eve).await.unwrap_err();
        assert_eq!(ann.handle().ready().await, Err(Failure::TooWeak { members: 3 }));

        eve.stop().await;
        net.wait_until(async || call_weakly(lea, &address).await.is_ok() && open(lea).await.is_ok()).await;
    });
}

#[test]
fn below_four_publications_pause_and_can_still_be_withdrawn() {
    run_seeds(0..4, async |net| {
        let mut members = net.start_circle(4).await;
        // Each role leads once.
        members.rotate_left(net.seed() as usize);
        let (ann, eve) = (members[0].handle().clone(), members[1].handle().clone());
        let describe = |number| Announcement { secret: [number; 32], payload: vec![number], expiry_day: u32::MAX };
        tokio::spawn(ann.incoming().for_each(async |stream| drop(stream.accept().await)));
        let offer = ann.offer_row(describe(1));
        let _second = ann.offer_row(describe(2));
        let withdrawn = ann.offer_row(describe(3));
        net.wait_until(async || eve.follow_rows().list().len() == 3).await;
        let count_answers = async || {
            let hits = eve.follow_rows().list();
            let answers = futures::future::join_all(hits.iter().map(|hit| eve.connect(hit, true))).await;
            answers.iter().flatten().count()
        };
        assert_eq!(count_answers().await, 3);

        members[3].stop().await;
        net.advance(MINUTE).await;
        assert_eq!(offer.state(), OfferState::Failed(Failure::TooWeak { members: 3 }));
        assert_eq!((eve.follow_rows().list().len(), count_answers().await), (3, 0));
        drop(withdrawn);
        net.wait_until(async || eve.follow_rows().list().len() == 2).await;

        members[3].restart().await;
        net.wait_until(async || offer.state() == OfferState::Held && count_answers().await == 2).await;
    });
}

#[test]
fn a_watcher_gets_each_listed_listener_once_and_sees_no_restart() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        let first = members[1].handle().listen("shop").await.unwrap();
        let _other = members[2].handle().listen("other").await.unwrap();
        let _unlisted = members[2].handle().listen_with("shop", ListenOptions::default().unlisted()).await.unwrap();
        let mut listeners = members[4].handle().watch_listeners("shop").unwrap();
        let added = |listener: &Listener| Some(ListenerEvent::Added(listener.address().clone()));
        assert_eq!(listeners.next().await, added(&first));
        let second = members[3].handle().listen("shop").await.unwrap();
        assert_eq!(listeners.next().await, added(&second));

        drop(second);
        members[3].stop().await;
        net.advance(MINUTE).await;
        members[3].restart().await;
        let second = members[3].handle().listen("shop").await.unwrap();
        assert_eq!(net.clock().timeout(MINUTE, listeners.next()).await.ok(), None);
        members[4].handle().dial(second.address()).await.unwrap();
    });
}

#[test]
fn an_open_server_is_no_first_relay_of_its_callers() {
    run_seeds(0..4, async |net| {
        let mut members = net.start_circle(5).await;
        members.swap(1, 1 + net.seed() as usize);
        let listener = members[1].handle().clone().without_anonymity().listen("box").await.unwrap();
        for caller in members[2..].iter().map(Member::handle) {
            caller.dial(listener.address()).await.unwrap();
            // The unused path from its joining may still begin there.
            assert_ne!(caller.details().await.unwrap().first_relay_nodes, [members[1].peer_id().to_bytes()]);
        }
    });
}

#[test]
fn below_four_a_caller_pauses_and_goes_on_when_they_return() {
    run_seeds(0..8, async |net| {
        let pause = [Pause::NewCallers, Pause::AllTraffic][net.seed() as usize % 2];
        let mut members = net.start_circle(4).await;
        // Each role leads once.
        members.rotate_left(net.seed() as usize / 2);
        members[0].handle().allow_weak_anonymity().await.unwrap();
        let address = start_echo_with(&members[0], "echo", ListenOptions::default()).await;
        let connection = members[1].handle().clone().with_dial_pause(pause).dial(&address).await.unwrap();
        let mut open = connection.open_stream().await.unwrap();
        for _ in 0..2 {
            assert!(has_echo(&net, &mut open).await);
            members[3].stop().await;
            net.wait_until(async || connection.find_pause_reason() == Some(Failure::TooWeak { members: 3 })).await;
            let mut opening = connection.open_stream().boxed();
            assert!(net.clock().timeout(20 * SECOND, &mut opening).await.is_err());
            assert!(pause == Pause::NewCallers || connection.is_resuming());
            members[3].restart().await;
            assert!(has_echo(&net, &mut opening.await.unwrap()).await);
        }
    });
}
