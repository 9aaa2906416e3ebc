//! Refuses connections from other users of the computer, whatever token or key they have. Only Linux tells whose a connection is.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::{
    extract::{ConnectInfo, Request, State, connect_info::Connected},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
    serve::IncomingStream,
};
use neblo_platform::{
    connections::{Owner, find_owner},
    terminal::find_user_id,
};
use tokio::{
    net::TcpListener,
    sync::{OnceCell, Semaphore},
    task::spawn_blocking,
};

use crate::guard::Guard;

/// Root can read the node's files anyway.
const ROOT: u32 = 0;

/// A look may read a table of the system. Further ones wait, so that a flood of connections takes no more threads.
static LOOKS: Semaphore = Semaphore::const_new(2);

#[derive(Clone, Debug)]
pub(crate) struct Connection {
    client: SocketAddr,
    server: Option<SocketAddr>,
    owner: Arc<OnceCell<Owner>>,
}

impl Connected<IncomingStream<'_, TcpListener>> for Connection {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        // Otherwise, the second line of an answer waits 40 ms for the browser to acknowledge the first.
        let _has_closed = stream.io().set_nodelay(true);
        Self { client: *stream.remote_addr(), server: stream.io().local_addr().ok(), owner: Arc::default() }
    }
}

pub(crate) async fn check_user(
    State(guard): State<Arc<Guard>>,
    ConnectInfo(Connection { client, server, owner }): ConnectInfo<Connection>,
    mut request: Request,
    next: Next,
) -> Response {
    let look = async || {
        let _turn = LOOKS.acquire().await;
        spawn_blocking(move || Some(find_owner(client, server?))).await.ok().flatten().unwrap_or(Owner::Gone)
    };
    let reason = match *owner.get_or_init(look).await {
        Owner::Unknown => {
            request.extensions_mut().insert(Owner::Unknown);
            return next.run(request).await;
        }
        Owner::User(user) if [Some(ROOT), find_user_id(), guard.guest()].contains(&Some(user)) => {
            // A port that the browser asks for must let its user in.
            request.extensions_mut().insert(Owner::User(user));
            return next.run(request).await;
        }
        Owner::User(user) => {
            format!("If it is yours, and runs in a container, run this there: neblo open --user {user}")
        }
        _ => String::new(),
    };
    let text = format!("This NEBLO belongs to another user. {reason}");
    (StatusCode::FORBIDDEN, [(header::CONNECTION, "close"), (header::CACHE_CONTROL, "no-store")], text).into_response()
}
