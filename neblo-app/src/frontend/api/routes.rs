//! The routes of the API, and their handlers. `openapi.json` is generated from this table.

use axum::{
    Extension, Json, Router,
    body::Body,
    extract::{DefaultBodyLimit, State},
    http::{HeaderMap, StatusCode},
};
use neblo_platform::connections::Owner;
use serde::{Deserialize, Serialize};

use super::{
    CodeRequest, CommandSearchEvent, ConnectEvent, ConnectRequest, ExposeRequest, Exposed, FolderListing,
    FolderRequest, FolderState, GetEvent, GetRequest, Invitation, InviteRequest, KeepRequest, KeeperStatus,
    KeptConnection, KnownFiles, LatestRequest, ListedCode, ListedExposure, ListedPublication, ListedTransfer,
    ListedWish, MissingDownload, NodeNeed, Paths, Peer, Preferences, PublishEvent, PublishRequest, RefuseRequest,
    SearchRequest, SharedFolder, Transfer, TransferId, UnexposeRequest, UnpublishRequest, chooser, drafts, page,
    programs, requests,
    responses::{Answer, ErrorResponse, Events, stream_events, stream_worded_events},
    typed, viewing,
};
use crate::{
    node::Service,
    problem::{Code, Problem, ProgramProblem, remove_terminal_advice},
    tasks,
};

/// The error for an unknown path.
pub(super) const NO_SUCH_CALL: &str = "the API has no such call";
/// Header that carries [`PublishRequest`] as JSON when the body is the content.
pub(super) const REQUEST_HEADER: &str = "neblo-request";

/// The user behind a browser. Only requests of the page have it.
type Browser = Option<Extension<Owner>>;

/// Defines a function that adds these routes to a router, and one that describes them.
macro_rules! routes {
    ($add:ident, $describe:ident; $($method:ident $path:literal $handler:path: $summary:literal,)*) => {
        fn $add(router: Router<Service>) -> Router<Service> {
            router$(.route($path, requests::$method($handler)))*.method_not_allowed_fallback(refuse_method)
        }

        #[cfg(test)]
        pub(super) fn $describe(document: &mut super::openapi::Document) {
            $(document.add(stringify!($method), $path, $summary, $handler);)*
        }
    };
}

pub(crate) fn build_router(service: Service) -> Router {
    add_owner_routes(add_framework_routes(Router::new()))
        .fallback(async || ErrorResponse::from(Problem::new(Code::NotFound, NO_SUCH_CALL)))
        .layer(DefaultBodyLimit::max(requests::MAX_REQUEST))
        .layer(Extension(programs::FromOwner))
        .with_state(service)
}

/// Builds the routes that a token reaches. Each request must bring its `Caller`.
pub(super) fn build_token_router(service: Service) -> Router {
    add_framework_routes(Router::new())
        .fallback(async || ErrorResponse::from(ProgramProblem::forbidden("a token reaches no such call")))
        .with_state(service)
}

routes! {
    add_framework_routes, describe_framework_routes;
    get "/v1/framework" programs::describe: "Says that the node offers the framework to programs",
    post "/v1/states" programs::watch_states: "Reports the node's state, and then each change",
    post "/v1/dial" programs::dial: "Opens a connection, and holds it until the caller disconnects",
    post "/v1/listen" programs::listen: "Listens under a name, until the caller disconnects",
    post "/v1/accept" programs::accept: "Waits for a listener's next connection, and holds it until the caller disconnects",
    post "/v1/resuming" programs::is_resuming: "Says whether a connection has lost its path, and waits for another one",
    post "/v1/stats" programs::read_stats: "Tells a connection's round trip, and the bytes that it has carried",
    post "/v1/close" programs::close: "Closes a connection. It succeeds only if all bytes have arrived",
    post "/v1/streams/open" programs::open_stream: "Opens a stream of a connection",
    post "/v1/streams/accept" programs::accept_stream: "Waits for the next stream of a connection, or of any caller of a listener",
    post "/v1/listeners/watch" programs::watch_listeners: "Lists the listeners of a name, and then each change",
    post "/v1/topics/read" programs::read_topic: "Lists the posts of a topic, and then each change",
    post "/v1/topics/list" programs::list_posts: "Lists the posts of a topic that the node has now, also while it is alone",
    post "/v1/topics/post" programs::post: "Posts to a topic",
    post "/v1/topics/withdraw" programs::withdraw: "Withdraws a post",
}

