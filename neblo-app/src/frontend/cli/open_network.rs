//! A new data directory enters an open network only if its user says so.

use std::path::Path;

use clap::{Args, builder::BoolishValueParser};
use neblo_behaviour::Clock;

use super::{accepting::confirm, data_dir::claim};
use crate::{
    config::Config,
    frontend::output::Output,
    node::{
        DataDir,
        membership::{choose_open_network, would_enter_open_network},
    },
    problem::Problem,
};

#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    /// Let a new data directory start or join an open network; anybody who finds a node can join, and fetch what is listed
    #[arg(long, env = "NEBLO_OPEN", value_parser = BoolishValueParser::new(), hide_env_values = true)]
    open: bool,
}

impl OpenArgs {
    /// Asks before a code leads a new directory into an open network. `config` has the code's network.
    pub(super) fn confirm_code(&self, out: Output, data_dir: &Path, config: &Config) -> Result<(), Problem> {
        if self.open || !would_enter_open_network(data_dir, config, Clock::system())? {
            return Ok(());
        }
        let why = "this code is for an open network: anybody who finds one of its nodes can join, and fetch all that is listed";
        confirm(out, why, "--open, or set NEBLO_OPEN=1")
    }

    /// Refuses a new directory without a circle, or records that its user has chosen an open network.
    pub(super) fn apply(&self, data_dir: &Path, config: &Config) -> Result<(), Problem> {
        if !would_enter_open_network(data_dir, config, Clock::system())? {
            return Ok(());
        }
        if !self.open {
            return Err(Problem::usage(format!("the data directory {} has no network yet", data_dir.display())).hint(
                "start a circle with `neblo new NAME`, or join one with `neblo join CODE`; for an open network, which anybody can \
                 join, add --open or set NEBLO_OPEN=1",
            ));
        }
        claim(data_dir, &config.network)?;
        Ok(choose_open_network(&DataDir::open(data_dir)?)?)
    }
}
