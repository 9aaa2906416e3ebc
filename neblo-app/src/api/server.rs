//! Server of the API, inside the node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::{
    Json, Router,
    body::Body,
    extract::{DefaultBodyLimit, State},
    http::HeaderMap,
    response::Response,
    routing::{get, post},
};
use neblo_page::Page;
use neblo_platform::socket::{Listener, MAX_PATH, listen_privately};
use serde::{Deserialize, Serialize};
use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    CommandInvitation, CommandSearchEvent, ConnectEvent, ConnectRequest, ExposeRequest, Exposed,
    ExtendedPublishRequest, FolderListing, FolderRequest, GetEvent, GetOptions, InviteRequest, LatestRequest,
    ListedCode, ListedPublication, ListedTransfer, NodeUse, Paths, Peer, PublishEvent, PublishOptions, RemoveRequest,
    SearchEvent, SearchOptions, Transfer, TransferId, UnexposeRequest, UnpublishRequest, Unpublished, page,
    responses::{ErrorResponse, stream_events},
    socket_path,
};
use crate::{
    node::{DataDir, Service},
    problem::{Code, Problem},
    tasks,
};

/// The error for an unknown path.
pub(super) const NO_SUCH_CALL: &str = "the API has no such call";
/// Header that carries an [`ExtendedPublishRequest`] as JSON when the body is the content.
pub(super) const REQUEST_HEADER: &str = "neblo-request";
/// Longest request body, except for published content.
const MAX_REQUEST: usize = 256 * 1024;
/// Interval at which the server checks that its socket is there.
const POLL_EVERY: Duration = Duration::from_secs(2);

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
    axum::serve(listener, build_router(service)).with_graceful_shutdown(stop).await
}

/// Answers requests until `stop` is cancelled. If somebody deletes the socket, it opens another. Programs that clean up
/// do that.
pub(crate) async fn keep_serving(
    data: Arc<DataDir>,
    mut listener: Listener,
    service: Service,
    page: Arc<Page>,
    stop: CancellationToken,
) {
    let router = page::add_opening(build_router(service), page);
    let mut servers = JoinSet::new();
    loop {
        let replaced = stop.child_token();
        let serving = axum::serve(listener, router.clone()).with_graceful_shutdown(replaced.clone().cancelled_owned());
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
    loop {
        sleep(POLL_EVERY).await;
        if matches!(tokio::fs::try_exists(socket_path(data.path())).await, Ok(false))
            && let Some(listener) = listen_again(data)
        {
            return listener;
        }
    }
}

/// Opens another socket, unless there is one or another node uses the data directory.
fn listen_again(data: &DataDir) -> Option<Listener> {
    let path = socket_path(data.path());
    if data.is_held() { listen_privately(&path).ok() } else { None }
}

pub(crate) fn build_router(service: Service) -> Router {
    Router::new()
        .route("/v1/status", get(status))
        .route("/v1/stop", post(stop_node))
        .route("/v1/allow-weak", post(allow_weak))
        .route("/v1/peers", get(peers))
        .route("/v1/paths", get(paths))
        .route("/v1/invitation", get(invitation).post(invite))
        .route("/v1/codes", get(codes))
        .route("/v1/codes/remove", post(remove_codes))
        .route("/v1/publications", get(publications))
        .route("/v1/publish", post(publish))
        // An older node would ignore `clean` and `no_dates`. It refuses this route.
        .route("/v1/publish/discreetly", post(publish))
        .route("/v1/publications/check", post(check_publications))
        .route("/v1/publications/follow", post(choose_to_follow))
        .route("/v1/publish/bytes", post(publish_bytes).layer(DefaultBodyLimit::disable()))
        .route("/v1/unpublish", post(unpublish))
        .route("/v1/exposed", get(exposed))
        .route("/v1/expose", post(expose))
        .route("/v1/unexpose", post(unexpose))
        .route("/v1/connect", post(connect))
        .route("/v1/search", post(search))
        .route("/v1/search/hit", post(hit))
        .route(
            "/v1/catalogue/whole",
            get(async |State(service): State<Service>| Json(service.has_whole_catalogue().await)),
        )
        .route("/v1/latest", post(latest))
        .route("/v1/folder", post(folder))
        .route("/v1/get", post(download))
        .route("/v1/follow", post(follow))
        .route("/v1/transfers", get(transfers))
        .route("/v1/transfers/stop", post(stop))
        .route("/v1/transfers/cancel", post(cancel))
        .route("/v1/transfers/forget", post(forget))
        .merge(page::build_router())
        .fallback(async || ErrorResponse::from(Problem::new(Code::NotFound, NO_SUCH_CALL)))
        .layer(DefaultBodyLimit::max(MAX_REQUEST))
        .with_state(service)
}

/// Number of a hit of the last search.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HitNumber {
    /// The number, from 1.
    pub(crate) number: usize,
    /// The terminal in which the user has typed it.
    #[serde(default)]
    pub(crate) terminal: Option<u64>,
}

/// Selects the transfers to remove from the list.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForgetTransfers {
    /// One transfer; without it, all finished ones.
    pub(crate) id: Option<u64>,
}

async fn status(State(service): State<Service>) -> Result<Json<super::CommandStatus>, ErrorResponse> {
    Ok(Json(service.report_status().await?))
}

async fn stop_node(State(service): State<Service>) -> Json<NodeUse> {
    Json(service.request_stop())
}

async fn allow_weak(State(service): State<Service>, Json(allow): Json<bool>) -> Result<Json<()>, ErrorResponse> {
    Ok(Json(service.allow_weak(allow).await?))
}