routes! {
    add_owner_routes, describe_owner_routes;
    get "/v1/status" status: "Reports the state of the node",
    get "/v1/use" page::describe_use: "Counts who uses the node now",
    post "/v1/stop" stop_node: "Ends the node, and says who used it",
    post "/v1/allow-weak" allow_weak: "Saves whether the user trusts all known members while fewer than four are here. False takes every yes back",
    get "/v1/peers" peers: "Lists the connected peers",
    get "/v1/paths" paths: "Reports the node's paths, and what it relays",

    get "/v1/invitation" invitation: "Makes a code for a friend",
    post "/v1/invitation" invite: "Makes a code, and remembers whom it is for",
    get "/v1/codes" codes: "Lists the codes that this node has made",
    post "/v1/codes/remove" remove_codes: "Takes a code back",
    post "/v1/codes/close" close_codes: "Closes a code. Those who came with it stay",
    post "/v1/recovery" write_recovery: "Writes the founder's recovery text",
    post "/v1/addresses" write_addresses: "Writes a message with the circle's present addresses, for its members",
    post "/v1/addresses/accept" accept_addresses: "Takes such a message, and dials its addresses",

    get "/v1/tokens" programs::list_tokens: "Lists the tokens of programs",
    post "/v1/tokens" programs::grant: "Makes a token, and opens the port for tokens",
    post "/v1/tokens/revoke" programs::revoke: "Takes a token back. The port stays open after the last one",

    get "/v1/publications" publications: "Lists the publications",
    post "/v1/publications/find" find_publications: "Lists the publications of a link, a path or a name",
    post "/v1/publish" publish: "Publishes a file or folder",
    post "/v1/publish/bytes" publish_bytes: "Publishes the body. The node keeps a copy",
    post "/v1/publications/check" check_publications: "Looks at all published files now",
    post "/v1/publications/follow" choose_to_follow: "Chooses whether the node publishes each new version",
    post "/v1/unpublish" unpublish: "Ends a publication",
    post "/v1/last-copies" last_copies: "Names the last copies that some orders would destroy, and changes nothing",
    get "/v1/batch" batch: "Reports the next batch",

    get "/v1/keeper" keeper: "Reports what the node keeps for others",
    post "/v1/keeper" keep: "Makes the node a keeper, or deletes its copies",
    post "/v1/keeper/adopt" adopt: "Keeps a publication for good, and returns its name",
    post "/v1/keeper/save" save_copy: "Saves the files of an adopted copy in a folder, and returns their path",
    post "/v1/keeper/refuse" refuse_to_keep: "Refuses to keep a publication, or accepts it again, and returns its name",
    post "/v1/drafts" drafts::begin_draft: "Begins a copy that is not published yet, and returns its number",
    post "/v1/drafts/files" drafts::make_small_drafts: "Makes a draft of each small file, and says what it would share. Each part is named like the query of a single file",
    post "/v1/drafts/publish" drafts::publish_drafts: "Publishes several drafts, without reporting progress. Discarding one stops its publishing",
    put "/v1/drafts/{draft}" drafts::add_to_draft: "Adds the body to a draft, as one file",
    post "/v1/drafts/{draft}/files" drafts::add_all_to_draft: "Adds small files to a draft. Each part is named like the query of a single file",
    post "/v1/drafts/{draft}/preview" drafts::preview_draft: "Says what a draft would share",
    post "/v1/drafts/{draft}/namesakes" drafts::list_namesakes: "Names the files of a draft that the dropped folder with the name in the body has too",
    post "/v1/drafts/{draft}/publish" drafts::publish_draft: "Publishes a draft",
    post "/v1/drafts/{draft}/discard" drafts::discard_draft: "Deletes a draft",

    post "/v1/typed/links" typed::find_pasted: "Finds the links and codes in a pasted text",
    post "/v1/typed/amount" typed::parse_amount: "Reads a size or speed, such as 200GB or 20Mbit/s, as bytes. Null means no limit",
    post "/v1/local/folder" chooser::list_local_folder: "Lists the folder at a typed path on the node's computer, or the one around a file",
    post "/v1/local/preview" drafts::preview_path: "Says what publishing a path would share",
    post "/v1/search" search: "Searches all that is shared",
    post "/v1/search/hit" hit: "Returns the link of a numbered hit",
    get "/v1/catalogue/whole" has_whole_catalogue: "Says whether searches stay on this computer",
    post "/v1/latest" latest: "Returns the link of the latest version behind a `neblo-follow:` link",
    post "/v1/folder" folder: "Lists the files of a shared folder",

    post "/v1/folder/known" known_files: "Lists them at once, as far as the node knows them",
    post "/v1/folder/state" check_folder: "Says whether a folder is still shared, and names its newer version",
    get "/v1/view" viewing::view: "Sends a photo, film, song, text or PDF, or a range of it, without saving it",
    get "/v1/thumbnail" viewing::thumbnail: "Sends the thumbnail of a photo in a folder, or the cover of a folder",
    get "/v1/picture" viewing::picture: "Sends a photo as a JPEG that fills a screen. Few browsers show HEIC itself",
    post "/v1/folder/times" viewing::list_times: "Lists when the photos and films of a folder were taken, in seconds since 1970",
    get "/v1/cache" viewing::measure_cache: "Counts the bytes that the node remembers of what was viewed",
    post "/v1/cache/empty" viewing::empty_cache: "Removes each trace of what was viewed",
    get "/v1/wishes" wishes: "Lists the downloads that have not begun",
    post "/v1/wishes" page::add_pending: "Asks for downloads into the user's folder for them, and returns at once",
    post "/v1/wishes/remove" remove_pending: "Ends the wish for a link",
    post "/v1/get" download: "Downloads a link. The download goes on if the caller disconnects",
    post "/v1/follow" follow: "Downloads each version of a `neblo-follow:` link",
    post "/v1/download-folder" page::create_download_folder: "Creates the user's folder for downloads, and returns its path",
    get "/v1/transfers" transfers: "Lists the downloads",
    get "/v1/transfers/missing" missing_transfers: "Lists the complete downloads that are no longer at their places, or lack files",
    post "/v1/transfers/stop" stop: "Stops a download, and keeps its data",
    post "/v1/transfers/resume" page::resume: "Resumes a stopped download",
    post "/v1/transfers/cancel" cancel: "Stops a download, and deletes its data",
    post "/v1/transfers/forget" forget: "Removes ended downloads from the list",
    post "/v1/transfers/show" page::show: "Opens a download, or its folder, on the node's desktop",

    get "/v1/exposed" exposed: "Lists the exposed addresses",
    post "/v1/expose" expose: "Lets others reach a local address",
    post "/v1/unexpose" unexpose: "Stops exposing an address",
    post "/v1/connect" connect: "Offers another node's service at a local address, until the caller disconnects",
    get "/v1/connections" connections: "Lists the services that the node keeps at local addresses",
    post "/v1/connections" keep_connected: "Begins to keep a service at a local address, and returns at once",
    post "/v1/connections/remove" disconnect: "Ends that for a link",
    get "/v1/preferences" preferences: "Reports the limits on speed, the folder for downloads, and whether the node meets through IPFS",
    post "/v1/preferences" save_preferences: "Changes those that the request names. Null clears one",
}

