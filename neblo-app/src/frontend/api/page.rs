//! The call that opens the page, and the calls that only the page needs.

use std::path::PathBuf;

use axum::{
    Json,
    body::Body,
    extract::{Path, Query, Request, State},
    http::header::CONTENT_TYPE,
};
use multer::{Constraints, Multipart, SizeLimit};
use serde::{Deserialize, Serialize};

use super::{
    DraftFile, Namesakes, NewDraft, NodeNeed, Preview, PublishEvent, PublishRequest, TransferId, WishRequest,
    requests::{OptionalJson, read_query},
    responses::{Answer, Events, stream_worded_events},
};
use crate::{
    frontend::desktop,
    node::Service,
    problem::{NodeProblem, Problem, remove_terminal_advice},
};

/// Most bytes of the small files in one request.
const MAX_BATCH: u64 = 16 << 20;

#[cfg(feature = "page")]
type SharedPage = std::sync::Arc<neblo_page::Page>;

/// `neblo open`: the request.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PageRequest {
    pub(crate) port: Option<u16>,
    /// The id of another user of this computer, whose browser may connect too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<u32>,
}

/// `neblo open`: the answer.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PageAddress {
    /// It lets one browser in.
    pub(crate) address: String,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ShowRequest {
    id: u64,
    /// Show the folder around the download, and not the download itself.
    folder: bool,
}

/// Adds the call that hands out addresses of the page. Only the socket has it.
#[cfg(feature = "page")]
pub(crate) fn add_opening(api: axum::Router, page: SharedPage) -> axum::Router {
    api.route("/v1/page", super::requests::post(open_page).with_state(page))
}

#[cfg(feature = "page")]
pub(super) async fn open_page(State(page): State<SharedPage>, Json(request): Json<PageRequest>) -> Answer<PageAddress> {
    let address = page.open(request.port).await.map_err(|error| {
        Problem::failed(format!("cannot open a port for the page: {error}")).hint("choose another with --port")
    })?;
    if let Some(user) = request.user {
        page.admit_user(user).await;
    }
    Ok(Json(PageAddress { address }))
}

pub(super) async fn describe_use(State(service): State<Service>) -> Json<NodeNeed> {
    Json(service.describe_need().await)
}

pub(super) async fn create_download_folder(State(service): State<Service>) -> Answer<PathBuf> {
    // A folder that the user has chosen may be on a drive that is not there.
    if let Some(chosen) = service.find_download_folder().await? {
        return Ok(Json(chosen));
    }
    let folder = desktop::find_download_folder()?;
    let created = folder.clone();
    service.node.run_at(&folder, move || Ok(desktop::create_folder(&created)?)).await?;
    Ok(Json(folder))
}

pub(super) async fn add_pending(service: State<Service>, Json(request): Json<WishRequest>) -> Answer<()> {
    let Json(folder) = create_download_folder(service.clone()).await?;
    Ok(Json(service.downloads.add_pending(request, &folder).await?))
}

pub(super) async fn resume(State(service): State<Service>, Json(TransferId { id }): Json<TransferId>) -> Answer<()> {
    Ok(Json(service.downloads.resume_transfer(id).await?))
}

pub(super) async fn show(
    State(service): State<Service>,
    Json(ShowRequest { id, folder }): Json<ShowRequest>,
) -> Answer<()> {
    let path = service.downloads.find_transfer(id).await?.destination;
    let at = path.clone();
    let showing = service.node.run_at(&at, move || {
        if !path.exists() {
            return Err(NodeProblem::failed(format!("it is no longer at {}", path.display()))
                .advise("remove it from the list of downloads, then get it again"));
        }
        Ok(desktop::show(path.parent().filter(|_| folder).unwrap_or(&path))?)
    });
    Ok(Json(showing.await?))
}

pub(super) async fn begin_draft(State(service): State<Service>, Json(request): Json<NewDraft>) -> Answer<u32> {
    Ok(Json(service.publications.begin_draft(&request.name).await?))
}

pub(super) async fn list_namesakes(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    Json(album): Json<String>,
) -> Answer<Namesakes> {
    Ok(Json(service.publications.list_namesakes(draft, &album).await?))
}

pub(super) async fn add_to_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    Query(file): Query<DraftFile>,
    body: Body,
) -> Answer<()> {
    Ok(Json(service.publications.add_to_draft(draft, file, body.into_data_stream()).await?))
}

pub(super) async fn preview_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Answer<Preview> {
    Ok(word_preview(service.publications.preview_draft(draft).await?))
}

pub(super) async fn add_all_to_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    request: Request,
) -> Answer<()> {
    let refuse = |error: &dyn std::fmt::Display| NodeProblem::usage(format!("cannot read the files: {error}"));
    let media_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(media_type).map_err(|error| refuse(&error))?;
    let limit = Constraints::new().size_limit(SizeLimit::new().whole_stream(MAX_BATCH));
    let (mut parts, mut files) =
        (Multipart::with_constraints(request.into_body().into_data_stream(), boundary, limit), Vec::new());
    while let Some(part) = parts.next_field().await.map_err(|error| refuse(&error))? {
        let address = format!("/?{}", part.name().unwrap_or_default()).parse().map_err(|error| refuse(&error))?;
        let file: DraftFile = read_query(&address)?;
        files.push((file, part.bytes().await.map_err(|error| refuse(&error))?));
    }
    Ok(Json(service.publications.add_all_to_draft(draft, files).await?))
}

pub(super) async fn preview_path(State(service): State<Service>, Json(path): Json<PathBuf>) -> Answer<Preview> {
    Ok(word_preview(service.publications.preview_path(path).await?))
}

fn word_preview(mut preview: Preview) -> Json<Preview> {
    preview.warnings.iter_mut().for_each(remove_terminal_advice);
    Json(preview)
}

/// Leaves the options of commands out of a warning.
pub(super) fn word_event(event: &mut PublishEvent) {
    if let PublishEvent::Warning { message } = event {
        remove_terminal_advice(message);
    }
}

pub(super) async fn publish_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    options: OptionalJson<PublishRequest>,
) -> Events<PublishEvent> {
    stream_worded_events(word_event, |events| async move {
        service.publications.publish_draft(draft, options.0, events).await
    })
}

pub(super) async fn discard_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Json<()> {
    service.publications.discard_draft(draft).await;
    Json(())
}
