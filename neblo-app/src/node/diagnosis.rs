//! Finds out what cuts a node off. Most often it is this computer or its network, and more nodes would not help then.

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::internal::address::{ip, is_circuit};
use neblo_host::DialCause;
use neblo_host::reachability::{Obstacle, Reached, Veto};
use neblo_protocol::{circle::CIRCLE_HASH, client::AnonymitySet, cost::MAX_JOIN_COST};

use super::{datadir::DataDir, integrity::IDENTITY_FILE, net::Net};
use crate::{
    config::{CONFIG_FILE, Config, Paths, Policy, bootstrap_peer},
    formats::codes::address::Reach,
    model::{
        Computers,
        reachability::{classify_advice, explain_obstacle},
    },
    problem::{Code, NextStep, NodeProblem, quote},
};

/// Explains what cuts this node off, if it knows that.
pub(crate) fn diagnose(net: &Net, data: &DataDir, config: &Config) -> Option<NodeProblem> {
    let mismatch = diagnose_locally(net, data).or_else(|| find_outdated_friend(net));
    mismatch.or_else(|| find_other_settings(net, data, config)).or_else(|| {
        if net.connected() > 0 {
            return None;
        }
        let known = data.remembered().known.get(&config.network).cloned().unwrap_or_default();
        let obstacle = net.host().reachability().obstacle.as_ref().and_then(explain_obstacle);
        if known.is_empty() {
            return find_closed_door(net, config).or(obstacle);
        }
        obstacle.or_else(|| Some(explain_lost_friends(net, &[&config.bootstrap[..], &known].concat())))
    })
}

/// Explains that this node is alone because it refuses the only peers that answer.
fn find_outdated_friend(net: &Net) -> Option<NodeProblem> {
    let outdated = net.host().handle().list_outdated_peers();
    let friend = outdated.first()?;
    if net.host().peers().iter().any(|peer| !outdated.contains(&peer.id)) {
        return None;
    }
    let problem = unreachable(&format!("your friend's node {friend} runs a release that is too old for this network"));
    Some(problem.advise("ask your friend to upgrade NEBLO"))
}

/// Explains why a member is connected to nobody. It knows its friends at these addresses.
fn explain_lost_friends(net: &Net, known: &[Multiaddr]) -> NodeProblem {
    let facts = net.host().reachability();
    let farthest = known.iter().filter_map(Reach::of).max();
    let ways_in: Vec<_> =
        known.iter().filter(|address| !is_circuit(address) && Reach::of(address) == farthest).collect();
    if ways_in.is_empty() && facts.ipfs.is_none() {
        let message = match facts.state {
            Reached::Public | Reached::Forwarded => "your friends join through this computer, and none of them is here",
            _ if facts.vpn.is_some() => "your friends join through this computer, but its VPN keeps them out",
            _ => "your friends join through this computer, but nobody can reach it from outside",
        };
        let next = net.reachability().to_do.map(classify_advice);
        return unreachable(message).next(next.unwrap_or(NextStep::WaitForFriends));
    }
    let failure = net.find_dial_failure(ways_in.into_iter().filter_map(|address| bootstrap_peer(address).ok()));
    let alone = match failure.and_then(|failure| Some((name_host(&failure.address?), failure.cause))) {
        Some((host, cause)) => match explain_untried(&host, &cause) {
            Some(problem) => return problem,
            None => unreachable(&format!("none of your friends can be reached ({host}: {cause})")),
        },
        None => unreachable("none of your friends can be reached"),
    };
    if net.host().membership().circle.is_some() {
        return alone.next(NextStep::WaitForFriends);
    }
    alone.advise(
        "check this computer's network connection. If it works, the friend whose computer connects you is away: your node joins the others by \
         itself once one of them can be reached",
    )
}

/// Explains why a newcomer cannot reach the node through which it joins. It names the address that works in most places.
fn find_closed_door(net: &Net, config: &Config) -> Option<NodeProblem> {
    let failure =
        net.find_dial_failure(config.bootstrap.iter().rev().filter_map(|address| bootstrap_peer(address).ok()))?;
    let farthest = config.bootstrap.iter().rev().max_by_key(|address| Reach::of(address))?;
    // Silence is the same at all addresses, and the code's first one is the one to ask about.
    let address = failure.address.as_ref().filter(|_| failure.cause != DialCause::NoAnswer).unwrap_or(farthest);
    Some(explain_closed_door(address, Reach::of(farthest), &failure.cause))
}

