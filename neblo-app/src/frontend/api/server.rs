//! Server of the API, inside the node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use neblo_platform::socket::{Listener, MAX_PATH, listen_privately};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{build_router, socket_path, token_port::serve_tokens};
use crate::{
    node::{DataDir, Service},
    problem::Problem,
};

/// Pause between two tries to replace a lost socket.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Opens the socket of `data_dir`. The caller holds the directory's lock, so an existing socket is left over from a crash.
pub fn bind(data_dir: &Path) -> Result<Listener, Problem> {
    let path = socket_path(data_dir);
    if path.as_os_str().len() > MAX_PATH {
        return Err(Problem::usage(format!("the path {} is too long for a socket", path.display())).hint(format!(
            "choose a data directory whose path has at most {} bytes",
            MAX_PATH - super::SOCKET_FILE.len() - 1
        )));
    }
    let failed = |error: std::io::Error| {
        Problem::failed(format!("cannot open the socket {}: {error}", path.display()))
            .hint("check that the data directory is yours and writable, or choose another with --data-dir")
    };
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    listen_privately(&path).map_err(failed)
}

/// Answers requests until `stop` completes.
pub async fn serve(
    listener: Listener,
    service: Service,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let routes = build_router(service.clone()).into_make_service();
    tokio::select! {
        ended = axum::serve(listener, routes).with_graceful_shutdown(stop) => ended,
        never = serve_tokens(service) => match never {},
    }
}

/// Answers requests at the socket, and those with tokens at their port, until `stop` is cancelled.
pub(crate) async fn keep_serving(
    data: Arc<DataDir>,
    listener: Listener,
    router: Router,
    service: Service,
    stop: CancellationToken,
) {
    tokio::select! {
        () = serve_socket(data, listener, router, stop) => {}
        never = serve_tokens(service) => match never {},
    }
}

/// If somebody deletes the socket, it opens another. Programs that clean up do that.
async fn serve_socket(data: Arc<DataDir>, mut listener: Listener, router: Router, stop: CancellationToken) {
    // With a bare router, axum builds all routes again for each connection. That takes longer than most calls.
    let routes = router.into_make_service();
    let mut servers = JoinSet::new();
    loop {
        let replaced = stop.child_token();
        let serving = axum::serve(listener, routes.clone()).with_graceful_shutdown(replaced.clone().cancelled_owned());
        servers.spawn(serving.into_future());
        listener = tokio::select! {
            () = stop.cancelled() => break,
            another = replace_lost(&data) => another,
        };
        // Its last requests are still answered.
        replaced.cancel();
    }
    while servers.join_next().await.is_some() {}
}

/// Waits until the socket is gone, and opens another.
async fn replace_lost(data: &DataDir) -> Listener {
    let replace = || async {
        // A cleaner may have deleted the lock too, which the node renews meanwhile.
        while matches!(tokio::fs::try_exists(socket_path(data.path())).await, Ok(false)) {
            if let Some(listener) = listen_again(data) {
                return Some(listener);
            }
            data.clock().sleep(RETRY_PAUSE).await;
        }
        None
    };
    data.check_after_removals(replace).await
}

/// Opens another socket, unless there is one or another node uses the data directory.
fn listen_again(data: &DataDir) -> Option<Listener> {
    let path = socket_path(data.path());
    if data.is_held() { listen_privately(&path).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_opens_no_socket_in_the_data_dir_of_another() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        let data = DataDir::open(&dir).unwrap();
        let _socket = listen_again(&data).unwrap();
        assert!(listen_again(&data).is_none(), "there is a socket");
        std::fs::rename(&dir, parent.path().join("old")).unwrap();
        let other = DataDir::open(&dir).unwrap();
        assert!(listen_again(&data).is_none(), "the data directory belongs to another node");
        listen_again(&other).unwrap();
    }
}
