//! Checks addresses that users enter, to listen on or to dial.

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
pub(crate) use neblo_host::address::Reach;
use neblo_host::address::{can_listen, find_dialable_peer};
use serde::{Deserialize, Deserializer};

use super::Scheme;
use crate::{formats::pasted::clean, problem::Problem};

/// The beginnings of an address.
const HOSTS: [&str; 3] = ["/ip4/", "/ip6/", "/dns"];

/// Parses one or more pasted addresses. Anything may stand between them, such as a comma, a line break or words.
pub(crate) fn parse_all(text: &str) -> Result<Vec<Multiaddr>, String> {
    let mut begins: Vec<_> = HOSTS.iter().flat_map(|host| text.match_indices(host)).map(|(at, _)| at).collect();
    begins.sort_unstable();
    if begins.len() < 2 {
        return parse(text).map(|address| vec![address]);
    }
    let ends = begins.iter().skip(1).copied().chain([text.len()]);
    let pieces = begins.iter().zip(ends).filter_map(|(begin, end)| text.get(*begin..end));
    let parse_piece = |piece: &str| {
        // An address may be broken across lines. Otherwise, it ends at the first space.
        parse(piece).or_else(|error| parse(piece.split_whitespace().next().unwrap_or_default()).map_err(|_| error))
    };
    pieces.map(parse_piece).collect()
}

/// Parses a pasted address.
pub(crate) fn parse(text: &str) -> Result<Multiaddr, String> {
    let cleaned = clean(text);
    // `neblo status` and people put words before the address.
    let begin = HOSTS.iter().filter_map(|kind| cleaned.find(kind)).min();
    let cleaned = cleaned.get(begin.unwrap_or_default()..).unwrap_or_default();
    if Scheme::find(cleaned) == Some(Scheme::Invitation) {
        return Err("this is an invitation to a network, not an address; use it with `neblo join`".into());
    }
    cleaned.parse().map_err(|error| match cleaned.matches("/p2p/").count() {
        0 | 1 => format!("{cleaned:?}: {error}; an address looks like /ip4/192.0.2.7/tcp/4001"),
        _ => format!("{cleaned:?}: these are several addresses; enter them one by one"),
    })
}

/// Parses a list of pasted addresses in the settings.
pub(crate) fn deserialize_all<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Multiaddr>, D::Error> {
    #[derive(Deserialize)]
    #[serde(try_from = "String")]
    struct Pasted(Vec<Multiaddr>);

    impl TryFrom<String> for Pasted {
        type Error = String;

        fn try_from(text: String) -> Result<Self, String> {
            parse_all(&text).map(Self)
        }
    }

    let all = Vec::<Pasted>::deserialize(deserializer)?;
    Ok(all.into_iter().flat_map(|Pasted(addresses)| addresses).collect())
}

/// Refuses addresses that the program cannot listen on.
pub(crate) fn check_listen(address: &Multiaddr) -> Result<(), Problem> {
    if can_listen(address) {
        return Ok(());
    }
    let why = name_unsupported(&address.iter().collect::<Vec<_>>()).map(|why| format!(": {why}"));
    Err(Problem::usage(format!("cannot listen on {address}{}", why.unwrap_or_default()))
        .hint("use an address like /ip4/0.0.0.0/tcp/4001 or /ip4/0.0.0.0/udp/4001/quic-v1 (port 0 takes a free one)"))
}

/// Refuses addresses at which nobody outside can reach this node.
pub(crate) fn check_announce(address: &Multiaddr) -> Result<(), Problem> {
    let parts: Vec<_> = address.iter().collect();
    let why = match (parts.as_slice(), find_obstacle(&parts)) {
        (_, Some(why)) => why,
        ([Protocol::Dnsaddr(_), ..], None) => "a dnsaddr names a list of addresses; name the address itself".into(),
        ([_, Protocol::Tcp(_)] | [_, Protocol::Udp(_), Protocol::QuicV1], None) => return Ok(()),
        ([.., Protocol::P2p(_)], None) => "the node adds its own peer id; leave out /p2p/ and what follows".into(),
        _ => "it needs a host and a port".into(),
    };
    Err(Problem::usage(format!("cannot announce {address}: {why}")).hint(
        "name the router's address and the port that it forwards, like /ip4/192.0.2.7/tcp/4001 or \
         /dns4/home.example.org/udp/4001/quic-v1",
    ))
}

