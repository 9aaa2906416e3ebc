//! Tunnels over a plain pipe in place of an anonymous stream.

mod cuts;

use std::io;
use std::time::Duration;

use data_encoding::BASE32_NOPAD;
use futures::{AsyncRead, AsyncWrite, FutureExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::compat::TokioAsyncReadCompatExt;

use super::*;
use crate::formats::codes::connect::{ConnectLink, ConnectLinkError, Password};
use crate::streams::transfer::RateLimiter;
use neblo_behaviour::internal::layers::MAX_STREAMS as MAX_CONNECTIONS;
use neblo_behaviour::{
    Clock,
    internal::{
        budget::Account,
        layers::{Driver, check_password, send_password},
    },
};
use neblo_fuzz::{Run, fuzz_tests};
use yamux::Mode;

use crate::tasks;

const PASSWORD: Password = [7; 16];

/// Fails if the work hangs. The limit says nothing about speed.
async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(120), work).await.expect("in time")
}

fn unlimited() -> Rates {
    Rates { upload: RateLimiter::unlimited(), download: RateLimiter::unlimited() }
}

/// Runs the caller's side of a tunnel over a plain stream.
pub(crate) fn open_tunnel<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: S) -> Tunnel {
    let (driver, connection) = Driver::new(stream, Mode::Client, Account::default(), Clock::system());
    tasks::spawn(driver.run());
    Tunnel::adopt(connection)
}

/// Runs its other side, and accepts connections until the tunnel ends.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(stream: S, mut handle: impl FnMut(Connection)) {
    let (driver, connection) = Driver::new(stream, Mode::Server, Account::default(), Clock::system());
    let accepting = async {
        while let Ok(stream) = connection.accept_stream().await {
            handle(Connection::new(stream));
        }
    };
    futures::future::join(driver.run(), accepting).await;
}

/// Opens a tunnel to `endpoint`. The task is its other side.
async fn tunnel(endpoint: Endpoint) -> (Tunnel, JoinHandle<()>) {
    let (here, there) = duplex(64 * 1024);
    let serving = tasks::spawn(async move {
        let mut stream = there.compat();
        assert!(check_password(&mut stream, &PASSWORD).await.unwrap());
        accept(stream, |connection| {
            let endpoint = endpoint.clone();
            tasks::spawn(async move { forward(connection, endpoint.connect().await?, &unlimited()).await });
        })
        .await;
    });
    let mut stream = here.compat();
    send_password(&mut stream, &PASSWORD).await.unwrap();
    (open_tunnel(stream), serving)
}

