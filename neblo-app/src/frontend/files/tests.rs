//! Tests a small network of whole nodes, on the test kit.

mod clocks;
mod comeback;
mod consent;
mod crowd;
mod forgeries;
mod friends;
mod leaving;
mod open_keepers;
mod padding;
#[cfg(all(unix, feature = "commands"))]
mod programs;
mod searches;
mod stand_in;
#[cfg(target_os = "linux")]
mod stored;
mod year;

use std::fs;
use std::path::Path;
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_testing::{Machine, Testnet};

use super::{Files, Options};
use crate::node::DataDir;
use crate::problem::Code;
use crate::tasks;

/// Settings of a node that listens on this machine alone.
fn options(dir: &Path, number: usize) -> Options {
    Options::new(dir.join(format!("node-{number}")), "test")
        .with_open_network(true)
        .with_listen(["/ip4/127.0.0.1/tcp/0"])
}

async fn join(machine: &Machine, options: Options) -> Files {
    options.with_seed_of(machine).join_attached(machine.clock().clone(), |host| machine.attach(host)).await.unwrap()
}

/// Starts a network in which few nodes are enough.
async fn start(net: &Testnet, dir: &Path, count: usize) -> Vec<Files> {
    let mut nodes: Vec<Files> = Vec::new();
    for number in 0..count {
        let peers = nodes.first().map(Files::addresses).unwrap_or_default();
        let folder = dir.join(format!("node-{number}"));
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("neblo.toml"), "join_cost = 0\n").unwrap();
        nodes.push(join(&net.add_machine(), options(dir, number).with_peers(peers).with_weak_anonymity(true)).await);
    }
    nodes
}

/// Starts a member of a circle with the default settings. Without a code, it is the founder.
async fn start_member(net: &Testnet, machine: &Machine, data: &Path, code: Option<&str>) -> Files {
    if fs::create_dir(data).is_ok() {
        fs::write(data.join("neblo.toml"), "join_cost = 0\n").unwrap();
    }
    net.wait_until(async || DataDir::open(data).is_ok()).await;
    let options = code.map_or_else(
        || Options::new(data, "club").with_seed_of(machine).save_circle(),
        |code| Options::from_code(data, code),
    );
    join(machine, options.unwrap().with_listen(["/ip4/127.0.0.1/tcp/0"])).await
}

#[test]
fn a_program_shares_cleaned_photos_and_learns_what_is_held_back() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start(&net, dir.path(), 4).await;
        let (samples, folder) =
            (Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files"), dir.path().join("trip"));
        fs::create_dir(&folder).unwrap();
        for name in ["place.jpg", "place.dng"] {
            fs::copy(samples.join(name), folder.join(name)).unwrap();
        }
        let long_ago = std::time::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
        fs::File::options().write(true).open(folder.join("place.jpg")).unwrap().set_modified(long_ago).unwrap();
        let problem = nodes[1].publish(&folder).await.unwrap_err();
        assert!(problem.code == Code::Partial && problem.message.contains("place.dng"), "{problem}");
        let link = problem.message.rsplit(' ').next().unwrap();
        let fetched = nodes[2].get(link, dir.path().join("fetched"), |_, _| {}).await.unwrap();
        assert_eq!(fs::read_dir(&fetched).unwrap().count(), 1);
        let modified = fetched.join("place.jpg").metadata().unwrap().modified().unwrap();
        assert!(modified > long_ago + Duration::from_hours(48), "it has told the date");
        assert!(neblo_traces::inspect(&mut fs::File::open(fetched.join("place.jpg")).unwrap()).unwrap().is_empty());
    });
}

#[test]
fn a_folder_is_published_found_fetched_and_taken_back() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start(&net, dir.path(), 5).await;
        let folder = dir.path().join("holiday");
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("coast.txt"), "calm").unwrap();
        let sharing = async {
            let link = nodes[1].publish(&folder).await.unwrap();
            let mut last = None;
            let to = dir.path().join("fetched");
            let fetched = nodes[4].get(&link, &to, |done, total| last = Some((done, total))).await.unwrap();
            assert_eq!(fetched, to);
            assert!(last.is_some_and(|(done, total)| done == total), "{last:?}");
            link
        };
        let link = check_send(sharing).await;
        assert_eq!(fs::read(dir.path().join("fetched/coast.txt")).unwrap(), b"calm");
        let hits = nodes[3].search("holiday").await.unwrap();
        assert_eq!(hits.iter().map(|hit| hit.name.as_str()).collect::<Vec<_>>(), ["holiday"]);
        nodes[1].unpublish(&link).await.unwrap();
        let problem = nodes[1].unpublish(&link).await.unwrap_err();
        assert_eq!((problem.code, problem.hint), (Code::NotFound, None));
    });
}

