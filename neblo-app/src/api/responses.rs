//! The responses that commands and the page share: errors, and streams of events.

use std::convert::Infallible;

use axum::{
    Json,
    body::{Body, Bytes},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::problem::{Code, ErrorObject, Problem};
use crate::tasks;

/// Events that wait for a slow reader.
const MAX_EVENTS: usize = 64;

/// The response to a failed request.
pub(crate) struct ErrorResponse(Problem);

impl From<Problem> for ErrorResponse {
    fn from(problem: Problem) -> Self {
        Self(problem)
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response {
        let status = match self.0.code {
            Code::Usage => StatusCode::BAD_REQUEST,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Unreachable => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Json(ErrorObject { error: self.0 })).into_response()
    }
}

/// Runs `work` and streams its events, one JSON object a line. The channel closes when the reader disconnects.
pub(super) fn stream_events<E, W>(error: fn(Problem) -> E, work: impl FnOnce(mpsc::Sender<E>) -> W) -> Response
where
    E: Serialize + Send + 'static,
    W: Future<Output = Result<(), Problem>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(MAX_EVENTS);
    let work = work(sender.clone());
    tasks::spawn(async move {
        if let Err(problem) = work.await {
            let _reader_gone = sender.send(error(problem)).await;
        }
    });
    let body = futures::stream::unfold(receiver, async |mut receiver: mpsc::Receiver<E>| {
        let mut line = serde_json::to_vec(&receiver.recv().await?).ok()?;
        line.push(b'\n');
        Some((Ok::<_, Infallible>(Bytes::from(line)), receiver))
    });
    ([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(body)).into_response()
}
