//! Handlers with a script instead of the node.

use std::sync::mpsc;

use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::interface::{Command, Event, Failure, Migration, Passage, Passing, RangeWork, Role};

use super::*;
use crate::swarm::{Handle, LookupEvent, Transit};

const RANGE: AddrRange = AddrRange { after: OverlayAddr(1), to: OverlayAddr(9) };
const MIGRATION: Migration = Migration { range: RANGE, epoch: 2, role: Role::Primary };

/// Returns the commands that the node has received, in words.
fn list_commands(node: &mut Swarm<Behaviour>) -> Vec<String> {
    let name = |input: &Input<PeerId>| match input {
        Input::Command(Command::RangeWorkDone { work }) => Some(format!("done {work}")),
        Input::Command(Command::SetRangeHandlers { migration, regeneration }) => {
            Some(format!("set {migration:?} {regeneration:?}"))
        }
        Input::Command(Command::SetHandler { port, kind, on }) => Some(format!("{port} {kind:?} {on}")),
        Input::Command(Command::Pass { pass, passage }) => Some(format!("pass {pass} {passage:?}")),
        Input::Command(Command::Respond { ask, payload }) => Some(format!("respond {ask} {payload:?}")),
        _ => None,
    };
    inputs(node).iter().filter_map(name).collect()
}

fn work(node: &mut Swarm<Behaviour>, work: u64, what: RangeWork) {
    node.behaviour_mut().execute(Output::Event(Event::RangeWork { work, what }));
}

#[test]
fn work_without_a_handler_is_done_at_once() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = nodes[0].behaviour().handle();
        while_running(&mut nodes, async {
            drop(handle.handle_ranges(async |_| Ok::<_, Failure>(())).await.unwrap());
            // Commands run in order.
            assert_eq!(handle.clear_handlers(2_000).await, Ok(()));
            assert!(handle.set_message_receiver(2_000, |_: &Handle, _| ()).await.is_ok());
        })
        .await;
        work(&mut nodes[0], 1, RangeWork::Migration(MIGRATION));
        run(&mut nodes, |nodes| list_commands(&mut nodes[0]).contains(&"done 1".to_owned())).await;
        let commands = list_commands(&mut nodes[0]);
        assert_eq!(commands[..2], ["set Some(true) Some(true)", "set Some(false) Some(false)"]);
        assert!(commands.contains(&"2000 MessageReceiver true".to_owned()));
    });
}

fn passing(node: &mut Swarm<Behaviour>, pass: u64, from: PeerId) {
    let (kind, port, to, copy, payload) = (Passing::Request, 2_000, OverlayAddr(5), 0, vec![1]);
    node.behaviour_mut().execute(Output::Event(Event::Passing { pass, kind, port, to, copy, payload, from }));
}

#[test]
fn traffic_passes_unchanged_without_a_forwarder_and_fails_when_the_queue_is_full() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = nodes[0].behaviour().handle();
        let (go, wait) = mpsc::channel::<()>();
        let (enter, entered) = mpsc::channel();
        let from = PeerId::random();
        while_running(&mut nodes, async {
            let forward = move |_: &Handle, transit: Transit| {
                enter.send(()).unwrap();
                wait.recv().unwrap();
                Passage::Answer(transit.payload)
            };
            handle.set_request_forwarder(2_000, forward).await.unwrap();
        })
        .await;
        passing(&mut nodes[0], 0, from);
        entered.recv_timeout(PATIENCE).expect("the port's thread takes the first");
        for pass in 1..=65 {
            passing(&mut nodes[0], pass, from);
        }
        let overloaded = format!("pass 65 {:?}", Err::<Passage, _>(Failure::Overloaded));
        run(&mut nodes, |nodes| list_commands(&mut nodes[0]).contains(&overloaded)).await;
        while_running(&mut nodes, async { handle.clear_handlers(2_000).await.unwrap() }).await;
        let unchanged = |pass: u64| format!("pass {pass} {:?}", Ok::<_, Failure>(Passage::Forward(vec![1])));
        run(&mut nodes, |nodes| {
            let commands = list_commands(&mut nodes[0]);
            (1..=64).all(|pass| commands.contains(&unchanged(pass)))
        })
        .await;
        // The forwarder still decides on the request that it was handling.
        go.send(()).unwrap();
        let answered = format!("pass 0 {:?}", Ok::<_, Failure>(Passage::Answer(vec![1])));
        run(&mut nodes, |nodes| list_commands(&mut nodes[0]).contains(&answered)).await;
        assert!(list_commands(&mut nodes[0]).contains(&"2000 RequestForwarder false".to_owned()));
        assert_eq!(counter(&nodes[0], "application_dropped"), 1);
    });
}

