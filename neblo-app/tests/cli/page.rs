//! The ports that a node opens on loopback. `neblo-app/page/browser-test` tests the page itself.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::harness::{Node, run};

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
    let unused = run(&["open", "--print", "--data-dir", dir.path().to_str().unwrap()]).expect(3);
    assert!(unused.stderr.contains("neblo join"), "{unused:?}");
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
