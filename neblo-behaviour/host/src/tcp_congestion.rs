//! The congestion control of TCP.

use tokio::net::TcpStream;

/// Asks for BBR, which does not take each lost packet for a full queue.
///
/// Only Linux lets a program choose, and only among those in `net.ipv4.tcp_allowed_congestion_control`. Otherwise, the default stays.
pub(crate) fn prefer_bbr(stream: &TcpStream) {
    #[cfg(target_os = "linux")]
    let _keeps_the_default = socket2::SockRef::from(stream).set_tcp_congestion(b"bbr");
    #[cfg(not(target_os = "linux"))]
    let _ = stream;
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use socket2::SockRef;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_gets_bbr_where_the_system_allows_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let socket = SockRef::from(&stream);
        let expected: &[u8] = if socket.set_tcp_congestion(b"bbr").is_ok() { b"bbr" } else { b"reno" };
        socket.set_tcp_congestion(b"reno").unwrap();
        prefer_bbr(&stream);
        assert!(socket.tcp_congestion().unwrap().starts_with(expected));
    }
}
