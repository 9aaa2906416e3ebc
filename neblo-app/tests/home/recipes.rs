//! Follows each recipe in the section "Routers" of the guide, with the guide's own commands, until a file has crossed.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::circle::Circle;
use crate::countdown::Countdown;
use crate::guide::{Step, list_blocks, read_block, read_inline, read_section};
use crate::ipfs::start_ipfs;
use crate::lab::{Families, Host, Lab, Routes};
use crate::miniupnpd::{ALLOW, Miniupnpd, Protocol, count_lasting_mappings};
use crate::names::NameServers;
use crate::nodes::do_at_once;
use crate::person::Person;
use crate::router::Kind;

const WITHIN: Duration = Duration::from_secs(60);
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// How long a test listens to a node that must be silent.
const SILENCE: Duration = Duration::from_secs(8);

/// The DynDNS name in the guide's examples.
const NAME: &str = "home.example.org";

/// Adds homes whose routers open no port.
fn add_homes(lab: &mut Lab, count: usize) -> Vec<Host> {
    (0..count).map(|_| lab.host(Kind::Port)).collect()
}

/// Types all commands of a block, and replaces their placeholders in the given order.
fn follow(person: &Person, steps: &[Step], values: &[(&str, &str)]) {
    for step in steps {
        let mut line = step.command.to_owned();
        for (placeholder, value) in values {
            line = line.replace(placeholder, value);
        }
        person.run(&line);
    }
}

/// Enters the port from the status in the router, and returns it.
fn forward_by_hand(person: &Person) -> u16 {
    let port = person.read_port_to_forward();
    person.host.forward_port("tcp", port, port);
    port
}

/// Invites all friends with new codes. Then all fetch a file of the first friend.
fn invite_and_share(circle: &Circle) {
    circle.invite(&circle.people[1..]);
    circle.wait_whole(1, Countdown::start(WITHIN));
}

fn count_direct_peers(person: &Person) -> usize {
    let peers = person.run("neblo peers --json").json();
    let addresses = peers.iter().filter_map(|peer| peer["address"].as_str());
    addresses.filter(|address| !address.starts_with("/p2p") && !address.contains("p2p-circuit")).count()
}

pub(crate) fn each_block_of_commands_has_a_test() {
    let tests = include_str!("recipes.rs");
    let mut titles = BTreeSet::new();
    for block in list_blocks() {
        let title = block.title;
        assert!(tests.contains(&format!("read_block({title:?})")), "no test runs the commands under `{title}`");
        assert!(titles.insert(title), "no test runs the second block of commands under `{title}`");
    }
}

pub(crate) fn the_router_opens_a_port() {
    let mut lab = Lab::open();
    let circle = Circle::gather("router", add_homes(&mut lab, 4), "");
    let founder = circle.found();
    let _router = Miniupnpd::start(&founder.host, Protocol::Upnp, ALLOW);
    follow(founder, &read_block("Let the router open a port"), &[]);
    founder.wait_for_words("router forwards", WITHIN);
    invite_and_share(&circle);
    founder.wait_for_words("reachable directly", WITHIN);
}

pub(crate) fn five_homes_meet_at_a_dyndns_name() {
    let mut lab = Lab::open();
    let circle = Circle::gather("dyndns", add_homes(&mut lab, 5), "");
    let founder = circle.found();
    let port = forward_by_hand(founder);
    let _names = NameServers::start(&lab, NAME, &[founder.host.public]);
    follow(founder, &read_block("Forward a port by hand"), &[("PORT", &port.to_string())]);
    invite_and_share(&circle);

    let countdown = Countdown::start(WITHIN);
    for person in &circle.people {
        let what = format!("{} has a direct connection to each friend", person.name);
        countdown.wait(&what, || (count_direct_peers(person) == 4).then_some(()));
    }
}

pub(crate) fn friends_meet_at_a_fixed_address() {
    let mut lab = Lab::open();
    let circle = Circle::gather("fixed-address", add_homes(&mut lab, 4), "");
    let founder = circle.found();
    let port = forward_by_hand(founder).to_string();
    let public = founder.host.public.to_string();
    let steps = read_block("Forward a port by hand");
    let mut words = steps.iter().flat_map(|step| step.command.split(' '));
    let named = words.find(|word| word.contains(NAME)).expect("the recipe announces a name");
    follow(founder, &steps, &[(named, read_inline("/ip4/")), ("PUBLIC-IP", &public), ("PORT", &port)]);
    invite_and_share(&circle);
}

