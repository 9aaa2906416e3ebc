//! Counts the work for one publication, beside few and beside many others.

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{future::join_all, stream};
use neblo_behaviour::internal::OfferState;
use neblo_testing::Testnet;
use tokio::sync::mpsc;

use super::super::{Publications, executor::Scope, table::Slot};
use crate::{
    config::Config,
    formats::metadata::Metadata,
    frontend::output::Output,
    model::{PublicationFilter, PublicationState, PublishEvent, PublishRequest, UnpublishRequest},
    node::{
        Node,
        tests::{start_node, start_node_with},
    },
    problem::NodeProblem,
};

/// Starts the smallest network that shares. The publisher comes last. No task runs in the background, so all work belongs to a call.
async fn start_network(net: &Testnet, dir: &Path) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["leader", "relay", "publisher"] {
        let bootstrap = nodes.first().map(|leader| leader.net().addresses()).unwrap_or_default();
        let mut node =
            start_node_with(net, &dir.join(name), Config { bootstrap, join_cost: 0, ..Config::default() }).await;
        node.service.node.trust_everybody();
        let _joining = node.join(Output::discard());
        nodes.push(node);
    }
    nodes[2].handle().clone().with_weak_anonymity(true).ready().await.unwrap();
    nodes
}

async fn read_link(publish: impl AsyncFnOnce(mpsc::Sender<PublishEvent>) -> Result<(), NodeProblem>) -> String {
    let (sender, mut events) = mpsc::channel(64);
    publish(sender).await.unwrap();
    loop {
        if let PublishEvent::Published(publication) = events.recv().await.unwrap() {
            return publication.link;
        }
    }
}

async fn publish_file(publications: &Publications, path: &Path, text: &str) -> String {
    fs::write(path, text).unwrap();
    let request = PublishRequest { path: path.display().to_string(), allow_weak: true, ..PublishRequest::default() };
    read_link(async |events| publications.publish(request, events).await).await
}

async fn publish_text(publications: &Publications, text: String) -> String {
    let request = PublishRequest { name: Some(text.clone()), allow_weak: true, ..PublishRequest::default() };
    let bytes = stream::iter([Ok::<_, std::io::Error>(text)]);
    read_link(async |events| publications.publish_bytes(request, bytes, events).await).await
}

async fn unpublish(publications: &Publications, target: String) {
    publications.list_last_copies(Some(std::slice::from_ref(&target))).await.unwrap();
    publications.unpublish(UnpublishRequest { target, later: None }).await.unwrap();
}

/// Returns the steps of the database, and the records that were read, for the whole life of a file and of a copy.
async fn count_work(publications: &Publications, dir: &Path) -> [usize; 2] {
    let steps = publications.node.store().count_steps();
    let records = &publications.executor.records_read;
    records.store(0, Ordering::Relaxed);
    let path = dir.join("one.txt");
    publish_file(publications, &path, "first").await;
    let link = publish_file(publications, &path, "edited").await;
    let filter = PublicationFilter {
        path: Some(path.display().to_string()),
        name: Some("one.txt".into()),
        ..PublicationFilter::default()
    };
    assert_eq!(publications.find_publications(filter).await.unwrap().len(), 1);
    unpublish(publications, link).await;
    unpublish(publications, publish_text(publications, "typed".into()).await).await;
    [steps.load(Ordering::Relaxed), records.load(Ordering::Relaxed)]
}

#[test]
fn work_on_one_publication_does_not_grow_with_the_others() {
    const OTHERS: usize = 40;
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start_network(&net, dir.path()).await;
        let publications = &nodes[2].service.publications;
        publish_text(publications, "the first".into()).await;
        // The first run also prepares the statements.
        count_work(publications, dir.path()).await;
        let [steps, records] = count_work(publications, dir.path()).await;

        let add_other = async |number: usize| {
            publish_file(publications, &dir.path().join(format!("{number}.txt")), "the same").await;
            publish_text(publications, format!("note {number}")).await;
        };
        join_all((0..OTHERS / 2).map(add_other)).await;
        assert_eq!(publications.list_publications().await.unwrap().len(), OTHERS + 1);
        let [later_steps, later_records] = count_work(publications, dir.path()).await;
        assert!(later_steps < steps + OTHERS, "{steps} steps, and then {later_steps}");
        assert_eq!(later_records, records);
        let copies = fs::read_dir(publications.node.store().locate_copies()).unwrap();
        assert_eq!(copies.count(), OTHERS / 2 + 1);
    });
}

#[test]
fn a_filter_finds_the_changed_sources_among_the_others() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start_network(&net, dir.path()).await;
        let publications = &nodes[2].service.publications;
        for name in ["edited.txt", "same.txt"] {
            publish_file(publications, &dir.path().join(name), name).await;
        }
        let filter = PublicationFilter { changed: true, ..PublicationFilter::default() };
        assert!(publications.find_publications(filter.clone()).await.unwrap().is_empty());

        fs::write(dir.path().join("edited.txt"), "now it is longer").unwrap();
        publications.check_publications().await;
        let found = publications.find_publications(filter).await.unwrap();
        let [changed] = &found[..] else { panic!("{found:?}") };
        assert_eq!(changed.publication.name, "edited.txt");
        assert!(changed.undecided && changed.publication.state == PublicationState::Changed, "{changed:?}");
    });
}

#[test]
fn the_status_reads_no_held_publication_but_notices_their_loss() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = start_network(&net, dir.path()).await;
        let publisher = nodes.pop().unwrap();
        let publications = &publisher.service.publications;
        join_all((0..5).map(|number| publish_text(publications, format!("note {number}")))).await;
        publications.executor.records_read.store(0, Ordering::Relaxed);
        let status = publisher.service.report_status().await.unwrap();
        assert_eq!((status.publications, status.publications_held, publications.count_consents()), (5, 5, 5));
        assert_eq!(publications.executor.records_read.load(Ordering::Relaxed), 0);

        drop(nodes);
        let is_held = |slot: &Slot| (slot.state() == OfferState::Held).then_some(());
        while !publications.executor.select(is_held).is_empty() {
            publisher.handle().clock().sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(publications.count_publications().1, 0);
    });
}

#[test]
fn the_turn_of_one_publication_holds_up_no_other() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let executor = &node.service.publications.executor;
        let [one, other] = ["a", "b"].map(|name| Scope::of(&Metadata::file(name.into(), [1; 32], 1)));
        let run_other = || std::thread::scope(|threads| threads.spawn(|| executor.take_turn(other, |_| 7)).join());
        assert_eq!(executor.take_turn(one, |_| run_other()).unwrap(), 7);
    });
}
