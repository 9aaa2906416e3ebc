//! The calls by which programs use the framework, and those by which their user manages tokens.

use std::sync::Arc;

use axum::{
    Json,
    extract::{FromRequestParts, State},
    http::{StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::{
    ConnectionEvent, ConnectionStats, DialRequest, Framework, Grant, ListPostsEvent, ListPostsRequest, ListenEvent,
    ListenRequest, NewToken, PostReceipt, PostRequest, ReadEvent, ReadRequest, ResourceId, RevokeRequest, StateEvent,
    StatesRequest, TokenList, WatchEvent, WatchRequest, WithdrawRequest, WithdrawalReceipt,
    requests::{Argument, OptionalJson},
    responses::{Answer, ErrorResponse, Events, forward_events},
};
use crate::{
    node::{
        Service,
        programs::{ForwardedStream, Program},
    },
    problem::{Problem, ProgramProblem},
    tasks,
};

/// The header by which programs on the socket keep apart. Those without it count as one.
pub(super) const PROGRAM_HEADER: &str = "neblo-program";
/// The value of `Upgrade` that turns a call into a stream.
pub(super) const STREAM_PROTOCOL: &str = "neblo-stream";

type LongAnswer<E> = Result<Events<E>, ErrorResponse>;

/// The program that makes a call. The port for tokens adds it to each request.
#[derive(Clone)]
pub(super) struct Caller(pub(super) Arc<Program>);

/// Marks a request of the node's user. One with neither this nor a [`Caller`] has no rights.
#[derive(Clone, Copy)]
pub(super) struct FromOwner;

impl Argument for Caller {}

impl FromRequestParts<Service> for Caller {
    type Rejection = ErrorResponse;

    async fn from_request_parts(parts: &mut Parts, service: &Service) -> Result<Self, Self::Rejection> {
        if let Some(caller) = parts.extensions.remove() {
            return Ok(caller);
        }
        if parts.extensions.get::<FromOwner>().is_none() {
            return Err(ProgramProblem::forbidden("the node does not know who makes this call").into());
        }
        let id = parts.headers.get(PROGRAM_HEADER).map_or(&[][..], |id| id.as_bytes());
        Ok(Self(service.programs.find_trusted(id)))
    }
}

/// The request to turn the socket into a stream.
pub(super) struct Upgrade(OnUpgrade);

impl Argument for Upgrade {}

impl FromRequestParts<Service> for Upgrade {
    type Rejection = ErrorResponse;

    async fn from_request_parts(parts: &mut Parts, _: &Service) -> Result<Self, ErrorResponse> {
        let is_wanted = parts.headers.get(header::UPGRADE).is_some_and(|protocol| protocol == STREAM_PROTOCOL);
        let upgrade = parts.extensions.remove().filter(|_| is_wanted).map(Self);
        Ok(upgrade
            .ok_or_else(|| ProgramProblem::invalid(format!("this call needs the header Upgrade: {STREAM_PROTOCOL}")))?)
    }
}

/// The answer after which the socket carries a stream.
pub(super) struct Switching(Upgrade, ForwardedStream);

impl IntoResponse for Switching {
    fn into_response(self) -> Response {
        let Self(Upgrade(upgrade), stream) = self;
        tasks::spawn(async move {
            if let Ok(socket) = upgrade.await {
                stream.forward(TokioIo::new(socket)).await;
            }
        });
        let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, STREAM_PROTOCOL)];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}

pub(super) async fn describe(Caller(program): Caller) -> Json<Framework> {
    Json(program.describe_framework())
}

pub(super) async fn watch_states(
    Caller(program): Caller,
    request: OptionalJson<StatesRequest>,
) -> LongAnswer<StateEvent> {
    Ok(forward_events(program.watch_states(&request.0)?))
}

pub(super) async fn dial(Caller(program): Caller, Json(request): Json<DialRequest>) -> LongAnswer<ConnectionEvent> {
    Ok(forward_events(program.dial(request).await?))
}

pub(super) async fn listen(Caller(program): Caller, Json(request): Json<ListenRequest>) -> LongAnswer<ListenEvent> {
    Ok(forward_events(program.listen(request).await?))
}

pub(super) async fn accept(Caller(program): Caller, Json(listener): Json<ResourceId>) -> LongAnswer<ConnectionEvent> {
    Ok(forward_events(program.accept(&listener.id).await?))
}

pub(super) async fn close(Caller(program): Caller, Json(connection): Json<ResourceId>) -> Answer<()> {
    Ok(Json(program.close(&connection.id).await?))
}

pub(super) async fn is_resuming(Caller(program): Caller, Json(connection): Json<ResourceId>) -> Answer<bool> {
    Ok(Json(program.is_resuming(&connection.id).await?))
}

pub(super) async fn read_stats(Caller(program): Caller, Json(connection): Json<ResourceId>) -> Answer<ConnectionStats> {
    Ok(Json(program.read_stats(&connection.id).await?))
}

pub(super) async fn open_stream(
    Caller(program): Caller,
    upgrade: Upgrade,
    Json(connection): Json<ResourceId>,
) -> Result<Switching, ErrorResponse> {
    Ok(Switching(upgrade, program.open_stream(&connection.id).await?))
}

pub(super) async fn accept_stream(
    Caller(program): Caller,
    upgrade: Upgrade,
    Json(source): Json<ResourceId>,
) -> Result<Switching, ErrorResponse> {
    Ok(Switching(upgrade, program.accept_stream(&source.id).await?))
}

pub(super) async fn watch_listeners(
    Caller(program): Caller,
    Json(request): Json<WatchRequest>,
) -> LongAnswer<WatchEvent> {
    Ok(forward_events(program.watch_listeners(&request)?))
}

pub(super) async fn read_topic(Caller(program): Caller, Json(request): Json<ReadRequest>) -> LongAnswer<ReadEvent> {
    Ok(forward_events(program.read_topic(&request)?))
}

pub(super) async fn list_posts(
    Caller(program): Caller,
    Json(request): Json<ListPostsRequest>,
) -> LongAnswer<ListPostsEvent> {
    Ok(forward_events(program.list_posts(&request)?))
}

pub(super) async fn post(Caller(program): Caller, Json(request): Json<PostRequest>) -> Answer<PostReceipt> {
    Ok(Json(program.post(request).await?))
}

pub(super) async fn withdraw(
    Caller(program): Caller,
    Json(request): Json<WithdrawRequest>,
) -> Answer<WithdrawalReceipt> {
    Ok(Json(program.withdraw(request).await?))
}

pub(super) async fn list_tokens(State(service): State<Service>) -> Json<TokenList> {
    Json(service.programs.tokens.list().await)
}

/// The change goes on if the caller disconnects, so that memory and disk agree. So does that of `revoke`.
pub(super) async fn grant(State(service): State<Service>, Json(grant): Json<Grant>) -> Answer<NewToken> {
    let granting = tasks::spawn(async move { service.programs.tokens.grant(grant).await });
    Ok(Json(granting.await.map_err(Problem::from)??))
}

pub(super) async fn revoke(State(service): State<Service>, Json(request): Json<RevokeRequest>) -> Answer<Grant> {
    let revoking = tasks::spawn(async move { service.programs.tokens.revoke(&request.name).await });
    Ok(Json(revoking.await.map_err(Problem::from)??))
}
