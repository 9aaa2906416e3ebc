//! `neblo up`.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures::future::OptionFuture;
use neblo_page::Page;
use neblo_platform::{
    descriptors, process,
    signals::{ENDS_WITHIN, Signals},
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{circle_notices::OPEN_NETWORK, clock::start_clock, readiness::report_readiness};
use crate::{
    config::{CONFIG_FILE, Config, MIN_CONNECTIONS},
    frontend::{
        api::{self, Listening},
        output::Output,
    },
    node::{DataDir, IDENTITY_FILE, Node},
    problem::{Code, Problem},
    tasks,
};

/// The file in the data directory with the page's port and sessions.
const PAGE_FILE: &str = "page.json";

/// Time for answers that are on their way when the node has left. A node without peers leaves faster than it answers `neblo stop`.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_millis(500);

/// Runs a node until it is asked to stop. It serves metrics at a port of loopback, and adds `page_calls` to its page.
pub(crate) async fn run(
    data_dir: &Path,
    mut config: Config,
    out: Output,
    metrics_port: Option<u16>,
    page_calls: Router,
) -> Result<(), Problem> {
    let out = out.for_node();
    let mut signals =
        Signals::listen().map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?;
    limit_connections(&mut config, out);
    let data = DataDir::open_with_clock(data_dir, start_clock())?;
    let metrics = OptionFuture::from(metrics_port.map(api::metrics::bind)).await.transpose()?;
    let (network, is_closed) = (config.network.clone(), config.secret.is_some());
    let mut node = tokio::select! {
        node = Node::start(data, config) => node?,
        () = signals.wait_for_signal() => return Err(Problem::new(Code::Interrupted, "interrupted")),
    };
    if node.data().detect_copy() {
        out.say(format_args!(
            "warning: this data directory was copied or restored; two nodes with one identity cut each other off\n  next: \
             if its node runs elsewhere too, stop one of them, or delete {} and start again; in a circle, this node then needs a new code",
            data_dir.join(IDENTITY_FILE).display()
        ));
    }
    if let Ok(circle) = node.net().host().describe_circle().await
        && circle.title != network
    {
        crate::node::membership::save_title(data_dir, &circle.title);
    }
    let socket = api::bind(data_dir)?;
    // Scripts take the first line of output as a sign that socket and page listen.
    let router = api::build_router(node.service().clone());
    let page = Page::new(router.clone().merge(page_calls)).with_media(api::build_media_router(node.service().clone()));
    let page = Arc::new(page.with_memory(data_dir.join(PAGE_FILE)));
    page.resume().await;
    let listening = Listening {
        peer_id: node.net().peer_id().to_string(),
        network,
        bootstrap: node.net().addresses().iter().map(ToString::to_string).collect(),
    };
    if !is_closed {
        out.say(format_args!("warning: {OPEN_NETWORK}"));
    }
    // An address lets nobody into a closed network. Scripts read it all the same.
    if is_closed && !out.json() && std::io::stdout().is_terminal() {
        out.say("your node runs; `neblo invite` prints a code for a friend");
    } else {
        out.say("others can join with a code from `neblo invite`, or through:");
        out.data(&listening, |listening| listening.bootstrap.join("\n"));
    }
    tell_page(&page, out).await;

    // A service manager may wait for this before it starts other programs.
    process::report_ready();

    let stop = CancellationToken::new();
    let mut api = tasks::spawn(api::keep_serving(
        node.data().clone(),
        socket,
        api::add_opening(router, page),
        node.service().clone(),
        stop.clone(),
    ));
    let metrics = metrics.map(|listener| tasks::spawn(api::metrics::serve(listener, node.service().clone())));
    let mut joining = node.join(out);
    let ready = tasks::spawn(report_readiness(node.service().clone(), node.net().clone(), node.data().clone(), out));
    let ended = wait_for_end(&node, &mut joining, &mut signals, data_dir).await;

    let data = node.data().clone();
    ready.abort();
    joining.abort();
    out.say("leaving");
    process::ask_for_time(ENDS_WITHIN);
    let leaving = async {
        // Commands still get answers meanwhile.
        node.service().prepare_to_end().await;
        let users = node.service().describe_use().describe_end();
        if !users.is_empty() {
            out.say(users);
        }
        stop.cancel();
        node.leave().await;
    };
    tokio::select! {
        () = leaving => {}
        () = signals.wait_for_second_signal() => out.say("stopped without leaving"),
    }
    stop.cancel();
    // Long answers are cut off. Without the socket, the next command reports that no node is running.
    let _still_answers = data.clock().timeout(LAST_ANSWERS_WITHIN, &mut api).await;
    api.abort();
    metrics.inspect(JoinHandle::abort);
    if data.is_held() {
        let _gone_already = std::fs::remove_file(api::socket_path(data_dir));
    }
    ended
}

/// Tells the user where the page is. Only a terminal gets the address, because others may read a log.
async fn tell_page(page: &Page, out: Output) {
    if out.interactive()
        && let Ok(address) = page.open(None).await
    {
        out.say(format_args!("your page: {address}"));
    } else {
        out.say("`neblo open` shows your page");
    }
}

/// Keeps fewer connections if the system allows too few open files.
fn limit_connections(config: &mut Config, out: Output) {
    let allowed = descriptors::raise_limit();
    let connections = choose_connections(config.limits.connections, allowed);
    if connections < config.limits.connections {
        out.say(format_args!(
            "warning: the system allows {} open files, so the node keeps at most {connections} connections\n  \
             next: raise the limit (ulimit -n, or LimitNOFILE for systemd), or set limits.connections in {CONFIG_FILE}",
            allowed.unwrap_or_default()
        ));
        config.limits.connections = connections;
    }
}

/// Limits connections to half of the open files that the system allows. The node needs the rest for its database, new
/// connections, and the files that it reads and writes.
fn choose_connections(wanted: u32, allowed: Option<u64>) -> u32 {
    let half = allowed.map_or(u32::MAX, |allowed| u32::try_from(allowed / 2).unwrap_or(u32::MAX));
    wanted.min(half.max(MIN_CONNECTIONS))
}

/// Waits until the user stops the node, or until it cannot go on.
async fn wait_for_end(
    node: &Node,
    joining: &mut JoinHandle<Problem>,
    signals: &mut Signals,
    data_dir: &Path,
) -> Result<(), Problem> {
    let service = node.service().clone();
    tokio::select! {
        () = signals.wait_for_signal() => Ok(()),
        () = service.wait_for_stop_request() => Ok(()),
        problem = joining => Err(problem.unwrap_or_else(|error| {
            Problem::failed(format!("the node stopped because of a bug: {error}"))
        })),
        () = node.net().host().wait_until_stopped() => Err(Problem::failed("the node's network task stopped because of a bug")),
        // Commands could no longer reach this node, and another one could start in the same place.
        () = node.data().clone().wait_until_lost() => {
            let dir = data_dir.display();
            Err(Problem::failed(format!("the data directory {dir} or its database was deleted or replaced"))
                .hint("start the node again: neblo up"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_everything_else() {
        assert_eq!(choose_connections(256, None), 256);
        assert_eq!(choose_connections(256, Some(1024)), 256);
        assert_eq!(choose_connections(256, Some(256)), 128);
        assert_eq!(choose_connections(256, Some(20)), MIN_CONNECTIONS);
    }
}