async fn invitation(service: State<Service>) -> Result<Json<CommandInvitation>, ErrorResponse> {
    invite(service, Json(InviteRequest::default())).await
}

async fn invite(
    State(service): State<Service>,
    Json(request): Json<InviteRequest>,
) -> Result<Json<CommandInvitation>, ErrorResponse> {
    Ok(Json(service.invite(request).await?))
}

async fn codes(State(service): State<Service>) -> Result<Json<Vec<ListedCode>>, ErrorResponse> {
    Ok(Json(service.list_codes().await?))
}

async fn remove_codes(
    State(service): State<Service>,
    Json(request): Json<RemoveRequest>,
) -> Result<Json<Vec<ListedCode>>, ErrorResponse> {
    Ok(Json(service.remove_codes(&request.code).await?))
}

async fn peers(State(service): State<Service>) -> Json<Vec<Peer>> {
    Json(service.peers())
}

async fn paths(State(service): State<Service>) -> Result<Json<Paths>, ErrorResponse> {
    Ok(Json(service.paths().await?))
}

async fn publications(State(service): State<Service>) -> Result<Json<Vec<ListedPublication>>, ErrorResponse> {
    Ok(Json(service.list_publications().await?))
}

async fn check_publications(State(service): State<Service>) -> Json<()> {
    service.check_publications().await;
    Json(())
}

async fn publish(State(service): State<Service>, Json(request): Json<PublishOptions>) -> Response {
    stream_events(PublishEvent::Error, |events| async move { service.publish_with(request, events).await })
}

async fn choose_to_follow(
    State(service): State<Service>,
    Json(request): Json<super::FollowRequest>,
) -> Result<Json<()>, ErrorResponse> {
    service.choose_to_follow(request).await.map(Json).map_err(ErrorResponse::from)
}

/// The body is the content, so the request travels in a header.
async fn publish_bytes(
    State(service): State<Service>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ErrorResponse> {
    let request =
        headers.get(REQUEST_HEADER).map(|value| serde_json::from_slice::<ExtendedPublishRequest>(value.as_bytes()));
    let Some(Ok(request)) = request else {
        return Err(ErrorResponse::from(Problem::usage(format!(
            "the header {REQUEST_HEADER} needs a request as JSON"
        ))));
    };
    let bytes = body.into_data_stream();
    Ok(stream_events(PublishEvent::Error, |events| async move { service.publish_bytes(request, bytes, events).await }))
}

async fn unpublish(
    State(service): State<Service>,
    Json(request): Json<UnpublishRequest>,
) -> Result<Json<Unpublished>, ErrorResponse> {
    Ok(Json(service.unpublish(request).await?))
}

async fn exposed(State(service): State<Service>) -> Json<Vec<Exposed>> {
    Json(service.exposed())
}

async fn expose(
    State(service): State<Service>,
    Json(request): Json<ExposeRequest>,
) -> Result<Json<Exposed>, ErrorResponse> {
    Ok(Json(service.expose(request).await?))
}

async fn unexpose(
    State(service): State<Service>,
    Json(request): Json<UnexposeRequest>,
) -> Result<Json<Exposed>, ErrorResponse> {
    Ok(Json(service.unexpose(request).await?))
}

async fn connect(State(service): State<Service>, Json(request): Json<ConnectRequest>) -> Response {
    stream_events(ConnectEvent::Error, |events| async move { service.connect(request, events).await })
}

async fn search(State(service): State<Service>, Json(request): Json<SearchOptions>) -> Response {
    let error = |problem| CommandSearchEvent::from(SearchEvent::Error(problem));
    stream_events(error, |events| async move { service.search_with(request, events).await })
}

async fn hit(State(service): State<Service>, Json(request): Json<HitNumber>) -> Result<Json<String>, ErrorResponse> {
    Ok(Json(service.find_hit(request.number, request.terminal)?))
}

async fn latest(
    State(service): State<Service>,
    Json(request): Json<LatestRequest>,
) -> Result<Json<String>, ErrorResponse> {
    Ok(Json(service.find_latest(request.link.parse()?, request.allow_weak).await?.to_string()))
}

async fn folder(
    State(service): State<Service>,
    Json(request): Json<FolderRequest>,
) -> Result<Json<FolderListing>, ErrorResponse> {
    Ok(Json(service.list_folder(request).await?))
}

async fn download(State(service): State<Service>, Json(request): Json<GetOptions>) -> Response {
    stream_events(GetEvent::Error, |events| async move { service.get_with(request, events).await })
}

async fn follow(State(service): State<Service>, Json(request): Json<GetOptions>) -> Response {
    stream_events(GetEvent::Error, |events| async move { service.follow(request, events).await })
}

async fn transfers(State(service): State<Service>) -> Result<Json<Vec<ListedTransfer>>, ErrorResponse> {
    // The database may wait for the disk.
    let listed = tasks::spawn_blocking(move || service.list_transfers()).await.map_err(Problem::from)?;
    Ok(Json(listed?))
}

async fn stop(
    State(service): State<Service>,
    Json(TransferId { id }): Json<TransferId>,
) -> Result<Json<Transfer>, ErrorResponse> {
    Ok(Json(service.stop_transfer(id).await?))
}

async fn cancel(
    State(service): State<Service>,
    Json(TransferId { id }): Json<TransferId>,
) -> Result<Json<Transfer>, ErrorResponse> {
    Ok(Json(service.cancel_transfer(id).await?))
}

async fn forget(
    State(service): State<Service>,
    Json(ForgetTransfers { id }): Json<ForgetTransfers>,
) -> Result<Json<Vec<Transfer>>, ErrorResponse> {
    Ok(Json(service.forget_transfers(id).await?))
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
