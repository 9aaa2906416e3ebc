//! Sends shared files and thumbnails to a browser or player. Each gets a fixed media type that runs no script.

use std::ops::Range;

use axum::{
    Json,
    body::Body,
    extract::{Query, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use futures::{StreamExt, TryStreamExt, stream};
use http_range_header::{
    SyntacticallyCorrectRange::{FromLast, FromStart, Indexed},
    parse_range_header,
};
use serde::Deserialize;

use super::responses::{Answer, ErrorResponse};
use crate::{
    formats::media::{choose_media_type, is_playlist},
    node::Service,
    problem::NodeProblem,
};

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ViewRequest {
    /// A link, which a path may follow.
    target: String,
}

/// The headers `Range` and `If-Range` of a request.
pub(super) struct RequestedRange {
    range: Option<HeaderValue>,
    condition: Option<HeaderValue>,
}

impl RequestedRange {
    /// Returns `None` for the whole file, and an empty range if the file has none of the wanted bytes.
    fn choose(&self, tag: &str, len: u64) -> Option<Range<u64>> {
        // A server may ignore a header that it cannot read, or that has several ranges.
        let header = self.range.as_ref().filter(|_| self.condition.as_ref().is_none_or(|it| it == tag))?;
        let [wanted] = parse_range_header(header.to_str().ok()?).ok()?.into_ranges()[..] else { return None };
        Some(match wanted {
            FromLast(count) => len.saturating_sub(count)..len,
            Indexed(start, last) => start..last.saturating_add(1).min(len),
            FromStart(start) => start..len,
        })
    }
}

impl<S: Sync> axum::extract::FromRequestParts<S> for RequestedRange {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut axum::http::request::Parts, _: &S) -> Result<Self, Self::Rejection> {
        let read = |name| parts.headers.get(name).cloned();
        Ok(Self { range: read(header::RANGE), condition: read(header::IF_RANGE) })
    }
}

/// The bytes of a file, or of a range of it.
pub(super) struct Media(Response);

impl IntoResponse for Media {
    fn into_response(self) -> Response {
        self.0
    }
}

fn write_headers(media_type: &'static str) -> HeaderMap {
    let all = [(header::CONTENT_TYPE, media_type), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    all.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))).collect()
}

/// The calls that the page serves at an origin of their own.
#[cfg(feature = "page")]
pub(crate) fn build_media_router(service: Service) -> axum::Router {
    use super::requests::get;
    axum::Router::new()
        .route("/v1/view", get(view))
        .route("/v1/thumbnail", get(thumbnail))
        .route("/v1/picture", get(picture))
        .with_state(service)
}

pub(super) async fn view(
    State(service): State<Service>,
    Query(ViewRequest { target }): Query<ViewRequest>,
    wanted: RequestedRange,
) -> Result<Media, ErrorResponse> {
    let view = service.downloads.find_view(&target).await?;
    let refuse = || NodeProblem::usage("a file of this kind is only saved, not shown");
    let (media_type, len) = (choose_media_type(&view.link.name).ok_or_else(refuse)?, view.link.len);
    let tag = format!("\"{}\"", hex::encode(view.link.root));
    let range = wanted.choose(&tag, len);
    if range.as_ref().is_some_and(Range::is_empty) {
        let refusal = ErrorResponse::from(NodeProblem::usage(format!("the file has only {len} bytes")));
        let place = [(header::CONTENT_RANGE, format!("bytes */{len}"))];
        return Ok(Media((StatusCode::RANGE_NOT_SATISFIABLE, place, refusal).into_response()));
    }
    let sent = range.clone().unwrap_or(0..len);
    let mut pieces = Box::pin(service.downloads.read_view(view.clone(), range.clone())?);
    // Until the first bytes have come, a failure can still be the answer.
    let first = pieces.try_next().await?;
    if media_type.starts_with("video/") || media_type.starts_with("audio/") {
        let beginning = Box::pin(service.downloads.read_view(view, Some(0..1024))?).try_next().await?;
        if beginning.is_some_and(|bytes| is_playlist(&bytes)) {
            return Err(refuse().into());
        }
    }
    let body = Body::from_stream(
        stream::iter(first.map(Ok)).chain(pieces).map_err(|problem| std::io::Error::other(problem.message)),
    );
    let head = (write_headers(media_type), [(header::CONTENT_LENGTH, sent.end.saturating_sub(sent.start))]);
    let place = range
        .map(|range| [(header::CONTENT_RANGE, format!("bytes {}-{}/{len}", range.start, range.end.saturating_sub(1)))]);
    let status = if place.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    Ok(Media(
        (status, head.0, head.1, [(header::ETAG, tag), (header::ACCEPT_RANGES, "bytes".to_owned())], place, body)
            .into_response(),
    ))
}

pub(super) async fn thumbnail(
    State(service): State<Service>,
    Query(ViewRequest { target }): Query<ViewRequest>,
) -> Result<Media, ErrorResponse> {
    Ok(Media((write_headers("image/jpeg"), service.downloads.read_thumbnail(&target).await?).into_response()))
}

pub(super) async fn picture(
    State(service): State<Service>,
    Query(ViewRequest { target }): Query<ViewRequest>,
) -> Result<Media, ErrorResponse> {
    Ok(Media((write_headers("image/jpeg"), service.downloads.read_picture(&target).await?).into_response()))
}

pub(super) async fn list_times(
    State(service): State<Service>,
    Json(target): Json<String>,
) -> Answer<Vec<(String, i64)>> {
    Ok(Json(service.downloads.list_times_taken(&target).await?))
}

pub(super) async fn measure_cache(State(service): State<Service>) -> Answer<usize> {
    Ok(Json(service.downloads.measure_cache()))
}

pub(super) async fn empty_cache(State(service): State<Service>) -> Answer<()> {
    Ok(Json(service.downloads.forget_viewed().await?))
}