#[test]
fn the_same_nodes_carry_the_publications_of_a_program() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start(&net, dir.path(), 5).await;
        let mut listener = nodes[1].handle().offer("tests", "greet").await.unwrap();
        let hits = nodes[4].handle().search("tests", "greet").await.unwrap();
        let mut stream = nodes[4].handle().dial(&hits[0]).await.unwrap().open_stream().await.unwrap();
        listener.accept_stream().await.unwrap().write_all(b"hello").await.unwrap();
        let mut greeting = String::new();
        stream.read_to_string(&mut greeting).await.unwrap();
        assert!(nodes[4].search("greet").await.unwrap().is_empty(), "it is no file");
        assert_eq!(greeting, "hello");
    });
}

#[test]
fn programs_found_join_and_resume_a_circle() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let [ann, ben, file] = ["ann", "ben", "notes.txt"].map(|name| dir.path().join(name));
        let local = |options: Options| options.with_listen(["/ip4/127.0.0.1/tcp/0"]).with_weak_anonymity(true);
        fs::create_dir(&ann).unwrap();
        fs::write(ann.join("neblo.toml"), "join_cost = 0\n[paths]\nallow_weak = true\n").unwrap();
        let machine = net.add_machine();
        let found = async |title| {
            join(&machine, local(Options::new(&ann, title)).with_seed_of(&machine).save_circle().unwrap()).await
        };
        let code = async {
            let first = found("Familie Müller").await;
            let code = first.invite().await.unwrap();
            first.leave().await;
            code
        };
        let code = code.await;
        // The tasks of the first node end a moment later.
        net.wait_until(async || DataDir::open(&ann).is_ok()).await;
        let another = local(Options::new(&ann, "another")).found().await;
        assert!(another.unwrap_err().hint.unwrap().contains("folder of its own"));
        let founder = found("Familie Müller").await;
        let friend = join(&net.add_machine(), local(Options::from_code(&ben, &code).unwrap())).await;
        friend.node().service().set_consent(true).await.unwrap();
        fs::write(&file, "calm").unwrap();
        let link = founder.publish(&file).await.unwrap();
        let fetched = friend.get(&link, dir.path().join("fetched"), |_, _| {}).await.unwrap();
        assert_eq!(fs::read(fetched).unwrap(), b"calm");
        assert_eq!(friend.remove(&code).await.unwrap_err().code, Code::NotFound);
        founder.remove(&code).await.unwrap();
    });
}

#[test]
fn a_new_folder_enters_an_open_network_only_by_choice() {
    neblo_testing::run(async |net| {
        let (dir, machine) = (tempfile::tempdir().unwrap(), net.add_machine());
        let unasked = options(dir.path(), 0).with_open_network(false);
        let problem = unasked.clone().join().await.unwrap_err();
        assert!(problem.code == Code::Usage && problem.hint.unwrap().contains("with_open_network"));
        let elsewhere = tempfile::tempdir().unwrap();
        let code = join(&net.add_machine(), options(elsewhere.path(), 0)).await.invite().await.unwrap();
        let problem = Files::join_circle(dir.path().join("node-0"), &code).await.unwrap_err();
        assert!(problem.code == Code::Usage && problem.hint.unwrap().contains("with_open_network"));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);

        // A refused code leaves an identity behind.
        let data = dir.path().join("node-0");
        drop(
            crate::node::membership::prepare_to_accept(&data, "test", None, &crate::randomness::Randomness::System)
                .unwrap(),
        );
        assert!(data.join(crate::node::IDENTITY_FILE).exists());
        assert_eq!(unasked.clone().join().await.unwrap_err().code, Code::Usage);

        join(&machine, options(dir.path(), 0)).await.leave().await;
        net.wait_until(async || DataDir::open(&data).is_ok()).await;
        join(&machine, unasked).await;
    });
}

/// Compiles only if programs may spawn the calls.
fn check_send<T>(future: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
    future
}

#[test]
fn a_node_alone_says_what_is_missing() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = join(&net.add_machine(), options(dir.path(), 0).with_deadline(Duration::from_secs(5))).await;
        let problem = node.publish(dir.path()).await.unwrap_err();
        assert_eq!(problem.code, Code::Unreachable);
        assert!(problem.message.starts_with("cannot publish: those who are online count as 1 of"), "{problem}");
        assert!(problem.hint.unwrap().contains("with_weak_anonymity"));
    });
}

#[tokio::test]
async fn mistakes_are_reported_before_the_network_is_ready() {
    let dir = tempfile::tempdir().unwrap();
    let wrong = options(dir.path(), 0).with_peers(["nobody"]).join().await.unwrap_err();
    assert_eq!(wrong.code, Code::Usage);
    let node = options(dir.path(), 0).join().await.unwrap();
    assert_eq!(node.publish(dir.path().join("missing")).await.unwrap_err().code, Code::NotFound);
    assert_eq!(node.get("neblo:damaged", dir.path(), |_, _| {}).await.unwrap_err().code, Code::Usage);
    assert_eq!(node.search(" ").await.unwrap_err().code, Code::Usage);
}
