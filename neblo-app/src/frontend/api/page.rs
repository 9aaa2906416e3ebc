//! The call that opens the page, and the calls that only the page needs.

use std::path::PathBuf;

use axum::{Json, extract::State};
use serde::{Deserialize, Serialize};

use super::{NodeNeed, TransferId, WishRequest, responses::Answer};
use crate::{
    frontend::desktop,
    node::Service,
    problem::{NodeProblem, Problem},
};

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
