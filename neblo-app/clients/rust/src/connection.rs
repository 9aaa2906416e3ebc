//! A program's end of a connection.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Reason};
use crate::http::{Api, Events, read_field};
use crate::pending::PendingCall;
use crate::stream::Stream;

/// `None` while the connection is open.
type Outcome = Option<Result<(), Error>>;

/// A connection's byte counts so far, and the round trip of its path. The counts cover all streams, with their framing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionStats {
    /// Bytes that have left your node.
    pub sent_bytes: u64,
    /// Bytes that have arrived at your node, read or not.
    pub received_bytes: u64,
    /// The moving average of the round trip. `None` until the present path is measured.
    pub rtt: Option<Duration>,
}

/// An encrypted connection between two programs that do not know each other. Cheap to clone.
///
/// It outlives its relays, but not a restart of either node. It closes by itself once all its clones and streams are dropped.
#[derive(Clone, Debug)]
pub struct Connection {
    api: Api,
    id: Arc<str>,
    /// Tells its streams to take no more bytes.
    closing: CancellationToken,
    /// The node holds the connection while a receiver is left.
    outcome: watch::Receiver<Outcome>,
    accepting: Arc<Mutex<PendingCall<Stream>>>,
}

impl Connection {
    /// Dials or accepts.
    pub(crate) async fn request(api: Api, path: &str, request: Value) -> Result<Self, Error> {
        let mut events = api.open_events(path, &request).await?;
        let id = read_field::<String>(&events.next().await?, "id")?.into();
        let (sender, outcome) = watch::channel(None);
        tokio::spawn(async move {
            tokio::select! {
                end = wait_for_end(&mut events) => drop(sender.send_replace(Some(end))),
                () = sender.closed() => {}
            }
            sender.closed().await;
        });
        Ok(Self { api, id, closing: CancellationToken::new(), outcome, accepting: Arc::new(PendingCall::new().into()) })
    }

    fn request_stream(&self, path: &'static str) -> impl Future<Output = Result<Stream, Error>> + use<> {
        Stream::request(self.api.clone(), path, json!({ "id": *self.id }), self.closing.clone())
    }

    /// Opens a stream, without a round trip to the other end. The call waits while you hold 256 streams of this connection.
    pub async fn open_stream(&self) -> Result<Stream, Error> {
        self.request_stream("/v1/streams/open").await.map(Stream::claim)
    }

    /// Waits for the next stream that the other end opens. Dropping the future loses none.
    pub async fn accept_stream(&self) -> Result<Stream, Error> {
        let call = self.request_stream("/v1/streams/accept");
        self.accepting.lock().await.resume_or_start(call).await.map(Stream::claim)
    }

    /// Returns whether it has lost its path, and waits for another one.
    pub async fn is_resuming(&self) -> Result<bool, Error> {
        self.api.call("/v1/resuming", &json!({ "id": *self.id })).await
    }

    /// Returns its round trip, and the bytes that it has carried.
    pub async fn stats(&self) -> Result<ConnectionStats, Error> {
        let answer: Value = self.api.call("/v1/stats", &json!({ "id": *self.id })).await?;
        let rtt_ms: Option<f64> = read_field(&answer, "rtt_ms")?;
        Ok(ConnectionStats {
            sent_bytes: read_field(&answer, "sent_bytes")?,
            received_bytes: read_field(&answer, "received_bytes")?,
            rtt: rtt_ms.and_then(|milliseconds| Duration::try_from_secs_f64(milliseconds / 1_000.0).ok()),
        })
    }

    /// Returns whether it has ended, or is closing.
    pub fn is_closed(&self) -> bool {
        self.closing.is_cancelled() || self.outcome.borrow().is_some()
    }

    /// Closes the connection, and waits until the other end has all bytes that you wrote. Unfinished streams break.
    ///
    /// It waits while bytes move, and up to 60 s more. It fails if any may be lost. If you drop the future, the connection still closes.
    pub async fn close(&self) -> Result<(), Error> {
        self.closing.cancel();
        let connection = self.clone();
        let closing = tokio::spawn(async move { connection.request_close().await });
        closing.await.map_err(|_| Error::stopped())?
    }

    async fn request_close(&self) -> Result<(), Error> {
        self.api.call("/v1/close", &json!({ "id": *self.id })).await
    }

    /// Waits until the connection has ended. It fails unless an end has closed it in order.
    pub async fn wait_until_closed(&self) -> Result<(), Error> {
        let mut outcome = self.outcome.clone();
        let outcome = outcome.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome.ok_or_else(Error::stopped)?
    }
}

async fn wait_for_end(events: &mut Events) -> Result<(), Error> {
    loop {
        match events.next().await?["event"].as_str() {
            Some("closed") => return Ok(()),
            Some("broken") => return Err(Error::new(Reason::Aborted, "the anonymous connection broke")),
            _ => {}
        }
    }
}
