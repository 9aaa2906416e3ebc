//! Words for users how others reach their node.

use neblo_host::reachability::{
    AddressReason, Advice, IpfsState, Lease, Obstacle, OwnAddress, Port, Reachability, Reached, RouterAnswer, Shortage,
};

use super::hints::write_warning;
use crate::config::CONFIG_FILE;
use crate::model;
use crate::problem::{Code, NextStep, NodeProblem, is_for_terminal};

/// The way out for friends who cannot open a port.
const MEET: &str =
    "let friends meet through IPFS, whose hosts then see your IP address: `neblo stop`, `neblo up --meet-through-ipfs`";

/// Describes the reachability for `neblo status`. `could_meet` tells whether the user could turn on meeting through IPFS.
pub(crate) fn describe(facts: &Reachability, could_meet: bool) -> model::Reachability {
    let offers_meeting = could_meet && matches!(facts.state, Reached::Unreachable | Reached::Local);
    model::Reachability {
        state: match facts.state {
            Reached::Public => model::Reached::Public,
            Reached::Forwarded => model::Reached::Forwarded,
            Reached::Relayed => model::Reached::Relayed,
            Reached::Local => model::Reached::Local,
            Reached::Unreachable => model::Reached::Unreachable,
            _ => model::Reached::Checking,
        },
        relays: facts.relays.len(),
        relay_ids: facts.relays.iter().map(ToString::to_string).collect(),
        changes_ports: facts.changes_ports,
        direct: facts.direct,
        relayed: facts.relayed,
        is_tested: facts.is_tested,
        to_do: advise(facts).map(|advice| if offers_meeting { format!("{advice}; or {MEET}") } else { advice }),
    }
}

/// Words an obstacle, with the step that removes it.
pub(crate) fn explain_obstacle(obstacle: &Obstacle) -> Option<NodeProblem> {
    let problem = |message: String| NodeProblem::new(Code::Unreachable, message);
    Some(match obstacle {
        Obstacle::Offline => problem("this computer has no network connection".to_owned())
            .advise("connect it to a network; the node then joins the others by itself"),
        Obstacle::InterfaceDown(name) => problem(format!(
            "the node may use only the interface {name}, which is down or missing, so it sends nothing"
        ))
        .advise(format!(
            "turn on that VPN or network; or correct or delete `interface` in {CONFIG_FILE}, and restart the node"
        )),
        Obstacle::VpnDown => {
            problem("you have joined through a VPN, and none is on now, so the node sends nothing".to_owned())
                .next(NextStep::TurnOnVpn)
        }
        Obstacle::UnknownName(name) => problem(format!("your announced name {name} has no address"))
            .advise("check your internet connection, the name's spelling, and DynDNS in your router"),
        Obstacle::StaleAnnouncement(announced, actual) => {
            problem(format!("your address has changed to {actual}, and the announced {announced} leads elsewhere"))
                .next(NextStep::AnnounceNewAddress)
        }
        _ => return None,
    })
}

/// Turns advice on reachability into a step, so that the page has its own words where that names options.
pub(crate) fn classify_advice(text: String) -> NextStep {
    if is_for_terminal(&text) { NextStep::BecomeReachable { text } } else { NextStep::Advice { text } }
}

/// Says why the node tells an address, or withholds it.
pub(crate) fn describe_address(own: &OwnAddress) -> Option<model::AddressUse> {
    let reason = match own.reason {
        AddressReason::Announced => "you announce it",
        AddressReason::Mapped => "the router forwards it",
        AddressReason::Tested => "another node has got in there",
        AddressReason::Presumed => "public",
        AddressReason::Contradicted => "you announce it, but the router names another address",
        AddressReason::Home => "for the home network",
        AddressReason::Overlay => "for friends in the same VPN",
        AddressReason::Untested => "public, but a firewall may block it",
        AddressReason::Secondary => "for another network of this computer",
        AddressReason::Temporary => "temporary, so only for hole punching",
        AddressReason::Deprecated => "no longer in use",
        AddressReason::Container => "only for containers",
        AddressReason::Loopback => "only for this computer",
        AddressReason::BesideVpn => "beside the VPN, so never told",
        AddressReason::Unseen => "no friend has seen you there, so only your own codes name it",
        AddressReason::Hidden => "you hide your home, so never told",
        _ => return None,
    };
    // People paste their status into chats.
    let is_secret = matches!(own.reason, AddressReason::BesideVpn | AddressReason::Unseen | AddressReason::Hidden);
    let address = if is_secret { None } else { Some(own.address.to_string()) };
    Some(model::AddressUse { address, reason: reason.to_owned() })
}

