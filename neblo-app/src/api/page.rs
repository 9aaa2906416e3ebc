//! The call that opens the page, and the calls that only the page needs.

use std::path::PathBuf;
use std::sync::Arc;

use axum::{
    Json, Router,
    body::Body,
    extract::{Path, Query, State},
    response::Response,
    routing::{get, post, put},
};
use neblo_page::Page;
use serde::{Deserialize, Serialize};

use super::{
    DraftFile, NewDraft, NodeUse, Preview, PublishEvent, TransferId,
    responses::{ErrorResponse, stream_events},
};
use crate::{desktop, node::Service, problem::Problem};

type Answer<T> = Result<Json<T>, ErrorResponse>;

/// `neblo open`: the request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PageRequest {
    pub(crate) port: Option<u16>,
}

/// `neblo open`: the answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PageAddress {
    /// It lets one browser in.
    pub(crate) address: String,
}

#[derive(Debug, Deserialize)]
struct ShowRequest {
    id: u64,
    /// Show the folder around the download, and not the download itself.
    folder: bool,
}

/// Adds the call that hands out addresses of the page. Only the socket has it.
pub(super) fn add_opening(api: Router, page: Arc<Page>) -> Router {
    api.route("/v1/page", post(open_page).with_state(page))
}

pub(super) fn build_router() -> Router<Service> {
    Router::new()
        .route("/v1/use", get(describe_use))
        .route("/v1/download-folder", post(create_download_folder))
        .route("/v1/transfers/resume", post(resume))
        .route("/v1/transfers/show", post(show))
        .route("/v1/drafts", post(begin_draft))
        .route("/v1/drafts/{draft}", put(add_to_draft))
        .route("/v1/drafts/{draft}/preview", post(preview_draft))
        .route("/v1/drafts/{draft}/publish", post(publish_draft))
        .route("/v1/drafts/{draft}/discard", post(discard_draft))
}

async fn open_page(State(page): State<Arc<Page>>, Json(request): Json<PageRequest>) -> Answer<PageAddress> {
    let address = page.open(request.port).await.map_err(|error| {
        Problem::failed(format!("cannot open a port for the page: {error}")).hint("choose another with --port")
    })?;
    Ok(Json(PageAddress { address }))
}

async fn describe_use(State(service): State<Service>) -> Json<NodeUse> {
    Json(service.describe_use())
}

async fn create_download_folder(State(service): State<Service>) -> Answer<PathBuf> {
    let folder = desktop::find_download_folder()?;
    let created = folder.clone();
    service.run_at(&folder, move || desktop::create_folder(&created)).await?;
    Ok(Json(folder))
}

async fn resume(State(service): State<Service>, Json(TransferId { id }): Json<TransferId>) -> Answer<()> {
    Ok(Json(service.resume_transfer(id).await?))
}

async fn show(State(service): State<Service>, Json(ShowRequest { id, folder }): Json<ShowRequest>) -> Answer<()> {
    let path = service.find_transfer(id).await?.destination;
    let at = path.clone();
    let showing = service.run_at(&at, move || {
        if !path.exists() {
            return Err(Problem::failed(format!("it is no longer at {}", path.display()))
                .hint("remove it from the list of downloads, then get it again"));
        }
        desktop::show(path.parent().filter(|_| folder).unwrap_or(&path))
    });
    Ok(Json(showing.await?))
}

async fn begin_draft(State(service): State<Service>, Json(request): Json<NewDraft>) -> Answer<u32> {
    Ok(Json(service.begin_draft(&request.name).await?))
}

async fn add_to_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    Query(file): Query<DraftFile>,
    body: Body,
) -> Answer<()> {
    Ok(Json(service.add_to_draft(draft, file, body.into_data_stream()).await?))
}

async fn preview_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Answer<Preview> {
    Ok(Json(service.preview_draft(draft).await?))
}

async fn publish_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Response {
    stream_events(PublishEvent::Error, |events| async move { service.publish_draft(draft, events).await })
}

async fn discard_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Json<()> {
    service.discard_draft(draft).await;
    Json(())
}