/// Explains why no packet has left for a friend's computer.
fn explain_untried(host: &str, why: &DialCause) -> Option<NodeProblem> {
    let advice = match why {
        DialCause::UnknownName => {
            "check that this computer can look up other names; if so, your friend must repair the DynDNS name"
        }
        DialCause::Vetoed(Veto::Private) => {
            "sign in to this network if it asks for that; otherwise your friend must repair the DynDNS name"
        }
        DialCause::Vetoed(Veto::NoIpv4) => {
            "your friend has only IPv4: use another network, or ask a friend with IPv6 to open a port"
        }
        DialCause::Vetoed(Veto::NoIpv6) => {
            "your friend has only IPv6: use another network, or ask a friend with IPv4 to open a port"
        }
        DialCause::Vetoed(Veto::BesideVpn) => {
            "let your VPN carry that address and IPv6 too, or turn it off: your friends then see your home's address"
        }
        _ => return None,
    };
    Some(unreachable(&format!("your friend's computer at {host} cannot be reached ({why})")).advise(advice))
}

pub(super) fn name_host(address: &Multiaddr) -> String {
    match address.iter().next() {
        // A member has chosen the name, and it may contain anything.
        Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) | Protocol::Dnsaddr(name)) => {
            name.escape_default().to_string()
        }
        _ => ip(address).map(|ip| ip.to_string()).unwrap_or_default(),
    }
}

fn explain_closed_door(address: &Multiaddr, reach: Option<Reach>, why: &DialCause) -> NodeProblem {
    // Only a computer that refuses is known to be in this home.
    let is_refused = matches!(why, DialCause::Other(cause) if cause.to_string().contains("refused"));
    if reach == Some(Reach::Lan) && !is_refused {
        return unreachable("your code works only in the home network of the friend who made it")
            .next(NextStep::AskForReachableCode);
    }
    if is_circuit(address) {
        return unreachable("your friend's computer is not at the relay that your code names")
            .next(NextStep::AskWhetherRunning { port: None });
    }
    let host = name_host(address);
    if let Some(problem) = explain_untried(&host, why) {
        return problem;
    }
    let port = match address.iter().nth(1) {
        Some(Protocol::Tcp(port)) => format!("TCP {port}"),
        Some(Protocol::Udp(port)) => format!("UDP {port}"),
        _ => "its port".to_owned(),
    };
    unreachable(&format!("your friend's computer at {host} cannot be reached ({why})"))
        .next(NextStep::AskWhetherRunning { port: Some(port) })
}

/// Explains that the nodes which this one joins through have other settings.
fn find_other_settings(net: &Net, data: &DataDir, config: &Config) -> Option<NodeProblem> {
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
fn hash_network(config: &Config, join_cost: u8, policy: Policy) -> String {
    let protocol = neblo_behaviour::Config::default()
        .with_network(config.describe_network().write_full_name())
        .with_join_cost(join_cost);
    protocol.with_path_policy(Paths { policy, ..config.paths.clone() }.policy()).network_hash()
}

/// The same for causes on this computer alone.
pub(crate) fn diagnose_locally(net: &Net, data: &DataDir) -> Option<NodeProblem> {
    find_duplicate_id(net, data).or_else(|| match net.host().reachability().obstacle? {
        obstacle @ (Obstacle::InterfaceDown(_) | Obstacle::VpnDown) => explain_obstacle(&obstacle),
        obstacle @ Obstacle::Offline if net.connected() == 0 => explain_obstacle(&obstacle),
        _ => None,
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
            explain("/dns4/example.org/udp/7/quic-v1", DialCause::Other(neblo_host::Cause::new("refused")))
                .contains("at example.org cannot")
        );
        assert!(explain("/ip4/192.168.1.7/tcp/1", DialCause::NoAnswer).contains("only in the home network"));
        // A computer that refuses is in this home network.
        assert!(
            explain("/ip4/192.168.1.7/tcp/1", DialCause::Other(neblo_host::Cause::new("refused")))
                .contains("whether NEBLO runs there")
        );
    }

    #[test]
    fn a_members_name_stays_text() {
        let address = Multiaddr::empty().with(Protocol::Dns4("a\u{1b}[2J\nb".into()));
        assert!(!name_host(&address).contains(char::is_control));
    }
}