/// Number of a hit of the last search.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct HitNumber {
    /// The number, from 1.
    pub(crate) number: usize,
    /// The terminal in which the user has typed it.
    #[serde(default)]
    pub(crate) terminal: Option<u64>,
}

/// Selects the transfers to remove from the list.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ForgetTransfers {
    /// One transfer; without it, all finished ones.
    pub(crate) id: Option<u64>,
}

async fn refuse_method() -> (StatusCode, ErrorResponse) {
    (StatusCode::METHOD_NOT_ALLOWED, Problem::usage("this call needs another method").into())
}

async fn status(State(service): State<Service>) -> Answer<super::Status> {
    Ok(Json(service.report_status().await?))
}

async fn stop_node(State(service): State<Service>) -> Json<NodeNeed> {
    Json(service.request_stop().await)
}

async fn allow_weak(State(service): State<Service>, Json(allow): Json<bool>) -> Answer<()> {
    Ok(Json(service.set_consent(allow).await?))
}

async fn invitation(service: State<Service>) -> Answer<Invitation> {
    invite(service, Json(InviteRequest::default())).await
}

async fn invite(State(service): State<Service>, Json(request): Json<InviteRequest>) -> Answer<Invitation> {
    Ok(Json(service.invite(request).await?))
}

async fn codes(State(service): State<Service>) -> Answer<Vec<ListedCode>> {
    Ok(Json(service.list_codes().await?))
}

async fn remove_codes(State(service): State<Service>, Json(request): Json<CodeRequest>) -> Answer<Vec<ListedCode>> {
    Ok(Json(service.remove_codes(&request.code).await?))
}

async fn close_codes(State(service): State<Service>, Json(request): Json<CodeRequest>) -> Answer<Vec<ListedCode>> {
    Ok(Json(service.close_codes(&request.code).await?))
}

async fn write_recovery(State(service): State<Service>) -> Answer<super::Recovery> {
    Ok(Json(service.write_recovery_text().await?))
}

async fn write_addresses(State(service): State<Service>) -> Answer<super::AddressMessage> {
    Ok(Json(service.write_address_message().await?))
}

