//! A program learns how its node is doing, and why it is kept out.

use futures::StreamExt;
use neblo_behaviour::State;
use neblo_behaviour::internal::HandleExt;
use neblo_host::{Error, Host, JoinCode};
use neblo_testing::Member;

use super::*;

async fn wait_for_state(node: &Handle, is_expected: impl Fn(State) -> bool) -> State {
    let mut states = node.states();
    loop {
        let state = states.next().await.unwrap();
        if is_expected(state) {
            return state;
        }
    }
}

fn is_ready_with(count: usize) -> impl Fn(State) -> bool {
    move |state| matches!(state, State::Ready { people, .. } if people == count)
}

fn invite(founder: &Member) -> JoinCode {
    founder.host().invite(Default::default()).unwrap().code
}

async fn start_with(net: &Testnet, code: &JoinCode) -> Host {
    net.add_machine().host_builder().accept(code).unwrap().start().await.unwrap()
}

#[test]
fn one_stream_follows_the_people_and_ends_with_the_node() {
    run(async |net| {
        let mut members = net.start_circle(4).await;
        let mut states = members[1].handle().states();
        while !is_ready_with(4)(states.next().await.unwrap()) {}
        members[3].stop().await;
        while !matches!(states.next().await.unwrap(), State::TooFewPeople { people: 3, computers: 3, .. }) {}
        members[3].restart().await;
        while !is_ready_with(4)(states.next().await.unwrap()) {}
        members[1].stop().await;
        while states.next().await.is_some() {}
    });
}

#[test]
fn no_state_blames_the_codes_while_a_member_leaves_or_is_removed() {
    run(async |net| {
        let mut members = net.start_circle(3).await;
        let code = invite(&members[0]);
        let fourth = start_with(&net, &code).await;
        fourth.join(|| {}).await.unwrap();
        let watched = [0, 1].map(|member| members[member].handle().clone());
        let states = futures::stream::select_all(watched.iter().map(|node| node.states().boxed()));
        let is_blaming =
            |state: &State| matches!(state, State::TooFewPeople { people, computers, .. } if computers > people);
        let mut blaming = states.filter(|state| std::future::ready(is_blaming(state)));
        let story = async {
            members[2].stop().await;
            net.advance(10 * SECOND).await;
            members[2].restart().await;
            wait_for_state(&watched[1], is_ready_with(4)).await;
            let founder = members[0].host();
            founder.remove(founder.find_code(&code).await.unwrap()).await.unwrap();
            net.advance(30 * SECOND).await;
        };
        tokio::select! {
            biased;
            state = blaming.next() => panic!("{state:?}"),
            () = story => {}
        }
    });
}

#[test]
fn six_who_invited_each_other_learn_why_they_are_two_and_may_agree_to_that() {
    run(async |net| {
        let mut members = net.start_circle(1).await;
        for _ in 0..5 {
            members.push(net.add_member(members.last().unwrap()).await);
        }
        let (server, caller) = (members[3].handle(), members[4].handle());
        let state =
            wait_for_state(server, |it| matches!(it, State::TooFewPeople { people: 2, computers: 6, .. })).await;
        assert!(state.to_string().contains("founder's codes"), "{state}");
        assert_eq!(server.listen("shop").await.unwrap_err(), Failure::TooWeak { members: 2 });
        for node in [server, caller] {
            node.allow_weak_anonymity().await.unwrap();
        }
        wait_for_state(server, is_ready_with(2)).await;
        caller.dial(server.listen("shop").await.unwrap().address()).await.unwrap();
    });
}

#[test]
fn join_fails_with_a_dead_code_and_a_removed_member_is_told() {
    run(async |net| {
        let members = net.start_circle(4).await;
        let (founder, [closed, removed]) = (members[0].host(), [(); 2].map(|()| invite(&members[0])));
        founder.close_code(founder.find_code(&closed).await.unwrap()).await.unwrap();
        founder.remove(founder.find_code(&removed).await.unwrap()).await.unwrap();
        net.advance(30 * SECOND).await;
        for code in [closed, removed] {
            let host = start_with(&net, &code).await;
            let joined = net.clock().timeout(MINUTE, host.join(|| ())).await.expect("in time");
            assert!(matches!(joined, Err(Error::Protocol(Failure::CodeRefused))), "{joined:?}");
            assert_eq!(host.handle().ready().await, Err(Failure::CodeRefused));
        }
        founder.remove(3).await.unwrap();
        wait_for_state(members[3].handle(), |state| state == State::Removed).await;
    });
}

#[test]
fn a_node_that_wakes_is_ready_only_with_what_it_has_missed() {
    run_seeds(0..4, async |net| {
        let members = net.start_circle(5).await;
        let sleeper = &members[net.seed() as usize];
        let catalogue = sleeper.handle().follow_rows();
        wait_for_state(sleeper.handle(), is_ready_with(5)).await;
        sleeper.stall(90 * SECOND);
        net.advance(30 * SECOND).await;
        let _listener = members[4].handle().listen("news").await.unwrap();
        // The real timer of AutoNAT may have woken the node meanwhile. A jump of the wall clock always shows a sleep.
        sleeper.set_clock_offset(30);
        let first = wait_for_state(sleeper.handle(), |_| true).await;
        assert_eq!(first, State::CatchingUp);
        wait_for_state(sleeper.handle(), is_ready_with(5)).await;
        assert!(catalogue.list().iter().any(|hit| *hit.payload == *b"news"));
    });
}

