//! Runs `neblo join`, `neblo recover`, `neblo new`, `neblo open` and `neblo visit` for a page.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;

use neblo_platform::process::prepare_independent;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::{Child, Command},
};

use crate::{
    formats::{
        codes::circle::{Expected, Pasted},
        network::shorten_title,
    },
    frontend::{
        api::PageAddress,
        cli::{data_dir::DataDirs, service_run::UNDER_LAUNCHD, supervisor::DETACHED},
    },
    problem::{ErrorObject, Problem},
    tasks,
};

const DATA_DIR: &str = "NEBLO_DATA_DIR";

/// A code, message or recovery text from a field of the page.
#[derive(Deserialize)]
pub(in crate::frontend::cli) struct JoinRequest {
    pub(super) text: String,
    expected: Expected,
    /// Whether the user has accepted its [`JoinRisks`].
    #[serde(default)]
    accepts_risks: bool,
}

/// The page asks about these before it joins.
#[derive(Default, Serialize)]
pub(in crate::frontend::cli) struct JoinRisks {
    meets_through_ipfs: bool,
    is_open: bool,
}

impl From<&Pasted> for JoinRisks {
    fn from(pasted: &Pasted) -> Self {
        Self { meets_through_ipfs: pasted.meets(), is_open: pasted.is_open() }
    }
}

impl JoinRequest {
    pub(in crate::frontend::cli) fn parse(&self) -> Result<Pasted, Problem> {
        Pasted::parse_expecting(&self.text, self.expected)
    }
}

#[derive(Debug)]
pub(in crate::frontend::cli) struct Commands {
    /// The data directory, if the user has named one.
    named: Option<PathBuf>,
}

impl Commands {
    pub(in crate::frontend::cli) fn new(data_dirs: &DataDirs) -> Self {
        Self { named: if let DataDirs::Named(dir) = data_dirs { Some(dir.clone()) } else { None } }
    }

    pub(in crate::frontend::cli) async fn join(&self, request: &JoinRequest) -> Result<PageAddress, Problem> {
        let pasted = request.parse()?;
        let command = if matches!(pasted, Pasted::Recovery(_)) { "recover" } else { "join" };
        // Other users could read the code in a command line.
        let mut args = vec![command, "-", "--background"];
        if request.accepts_risks && pasted.meets() {
            args.push("--meet-through-ipfs");
        }
        if request.accepts_risks && pasted.is_open() {
            args.push("--open");
        }
        self.run(&args, &request.text).await?;
        self.open(pasted.network()).await
    }

    pub(in crate::frontend::cli) async fn found(&self, title: &str) -> Result<PageAddress, Problem> {
        self.run(&["new", "--no-code", "--", title], "").await?;
        self.open(&shorten_title(title.trim())).await
    }

    /// Also starts the node if it is off.
    pub(super) async fn open(&self, network: &str) -> Result<PageAddress, Problem> {
        let printed = self.run(&["open", "--print", &format!("--network={network}")], "").await?;
        serde_json::from_str(&printed).map_err(|error| Problem::failed(error.to_string()))
    }

    /// Returns once the browser is open. The command goes on until that is closed.
    pub(super) async fn visit(&self, link: &str) -> Result<(), Problem> {
        let starting = async {
            let mut child = self.start(&["visit", "-"], link).await?;
            BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?)
                .lines()
                .next_line()
                .await?
                .ok_or(io::ErrorKind::UnexpectedEof.into())
        };
        let line =
            starting.await.map_err(|error: io::Error| Problem::failed(format!("cannot start a browser: {error}")))?;
        serde_json::from_str::<ErrorObject>(&line).map_or(Ok(()), |object| Err(object.error))
    }

    async fn start(&self, args: &[&str], input: &str) -> io::Result<Child> {
        let (args, named): (Vec<String>, _) =
            (["--json"].iter().chain(args).map(ToString::to_string).collect(), self.named.clone());
        let preparing = tasks::spawn_blocking(move || {
            let variables = Vec::from_iter(named.as_ref().map(|dir| (DATA_DIR, dir.as_os_str())));
            prepare_independent(&Vec::from_iter(args.iter().map(String::as_str)), &variables)
        });
        let mut command = Command::from(preparing.await??);
        // These describe the node that runs this command.
        for name in [DETACHED, UNDER_LAUNCHD, "NEBLO_NETWORK", "NEBLO_METRICS", "NOTIFY_SOCKET"] {
            command.env_remove(name);
        }
        if self.named.is_none() {
            command.env_remove(DATA_DIR);
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        Ok(child)
    }

    /// Runs a command, and returns its last line of JSON.
    async fn run(&self, args: &[&str], input: &str) -> Result<String, Problem> {
        let running = async { self.start(args, input).await?.wait_with_output().await };
        let output = running.await.map_err(|error| Problem::failed(format!("cannot start a node: {error}")))?;
        let last = String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned();
        match serde_json::from_str::<ErrorObject>(&last) {
            _ if output.status.success() => Ok(last),
            Ok(object) => Err(object.error),
            Err(_) => Err(Problem::failed(format!("cannot start a node: it ended with {}", output.status))),
        }
    }
}