async fn listener() -> (TcpListener, Endpoint) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::Tcp(listener.local_addr().unwrap());
    (listener, endpoint)
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "runs in .ci/long-tests"]
async fn a_local_port_admits_no_other_user_than_its_guest() {
    const GUEST: u32 = 60_001;
    let listener = Endpoint::Localhost(0).listen().await.unwrap();
    let port = listener.endpoint().unwrap().port().unwrap();
    for (user, guest, is_admitted) in
        [(0, None, true), (GUEST, None, false), (GUEST, Some(GUEST), true), (GUEST + 1, Some(GUEST), false)]
    {
        let socket = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        std::os::unix::fs::fchown(&socket, Some(user), None).expect("only root can give a socket to another user");
        let admitted = listener.accept().await.unwrap().admit(guest).await;
        assert_eq!(admitted.is_some(), is_admitted, "{user} with the guest {guest:?}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_its_owner_can_open_a_local_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let _listener = Endpoint::Unix(path.clone()).listen().await.unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o777, 0o600);
}

/// Returns both ends of a local connection.
async fn local() -> (TcpStream, Box<dyn LocalStream>) {
    let (listener, endpoint) = listener().await;
    let (near, far) = tokio::join!(endpoint.connect(), listener.accept());
    (far.unwrap().0, near.unwrap())
}

/// Returns a program's connection through a tunnel, and the task that forwards it.
async fn connect(tunnel: &Tunnel) -> (TcpStream, JoinHandle<io::Result<()>>) {
    let (program, local) = local().await;
    let connection = tunnel.open().await.unwrap();
    (program, tasks::spawn(async move { forward(connection, local, &unlimited()).await }))
}

#[test]
fn a_link_reads_back_and_a_damaged_one_says_so() {
    let link = ConnectLink { network: "home".into(), key: [3; 32], password: PASSWORD };
    let text = link.to_string();
    // Users hold links of this form.
    let fields = [&[1][..], &[3; 32], &PASSWORD, b"home"].concat();
    let bytes = [&fields, &blake3::hash(&fields).as_bytes()[..4]].concat();
    assert_eq!(text, format!("neblo-connect:{}", BASE32_NOPAD.encode(&bytes).to_ascii_lowercase()));
    let (begin, end) = text.split_at(60);
    for pasted in [
        format!(" \"{}\"\n", text.to_uppercase()),
        format!("Here it is: <{text}>, good luck"),
        format!("{text}\nThanks"),
        format!("[{text}]({text})"),
        format!("> {begin}\n> {end}"),
        format!("neblo connect {text} 9090"),
        text.replace(':', "\u{ff1a}"),
    ] {
        assert_eq!(pasted.parse(), Ok(link.clone()), "{pasted:?}");
        assert!(ConnectLink::is_meant(&pasted), "{pasted:?}");
    }
    assert!(!ConnectLink::is_meant("neblo:5f1c"));
    let mut changed = text.clone().into_bytes();
    changed[20] = if changed[20] == b'a' { b'b' } else { b'a' };
    for damaged in [&text[..60], &text[..14], std::str::from_utf8(&changed).unwrap()] {
        assert_eq!(damaged.parse::<ConnectLink>(), Err(ConnectLinkError::Damaged), "{damaged}");
    }
    assert_eq!("9090".parse::<ConnectLink>(), Err(ConnectLinkError::Other));
    assert_eq!("neblo:5f1c".parse::<ConnectLink>(), Err(ConnectLinkError::Content));
    assert_eq!("neblo-join:aeah".parse::<ConnectLink>(), Err(ConnectLinkError::Invitation));
    assert!(!format!("{link:?}").contains('3'), "links stay out of logs");
}

#[test]
fn places_read_back() {
    for (text, same) in [
        ("8080", "localhost:8080"),
        (":8080", "localhost:8080"),
        ("localhost:22", "localhost:22"),
        ("http://localhost:8080/index.html", "localhost:8080"),
        ("tcp://127.0.0.1:22", "127.0.0.1:22"),
        ("[::1]:5", "[::1]:5"),
    ] {
        assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), same);
    }
    assert_eq!("unix:/run/a b.sock".parse::<Endpoint>().unwrap().to_string(), "unix:/run/a b.sock");
    for wrong in ["", "70000", "example.org:80", "unix:relative", "-", "::1", "localhost", "http://"] {
        assert!(wrong.parse::<Endpoint>().is_err(), "{wrong}");
    }
}

#[tokio::test]
async fn another_password_is_not_let_in() {
    let (here, there) = duplex(64);
    send_password(&mut here.compat(), &[8; 16]).await.unwrap();
    assert!(!check_password(&mut there.compat(), &PASSWORD).await.unwrap());
}

#[tokio::test]
async fn a_port_of_this_machine_is_reached_over_either_ip_version() {
    for address in ["127.0.0.1:0", "[::1]:0"] {
        // Some machines have no IPv6.
        let Ok(listener) = TcpListener::bind(address).await else { continue };
        let at = listener.local_addr().unwrap();
        let endpoint = Endpoint::Localhost(at.port());
        endpoint.connect().await.unwrap();
        assert!(!endpoint.is_unused());
        drop(listener);
        // Another test may hold the IPv4 port of the same number.
        assert!(at.is_ipv6() || endpoint.is_unused());
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_loopback_is_listened_at() {
    assert!("0.0.0.0:0".parse::<Endpoint>().unwrap().listen().await.is_err());
    let listener = "0".parse::<Endpoint>().unwrap().listen().await.unwrap();
    assert!(
        matches!(listener.endpoint().unwrap(), Endpoint::Tcp(address) if address.ip().is_loopback() && address.port() > 0)
    );
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("socket");
    let listener = Endpoint::Unix(path.clone()).listen().await.unwrap();
    assert!(path.exists());
    drop(listener);
    assert!(!path.exists());
}

#[cfg(unix)]
#[tokio::test]
async fn an_abandoned_socket_is_replaced_and_nothing_else_is() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("socket");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let endpoint = Endpoint::Unix(path.clone());
    let listener = endpoint.listen().await.unwrap();
    assert!(endpoint.listen().await.is_err(), "somebody listens there");
    endpoint.connect().await.unwrap();
    drop(listener);
    std::fs::write(&path, "a file").unwrap();
    assert!(endpoint.listen().await.is_err());
    assert_eq!(std::fs::read(&path).unwrap(), b"a file");
}

#[tokio::test]
async fn each_direction_ends_for_itself_and_many_connections_share_a_tunnel() {
    let (listener, endpoint) = listener().await;
    // The service answers only after the program's end.
    tasks::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tasks::spawn(async move {
                let mut data = Vec::new();
                stream.read_to_end(&mut data).await.unwrap();
                stream.write_all(&data).await.unwrap();
            });
        }
    });
    let (tunnel, _serving) = tunnel(endpoint).await;
    let clients = (0..100u8).map(|number| {
        let tunnel = tunnel.clone();
        tasks::spawn(async move {
            let (mut program, _forwarding) = connect(&tunnel).await;
            let request = vec![number; 100_000];
            program.write_all(&request).await.unwrap();
            program.shutdown().await.unwrap();
            let mut answer = Vec::new();
            program.read_to_end(&mut answer).await.unwrap();
            assert!(answer == request);
        })
    });
    for client in clients.collect::<Vec<_>>() {
        in_time(client).await.unwrap();
    }
}

