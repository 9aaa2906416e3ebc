//! Accepts connections, and listens again after a restart of the node.

use std::convert::Infallible;
use std::fmt;

use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;
use crate::error::{Error, Reason};
use crate::http::{Api, RECONNECT_PAUSE, read_field};
use crate::pending::PendingCall;
use crate::stream::Stream;
use crate::subscription::Subscription;

/// How a listener or a caller pauses while fewer than four people are online, because the other end could then identify it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Pause {
    /// A listener takes no new caller, and a caller opens no new stream. All that is open goes on.
    #[default]
    NewCallers,
    /// Open connections pause too.
    AllTraffic,
}

/// Options for [`Node::listen_with`](crate::Node::listen_with).
#[derive(Clone, Debug, Default)]
pub struct ListenOptions {
    pub(crate) is_unlisted: bool,
    pub(crate) pause: Option<Pause>,
}

impl ListenOptions {
    /// Returns the options of a listener that pauses in this way, whatever the user has agreed to.
    pub fn waiting(pause: Pause) -> Self {
        Self { pause: Some(pause), ..Self::default() }
    }

    /// Hides the name, and lets only those connect who have the address.
    #[must_use]
    pub fn unlisted(self) -> Self {
        Self { is_unlisted: true, ..self }
    }
}

/// The id is the node's name for the listener. It changes with each restart.
#[derive(Clone)]
enum Status {
    Waiting,
    Ready { id: String },
    Failed(Error),
}

/// Accepts anonymous connections. It waits while the node is off. Dropping it refuses new callers, and its connections go on.
pub struct Listener {
    api: Api,
    address: String,
    status: watch::Receiver<Status>,
    next_connection: PendingCall<Connection>,
    next_stream: PendingCall<Stream>,
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}

impl Listener {
    pub(crate) async fn start(api: &Api, request: Value) -> Result<Self, Error> {
        let mut events = Subscription::new(api, "/v1/listen", request);
        let first = events.read_event().await?;
        let address = read_field(&first, "address")?;
        let (sender, status) = watch::channel(Status::Waiting);
        tokio::spawn(async move {
            tokio::select! {
                Err(error) = follow_status(events, first, &sender) => drop(sender.send_replace(Status::Failed(error))),
                () = sender.closed() => {}
            }
        });
        Ok(Self {
            api: api.clone(),
            address,
            status,
            next_connection: PendingCall::new(),
            next_stream: PendingCall::new(),
        })
    }

    /// Returns the address that callers dial.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Waits until others can dial it for the first time since the node's start. It has no deadline.
    pub async fn ready(&self) -> Result<(), Error> {
        wait_for_id(&mut self.status.clone()).await.map(drop)
    }

    /// Waits for the next connection. Dropping the future loses none.
    pub async fn accept(&mut self) -> Result<Connection, Error> {
        let api = self.api.clone();
        let call = move |request| Connection::request(api.clone(), "/v1/accept", request);
        self.next_connection.resume_or_start(call_across_restarts(self.status.clone(), call)).await
    }

    /// Waits for the next stream of any caller. Use it in place of [`accept`](Self::accept). Dropping the future loses none.
    pub async fn accept_stream(&mut self) -> Result<Stream, Error> {
        let api = self.api.clone();
        let call = move |request| Stream::request(api.clone(), "/v1/streams/accept", request, CancellationToken::new());
        self.next_stream.resume_or_start(call_across_restarts(self.status.clone(), call)).await.map(Stream::claim)
    }
}

async fn follow_status(
    mut events: Subscription,
    mut listening: Value,
    status: &watch::Sender<Status>,
) -> Result<Infallible, Error> {
    loop {
        match events.next().await? {
            None => drop(status.send_replace(Status::Waiting)),
            Some(event) if event["event"] == "ready" => {
                drop(status.send_replace(Status::Ready { id: read_field(&listening, "id")? }))
            }
            Some(event) if event["event"] == "listening" => {
                if event["address"] != listening["address"] {
                    return Err(Error::new(
                        Reason::Ended,
                        "the node has a new identity, so the listener has lost its address",
                    ));
                }
                listening = event;
            }
            Some(_) => {}
        }
    }
}

async fn wait_for_id(status: &mut watch::Receiver<Status>) -> Result<String, Error> {
    match status.wait_for(|status| !matches!(status, Status::Waiting)).await.as_deref() {
        Ok(Status::Ready { id }) => Ok(id.clone()),
        Ok(Status::Failed(error)) => Err(error.clone()),
        _ => Err(Error::stopped()),
    }
}

async fn call_across_restarts<T, C: Future<Output = Result<T, Error>>>(
    mut status: watch::Receiver<Status>,
    call: impl Fn(Value) -> C,
) -> Result<T, Error> {
    loop {
        let id = wait_for_id(&mut status).await?;
        match call(json!({ "id": id })).await {
            Err(error) if matches!(error.reason(), Reason::NotRunning | Reason::Ended) => {}
            result => return result,
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}
