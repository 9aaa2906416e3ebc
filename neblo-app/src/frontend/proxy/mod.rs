//! A proxy on loopback that leads to chosen services, and nowhere else (design D44).
//!
//! It runs in the command's process, as a client of the node. It has no code that resolves a name or dials an IP address.

mod gate;
mod headers;
mod http;
mod interim;
mod password;
mod refusal;
mod socks;
#[cfg(test)]
mod tests;
mod upstream;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fast_socks5::consts::SOCKS5_VERSION;
use neblo_client::{Node, Reason, StateKind};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};
use tokio_util::either::Either;

use self::{gate::Gate, password::Password, refusal::Refusal, upstream::Upstream};
use super::output::Output;
use crate::{
    formats::codes::service::ServiceAddress,
    problem::{Code, Problem},
    streams::{
        local_users::is_from_own_user,
        transfer::RateLimiter,
        tunnel::{LocalStream, Rates, bind_localhost, forward_stream},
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
    node: Node,
    gate: Gate,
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
        let password = (!knows_users).then(Password::generate);
        // A program sends further requests on its open streams. The user's consent turns the pause off.
        let node = node.clone().with_pause_of_open_streams();
        let services = services.iter().map(|service| Upstream::new(node.clone(), service, out)).collect();
        Ok(Self { listener, address, node, gate: Gate { password, services, reported: Mutex::default(), out } })
    }

    /// A browser cannot send a password to a SOCKS proxy. And it is no news that it asks for other hosts, or gives up a request.
    pub(super) fn adapt_to_browser(mut self) -> Self {
        self.gate.password = None;
        self.gate.reported.get_mut().extend([Refusal::UnknownHost, Refusal::IpAddress, Refusal::Malformed]);
        self
    }

    pub(super) fn to_url(&self, scheme: &str) -> String {
        let credentials = self.gate.password.as_ref().map(|password| password.to_credentials() + "@");
        format!("{scheme}://{}{}", credentials.unwrap_or_default(), self.address)
    }

    /// Dials its services now. Otherwise, the first request to each does that.
    pub(super) async fn dial_services(&self) -> Result<(), Problem> {
        for service in &self.gate.services {
            service.connect().await?;
        }
        Ok(())
    }

    /// Dropping the future resets all connections.
    pub(super) async fn serve(self) -> Infallible {
        let proxy = Arc::new(self);
        let mut connections = JoinSet::new();
        let mut idle_checks = interval(IDLE_CHECK_INTERVAL);
        let mut reporting = std::pin::pin!(proxy.report_pauses());
        loop {
            tokio::select! {
                never = &mut reporting => return never,
                accepted = proxy.listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((socket, client)) => drop(connections.spawn(proxy.clone().serve_connection(socket, client))),
                    Err(error) => {
                        tracing::debug!(target: "neblo", %error, "the proxy cannot accept a connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_ended) = connections.join_next() => {}
                _ = idle_checks.tick() => proxy.gate.services.iter().for_each(Upstream::release_if_idle),
            }
        }
    }

    /// Says at once why requests wait. A dial says it only after a minute, and an open stream never.
    async fn report_pauses(&self) -> Infallible {
        let mut states = self.node.states();
        let mut is_paused = false;
        while let Ok(state) = states.next().await {
            let news = match state.kind {
                StateKind::TooFewPeople if !is_paused => {
                    "warning: too few are online to hide you, so requests wait until there are 4; --allow-weak goes on among fewer"
                }
                StateKind::Ready if is_paused => "requests go on",
                _ => continue,
            };
            is_paused = !is_paused;
            self.gate.out.say(news);
        }
        std::future::pending().await
    }

    async fn serve_connection(self: Arc<Self>, mut socket: TcpStream, client: SocketAddr) -> io::Result<()> {
        let is_stranger = is_from_own_user(client, self.address, None).await == Some(false);
        let mut first = [0];
        if is_stranger {
            // A program that has only checked the port is gone, and so has no user any more.
            if socket.try_read(&mut first).ok() != Some(0) {
                self.gate.report(Refusal::OtherUser);
            }
            return Ok(());
        }
        socket.set_nodelay(true)?;
        timeout(HANDSHAKE_TIMEOUT, socket.peek(&mut first)).await??;
        let tunnel = if first == [SOCKS5_VERSION] {
            socks::serve(&mut socket, &self.gate).await?.map(|(service, stream)| (service, Either::Left(stream)))
        } else {
            // Half an answer must not look like a whole one.
            socket.set_reset_on_close(true);
            // Behind `CONNECT`, a program may send all its bytes and their end at once.
            let tunnel = http::serve(&mut socket, &self.gate, first == *b"C").await?;
            socket.set_reset_on_close(false);
            tunnel
        };
        let Some((service, stream)) = tunnel else { return Ok(()) };
        // The node applies the user's limits.
        let rates = Rates { upload: RateLimiter::new(None), download: RateLimiter::new(None) };
        forward_stream(stream, Box::new(socket), &rates).await.inspect_err(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                service.report_break();
            }
        })
    }
}

impl From<neblo_client::Error> for Problem {
    fn from(error: neblo_client::Error) -> Self {
        let problem = |code| Self::new(code, error.to_string());
        match error.reason() {
            Reason::NotRunning => problem(Code::NotRunning),
            Reason::Invalid => problem(Code::Usage),
            Reason::NodeTooOld | Reason::Forbidden | Reason::Limit => problem(Code::Failed),
            Reason::NotFound => problem(Code::NotFound).hint("ask whether the service and its computer are on; an exposed port may wait for two hours after its node's start"),
            Reason::TooFewPeople => problem(Code::Unreachable).hint("wait for more friends, or add --allow-weak"),
            _ => problem(Code::Unreachable).hint("check the link, and `neblo status`"),
        }
    }
}