#[tokio::test]
async fn a_slow_reader_holds_up_nobody_else() {
    /// More than fits into the buffers on the way.
    const LEN: usize = 32 << 20;
    let (listener, endpoint) = listener().await;
    tasks::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tasks::spawn(async move { stream.write_all(&vec![7; LEN]).await });
        }
    });
    let (tunnel, _serving) = tunnel(endpoint).await;
    let (mut slow, _forwarding) = connect(&tunnel).await;
    let (mut quick, _forwarding) = connect(&tunnel).await;
    for program in [&mut quick, &mut slow] {
        let mut answer = Vec::new();
        in_time(program.read_to_end(&mut answer)).await.unwrap();
        assert_eq!(answer.len(), LEN);
    }
}

/// Reads the header of a Yamux frame: version, type, flags (2 bytes), stream (4) and length (4).
async fn read_header(stream: &mut DuplexStream) -> [u8; 12] {
    let mut header = [0; 12];
    in_time(stream.read_exact(&mut header)).await.unwrap();
    header
}

/// This side of the pipe acts like Yamux: it finishes its frame before it answers a ping, and answers before it reads on.
#[tokio::test]
async fn a_tunnel_that_is_full_in_both_directions_goes_on() {
    const PIPE: usize = 64;
    let (here, mut there) = duplex(PIPE);
    let tunnel = open_tunnel(here.compat());
    let (mut program, _forwarding) = connect(&tunnel).await;
    program.write_all(&[7; 16 * 1024]).await.unwrap();
    let (data, length) = loop {
        let header = read_header(&mut there).await;
        let length = u32::from_be_bytes(*header.last_chunk().unwrap()) as usize;
        if header[1] == 0 && length > PIPE {
            break (header, length);
        }
    };
    // The rest of this frame does not fit into the pipe, so the tunnel cannot answer the ping yet.
    let ping: [u8; 12] = [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9];
    let frames = [&ping[..], &[0; 4], &data[4..8], &16_384u32.to_be_bytes(), &[0; 16_384]].concat();
    in_time(there.write_all(&frames)).await.unwrap();
    in_time(there.read_exact(&mut vec![0; length])).await.unwrap();
    // The other frames of that turn come before the pong.
    let pong = loop {
        match read_header(&mut there).await {
            [_, 0, .., high, low] => {
                _ = in_time(there.read_exact(&mut vec![0; u16::from_be_bytes([high, low]).into()])).await.unwrap()
            }
            [_, 2, _, 1, ..] => {}
            header => break header,
        }
    };
    assert_eq!(pong, [0, 2, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9]);
}

#[tokio::test]
async fn a_connection_takes_its_place_before_it_is_open() {
    let (_listener, endpoint) = listener().await;
    let (tunnel, _serving) = tunnel(endpoint).await;
    let mut opening: Vec<_> = (0..MAX_CONNECTIONS).map(|_| Box::pin(tunnel.open())).collect();
    for opening in &mut opening {
        assert!(tunnel.has_room());
        assert!(opening.as_mut().now_or_never().is_none());
    }
    assert!(!tunnel.has_room() && tunnel.open().await.is_none());
    drop(opening);
    assert!(tunnel.has_room());
}

