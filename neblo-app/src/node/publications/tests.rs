//! Tests the publications of a node that is on no ring.

mod growth;

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use neblo_behaviour::Clock;

use super::{checks::choose_pause, executor::Scope, ledger::Ending, publish::save_publication, source::Source};
use crate::{
    formats::metadata::Metadata,
    frontend::api::{self, PublishEvent, PublishRequest},
    node::{
        Node,
        tests::{node, start_founder, start_node},
    },
    storage::{
        content::{Extras, hash_file},
        deletion::{Sighting, SourceFiles},
        store::{Details, Publication, PublicationState},
    },
    tasks,
};

async fn wait_until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let clock = Clock::system();
    let deadline = clock.now() + Duration::from_secs(20);
    while !done().await {
        assert!(clock.now() < deadline, "not in time: {what}");
        clock.sleep(Duration::from_millis(10)).await;
    }
}

/// A publication of a new file `name` in `dir`, not saved yet.
fn publication(node: &Node, dir: &Path, name: &str) -> Publication {
    // Long enough to need a hash tree.
    write_file(node, dir.join(name), name, &vec![7; 2 << 20])
}

fn write_file(node: &Node, path: std::path::PathBuf, name: &str, bytes: &[u8]) -> Publication {
    fs::write(&path, bytes).unwrap();
    let outboards = &node.service.publications.contents.outboards;
    let hashed = hash_file(&path, outboards, &mut |_| ControlFlow::Continue(())).unwrap();
    Publication {
        row: 0,
        metadata: Metadata::file(name.into(), hashed.root, hashed.len),
        path,
        copy: None,
        fingerprint: hashed.fingerprint,
        patch: None,
        secret_key: [7; 32],
        expiry_day: node.service.publications.node.today() + 20,
        created: 1,
        state: PublicationState::Published,
        allow_weak: false,
    }
}

fn save(node: &Node, publication: &Publication) -> (i64, Option<Publication>) {
    let executor = &node.service.publications.executor;
    let source = SourceFiles { path: &publication.path, names: vec![""] };
    let details = Details { sighting: Sighting::take(&source, node.data.store().mark()), ..Details::default() };
    let Metadata { root, name, .. } = &publication.metadata;
    let (row, earlier) = executor.take_turn(Scope::of(&publication.metadata), |turn| {
        let earlier = node.data.store().publications_named(root, name).unwrap().pop();
        (save_publication(turn, publication.clone(), earlier.as_ref(), &[], &details).unwrap(), earlier)
    });
    drop(executor.take_turn(Scope::All, |turn| turn.read(row)));
    (row, earlier)
}

fn save_file(node: &Node, path: &Path, bytes: &[u8]) -> Publication {
    let publication = write_file(node, path.to_owned(), "a.txt", bytes);
    Publication { row: save(node, &publication).0, ..publication }
}

#[test]
fn a_failed_renewal_is_retried_at_the_next_check() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let mut old = Publication {
            expiry_day: node.service.publications.node.today() + 7,
            ..publication(&node, dir.path(), "a.txt")
        };
        old.row = node.service.publications.node.store().put_publication(&old, &[]).unwrap();
        // Announcements fail from here on.
        node.net.host().kill();
        node.service.publications.check(old.row).await;
        assert_eq!(node.service.publications.node.store().publication(old.row).unwrap(), Some(old));
    });
}

#[test]
fn a_renewal_saves_what_withdraws_its_row_after_a_crash() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_founder(&net, dir.path()).await;
        let publications = &node.service.publications;
        let store = publications.node.store();
        let today = publications.node.today();
        let old = Publication { expiry_day: today + 7, ..publication(&node, dir.path(), "a.txt") };
        let row = store.put_publication(&old, &[]).unwrap();
        publications.check(row).await;

        let record = publications.executor.take_turn(Scope::All, |turn| turn.read(row)).unwrap().unwrap();
        let (new_key, _) = record.new_key.unwrap();
        assert!(store.withdrawals(today).unwrap().iter().any(|withdrawal| withdrawal.secret_key == new_key));
        // This run offers the row, so only a later run withdraws it.
        assert!(publications.executor.take_turn(Scope::All, |turn| turn.list_withdrawals(today)).unwrap().is_empty());
    });
}

