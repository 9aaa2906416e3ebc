//! Connects a client and a server over a websocket.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::thread::JoinHandle;

use tungstenite::protocol::CloseFrame;
use tungstenite::protocol::frame::coding::CloseCode;
use tungstenite::{Error, Message};

use super::{Connected, WITHIN};
use crate::harness::{Net, accept_connection, bytes, choose_timeout};

/// Greets one client, and sends its messages back. Returns the port, and a thread that ends with the client's close frame.
fn start_server() -> (String, JoinHandle<Option<CloseFrame>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let serving = std::thread::spawn(move || {
        let stream = accept_connection(&listener);
        stream.set_read_timeout(Some(choose_timeout(WITHIN))).unwrap();
        let mut socket = tungstenite::accept(stream).unwrap();
        socket.send(Message::text("welcome")).unwrap();
        loop {
            match socket.read().unwrap() {
                message @ (Message::Text(_) | Message::Binary(_)) => socket.send(message).unwrap(),
                Message::Close(frame) => {
                    let answered = socket.flush();
                    assert!(matches!(answered, Err(Error::ConnectionClosed)), "{answered:?}");
                    return frame;
                }
                // The next read answers a ping.
                _ => {}
            }
        }
    });
    (port, serving)
}

#[test]
fn a_websocket_works_through_an_exposed_port() {
    let net = Net::start(6, 20);
    net.wait_ready(WITHIN);
    let (port, serving) = start_server();
    let exposed = net.nodes[1].run(&["expose", &port, "--allow-weak", "--json"]).expect(0).json().remove(0);
    let connected = Connected::start(&net.nodes[3], exposed["link"].as_str().unwrap());

    let stream = TcpStream::connect(&connected.at).unwrap();
    stream.set_read_timeout(Some(choose_timeout(WITHIN))).unwrap();
    let (mut socket, _) = tungstenite::client(format!("ws://{}/chat", connected.at), stream).unwrap();
    assert_eq!(socket.read().unwrap(), Message::text("welcome"));
    for message in [Message::text("hello"), Message::binary(bytes(4_000_000, 1))] {
        socket.send(message.clone()).unwrap();
        assert!(socket.read().unwrap() == message);
    }
    socket.send(Message::Ping("still there?".into())).unwrap();
    assert_eq!(socket.read().unwrap(), Message::Pong("still there?".into()));

    let frame = Some(CloseFrame { code: CloseCode::Normal, reason: "good night".into() });
    socket.close(frame.clone()).unwrap();
    assert_eq!(socket.read().unwrap(), Message::Close(frame.clone()));
    assert_eq!(serving.join().unwrap(), frame);
    assert_eq!(socket.into_inner().read_to_end(&mut Vec::new()).unwrap(), 0, "the connection ends, and does not break");
}
