//! Tests routers that forward ports on request, as most home routers do: with UPnP, PCP or NAT-PMP.

use std::fs::{self, File};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::harness::{choose_deadline, wait_until};
use crate::ipfs::found;
use crate::lab::{Families, Host, Lab};
use crate::nodes::Net;
use crate::router::Kind;
use crate::space::tie;

const WITHIN: Duration = Duration::from_secs(30);

/// Tables in which `miniupnpd` enters forwarded ports. Over IPv6, nothing else comes in.
const TABLES: &str = "
table inet asked {
  chain forward { type filter hook forward priority 0; policy accept; jump asked_forward;
    meta nfproto ipv6 iifname \"wan\" ct state new drop
  }
  chain pre { type nat hook prerouting priority -100; policy accept; jump asked_pre; }
  chain post { type nat hook postrouting priority 100; policy accept; jump asked_post; }
  chain asked_forward { }
  chain asked_pre { }
  chain asked_post { }
}
";

/// `miniupnpd` turns on PCP and NAT-PMP together. This drops requests whose first byte is the version of PCP.
const NO_PCP: &str = "
table ip old { chain input { type filter hook input priority -1; udp dport 5351 @th,64,8 2 drop; }
}
";

/// Like a Fritz!Box, the router hears PCP over IPv6 only at its link-local address.
const ONLY_LINK_LOCAL: &str = "
table ip6 local { chain input { type filter hook input priority -1; udp dport 5351 ip6 daddr != fe80::/10 drop; }
}
";

const ALLOW: &str = "allow 1024-65535 0.0.0.0/0 1024-65535";
const DENY: &str = "deny 0-65535 0.0.0.0/0 0-65535";

/// A running `miniupnpd`.
struct Daemon {
    process: Child,
    _dir: TempDir,
}

impl Daemon {
    /// Makes a host's router answer this protocol.
    fn start(host: &Host, protocol: &str, permission: &str) -> Self {
        Self::start_at(host, "wan", protocol, permission)
    }

    /// The same for a router that takes the address of this device for its outside one.
    fn start_at(host: &Host, outside: &str, protocol: &str, permission: &str) -> Self {
        let (router, dir) = (host.router(), TempDir::with_prefix("neblo-router-").unwrap());
        router.filter(TABLES.to_owned() + if protocol == "NAT-PMP" { NO_PCP } else { "" }).expect("the tables load");
        router.set_links(&["route add 239.0.0.0/8 dev lan"]).expect("the router hears searches");
        let (upnp, others) = if protocol == "UPnP" { ("yes", "no") } else { ("no", "yes") };
        let settings = [
            &format!("ext_ifname={outside}"),
            "listening_ip=lan",
            "http_port=0",
            &format!("enable_upnp={upnp}"),
            &format!("enable_natpmp={others}"),
            "upnp_table_name=asked",
            "upnp_nat_table_name=asked",
            "upnp_forward_chain=asked_forward",
            "upnp_nat_chain=asked_pre",
            "upnp_nat_postrouting_chain=asked_post",
            "uuid=00000000-0000-0000-0000-000000000000",
            permission,
        ];
        let (config, log) = (dir.path().join("conf"), dir.path().join("log"));
        fs::write(&config, settings.join("\n") + "\n").unwrap();
        let mut command = Command::new("miniupnpd");
        command.arg("-d").arg("-f").arg(&config).arg("-P").arg(dir.path().join("pid"));
        let mut command = tie(&command);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
        let process = router.inside(move || command.spawn()).unwrap();
        wait_until(WITHIN, "miniupnpd listens", || {
            fs::read_to_string(&log).unwrap().to_lowercase().contains("listening").then_some(())
        });
        Self { process, _dir: dir }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ended_already = self.process.kill();
        let _reaped = self.process.wait();
    }
}

/// Waits until a node's status says that its router does something. Returns the status.
fn wait_router(net: &Net, number: usize, words: &[&str]) -> serde_json::Value {
    let mut before = String::new();
    wait_until(2 * WITHIN, &words.join(" "), || {
        let status = net.nodes[number].status();
        let router = status["router"].as_str()?.to_owned();
        if std::mem::replace(&mut before, router.clone()) != router {
            println!("after {:.1?}, router {number} {router}", net.since.elapsed());
        }
        words.iter().all(|word| router.contains(word)).then_some(status)
    })
}

/// Connects from the first host to the TCP address that a node states at this IP address.
fn connect(net: &Net, status: &serde_json::Value, host: std::net::IpAddr) -> SocketAddr {
    let addresses = status["listen_addrs"].as_array().unwrap().iter().filter_map(|address| address.as_str());
    let mut ports = addresses.filter_map(|address| address.split_once(&format!("/{host}/tcp/"))?.1.split('/').next());
    let at = SocketAddr::new(host, ports.next().unwrap_or_else(|| panic!("{status}")).parse().unwrap());
    wait_until(WITHIN, "the node answers at its forwarded port", || {
        net.hosts[0].inside(move || TcpStream::connect_timeout(&at, Duration::from_secs(2)).ok())
    });
    at
}

