//! Tests the services of a node that is on no ring.

use std::path::Path;

use crate::{
    api,
    config::Config,
    node::{DataDir, Node},
    tasks,
};

/// Starts a node without background tasks, so that a test does each step itself.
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
    let _api = tasks::spawn(api::serve(api::bind(data).unwrap(), node.service.clone(), std::future::pending()));
    let problem = api::Client::new(data).get::<()>("/v1/later").await.unwrap_err();
    assert!(problem.hint.unwrap().contains("older"));
}
