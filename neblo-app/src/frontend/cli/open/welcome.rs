//! The page for somebody who is in no network yet. There is no node, so `neblo open` serves it, and runs `neblo join` or `neblo new`.

use std::sync::Arc;
use std::time::Duration;

use axum::{Json, Router, extract::State};
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    frontend::{
        api::{
            ErrorResponse, PageAddress,
            requests::{get, post},
        },
        cli::{
            data_dir::DataDirs,
            running::commands::{Commands, JoinRequest, JoinRisks},
        },
    },
    problem::{Code, Problem},
};

/// After this time, the user has probably closed the page.
const CHOOSES_WITHIN: Duration = Duration::from_secs(3600);
/// Time for the last answer to leave.
const LAST_ANSWER: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Welcome {
    commands: Commands,
    has_node: CancellationToken,
}

impl Welcome {
    pub(super) fn new(data_dirs: &DataDirs) -> Arc<Self> {
        Arc::new(Self { commands: Commands::new(data_dirs), has_node: CancellationToken::new() })
    }

    pub(super) fn build_router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/v1/status", get(async || Json(json!({ "is_new": true }))))
            .route("/v1/join", post(join))
            .route("/v1/join/risks", post(list_risks))
            .route("/v1/new", post(found))
            .with_state(self.clone())
    }

    /// Waits until the browser has the address of a node's page.
    pub(super) async fn wait_for_node(&self) -> Result<(), Problem> {
        let waited = timeout(CHOOSES_WITHIN, self.has_node.cancelled()).await;
        waited
            .map_err(|_| Problem::new(Code::NotRunning, "you are in no network yet").hint("run this command again"))?;
        sleep(LAST_ANSWER).await;
        Ok(())
    }

    fn answer(&self, address: PageAddress) -> Json<PageAddress> {
        self.has_node.cancel();
        Json(address)
    }
}

async fn join(
    State(welcome): State<Arc<Welcome>>,
    Json(request): Json<JoinRequest>,
) -> Result<Json<PageAddress>, ErrorResponse> {
    Ok(welcome.answer(welcome.commands.join(&request).await?))
}

async fn list_risks(Json(request): Json<JoinRequest>) -> Result<Json<JoinRisks>, ErrorResponse> {
    Ok(Json((&request.parse()?).into()))
}

async fn found(
    State(welcome): State<Arc<Welcome>>,
    Json(name): Json<String>,
) -> Result<Json<PageAddress>, ErrorResponse> {
    Ok(welcome.answer(welcome.commands.found(&name).await?))
}
