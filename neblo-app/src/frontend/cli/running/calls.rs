//! The calls of a node's page that reach beyond that node. They are not on its socket, because programs have the commands.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::{Json, Router, extract::State};
use parking_lot::Mutex;
use serde::Serialize;

use super::{
    commands::{Commands, JoinRequest, JoinRisks},
    leaving::take_all_back,
};
use crate::{
    config::{Config, Overrides},
    formats::codes::circle::Pasted,
    frontend::{
        api::{
            AcceptedAddresses, AddressRequest, Client, ErrorResponse, KeepRequest, KeeperStatus, ListedPublication,
            NodeNeed, PageAddress, Status,
            requests::{get, post},
        },
        cli::{
            autostart::Autostart,
            data_dir::{DataDirs, is_running, read_network},
        },
    },
    model::hints::ApiProblem,
    node::membership::read_title,
    problem::{NodeProblem, Problem},
    tasks,
};

/// Time for withdrawals and revocations to reach the circle, before a node leaves it for good.
const WITHDRAWN_WITHIN: Duration = Duration::from_secs(5);

type Answer<T> = Result<Json<T>, ErrorResponse>;

#[derive(Debug)]
pub(super) enum AfterStop {
    Restart,
    /// Takes a new code or a recovery text for the same circle, and restarts.
    Accept(Box<Pasted>),
    Leave,
}

#[derive(Debug)]
pub(super) struct PageCalls {
    data_dir: PathBuf,
    data_dirs: DataDirs,
    next_step: Mutex<Option<AfterStop>>,
    /// The failure of the last step after a stop.
    problem: Mutex<Option<Problem>>,
}

/// The program around a node.
#[derive(Serialize)]
struct Program {
    others: Vec<OtherNetwork>,
    starts_with_computer: bool,
    problem: Option<ApiProblem>,
}

/// Another network of the same user.
#[derive(Serialize)]
struct OtherNetwork {
    network: String,
    /// The name of a circle, as its founder typed it.
    title: Option<String>,
    is_running: bool,
}

impl PageCalls {
    pub(super) fn new(data_dir: &Path) -> Self {
        // A node in the background gets its directory by name, even the default one.
        let usual = DataDirs::new(None).ok().filter(|usual| usual.is_default(data_dir) || usual.has_sibling(data_dir));
        let data_dirs = usual.unwrap_or_else(|| DataDirs::Named(data_dir.to_owned()));
        Self { data_dir: data_dir.to_owned(), data_dirs, next_step: Mutex::default(), problem: Mutex::default() }
    }

    pub(super) fn build_router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/v1/program", get(describe))
            .route("/v1/autostart", post(set_autostart))
            .route("/v1/restart", post(restart))
            .route("/v1/join", post(join))
            .route("/v1/join/risks", post(list_risks))
            .route("/v1/new", post(found))
            .route("/v1/switch", post(switch))
            .route("/v1/visit", post(visit))
            .route("/v1/leave", post(leave_unless_kept))
            .route("/v1/leave/anyway", post(leave_anyway))
            .with_state(self.clone())
    }

    pub(super) fn take_next_step(&self) -> Option<AfterStop> {
        self.next_step.lock().take()
    }

    pub(super) fn record_problem(&self, problem: Option<Problem>) {
        *self.problem.lock() = problem;
    }

    async fn stop_for(&self, next: AfterStop) -> Result<(), Problem> {
        *self.next_step.lock() = Some(next);
        Client::new(&self.data_dir).post::<NodeNeed>("/v1/stop", &()).await.map(drop)
    }

    pub(super) fn find_autostart(&self) -> Result<Autostart, Problem> {
        Autostart::find(&self.data_dirs, &self.data_dir, read_network(&self.data_dir))
    }

    /// Refuses a second circle for a user who has named one data directory.
    fn prepare_commands(&self) -> Result<Commands, Problem> {
        match &self.data_dirs {
            DataDirs::Default(_) => Ok(Commands::new(&self.data_dirs)),
            DataDirs::Named(dir) => {
                Err(Problem::usage(format!("the data directory {} can hold only one circle", dir.display()))
                    .hint("leave this circle first, or start NEBLO without a data directory of your own"))
            }
        }
    }
}

async fn describe(State(calls): State<Arc<PageCalls>>) -> Answer<Program> {
    let describing = tasks::spawn_blocking(move || {
        let others = calls.data_dirs.list_used().into_iter().filter(|dir| *dir != calls.data_dir);
        Program {
            others: others
                .map(|dir| OtherNetwork {
                    network: read_network(&dir),
                    title: read_title(&dir),
                    is_running: is_running(&dir),
                })
                .collect(),
            starts_with_computer: calls.find_autostart().is_ok_and(|autostart| autostart.is_on()),
            problem: calls.problem.lock().clone().map(|problem| NodeProblem::from(problem).into()),
        }
    });
    Ok(Json(describing.await.map_err(Problem::from)?))
}