#[tokio::test]
async fn a_broken_tunnel_breaks_its_connections_and_does_not_end_them() {
    let (listener, endpoint) = listener().await;
    let (tunnel, serving) = tunnel(endpoint).await;
    let (mut program, forwarding) = connect(&tunnel).await;
    program.write_all(b"hello").await.unwrap();
    let (mut service, _) = in_time(listener.accept()).await.unwrap();
    let mut answer = [0; 5];
    service.read_exact(&mut answer).await.unwrap();
    serving.abort();
    assert!(in_time(forwarding).await.unwrap().is_err());
    assert!(in_time(program.read(&mut answer)).await.is_err(), "a reset, and no end");
    assert!(!tunnel.is_open() && tunnel.open().await.is_none());
}

#[tokio::test]
async fn a_request_that_breaks_after_the_answer_is_an_error() {
    let (listener, endpoint) = listener().await;
    let (tunnel, serving) = tunnel(endpoint).await;
    let (mut program, forwarding) = connect(&tunnel).await;
    let (mut service, _) = in_time(listener.accept()).await.unwrap();
    service.shutdown().await.unwrap();
    assert_eq!(in_time(program.read(&mut [0])).await.unwrap(), 0);
    serving.abort();
    let request = async { while program.write_all(&[0; 1024]).await.is_ok() {} };
    in_time(request).await;
    assert!(in_time(forwarding).await.unwrap().is_err());
}

/// Connects a program to a service through a tunnel, and returns both ends.
async fn connect_through_a_tunnel() -> (TcpStream, TcpStream) {
    let (listener, endpoint) = listener().await;
    let (tunnel, _serving) = tunnel(endpoint).await;
    let (mut program, _forwarding) = connect(&tunnel).await;
    program.write_all(b"hello").await.unwrap();
    let (mut service, _) = in_time(listener.accept()).await.unwrap();
    in_time(service.read_exact(&mut [0; 5])).await.unwrap();
    (program, service)
}

#[tokio::test]
async fn a_service_may_speak_first() {
    let (listener, endpoint) = listener().await;
    let (tunnel, _serving) = tunnel(endpoint).await;
    let (mut program, _forwarding) = connect(&tunnel).await;
    let (mut service, _) = in_time(listener.accept()).await.unwrap();
    service.write_all(b"220 ready").await.unwrap();
    let mut answer = [0; 9];
    in_time(program.read_exact(&mut answer)).await.unwrap();
    assert_eq!(&answer, b"220 ready");
}

#[tokio::test]
async fn a_service_that_breaks_does_not_end() {
    let (mut program, mut service) = connect_through_a_tunnel().await;
    service.write_all(b"half a").await.unwrap();
    in_time(program.read_exact(&mut [0; 6])).await.unwrap();
    service.set_zero_linger().unwrap();
    drop(service);
    assert!(in_time(program.read(&mut [0; 6])).await.is_err(), "a reset, and no end");
}

#[tokio::test]
async fn a_service_hears_that_a_program_has_gone() {
    let (program, mut service) = connect_through_a_tunnel().await;
    drop(program);
    // Without a break, this write would wait for ever.
    let flood = async { while service.write_all(&[0; 64 * 1024]).await.is_ok() {} };
    in_time(flood).await;
}

fn fuzz(run: Run) {
    let link = ConnectLink { network: "chess".into(), key: [5; 32], password: PASSWORD }.to_string();
    let (scheme, data) = link.split_once(':').unwrap();
    let mut content = BASE32_NOPAD.decode(data.to_ascii_uppercase().as_bytes()).unwrap();
    content.truncate(content.len() - 4);
    // With a wrong checksum, no damaged link would get past the first check.
    run.fuzz("link to a service", &[content], |bytes| {
        let whole = [bytes, &blake3::hash(bytes).as_bytes()[..4]].concat();
        reads_back(&format!("{scheme}:{}", BASE32_NOPAD.encode(&whole)))
    });
    run.fuzz_text("pasted link to a service", &[format!("<{link}>.")], reads_back);
    let endpoints = ["8080", "[::1]:80", "unix:/run/app.sock", "http://localhost:8080/"].map(str::to_owned);
    run.fuzz_text("local address", &endpoints, |text| {
        let Ok(endpoint) = text.parse::<Endpoint>() else { return false };
        assert_eq!(endpoint.to_string().parse(), Ok(endpoint));
        true
    });
}

/// Returns whether a text is a link to a service. If so, it must read back.
fn reads_back(text: &str) -> bool {
    let Ok(link) = text.parse::<ConnectLink>() else { return false };
    assert_eq!(link.to_string().parse(), Ok(link));
    true
}

fuzz_tests!(fuzz);
