//! Makes the services of other nodes available at local addresses.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use neblo_protocol::interface::Consent;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::io::InspectWriter;

use super::{client::Choices, server::Counted};
use crate::{
    formats::codes::{connect::ConnectLink, service::ServiceAddress},
    model::{ConnectEvent, ConnectRequest},
    node::tunnels::Tunnels,
    problem::{Code, NextStep, NodeProblem},
    streams::tunnel::{Endpoint, Listener, LocalStream, StreamState, forward},
};

/// Most connections of one `neblo connect`. Further ones wait.
const MAX_CONNECTIONS: usize = 1_024;
/// Pause after a connection could not be accepted.
const PAUSE: Duration = Duration::from_millis(200);
const OPEN_TO_ALL_USERS: &str =
    "this system does not tell who connects to a port, so other users of this computer can use it too";

impl Tunnels {
    /// Opens the service of a link at a local address. It closes when the reader of `events` has gone.
    pub(crate) async fn connect(
        &self,
        request: ConnectRequest,
        events: mpsc::Sender<ConnectEvent>,
    ) -> Result<(), NodeProblem> {
        let link = request.link.parse::<ServiceAddress>()?.to_link(&self.node.config().network);
        let at: Endpoint = request.at.parse()?;
        let guest = request.user;
        if guest.is_some() && at.port().is_none() {
            return Err(
                NodeProblem::usage("another user can be let in only at a port").advise("name a port, as in 9090")
            );
        }
        let cannot = |error| explain_no_listener(&at, &error);
        let listener = at.listen().await.map_err(cannot)?;
        let at = listener.endpoint().map_err(cannot)?.to_string();
        let consent =
            if request.allow_weak { Some(Arc::new(Consent::name(&self.node.watcher.company()))) } else { None };
        let choices = Choices { consent, pause: request.pause.unwrap_or_default() };
        // Tells the user at once if nobody exposes it.
        self.check_service(&link, &choices).await?;
        if let Some(message) = self.node.check_anonymity().await? {
            let _reader_gone = events.send(ConnectEvent::Warning { message }).await;
        }
        if !listener.is_private().await.map_err(cannot)? {
            let _reader_gone = events.send(ConnectEvent::Warning { message: OPEN_TO_ALL_USERS.to_owned() }).await;
        }
        let _reader_gone = events.send(ConnectEvent::Listening { at }).await;
        if request.once {
            return tokio::select! {
                ended = self.forward_first(&link, &choices, listener, guest) => ended,
                () = events.closed() => Ok(()),
            };
        }
        let (room, mut forwarding) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), JoinSet::new());
        loop {
            // Without a permit, further connections wait in the system's queue.
            let accept = async {
                let permit = room.clone().acquire_owned().await;
                (permit, listener.accept().await)
            };
            let (permit, accepted) = tokio::select! {
                accepted = accept => accepted,
                () = events.closed() => return Ok(()),
            };
            while forwarding.try_join_next().is_some() {}
            let Ok(caller) =
                accepted.inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot accept a connection"))
            else {
                // Most likely, the process has too many open files.
                self.node.handle().clock().sleep(PAUSE).await;
                continue;
            };
            let (tunnels, link, events, choices) = (self.clone(), link.clone(), events.clone(), choices.clone());
            forwarding.spawn(async move {
                let _permit = permit;
                let Some(local) = caller.admit(guest).await else {
                    let _full = events.try_send(ConnectEvent::Failed(explain_other_user().into()));
                    return;
                };
                if let Err(problem) = tunnels.forward(&link, &choices, local).await {
                    tracing::debug!(target: "neblo", %problem, "a connection to a service failed");
                    tunnels.kept.record_connection(&link, Some(problem.clone()));
                    // Many connections may fail for one reason, so some reports may be lost.
                    let _full = events.try_send(ConnectEvent::Failed(problem.into()));
                }
            });
        }
    }

    /// Forwards the first connection to `listener` and no other. Fails if it breaks, because a Unix socket cannot show that.
    async fn forward_first(
        &self,
        link: &ConnectLink,
        choices: &Choices,
        listener: Listener,
        guest: Option<u32>,
    ) -> Result<(), NodeProblem> {
        let local = loop {
            let accepted = listener.accept().await;
            let caller =
                accepted.map_err(|error| NodeProblem::failed(format!("cannot accept the connection: {error}")))?;
            if let Some(local) = caller.admit(guest).await {
                break local;
            }
        };
        drop(listener);
        self.forward(link, choices, local).await?.map_err(|_| explain_break(StreamState::Open, true))
    }

    /// Forwards a local connection. Fails if the service cannot be reached or breaks the connection. If the local program breaks it,
    /// the inner result is an error.
    async fn forward(
        &self,
        link: &ConnectLink,
        choices: &Choices,
        local: Box<dyn LocalStream>,
    ) -> Result<io::Result<()>, NodeProblem> {
        let _counted = Counted::new(&self.open.connections);
        local.set_reset_on_close(true);
        let (tunnel, connection) = self.open_connection(link, choices).await?;
        let has_answered = Arc::<AtomicBool>::default();
        let (answered, kept, link) = (has_answered.clone(), self.kept.clone(), link.clone());
        let local = InspectWriter::new(local, move |_: &[u8]| {
            if !answered.swap(true, Ordering::Relaxed) {
                kept.record_connection(&link, None);
            }
        });
        let Err(error) = forward(connection, Box::new(local), &self.rates).await else { return Ok(Ok(())) };
        tracing::debug!(target: "neblo", %error, "a connection to a service broke");
        match error.kind() {
            // Only the tunnel returns these.
            ErrorKind::UnexpectedEof | ErrorKind::WriteZero | ErrorKind::InvalidData => {
                Err(explain_break(tunnel.state(), has_answered.load(Ordering::Relaxed)))
            }
            _ => Ok(Err(error)),
        }
    }
}

