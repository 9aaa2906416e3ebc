//! Tests how soon whole nodes answer, in virtual time.

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::mpsc;

use super::*;
use crate::{
    frontend::{
        api::{GetRequest, PublishEvent, PublishRequest, SearchEvent, SearchRequest},
        output::Output,
    },
    problem::{Code, Problem},
};

const SECOND: Duration = Duration::from_secs(1);

/// Starts nodes with all their tasks, and waits until they are on a ring.
async fn start_network(net: &Testnet, dir: &Path, count: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..count {
        let bootstrap = nodes.first().map(|first| first.net.addresses()).unwrap_or_default();
        let config = Config { bootstrap, join_cost: 0, subgroup_size: 6, ..Config::default() };
        let mut node = start_whole_node(net, &dir.join(number.to_string()), config).await;
        node.join(Output::discard());
        net.wait_until(async || node.service.status().await.unwrap().ring.is_some()).await;
        nodes.push(node);
    }
    nodes
}

/// Runs an operation. Returns its events.
async fn collect<E>(operation: impl AsyncFnOnce(mpsc::Sender<E>) -> Result<(), Problem>) -> Result<Vec<E>, Problem> {
    let (events, mut received) = mpsc::channel(999);
    operation(events).await?;
    Ok(std::iter::from_fn(|| received.try_recv().ok()).collect())
}

async fn publish(node: &Node, path: &Path, allow_weak: bool) -> Result<String, Problem> {
    let request = PublishRequest { path: path.display().to_string(), allow_weak, ..PublishRequest::default() };
    match collect(async |events| node.service.publish(request, events).await).await?.pop() {
        Some(PublishEvent::Published(publication)) => Ok(publication.link),
        last => panic!("it ends with {last:?}"),
    }
}

async fn search(node: &Node, query: &str, allow_weak: bool) -> Result<Vec<SearchEvent>, Problem> {
    let request =
        SearchRequest { query: query.to_owned(), limit: 50, timeout_ms: 3_000, allow_weak, ..SearchRequest::default() };
    collect(async |events| node.service.search(request, events).await).await
}

async fn get(node: &Node, options: GetRequest) -> Result<(), Problem> {
    collect(async |events| Ok(node.service.downloads.get(options, events).await?)).await.map(drop)
}

#[test]
fn a_lone_node_refuses_at_once() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let (node, source) = (start_network(&net, dir.path(), 1).await.remove(0), dir.path().join("a.txt"));
        fs::write(&source, "content").unwrap();
        let (began, output) = (net.elapsed(), dir.path().join("b").display().to_string());
        for allow_weak in [false, true] {
            let wanted =
                GetRequest { target: "ab".repeat(32), output: output.clone(), allow_weak, ..GetRequest::default() };
            assert_eq!(publish(&node, &source, allow_weak).await.unwrap_err().code, Code::Unreachable);
            assert_eq!(search(&node, "a", allow_weak).await.unwrap_err().code, Code::Unreachable);
            assert_eq!(get(&node, wanted).await.unwrap_err().code, Code::Unreachable);
        }
        assert!(net.elapsed() - began < 5 * SECOND, "{:?}", net.elapsed() - began);
    });
}

#[test]
fn a_search_among_sixteen_nodes_does_not_wait_for_its_time_limit() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let (nodes, source) = (start_network(&net, dir.path(), 16).await, dir.path().join("holiday.bin"));
        for node in &nodes {
            net.wait_until(async || node.service.status().await.unwrap().ready).await;
        }
        fs::write(&source, "content").unwrap();
        publish(&nodes[1], &source, true).await.unwrap();
        let is_found = async || {
            let last = search(&nodes[15], "holiday", true).await.unwrap().pop();
            matches!(last, Some(SearchEvent::Done { hits: 1, answered, asked, .. }) if answered == asked)
        };
        net.wait_until(&is_found).await;
        let began = net.elapsed();
        assert!(is_found().await);
        assert!(net.elapsed() - began < 2 * SECOND, "{:?}", net.elapsed() - began);
    });
}

#[test]
fn downloads_without_a_publisher_end_soon_after_their_time_limit() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = start_network(&net, dir.path(), 5).await;
        for node in &nodes {
            net.wait_until(async || node.service.status().await.unwrap().ready).await;
        }
        let [file, photos] = ["gone.bin", "photos"].map(|name| dir.path().join(name));
        fs::write(&file, vec![7; 1 << 20]).unwrap();
        fs::create_dir(&photos).unwrap();
        fs::write(photos.join("1.jpg"), "one").unwrap();
        let publisher = nodes.remove(1);
        let file = publish(&publisher, &file, true).await.unwrap();
        let photos = publish(&publisher, &photos, true).await.unwrap();
        publisher.kill();
        let began = net.elapsed();
        let wanted = [(&file, "a", false), (&photos, "b", false), (&file, "-", true)].map(|(link, name, stream)| {
            let (target, output) = (link.clone(), dir.path().join(name).display().to_string());
            GetRequest { target, output, stream, allow_weak: true, timeout_ms: Some(3_000), ..GetRequest::default() }
        });
        for ended in join_all(wanted.map(|options| get(&nodes[3], options))).await {
            assert_eq!(ended.unwrap_err().code, Code::Unreachable);
        }
        assert!(net.elapsed() - began < 30 * SECOND, "{:?}", net.elapsed() - began);
    });
}