async fn set_autostart(State(calls): State<Arc<PageCalls>>, Json(is_on): Json<bool>) -> Answer<()> {
    Ok(Json(tasks::spawn_blocking(move || calls.find_autostart()?.switch(is_on)).await.map_err(Problem::from)??))
}

async fn visit(State(calls): State<Arc<PageCalls>>, Json(link): Json<String>) -> Answer<()> {
    Ok(Json(Commands::new(&DataDirs::Named(calls.data_dir.clone())).visit(&link).await?))
}

async fn restart(State(calls): State<Arc<PageCalls>>) -> Answer<()> {
    Ok(Json(calls.stop_for(AfterStop::Restart).await?))
}

/// A text for this node's own network changes none of them.
async fn list_risks(State(calls): State<Arc<PageCalls>>, Json(request): Json<JoinRequest>) -> Answer<JoinRisks> {
    let pasted = request.parse()?;
    Ok(Json(if pasted.network() == read_network(&calls.data_dir) { JoinRisks::default() } else { (&pasted).into() }))
}

/// Returns no address if this node takes the code. It restarts then. After a friend's new address, the page stays.
async fn join(State(calls): State<Arc<PageCalls>>, Json(request): Json<JoinRequest>) -> Answer<Option<PageAddress>> {
    let pasted = request.parse()?;
    if pasted.network() != read_network(&calls.data_dir) {
        return Ok(Json(Some(calls.prepare_commands()?.join(&request).await?)));
    }
    let client = Client::new(&calls.data_dir);
    let (network, is_code) = match &pasted {
        Pasted::Invitation(code) => (&code.network, true),
        Pasted::Recovery(text) => (text.network(), false),
        Pasted::Addresses(_) => {
            client.post::<AcceptedAddresses>("/v1/addresses/accept", &AddressRequest { text: request.text }).await?;
            return Ok(Json(Some(PageAddress { address: "#friends".to_owned() })));
        }
    };
    let status: Status = client.get("/v1/status").await?;
    if network.secret != Config::load(&calls.data_dir, Overrides::default())?.secret {
        return Err(Problem::usage("this code is for another circle with the same name")
            .hint("leave this one first")
            .into());
    }
    if is_code && network.has_paper_policy {
        return Err(Problem::usage("this network uses the paper's path policy, which hides less")
            .hint("use `neblo join`")
            .into());
    }
    let is_in = status.ring.is_some_and(|ring| ring.successors > 0) && status.circle.is_none_or(|it| !it.needs_code());
    if is_code && is_in {
        return Err(Problem::usage("you are in this circle already").into());
    }
    calls.stop_for(AfterStop::Accept(Box::new(pasted))).await?;
    Ok(Json(None))
}

async fn found(State(calls): State<Arc<PageCalls>>, Json(title): Json<String>) -> Answer<PageAddress> {
    Ok(Json(calls.prepare_commands()?.found(&title).await?))
}

async fn switch(State(calls): State<Arc<PageCalls>>, Json(network): Json<String>) -> Answer<PageAddress> {
    Ok(Json(calls.prepare_commands()?.open(&network).await?))
}

/// Refuses to leave while a keeper serves something that this node could then never take back.
async fn leave_unless_kept(State(calls): State<Arc<PageCalls>>) -> Answer<()> {
    leave(calls, false).await
}

async fn leave_anyway(State(calls): State<Arc<PageCalls>>) -> Answer<()> {
    leave(calls, true).await
}

/// Takes all publications back, deletes the copies for others, and ends the node for good.
async fn leave(calls: Arc<PageCalls>, is_forced: bool) -> Answer<()> {
    // It goes on if the page closes.
    let leaving = tasks::spawn(async move {
        let client = Client::new(&calls.data_dir);
        let listed: Vec<ListedPublication> = client.get("/v1/publications").await?;
        let keeper: KeeperStatus = client.get("/v1/keeper").await?;
        if !is_forced {
            super::leaving::refuse_if_left_behind(&keeper)?;
        }
        take_all_back(&client, &listed, is_forced).await?;
        let was_keeper = keeper.size.is_some();
        client.post::<KeeperStatus>("/v1/keeper", &KeepRequest::OFF).await?;
        let switching = calls.clone();
        tasks::spawn_blocking(move || {
            switching.find_autostart().ok().filter(Autostart::is_on).map_or(Ok(()), |it| it.switch(false))
        })
        .await??;
        if was_keeper || !listed.is_empty() {
            tokio::time::sleep(WITHDRAWN_WITHIN).await;
        }
        calls.stop_for(AfterStop::Leave).await
    });
    Ok(Json(leaving.await.map_err(Problem::from)??))
}