fn advise(facts: &Reachability) -> Option<String> {
    if let Some(NodeProblem { message, next: Some(next), .. }) = facts.obstacle.as_ref().and_then(explain_obstacle) {
        return Some(write_warning(&message, &next));
    }
    let is_refusing = matches!(facts.router_v4, RouterAnswer::Given(_, _, Some(_)));
    let switch = if is_refusing { "allow this computer to open ports" } else { "turn on UPnP" };
    Some(match facts.advice.as_ref()? {
        // Other nodes test an address only once, so it takes a restart.
        Advice::ForwardPorts(host, ports) => {
            format!("forward {} to {host} in your router and restart the node, or {switch} in the router", list(ports))
        }
        Advice::ForwardAndAnnounce(host, port) => format!(
            "to invite people from elsewhere, {switch} in your router, or forward TCP {port} to {host} there, look up \
             PUBLIC-IP on its status page (for a server, on the provider's), and restart the node (`neblo stop`, `neblo up`) with --announce /ip4/PUBLIC-IP/tcp/{port}"
        ),
        Advice::OpenFirewall(ports) => {
            format!("let {} through the firewall of this machine or its network, and restart the node", list(ports))
        }
        Advice::GetPublicAddress(ports) => format!(
            "ask your internet provider for a public IPv4 address, or forward {} in both routers if you have two",
            list(ports)
        ),
        Advice::CheckForwarding(host, ports) => {
            let check = format!(
                "if friends elsewhere cannot join, check that your router forwards {} to {host}, and that this computer's firewall lets that in",
                list(ports)
            );
            check + advise_on_announcement(facts)
        }
        Advice::CheckFirewall(ports) => {
            format!("if friends elsewhere cannot join, check that your firewall lets {} in", list(ports))
        }
        Advice::LeaveVpn => "nobody can join through your VPN: let another friend open a port, or turn it off, which shows friends your home's address".to_owned(),
        Advice::FindReachableFriend => {
            format!("nobody can join through a hidden home: let another friend open a port, or delete `hide_home` in {CONFIG_FILE}")
        }
        Advice::AnnounceUnseen => "nothing, if your router has a VPN; otherwise let friends in with --announce and the address on your router's page".to_owned(),
        _ => return None,
    })
}

/// Names the faults of an announced address that a node cannot see by itself.
fn advise_on_announcement(facts: &Reachability) -> &'static str {
    match facts.router_v4 {
        _ if facts.addresses.iter().all(|own| own.reason != AddressReason::Announced) => "",
        _ if facts.vpn.is_some() => "; your VPN may also take the answers to them",
        RouterAnswer::Private(_) | RouterAnswer::NoAddress(_) => {
            "; the router has no public address, so an outer one must forward it too"
        }
        _ => {
            "; if your home has a new public address, correct DynDNS or --announce, and send the message from `neblo address`"
        }
    }
}

fn name_transport(port: &Port) -> &'static str {
    if port.is_tcp { "TCP" } else { "UDP" }
}

fn list(ports: &[Port]) -> String {
    let names: Vec<_> = ports.iter().map(|port| format!("{} {}", name_transport(port), port.inside.port())).collect();
    names.join(" and ")
}

/// Says what the router does, in words that follow "the router".
pub(crate) fn describe_router(facts: &Reachability) -> Option<String> {
    let v4 = match &facts.router_v4 {
        RouterAnswer::Silent if facts.vpn.is_some() => Some("is not asked, and the VPN forwards no port".to_owned()),
        RouterAnswer::Awaited => Some("has not answered yet".to_owned()),
        RouterAnswer::Silent => Some("does not answer UPnP, NAT-PMP or PCP".to_owned()),
        answer => describe_answer(answer, ""),
    };
    let v6 = match &facts.router_v6 {
        RouterAnswer::Silent if facts.router_v4 != RouterAnswer::Silent => {
            Some("does not answer PCP over IPv6".to_owned())
        }
        answer => describe_answer(answer, " over IPv6"),
    };
    let both: Vec<_> = v4.into_iter().chain(v6).collect();
    (!both.is_empty()).then(|| both.join("; "))
}

