//! Tables of machines, and the laws that hold for all of them.

use std::net::IpAddr;
use std::sync::Arc;

use libp2p_core::Multiaddr;

use super::*;
use crate::swarm::address::ip;

const HOME: &str = "192.168.1.7";
const STABLE: &str = "2001:db8:1::7";
const TEMPORARY: &str = "2001:db8:1::aa";
const DEPRECATED: &str = "2001:db8:1::1b";
const ROUTER: &str = "203.0.113.7";
const TUNNEL: &str = "10.64.0.2";
const MESH: &str = "100.80.1.2";
const NAME: &str = "/dns4/a-rather-long-name.example.org/tcp/4001";

fn host(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Parses an address. A bare host stands for its TCP port 4001.
fn parse(text: &str) -> Multiaddr {
    text.parse().unwrap_or_else(|_| format!("{}/tcp/4001", Multiaddr::from(host(text))).parse().unwrap())
}

fn parse_all(texts: &[&str]) -> Vec<Multiaddr> {
    texts.iter().map(|text| parse(text)).collect()
}

/// Adds an interface, and listens on its addresses.
fn add_interface(facts: &mut Facts, name: &str, hosts: &[&str]) {
    let convert = |text: &&str| InterfaceAddress {
        ip: host(text),
        prefix_len: if text.contains(':') { 64 } else { 24 },
        is_temporary: [TEMPORARY, DEPRECATED].contains(text),
        is_deprecated: *text == DEPRECATED,
    };
    let interfaces = &mut Arc::make_mut(&mut facts.network).interfaces;
    let index = u32::try_from(interfaces.len()).unwrap();
    let addresses = hosts.iter().map(convert).collect();
    interfaces.push(Interface { index, name: name.into(), is_up: true, addresses, ..Interface::default() });
    facts.listening.extend(parse_all(hosts));
}

/// Makes the system send from this address.
fn add_route(facts: &mut Facts, source: &str, gateway: &str, is_default: bool) {
    let network = Arc::make_mut(&mut facts.network);
    let source = host(source);
    let interface = network.locate(source).unwrap().0.index;
    network.routes.insert(0, Route { is_v6: source.is_ipv6(), interface, gateway: Some(host(gateway)), is_default });
    network.sources.insert(0, source);
}

/// A laptop at home, with privacy addresses and many containers.
fn make_laptop() -> Facts {
    let mut facts = Facts::default();
    add_interface(&mut facts, "lo", &["127.0.0.1"]);
    for bridge in 17..30 {
        add_interface(&mut facts, &format!("br-{bridge}"), &[&format!("172.{bridge}.0.1")]);
    }
    add_interface(&mut facts, "wlan0", &[DEPRECATED, TEMPORARY, STABLE, "fe80::7", HOME]);
    add_route(&mut facts, HOME, "192.168.1.1", true);
    add_route(&mut facts, TEMPORARY, "fe80::1", true);
    facts
}

/// The same with another interface that carries IPv4.
fn make_rerouted(name: &str, own: &str, is_default: bool) -> Facts {
    let mut facts = make_laptop();
    add_interface(&mut facts, name, &[own]);
    add_route(&mut facts, own, "10.64.0.1", is_default);
    facts
}

fn make_meshed(own: &str) -> Facts {
    let mut facts = make_laptop();
    add_interface(&mut facts, "tailscale0", &[own]);
    facts
}

fn list_machines() -> Vec<Facts> {
    let named = Facts { announced: parse_all(&[NAME]), ..make_laptop() };
    let mut machines = vec![make_laptop(), make_meshed(MESH), named];
    let uplinks = [("wg0", TUNNEL), ("eth0", ROUTER), ("eth0", "100.64.0.9"), ("clat", "192.0.0.4")];
    machines.extend(uplinks.map(|(name, own)| make_rerouted(name, own, true)));
    machines
}

/// Lets the routers grant all that the node asks for, and advertises the result. Returns the mapped addresses.
fn grant_mappings(facts: &mut Facts) -> Vec<Multiaddr> {
    let v4 = facts.network.choose_mapping(false).map(|_| parse(ROUTER));
    let v6 = facts.network.choose_mapping(true).map(|mapping| parse(&mapping.host.to_string()));
    let mapped: Vec<_> = v4.into_iter().chain(v6).collect();
    mapped.iter().for_each(|address| facts.evidence.add_forwarded(address.clone()));
    facts.advertised = facts.list_external().into_iter().map(|own| own.address).collect();
    mapped
}

#[test]
fn whatever_is_mapped_is_told() {
    let mut mappings = 0;
    for mut facts in list_machines() {
        for mapped in grant_mappings(&mut facts) {
            mappings += 1;
            assert!(facts.tell(Audience::Members).contains(&mapped), "{mapped}");
            assert!(facts.choose_own_for_code(&[], 2).unwrap().1.contains(&mapped), "{mapped}");
        }
    }
    assert_eq!(mappings, 10);
}

#[test]
fn whatever_a_node_offers_its_audience_may_use() {
    for mut facts in list_machines() {
        for is_mapped in [false, true] {
            if is_mapped {
                grant_mappings(&mut facts);
                assert!(facts.can_relay());
                let stated = list_relay_addresses(&facts.advertised);
                assert!(choose_relay_address(&stated, None, RelayVersions::Any, false).is_some());
            }
            for (audience, source) in [(Audience::Members, Source::Member), (Audience::Circuit, Source::Housemate)] {
                let told = facts.tell(audience);
                let housemate = Facts {
                    neighbours: facts.listening.iter().filter_map(crate::swarm::address::ip).collect(),
                    ..facts.clone()
                };
                assert!(!told.is_empty() && told.iter().all(|own| housemate.judge(own, source).is_ok()), "{told:?}");
            }
            assert!(facts.choose_punched().iter().all(|own| judge_stranger(own).is_ok()));
        }
    }
}

#[test]
fn the_stable_address_is_mapped_and_told_and_the_source_is_punched() {
    let mut facts = make_laptop();
    assert_eq!(facts.network.choose_mapping(true).unwrap().host, host(STABLE));
    assert_eq!(facts.tell(Audience::Circuit), parse_all(&[HOME, STABLE]));
    assert_eq!(facts.choose_punched(), parse_all(&[TEMPORARY]));
    for (tested, told) in [(DEPRECATED, &[][..]), (TEMPORARY, &[TEMPORARY]), (STABLE, &[STABLE])] {
        facts.record_arrival(&parse(tested), &parse("2001:db8:2::1"));
        assert!(facts.list_external().into_iter().map(|own| own.address).eq(parse_all(told)), "{tested}");
    }
}

#[test]
fn nothing_is_told_mapped_or_dialled_beside_a_vpn() {
    for (name, is_default) in [("wg0", true), ("Ethernet 2", false)] {
        let mut facts = make_rerouted(name, TUNNEL, is_default);
        // The monitor has not seen this address yet.
        facts.listening.push(parse("2001:db8:9::9"));
        facts.evidence.add_tested(parse(STABLE));
        let network = facts.network.clone();
        assert!(network.needs_reset_after(&make_laptop().network) && !network.needs_reset_after(&network));
        assert!(facts.list_external().is_empty() && facts.choose_punched().is_empty());
        assert_eq!(
            [Audience::Members, Audience::Circuit].map(|to| facts.tell(to)),
            [[HOME, TUNNEL]; 2].map(|all| parse_all(&all))
        );
        assert_eq!(facts.choose_own_for_code(&[parse(ROUTER)], 2), Some((Scope::Private, parse_all(&[HOME, TUNNEL]))));
        assert!(network.choose_mapping(false).is_some_and(|mapping| mapping.host == host(TUNNEL)));
        assert_eq!(network.choose_mapping(true), None);
        assert_eq!(network.judge_route(host("2001:db8:2::1"), Some(host(TEMPORARY))), Err(Veto::BesideVpn));
        assert_eq!(network.judge_route(host("192.168.1.8"), Some(host(HOME))), Ok(()));
        assert_eq!(facts.judge(&parse("192.168.1.8"), Source::Housemate), Ok(()));
        facts.announced.push(parse(STABLE));
        assert_eq!(facts.list_ways_in(), parse_all(&[STABLE]));
    }
}

#[test]
fn a_cable_a_mesh_and_a_translator_are_no_vpns() {
    for facts in [make_rerouted("eth0", TUNNEL, true), make_meshed(MESH), make_rerouted("tun0", "192.0.0.4", true)] {
        assert!(facts.network.find_vpn().is_none() && facts.list_external().is_empty());
    }
}

#[test]
fn a_dsl_line_and_an_address_on_loopback_are_no_vpns() {
    for own in [ROUTER, "100.64.0.9"] {
        let mut facts = make_rerouted("ppp0", own, true);
        Arc::make_mut(&mut facts.network).interfaces.last_mut().unwrap().is_ppp = true;
        assert_eq!(facts.network.find_vpn(), None, "{own}");
    }
    let mut facts = make_laptop();
    let network = Arc::make_mut(&mut facts.network);
    network.interfaces[0].addresses.push(InterfaceAddress::new(host(TUNNEL), 32));
    network.sources.insert(0, host(TUNNEL));
    assert_eq!(network.find_vpn(), None);
    assert!(make_rerouted("tun0", "198.18.0.1", false).list_external().is_empty());
}

#[test]
fn a_node_uses_only_the_address_that_ipsec_carries() {
    let mut facts = make_laptop();
    let network = Arc::make_mut(&mut facts.network);
    network.interfaces.last_mut().unwrap().addresses.push(InterfaceAddress::new(host(TUNNEL), 32));
    network.sources.clear();
    add_route(&mut facts, TUNNEL, "192.168.1.1", false);
    let network = Arc::make_mut(&mut facts.network);
    for bound in [None, Some("wlan0".to_owned())] {
        network.bound_interface = bound;
        assert_eq!([false, true].map(|is_v6| network.choose_source(is_v6)), [Some(host(TUNNEL)), None]);
        assert_eq!(network.find_vpn().unwrap().name, "wlan0");
        assert_eq!(network.judge_route(host(ROUTER), Some(host(HOME))), Err(Veto::BesideVpn));
    }
}

#[test]
fn a_node_that_has_joined_through_a_vpn_is_silent_without_one() {
    for (mut facts, obstacle) in [(make_laptop(), Some(Obstacle::VpnDown)), (make_rerouted("wg0", TUNNEL, false), None)]
    {
        Arc::make_mut(&mut facts.network).needs_vpn = true;
        let source = facts.network.choose_source(false);
        assert_eq!(facts.network.judge_route(host(ROUTER), source).is_ok(), obstacle.is_none());
        assert_eq!(facts.choose_mapping(false).is_some(), obstacle.is_none());
        assert_eq!(facts.find_obstacle(), obstacle);
    }
}

/// Returns the public hosts that a machine names in any way, after its routers have granted all.
fn list_named_hosts(mut facts: Facts, disclosure: Disclosure) -> Vec<IpAddr> {
    facts.disclosure = Some(disclosure);
    grant_mappings(&mut facts);
    let named =
        [facts.tell(Audience::Members), facts.tell(Audience::Circuit), facts.choose_punched(), facts.advertised];
    let mut hosts: Vec<_> = named.concat().iter().filter(|own| is_public_endpoint(own)).filter_map(ip).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

#[test]
fn no_machine_names_a_public_address_at_which_nobody_has_seen_it() {
    let elsewhere = vec![host("198.51.100.1")];
    let home = vec![host(ROUTER), host(STABLE)];
    for facts in list_machines() {
        for disclosure in [
            Disclosure::default(),
            Disclosure { is_way_in: true, ..Disclosure::default() },
            Disclosure { reported: elsewhere.clone(), known_to_members: home.clone(), ..Disclosure::default() },
            Disclosure { hides_home: true, reported: home.clone(), given_out: home.clone(), ..Disclosure::default() },
        ] {
            assert_eq!(list_named_hosts(facts.clone(), disclosure.clone()), [] as [IpAddr; 0], "{disclosure:?}");
        }
    }
}

#[test]
fn a_code_names_no_hidden_home_and_the_ranking_says_why_an_address_is_withheld() {
    let seen = vec![host(STABLE)];
    for (disclosure, reason) in [
        (Disclosure { reported: seen.clone(), ..Disclosure::default() }, None),
        (Disclosure::default(), Some(AddressReason::Unseen)),
        (Disclosure { hides_home: true, reported: seen, ..Disclosure::default() }, Some(AddressReason::Hidden)),
    ] {
        let facts = Facts { disclosure: Some(disclosure), ..make_laptop() };
        let is_stable = |own: &OwnAddress| own.address == parse(STABLE);
        let ranked = facts.rank_own().into_iter().find(is_stable).unwrap().reason;
        assert_eq!([AddressReason::Unseen, AddressReason::Hidden].contains(&ranked).then_some(ranked), reason);
        assert_eq!(facts.list_usable().iter().any(is_stable), reason != Some(AddressReason::Hidden));
    }
}

#[test]
fn a_server_that_only_its_own_nodes_have_seen_tells_them_loopback() {
    let mut facts = Facts { disclosure: Some(Disclosure::default()), ..Facts::default() };
    add_interface(&mut facts, "lo", &["127.0.0.1"]);
    add_interface(&mut facts, "eth0", &[ROUTER]);
    add_route(&mut facts, ROUTER, "203.0.113.1", true);
    assert_eq!(facts.tell(Audience::Members), parse_all(&["127.0.0.1"]));
}

#[test]
fn a_node_names_the_addresses_that_others_know() {
    let (v4, v6) = (vec![host(ROUTER)], vec![host(TEMPORARY)]);
    for (disclosure, named) in [
        (Disclosure { reported: v4.clone(), ..Disclosure::default() }, &[ROUTER][..]),
        (Disclosure { reported: v6.clone(), ..Disclosure::default() }, &[STABLE, TEMPORARY]),
        (Disclosure { known_to_members: v4.clone(), ..Disclosure::default() }, &[ROUTER]),
        (Disclosure { given_out: v4, reported: v6, ..Disclosure::default() }, &[ROUTER, STABLE, TEMPORARY]),
    ] {
        assert!(list_named_hosts(make_laptop(), disclosure).into_iter().eq(named.iter().map(|text| host(text))));
    }
}

#[test]
fn a_router_is_asked_only_for_a_known_address_or_for_a_way_in() {
    let seen = vec![host("198.51.100.1")];
    for (disclosure, is_asked, hosts) in [
        (Disclosure::default(), [false, false], Some(vec![])),
        (Disclosure { reported: seen.clone(), ..Disclosure::default() }, [true, false], Some(seen.clone())),
        (
            Disclosure { reported: seen.clone(), is_way_in: true, ..Disclosure::default() },
            [true, false],
            Some(seen.clone()),
        ),
        (Disclosure { is_way_in: true, ..Disclosure::default() }, [true, true], None),
        (Disclosure { given_out: seen.clone(), ..Disclosure::default() }, [true, true], None),
        (Disclosure { given_out: seen, hides_home: true, ..Disclosure::default() }, [false, false], None),
    ] {
        let facts = Facts { disclosure: Some(disclosure), ..make_laptop() };
        assert_eq!(
            [false, true].map(|is_v6| facts.choose_mapping(is_v6).is_some()),
            is_asked,
            "{:?}",
            facts.disclosure
        );
        assert_eq!(facts.list_mappable_hosts(), hosts);
    }
}

#[test]
fn a_hidden_home_is_in_no_code_and_still_dials_no_stranger_on_this_machine() {
    let mut facts =
        Facts { disclosure: Some(Disclosure { hides_home: true, ..Disclosure::default() }), ..make_laptop() };
    assert!(facts.tell(Audience::Members).is_empty() && facts.tell(Audience::Circuit).is_empty());
    assert_eq!(facts.choose_own_for_code(&[parse(ROUTER)], 2), None);
    assert_eq!(facts.judge(&parse("127.0.0.1"), Source::Member), Err(Veto::Private));
    facts.announced.push(parse(NAME));
    assert_eq!(facts.choose_own_for_code(&[], 2), Some((Scope::Internet, parse_all(&[NAME]))));
}

#[test]
fn friends_on_a_mesh_meet_there() {
    assert_eq!(make_meshed(MESH).choose_own_for_code(&[], 2), Some((Scope::Private, parse_all(&[HOME, MESH, STABLE]))));
    assert_eq!(make_meshed("100.101.9.9").judge(&parse(MESH), Source::Circuit), Ok(()));
    assert_eq!(make_laptop().judge(&parse(MESH), Source::Circuit), Err(Veto::Private));
}

#[test]
fn a_public_node_tells_a_private_address_only_where_it_has_neighbours() {
    let mut facts = make_meshed(MESH);
    grant_mappings(&mut facts);
    assert_eq!(facts.tell(Audience::Members), parse_all(&[ROUTER, STABLE]));
    for (neighbour, own) in [("192.168.1.8", HOME), ("100.101.9.9", MESH)] {
        facts.neighbours = vec![host(neighbour)];
        assert_eq!(facts.tell(Audience::Members), parse_all(&[ROUTER, STABLE, own]));
    }
}

#[test]
fn a_relay_in_a_mesh_is_told_beside_the_private_addresses() {
    let circuit = format!("/ip4/100.101.9.9/tcp/1/p2p/{}/p2p-circuit", libp2p_identity::PeerId::random());
    let facts = Facts { advertised: parse_all(&[&circuit]), ..make_meshed(MESH) };
    assert_eq!(facts.tell(Audience::Members), parse_all(&[HOME, MESH, &circuit, STABLE]));
    assert_eq!(facts.tell(Audience::Circuit), parse_all(&[HOME, MESH, STABLE]));
}

#[test]
fn a_bound_node_is_silent_without_its_interface() {
    let mut facts = make_laptop();
    Arc::make_mut(&mut facts.network).bound_interface = Some("wg0".into());
    assert_eq!(facts.find_obstacle(), Some(Obstacle::InterfaceDown("wg0".into())));
    assert_eq!(facts.network.judge_route(host(ROUTER), Some(host(HOME))), Err(Veto::InterfaceDown));
    assert!(grant_mappings(&mut facts).is_empty());
    add_interface(&mut facts, "wg0", &[TUNNEL]);
    assert_eq!([false, true].map(|is_v6| facts.network.choose_source(is_v6)), [Some(host(TUNNEL)), None]);
    assert_eq!(facts.find_obstacle(), None);
}

#[test]
fn containers_are_no_network() {
    let mut facts = Facts::default();
    assert_eq!(facts.find_obstacle(), None);
    add_interface(&mut facts, "docker0", &["172.17.0.1"]);
    assert_eq!(facts.find_obstacle(), Some(Obstacle::Offline));
    add_interface(&mut facts, "eth0", &[ROUTER]);
    assert_eq!(facts.judge(&parse("10.0.0.1"), Source::Member), Err(Veto::Private));
    assert_eq!(facts.judge(&parse("172.17.0.2"), Source::Member), Err(Veto::Private));
    facts.neighbours.push(host("172.17.0.3"));
    assert_eq!(facts.judge(&parse("172.17.0.2"), Source::Member), Ok(()), "a member may run in a container");
}

#[test]
fn a_public_ipv4_address_counts_as_dialable_unless_tests_fail() {
    let mut facts = make_rerouted("eth0", ROUTER, true);
    assert_eq!(facts.choose_own_for_code(&[], 2), Some((Scope::Internet, parse_all(&[ROUTER, STABLE]))));
    facts.is_firewalled = true;
    assert_eq!(facts.choose_own_for_code(&[], 2).unwrap().0, Scope::Private);
}

#[test]
fn a_code_has_the_web_port_and_the_address_for_housemates() {
    let web = NAME.replace("4001", "443");
    let facts = Facts { announced: parse_all(&[NAME, &web]), ..make_laptop() };
    assert_eq!(facts.choose_own_for_code(&[], 2), Some((Scope::Internet, parse_all(&[&web, HOME, NAME]))));
}

#[test]
fn a_stale_announcement_is_found() {
    let mut facts = Facts { announced: parse_all(&[NAME]), ..make_laptop() };
    grant_mappings(&mut facts);
    let mut look_up = |hosts: &[&str]| {
        facts.lookups = vec![(parse(NAME), hosts.iter().map(|text| host(text)).collect())];
        facts.find_obstacle()
    };
    assert_eq!([look_up(&[ROUTER]), look_up(&[HOME])], [None, None]);
    assert!(matches!(look_up(&[]), Some(Obstacle::UnknownName(_))));
    assert!(matches!(look_up(&["198.51.100.1"]), Some(Obstacle::StaleAnnouncement(_, now)) if now == host(ROUTER)));
    facts.announced = parse_all(&["198.51.100.1"]);
    assert!(facts.find_obstacle().is_some() && has_moved(&facts.announced, &facts.list_ways_in()));
}

#[test]
fn a_node_needs_relays_for_those_who_cannot_dial_it() {
    use RelayVersions::{Any, Each, V4, V6};
    for (announced, listening, relays, over) in [
        (&[][..], &[ROUTER, STABLE][..], 0, Any),
        (&[], &[ROUTER], 1, V6),
        (&["/dns/example.org/tcp/1"], &[HOME], 1, Any),
        (&[ROUTER, STABLE], &[HOME, STABLE], 1, Any),
        (&[NAME], &[HOME, STABLE], 2, Each),
        (&["/dns6/example.org/tcp/1"], &[HOME, STABLE], 1, V4),
        (&[MESH], &[HOME, STABLE], 2, Any),
        (&[], &["127.0.0.1", STABLE], 2, Each),
    ] {
        let facts = Facts { announced: parse_all(announced), listening: parse_all(listening), ..Facts::default() };
        assert_eq!(facts.find_relay_need(), RelayNeed::new(relays, over), "{announced:?} {listening:?}");
    }
}

#[test]
fn a_relay_may_have_a_name_of_any_length() {
    let choose = |stated, at| choose_relay_address(&[parse(stated)], Some(host(at)), RelayVersions::V4, false).unwrap();
    assert_eq!(choose("/dns4/example.org/tcp/1", ROUTER), parse("/dns4/example.org/tcp/1"));
    assert_eq!(choose(NAME, ROUTER), parse(ROUTER));
    assert_eq!(choose(NAME, HOME), parse("/dns/relay.invalid/tcp/4001"));
    assert!(
        list_relay_addresses(&parse_all(&[HOME, "/dns4/NAS.Local./tcp/1", "/dns4/example.org/tcp/1/ws"])).is_empty()
    );
}

#[test]
fn names_lead_to_private_addresses_only_where_a_peer_has_been() {
    let network = make_laptop().network;
    let may = |to: &str, neighbour: &str| network.judge_lookup(&parse(to), &[host(neighbour)], false).is_ok();
    assert!(may("192.168.1.1", "192.168.1.8") && may("10.0.0.1", "10.7.0.2") && may("fd00::1", "fd00::7"));
    assert!(!may("10.0.0.1", "192.168.1.8") && !may("fd00::1", "fd01::7"));
    assert!(!may("127.0.0.1", "127.0.0.1") && !may("::1", "::1") && !may("::ffff:127.0.0.1", HOME));
    assert!(!may("169.254.1.1", HOME) && !may("fe80::1", "fe80::7"));
    assert!(!may("/ip4/203.0.113.7/ip4/127.0.0.1/tcp/1", HOME));
    assert_eq!(network.judge_lookup(&parse("192.168.1.1"), &[], false), Err(Veto::Private));
    assert_eq!(network.judge_lookup(&parse(ROUTER), &[], false), Ok(()));
    assert_eq!(make_meshed("100.101.9.9").network.judge_lookup(&parse(MESH), &[], false), Ok(()));
}

#[test]
fn nat64_translates_public_addresses_with_any_length_of_prefix() {
    let translate = |v4: &str, probe: &str| translate_for_nat64(v4.parse().unwrap(), probe.parse().unwrap());
    assert_eq!(translate("192.0.2.33", "64:ff9b::c000:aa"), "64:ff9b::c000:221".parse().ok());
    assert_eq!(translate("192.0.2.33", "2001:db8:122:c000:0:ab00::"), "2001:db8:122:c000:2:2100::".parse().ok());
    assert_eq!([translate(HOME, "64:ff9b::c000:aa"), translate(ROUTER, STABLE)], [None, None]);
}

#[test]
fn a_node_at_its_spare_port_has_not_moved() {
    let spare = with_spare_port(&parse(ROUTER)).unwrap();
    assert_eq!(with_spare_port(&spare), Some(parse(ROUTER)));
    assert!(!has_moved(&[parse(ROUTER)], &[spare]));
    assert!(
        parse_all(&[HOME, STABLE, "/ip4/203.0.113.7/tcp/443"]).iter().all(|other| with_spare_port(other).is_none())
    );
}

#[test]
fn a_housemate_is_no_other_way_in() {
    let is_other = |relay, own| is_other_way_in(&parse(relay), &[parse(own)]);
    assert!(is_other("198.51.100.1", ROUTER) && is_other(NAME, ROUTER) && is_other("2001:db8:2::1", STABLE));
    assert!(!is_other("/ip4/203.0.113.7/tcp/9", ROUTER) && !is_other(TEMPORARY, STABLE) && !is_other(STABLE, ROUTER));
}

#[test]
fn a_friend_stays_known_over_both_ip_versions() {
    let mut known = parse_all(&[ROUTER, "/ip4/203.0.113.7/udp/1/quic-v1", DEPRECATED, STABLE]);
    while known.len() > 2 {
        known.remove(choose_forgotten(&known));
    }
    assert!(known.iter().filter_map(ip).eq([host(ROUTER), host(STABLE)]));
}
