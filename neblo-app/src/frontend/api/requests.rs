//! Checks each request before its handler runs. An unknown field is refused by name, because a misspelt choice would else become its default.
//!
//! [`get`], [`post`] and [`put`] stand in for those of axum. They learn from a handler's arguments which fields it reads.
//!
//! A type in a request must not use `#[serde(flatten)]`, which hides unknown fields. A test tries each object in `openapi.json`.

use std::fmt::Display;

use axum::{
    Json,
    body::{Body, Bytes, to_bytes},
    extract::{FromRequest, Path, Query, Request, State},
    handler::Handler,
    http::{HeaderMap, Uri, header},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::{MethodFilter, MethodRouter, on},
};
use futures::TryStreamExt;
use neblo_behaviour::topic::MAX_POST;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error},
};

use super::{programs::Caller, responses::ErrorResponse, viewing::RequestedRange};
use crate::problem::NodeProblem;

/// Longest request body, except for published content.
pub(super) const MAX_REQUEST: usize = 256 * 1024;
/// The same at the port for tokens. The longest post takes 11 KiB.
pub(super) const MAX_TOKEN_REQUEST: usize = 32 * 1024;
/// Bytes of a longer body that are still read. A client that cannot finish writing would see a broken socket in place of the refusal.
const MAX_DISCARDED: usize = 64 << 20;
/// Most characters of a request that a refusal repeats.
const MAX_QUOTED: usize = 300;
/// Longest refusal of axum that is read.
const MAX_REJECTION: usize = 4096;

macro_rules! methods {
    ($($name:ident $method:ident),*) => {$(
        pub(crate) fn $name<H, Args, S>(handler: H) -> MethodRouter<S>
        where
            H: Handler<Args, S>,
            Args: Arguments + 'static,
            S: Clone + Send + Sync + 'static,
        {
            on(MethodFilter::$method, handler).route_layer(from_fn_with_state(Args::list_checks(), check_request))
        }
    )*};
}

methods!(get GET, post POST, put PUT);

type BodyCheck = fn(&[u8]) -> Result<(), NodeProblem>;

/// The checks of one route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checks {
    query: fn(&Uri) -> Result<(), NodeProblem>,
    /// `None` if the body is content.
    body: Option<BodyCheck>,
}

/// An argument of a handler.
pub(crate) trait Argument {
    fn add_check(_checks: &mut Checks) {}
}

impl<S> Argument for State<S> {}
impl<T> Argument for Path<T> {}
impl<T> Argument for Option<axum::Extension<T>> {}
impl Argument for HeaderMap {}
impl Argument for RequestedRange {}

impl<T: DeserializeOwned> Argument for Query<T> {
    fn add_check(checks: &mut Checks) {
        checks.query = |uri| read_query::<T>(uri).map(drop);
    }
}

impl<T: DeserializeOwned> Argument for Json<T> {
    fn add_check(checks: &mut Checks) {
        checks.body = Some(|bytes| read_json::<T>(bytes).map(drop));
    }
}

impl<T: DeserializeOwned + Default> Argument for OptionalJson<T> {
    fn add_check(checks: &mut Checks) {
        checks.body = Some(|bytes| read_optional::<T>(bytes).map(drop));
    }
}

impl Argument for Body {
    fn add_check(checks: &mut Checks) {
        checks.body = None;
    }
}

impl Argument for Request {
    fn add_check(checks: &mut Checks) {
        checks.body = None;
    }
}

/// All arguments of a handler, after the marker that axum puts first.
pub(crate) trait Arguments {
    fn list_checks() -> Checks;
}

macro_rules! impl_arguments {
    ($($argument:ident)*) => {
        impl<Marker, $($argument: Argument),*> Arguments for (Marker, $($argument,)*) {
            fn list_checks() -> Checks {
                let additions: &[fn(&mut Checks)] = &[$($argument::add_check),*];
                let mut checks = Checks {
                    query: |uri| read_query::<NoFields>(uri).map(drop),
                    body: Some(|bytes| read_optional::<NoFields>(bytes).map(drop)),
                };
                additions.iter().for_each(|add| add(&mut checks));
                checks
            }
        }
    };
}

