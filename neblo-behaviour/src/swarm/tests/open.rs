//! `Handle::open_by_key` and `Handle::find` with a script that answers their commands.

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::codec::Blob;
use neblo_protocol::interface::{
    Answer, CatalogueState, Command, Failure, Hit, Refusal, Status, StreamHeader, key_query,
};
use neblo_protocol::seal::Keys;

use super::streams::wait_for_request;
use super::*;
use crate::swarm::{Handle, keys::SwarmKeys};

/// Waits for the next command of the first node's program.
pub(super) async fn next_command(nodes: &mut [Swarm<Behaviour>]) -> Command<PeerId> {
    let mut command = None;
    run(nodes, |nodes| {
        let inputs = inputs(&mut nodes[0]);
        inputs.retain(|input| !matches!(input, Input::Route { .. }));
        let at = inputs.iter().position(|input| matches!(input, Input::Command(_)));
        command = at.map(|at| inputs.remove(at));
        command.is_some()
    })
    .await;
    match command {
        Some(Input::Command(command)) => command,
        other => panic!("{other:?}"),
    }
}

pub(super) fn answer(nodes: &mut [Swarm<Behaviour>], token: u64, answer: Answer) {
    nodes[0].behaviour_mut().execute(Output::Done { token, answer });
}

/// Says that the first node is ready.
fn pretend_ready(nodes: &mut [Swarm<Behaviour>]) {
    let ready = Status { address: Some(OverlayAddr(1)), ready: true, anonymity_set: 5, ..Status::default() };
    nodes[0].behaviour_mut().script_status(ready);
}

/// Returns a handle of the first node that asks leaders, because its catalogue is partial.
fn ask_leaders(nodes: &[Swarm<Behaviour>]) -> Handle {
    let handle = nodes[0].behaviour().handle();
    let mut catalogue = handle.shared.catalogue.lock();
    (catalogue.is_started, catalogue.is_followed) = (true, true);
    catalogue.set_state(CatalogueState::Partial);
    handle.clone().with_asking_leaders(true)
}

fn hit(key: [u8; 32], subgroup: u128, registration: u64) -> Hit {
    Hit {
        key,
        expiry_day: 40_000,
        payload: Blob::new(b"clock".to_vec()).unwrap(),
        subgroup: OverlayAddr(subgroup),
        registration,
        reference: None,
    }
}

/// A leader still lists a service under its former path, which never answers.
#[test]
fn a_service_that_has_moved_opens_while_its_former_path_is_silent() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await, start(&net).await];
        let mut incoming = nodes[1].behaviour().handle().incoming();
        let (secret, key) = SwarmKeys::new(Keypair::generate_ed25519()).generate(&mut rand::rng());
        let handle = nodes[0].behaviour().handle();
        let opening = tokio::spawn(async move { handle.open_by_key(b"clock".to_vec(), key, &[]).await });

        pretend_ready(&mut nodes);
        let Command::Lookup { token: lookup, .. } = next_command(&mut nodes).await else { panic!("no lookup") };
        let stale = vec![hit(key, 1, 1), hit(key, 1, 2)];
        answer(&mut nodes, lookup, Answer::Hits { hits: stale, answered: 1, asked: 2 });
        let Command::Connect { hit: first, .. } = next_command(&mut nodes).await else { panic!("no stream") };
        assert_eq!(first.subgroup, OverlayAddr(1));
        answer(&mut nodes, lookup, Answer::Hits { hits: vec![hit(key, 2, 1)], answered: 2, asked: 2 });

        // The first attempt still runs. The other leader has its turn before the second hit of the first one.
        let Command::Connect { token, hit: second, .. } = next_command(&mut nodes).await else {
            panic!("no second stream")
        };
        assert_eq!(second.subgroup, OverlayAddr(2));
        let header = StreamHeader { link: Some(1), ticket: [1; 16], version: 1, download: None, early: false };
        let next = contact(&nodes[1]);
        nodes[0].behaviour_mut().execute(Output::StreamOpen { token, stream: token, next, header });
        let stream = wait_for_request(&mut nodes, 1).await;
        let accepted = Output::StreamAccepted { stream, publication: second.id(), secret };
        nodes[1].behaviour_mut().execute(accepted);
        let serving = async { incoming.next().await.unwrap().accept().await };
        let (opened, served) = while_running(&mut nodes, futures::future::join(opening, serving)).await;
        assert!(opened.unwrap().is_ok() && served.is_ok());
    });
}

