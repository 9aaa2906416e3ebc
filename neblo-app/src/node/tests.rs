//! Starts nodes for tests.

mod time_limits;

use std::path::Path;

use neblo_testing::Testnet;

use crate::{
    config::{Config, Overrides},
    frontend::api,
    node::{DataDir, Node, membership::found_circle},
    randomness::Randomness,
    tasks,
};

/// Starts a node on a new machine of the kit. It has no background tasks, so that a test does each step itself.
pub(crate) async fn start_node(net: &Testnet, dir: &Path) -> Node {
    start_node_with(net, dir, Config::default()).await
}

/// The same with these settings.
pub(super) async fn start_node_with(net: &Testnet, dir: &Path, config: Config) -> Node {
    let node = start_whole_node(net, dir, config).await;
    node.tasks.iter().for_each(tokio::task::AbortHandle::abort);
    node
}

/// The same for the founder of a circle.
pub(crate) async fn start_founder(net: &Testnet, dir: &Path) -> Node {
    let data_dir = dir.join("data");
    found_circle(&data_dir, "club", &Randomness::from_machine(&net.add_machine())).unwrap();
    start_node_with(net, dir, Config::load(&data_dir, Overrides::default()).unwrap()).await
}

/// Starts a node with all its tasks. It has not joined a ring yet.
async fn start_whole_node(net: &Testnet, dir: &Path, config: Config) -> Node {
    let machine = net.add_machine();
    let data = DataDir::open_with_clock(&dir.join("data"), machine.clock().clone()).unwrap();
    let data = data.with_randomness(Randomness::from_machine(&machine));
    let settings = Config { listen: vec![machine.address()], ..config };
    Node::start_attached(data, settings, |host| machine.attach(host)).await.unwrap()
}

/// Starts such a node in real time, for a test with sockets.
pub(crate) async fn node(dir: &Path) -> Node {
    node_with(dir, Config::default()).await
}

/// The same with these settings.
pub(super) async fn node_with(dir: &Path, config: Config) -> Node {
    let config = Config { listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()], ..config };
    let node = Node::start(DataDir::open(&dir.join("data")).unwrap(), config).await.unwrap();
    node.tasks.iter().for_each(tokio::task::AbortHandle::abort);
    node
}

#[tokio::test]
async fn a_command_reports_an_older_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path()).await;
    let data = node.data.path();
    let _api = tasks::spawn(api::server::serve(api::bind(data).unwrap(), node.service.clone(), std::future::pending()));
    let problem = api::Client::new(data).get::<()>("/v1/later").await.unwrap_err();
    assert!(problem.hint.unwrap().contains("older"));
}