async fn accept_addresses(
    State(service): State<Service>,
    Json(request): Json<super::AddressRequest>,
) -> Answer<super::AcceptedAddresses> {
    Ok(Json(service.accept_addresses(&request.text).await?))
}

async fn peers(State(service): State<Service>) -> Json<Vec<Peer>> {
    Json(service.peers())
}

async fn paths(State(service): State<Service>) -> Answer<Paths> {
    Ok(Json(service.report_paths().await?))
}

async fn publications(State(service): State<Service>, browser: Browser) -> Answer<Vec<ListedPublication>> {
    let mut all = service.publications.list_publications().await?;
    if browser.is_some() {
        all.iter_mut().filter_map(|it| it.note.as_mut()).for_each(remove_terminal_advice);
    }
    Ok(Json(all))
}

async fn find_publications(
    State(service): State<Service>,
    Json(filter): Json<super::PublicationFilter>,
) -> Answer<Vec<ListedPublication>> {
    Ok(Json(service.publications.find_publications(filter).await?))
}

async fn check_publications(State(service): State<Service>) -> Json<()> {
    service.publications.check_publications().await;
    Json(())
}

async fn publish(
    State(service): State<Service>,
    browser: Browser,
    Json(request): Json<PublishRequest>,
) -> Events<PublishEvent> {
    let word = if browser.is_some() { drafts::word_event } else { |_: &mut _| {} };
    stream_worded_events(word, |events| async move {
        service.accept_command_consent(request.allow_weak).await?;
        service.publications.publish(request, events).await
    })
}

async fn choose_to_follow(State(service): State<Service>, Json(request): Json<super::FollowRequest>) -> Answer<()> {
    service.publications.choose_to_follow(request).await.map(Json).map_err(ErrorResponse::from)
}

/// The body is the content, so the request travels in a header.
async fn publish_bytes(
    State(service): State<Service>,
    headers: HeaderMap,
    body: Body,
) -> Result<Events<PublishEvent>, ErrorResponse> {
    let missing = || Problem::usage(format!("the header {REQUEST_HEADER} needs a request as JSON"));
    let request: PublishRequest = requests::read_json(headers.get(REQUEST_HEADER).ok_or_else(missing)?.as_bytes())?;
    let bytes = body.into_data_stream();
    Ok(stream_events(|events| async move {
        service.accept_command_consent(request.allow_weak).await?;
        service.publications.publish_bytes(request, bytes, events).await
    }))
}

async fn unpublish(
    State(service): State<Service>,
    Json(request): Json<UnpublishRequest>,
) -> Answer<super::Unpublished> {
    Ok(Json(service.publications.unpublish(request).await?))
}

async fn last_copies(State(service): State<Service>, Json(orders): Json<super::PlannedOrders>) -> Answer<Vec<String>> {
    Ok(Json(service.list_last_copies(orders).await?.into_iter().collect()))
}

async fn batch(State(service): State<Service>) -> Json<super::Batch> {
    Json(service.report_batch().await)
}

async fn keeper(State(service): State<Service>) -> Answer<KeeperStatus> {
    Ok(Json(service.keeper.report().await?))
}

async fn keep(service: State<Service>, Json(request): Json<KeepRequest>) -> Answer<KeeperStatus> {
    // Moving the copies goes on if the caller disconnects.
    let configured = service.keeper.clone();
    tasks::spawn(async move { configured.configure(request).await }).await.map_err(Problem::from)??;
    keeper(service).await
}

async fn save_copy(State(service): State<Service>, Json(request): Json<super::SaveCopyRequest>) -> Answer<String> {
    Ok(Json(service.keeper.save_copy(request).await?))
}

async fn adopt(State(service): State<Service>, Json(request): Json<super::AdoptRequest>) -> Answer<String> {
    Ok(Json(service.keeper.adopt(request).await?))
}

async fn refuse_to_keep(State(service): State<Service>, Json(request): Json<RefuseRequest>) -> Answer<Vec<String>> {
    Ok(Json(service.keeper.refuse(request).await?))
}

async fn exposed(State(service): State<Service>) -> Json<Vec<ListedExposure>> {
    Json(service.tunnels.probe_exposures())
}

async fn expose(State(service): State<Service>, Json(request): Json<ExposeRequest>) -> Answer<ListedExposure> {
    service.accept_command_consent(request.allow_weak).await?;
    Ok(Json(service.tunnels.expose(request).await?))
}

async fn unexpose(State(service): State<Service>, Json(request): Json<UnexposeRequest>) -> Answer<Exposed> {
    Ok(Json(service.tunnels.unexpose(request).await?))
}

