//! Reads a request in SOCKS5 or HTTP CONNECT, and answers it. A web page can send neither.

use std::io::{self, Cursor, ErrorKind};
use std::net::Ipv4Addr;

use data_encoding::BASE64;
use fast_socks5::server::{Socks5ServerProtocol, SocksServerError, states::CommandRead};
use fast_socks5::{ReplyError, Socks5Command, consts::SOCKS5_VERSION, util::target_addr::TargetAddr};
use hyper::http::uri::Authority;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Chain, Join, ReadHalf, WriteHalf, join, split};

/// The name that goes with a password.
pub(super) const USER: &str = "neblo";
const MAX_HEAD: usize = 8 * 1024;
const MAX_HEADERS: usize = 64;

/// A socket whose first byte can be read again.
type Rewound<S> = Join<Chain<Cursor<[u8; 1]>, ReadHalf<S>>, WriteHalf<S>>;

/// A request that waits for its reply. No byte behind it has been read.
pub(super) struct Request<S> {
    /// In lower case. `None` unless it asks for a TCP connection to a name.
    pub(super) host: Option<String>,
    protocol: Protocol<Rewound<S>>,
}

enum Protocol<S> {
    Socks(Socks5ServerProtocol<S, CommandRead>),
    Http(S),
}

#[derive(Clone, Copy)]
pub(super) enum Reply {
    Connected,
    NotAllowed,
    Unreachable,
}

pub(super) async fn read_request<S: AsyncRead + AsyncWrite>(
    socket: S,
    password: Option<&str>,
) -> io::Result<Request<S>> {
    let (mut reader, writer) = split(socket);
    let first = reader.read_u8().await?;
    let socket = join(Cursor::new([first]).chain(reader), writer);
    match first {
        SOCKS5_VERSION => read_socks(socket, password).await.map_err(io::Error::other),
        b'A'..=b'Z' => read_http(socket, password).await,
        _ => Err(ErrorKind::InvalidData.into()),
    }
}

/// Hashes compare in constant time.
fn is_same_secret(given: &[u8], expected: &str) -> bool {
    blake3::hash(given) == blake3::hash(expected.as_bytes())
}

async fn read_socks<S: AsyncRead + AsyncWrite>(
    socket: Rewound<S>,
    password: Option<&str>,
) -> Result<Request<S>, SocksServerError> {
    let admitted = match password {
        None => Socks5ServerProtocol::accept_no_auth(socket).await?,
        Some(password) => {
            Socks5ServerProtocol::accept_password_auth(socket, |_, given| is_same_secret(given.as_bytes(), password))
                .await?
                .0
        }
    };
    let (protocol, command, target) = admitted.read_command().await?;
    let host = match (command, target) {
        (Socks5Command::TCPConnect, TargetAddr::Domain(name, _)) => Some(name.to_ascii_lowercase()),
        _ => None,
    };
    Ok(Request { host, protocol: Protocol::Socks(protocol) })
}

async fn read_http<S: AsyncRead + AsyncWrite>(
    mut socket: Rewound<S>,
    password: Option<&str>,
) -> io::Result<Request<S>> {
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") && head.len() < MAX_HEAD {
        head.push(socket.read_u8().await?);
    }
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let is_whole = request.parse(&head).is_ok_and(|status| status.is_complete());
    let has_password = |password| {
        let expected = format!("Basic {}", BASE64.encode(format!("{USER}:{password}").as_bytes()));
        let credentials = request.headers.iter().find(|header| header.name.eq_ignore_ascii_case("proxy-authorization"));
        credentials.is_some_and(|header| is_same_secret(header.value, &expected))
    };
    let refusal = if !is_whole {
        write_refusal("400 Bad Request", "This is no request for a proxy.")
    } else if request.method != Some("CONNECT") {
        write_refusal(
            "405 Method Not Allowed\r\nAllow: CONNECT",
            "This proxy takes only SOCKS5 and CONNECT. With curl, add --proxytunnel.",
        )
    } else if !password.is_none_or(has_password) {
        write_refusal(
            "407 Proxy Authentication Required\r\nProxy-Authenticate: Basic realm=\"proxy\"",
            "This proxy needs its password.",
        )
    } else {
        let target = request.path.and_then(|target| target.parse::<Authority>().ok());
        return Ok(Request { host: target.map(|it| it.host().to_ascii_lowercase()), protocol: Protocol::Http(socket) });
    };
    socket.write_all(refusal.as_bytes()).await?;
    Err(ErrorKind::InvalidData.into())
}

