//! A proxy on loopback that leads to chosen services, and nowhere else (design D44).
//!
//! It runs in the command's process, as a client of the node. It has no code that resolves a name or dials an IP address.

mod handshake;
mod upstream;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use neblo_client::{Node, Reason};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use self::{
    handshake::{Reply, USER, read_request},
    upstream::Upstream,
};
use super::{local_users::is_from_own_user, output::Output};
use crate::{
    formats::codes::service::ServiceAddress,
    problem::{Code, Problem},
    streams::{
        transfer::RateLimiter,
        tunnel::{Rates, bind_localhost, forward_stream},
    },
};

/// Most local connections. Further ones wait in the system's queue. Each takes two descriptors, and many systems allow 1,024.
const MAX_CONNECTIONS: usize = 448;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Proxy {
    listener: TcpListener,
    pub(super) address: SocketAddr,
    /// Needed only where the system cannot tell whose a connection is.
    password: Option<String>,
    /// By host name.
    services: BTreeMap<String, Upstream>,
    out: Output,
}

impl Proxy {
    /// Opens a port. 0 takes a free one.
    pub(super) async fn bind(
        port: u16,
        node: &Node,
        services: &[ServiceAddress],
        out: Output,
    ) -> Result<Self, Problem> {
        let explain = |error| {
            Problem::usage(format!("cannot listen at port {port}: {error}"))
                .hint("choose another port; 0 takes a free one")
        };
        let listener = bind_localhost(port).await.map_err(explain)?;
        let address = listener.local_addr().map_err(explain)?;
        let knows_users = is_from_own_user(address, address, None).await.is_some();
        let password = (!knows_users).then(|| hex::encode(rand::random::<[u8; 16]>()));
        let services = services.iter().map(|service| (service.to_host_name(), Upstream::new(node.clone(), service)));
        Ok(Self { listener, address, password, services: services.collect(), out })
    }

    /// Chromium cannot send a password to a SOCKS proxy.
    pub(super) fn without_password(self) -> Self {
        Self { password: None, ..self }
    }

    /// With `socks5h`, a program leaves the host's name to the proxy.
    pub(super) fn to_url(&self) -> String {
        let credentials = self.password.as_ref().map(|password| format!("{USER}:{password}@"));
        format!("socks5h://{}{}", credentials.unwrap_or_default(), self.address)
    }

    /// Dials its services now. Otherwise, the first request to each does that.
    pub(super) async fn dial_services(&self) -> Result<(), Problem> {
        for service in self.services.values() {
            service.connect().await?;
        }
        Ok(())
    }

    /// Dropping the future resets all connections.
    pub(super) async fn serve(self) -> Infallible {
        let proxy = Arc::new(self);
        let mut connections = JoinSet::new();
        let mut idle_checks = interval(IDLE_CHECK_INTERVAL);
        loop {
            tokio::select! {
                accepted = proxy.listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((socket, client)) => drop(connections.spawn(proxy.clone().serve_connection(socket, client))),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                },
                Some(_ended) = connections.join_next() => {}
                _ = idle_checks.tick() => proxy.services.values().for_each(Upstream::release_if_idle),
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, mut socket: TcpStream, client: SocketAddr) -> io::Result<()> {
        if is_from_own_user(client, self.address, None).await == Some(false) {
            return Ok(());
        }
        socket.set_nodelay(true)?;
        let request = timeout(HANDSHAKE_TIMEOUT, read_request(&mut socket, self.password.as_deref())).await??;
        let Some(service) = request.host.as_ref().and_then(|host| self.services.get(host)) else {
            return request.reply(Reply::NotAllowed).await;
        };
        let mut stream = match service.open_stream().await {
            Ok(stream) => stream,
            Err(error) => {
                self.out.say(format_args!("warning: {}", Problem::from(error)));
                return request.reply(Reply::Unreachable).await;
            }
        };
        stream.reset_on_drop();
        request.reply(Reply::Connected).await?;
        // The node applies the user's limits.
        let rates = Rates { upload: RateLimiter::new(None), download: RateLimiter::new(None) };
        forward_stream(&mut stream, Box::new(socket), &rates).await
    }
}

impl From<neblo_client::Error> for Problem {
    fn from(error: neblo_client::Error) -> Self {
        let problem = |code| Self::new(code, error.to_string());
        match error.reason() {
            Reason::NotRunning => problem(Code::NotRunning),
            Reason::Invalid => problem(Code::Usage),
            Reason::NodeTooOld | Reason::Forbidden | Reason::Limit => problem(Code::Failed),
            Reason::NotFound => problem(Code::NotFound).hint("ask whether the service and its computer are on"),
            Reason::TooFewPeople => problem(Code::Unreachable).hint("wait for more friends, or add --allow-weak"),
            _ => problem(Code::Unreachable).hint("check the link, and `neblo status`"),
        }
    }
}