/// All leaders have answered, and their only hit leads nowhere.
#[test]
fn a_service_whose_only_stream_fails_is_looked_up_again() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = ask_leaders(&nodes);
        tokio::spawn(async move { handle.open_by_key(b"clock".to_vec(), [7; 32], &[]).await });
        pretend_ready(&mut nodes);
        for _ in 0..2 {
            let Command::Lookup { token, .. } = next_command(&mut nodes).await else { panic!("no lookup") };
            answer(&mut nodes, token, Answer::Hits { hits: vec![hit([7; 32], 1, 1)], answered: 1, asked: 1 });
            answer(&mut nodes, token, Answer::LookupEnded { answered: 1, asked: 1 });
            let Command::Connect { token, .. } = next_command(&mut nodes).await else { panic!("no stream") };
            answer(&mut nodes, token, Answer::Failed(Failure::StreamRefused(Refusal::Full)));
        }
    });
}

#[test]
fn a_link_is_searched_by_its_key_first_and_then_by_its_name() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let handle = ask_leaders(&nodes);
        let opening = tokio::spawn(async move { handle.open_by_key(b"clock".to_vec(), [7; 32], &[]).await });
        pretend_ready(&mut nodes);
        // A leader is silent in the first round, so only the other four count.
        for answered in [1, 2, 2, 2, 2] {
            for wanted in [key_query(&[7; 32]), b"clock".to_vec()] {
                let Command::Lookup { token, query, .. } = next_command(&mut nodes).await else { panic!("no lookup") };
                assert_eq!(query, wanted);
                answer(&mut nodes, token, Answer::Hits { hits: vec![hit([8; 32], 1, 1)], answered: 1, asked: 2 });
                answer(&mut nodes, token, Answer::LookupEnded { answered, asked: 2 });
            }
        }
        assert_eq!(while_running(&mut nodes, opening).await.unwrap().err(), Some(Failure::NotFound));
    });
}

#[test]
fn a_finder_opens_ahead_and_keeps_a_hit_while_its_own_path_is_missing() {
    neblo_testing::run(async |net| {
        let mut nodes = [start(&net).await];
        let mut finder = ask_leaders(&nodes).find(b"clock".to_vec(), 20, |hit| hit.key == [7; 32]);
        let finding = tokio::spawn(async move {
            finder.look_up(PATIENCE).await.unwrap();
            finder.connect_ahead(&[]);
            finder.collect().await;
            assert_eq!((finder.found().hits.len(), finder.found().others.len()), (1, 1));
            let mut failures = Vec::new();
            while let Some((_, opened)) = finder.connect(&[]).await {
                failures.extend(opened.err());
            }
            failures
        });
        let Command::Lookup { token, .. } = next_command(&mut nodes).await else { panic!("no lookup") };
        let hits = vec![hit([8; 32], 1, 1), hit([7; 32], 1, 2), hit([7; 32], 1, 2)];
        answer(&mut nodes, token, Answer::Hits { hits, answered: 1, asked: 2 });
        let failures = [Failure::NoPath, Failure::Gone];
        for failure in failures.clone() {
            let Command::Connect { token, hit, .. } = next_command(&mut nodes).await else { panic!("no stream") };
            assert_eq!(hit.key, [7; 32]);
            answer(&mut nodes, token, Answer::Failed(failure));
        }
        assert_eq!(while_running(&mut nodes, finding).await.unwrap(), failures);
    });
}