/// Each protocol opens a port, another one if that is taken, and closes it when the node stops.
pub(crate) fn each_protocol() {
    const PROTOCOLS: [&str; 3] = ["UPnP", "PCP", "NAT-PMP"];
    let mut lab = Lab::open();
    let homes = PROTOCOLS.map(|_| lab.host(Kind::Port));
    let routers = homes.iter().zip(PROTOCOLS).map(|(host, protocol)| Daemon::start(host, protocol, ALLOW));
    let _routers: Vec<_> = routers.collect();
    let besides = homes.each_ref().map(Host::beside);
    let hosts = [lab.host(Kind::Open)].into_iter().chain(homes).chain(besides).collect();
    let mut net = Net::start_on(lab, hosts);
    for (number, protocol) in (1..).zip(PROTOCOLS) {
        let (public, protocol) = (net.hosts[number].public, format!("({protocol})"));
        let status = wait_router(&net, number, &["forwards TCP", "and UDP", &protocol]);
        assert_eq!(status["reachability"]["state"], "forwarded");
        let port = connect(&net, &status, public).port();
        // The other computer of that home wants the same port. Then it crashes, and gets the same substitute again.
        let substitutes = [(); 2].map(|()| {
            net.restart_with(number + 3, &["--listen", &format!("/ip4/0.0.0.0/tcp/{port}")]);
            connect(&net, &wait_router(&net, number + 3, &[&format!("to {port}"), &protocol]), public).port()
        });
        assert!(substitutes[0] != port && substitutes[0] == substitutes[1], "{port}: {substitutes:?}");

        let rule = format!("dnat ip to {}:", net.hosts[number].address);
        let list = || Command::new("nft").args(["list", "table", "inet", "asked"]).output().unwrap().stdout;
        let count_rules = || String::from_utf8(net.hosts[number].router().inside(list)).unwrap().matches(&rule).count();
        assert_eq!(count_rules(), 2);
        net.nodes[number].run(&["stop"]).expect(0);
        wait_until(WITHIN, "the ports are closed", || (count_rules() == 0).then_some(()));
    }
}

/// One router refuses, and says so. Another one lets IPv6 in.
pub(crate) fn refusal_and_ipv6() {
    let mut lab = Lab::open();
    let hosts = vec![lab.public(Families::Both), lab.host(Kind::Port), lab.host(Kind::Port)];
    let v6 = hosts[2].add_ipv6();
    hosts[0].add_route_to(v6);
    hosts[2].router().filter(ONLY_LINK_LOCAL.to_owned()).expect("the table loads");
    let _routers = [Daemon::start(&hosts[1], "UPnP", DENY), Daemon::start(&hosts[2], "PCP", ALLOW)];
    let net = Net::start_on(lab, hosts);
    wait_router(&net, 1, &["refuses to forward ports (UPnP: "]);
    wait_until(WITHIN, "the advice fits the refusal", || {
        net.nodes[1].status()["reachability"]["to_do"].as_str()?.contains("allow this computer").then_some(())
    });
    let at = connect(&net, &wait_router(&net, 2, &["over IPv6 (PCP)"]), v6.into());
    let other = SocketAddr::new(at.ip(), 9);
    let closed = net.hosts[0].inside(move || TcpStream::connect_timeout(&other, Duration::from_millis(300)));
    assert_eq!(closed.unwrap_err().kind(), io::ErrorKind::TimedOut, "the router drops all other ports");
}

/// The provider shares one address among many homes. Then no setting of the router helps, and the advice says what does.
pub(crate) fn shared_address() {
    const PROTOCOLS: [&str; 2] = ["UPnP", "PCP"];
    let mut lab = Lab::open();
    let hosts = vec![lab.host(Kind::Open), lab.host(Kind::Port), lab.host(Kind::Port)];
    let modem = ["link add modem type bridge", "link set modem up", "addr add 100.64.0.7/10 dev modem"];
    let _routers = [0, 1].map(|at| {
        hosts[at + 1].router().set_links(&modem).expect("the router has a private address");
        Daemon::start_at(&hosts[at + 1], "modem", PROTOCOLS[at], ALLOW)
    });
    let net = Net::start_on(lab, hosts);
    for number in [1, 2] {
        wait_router(&net, number, &["has no public address itself"]);
        let advice = wait_until(WITHIN, "it has advice", || {
            Some(net.nodes[number].status()["reachability"]["to_do"].as_str()?.to_owned())
        });
        assert!(advice.starts_with("ask your internet provider"), "{advice}");
    }
}

