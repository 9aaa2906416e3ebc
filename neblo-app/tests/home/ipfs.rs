//! Tests friends who are all behind routers, and meet through IPFS. The only public hosts run kubo.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::exchange::{Exchange, show};
use crate::harness::{is_one_ring, neblo, wait_until};
use crate::kubo::Kubo;
use crate::lab::{Host, Lab};
use crate::nodes::Net;
use crate::router::Kind;

const READY: Duration = Duration::from_secs(60);

/// Starts a bootstrap peer, and a relay on each of the other hosts.
pub(crate) fn start_ipfs(first: &Host, relays: &[Host], dir: &Path) -> Vec<Kubo> {
    let first = Kubo::start(first, dir, None);
    let relays: Vec<_> = relays.iter().map(|host| Kubo::start(host, dir, Some(&first))).collect();
    [first].into_iter().chain(relays).collect()
}

/// Runs `neblo new` on a host, and stops its node. Returns what it has printed on both outputs.
pub(crate) fn found(host: &Host, dir: &Path, options: &[&str]) -> (Value, String) {
    let mut command = neblo();
    command.args(["new", "friends", "--json", "--data-dir"]).arg(dir).args(options);
    let output = host.inside(move || command.output()).unwrap();
    // No test can tie a node in the background to itself.
    neblo().args(["stop", "--data-dir"]).arg(dir).output().unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{stdout}{stderr}");
    (serde_json::from_str(stdout.lines().last().unwrap()).unwrap(), stderr.into_owned())
}

/// Waits until all nodes are ready and in one ring. Then each fetches files from three others.
fn check(net: &Net, what: &str) {
    let all = net.all();
    let ready = net.wait_ready(&all, READY);
    let is_whole = || {
        let statuses: Vec<_> = net.nodes.iter().map(|node| node.status()).collect();
        let are_here =
            statuses.iter().all(|status| status["ready"] == true && status["circle"]["people_here"] == all.len());
        (are_here && is_one_ring(&statuses.iter().collect::<Vec<_>>())).then(|| net.since.elapsed())
    };
    let whole = wait_until(3 * READY, "all friends are in one ring", is_whole);
    let times: Vec<_> = net.hosts.iter().zip(&ready).map(|(host, at)| format!("{} {}", host.kind, show(*at))).collect();
    println!("{what}: ready after: {}\nall in one ring after {whole:.1?}", times.join(", "));
    assert!(!ready.contains(&None), "not all are ready in time");
    let pairs: Vec<_> = [1, 5, 7].iter().flat_map(|step| all.iter().map(move |at| (*at, (at + step) % 12))).collect();
    let exchange = Exchange::run(net, &pairs, whole + READY, Instant::now() + 3 * READY);
    println!("{exchange}");
    assert!(exchange.failures().is_empty(), "not everything works, see above");
}

pub(crate) fn twelve_homes_meet() {
    let mut lab = Lab::open();
    let dir = TempDir::with_prefix("neblo-kubo-").unwrap();
    let first = lab.host(Kind::Open);
    let [today, tomorrow] = [(); 2].map(|()| [(); 3].map(|()| lab.host(Kind::Open)));
    let ipfs = start_ipfs(&first, &today, dir.path());
    let founder = lab.host(Kind::Port);
    let mut net = Net::prepare(lab, format!("[ipfs]\nbootstrap = [\"{}\"]\n", ipfs[0].address));

    let (invitation, notes) = found(&founder, &net.make_data_dir(), &["--meet-through-ipfs"]);
    assert!(
        invitation["reach"] == "internet" && invitation["peers"].to_string().contains("p2p-circuit"),
        "{invitation}"
    );
    println!("a code has {} characters\n{notes}", invitation["code"].as_str().unwrap().len());
    net.resume(founder);
    wait_until(READY, "the founder has two places", || {
        (net.nodes[0].status()["reachability"]["relays"] == 2).then_some(())
    });
    let since = Instant::now();
    let (cone, port, symmetric, blocked) = (Kind::Cone, Kind::Port, Kind::Symmetric, Kind::UdpBlocked);
    for kind in [cone, port, symmetric, blocked, cone, port, cone, port, cone, symmetric, blocked] {
        net.join(kind, 0);
    }
    net.since = since;
    check(&net, "first day");
    println!("{}", net.nodes[3].run(&["status"]).stdout);
    let peers = net.nodes[0].run(&["peers", "--json"]).stdout;
    assert!(!peers.contains(ipfs[0].address.rsplit('/').next().unwrap()), "kubo is no friend: {peers}");

    // Only the bootstrap peer has the same address as before, and it has forgotten all notes.
    net.restart(&[]);
    drop(ipfs);
    net.all().into_iter().for_each(|number| net.move_host(number));
    let _ipfs = start_ipfs(&first, &tomorrow, dir.path());
    net.restart(&net.all());
    check(&net, "after a night");
}

