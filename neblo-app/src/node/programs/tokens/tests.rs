//! Tests which tokens the node grants, how long they last, and when their port is open.

use neblo_behaviour::internal::AddressExt;
use neblo_behaviour::net::Address;

use super::*;
use crate::{
    config::{Config, Paths, Policy},
    node::{
        programs::quota::Resource,
        tests::{start_node, start_node_with},
    },
};

fn run_with_tokens(config: Config, test: impl AsyncFnOnce(&Tokens)) {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node_with(&net, dir.path(), config).await;
        test(&node.service().programs.tokens).await;
    });
}

/// Describes a grant with so many services to dial, names to find, names to listen under, and topics.
fn describe_grant(name: &str, [dial, find, listen, topics]: [usize; 4]) -> Grant {
    Grant {
        name: name.into(),
        dial: vec![Address::new([1; 32], Some([7; 16])).to_string(); dial],
        find: vec!["players".into(); find],
        listen: vec!["table".into(); listen],
        topics: vec!["scores".into(); topics],
        user: None,
    }
}

async fn grant(tokens: &Tokens, name: &str) -> Result<NewToken, NodeProblem> {
    tokens.grant(describe_grant(name, [0, 0, 1, 0])).await
}

/// Loads what `tokens` has saved, as the next start does.
async fn reload(tokens: &Tokens) -> Tokens {
    Tokens::load(tokens.store.clone(), tokens.environment.clone()).await.unwrap()
}

#[test]
fn a_grant_needs_a_plain_name_and_1_to_64_permissions() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let mut tokens = reload(&node.service().programs.tokens).await;
        // Only a circle has topics.
        let circle = net.start_circle(1).await;
        tokens.environment.handle = circle[0].handle().clone();
        for (name, counts, is_valid) in [
            ("g", [1, 0, 0, 0], true),
            ("g".repeat(64).as_str(), [16; 4], true),
            ("g".repeat(65).as_str(), [16; 4], false),
            ("", [16; 4], false),
            ("two\nlines", [16; 4], false),
            ("game", [0; 4], false),
            ("game", [17, 16, 16, 16], false),
        ] {
            assert_eq!(tokens.check_grant(describe_grant(name, counts)).is_ok(), is_valid, "{name:?} {counts:?}");
        }
    });
}

#[test]
fn without_a_catalogue_a_token_may_listen_but_not_find() {
    let paths = Paths { policy: Policy::Paper, ..Paths::default() };
    run_with_tokens(Config { paths, ..Config::default() }, async |tokens| {
        assert!(tokens.check_grant(describe_grant("game", [0, 0, 1, 0])).is_ok());
        assert!(tokens.check_grant(describe_grant("game", [0, 1, 0, 0])).is_err());
    });
}

#[test]
fn each_name_has_one_token_and_the_node_at_most_128() {
    run_with_tokens(Config::default(), async |tokens| {
        grant(tokens, "game").await.unwrap();
        assert!(grant(tokens, "game").await.is_err());
        let token = tokens.table.lock().await.tokens[0].clone();
        tokens.table.lock().await.tokens.resize(127, token);
        assert!(grant(tokens, "last").await.is_ok());
        assert!(grant(tokens, "further").await.is_err());
    });
}

#[test]
fn a_revocation_ends_only_that_token_and_outlasts_a_restart() {
    run_with_tokens(Config::default(), async |tokens| {
        let chat = grant(tokens, "chat").await.unwrap();
        let game = grant(tokens, "game").await.unwrap();
        let call = tokens.authenticate(&game.token).await.unwrap().quota.take(Resource::WaitingCall).unwrap();
        assert!(tokens.revoke("unknown").await.is_err());
        assert_eq!(tokens.revoke("game").await.unwrap().name, "game");
        assert!(call.run(async {}).await.is_err());
        for tokens in [tokens, &reload(tokens).await] {
            assert!(tokens.authenticate(&chat.token).await.is_some());
            assert!(tokens.authenticate(&game.token).await.is_none());
        }
    });
}

#[test]
fn the_port_never_moves_while_it_is_open_or_a_token_names_it() {
    run_with_tokens(Config::default(), async |tokens| {
        let port = grant(tokens, "game").await.unwrap().port;
        assert_eq!(tokens.list().await.port, Some(port));
        tokens.revoke("game").await.unwrap();
        assert_eq!(tokens.list().await.port, None);
        assert_eq!(grant(tokens, "chat").await.unwrap().port, port);

        // The first listener still has the port, as another program could.
        let restarted = reload(tokens).await;
        assert!(restarted.reopen_port().await.is_err());
        assert_eq!(restarted.list().await.port, None);
        assert!(grant(&restarted, "game").await.is_err());
    });
}

#[test]
fn a_start_opens_the_port_for_31_days_after_the_last_revocation() {
    run_with_tokens(Config::default(), async |tokens| {
        let clock = tokens.environment.handle.clock();
        grant(tokens, "game").await.unwrap();
        let end = clock.unix_seconds() + 31 * 86_400;
        tokens.revoke("game").await.unwrap();
        for (left, is_open) in [(1, true), (0, false), (-1, false)] {
            let mut restarted = reload(tokens).await;
            let table = restarted.table.get_mut();
            assert_eq!(table.refuses_until, end);
            table.refuses_until = clock.unix_seconds().saturating_add_signed(left);
            // The first listener still has the saved port.
            table.port = 0;
            restarted.reopen_port().await.unwrap();
            assert_eq!(restarted.watch_listener().borrow().is_some(), is_open, "{left} seconds are left");
        }
    });
}

#[test]
fn an_older_database_brings_no_revoked_token_back() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let tokens = &node.service().programs.tokens;
        grant(tokens, "kept").await.unwrap();
        grant(tokens, "revoked").await.unwrap();
        let backup = tokens.store.setting(SETTING).unwrap().unwrap();
        tokens.revoke("revoked").await.unwrap();
        tokens.store.set_setting(SETTING, &backup).unwrap();
        let restored = reload(tokens).await;
        let table = restored.table.lock().await;
        assert_eq!(Vec::from_iter(table.tokens.iter().map(|token| token.grant.name.as_str())), ["kept"]);
    });
}
