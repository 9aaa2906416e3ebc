//! Checks the bytes on both sides of the proxy, for requests in plain HTTP.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use super::WITHIN;
use crate::harness::accept_connection;

pub(super) fn read_head(mut socket: &TcpStream) -> String {
    socket.set_read_timeout(Some(WITHIN)).unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        socket.read_exact(&mut byte).unwrap();
        head.extend(byte);
    }
    String::from_utf8(head).unwrap()
}

fn sort_lines(head: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(head.trim().lines());
    lines.sort_unstable();
    lines
}

/// `host` is the name of `server` at the proxy.
pub(super) fn check_requests(proxy: &str, host: &str, server: &TcpListener) {
    let send = |request: String| {
        let mut near = TcpStream::connect(proxy).unwrap();
        near.write_all(request.as_bytes()).unwrap();
        near
    };
    let accept = || accept_connection(server);

    // No header of the proxy gets through, and it adds none. Its connection serves several requests.
    let mut near = send(String::new());
    for _ in 0..2 {
        let own = "Proxy-Authorization: Basic YTpi\r\nProxy-Connection: keep-alive\r\nConnection: x-hop\r\nX-Hop: 1";
        write!(near, "PUT http://a:b@{host}?q HTTP/1.1\r\nHost: other\r\n{own}\r\nContent-Length: 6\r\n\r\nup\r\n\r\n")
            .unwrap();
        let mut far = accept();
        assert_eq!(sort_lines(&read_head(&far)), ["Content-Length: 6", &format!("Host: {host}"), "PUT /?q HTTP/1.1"]);
        assert_eq!(read_head(&far), "up\r\n\r\n");
        write!(far, "HTTP/1.0 200 OK\r\nProxy-Authenticate: Basic\r\nContent-Length: 0\r\n\r\n").unwrap();
        assert_eq!(read_head(&near), "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    }

    // A tunnel keeps the bytes that came early, and their end.
    let near = send(format!("CONNECT {}:80 HTTP/1.0\r\n\r\nearly", host.to_uppercase()));
    near.shutdown(Shutdown::Write).unwrap();
    assert_eq!(std::io::read_to_string(accept()).unwrap(), "early");

    let mut near = send(format!("GET http://{host}/ HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"));
    let mut far = accept();
    assert!(read_head(&far).contains("Upgrade: websocket"));
    write!(far, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\ndown\r\n\r\n")
        .unwrap();
    assert!(read_head(&near).contains("Upgrade: websocket"));
    write!(near, "up\r\n\r\n").unwrap();
    assert_eq!([read_head(&near), read_head(&far)], ["down\r\n\r\n", "up\r\n\r\n"]);

    // Half an answer is an error, also in HTTP/1.0, which has no chunks.
    let near = send(format!("GET http://{host}/ HTTP/1.0\r\n\r\n"));
    let mut far = accept();
    read_head(&far);
    write!(far, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n").unwrap();
    read_head(&near);
    drop(far);
    assert_eq!(std::io::read_to_string(near).unwrap_err().kind(), ErrorKind::ConnectionReset);

    // A program that gives up frees its stream.
    let near = send(format!("GET http://{host}/ HTTP/1.1\r\n\r\n"));
    let mut far = accept();
    read_head(&far);
    drop(near);
    let end = far.read_exact(&mut [0]).unwrap_err();
    assert!(matches!(end.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset), "{end}");
}

pub(super) fn check_interim_answers(proxy: &str, host: &str, server: &TcpListener) {
    let ask = || {
        let mut near = TcpStream::connect(proxy).unwrap();
        write!(near, "PUT http://{host}/ HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 6\r\n\r\n").unwrap();
        let far = accept_connection(server);
        assert!(read_head(&far).contains("Expect: 100-continue"));
        (near, far)
    };
    // Only the service may ask for the body.
    let (near, mut far) = ask();
    write!(far, "HTTP/1.1 401 Unauthorized\r\nContent-Length : 0\r\n\r\n").unwrap();
    assert!(read_head(&near).starts_with("HTTP/1.1 401"));

    // A service may ignore the header. The body goes on when it comes, and nobody asks for it in the service's name.
    let (mut near, mut far) = ask();
    write!(near, "up\r\n\r\n").unwrap();
    assert_eq!(read_head(&far), "up\r\n\r\n");
    write!(far, "HTTP/1.0 204 No Content\r\n\r\n").unwrap();
    assert!(read_head(&near).starts_with("HTTP/1.1 204"));

    let (mut near, mut far) = ask();
    write!(far, "HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n").unwrap();
    assert_eq!(read_head(&near), "HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n");
    assert!(read_head(&near).starts_with("HTTP/1.1 100"));
    write!(near, "up\r\n\r\n").unwrap();
    assert_eq!(read_head(&far), "up\r\n\r\n");
    write!(far, "HTTP/1.1 204 No Content\r\n\r\n").unwrap();
    assert!(read_head(&near).starts_with("HTTP/1.1 204"));
}