fn write_refusal(status: &str, text: &str) -> String {
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n{text}\n")
}

impl<S: AsyncRead + AsyncWrite> Request<S> {
    pub(super) async fn reply(self, reply: Reply) -> io::Result<()> {
        match self.protocol {
            Protocol::Socks(socks) => {
                let sent = match reply {
                    Reply::Connected => socks.reply_success((Ipv4Addr::UNSPECIFIED, 0).into()).await.map(drop),
                    Reply::NotAllowed => socks.reply_error(&ReplyError::ConnectionNotAllowed).await,
                    Reply::Unreachable => socks.reply_error(&ReplyError::HostUnreachable).await,
                };
                sent.map_err(io::Error::other)
            }
            Protocol::Http(mut socket) => {
                let answer = match reply {
                    Reply::Connected => "HTTP/1.1 200 OK\r\n\r\n".to_owned(),
                    Reply::NotAllowed => write_refusal("403 Forbidden", "This proxy leads only to its own services."),
                    Reply::Unreachable => write_refusal("502 Bad Gateway", "The service cannot be reached now."),
                };
                socket.write_all(answer.as_bytes()).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    const OPEN: [&[u8]; 2] =
        [b"\x05\x01\x00\x05\x01\x00\x03\x03A.b\x00\x50", b"CONNECT A.b:80 HTTP/1.1\r\nHost: c\r\n\r\n"];
    const WITH_PASSWORD: [&[u8]; 2] = [
        b"\x05\x01\x02\x01\x05neblo\x06secret\x05\x01\x00\x03\x03A.b\x00\x50",
        b"CONNECT A.b:80 HTTP/1.0\r\nProxy-Authorization: Basic bmVibG86c2VjcmV0\r\n\r\n",
    ];

    fn read_host(bytes: &mut &[u8], password: Option<&str>) -> Option<String> {
        block_on(read_request(join(bytes, tokio::io::sink()), password)).ok()?.host
    }

    #[test]
    fn a_request_names_its_host_and_leaves_early_data_unread() {
        for request in OPEN {
            let bytes = &mut &[request, b"early"].concat()[..];
            assert_eq!(read_host(bytes, None).unwrap(), "a.b");
            assert_eq!(bytes, b"early");
        }
    }

    #[test]
    fn a_password_is_needed_if_there_is_one() {
        for (open, with_password) in OPEN.into_iter().zip(WITH_PASSWORD) {
            assert_eq!(read_host(&mut { with_password }, Some("secret")).unwrap(), "a.b");
            assert_eq!(read_host(&mut { with_password }, Some("other")), None);
            assert_eq!(read_host(&mut { open }, Some("secret")), None);
        }
    }

    #[test]
    fn other_requests_name_no_host() {
        let endless = [b"CONNECT a.b:80 HTTP/1.1\r\nA: ", &[b'a'; MAX_HEAD][..], b"\r\n\r\n"].concat();
        let to_ip_address = b"\x05\x01\x00\x05\x01\x00\x01\x7f\x00\x00\x01\x00\x50";
        let for_udp = b"\x05\x01\x00\x05\x03\x00\x03\x03a.b\x00\x50";
        let from_page = b"POST / HTTP/1.1\r\n\r\nCONNECT a.b:80 HTTP/1.1\r\n\r\n";
        for mut request in [&endless[..], to_ip_address, for_udp, from_page] {
            assert_eq!(read_host(&mut request, None), None);
        }
    }

    fn fuzz(run: Run) {
        let samples = Vec::from_iter(OPEN.into_iter().chain(WITH_PASSWORD).map(Vec::from));
        run.fuzz("request to the proxy", &samples, |bytes| {
            assert_eq!(read_host(&mut { bytes }, Some("in no sample")), None);
            [None, Some("secret")].into_iter().any(|password| read_host(&mut { bytes }, password).is_some())
        });
    }

    fuzz_tests!(fuzz);
}
