//! `neblo networks`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use super::{
    Env,
    data_dir::{is_running, read_network},
};
use crate::{
    frontend::api::{self, Client},
    problem::Problem,
};

/// List your networks, also those whose node is off
///
/// A network is a group of people. You have a node in each of yours, with its own identity and its own files.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo networks
  neblo up --network our-photos        start the node of one of them
  neblo list --network our-photos      see what you share there")]
pub(super) struct Networks {}

/// A network of this user.
#[derive(Debug, Serialize)]
struct Network {
    network: String,
    running: bool,
    /// Whether the running node can share now.
    ready: bool,
    data_dir: PathBuf,
}

impl Networks {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let all = env.data_dirs.list_used();
        if all.is_empty() {
            env.out.say(
                "you are in no network yet; next: `neblo join CODE` with a friend's code, or `neblo new NAME` to start a circle",
            );
        }
        for dir in all {
            env.out.data(&ask(&dir).await, describe);
        }
        Ok(())
    }
}

async fn ask(dir: &Path) -> Network {
    let running = is_running(dir);
    let status = if running { Client::new(dir).get::<api::Status>("/v1/status").await.ok() } else { None };
    Network {
        network: read_network(dir),
        running,
        ready: status.is_some_and(|status| status.ready),
        data_dir: dir.to_owned(),
    }
}

fn describe(network: &Network) -> String {
    let state = match network {
        Network { running: false, .. } => "off",
        Network { ready: true, .. } => "ready",
        _ => "waiting",
    };
    format!("{state:<11}{:<24} {}", network.network, network.data_dir.display())
}
