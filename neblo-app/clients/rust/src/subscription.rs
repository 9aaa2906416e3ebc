//! A long call that begins again after a restart of the node.

use std::fmt;

use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use crate::error::{Error, Reason};
use crate::http::{Api, Events, RECONNECT_PAUSE};

pub(crate) struct Subscription {
    api: Api,
    path: &'static str,
    /// The request for the next beginning.
    pub(crate) request: Value,
    events: Option<Events>,
    /// When to try again, while the node is off.
    retry_at: Option<Instant>,
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}

impl Subscription {
    pub(crate) fn new(api: &Api, path: &'static str, request: Value) -> Self {
        Self { api: api.clone(), path, request, events: None, retry_at: None }
    }

    /// Waits for the next event. It returns `None` once for each time that the node has gone.
    pub(crate) async fn next(&mut self) -> Result<Option<Value>, Error> {
        loop {
            match self.read_event().await {
                Err(error) if error.reason() == Reason::NotRunning => {
                    if self.retry_at.replace(Instant::now() + RECONNECT_PAUSE).is_none() {
                        return Ok(None);
                    }
                }
                event => {
                    self.retry_at = None;
                    return event.map(Some);
                }
            }
        }
    }

    /// Waits for the next event, and fails if the node is off.
    pub(crate) async fn read_event(&mut self) -> Result<Value, Error> {
        if let Some(at) = self.retry_at {
            sleep_until(at).await;
        }
        let events = match &mut self.events {
            Some(events) => events,
            closed => closed.insert(self.api.open_events(self.path, &self.request).await?),
        };
        events.next().await.inspect_err(|_| self.events = None)
    }
}
