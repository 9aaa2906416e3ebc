//! `neblo stop`.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use neblo_platform::shell::PROCESS_KILLER;
use tokio::time::{sleep, timeout};

use super::Env;
use crate::{
    api::{Client, NodeUse},
    problem::{Code, Problem},
    store::is_locked,
};

/// Time for a node to end. It leaves its network within five seconds, and then saves its downloads.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// Stop your node
///
/// The node tells the others that it leaves, and says if somebody is fetching from you. `neblo up` starts it again, with
/// everything that you share.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo stop
  neblo stop --network our-photos      if you run nodes in several networks")]
pub(super) struct Stop {}

impl Stop {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        let users = stop_node(&client).await?;
        env.out.data(&users, |users| {
            let end = users.describe_end();
            if end.is_empty() { "stopped".to_owned() } else { format!("stopped\n{end}") }
        });
        Ok(())
    }
}

/// Stops a node, and waits until another one can use its data directory.
pub(super) async fn stop_node(client: &Client) -> Result<NodeUse, Problem> {
    let users = client.post("/v1/stop", &()).await?;
    if timeout(ENDS_WITHIN, wait_until_free(client.data_dir())).await.is_err() {
        return Err(Problem::new(Code::Unreachable, "the node is still saving its data")
            .hint(format!("wait a moment; if it does not end, end its process with {PROCESS_KILLER}")));
    }
    Ok(users)
}

async fn wait_until_free(data_dir: &Path) {
    while is_locked(data_dir) {
        sleep(Duration::from_millis(50)).await;
    }
}