pub(crate) fn friends_meet_through_ipfs() {
    let mut lab = Lab::open();
    let dir = TempDir::with_prefix("neblo-kubo-").unwrap();
    let bootstrap = lab.host(Kind::Open);
    let relays = [lab.host(Kind::Open), lab.host(Kind::Open)];
    let ipfs = start_ipfs(&bootstrap, &relays, dir.path());
    let settings = format!("[ipfs]\nbootstrap = [\"{}\"]\n", ipfs[0].address);
    let circle = Circle::gather("ipfs", add_homes(&mut lab, 4), &settings);
    follow(circle.found(), &read_block("Meet through IPFS"), &[]);
    circle.invite_with(&circle.people[1..], "--meet-through-ipfs");
    circle.wait_whole(1, Countdown::start(WITHIN));
}

pub(crate) fn a_rented_server_lets_friends_in() {
    let mut lab = Lab::open();
    let mut hosts = add_homes(&mut lab, 4);
    hosts.push(lab.add_cloud_server());
    let circle = Circle::gather("server", hosts, "");
    let laptop = circle.found();
    let server = &circle.people[4];
    let public = server.host.public.to_string();
    let mut copied = String::new();
    for step in read_block("Run a node on a rented server") {
        let person = match step.comment {
            "laptop" => laptop,
            "server" => server,
            _ => panic!("the guide does not say who types {step:?}"),
        };
        let line = step.command.replace("PUBLIC-IP", &public).replace("CODE", &copied).replace("MESSAGE", &copied);
        if line.starts_with("neblo join") {
            person.run_join(&line);
        } else {
            copied = person.run_and_copy(&line);
        }
    }
    circle.invite(&circle.people[1..4]);
    circle.wait_whole(1, Countdown::start(WITHIN));
}

pub(crate) fn nodes_of_one_home_find_each_other() {
    let mut lab = Lab::open();
    let first = lab.host(Kind::Port);
    let hosts = vec![first.beside(), first.beside(), first.beside(), first];
    let circle = Circle::gather("lan", hosts, "");
    for person in &circle.people {
        person.run(&format!("{} --open --background", read_inline("--lan")));
    }
    circle.wait_whole(1, Countdown::start(WITHIN));
}

pub(crate) fn a_message_tells_a_new_address() {
    let mut lab = Lab::open();
    let mut circle = Circle::gather("new-address", add_homes(&mut lab, 4), "");
    let router = Miniupnpd::start(&circle.people[0].host, Protocol::Pcp, ALLOW);
    circle.found().wait_for_words("router forwards", WITHIN);
    invite_and_share(&circle);

    lab.change_public_address(&mut circle.people[0].host);
    router.report_new_address();
    let (founder, friends) = circle.people.split_first().unwrap();
    founder.wait_for_words("address has changed", NOTICED_WITHIN);
    let [print, join] = read_block("A new address").try_into().expect("the recipe has two commands");
    let message = founder.run_and_copy(print.command);
    let join = join.command.replace("MESSAGE", &message);
    do_at_once(friends.len(), friends, |friend| friend.run_join(&join));
    circle.wait_whole(0, Countdown::start(WITHIN));
}

pub(crate) fn a_friend_joins_from_a_hotel() {
    let mut lab = Lab::open();
    let circle = Circle::gather("hotel", add_homes(&mut lab, 4), "");
    circle.people[1].host.allow_only_web();
    let founder = circle.found();
    let port = forward_by_hand(founder);
    founder.host.forward_port("tcp", 443, port);
    let _names = NameServers::start(&lab, NAME, &[founder.host.public]);
    follow(founder, &read_block("Networks that let only the web through"), &[("PORT", &port.to_string())]);
    invite_and_share(&circle);
}

