//! `neblo demo --circle`: keeps a circle running in this process, for a programmer to try things in.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use neblo_client::StateKind;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::{
    config::{CONFIG_FILE, Config, Overrides},
    formats::codes::circle::Pasted,
    frontend::{
        api::{Client, Invitation, socket_path},
        cli::{
            accepting::accept,
            data_dir::{claim, is_running},
        },
        demo::{Transport, check_descriptors, choose_listen_address, create_folder},
        foreground,
        output::Output,
    },
    node::membership::found_circle,
    problem::{Code, Problem, quote},
};

const NETWORK: &str = "demo";
const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// Interval of checks whether a member has opened its socket.
const START_CHECK_INTERVAL: Duration = Duration::from_millis(20);

type Nodes = JoinSet<Result<(), Problem>>;

#[derive(Serialize)]
struct Circle {
    /// The founder comes first.
    members: Vec<Member>,
}

#[derive(Serialize)]
struct Member {
    data_dir: PathBuf,
    socket: PathBuf,
}

/// Runs the circle until all members have stopped. Each of them stops at a signal, and `signal` ends their start.
pub(super) async fn run(
    count: usize,
    transport: Transport,
    out: Output,
    signal: impl Future<Output = Problem>,
) -> Result<(), Problem> {
    check_descriptors(count)?;
    let folder = create_folder()?;
    let mut nodes = Nodes::new();
    out.say(format_args!("starting a circle of {count} people on this computer"));
    let circle = tokio::select! {
        started = timeout(READY_TIMEOUT, start(folder.path(), count, transport, &mut nodes)) => started.map_err(|_| {
            Problem::new(Code::Unreachable, "the circle was not ready in time").hint("try again with fewer --nodes")
        })??,
        interrupted = signal => return Err(interrupted),
    };
    out.say("it is ready; put one of these before a program or a command, and it uses that member:");
    out.data(&circle, |circle| {
        Vec::from_iter(circle.members.iter().map(|it| format!("NEBLO_DATA_DIR={}", quote(&it.data_dir)))).join("\n")
    });
    out.say("`neblo stop` and `neblo up` turn a member off and on; Ctrl-C ends the circle, and deletes these folders");
    while let Some(ended) = nodes.join_next().await {
        ended??;
    }
    Ok(())
}

async fn start(folder: &Path, count: usize, transport: Transport, nodes: &mut Nodes) -> Result<Circle, Problem> {
    let mut members = Vec::<Member>::new();
    for number in 0..count {
        let data_dir = folder.join(format!("member-{}", number + 1));
        claim(&data_dir, NETWORK)?;
        // In the file, the address also keeps a later `neblo up` on loopback.
        let settings = format!("listen = [\"{}\"]\njoin_cost = 0\n", choose_listen_address(transport, number)?);
        std::fs::write(data_dir.join(CONFIG_FILE), settings)
            .map_err(|error| Problem::failed(format!("cannot write to {}: {error}", data_dir.display())))?;
        match members.first() {
            None => found_circle(&data_dir, NETWORK)?,
            Some(founder) => {
                let invitation: Invitation = Client::new(&founder.data_dir).get("/v1/invitation").await?;
                accept(&data_dir, &Pasted::parse(&invitation.code)?, false, Output::discard())?;
            }
        }
        start_node(&data_dir, nodes).await?;
        members.push(Member { socket: socket_path(&data_dir), data_dir });
    }
    for member in &members {
        let mut states = neblo_client::Node::open(&member.data_dir).await?.states();
        while !states.next().await.map(|state| state.kind == StateKind::Ready && state.people == Some(count))? {}
    }
    Ok(Circle { members })
}

async fn start_node(data_dir: &Path, nodes: &mut Nodes) -> Result<(), Problem> {
    let settings = Config::load(data_dir, Overrides::default())?;
    let own_dir = data_dir.to_owned();
    nodes.spawn(async move { foreground::run::run(&own_dir, settings, Output::discard(), None, Router::new()).await });
    while !is_running(data_dir) {
        nodes.try_join_next().transpose()?.transpose()?;
        sleep(START_CHECK_INTERVAL).await;
    }
    Ok(())
}
