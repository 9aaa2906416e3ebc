//! The ports that a node opens on loopback. `neblo-app/page/browser-test` tests the page itself.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use neblo_app::api::Client;

use crate::harness::{Net, Node, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];

fn ask(address: &str, host: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn the_page_is_open_to_its_token_alone_and_no_log_has_one() {
    let dir = tempfile::tempdir().unwrap();
    let unused = run(&["open", "--json", "--data-dir", dir.path().to_str().unwrap()]).expect(3);
    assert!(unused.stdout.contains("neblo join"), "{unused:?}");
    let node = Node::start(dir.path(), &LISTEN);
    let opened = node.run(&["open", "--json"]).expect(0).json().remove(0);
    let (at, _) = opened["address"].as_str().unwrap().trim_start_matches("http://").split_once("/#token=").unwrap();
    assert!(ask(at, at, "/").starts_with("HTTP/1.1 200"));
    for path in ["/v1/status", "/v1/invitation", "/v1/page", "/metrics"] {
        assert!(ask(at, at, path).starts_with("HTTP/1.1 401"), "{path}");
    }
    assert!(!node.stderr().contains("token"));
}

#[test]
fn metrics_are_counts_without_names() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = taken.local_addr().unwrap();
    let port = at.port().to_string();
    let args = [&LISTEN[..], &["--network", "our-photos", "--metrics", &port]].concat();
    let refused = run(&[&["up", "--data-dir", dir.path().to_str().unwrap()], &args[..]].concat()).expect(1);
    assert!(refused.stderr.contains("choose another with --metrics"), "{refused:?}");
    drop(taken);

    let node = Node::start(dir.path(), &args);
    let metrics = ask(&at.to_string(), &format!("localhost:{port}"), "/metrics");
    assert!(metrics.contains("\nneblo_ready 0\n") && metrics.ends_with("# EOF\n"), "{metrics}");
    for name in [node.status()["peer_id"].as_str().unwrap(), "our-photos", "127.0.0.1"] {
        assert!(!metrics.contains(name), "{name}");
    }
    assert!(ask(&at.to_string(), "example.org", "/metrics").starts_with("HTTP/1.1 403"));
}

fn holds(folder: &Path, text: &str) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| match path.is_dir() {
        true => holds(&path, text),
        false => std::fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    })
}

#[test]
fn looking_at_a_folder_leaves_no_trace_once_it_is_forgotten() {
    let net = Net::with_config(3, 12, "join_cost = 3\n[paths]\nreturn_within = 0\nallow_weak = true\n");
    net.wait_ready(Duration::from_secs(90));
    let (folder, node) = (net.path("clinic"), &net.nodes[2]);
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("diagnosis.txt"), "private").unwrap();
    let link = net.nodes[1].run(&["publish", folder.to_str().unwrap(), "--follow"]).expect(0).stdout;
    wait_until(Duration::from_secs(90), "it is listed", || {
        node.run(&["list", link.trim()]).stdout.contains("diagnosis").then_some(())
    });
    assert!(holds(&node.data_dir, "latest ") && !holds(&node.data_dir, "diagnosis"));
    let (client, runtime) = (Client::new(&node.data_dir), tokio::runtime::Runtime::new().unwrap());
    let measure = || runtime.block_on(client.get::<usize>("/v1/cache")).unwrap();
    assert!(measure() > 0);
    runtime.block_on(client.post::<()>("/v1/cache/empty", &())).unwrap();
    assert_eq!((measure(), holds(&node.data_dir, "latest ")), (0, false));
}