/// The peer of a bootstrap address. An error says why there is none.
pub(crate) fn bootstrap_peer(address: &Multiaddr) -> Result<PeerId, Problem> {
    if let Some(peer) = find_dialable_peer(address) {
        return Ok(peer);
    }
    let parts: Vec<_> = address.iter().collect();
    let refuse = |why: &str| {
        Problem::usage(format!("bootstrap address {address} {why}")).hint(
            "copy it as `neblo up` prints it: \
             /ip4/192.0.2.7/tcp/4001/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA",
        )
    };
    if let Some(why) = find_obstacle(&parts) {
        return Err(refuse(&format!("cannot work: {why}")));
    }
    let Some((Protocol::P2p(_), way)) = parts.split_last() else {
        return Err(refuse("does not name a peer: it ends without /p2p/<peer id>"));
    };
    match way {
        [] => Err(refuse("names a peer, but not where it is")),
        _ if way.iter().any(|part| matches!(part, Protocol::P2p(_))) => Err(refuse(
            "holds several addresses: give each a --bootstrap of its own, or an entry of its own in the settings",
        )),
        [_, Protocol::Udp(_)] => Err(refuse("lacks /quic-v1 after the UDP port")),
        _ => Err(refuse("does not say host and port")),
    }
}

/// The reason why nobody can dial an address with these parts.
fn find_obstacle(parts: &[Protocol<'_>]) -> Option<String> {
    let nowhere = parts.iter().find_map(|part| match part {
        Protocol::Ip4(ip) if ip.is_unspecified() => {
            Some("0.0.0.0 means all addresses of a machine; name one of them".to_owned())
        }
        Protocol::Ip6(ip) if ip.is_unspecified() => {
            Some("`::` means all addresses of a machine; name one of them".to_owned())
        }
        Protocol::Tcp(0) | Protocol::Udp(0) => Some("nobody listens on port 0; name the port".to_owned()),
        _ => None,
    });
    name_unsupported(parts).or(nowhere)
}

/// Names the unsupported protocol in an address.
fn name_unsupported(parts: &[Protocol<'_>]) -> Option<String> {
    let name = parts.iter().find_map(|part| match part {
        Protocol::Ws(_) | Protocol::Wss(_) | Protocol::Tls | Protocol::Sni(_) => Some("WebSocket".to_owned()),
        Protocol::Http | Protocol::Https | Protocol::HttpPath(_) => Some("HTTP".to_owned()),
        Protocol::WebTransport => Some("WebTransport".to_owned()),
        Protocol::WebRTC | Protocol::WebRTCDirect => Some("WebRTC".to_owned()),
        Protocol::Quic => Some("the old draft of QUIC (/quic in place of /quic-v1)".to_owned()),
        Protocol::Onion(..) | Protocol::Onion3(_) => Some("Tor".to_owned()),
        Protocol::Ip4(_)
        | Protocol::Ip6(_)
        | Protocol::Dns(_)
        | Protocol::Dns4(_)
        | Protocol::Dns6(_)
        | Protocol::Dnsaddr(_)
        | Protocol::Tcp(_)
        | Protocol::Udp(_)
        | Protocol::QuicV1
        | Protocol::P2p(_)
        | Protocol::P2pCircuit => None,
        other => Some(other.tag().to_owned()),
    })?;
    Some(format!("NEBLO speaks TCP and QUIC, not {name}; use the /tcp/ or /quic-v1 address of that peer"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    const PEER: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

    fn bootstrap(way: &str) -> Result<PeerId, Problem> {
        bootstrap_peer(&parse(&format!("{way}/p2p/{PEER}")).unwrap())
    }

    #[test]
    fn addresses_by_number_and_by_name_lead_to_a_peer() {
        for way in [
            "/ip4/192.0.2.7/tcp/4001",
            "/ip6/2001:db8::1/udp/4001/quic-v1",
            "/dns/example.org/tcp/4001",
            "/dns4/example.org/udp/4001/quic-v1",
            "/dns6/example.org/tcp/4001",
            "/dnsaddr/example.org",
            &format!("/ip4/192.0.2.7/tcp/4001/p2p/{PEER}/p2p-circuit"),
        ] {
            assert_eq!(bootstrap(way).unwrap().to_string(), PEER, "{way}");
        }
    }

    #[test]
    fn useless_addresses_are_refused_with_the_reason() {
        for (way, says) in [
            ("/ip4/192.0.2.7/tcp/443/ws", "WebSocket"),
            ("/dns4/example.org/tcp/443/wss", "WebSocket"),
            ("/dns4/example.org/tcp/443/tls/ws", "WebSocket"),
            ("/ip4/192.0.2.7/udp/443/quic-v1/webtransport", "WebTransport"),
            ("/ip4/192.0.2.7/udp/443/webrtc-direct", "WebRTC"),
            ("/ip4/192.0.2.7/udp/443/quic", "/quic-v1"),
            ("/ip4/192.0.2.7/udp/443", "lacks /quic-v1"),
            ("/memory/1", "memory"),
            ("/ip4/0.0.0.0/tcp/4001", "name one"),
            ("/ip6/::/tcp/4001", "name one"),
            ("/ip4/192.0.2.7/tcp/0", "port 0"),
            ("/ip4/192.0.2.7", "host and port"),
            ("", "not where it is"),
            (&format!("/ip4/192.0.2.7/tcp/1/p2p/{PEER}\n/ip4/192.0.2.7/tcp/2"), "several addresses"),
        ] {
            let problem = bootstrap(way).unwrap_err();
            assert!(problem.message.contains(says), "{way}: {}", problem.message);
            assert!(problem.hint.is_some());
        }
        let nobody = bootstrap_peer(&parse("/ip4/192.0.2.7/tcp/4001").unwrap()).unwrap_err();
        assert!(nobody.message.contains("does not name a peer"), "{nobody}");
    }

    #[test]
    fn an_address_is_found_behind_words() {
        for text in
            ["address     /ip4/192.0.2.7/tcp/1\n", "Mine: `/dns4/a.example/tcp/1`.", "- </ip6/2001:db8::1/tcp/1>"]
        {
            parse(text).unwrap();
        }
        assert!(parse("127.0.0.1:80").unwrap_err().starts_with("\"127.0.0.1:80\""));
        let several = format!("/ip4/192.0.2.7/tcp/1/p2p/{PEER}, /ip4/192.0.2.7/tcp/2/p2p/{PEER}");
        assert!(parse(&several).unwrap_err().contains("one by one"));
        assert!(parse("neblo-join:aeah4").unwrap_err().contains("`neblo join`"));
    }

    #[test]
    fn several_addresses_may_be_pasted_at_once() {
        let all = ["/ip4/192.0.2.7/tcp/1", "/ip4/192.0.2.7/udp/1/quic-v1", "/dns4/a.example/tcp/1"];
        let all = all.map(|way| format!("{way}/p2p/{PEER}"));
        let expected = all.clone().map(|address| address.parse().unwrap());
        for between in [" ", ", ", ",", "\n", "\r\n", ";", "\naddress     ", "` and `"] {
            assert_eq!(parse_all(&all.join(between)).unwrap(), expected, "{between:?}");
        }
        // Mail programs break long lines.
        let broken = all.concat().replace("3eck", "3e\nck");
        assert_eq!(parse_all(&broken).unwrap(), expected);
        assert_eq!(parse_all(&all[0]).unwrap(), expected[..1]);
        let wrong = format!("{} /ip4/192.0.2.7/tcp/x", all[0]);
        assert!(parse_all(&wrong).unwrap_err().contains("/ip4/192.0.2.7/tcp/x"));
    }

    #[test]
    fn an_announced_address_has_a_host_and_a_port() {
        for text in ["/ip4/192.0.2.7/tcp/4001", "/dns4/home.example.org/udp/4001/quic-v1", "/ip6/2001:db8::1/tcp/1"] {
            check_announce(&parse(text).unwrap()).unwrap();
        }
        for (text, says) in [
            ("/ip4/0.0.0.0/tcp/4001", "name one"),
            ("/ip4/192.0.2.7/tcp/0", "port 0"),
            ("/ip4/192.0.2.7/tcp/4001/ws", "WebSocket"),
            ("/ip4/192.0.2.7", "host and a port"),
            ("/dnsaddr/example.org", "list"),
            (&format!("/ip4/192.0.2.7/tcp/4001/p2p/{PEER}"), "leave out /p2p/"),
        ] {
            let problem = check_announce(&parse(text).unwrap()).unwrap_err();
            assert!(problem.message.contains(says), "{text}: {}", problem.message);
        }
    }

    #[test]
    fn an_address_shows_from_where_it_is_reachable() {
        for (text, reach) in [
            ("/ip4/127.0.0.1/tcp/1", Some(Reach::Machine)),
            ("/ip6/::1/tcp/1", Some(Reach::Machine)),
            ("/ip4/192.168.1.2/tcp/1", Some(Reach::Lan)),
            ("/ip4/100.64.1.2/tcp/1", Some(Reach::Lan)),
            ("/ip6/fd00::2/tcp/1", Some(Reach::Lan)),
            ("/dns4/printer.local/tcp/1", Some(Reach::Lan)),
            ("/ip4/198.51.100.2/tcp/1", Some(Reach::Internet)),
            ("/ip6/2001:db8::1/tcp/1", Some(Reach::Internet)),
            ("/dns4/example.org/tcp/1", Some(Reach::Internet)),
            ("/ip6/fe80::1/tcp/1", None),
            ("/ip4/169.254.1.2/tcp/1", None),
            ("/ip4/0.0.0.0/tcp/1", None),
        ] {
            assert_eq!(Reach::of(&parse(text).unwrap()), reach, "{text}");
        }
    }

    fn fuzz(run: Run) {
        let ways = ["/ip4/192.0.2.7/udp/4001/quic-v1", "/dns4/home.example.org/tcp/4001", "/ip6/2001:db8::1/tcp/1"];
        run.fuzz_text("address", &ways.map(|way| format!("address: {way}/p2p/{PEER}.")), |text| {
            let Ok(address) = parse(text) else { return false };
            assert_eq!(parse(&address.to_string()), Ok(address.clone()));
            if let Ok(peer) = bootstrap_peer(&address) {
                assert!(address.to_string().ends_with(&peer.to_string()));
            }
            // An address to listen on names no peer.
            assert!(check_listen(&address).is_err() || bootstrap_peer(&address).is_err());
            true
        });
    }

    fuzz_tests!(fuzz);
}