#[test]
fn unpublishing_keeps_hash_trees_that_others_need() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let publications = &node.service.publications;
        let mut file = publication(&node, dir.path(), "a.txt");
        file.row = publications.node.store().put_publication(&file, &[]).unwrap();
        let tree = publications.contents.outboards.path(&file.metadata.root);
        // Another task has hashed the folder and is about to publish it.
        let publishing = publications.contents.publishing.read().await;
        publications.forget(file.row, Ending::Unpublished).await.unwrap();
        assert!(tree.exists());
        drop(publishing);
        publications.contents.remove_released().await;
        assert!(!tree.exists());

        // A lost tree is rebuilt from the source.
        let row = publications.node.store().put_publication(&file, &[]).unwrap();
        // Announcements fail from here on, without a delay.
        node.net.host().kill();
        publications.check(row).await;
        assert!(tree.exists());
        assert_eq!(node.service.publications().await.unwrap()[0].state, api::PublicationState::Announcing);
    });
}

#[test]
fn secrets_are_published_only_with_consent() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let (events, mut lines) = tokio::sync::mpsc::channel(9);
        let data = node.data.path();
        let keys = dir.path().join(".ssh");
        fs::create_dir(&keys).unwrap();
        fs::write(keys.join("config"), "Host x").unwrap();
        for path in [data.to_owned(), data.join("identity"), data.join("neblo.sqlite"), keys.join("config"), keys] {
            let request =
                PublishRequest { path: path.display().to_string(), allow_weak: true, ..PublishRequest::default() };
            let problem = node.service.publish(request, events.clone()).await.unwrap_err();
            assert!(problem.hint.unwrap().contains("--secrets"), "{}", path.display());
        }
        // This path means the node's own third file, not the user's.
        let request = PublishRequest { path: "/dev/fd/3".into(), allow_weak: true, ..PublishRequest::default() };
        assert!(node.service.publish(request, events).await.is_err());
        assert!(lines.recv().await.is_none());
        assert!(node.service.publications().await.unwrap().is_empty());
    });
}

#[tokio::test]
async fn a_command_that_stops_waiting_publishes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path()).await;
    let data = node.data.path();
    let _api = tasks::spawn(api::server::serve(api::bind(data).unwrap(), node.service.clone(), std::future::pending()));
    let path = dir.path().join("a.txt");
    fs::write(&path, vec![7; 2 << 20]).unwrap();
    let request = PublishRequest {
        path: path.to_str().unwrap().into(),
        // There is no other node, so it cannot succeed.
        allow_weak: false,
        ..PublishRequest::default()
    };
    let mut events = api::Client::new(data).lines::<PublishEvent>("/v1/publish", &request).await.unwrap();
    while events.next().await.unwrap() != Some(PublishEvent::Announcing) {}
    let announced = async || node.handle.status().await.unwrap().publications;
    wait_until("it is announced", async || announced().await == 1).await;
    drop(events);
    wait_until("it is taken back", async || announced().await == 0).await;
    let trees = data.join("outboards");
    wait_until("its hash tree is gone", async || fs::read_dir(&trees).unwrap().count() == 0).await;
    assert!(node.service.publications().await.unwrap().is_empty());
}

#[test]
fn an_earlier_source_replaces_a_lost_one() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let publications = &node.service.publications;
        let first = publication(&node, dir.path(), "a.txt");
        let last = Publication { path: dir.path().join("b.txt"), ..first.clone() };
        fs::copy(&first.path, &last.path).unwrap();
        let (row, _) = save(&node, &first);
        let (again, earlier) = save(&node, &last);
        assert_eq!((again, earlier.unwrap().path), (row, first.path.clone()));
        // Replacing it with itself changes nothing.
        save(&node, &last);
        let offered = async || node.service.publications().await.unwrap().remove(0);
        fs::remove_file(&last.path).unwrap();
        publications.check(row).await;
        let shown = offered().await;
        assert_eq!(Path::new(&shown.path), first.path);
        assert_eq!(shown.state, api::PublicationState::Announcing);
        fs::write(&first.path, "changed").unwrap();
        publications.check(row).await;
        assert_eq!(offered().await.state, api::PublicationState::Changed);
    });
}

