//! Runs a node in this process, and does for its page what only a command can do.
//!
//! | the program | in |
//! |---|---|
//! | answers the page's calls for circles, restarts and the start with the computer | `calls` |
//! | starts the node of another circle, or a browser | `commands` |
//! | takes all publications back before it leaves a circle | `leaving` |

mod calls;
pub(super) mod commands;
mod leaving;

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use self::calls::{AfterStop, PageCalls};
use super::{
    Env,
    accepting::accept,
    background::is_detached,
    crash,
    log::{LOG_FILE, keep_log_short},
    service_run::{ServiceRun, UNDER_LAUNCHD},
    stop::wait_until_stopped,
    supervisor::restarts::cancel_restarts,
};
use crate::{
    config::{Config, Overrides},
    frontend::{foreground::run::run, output::Output},
    problem::Problem,
    storage::store::is_locked,
};

/// Runs a node until it ends. If its page restarts it, it reads its settings again, with the options `over`.
pub(super) async fn run_node(
    env: &Env,
    data_dir: &Path,
    mut config: Config,
    over: Overrides,
    metrics: Option<u16>,
) -> Result<(), Problem> {
    let calls = Arc::new(PageCalls::new(data_dir));
    if !is_detached() && !is_locked(data_dir) {
        cancel_restarts(data_dir);
    }
    if std::env::var_os(UNDER_LAUNCHD).is_some()
        && let Err(problem) = calls.find_autostart().and_then(|autostart| autostart.allow_launchd_time())
    {
        env.out.say(format_args!("warning: launchd may not wait for this node's end: {problem}"));
    }
    let _run = ServiceRun::begin(data_dir)?;
    loop {
        crash::reserve_room(data_dir);
        tokio::select! {
            ended = run(data_dir, config, env.out, metrics, calls.build_router()) => ended?,
            never = keep_log_short(data_dir) => match never {},
        }
        crash::forget(data_dir);
        let Some(next) = calls.take_next_step() else { return Ok(()) };
        wait_until_stopped(data_dir).await?;
        match next {
            AfterStop::Leave => return put_aside(data_dir),
            AfterStop::Restart => {}
            AfterStop::Accept(text) => calls.record_problem(accept(data_dir, &text, false, Output::discard()).err()),
        }
        config = Config::load(data_dir, over.clone())?;
    }
}

/// Moves all files of a node into a subfolder, so that the directory counts as unused. They may include the user's last copies.
fn put_aside(data_dir: &Path) -> Result<(), Problem> {
    const PREFIX: &str = "left-";
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let aside = data_dir.join(format!("{PREFIX}{now}"));
    let moving = || {
        let names =
            std::fs::read_dir(data_dir)?.map(|entry| Ok(entry?.file_name())).collect::<std::io::Result<Vec<_>>>()?;
        std::fs::create_dir(&aside)?;
        let mut moved = names.iter().filter(|name| *name != LOG_FILE && !name.to_string_lossy().starts_with(PREFIX));
        moved.try_for_each(|name| std::fs::rename(data_dir.join(name), aside.join(name)))?;
        neblo_durable::sync_all_below(data_dir)
    };
    moving().map_err(|error| Problem::failed(format!("cannot move the node's files to {}: {error}", aside.display())))
}