#[test]
fn no_call_waits_for_a_swarm_that_nobody_polls() {
    neblo_testing::run(async |net| {
        let node = start(&net).await;
        let mut handle = node.behaviour().handle();
        handle.polled_within = Duration::from_millis(100);
        assert_eq!(handle.request_receiver(2_000).await.err(), Some(Failure::NotPolled));
        assert_eq!(handle.set_migration_handler(|_: &Handle, _: Migration| ()).await, Err(Failure::NotPolled));
        assert_eq!(handle.subscribe(vec![]).await, Err(Failure::NotPolled));
        assert_eq!(handle.leave().await, Err(Failure::NotPolled));
        assert_eq!(handle.status().await.err(), Some(Failure::NotPolled));
        assert_eq!(handle.owns(OverlayAddr(5)).await.err(), Some(Failure::NotPolled));
        assert_eq!(handle.finish_work().await.unwrap_err().downcast().ok(), Some(Failure::NotPolled));
        assert_eq!(handle.send(1, 2_000, OverlayAddr(5), vec![]).await, Err(Failure::NotPolled));
        let response = handle.request(1, 2_000, OverlayAddr(5), vec![], Duration::ZERO).await.unwrap();
        assert_eq!(response.wait().await, Err(Failure::NotPolled));
        let mut lookup = handle.lookup(vec![], 1, Duration::ZERO, true);
        assert!(matches!(lookup.next().await, Some(LookupEvent::Failed(Failure::NotPolled))));
        assert!(lookup.next().await.is_none());
    });
}

#[test]
fn joining_ends_although_a_known_peer_answers() {
    neblo_testing::run(async |net| {
        let (mut known, mut joiner) = (start(&net).await, start(&net).await);
        let address = known.external_addresses().next().unwrap().clone().with_p2p(*known.local_peer_id()).unwrap();
        (known.behaviour_mut().recorded_inputs, joiner.behaviour_mut().recorded_inputs) = (None, None);
        let mut handle = joiner.behaviour().handle();
        handle.joined_within = Duration::from_secs(1);
        // This peer is online, but on no ring. Without the time limit, the joiner would ask it for ten minutes.
        assert_eq!(
            while_running(&mut [known, joiner], handle.subscribe(vec![address])).await,
            Err(Failure::NoBootstrap)
        );
        assert_eq!(net.elapsed(), handle.joined_within);
    });
}

#[test]
fn a_panic_refuses_only_its_own_question() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = nodes[0].behaviour().handle();
        let answer = async |question: Vec<u8>| {
            if question.is_empty() {
                std::panic::resume_unwind(Box::new("on purpose"));
            }
            Some(question)
        };
        let answering = while_running(&mut nodes, handle.answer(2_000, answer)).await.unwrap();
        for (ask, payload) in [(1, vec![]), (2, vec![9])] {
            let asked = Event::Asked { ask, port: 2_000, to: OverlayAddr(5), copy: 0, payload, from: None };
            nodes[0].behaviour_mut().execute(Output::Event(asked));
        }
        tokio::spawn(answering);
        run(&mut nodes, |nodes| {
            list_commands(&mut nodes[0]).iter().filter(|command| command.starts_with("respond")).count() == 2
        })
        .await;
        let commands = list_commands(&mut nodes[0]);
        assert!(
            commands.contains(&"respond 1 Err(Refused)".into()) && commands.contains(&"respond 2 Ok([9])".into()),
            "{commands:?}"
        );
    });
}
