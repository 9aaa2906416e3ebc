//! Runs one application with and without NEBLO, through a stall, a limit on connections and a relay with libp2p's default limits.

use libp2p::multiaddr::Protocol;
use libp2p::{PeerId, relay};

use super::*;

/// Nodes that others can dial. The first one is the relay, and has no limit.
const PUBLIC: usize = 14;
const HOMES: usize = 6;
/// The application needs four connections. NEBLO gets five peers, and three more are for peers that it turns away.
const MAX_CONNECTIONS: u32 = 12;
const MAX_PEERS: usize = 5;

/// The application's results in one run.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    connections: usize,
    lost_connections: usize,
    messages: usize,
    denied_circuits: usize,
}

async fn start_all(net: &Testnet, lacks_neblo: bool) -> Vec<Application> {
    // The time limit of a circuit counts real time, which a slow machine could reach.
    let relay = relay::Config { max_circuit_duration: 30 * MINUTE, ..relay::Config::default() };
    let mut all =
        vec![Application::start(net, Options { lacks_neblo, gossips: true, relay: Some(relay), ..Options::default() })];
    net.configure_binding(|binding| binding.with_max_peers(Some(MAX_PEERS)).with_closing_surplus(true));
    for number in 1..PUBLIC + HOMES {
        let options = Options {
            lacks_neblo,
            gossips: true,
            is_home: number >= PUBLIC,
            max_connections: Some(MAX_CONNECTIONS),
            ..Options::default()
        };
        all.push(Application::start(net, options));
    }
    for home in &all[PUBLIC..] {
        home.listen_at(net, &all[0]).await;
    }
    all
}

async fn run_story(net: &Testnet, lacks_neblo: bool) -> Outcome {
    let all = start_all(net, lacks_neblo).await;
    let mut friends = Vec::new();
    let mut befriend = |one: usize, other: usize| {
        let circuit = all[0].circuit_address().with(Protocol::P2p(all[other].id()));
        all[one].befriend(&all[other], if other < PUBLIC { all[other].machine.address() } else { circuit });
        friends.extend([(one, other), (other, one)]);
    };
    let find_public = |number: usize, distance: usize| (number - 1 + distance) % (PUBLIC - 1) + 1;
    (1..PUBLIC).for_each(|number| befriend(number, find_public(number, 1)));
    befriend(PUBLIC, PUBLIC + 1);
    net.advance(SECOND).await;

    if !lacks_neblo {
        for (number, application) in all.iter().enumerate() {
            join(application, all[..number].first()).await;
        }
    }
    net.advance(2 * MINUTE).await;
    if !lacks_neblo {
        expect_calls(&all[..PUBLIC]).await;
        expect_answers(&all[..PUBLIC]).await;
        // The homes have too few peers to hide among, as for calls.
        expect_answers_with(&all[PUBLIC..], true).await;
    }

    // The application wants more, now that NEBLO has taken all that it may.
    for application in &all {
        let is_early_friend = |peer: &PeerId| application.is_friend(peer);
        let lost = application.with_seen(|seen| std::mem::take(&mut seen.lost_peers));
        assert!(!lost.iter().any(is_early_friend));
    }
    (1..PUBLIC).for_each(|number| befriend(number, find_public(number, 5)));
    befriend(PUBLIC + 1, PUBLIC + 2);
    befriend(PUBLIC + 3, PUBLIC + 4);
    befriend(PUBLIC + 5, PUBLIC);
    net.advance(SECOND).await;
    for round in 0..30 {
        if round == 5 {
            all[3].stall(10 * SECOND);
            all[PUBLIC].stall(10 * SECOND);
        }
        for (number, application) in all.iter().enumerate().skip(1) {
            application.publish(&format!("{round} from {number}"));
        }
        net.advance(2 * SECOND).await;
    }
    net.advance(MINUTE).await;

    let count_messages = |(one, other): &(usize, usize)| {
        let has_got = |round: &u32| {
            all[*one].with_seen(|seen| seen.messages.contains(format!("{round} from {other}").as_bytes()))
        };
        (0..30).filter(has_got).count()
    };
    let has_lost =
        |(one, other): &&(usize, usize)| all[*one].with_seen(|seen| seen.lost_peers.contains(&all[*other].id()));
    Outcome {
        connections: friends.iter().filter(|(one, other)| all[*one].is_connected(&all[*other])).count(),
        lost_connections: friends.iter().filter(has_lost).count(),
        messages: friends.iter().map(count_messages).sum(),
        denied_circuits: all[0].with_seen(|seen| seen.denied_circuits),
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_application_keeps_its_connections_messages_and_circuits_with_neblo() {
    let without = run(async |net| run_story(&net, true).await);
    assert_eq!(without, Outcome { connections: 60, lost_connections: 0, messages: 60 * 30, denied_circuits: 0 });
    assert_eq!(run(async |net| run_story(&net, false).await), without);
}