fn describe_answer(answer: &RouterAnswer, version: &str) -> Option<String> {
    let (protocol, leases, refusal) = match answer {
        RouterAnswer::Private(protocol) => return Some(format!("has no public address itself ({protocol})")),
        RouterAnswer::NoAddress(protocol) => {
            return Some(format!("has no public address itself{version}, or is offline ({protocol})"));
        }
        RouterAnswer::Unseen(protocol) => {
            return Some(format!(
                "names an address at which no friend has seen you, so it keeps no port open ({protocol})"
            ));
        }
        RouterAnswer::Given(protocol, leases, refusal) => (protocol, leases, refusal),
        _ => return None,
    };
    let ports = leases.iter().map(describe_lease).collect::<Vec<_>>().join(" and ");
    let until = if leases.iter().any(|lease| lease.lasts.is_none()) { ", until the node stops" } else { "" };
    Some(match refusal {
        None => format!("forwards {ports}{version} ({protocol}{until})"),
        Some(why) if leases.is_empty() => format!("refuses to forward ports{version} ({protocol}: {why})"),
        Some(why) => format!("forwards only {ports}{version} ({protocol}: {why})"),
    })
}

fn describe_lease(Lease { port, outside, .. }: &Lease) -> String {
    let (name, inside) = (name_transport(port), port.inside.port());
    match outside.port() {
        same if same == inside => format!("{name} {inside}"),
        other => format!("{name} {other} to {inside}"),
    }
}

/// Says why this node has no place at a relay, or that it has none left for others.
pub(crate) fn describe_shortage(facts: &Reachability) -> Option<String> {
    Some(match facts.shortage? {
        Shortage::OwnPlacesTaken(places) => {
            format!("all {places} places for friends behind routers are taken; raise limits.connections for more")
        }
        Shortage::RelaysFull(1) => {
            "the computer that could relay for you is full; another friend must open a port".to_owned()
        }
        Shortage::RelaysFull(full) => {
            format!("all {full} computers that could relay for you are full; another friend must open a port")
        }
        _ => return None,
    })
}

pub(crate) fn describe_ipfs(facts: &Reachability) -> Option<String> {
    let state = match facts.ipfs? {
        IpfsState::Relayed(1) => "a public relay keeps a place for you".to_owned(),
        IpfsState::Relayed(relays) => format!("{relays} public relays keep a place for you"),
        IpfsState::Unanswered => {
            "none of its hosts answers; check the network, and `bootstrap` under [ipfs]".to_owned()
        }
        IpfsState::NoPlace => "no public relay has given you a place yet".to_owned(),
        IpfsState::Announcing => "its hosts answer, but do not have your address yet".to_owned(),
        IpfsState::Findable => "friends find you there".to_owned(),
        _ => "looking for its hosts".to_owned(),
    };
    Some(match facts.cut_off {
        0 => state,
        count => format!("{state}; no files get through to {count} of your friends' computers"),
    })
}

#[cfg(test)]
mod tests {
    use neblo_host::reachability::Refusal;

    use super::*;

    #[test]
    fn the_advice_fits_the_answer_of_the_router() {
        let mut facts = Reachability::default();
        assert_eq!((describe_router(&facts), advise(&facts)), (None, None));
        (facts.state, facts.advice) = (Reached::Local, Some(Advice::ForwardAndAnnounce([192, 168, 1, 7].into(), 1)));
        facts.router_v4 = RouterAnswer::Silent;
        let to_do = describe(&facts, false).to_do.unwrap();
        assert!(to_do.contains("turn on UPnP") && to_do.ends_with("--announce /ip4/PUBLIC-IP/tcp/1"), "{to_do}");
        facts.router_v4 = RouterAnswer::Given("UPnP", Vec::new(), Some(Refusal::NotAllowed));
        assert_eq!(describe_router(&facts).unwrap(), "refuses to forward ports (UPnP: not allowed)");
        let to_do = describe(&facts, true).to_do.unwrap();
        assert!(to_do.contains("allow this computer") && to_do.ends_with(MEET), "{to_do}");
        facts.router_v4 = RouterAnswer::Private("PCP");
        assert_eq!(describe_router(&facts).unwrap(), "has no public address itself (PCP)");
    }
}