#[test]
fn a_file_that_two_commands_publish_at_once_is_listed_once() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let (store, file) = (node.service.publications.node.store(), publication(&node, dir.path(), "a.txt"));
        std::thread::scope(|threads| {
            (0..8).for_each(|_| _ = threads.spawn(|| save(&node, &file)));
        });
        assert_eq!(store.publications().unwrap().len(), 1);
    });
}

#[test]
fn a_folder_is_offered_from_its_earlier_place_without_the_hidden_files_there() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let publications = &node.service.publications;
        let [first, last] = ["first", "last"].map(|name| dir.path().join(name));
        for folder in [&first, &last] {
            fs::create_dir(folder).unwrap();
            fs::write(folder.join("a.txt"), "a").unwrap();
            fs::write(folder.join(".hidden"), "b").unwrap();
        }
        let outboards = &publications.contents.outboards;
        let source = Source::read_all(&last, Extras::default(), outboards).unwrap();
        let folder = Publication {
            metadata: Metadata::collection("folder".into(), source.root, source.len, source.size),
            path: last.clone(),
            copy: Some(first.clone()),
            fingerprint: source.fingerprint,
            ..publication(&node, dir.path(), "b.txt")
        };
        let row = publications.node.store().put_publication(&folder, &source.entries).unwrap();
        fs::remove_dir_all(&last).unwrap();
        publications.check(row).await;
        assert_eq!(publications.node.store().publication(row).unwrap().unwrap().path, first);
        let entries = publications.node.store().entries(row).unwrap();
        assert_eq!(entries.iter().map(|it| it.path.clone()).collect::<Vec<_>>(), [first.join("a.txt")]);
    });
}

#[test]
fn a_slow_command_does_not_forget_a_newer_version() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let path = dir.path().join("a.txt");
        let [_first, second, third] = ["1", "22", "333"].map(|text| save_file(&node, &path, text.as_bytes()));
        node.service.publications.forget_earlier(&second).await;
        assert_eq!(node.service.publications.node.store().publications().unwrap(), [second, third]);
    });
}

#[test]
fn a_file_on_a_missing_drive_is_not_an_earlier_version() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let (publications, path) = (&node.service.publications, dir.path().join("a.txt"));
        let [first, second] = ["1", "22"].map(|text| save_file(&node, &path, text.as_bytes()));
        let store = publications.node.store();
        let seen = store.sighting(first.row).unwrap().unwrap();
        let mut elsewhere = serde_json::to_value(&seen).unwrap();
        elsewhere["drives"][""]["drive"] = "another".into();
        elsewhere["drives"][""]["mounts"] = 99.into();
        store.set_sighting(first.row, &serde_json::from_value(elsewhere).unwrap()).unwrap();
        publications.forget_earlier(&second).await;
        assert_eq!(store.publications().unwrap().len(), 2);
        store.set_sighting(first.row, &seen).unwrap();
        publications.forget_earlier(&second).await;
        assert_eq!(publications.node.store().publications().unwrap(), [second]);
    });
}

#[test]
fn a_node_whose_database_was_replaced_deletes_no_files() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let publications = &node.service.publications;
        // Long enough to need a hash tree.
        let file = save_file(&node, &dir.path().join("a.txt"), &[7; 2 << 20]);
        let tree = publications.contents.outboards.path(&file.metadata.root);
        let copy = publications.node.data.path().join("copies/notes");
        fs::write(&copy, "notes").unwrap();
        fs::remove_file(publications.node.store().path()).unwrap();
        publications.forget(file.row, Ending::Unpublished).await.unwrap();
        publications.contents.remove_unused().await;
        assert!(tree.exists() && copy.exists());
    });
}

#[test]
fn slow_drives_are_checked_less_often() {
    let pause = |seconds| choose_pause(Duration::from_secs(seconds)).as_secs();
    assert_eq!([0, 3, 10, 3_600].map(pause), [60, 60, 200, 1_800]);
}