/// The node could go beside its VPN in four ways: over IPv4, over IPv6, to its router, and to a name server.
pub(crate) fn a_node_is_tied_to_its_vpn() {
    let mut lab = Lab::open();
    let mut hosts = vec![lab.public(Families::Both)];
    hosts.extend(add_homes(&mut lab, 3));
    lab.add_ipv6(&mut hosts[1]);
    let _router = Miniupnpd::start(&hosts[1], Protocol::Pcp, ALLOW);
    let vpn = lab.start_vpn(&mut hosts[1], Routes::Ipv6LeftOpen);
    let _names = NameServers::start(&lab, NAME, &[hosts[0].public]);
    let circle = Circle::gather("interface", hosts, "");
    let listen = "--listen /ip4/0.0.0.0/tcp/4001 --listen /ip6/::/tcp/4001 --listen /ip4/0.0.0.0/udp/4001/quic-v1";
    circle.people[0].run(&format!("neblo new our-photos {listen} --announce /dns4/{NAME}/tcp/4001"));
    circle.invite(&circle.people[1..]);

    let user = &circle.people[1];
    user.wait_for_words("VPN", NOTICED_WITHIN);
    follow(user, &read_block("Tie the node to an interface"), &[]);
    circle.wait_whole(1, Countdown::start(WITHIN));

    user.host.watch_traffic();
    user.host.set_links(&[format!("link set {} down", vpn.device)]);
    check_silence(user, vpn.device, "while the interface is down");
    user.host.set_links(&[format!("link del {}", vpn.device)]);
    check_silence(user, vpn.device, "after the interface was deleted");
    vpn.add_device(&user.host);
    circle.wait_whole(1, Countdown::start(WITHIN));

    // The node remembers the option.
    user.host.set_links(&[format!("link del {}", vpn.device)]);
    user.run("neblo stop");
    user.run("neblo up --background");
    check_silence(user, vpn.device, "after a start without the interface");
    vpn.add_device(&user.host);
    circle.wait_whole(1, Countdown::start(WITHIN));
    assert_eq!(user.host.count_traffic().from_inside, 0, "packets have left beside the VPN after its return");
}

pub(crate) fn a_node_hides_its_home_and_needs_its_vpn() {
    let mut lab = Lab::open();
    let mut hosts = vec![lab.public(Families::Both)];
    hosts.extend(add_homes(&mut lab, 3));
    lab.add_ipv6(&mut hosts[3]);
    let _router = Miniupnpd::start(&hosts[3], Protocol::Pcp, ALLOW);
    let vpn = lab.start_vpn(&mut hosts[3], Routes::Halves);
    let circle = Circle::gather("hidden-home", hosts, "");
    let (founder, user) = (circle.found(), &circle.people[3]);
    circle.invite(&circle.people[1..3]);
    user.host.watch_traffic();
    follow(user, &read_block("Hide your home"), &[("CODE", &founder.run_and_copy("neblo invite"))]);
    circle.wait_whole(3, Countdown::start(WITHIN));

    user.run("neblo stop");
    user.host.set_links(&[format!("link del {}", vpn.device)]);
    user.run("neblo up --background");
    check_silence(user, "--without-vpn", "after a start without the VPN");
    vpn.add_device(&user.host);
    circle.wait_whole(3, Countdown::start(WITHIN));
    assert_eq!(user.host.count_traffic().from_inside, 0, "packets have left beside the VPN after its return");

    // Friends now see the home, but the node still opens no port and names no address.
    user.host.set_links(&[format!("link del {}", vpn.device)]);
    follow(user, &read_block("Run without the VPN"), &[]);
    circle.wait_whole(3, Countdown::start(WITHIN));
    user.run("neblo invite");
    assert_eq!((count_lasting_mappings(&user.host), user.list_given_out()), (0, Vec::new()));
    assert!(founder.list_given_out().contains(&founder.host.public));
}

/// The status must contain `words`.
fn check_silence(user: &Person, words: &str, when: &str) {
    thread::sleep(SILENCE);
    user.wait_for_words(words, NOTICED_WITHIN);
    let traffic = user.host.count_traffic();
    assert_eq!(traffic.from_inside, 0, "packets have left beside the VPN {when}: {traffic:?}");
}

pub(crate) fn friends_meet_on_a_mesh_vpn() {
    assert!(read_section().contains("mesh VPN"), "the guide no longer has this recipe");
    let mut lab = Lab::open();
    let hosts = add_homes(&mut lab, 4);
    for host in &hosts {
        lab.join_mesh(host);
    }
    let circle = Circle::gather("mesh", hosts, "");
    circle.found();
    invite_and_share(&circle);
}
