//! Finds out what cuts a node off. Most often it is this computer or its network, and more nodes would not help then.

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::protocol::{circle::CIRCLE_HASH, client::AnonymitySet, cost::MAX_JOIN_COST};
use neblo_behaviour::swarm::address::{ip, is_circuit, is_loopback};
use neblo_host::DialCause;

use super::{
    datadir::{DataDir, IDENTITY_FILE},
    net::Net,
};
use crate::{
    config::{CONFIG_FILE, PathSettings, Policy, Settings, bootstrap_peer},
    formats::codes::address::Reach,
    model::Computers,
    problem::{Code, NextStep, NodeProblem, quote},
};

/// Explains what cuts this node off, if it knows that.
pub(crate) fn diagnose(net: &Net, data: &DataDir, config: &Settings) -> Option<NodeProblem> {
    diagnose_locally(net, data, config).or_else(|| find_other_settings(net, data, config)).or_else(|| {
        if net.connected() > 0 {
            return None;
        }
        if data.remembered().known.get(&config.network).is_none_or(Vec::is_empty) {
            return find_closed_door(net, config);
        }
        let alone = unreachable("none of your friends can be reached");
        if net.host().membership().circle.is_some() {
            return Some(alone.next(NextStep::WaitForFriends));
        }
        Some(alone.advise(
            "check this computer's network connection. If it works, the friend whose computer connects you is away: your node joins the others by \
             itself once one of them can be reached",
        ))
    })
}

/// Explains why a newcomer cannot reach the node through which it joins. It names the address that works in most places.
fn find_closed_door(net: &Net, config: &Settings) -> Option<NodeProblem> {
    let failed = config
        .bootstrap
        .iter()
        .filter_map(|address| Some((address, net.find_dial_cause(&bootstrap_peer(address).ok()?)?)));
    let (address, why) = failed.rev().max_by_key(|(address, _)| Reach::of(address))?;
    let reach = config.bootstrap.iter().filter_map(Reach::of).max();
    Some(explain_closed_door(address, reach, &why))
}

fn explain_closed_door(address: &Multiaddr, reach: Option<Reach>, why: &DialCause) -> NodeProblem {
    if reach == Some(Reach::Lan) && *why == DialCause::NoAnswer {
        return unreachable("your code works only in the home network of the friend who made it")
            .next(NextStep::AskForReachableCode);
    }
    if is_circuit(address) {
        return unreachable("your friend's computer is not at the relay that your code names")
            .next(NextStep::AskWhetherRunning { port: None });
    }
    let mut parts = address.iter();
    let host = match parts.next() {
        Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) | Protocol::Dnsaddr(name)) => {
            name.into_owned()
        }
        _ => ip(address).map(|ip| ip.to_string()).unwrap_or_default(),
    };
    let port = match parts.next() {
        Some(Protocol::Tcp(port)) => format!("TCP {port}"),
        Some(Protocol::Udp(port)) => format!("UDP {port}"),
        _ => "its port".to_owned(),
    };
    unreachable(&format!("your friend's computer at {host} cannot be reached ({why})"))
        .next(NextStep::AskWhetherRunning { port: Some(port) })
}

/// Explains that the nodes which this one joins through have other settings.
fn find_other_settings(net: &Net, data: &DataDir, config: &Settings) -> Option<NodeProblem> {
    let own = match net.host().membership().circle {
        Some(_) => CIRCLE_HASH.to_owned(),
        _ => hash_network(config, config.join_cost, config.paths.policy),
    };
    let theirs = net.host().find_other_network(&own)?;
    let file = quote(&data.path().join(CONFIG_FILE));
    let mut all = (0..=MAX_JOIN_COST).flat_map(|cost| [(cost, Policy::Hardened), (cost, Policy::Paper)]);
    let Some((cost, policy)) = all.find(|(cost, policy)| hash_network(config, *cost, *policy) == theirs) else {
        return Some(
            unreachable(&format!("your friend's node answers, but is not in this network, {}", config.network))
                .next(NextStep::AskForMatchingCode),
        );
    };
    let (theirs, own) = if cost != config.join_cost {
        (format!("join_cost = {cost}"), config.join_cost.to_string())
    } else if policy == Policy::Paper {
        ("policy = \"paper\", which hides less".to_owned(), "\"hardened\"".to_owned())
    } else {
        ("policy = \"hardened\"".to_owned(), "\"paper\"".to_owned())
    };
    Some(
        unreachable(&format!("your friend's node has {theirs}, but this one has {own}, and all nodes need the same"))
            .advise(format!("change it on one side, here in {file}, and restart that node")),
    )
}

