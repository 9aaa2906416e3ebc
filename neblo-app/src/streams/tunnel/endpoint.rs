//! Local addresses at both ends of a tunnel.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io, str::FromStr, time::Duration};

use neblo_platform::socket;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use crate::{problem::Problem, streams::local_users::is_from_own_user};

/// A local address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Endpoint {
    /// A TCP port of this machine. Some programs take connections to it over IPv4 only, others over IPv6 only.
    Localhost(u16),
    /// A TCP port at one address.
    Tcp(SocketAddr),
    /// A Unix socket. On Windows it is a named pipe, which only NEBLO can use.
    Unix(PathBuf),
}

/// The error for a text that is not a local address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address: expected a port, as in 8080, an IP address with a port, or unix:/path")]
pub struct EndpointError(String);

impl From<EndpointError> for crate::problem::NodeProblem {
    fn from(error: EndpointError) -> Self {
        Problem::from(error).into()
    }
}

impl From<EndpointError> for Problem {
    fn from(error: EndpointError) -> Self {
        Self::usage(error.to_string())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Localhost(port) => write!(f, "localhost:{port}"),
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        if let Some(path) = text.strip_prefix("unix:").filter(|path| Path::new(path).is_absolute()) {
            return Ok(Self::Unix(path.into()));
        }
        // A browser shows the address as `http://localhost:8080/`.
        let address =
            text.split_once("://").map_or(text, |(_, rest)| rest.split('/').next().unwrap_or_default()).trim();
        let port = address.strip_prefix("localhost:").or_else(|| address.strip_prefix(':')).unwrap_or(address);
        if let Ok(port) = port.parse() {
            return Ok(Self::Localhost(port));
        }
        address.parse().map(Self::Tcp).map_err(|_| EndpointError(text.chars().take(80).collect()))
    }
}

/// A connection to or from an endpoint.
pub(crate) trait LocalStream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Makes the next close look like a broken connection to the other side, if the system can show that.
    fn reset(&self);

    /// Sets whether a close resets the connection. The system does that even if this process is killed.
    fn set_reset_on_close(&self, _resets: bool) {}
}

impl LocalStream for TcpStream {
    fn reset(&self) {
        self.set_reset_on_close(true);
    }

    fn set_reset_on_close(&self, resets: bool) {
        // This fails only if the connection is closed already.
        let _gone = socket2::SockRef::from(self).set_linger(resets.then_some(Duration::ZERO));
    }
}

impl LocalStream for socket::Stream {
    /// A Unix socket cannot show a break.
    fn reset(&self) {}
}

fn prepare(stream: TcpStream) -> io::Result<Box<dyn LocalStream>> {
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

impl Endpoint {
    /// Returns its port, if it has one.
    pub(crate) fn port(&self) -> Option<u16> {
        match self {
            Self::Localhost(port) => Some(*port),
            Self::Tcp(address) => Some(address.port()),
            Self::Unix(_) => None,
        }
    }

    /// Returns whether the address is free, so that no program listens there. It opens no connection, because some programs take
    /// only one.
    pub(crate) fn is_unused(&self) -> bool {
        let bind = |address: SocketAddr| std::net::TcpListener::bind(address);
        match self {
            Self::Localhost(port) => bind((Ipv4Addr::LOCALHOST, *port).into()).is_ok() && !is_used_on_ipv6(*port),
            Self::Tcp(address) => bind(*address).is_ok(),
            Self::Unix(path) => !path.exists(),
        }
    }

    /// Connects to the address.
    pub(crate) async fn connect(&self) -> io::Result<Box<dyn LocalStream>> {
        match self {
            Self::Localhost(port) => match TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).await {
                Ok(stream) => prepare(stream),
                Err(refused) => prepare(TcpStream::connect((Ipv6Addr::LOCALHOST, *port)).await.map_err(|_| refused)?),
            },
            Self::Tcp(address) => prepare(TcpStream::connect(address).await?),
            Self::Unix(path) => Ok(Box::new(socket::Stream::connect(path).await?)),
        }
    }

    /// Listens at the address. Other machines cannot connect, and other users cannot open a Unix socket.
    pub(crate) async fn listen(&self) -> io::Result<Listener> {
        Ok(match self {
            Self::Localhost(port) => Listener::Tcp(bind_localhost(*port).await?),
            Self::Tcp(address) if !address.ip().is_loopback() => {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, "others could use it: choose 127.0.0.1"));
            }
            Self::Tcp(address) => Listener::Tcp(TcpListener::bind(address).await?),
            Self::Unix(path) => Listener::Unix(bind_socket(path).await?, path.clone()),
        })
    }
}

