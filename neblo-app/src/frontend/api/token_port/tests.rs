//! Tests whom the port for tokens lets in.

use std::net::{Ipv4Addr, TcpStream};

use neblo_behaviour::Clock;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{HEAD_TIMEOUT, MAX_CONNECTIONS, serve_tokens};
use crate::{
    model::{Grant, NewToken},
    node::{Node, tests::node},
    tasks,
};

const HOST: &str = "Host: 127.0.0.1";
/// The user who may use the token too.
const GUEST: u32 = 60_001;

struct Port {
    granted: NewToken,
    _node: Node,
    _dir: TempDir,
}

impl Port {
    async fn open() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let node = node(dir.path()).await;
        let listen = vec!["table".to_owned()];
        let grant =
            Grant { name: "game".into(), dial: vec![], find: vec![], listen, topics: vec![], user: Some(GUEST) };
        let granted = node.service().programs.tokens.grant(grant).await.unwrap();
        tasks::spawn(serve_tokens(node.service().clone()));
        Self { granted, _node: node, _dir: dir }
    }

    fn connect(&self) -> TcpStream {
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.granted.port)).unwrap()
    }
}

async fn is_served(socket: TcpStream, token: &str, headers: &str) -> bool {
    read_status(socket, token, headers).await == Some(*b"HTTP/1.1 200")
}

async fn read_status(socket: TcpStream, token: &str, headers: &str) -> Option<[u8; 12]> {
    socket.set_nonblocking(true).unwrap();
    let mut socket = tokio::net::TcpStream::from_std(socket).unwrap();
    let head = format!("GET /v1/framework HTTP/1.1\r\n{headers}\r\nAuthorization: Bearer {token}\r\n\r\n");
    socket.write_all(head.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    socket.read_exact(&mut status).await.ok().map(|_| status)
}

#[tokio::test]
async fn the_port_refuses_unknown_tokens_and_web_pages() {
    let port = Port::open().await;
    let token = &port.granted.token;
    assert!(is_served(port.connect(), token, HOST).await);
    assert!(!is_served(port.connect(), &format!("{token}0"), HOST).await);
    assert!(!is_served(port.connect(), token, "Host: example.org").await);
    assert!(!is_served(port.connect(), token, &format!("{HOST}\r\nOrigin: http://example.org")).await);
}

#[tokio::test]
async fn the_port_refuses_a_long_head_and_a_long_body() {
    let port = Port::open().await;
    let token = &port.granted.token;
    for (len, is_taken) in [(8_000, true), (48_000, false)] {
        assert_eq!(is_served(port.connect(), token, &format!("{HOST}\r\nA: {}", "a".repeat(len))).await, is_taken);
    }
    for (len, is_taken) in [(32 * 1024, true), (32 * 1024 + 1, false)] {
        let mut socket = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port.granted.port)).await.unwrap();
        let headers = format!("{HOST}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\nContent-Length: {len}");
        let head = format!("POST /v1/resuming HTTP/1.1\r\n{headers}\r\nContent-Type: application/json\r\n\r\n");
        socket.write_all((head + &" ".repeat(len)).as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.contains("limit"), !is_taken, "{answer}");
    }
}

#[tokio::test]
async fn the_port_closes_a_silent_connection() {
    let port = Port::open().await;
    let socket = port.connect();
    assert!(is_served(socket.try_clone().unwrap(), &port.granted.token, HOST).await);
    tokio::time::pause();
    tokio::time::advance(HEAD_TIMEOUT).await;
    tokio::time::resume();
    let mut socket = tokio::net::TcpStream::from_std(socket).unwrap();
    Clock::system().timeout(HEAD_TIMEOUT, socket.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_full_port_refuses_further_connections() {
    neblo_platform::descriptors::raise_limit();
    let port = Port::open().await;
    // A paused clock stands still while a blocking task runs. So the silent connections stay open, also on a slow machine.
    let (_running, ended) = tokio::sync::oneshot::channel::<()>();
    let _blocker = tokio::task::spawn_blocking(|| ended.blocking_recv());
    tokio::time::pause();
    let mut silent = Vec::new();
    for _ in 1..MAX_CONNECTIONS {
        silent.push(tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port.granted.port)).await.unwrap());
    }
    let last = port.connect();
    assert!(is_served(last.try_clone().unwrap(), &port.granted.token, HOST).await);
    assert_eq!(read_status(port.connect(), &port.granted.token, HOST).await, Some(*b"HTTP/1.1 429"));
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "runs in .ci/long-tests"]
async fn a_token_works_for_no_other_user_than_its_guest() {
    let port = Port::open().await;
    for user in [GUEST, GUEST + 1] {
        let socket = port.connect();
        std::os::unix::fs::fchown(&socket, Some(user), None).expect("only root can give a socket to another user");
        assert_eq!(is_served(socket, &port.granted.token, HOST).await, user == GUEST);
    }
}