/// All relays change while the founder runs. Then a friend uses an old code, and moves. Nobody can help a third one.
pub(crate) fn an_old_code_leads_to_a_friend() {
    let mut lab = Lab::open();
    let dir = TempDir::with_prefix("neblo-kubo-").unwrap();
    let [first, today, tomorrow] = [(); 3].map(|()| lab.host(Kind::Open));
    let mut ipfs = start_ipfs(&first, std::slice::from_ref(&today), dir.path());
    let founder = lab.host(Kind::Port);
    let settings = format!("[paths]\nallow_weak = true\n[ipfs]\nbootstrap = [\"{}\"]\n", ipfs[0].address);
    let mut net = Net::prepare(lab, settings);
    let (invitation, _) = found(&founder, &net.make_data_dir(), &["--meet-through-ipfs"]);
    net.resume(founder);
    let wait_place = |net: &Net, relay: &Kubo| {
        let has_it = |id: &str| relay.address.ends_with(id).then_some(());
        wait_until(5 * READY, "a place", || has_it(net.nodes[0].status()["reachability"]["relay_ids"][0].as_str()?));
    };
    wait_place(&net, &ipfs[1]);
    // The relay vanishes without a word.
    let (_cut, since) = (today.cut_off(), Instant::now());
    ipfs[1] = Kubo::start(&tomorrow, dir.path(), Some(&ipfs[0]));
    wait_place(&net, &ipfs[1]);
    println!("another relay after {:.1?}", since.elapsed());

    net.join_with(Kind::Port, &invitation);
    let fetch = |net: &Net, what: &str, since: Instant| {
        let soon = || Instant::now() + READY / 3;
        let file = wait_until(2 * READY, "the founder publishes", || net.publish(0, 1 << 20, soon()).ok());
        wait_until(2 * READY, "the file arrives", || net.fetch(1, &file, soon()).result.ok());
        println!("{what}: a file has arrived after {:.1?}", since.elapsed());
    };
    assert!(!net.wait_ready(&net.all(), READY).contains(&None), "{}", net.nodes[1].stderr());
    fetch(&net, "with an old code", net.since);
    net.move_host(1);
    fetch(&net, "after a move", Instant::now());

    net.join(Kind::Symmetric, 0);
    let status = wait_until(3 * READY, "the third friend learns that it is cut off", || {
        Some(net.nodes[2].run(&["status"]).stdout).filter(|status| status.contains("no files get through to 2"))
    });
    println!("{status}");
}

/// The way into the DHT is a host with an RSA key. Later that host is gone, and the node enters through others that it remembers.
pub(crate) fn a_note_arrives() {
    let mut lab = Lab::open();
    let dir = TempDir::with_prefix("neblo-kubo-").unwrap();
    let [first, other, founder] = [(); 3].map(|()| lab.host(Kind::Open));
    let mut ipfs = start_ipfs(&first, std::slice::from_ref(&other), dir.path());
    assert!(ipfs[0].address.contains("/p2p/Qm"), "{}", ipfs[0].address);
    let mut net = Net::prepare(lab, format!("[ipfs]\nbootstrap = [\"{}\"]\n", ipfs[0].address));
    found(&founder, &net.make_data_dir(), &["--meet-through-ipfs"]);
    net.resume(founder);
    let wait_found = |net: &Net, what| {
        wait_until(READY, what, || (net.nodes[0].status()["ipfs"] == "friends find you there").then_some(()));
    };
    wait_found(&net, "a search finds the note");
    net.nodes[0].run(&["stop"]).expect(0);
    net.nodes[0].wait(READY);
    drop(ipfs.remove(0));
    net.restart(&[0]);
    wait_found(&net, "the same without the bootstrap peer");
}

/// Without the option, a node sends nothing to IPFS, and tells its user of that way out.
pub(crate) fn meeting_is_off_until_asked_for() {
    let mut lab = Lab::open();
    let (ipfs, founder) = (lab.host(Kind::Open), lab.host(Kind::Port));
    let listener = ipfs.inside(|| std::net::TcpListener::bind("0.0.0.0:4001")).unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = format!("/ip4/{}/tcp/4001/p2p/{}", ipfs.public, libp2p::PeerId::random());
    let mut net = Net::prepare(lab, format!("[ipfs]\nbootstrap = [\"{address}\"]\n"));
    let (invitation, _) = found(&founder, &net.make_data_dir(), &[]);
    assert!(invitation["next_step"].as_str().unwrap().contains("--meet-through-ipfs"), "{invitation}");
    net.resume(founder);
    let status = wait_until(READY, "the router has not answered", || {
        Some(net.nodes[0].run(&["status"]).stdout).filter(|status| status.contains("does not answer UPnP"))
    });
    assert!(status.contains("--meet-through-ipfs"), "{status}");
    assert!(listener.accept().is_err(), "the node has contacted IPFS");

    net.restart_with(0, &["--meet-through-ipfs"]);
    wait_until(READY, "the node contacts IPFS", || listener.accept().ok());
    drop(listener);
    net.restart_one(0);
    wait_until(READY, "it remembers the option, and says that nobody answers", || {
        net.nodes[0].status()["ipfs"].as_str()?.contains("none of its hosts answers").then_some(())
    });
}