impl<F: FnMut(&[u8]) + Send> LocalStream for InspectWriter<Box<dyn LocalStream>, F> {
    fn reset(&self) {
        self.get_ref().reset();
    }

    fn set_reset_on_close(&self, resets: bool) {
        self.get_ref().set_reset_on_close(resets);
    }
}

/// Explains a refused local connection. The system no longer tells whose it is once its program has closed it.
fn explain_other_user() -> NodeProblem {
    NodeProblem::failed("refused a connection of another user, or of a program that had closed it already")
        .next(NextStep::AdmitUser)
}

/// Explains a broken connection. A service that is not running breaks it before it has answered.
pub(super) fn explain_break(state: StreamState, has_answered: bool) -> NodeProblem {
    let broken = |message| NodeProblem::new(Code::Unreachable, message);
    match state {
        StreamState::Ended => {
            broken("the other node has ended the connection: it was stopped, or no longer exposes the service")
                .next(NextStep::AskAboutService)
        }
        StreamState::Cut => {
            broken("the path to the service broke, and the node found no other one").advise("try again later")
        }
        StreamState::Open if has_answered => {
            broken("the connection to the service broke").advise("data may be missing: try again")
        }
        StreamState::Open => {
            broken("the connection broke before the service sent anything").next(NextStep::AskAboutService)
        }
    }
}

/// Explains why the node cannot listen at an address.
fn explain_no_listener(at: &Endpoint, error: &io::Error) -> NodeProblem {
    let hint = match (at, error.kind()) {
        (Endpoint::Unix(_), ErrorKind::NotFound) => "create the folder, or choose another one",
        (Endpoint::Unix(_), ErrorKind::InvalidInput) => "choose a shorter path",
        (Endpoint::Unix(_), _) => "choose another path",
        (_, ErrorKind::InvalidInput | ErrorKind::AddrNotAvailable) => "give only a port, as in 9090",
        _ => "choose another port; 0 takes a free one",
    };
    NodeProblem::usage(format!("cannot listen at {at}: {error}")).advise(hint)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::net::TcpListener;
    use tokio::time::timeout;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;
    use crate::{
        node::tests::node,
        streams::tunnel::tests::{accept, open_tunnel},
    };

    /// Connects to a service that sends `answer` and then breaks the connection. Returns what the user sees.
    async fn break_after(answer: &[u8]) -> crate::problem::Problem {
        let dir = tempfile::tempdir().unwrap();
        let node = node(dir.path()).await;
        let tunnels = &node.service.tunnels;
        let link = ConnectLink { network: tunnels.node.config().network.clone(), key: [1; 32], password: [2; 16] };
        let (here, there) = duplex(1024);
        let consent = Consent::name(&tunnels.node.watcher.company());
        let choices = Choices { consent: Some(Arc::new(consent)), ..Choices::default() };
        tunnels.open.for_address(ServiceAddress::from(link.clone()).address, &choices).unwrap().lock().await.tunnel =
            Some(open_tunnel(here.compat()));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (to, rates) = (Endpoint::Tcp(listener.local_addr().unwrap()), tunnels.rates.clone());
        let serving = accept(there.compat(), |connection| {
            let (to, rates) = (to.clone(), rates.clone());
            crate::tasks::spawn(async move { forward(connection, to.connect().await?, &rates).await });
        });
        let request = ConnectRequest {
            link: link.to_string(),
            at: "0".into(),
            allow_weak: true,
            once: false,
            pause: None,
            user: None,
        };
        let (sender, mut events) = mpsc::channel(8);
        let using = async {
            let at = loop {
                if let ConnectEvent::Listening { at } = events.recv().await.unwrap() {
                    break at;
                }
            };
            let mut program = at.parse::<Endpoint>().unwrap().connect().await.unwrap();
            let (mut server, _) = listener.accept().await.unwrap();
            server.write_all(answer).await.unwrap();
            program.read_exact(&mut vec![0; answer.len()]).await.unwrap();
            server.set_zero_linger().unwrap();
            drop(server);
            loop {
                if let ConnectEvent::Failed(problem) = events.recv().await.unwrap() {
                    return problem;
                }
            }
        };
        tokio::select! {
            () = serving => panic!("the tunnel ended"),
            ended = tunnels.connect(request, sender) => panic!("{ended:?}"),
            problem = timeout(Duration::from_secs(20), using) => problem.expect("in time"),
        }
    }

    #[tokio::test]
    async fn a_service_that_breaks_before_it_answers_may_not_be_running() {
        assert_eq!(break_after(b"").await, explain_break(StreamState::Open, false).into());
        assert_eq!(break_after(b"half a").await, explain_break(StreamState::Open, true).into());
    }

    #[tokio::test]
    async fn a_socket_that_cannot_open_needs_another_path_and_no_port() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("taken"), "").unwrap();
        let long = "x".repeat(200);
        for (name, expected) in [("none/app.sock", "folder"), ("taken", "another path"), (long.as_str(), "shorter")] {
            let at = Endpoint::Unix(dir.path().join(name));
            let next = explain_no_listener(&at, &at.listen().await.unwrap_err()).next;
            let Some(NextStep::Advice { text: hint }) = next else { panic!("{next:?}") };
            assert!(hint.contains(expected), "{name}: {hint}");
        }
    }
}