impl_arguments!();
impl_arguments!(A);
impl_arguments!(A B);
impl_arguments!(A B C);
impl_arguments!(A B C D);

/// The query or body of a route that reads none.
#[derive(Default, Deserialize)]
#[serde(expecting = "no fields")]
struct NoFields {}

/// A body that may be empty or `null`.
pub(crate) struct OptionalJson<T>(pub(crate) T);

impl<T: Default + DeserializeOwned, S: Send + Sync> FromRequest<S> for OptionalJson<T> {
    type Rejection = ErrorResponse;

    async fn from_request(request: Request, state: &S) -> Result<Self, ErrorResponse> {
        Ok(Self(read_optional(&Bytes::from_request(request, state).await.map_err(refuse)?)?))
    }
}

async fn check_request(State(checks): State<Checks>, request: Request, next: Next) -> Result<Response, ErrorResponse> {
    (checks.query)(request.uri())?;
    let (head, mut body) = request.into_parts();
    if let Some(check) = checks.body {
        let has_token = head.extensions.get::<Caller>().is_some();
        let bytes = read_body(body, if has_token { MAX_TOKEN_REQUEST } else { MAX_REQUEST }).await?;
        check(&bytes)?;
        body = bytes.into();
    }
    Ok(convert_rejection(next.run(Request::from_parts(head, body)).await).await)
}

async fn read_body(body: Body, limit: usize) -> Result<Vec<u8>, NodeProblem> {
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    let mut len = 0;
    while len <= MAX_DISCARDED
        && let Some(chunk) = chunks.try_next().await.map_err(refuse)?
    {
        len += chunk.len();
        if len <= limit {
            bytes.extend_from_slice(&chunk);
        }
    }
    if len > limit {
        let (limit, post) = (limit >> 10, MAX_POST >> 10);
        let message = format!("the request is longer than the limit of {limit} KiB; a post has at most {post} KiB");
        return Err(NodeProblem::usage(message).advise("make it shorter"));
    }
    Ok(bytes)
}

/// Gives axum's own refusals, such as that of a wrong content type, the form of all errors.
async fn convert_rejection(response: Response) -> Response {
    let is_text = response.headers().get(header::CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"text/"));
    if !response.status().is_client_error() || !is_text {
        return response;
    }
    let text = to_bytes(response.into_body(), MAX_REJECTION).await.unwrap_or_default();
    ErrorResponse::from(refuse(String::from_utf8_lossy(&text))).into_response()
}

/// A value without unknown fields, at any depth.
struct Known<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Known<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut unknown = None;
        let read = serde_ignored::deserialize(from, |path| {
            // The library writes an `Option` as a step of its own.
            unknown.get_or_insert_with(|| path.to_string().replace("?.", ""));
        });
        // A misspelt field is often missing too. Its wrong name says more.
        unknown.map_or(read.map(Self), |name| Err(D::Error::custom(format!("unknown field `{name}`"))))
    }
}

pub(super) fn read_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, NodeProblem> {
    Json::from_bytes(bytes).map(|Json(Known(value))| value).map_err(explain_rejection)
}

pub(super) fn read_query<T: DeserializeOwned>(uri: &Uri) -> Result<T, NodeProblem> {
    Query::try_from_uri(uri).map(|Query(Known(value))| value).map_err(explain_rejection)
}

fn read_optional<T: DeserializeOwned + Default>(bytes: &[u8]) -> Result<T, NodeProblem> {
    if bytes.trim_ascii().is_empty() { Ok(T::default()) } else { read_json(bytes).map(Option::unwrap_or_default) }
}

fn explain_rejection(rejection: impl std::error::Error) -> NodeProblem {
    refuse(rejection.source().map_or_else(|| rejection.to_string(), ToString::to_string))
}

fn refuse(reason: impl Display) -> NodeProblem {
    let reason: String = reason.to_string().chars().filter(|it| !it.is_control()).take(MAX_QUOTED).collect();
    NodeProblem::usage(format!("the node refuses the request: {reason}")).advise(
        "compare it with openapi.json; if the running node is older than this program, stop it, then start it again",
    )
}

#[cfg(test)]
mod tests;
