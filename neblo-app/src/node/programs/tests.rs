//! Tests what a token lets its program do. The node is alone, so an allowed call fails for another reason, or waits.

use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::internal::AddressExt;
use neblo_behaviour::net::Address;

use super::{Program, quota::Resource};
use crate::{
    formats::codes::service::ServiceAddress,
    model::{DialRequest, Grant, ListenRequest, Pause, ReadRequest, StatesRequest, WatchRequest},
    node::tests::start_node,
    problem::{ProgramProblem, Reason},
};

/// A refusal takes less time.
const PATIENCE: Duration = Duration::from_secs(1);

fn name_service(number: u8) -> Address {
    Address::new([number; 32], None)
}

fn run_with_token(test: impl AsyncFnOnce(Arc<Program>)) {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let grant = Grant {
            name: "game".into(),
            dial: vec![ServiceAddress { address: name_service(1), network: None }.to_host_name()],
            find: vec!["players".into()],
            listen: vec!["table".into()],
            topics: vec!["scores".into()],
            user: None,
        };
        test(Program::new([1; 32], Some(grant), node.service().programs.environment.clone())).await;
    });
}

fn is_forbidden<T>(answer: Result<T, ProgramProblem>) -> bool {
    answer.is_err_and(|problem| problem.reason == Reason::Forbidden)
}

async fn may_dial(program: &Program, service: u8, pause: Pause) -> bool {
    let address = name_service(service).to_string();
    let request = DialRequest {
        address,
        pause: Some(pause),
        pauses_open_streams: false,
        resume_timeout_ms: None,
        allow_weak: false,
    };
    !program.environment.handle.clock().timeout(PATIENCE, program.dial(request)).await.is_ok_and(is_forbidden)
}

#[test]
fn a_token_dials_only_its_services_and_never_without_a_pause() {
    run_with_token(async |program| {
        assert!(may_dial(&program, 1, Pause::NewCallers).await);
        assert!(!may_dial(&program, 2, Pause::NewCallers).await);
        assert!(!may_dial(&program, 1, Pause::Never).await);
    });
}

#[test]
fn a_token_finds_listens_and_reads_only_under_the_names_for_each() {
    run_with_token(async |program| {
        for name in ["players", "table", "scores"] {
            let finding = program.watch_listeners(&WatchRequest { name: name.into() });
            assert_eq!(is_forbidden(finding), name != "players", "finding {name}");
            let request = ListenRequest {
                name: name.into(),
                unlisted: false,
                pause: None,
                resume_timeout_ms: None,
                allow_weak: false,
            };
            assert_eq!(is_forbidden(program.listen(request).await), name != "table", "listening as {name}");
            let reading = program.read_topic(&ReadRequest { topic: name.into(), cursor: None });
            assert_eq!(is_forbidden(reading), name != "scores", "reading {name}");
        }
    });
}

#[test]
fn a_token_cannot_agree_to_weak_anonymity() {
    run_with_token(async |program| {
        for allow_weak in [false, true] {
            assert_eq!(is_forbidden(program.watch_states(&StatesRequest { allow_weak })), allow_weak);
        }
    });
}

#[test]
fn a_call_waits_while_places_come_free_and_is_refused_when_none_does() {
    run_with_token(async |program| {
        let (quota, clock) = (&program.quota, program.environment.handle.clock());
        // The last ones wait for 12 s.
        let dial = async |_| {
            let _permit = quota.take_in_turn(Resource::DialledConnection, clock).await.unwrap();
            clock.sleep(Duration::from_secs(3)).await;
        };
        futures::future::join_all((0..5 * 64).map(dial)).await;

        let _kept: Vec<_> = (0..64).map(|_| quota.take(Resource::DialledConnection).unwrap()).collect();
        let refusal = quota.take_in_turn(Resource::DialledConnection, clock).await.err().unwrap();
        assert_eq!(refusal.reason, Reason::Limit);
        assert!(refusal.problem.message.contains("64 dialled connections"));
    });
}