async fn connect(State(service): State<Service>, Json(request): Json<ConnectRequest>) -> Events<ConnectEvent> {
    stream_events(|events| async move { service.tunnels.connect(request, events).await })
}

async fn search(State(service): State<Service>, Json(request): Json<SearchRequest>) -> Events<CommandSearchEvent> {
    stream_events(|events| async move { service.search.search(request, events).await })
}

async fn has_whole_catalogue(State(service): State<Service>) -> Json<bool> {
    Json(service.node.has_whole_catalogue().await)
}

async fn hit(State(service): State<Service>, Json(request): Json<HitNumber>) -> Answer<String> {
    Ok(Json(service.search.find_hit(request.number, request.terminal)?))
}

async fn latest(State(service): State<Service>, Json(request): Json<LatestRequest>) -> Answer<String> {
    service.accept_command_consent(request.allow_weak).await?;
    Ok(Json(service.downloads.find_latest(request.link.parse()?, request.allow_weak).await?.to_string()))
}

async fn folder(State(service): State<Service>, Json(request): Json<FolderRequest>) -> Answer<FolderListing> {
    service.accept_command_consent(request.allow_weak).await?;
    Ok(Json(service.downloads.list_folder(request).await?))
}

async fn download(State(service): State<Service>, Json(request): Json<GetRequest>) -> Events<GetEvent> {
    stream_events(|events| async move {
        service.accept_command_consent(request.allow_weak).await?;
        service.downloads.get(request, events).await
    })
}

async fn follow(State(service): State<Service>, Json(request): Json<GetRequest>) -> Events<GetEvent> {
    stream_events(|events| async move {
        service.accept_command_consent(request.allow_weak).await?;
        service.downloads.follow(request, events).await
    })
}

async fn transfers(State(service): State<Service>) -> Answer<Vec<ListedTransfer>> {
    // The database may wait for the disk.
    let listed = tasks::spawn_blocking(move || service.downloads.list_transfers()).await.map_err(Problem::from)?;
    Ok(Json(listed?))
}

async fn stop(State(service): State<Service>, Json(TransferId { id }): Json<TransferId>) -> Answer<Transfer> {
    Ok(Json(service.downloads.stop_transfer(id).await?))
}

async fn cancel(State(service): State<Service>, Json(TransferId { id }): Json<TransferId>) -> Answer<Transfer> {
    Ok(Json(service.downloads.cancel_transfer(id).await?))
}

async fn forget(
    State(service): State<Service>,
    Json(ForgetTransfers { id }): Json<ForgetTransfers>,
) -> Answer<Vec<Transfer>> {
    Ok(Json(service.downloads.forget_transfers(id).await?))
}

async fn known_files(State(service): State<Service>, Json(target): Json<String>) -> Answer<KnownFiles> {
    Ok(Json(service.downloads.list_known_files(&target).await?))
}

async fn check_folder(State(service): State<Service>, Json(folder): Json<SharedFolder>) -> Answer<FolderState> {
    Ok(Json(service.search.check_folder(folder).await?))
}

async fn wishes(State(service): State<Service>) -> Json<Vec<ListedWish>> {
    Json(service.downloads.list_pending())
}

async fn remove_pending(State(service): State<Service>, Json(target): Json<String>) -> Answer<()> {
    Ok(Json(service.downloads.remove_pending(&target).await?))
}

async fn missing_transfers(State(service): State<Service>) -> Answer<Vec<MissingDownload>> {
    Ok(Json(service.downloads.list_missing().await?))
}

async fn connections(State(service): State<Service>) -> Json<Vec<KeptConnection>> {
    Json(service.tunnels.list_kept())
}

/// The page passes on which user runs the browser. If the node runs in a container, that is not the node's own user.
async fn keep_connected(
    State(service): State<Service>,
    browser: Browser,
    Json(mut request): Json<ConnectRequest>,
) -> Answer<()> {
    if let Some(axum::Extension(Owner::User(user))) = browser {
        request.user = Some(user);
    }
    Ok(Json(service.tunnels.keep_connected(request)?))
}

async fn disconnect(State(service): State<Service>, Json(link): Json<String>) -> Json<()> {
    service.tunnels.disconnect(&link);
    Json(())
}

async fn preferences(State(service): State<Service>) -> Answer<Preferences> {
    Ok(Json(service.read_preferences().await?))
}

async fn save_preferences(State(service): State<Service>, Json(request): Json<super::PreferenceChanges>) -> Answer<()> {
    Ok(Json(service.save_preferences(request).await?))
}