/// A user follows the advice of `neblo status`: forwards the node's ports in the router, and restarts the node.
pub(crate) fn forwarded_by_hand() {
    let lab = Lab::open();
    let mut net = Net::start(lab, &[Kind::Open, Kind::Open, Kind::Port]);
    let end = choose_deadline(Instant::now() + 2 * WITHIN);
    let ask = |net: &Net| net.ask(2, &["status"], end).ok().map(|status| status["reachability"].clone());
    let advice = wait_until(WITHIN, "the node advises to forward its ports", || {
        let advice = ask(&net)?["to_do"].as_str()?.to_owned();
        advice.starts_with("forward ").then_some(advice)
    });
    let host = net.hosts[2].address;
    assert!(advice.contains(&host.to_string()), "{advice}");
    let words: Vec<_> = advice.split([' ', ',']).collect();
    let find_port = |protocol: &str| {
        let named = words.windows(2).find(|pair| pair[0] == protocol)?;
        named[1].parse::<u16>().ok()
    };
    let tcp = find_port("TCP").unwrap_or_else(|| panic!("{advice}"));
    let rules = ["TCP", "UDP"].into_iter().filter_map(|protocol| {
        let port = find_port(protocol)?;
        Some(format!("iifname \"wan\" {} dport {port} dnat to {host}\n", protocol.to_lowercase()))
    });
    let rules: String = rules.collect();
    let table = format!("table ip forwarded {{ chain pre {{\ntype nat hook prerouting priority -101;\n{rules}}}\n}}\n");
    net.hosts[2].router().filter(table).expect("the router forwards the ports");
    net.restart_one(2);
    wait_until(WITHIN, "others reach the node at its forwarded port", || {
        (ask(&net)?["state"] == "forwarded").then_some(())
    });
    let public = net.hosts[2].public;
    let connects = net.hosts[1].inside(move || TcpStream::connect((public, tcp)).is_ok());
    assert!(connects, "nobody answers at {public}:{tcp}");
}

/// The router forwards a port to a home node, and others join through it. Hosts in the same home cannot dial that port,
/// so they find the node through a relay.
pub(crate) fn forwarded() {
    let mut lab = Lab::open();
    let mut hosts = vec![lab.host(Kind::Open), lab.host(Kind::Port)];
    let _router = Daemon::start(&hosts[1], "UPnP", ALLOW);
    let beside = hosts[1].beside();
    hosts.push(beside);
    let net = Net::start_on(lab, hosts);
    let status = wait_router(&net, 1, &["forwards TCP"]);
    let first = status["listen_addrs"][0].as_str().unwrap();
    assert!(first.starts_with(&format!("/ip4/{}/tcp/", net.hosts[1].public)), "TCP comes first: {first}");
    connect(&net, &status, net.hosts[1].public);
    net.wait_neighbours(1, 2, WITHIN);
}

/// The one reachable friend gets another address: first while all run, then while all are off. One message brings the others back.
pub(crate) fn a_new_address() {
    let mut lab = Lab::open();
    let founder = lab.host(Kind::Port);
    let mut routers = vec![Daemon::start(&founder, "PCP", ALLOW)];
    let mut net = Net::prepare(lab, "join_cost = 0\n".to_owned());
    let (code, _) = found(&founder, &net.make_data_dir(), &[]);
    net.resume(founder);
    wait_router(&net, 0, &["PCP"]);
    net.join_with(Kind::Port, &code);
    net.join(Kind::Cone, 0);
    let wait_together = |net: &Net| {
        let is_in = |circle: &serde_json::Value| circle["people_here"] == 3 && circle["has_moved"] == false;
        let are_in = || net.nodes.iter().all(|node| is_in(&node.status()["circle"])).then_some(());
        wait_until(3 * WITHIN, "all are together", are_in);
    };
    wait_together(&net);
    for are_off in [false, true] {
        if are_off {
            net.restart(&[]);
        }
        net.move_host(0);
        routers.push(Daemon::start(&net.hosts[0], "PCP", ALLOW));
        if are_off {
            net.restart(&net.all());
        }
        let moved = Instant::now();
        let is_told = || (net.nodes[0].status()["next"]["step"] == "send_address").then(|| moved.elapsed());
        let told = wait_until(3 * WITHIN, "the friend is told", is_told);
        let message = net.ask(0, &["address"], Instant::now() + WITHIN).unwrap();
        let sent = Instant::now();
        for number in [1, 2] {
            assert_eq!(net.nodes[number].status()["circle"]["has_moved"], false);
            net.ask(number, &["join", message["message"].as_str().unwrap()], Instant::now() + WITHIN).unwrap();
        }
        wait_together(&net);
        println!("told after {told:.1?}; together {:.1?} after the message", sent.elapsed());
    }
}