/// The hash in the protocol names of a node with these settings.
fn hash_network(config: &Settings, join_cost: u8, policy: Policy) -> String {
    let protocol = neblo_behaviour::Config::default()
        .with_network(config.describe_network().write_full_name())
        .with_join_cost(join_cost);
    protocol.with_path_policy(PathSettings { policy, ..config.paths.clone() }.policy()).network_hash()
}

/// The same for causes on this computer alone.
pub(crate) fn diagnose_locally(net: &Net, data: &DataDir, config: &Settings) -> Option<NodeProblem> {
    find_duplicate_id(net, data).or_else(|| {
        (net.connected() == 0 && is_offline(&config.listen, &net.addresses())).then(|| {
            unreachable("this computer has no network connection")
                .advise("connect it to a network; the node then joins the others by itself")
        })
    })
}

/// Explains that another node runs with this identity.
pub(crate) fn find_duplicate_id(net: &Net, data: &DataDir) -> Option<NodeProblem> {
    net.host().has_twin().then(|| {
        let file = quote(&data.path().join(IDENTITY_FILE));
        unreachable("another node runs with the same identity, and the two cut each other off").advise(format!(
            "was this computer or its data directory copied? Stop one of the two nodes, delete its identity, here {file}, and start it \
             again: it gets a new one. In a circle, it then needs a new code"
        ))
    })
}

/// Whether the computer has lost all addresses but those that only itself can reach.
fn is_offline(wanted: &[Multiaddr], now: &[Multiaddr]) -> bool {
    let is_local = |address: &Multiaddr| is_loopback(address) || ip(address).is_none();
    !wanted.iter().all(is_local) && now.iter().all(is_local)
}

fn unreachable(message: &str) -> NodeProblem {
    NodeProblem::new(Code::Unreachable, message)
}

/// Explains that too few computers are here to share anything.
pub(crate) fn explain_few(computers: &Computers) -> NodeProblem {
    let problem = |text: String| NodeProblem::new(Code::Unreachable, text);
    match (computers.here, computers.away.is_empty()) {
        (0 | 1, true) => problem(computers.to_string()).next(NextStep::Invite),
        (0 | 1, false) => problem(computers.to_string()).advise("wait until a friend starts the computer again"),
        _ => problem(format!("{computers}; with fewer than {}, the others can tell what you do", AnonymitySet::LEAST))
            .next(NextStep::AllowWeak),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_port_is_named_without_long_addresses() {
        let peer = libp2p::PeerId::random();
        let explain = |at: &str, why| {
            let address = format!("{at}/p2p/{peer}").parse().unwrap();
            crate::problem::Problem::from(explain_closed_door(&address, Reach::of(&address), &why)).to_string()
        };
        let closed = explain("/ip4/8.8.4.4/tcp/4001", DialCause::NoAnswer);
        assert!(
            closed.contains("at 8.8.4.4 cannot be reached (no answer)") && closed.contains("let TCP 4001 in"),
            "{closed}"
        );
        assert!(!closed.contains('/') && !closed.contains("code"), "{closed}");
        assert!(
            explain("/dns4/example.org/udp/7/quic-v1", DialCause::Other("refused".into()))
                .contains("at example.org cannot")
        );
        assert!(explain("/ip4/192.168.1.7/tcp/1", DialCause::NoAnswer).contains("only in the home network"));
        // A computer that refuses is in this home network.
        assert!(
            explain("/ip4/192.168.1.7/tcp/1", DialCause::Other("refused".into())).contains("whether NEBLO runs there")
        );
    }

    #[test]
    fn only_a_node_that_wants_a_network_can_be_offline() {
        let parse = |all: &[&str]| all.iter().map(|address| address.parse().unwrap()).collect::<Vec<Multiaddr>>();
        let (any, loopback) = (parse(&["/ip4/0.0.0.0/tcp/0", "/ip6/::/tcp/0"]), parse(&["/ip4/127.0.0.1/tcp/1"]));
        assert!(is_offline(&any, &loopback) && is_offline(&any, &[]));
        assert!(!is_offline(&loopback, &loopback));
        assert!(!is_offline(&any, &parse(&["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.7/tcp/1"])));
    }
}
