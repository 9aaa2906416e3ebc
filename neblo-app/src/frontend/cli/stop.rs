//! `neblo stop`.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use neblo_platform::shell::PROCESS_KILLER;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Env,
    data_dir::{STARTS_WITHIN, is_running},
    supervisor::restarts::{Supervisor, cancel_restarts},
};
use crate::frontend::foreground::circle_notices::describe_untold;
use crate::{
    frontend::api::{Client, NodeNeed, describe_unconfirmed},
    problem::{Code, Problem},
    storage::{store::is_locked, traces::list_examples},
};

/// Time for a node to end. It leaves its network within five seconds, and then saves its downloads.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// Stop your node
///
/// The node tells the others that it leaves, and says if somebody is fetching from you, what no keeper has, and what you have taken
/// back without a confirmation. `neblo up` starts it again, with
/// everything that you share.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo stop
  neblo stop --network our-photos      if you run nodes in several networks")]
pub(super) struct Stop {}

impl Stop {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = match env.client() {
            // A node that has crashed may be about to start again.
            Err(problem) if problem.code == Code::NotRunning => {
                let data_dir = env.data_dirs.choose_for_node(env.network.as_deref())?;
                Supervisor::find(&data_dir).ok_or(problem)?;
                Client::new(data_dir)
            }
            client => client?,
        };
        let need = stop_node(&client).await?;
        env.out.data(&need, |NodeNeed { users, only_here, unconfirmed, untold_codes }| {
            let only_here = list_examples(only_here)
                .map(|names| format!("only this computer has {names}: friends must wait until it is back"));
            let lines = ["stopped".to_owned(), users.describe_end()].into_iter().chain(only_here);
            let lines = lines.chain(describe_unconfirmed(unconfirmed)).chain(describe_untold(*untold_codes));
            lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
        });
        Ok(())
    }
}

/// Stops a node for good, and waits until another one can use its data directory.
///
/// A node that has crashed stays off, and one that its supervisor is starting ends as soon as it answers.
pub(super) async fn stop_node(client: &Client) -> Result<NodeNeed, Problem> {
    let data_dir = client.data_dir();
    let supervisor = cancel_restarts(data_dir);
    if let Some(supervisor) = &supervisor {
        let deadline = Instant::now() + STARTS_WITHIN;
        while supervisor.is_running() && !is_running(data_dir) && Instant::now() < deadline {
            sleep(Duration::from_millis(50)).await;
        }
        if !supervisor.is_running() && !is_locked(data_dir) {
            return Ok(NodeNeed::default());
        }
    }
    let users = client.post("/v1/stop", &()).await?;
    wait_until_stopped(data_dir).await.map(|()| users)
}

pub(super) async fn wait_until_stopped(data_dir: &Path) -> Result<(), Problem> {
    timeout(ENDS_WITHIN, wait_until_free(data_dir)).await.map_err(|_| {
        Problem::new(Code::Unreachable, "the node is still saving its data")
            .hint(format!("wait a moment; if it does not end, end its process with {PROCESS_KILLER}"))
    })
}

async fn wait_until_free(data_dir: &Path) {
    while is_locked(data_dir) {
        sleep(Duration::from_millis(50)).await;
    }
}