/// A machine without IPv6 refuses the address for another reason.
fn is_used_on_ipv6(port: u16) -> bool {
    std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, port))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// Opens a port of 127.0.0.1 that is free on `::1` too. Otherwise, `localhost` would lead to another program.
pub(crate) async fn bind_localhost(port: u16) -> io::Result<TcpListener> {
    // For port 0, the system chooses another one each time.
    for _ in 0..if port == 0 { 16 } else { 1 } {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        if !is_used_on_ipv6(listener.local_addr()?.port()) {
            return Ok(listener);
        }
    }
    Err(io::Error::new(io::ErrorKind::AddrInUse, "another program has this port on ::1"))
}

/// Opens a Unix socket. It replaces one that a crashed program left behind.
async fn bind_socket(path: &Path) -> io::Result<socket::Listener> {
    match socket::listen_privately(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && socket::is_abandoned(path).await => {
            fs::remove_file(path)?;
            socket::listen_privately(path)
        }
        bound => bound,
    }
}

/// Listens at an endpoint.
#[derive(Debug)]
pub(crate) enum Listener {
    /// At a TCP port.
    Tcp(TcpListener),
    /// At a Unix socket. Dropping this removes its file.
    Unix(socket::Listener, PathBuf),
}

impl Listener {
    /// Returns its address. Port 0 has become the port that the system chose.
    pub(crate) fn endpoint(&self) -> io::Result<Endpoint> {
        match self {
            Self::Tcp(listener) => listener.local_addr().map(Endpoint::Tcp),
            Self::Unix(_, path) => Ok(Endpoint::Unix(path.clone())),
        }
    }

    /// Waits for the next connection.
    pub(crate) async fn accept(&self) -> io::Result<Caller> {
        match self {
            Self::Tcp(listener) => {
                let (stream, client) = listener.accept().await?;
                let ends = Some((client, stream.local_addr()?));
                Ok(Caller { stream: prepare(stream)?, ends })
            }
            Self::Unix(listener, _) => Ok(Caller { stream: Box::new(listener.accept().await?.0), ends: None }),
        }
    }

    /// Returns whether it keeps other users of this computer out. At a port, only Linux tells who connects.
    pub(crate) async fn is_private(&self) -> io::Result<bool> {
        let Self::Tcp(listener) = self else { return Ok(true) };
        let address = listener.local_addr()?;
        Ok(is_from_own_user(address, address, None).await.is_some())
    }
}

/// A local connection whose user is not checked yet.
pub(crate) struct Caller {
    stream: Box<dyn LocalStream>,
    /// The addresses of client and server. A Unix socket needs none, because only its owner can open it.
    ends: Option<(SocketAddr, SocketAddr)>,
}

impl Caller {
    /// Returns the connection if it comes from this user, from root, or from `guest`. Otherwise, it resets the connection.
    pub(crate) async fn admit(self, guest: Option<u32>) -> Option<Box<dyn LocalStream>> {
        if let Some((client, server)) = self.ends
            && is_from_own_user(client, server, guest).await == Some(false)
        {
            self.stream.reset();
            return None;
        }
        Some(self.stream)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Self::Unix(_, path) = self {
            let _gone_already = fs::remove_file(path);
        }
    }
}
