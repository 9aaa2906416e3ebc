//! Serves the loopback port at which programs use their tokens. It has only the calls of the framework.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{HeaderMap, Request, header},
    response::IntoResponse,
};
use futures::future::OptionFuture;
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use neblo_behaviour::Clock;
use tokio::{net::TcpStream, task::JoinSet};

use super::{programs::Caller, requests::MAX_TOKEN_REQUEST, responses::ErrorResponse, routes::build_token_router};
use crate::{node::Service, problem::ProgramProblem, streams::local_users::is_from_own_user};

/// Most connections, without those that have become streams. Further ones get a refusal.
const MAX_CONNECTIONS: usize = 2_048;
/// Most connections that wait for that refusal. Further ones wait in the system's queue.
const MAX_REFUSED: usize = 256;
/// The time and the bytes for a request's head. Nobody without a token gets further.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HEAD: usize = 16 * 1024;
/// Pause after the port could not be opened, or a connection could not be accepted.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Serves the port whenever there are tokens. Dropping the future ends its calls.
pub(super) async fn serve_tokens(service: Service) -> Infallible {
    let tokens = &service.programs.tokens;
    let clock = service.node.clock();
    if let Err(problem) = tokens.reopen_port().await {
        tracing::warn!(target: "neblo", "{}", crate::problem::Problem::from(problem));
        while tokens.reopen_port().await.is_err() {
            clock.sleep(RETRY_PAUSE).await;
        }
    }
    let router = build_token_router(service.clone());
    let mut listeners = tokens.watch_listener();
    let mut connections = JoinSet::new();
    let mut refused = JoinSet::new();
    loop {
        let listener = listeners.borrow_and_update().clone();
        let accepted = tokio::select! {
            Some(accepted) = OptionFuture::from(listener.as_ref().map(|it| it.accept())) => accepted,
            _ = listeners.changed() => continue,
        };
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((socket, _)) if connections.len() >= MAX_CONNECTIONS => {
                if refused.len() >= MAX_REFUSED {
                    refused.join_next().await;
                }
                refused.spawn(refuse_connection(socket, clock.clone()));
            }
            Ok((socket, client)) => {
                drop(connections.spawn(serve_connection(socket, client, service.clone(), router.clone())))
            }
            Err(error) => {
                tracing::debug!(target: "neblo", %error, "cannot accept a program");
                clock.sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn serve_connection(socket: TcpStream, client: SocketAddr, service: Service, router: Router) {
    let (Ok(server), Ok(())) = (socket.local_addr(), socket.set_nodelay(true)) else { return };
    let router = TowerToHyperService::new(router);
    let (service, router) = (&service, &router);
    let answer = move |mut request: Request<Incoming>| async move {
        match authenticate(request.headers(), client, server, service).await {
            Ok(caller) => {
                request.extensions_mut().insert(caller);
                router.call(request).await
            }
            Err(refusal) => Ok(([(header::CONNECTION, "close")], ErrorResponse::from(refusal)).into_response()),
        }
    };
    let http = create_server();
    let _program_gone = http.serve_connection(TokioIo::new(socket), service_fn(answer)).with_upgrades().await;
}

async fn refuse_connection(socket: TcpStream, clock: Clock) {
    let answer = |request: Request<Incoming>| async move {
        // A socket that closes with unread bytes is reset, and the answer may be lost.
        let _is_read = to_bytes(Body::new(request.into_body()), MAX_TOKEN_REQUEST).await;
        let refusal = ProgramProblem::limit(format!(
            "the port for tokens has {MAX_CONNECTIONS} calls already, which is its limit: try again when one has ended"
        ));
        Ok::<_, Infallible>(([(header::CONNECTION, "close")], ErrorResponse::from(refusal)).into_response())
    };
    let serving = create_server().serve_connection(TokioIo::new(socket), service_fn(answer));
    let _program_gone = clock.timeout(HEAD_TIMEOUT, serving).await;
}

fn create_server() -> http1::Builder {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(MAX_HEAD);
    http
}

async fn authenticate(
    headers: &HeaderMap,
    client: SocketAddr,
    server: SocketAddr,
    service: &Service,
) -> Result<Caller, ProgramProblem> {
    let read = |name| headers.get(name).and_then(|value| value.to_str().ok());
    // A page whose own name leads to 127.0.0.1 may send no origin, but it sends that name.
    let host = read(header::HOST).and_then(|host| host.split(':').next());
    if headers.contains_key(header::ORIGIN) || !matches!(host, Some("127.0.0.1" | "localhost")) {
        return Err(ProgramProblem::forbidden(
            "web pages cannot use this port: send no Origin, and the Host 127.0.0.1",
        ));
    }
    let credentials = read(header::AUTHORIZATION).and_then(|value| value.split_once(' '));
    let (_, token) = credentials
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .ok_or_else(|| ProgramProblem::forbidden("this port needs a token, after Authorization: Bearer"))?;
    let program = service.programs.tokens.authenticate(token.trim()).await;
    let program = program.ok_or_else(|| ProgramProblem::forbidden("the token is unknown, or has been taken back"))?;
    match is_from_own_user(client, server, program.find_guest()).await {
        Some(false) => Err(ProgramProblem::forbidden("the token belongs to another user of this computer")),
        _ => Ok(Caller(program)),
    }
}

#[cfg(test)]
mod tests;
