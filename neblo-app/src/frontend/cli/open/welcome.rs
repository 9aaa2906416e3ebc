//! The page for somebody who is in no network yet. There is no node, so `neblo open` serves it, and runs `neblo join` or `neblo new`.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use axum::{
    Json, Router,
    extract::State,
    routing::{get, post},
};
use serde_json::json;
use tokio::{
    io::AsyncWriteExt,
    process::Command,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    api::{ErrorResponse, PageAddress},
    cli::data_dir::DataDirs,
    problem::{Code, ErrorObject, Problem},
};

/// After this time, the user has probably closed the page.
const CHOOSES_WITHIN: Duration = Duration::from_secs(3600);
/// Time for the last answer to leave.
const LAST_ANSWER: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Welcome {
    /// The data directory, if the user has named one.
    named: Option<PathBuf>,
    has_node: CancellationToken,
}

impl Welcome {
    pub(super) fn new(data_dirs: &DataDirs) -> Arc<Self> {
        let named = if let DataDirs::Named(dir) = data_dirs { Some(dir.clone()) } else { None };
        Arc::new(Self { named, has_node: CancellationToken::new() })
    }

    pub(super) fn build_router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/v1/status", get(async || Json(json!({ "is_new": true }))))
            .route("/v1/join", post(join))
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

    /// Runs a command that starts a node, and returns the address of its page.
    async fn start_node(&self, args: &[&str], input: &str) -> Result<Json<PageAddress>, ErrorResponse> {
        self.run(args, input).await?;
        let printed = self.run(&["open", "--print"], "").await?;
        let address = serde_json::from_str(&printed).map_err(|error| Problem::failed(error.to_string()))?;
        self.has_node.cancel();
        Ok(Json(address))
    }

    /// Runs a command, and returns its last line of JSON.
    async fn run(&self, args: &[&str], input: &str) -> Result<String, Problem> {
        let running = async {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg("--json").args(args).envs(self.named.iter().map(|dir| ("NEBLO_DATA_DIR", dir)));
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
            if let Some(mut stdin) = child.stdin.take() {
                stdin.write_all(input.as_bytes()).await?;
            }
            child.wait_with_output().await
        };
        let output = running.await.map_err(|error| Problem::failed(format!("cannot start a node: {error}")))?;
        let last = String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned();
        match serde_json::from_str::<ErrorObject>(&last) {
            _ if output.status.success() => Ok(last),
            Ok(object) => Err(object.error),
            Err(_) => Err(Problem::failed(format!("cannot start a node: it ended with {}", output.status))),
        }
    }
}

async fn join(
    State(welcome): State<Arc<Welcome>>,
    Json(code): Json<String>,
) -> Result<Json<PageAddress>, ErrorResponse> {
    // Other users could read the code in a command line.
    welcome.start_node(&["join", "-", "--background"], &code).await
}

async fn found(
    State(welcome): State<Arc<Welcome>>,
    Json(name): Json<String>,
) -> Result<Json<PageAddress>, ErrorResponse> {
    welcome.start_node(&["new", "--", &name], "").await
}