#[test]
fn a_full_circle_says_so_and_its_founder_can_raise_the_limit_for_any_leader() {
    run(async |net| {
        net.configure(|config| config.with_subgroup_size(5));
        let members = net.start_circle(5).await;
        let late = start_with(&net, &invite(&members[0])).await;
        late.join(|| ()).await.unwrap();
        wait_for_state(late.handle(), |state| state == State::CircleFull).await;
        assert_eq!(late.handle().listen("shop").await.unwrap_err(), Failure::CircleFull);
        assert!(members[0].host().describe_circle().await.unwrap().is_full);

        members[1].stop().await;
        assert!(members[1].host_builder().raise_circle_limit(8).is_err(), "only the founder may");
        wait_for_state(late.handle(), is_ready_with(5)).await;
        members[0].stop().await;
        assert!(members[0].host_builder().raise_circle_limit(151).is_err());
        let founder = members[0].host_builder().raise_circle_limit(8).unwrap().start().await.unwrap();
        founder.join(|| ()).await.unwrap();
        let mut newcomers = Vec::new();
        for _ in 0..3 {
            let host = start_with(&net, &founder.invite(Default::default()).unwrap().code).await;
            host.join(|| ()).await.unwrap();
            newcomers.push(host);
        }
        wait_for_state(members[2].handle(), is_ready_with(8)).await;
    });
}

#[test]
fn a_founder_whose_clock_is_behind_expels_nobody() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        let code = invite(&members[0]);
        members[0].stop().await;
        net.advance(MINUTE).await;
        let friend = start_with(&net, &code).await;
        friend.join(|| ()).await.unwrap();
        wait_for_state(friend.handle(), is_ready_with(5)).await;
        members[0].set_clock_offset(-7_200);
        net.isolate(&members[0]);
        members[0].restart().await;
        members[0].host().close_code(5).await.unwrap();
        net.reconnect(&members[0]);
        members[0].restart().await;
        net.advance(5 * MINUTE).await;
        wait_for_state(friend.handle(), is_ready_with(6)).await;
        assert!(start_with(&net, &code).await.join(|| ()).await.is_err());
    });
}

#[test]
fn a_code_prints_no_secret() {
    run(async |net| {
        let members = net.start_circle(1).await;
        let printed = format!("{:?}", members[0].host().invite(Default::default()).unwrap());
        assert!(!printed.contains("seed"), "{printed}");
    });
}

/// Returns whether some searches in the catalogue tell a node that nobody offers something.
async fn is_told_that_nobody_offers(node: &Handle) -> bool {
    let mut finder = node.find(b"nothing".to_vec(), 1, |_| true).with_catalogue(|_| false);
    for _ in 0..4 {
        let _may_fail = finder.look_up(SECOND / 4).await;
    }
    finder.is_unknown()
}

#[test]
fn a_member_is_ready_and_sure_that_nobody_offers_something_only_while_its_leader_answers() {
    run(async |net| {
        let nodes = net.start_nodes(6).await;
        let member = nodes[5].handle();
        let _catalogue = member.follow_rows();
        net.advance(MINUTE).await;
        let is_ready = async || member.status().await.unwrap().ready;
        assert!(is_ready().await && is_told_that_nobody_offers(member).await);

        // The member hears everybody, but its requests reach no leader.
        nodes[..5].iter().for_each(|other| net.cut_one_way(&nodes[5], other));
        net.reset_connections(&nodes[5], &nodes[0]);
        net.wait_until(async || !is_ready().await).await;
        assert!(!is_told_that_nobody_offers(member).await);

        nodes[..5].iter().for_each(|other| net.heal(&nodes[5], other));
        let took = net.wait_until(async || is_ready().await && is_told_that_nobody_offers(member).await).await;
        assert!(took < MINUTE, "{took:?}");
    });
}

#[test]
fn a_watcher_wakes_for_members_and_sleeps_but_not_while_nothing_changes() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        let node = members.remove(1);
        net.advance(600 * SECOND).await;
        let mut watcher = node.handle().watch().await.unwrap();
        assert_eq!(watcher.get().members.len(), 5);
        assert!(net.clock().timeout(60 * SECOND, watcher.changed()).await.is_err(), "{:?}", watcher.get());

        members.pop().unwrap().stop().await;
        watcher.wait_for(|snapshot| snapshot.members.len() == 4).await.unwrap();

        node.set_clock_offset(30);
        let woken = watcher.wait_for(|snapshot| snapshot.time_asleep >= 30 * SECOND).await.unwrap();
        assert!(woken.is_catching_up && woken.members.is_empty(), "{woken:?}");
        watcher.wait_for(|snapshot| snapshot.members.len() == 4 && !snapshot.is_catching_up).await.unwrap();

        node.stop().await;
        assert_eq!(watcher.wait_for(|_| false).await, Err(neblo_behaviour::Failure::Closed));
    });
}

#[test]
fn a_node_without_subgroups_says_so_and_one_that_has_left_is_not_joining() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let nodes = net.start_nodes(2).await;
        let node = nodes[1].handle();
        assert_eq!(node.states().next().await, Some(State::RingOnly));
        let began = net.elapsed();
        assert_eq!(node.listen("shop").await.err(), Some(Failure::NoSubgroups));
        assert_eq!(node.search("shop", "").await, Err(Failure::NoSubgroups));
        assert!(net.elapsed() - began < SECOND);

        node.leave().await.unwrap();
        wait_for_state(node, |state| state == State::Left).await;
        node.subscribe(vec![nodes[0].address()]).await.unwrap();
        wait_for_state(node, |state| state == State::RingOnly).await;
    });
}
