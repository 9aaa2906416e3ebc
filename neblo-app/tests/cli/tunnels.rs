//! Tests that connections through a tunnel outlive their path.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::failures::{CONFIG, find_relay};
use crate::harness::{Connected, Net, Signal, accept_connection, bytes, choose_timeout, wait_until};

const WITHIN: Duration = Duration::from_secs(60);

/// Starts a service that sends back each byte at once. Returns its port.
pub(crate) fn start_shell() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
        }
    });
    port
}

/// Sends a line and waits for the answer.
#[track_caller]
fn ask(mut session: &TcpStream, line: &[u8]) {
    session.write_all(line).unwrap();
    let mut answer = vec![0; line.len()];
    session.read_exact(&mut answer).unwrap();
    assert_eq!(answer, line);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_session_survives_relays_that_leave_and_die_and_a_node_that_sleeps() {
    let mut net = Net::with_config(8, 20, CONFIG);
    net.wait_ready(WITHIN);
    let [server, client] = [2, 5];
    let exposed = net.nodes[server].run(&["expose", &start_shell(), "--allow-weak", "--json"]).expect(0).json();
    let link = exposed[0]["link"].as_str().unwrap().to_owned();
    let connected = Connected::start(&net.nodes[client], &link);
    let connect = || {
        let session = TcpStream::connect(&connected.at).unwrap();
        session.set_read_timeout(Some(choose_timeout(WITHIN))).unwrap();
        session
    };
    let session = connect();
    ask(&session, b"ls");

    // A file is on its way, too. It must arrive whole, and takes some seconds.
    let (content, copy) = (bytes(16 << 20, 3), connect());
    let copying = std::thread::spawn({
        let (content, mut to) = (content.clone(), copy.try_clone().unwrap());
        move || to.write_all(&content)
    });
    let mut arrived = vec![0; content.len()];
    (&copy).read_exact(&mut arrived[..1 << 20]).unwrap();
    for signal in [Signal::Terminate, Signal::Kill] {
        let relay = find_relay(&net, &[server, client]);
        net.nodes[relay].signal(signal);
        net.nodes[relay].wait(WITHIN);
        ask(&session, b"cd music");
        net.restart(relay);
    }
    (&copy).read_exact(&mut arrived[1 << 20..]).unwrap();
    copying.join().unwrap().unwrap();
    assert!(arrived == content);

    for sleeper in [client, server] {
        ask(&session, b"pwd");
        net.nodes[sleeper].signal(Signal::Stop);
        let others: Vec<_> = (0..net.nodes.len()).filter(|number| *number != sleeper).collect();
        wait_until(WITHIN, "the stream ends", || {
            let relays = |number: &usize| net.nodes[*number].status()["relayed_streams"] != 0;
            (!others.iter().any(relays)).then_some(())
        });
        net.nodes[sleeper].signal(Signal::Continue);
        ask(&session, b"exit");
    }

    net.nodes[server].run(&["unpublish", &link]).expect(0);
    session.set_read_timeout(Some(choose_timeout(Duration::from_secs(10)))).unwrap();
    let ended = (&session).read_exact(&mut [0]);
    assert!(!matches!(&ended, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock), "it ends at once");
}

#[test]
fn a_killed_node_resets_its_local_connections() {
    let net = Net::with_config(4, 20, CONFIG);
    net.wait_ready(WITHIN);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let exposed = net.nodes[1].run(&["expose", &port, "--allow-weak", "--json"]).expect(0).json();
    let connected = Connected::start(&net.nodes[2], exposed[0]["link"].as_str().unwrap());
    let program = TcpStream::connect(&connected.at).unwrap();
    let service = accept_connection(&listener);
    (&service).write_all(b"half").unwrap();
    (&program).read_exact(&mut [0; 4]).unwrap();
    for (node, mut local) in [(2, program), (1, service)] {
        local.set_read_timeout(Some(choose_timeout(WITHIN))).unwrap();
        net.nodes[node].signal(Signal::Kill);
        assert_eq!(local.read_exact(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    }
}
