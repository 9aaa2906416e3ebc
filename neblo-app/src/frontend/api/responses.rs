//! The responses that commands and the page share: errors, and streams of events.

use std::marker::PhantomData;
use std::task::{Poll, ready};

use axum::{
    Json,
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use futures::{FutureExt, Stream, StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::hints::ApiProblem;
use crate::node::programs::EventStream;
use crate::problem::{Code, NodeProblem, ProgramProblem, Reason};
use crate::tasks;

/// Events that wait for a slow reader.
const MAX_EVENTS: usize = 64;
/// Events that are ready share a chunk until it has so many bytes. Each chunk wakes the reader, and costs it as much as several events.
const FULL_CHUNK: usize = 8 * 1024;

/// One JSON value, or a failure.
pub(super) type Answer<T> = Result<Json<T>, ErrorResponse>;

/// A stream of events, one JSON object a line.
pub(super) struct Events<E>(Body, PhantomData<fn() -> E>);

impl<E: Serialize + Send + 'static> Events<E> {
    fn new(events: impl Stream<Item = Result<E, ErrorResponse>> + Send + Unpin + 'static) -> Self {
        let mut events = events.fuse();
        let chunks = stream::poll_fn(move |context| {
            let mut chunk = Vec::new();
            while chunk.len() < FULL_CHUNK {
                match events.poll_next_unpin(context) {
                    Poll::Ready(Some(Ok(event))) => serde_json::to_writer(&mut chunk, &event)?,
                    Poll::Ready(Some(Err(failure))) => {
                        serde_json::to_writer(&mut chunk, &ErrorEvent::Error(*failure.error))?
                    }
                    _ if !chunk.is_empty() => break,
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending => return Poll::Pending,
                }
                chunk.push(b'\n');
            }
            Poll::Ready(Some(serde_json::Result::Ok(chunk)))
        });
        Self(Body::from_stream(chunks), PhantomData)
    }
}

impl<E> IntoResponse for Events<E> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/x-ndjson")], self.0).into_response()
    }
}

/// The response to a failed request.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ErrorResponse {
    pub(super) error: Box<ApiProblem>,
}

/// The last line of a stream that has failed.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(super) enum ErrorEvent {
    Error(ApiProblem),
}

impl<P: Into<NodeProblem>> From<P> for ErrorResponse {
    fn from(problem: P) -> Self {
        Self { error: Box::new(problem.into().into()) }
    }
}

impl From<ProgramProblem> for ErrorResponse {
    fn from(problem: ProgramProblem) -> Self {
        Self { error: Box::new(problem.into()) }
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response {
        let status = match self.error.problem.code {
            _ if self.error.reason == Some(Reason::Forbidden) => StatusCode::FORBIDDEN,
            _ if self.error.reason == Some(Reason::Limit) || self.error.retry_after_ms.is_some() => {
                StatusCode::TOO_MANY_REQUESTS
            }
            Code::Usage => StatusCode::BAD_REQUEST,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Unreachable => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let retry_after = self.error.retry_after_ms.map(|wait| [(header::RETRY_AFTER, wait.div_ceil(1_000))]);
        (status, retry_after, Json(self)).into_response()
    }
}

/// Runs `work` and streams its events. The channel closes when the reader disconnects.
pub(super) fn stream_events<E, W>(work: impl FnOnce(mpsc::Sender<E>) -> W) -> Events<E>
where
    E: Serialize + Send + 'static,
    W: Future<Output = Result<(), NodeProblem>> + Send + 'static,
{
    stream_worded_events(|_| {}, work)
}

/// Does the same, and lets `word` change each event for its reader.
pub(super) fn stream_worded_events<E, W>(word: fn(&mut E), work: impl FnOnce(mpsc::Sender<E>) -> W) -> Events<E>
where
    E: Serialize + Send + 'static,
    W: Future<Output = Result<(), NodeProblem>> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(MAX_EVENTS);
    let (mut work, mut failure) = (Some(tasks::spawn(work(sender))), None);
    let events = stream::poll_fn(move |context| {
        if let Some(Poll::Ready(ended)) = work.as_mut().map(|work| work.poll_unpin(context)) {
            (work, failure) = (None, ended.ok().and_then(Result::err));
            if failure.is_some() {
                // Other tasks may still hold senders.
                receiver.close();
            }
        }
        match ready!(receiver.poll_recv(context)) {
            Some(mut event) => {
                word(&mut event);
                Poll::Ready(Some(Ok(event)))
            }
            None if work.is_some() => Poll::Pending,
            None => Poll::Ready(failure.take().map(|problem| Err(problem.into()))),
        }
    });
    Events::new(events)
}

/// Streams events that are made only when the reader has room for them.
pub(super) fn forward_events<E: Serialize + Send + 'static>(events: EventStream<E>) -> Events<E> {
    Events::new(events.map(|event| event.map_err(ErrorResponse::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_events_share_a_chunk_and_none_waits_for_a_later_one() {
        let long = "x".repeat(FULL_CHUNK);
        let texts = ["a", "b", &long, "c"].map(|text| Ok(text.to_owned()));
        let Events(body, _) = Events::new(stream::iter(texts).chain(stream::pending()));
        let mut chunks = body.into_data_stream();
        assert_eq!(chunks.next().await.unwrap().unwrap(), format!("\"a\"\n\"b\"\n\"{long}\"\n"));
        assert_eq!(chunks.next().await.unwrap().unwrap(), "\"c\"\n");
        assert!(chunks.next().now_or_never().is_none());
    }
}
