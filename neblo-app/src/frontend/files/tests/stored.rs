//! Opens what each release has stored. `tests/stored` has the archives, and the script that has made them.
//!
//! The nodes run at the date of their archive, because posts and leases expire.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use axum::{body::Body, http::Request};
use futures::StreamExt;
use http_body_util::BodyExt;
use neblo_behaviour::store::{
    self, ContentHash, MemoryBackend, Rule, SignedRecord, SignedRecords, SqliteBackend, Store,
};
use neblo_host::{Folder, Host, libp2p::identity::Keypair, topic::TopicEvent};
use serde_json::{Value, json};
use tempfile::TempDir;
use tower::ServiceExt;

use super::*;
use crate::frontend::api::build_router;

const RELEASES: [[u8; 3]; 9] =
    [[0, 1, 0], [0, 2, 0], [0, 2, 1], [0, 2, 2], [0, 2, 3], [0, 2, 4], [0, 2, 5], [0, 2, 6], [0, 3, 0]];
/// What Ann's node serves, and the first release that could store it. The last one is a copy that she keeps for Ben.
const SERVED: [(&str, [u8; 3]); 5] = [
    ("notes.txt", [0, 1, 0]),
    ("holiday", [0, 1, 0]),
    ("piped.txt", [0, 2, 0]),
    ("photo.jpg", [0, 2, 1]),
    ("recipe.txt", [0, 2, 2]),
];
/// The folder in which the archives were made.
const FORMER_ROOT: &str = "/home/ann";

#[test]
fn what_each_release_has_stored_opens_whole() {
    for release in RELEASES {
        println!("release {release:?}");
        neblo_testing::run(async |net| check_data_directory(&net, release).await);
    }
    neblo_testing::run(async |net| check_framework(&net).await);
    neblo_testing::run(async |net| check_encrypted_stores(&net).await);
}

#[test]
fn a_moved_data_directory_still_serves_piped_data() {
    for release in RELEASES.into_iter().filter(|release| *release >= [0, 2, 0]) {
        println!("release {release:?}");
        neblo_testing::run(async |net| {
            let archive = Archive::unpack_home(release);
            fs::rename(archive.path("data"), archive.path("moved")).unwrap();
            let ann = start_ann(&net, &archive, "moved").await;
            let friends = start_friends(&net, &archive, &ann).await;
            check_links(&net, &archive, &friends[0], "piped.txt").await;
        });
    }
}

/// An unpacked archive.
struct Archive {
    folder: TempDir,
    facts: Value,
}

impl Archive {
    fn unpack(name: &str) -> Self {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/stored/{name}.tar.gz"));
        // Its path is as long as the former one, for `replace_home`.
        let folder = tempfile::Builder::new().prefix("").rand_bytes(4).tempdir_in("/tmp").unwrap();
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "--warning=no-timestamp", "-xzf"]).arg(file).current_dir(&folder);
        assert!(tar.status().unwrap().success());
        let facts = serde_json::from_slice(&fs::read(folder.path().join("facts.json")).unwrap()).unwrap();
        Self { folder, facts }
    }

    fn unpack_home([major, minor, patch]: [u8; 3]) -> Self {
        let archive = Self::unpack(&format!("{major}.{minor}.{patch}"));
        archive.replace_home();
        archive
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn fact(&self, name: &str) -> &str {
        self.facts[name].as_str().unwrap()
    }

    /// Adds a machine whose clock began an hour after the archive was made.
    fn add_machine(&self, net: &Testnet) -> Machine {
        let machine = net.add_machine();
        let began = machine.clock().unix_seconds() - net.elapsed().as_secs();
        machine.set_clock_offset(self.facts["stopped_at"].as_i64().unwrap() + 3600 - began.cast_signed());
        machine
    }

    /// Makes the archive's folder Ann's home. A test cannot write to her real one.
    ///
    /// Both paths have the same length. So they can be exchanged in any file, without knowing its format.
    fn replace_home(&self) {
        for entry in fs::read_dir(self.path("ann")).unwrap() {
            let entry = entry.unwrap();
            fs::rename(entry.path(), self.folder.path().join(entry.file_name())).unwrap();
        }
        // SQLite's log has checksums, so its pages must be in the database first.
        let database = rusqlite::Connection::open(self.path("data/neblo.sqlite")).unwrap();
        database.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())).unwrap();
        database.close().unwrap();
        let home = self.folder.path().as_os_str().as_encoded_bytes();
        for (name, mut bytes) in read_files(&self.path("data")) {
            let places: Vec<_> = memchr::memmem::find_iter(&bytes, FORMER_ROOT).collect();
            for &place in &places {
                bytes[place..place + FORMER_ROOT.len()].copy_from_slice(home);
            }
            if !places.is_empty() {
                fs::write(self.path("data").join(name), bytes).unwrap();
            }
        }
    }
}

/// Returns a file, or all files below a folder, each with its relative path.
fn read_files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    if path.is_file() {
        return BTreeMap::from([(PathBuf::new(), fs::read(path).unwrap())]);
    }
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(path).unwrap() {
        let entry = entry.unwrap();
        for (below, bytes) in read_files(&entry.path()) {
            let name = Path::new(&entry.file_name()).iter().chain(&below).collect();
            files.insert(name, bytes);
        }
    }
    files
}

/// Calls the node's API, with GET if there are no fields. Returns the lines of its answer.
async fn call(node: &Files, path: &str, fields: Option<Value>) -> Vec<Value> {
    let request = match fields {
        Some(fields) => Request::post(path).header("content-type", "application/json").body(fields.to_string().into()),
        None => Request::get(path).body(Body::empty()),
    };
    let response = build_router(node.node().service().clone()).oneshot(request.unwrap()).await.unwrap();
    let status = response.status();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(status.is_success(), "{path}: {body:?}");
    serde_json::Deserializer::from_slice(&body).into_iter().map(Result::unwrap).collect()
}

async fn get(node: &Files, path: &str) -> Value {
    call(node, path, None).await.remove(0)
}

async fn check_data_directory(net: &Testnet, release: [u8; 3]) {
    let archive = Archive::unpack_home(release);
    let ann = start_ann(net, &archive, "data").await;
    assert_eq!(get(&ann, "/v1/status").await["peer_id"], archive.fact("peer_id"));
    if release >= [0, 2, 4] {
        assert_eq!(list_posts(&ann).await, ["ZTQ=", "ZTU="]);
    }

    let friends = start_friends(net, &archive, &ann).await;
    for (name, since) in SERVED {
        if release >= since {
            check_links(net, &archive, &friends[0], name).await;
        }
    }
    check_download(net, &archive, &ann, &friends[0]).await;
    // Her keeper's copy must not hide that she has lost one of her own.
    for publication in get(&ann, "/v1/publications").await.as_array().unwrap() {
        assert_eq!(publication["state"], "offered", "{publication}");
    }
    if release >= [0, 2, 0] {
        assert_eq!(get(&ann, "/v1/exposed").await[0]["link"], archive.fact("service"));
    }
    if release >= [0, 2, 3] {
        check_recovery(net, &archive, &ann).await;
    }
    if release >= [0, 2, 4] {
        check_tokens(net, &archive, &ann).await;
    }
}

async fn start_ann(net: &Testnet, archive: &Archive, data: &str) -> Files {
    join(&archive.add_machine(net), Options::new(archive.path(data), "club")).await
}

/// Starts three new friends, and waits until they are ready. The first one has the archive's unused code, if the release had codes.
async fn start_friends(net: &Testnet, archive: &Archive, ann: &Files) -> Vec<Files> {
    let mut friends = Vec::new();
    for number in 0..3 {
        let code = match archive.facts["code"].as_str() {
            Some(code) if number == 0 => code.to_owned(),
            _ => ann.invite().await.unwrap(),
        };
        let options = Options::from_code(archive.path(&format!("friend-{number}")), &code).unwrap();
        // The kit has given Ann another address than that in the old code.
        friends
            .push(join(&archive.add_machine(net), options.with_open_network(true).with_peers(ann.addresses())).await);
    }
    for friend in &friends {
        net.wait_until(async || get(friend, "/v1/status").await["ready"] == true).await;
    }
    friends
}

/// Lets a friend fetch a publication by both forms of its link.
async fn check_links(net: &Testnet, archive: &Archive, friend: &Files, name: &str) {
    println!("waiting for {name}");
    net.wait_until(async || friend.search(name).await.unwrap().iter().any(|hit| hit.name == name)).await;
    for form in 0..2 {
        let link = archive.facts["links"][name][form].as_str().unwrap();
        let fetched = friend.get(link, archive.path(&format!("fetched-{form}-{name}")), |_, _| {}).await.unwrap();
        assert_eq!(read_files(&fetched), read_files(&archive.path("expected").join(name)), "{name}");
    }
}

/// Ann's node has kept the beginning of a film, and fetches the rest by itself once somebody has it.
async fn check_download(net: &Testnet, archive: &Archive, ann: &Files, friend: &Files) {
    let download = &get(ann, "/v1/transfers").await[0];
    assert!((1..download["total"].as_u64().unwrap()).contains(&download["done"].as_u64().unwrap()), "{download}");
    let film = archive.path("expected/film.txt");
    friend.publish(&film).await.unwrap();
    net.wait_until(async || get(ann, "/v1/transfers").await[0]["state"] == "done").await;
    assert!(fs::read(archive.path("film.txt")).unwrap() == fs::read(film).unwrap());
}

/// The recovery text makes a new computer the founder of Ann's circle.
async fn check_recovery(net: &Testnet, archive: &Archive, ann: &Files) {
    let message = call(ann, "/v1/addresses", Some(Value::Null)).await.remove(0);
    let builder = archive.add_machine(net).host_builder().recover(&archive.fact("recovery").parse().unwrap()).unwrap();
    let builder = builder.accept_addresses(&message["message"].as_str().unwrap().parse().unwrap()).unwrap();
    let host = builder.start().await.unwrap();
    host.join(|| ()).await.unwrap();
    net.wait_until(async || host.describe_circle().await.unwrap().people_here == 4).await;
    assert!(host.describe_circle().await.unwrap().is_founder);
}

/// The program's token still lets it in, and the token of Ann's post still withdraws that.
async fn check_tokens(net: &Testnet, archive: &Archive, ann: &Files) {
    assert!(ann.node().service().programs.tokens.authenticate(archive.fact("token")).await.is_some());
    let grant = &get(ann, "/v1/tokens").await["tokens"][0];
    assert_eq!((&grant["name"], &grant["topics"]), (&json!("chess"), &json!(["games"])));

    let withdrawal = json!({ "topic": "games", "withdrawal_token": archive.facts["receipt"]["withdrawal_token"] });
    call(ann, "/v1/topics/withdraw", Some(withdrawal)).await;
    net.wait_until(async || list_posts(ann).await == ["ZTU="]).await;
}

/// Returns the sorted payloads, in Base64.
async fn list_posts(node: &Files) -> Vec<String> {
    let lines = call(node, "/v1/topics/list", Some(json!({ "topic": "games" }))).await;
    let mut payloads: Vec<_> = lines.iter().filter_map(|line| line["payload"].as_str()).map(str::to_owned).collect();
    payloads.sort();
    payloads
}

/// Opens the folders of two hosts, and a store's file.
async fn check_framework(net: &Testnet) {
    let archive = Archive::unpack("framework-0.2.6");
    let open =
        |name| archive.add_machine(net).attach(Host::builder(Folder::open(archive.path(name)).unwrap()).unwrap());
    let ann = open("ann").start().await.unwrap();
    assert_eq!(ann.peer_id().to_string(), archive.fact("ann"));
    let backend = SqliteBackend::open(archive.path("values.sqlite")).unwrap();
    let builder = Store::builder(2000, SignedRecords::new()).with_backend(backend);
    let (store, running) = builder.start(&ann.handle().clone().without_anonymity()).await.unwrap();
    tasks::spawn(running);
    ann.join(|| ()).await.unwrap();

    let Some(TopicEvent::Posted(post)) = ann.handle().topic("games").unwrap().read().next().await else { panic!() };
    assert_eq!(post.payload(), b"e4");

    // Ben is still a member, and Cleo's code lets her in. Both need Ann's address on the kit.
    let message = ann.write_address_message().unwrap();
    let code = archive.fact("code").parse().unwrap();
    let ben = open("ben").accept_addresses(&message).unwrap().start().await.unwrap();
    let cleo = open("cleo").accept(&code).unwrap().accept_addresses(&message).unwrap().start().await.unwrap();
    assert_eq!(ben.peer_id().to_string(), archive.fact("ben"));
    ben.join(|| ()).await.unwrap();
    cleo.join(|| ()).await.unwrap();
    net.wait_until(async || ann.describe_circle().await.unwrap().people_here == 3).await;
    assert!(ann.describe_circle().await.unwrap().is_founder);

    // A store answers once a second node runs it.
    let builder = Store::builder(2000, SignedRecords::new()).with_backend(MemoryBackend::default());
    tasks::spawn(builder.start(ben.handle()).await.unwrap().1);
    let signer = Keypair::ed25519_from_bytes([7; 32]).unwrap().public().to_peer_id();
    let value = store.get(SignedRecord::key_of(&signer, "status")).await.unwrap().unwrap();
    let record = SignedRecord::from_bytes(&value).unwrap();
    assert_eq!((record.version(), record.data()), (3, &b"on holiday"[..]));

    // The codes of that release close too.
    net.wait_until(async || ann.list_codes().await.unwrap().iter().filter(|code| code.is_closed).count() == 2).await;
}

/// Runs a store on two hosts. The first has the archive's file, and the second begins empty.
async fn start_store(hosts: &[Host; 2], port: u16, rule: impl Rule + Copy, file: PathBuf) -> Store {
    let [first, second] = hosts.each_ref().map(|host| host.handle().clone().without_anonymity());
    let builder = Store::builder(port, rule).with_backend(SqliteBackend::open(file).unwrap());
    let (store, running) = builder.start(&first).await.unwrap();
    tasks::spawn(running);
    tasks::spawn(Store::builder(port, rule).with_backend(MemoryBackend::default()).start(&second).await.unwrap().1);
    store
}

/// Opens the files of two stores with encrypted values, signed ends and a deletion. Their keys still read them.
async fn check_encrypted_stores(net: &Testnet) {
    let archive = Archive::unpack("framework-0.3.0");
    let open =
        |name| archive.add_machine(net).attach(Host::builder(Folder::open(archive.path(name)).unwrap()).unwrap());
    let ann = open("ann").start().await.unwrap();
    ann.join(|| ()).await.unwrap();
    let ben = open("ben").accept_addresses(&ann.write_address_message().unwrap()).unwrap().start().await.unwrap();
    ben.join(|| ()).await.unwrap();
    let hosts = [ann, ben];
    let read_key = |name: &str| serde_json::from_value::<Vec<u8>>(archive.facts[name].clone()).unwrap();

    let records = start_store(&hosts, 2000, SignedRecords::new(), archive.path("records.sqlite")).await;
    for (name, version, data) in [("secret", 3, "on holiday"), ("clear", 2, "e4 is best")] {
        let record = SignedRecord::from_bytes(&records.get(read_key(name)).await.unwrap().unwrap()).unwrap();
        assert_eq!((record.version(), record.data()), (version, data.as_bytes()));
    }
    assert_eq!(records.get(read_key("deleted")).await.unwrap(), None);
    let week = Duration::from_secs(7 * 24 * 3600);
    let end = std::time::UNIX_EPOCH + Duration::from_secs(archive.facts["stopped_at"].as_u64().unwrap()) + week;
    let signer = Keypair::ed25519_from_bytes([7; 32]).unwrap();
    let again = SignedRecord::sign(&signer, "plan", 5, "a mistake", end).unwrap();
    assert_eq!(again.key().to_vec(), read_key("deleted"));
    let refused = records.put(again.key(), again.to_bytes(), week).await;
    assert!(matches!(refused, Err(store::Error::Superseded { .. })), "{refused:?}");

    let blocks = start_store(&hosts, 2001, ContentHash::new(), archive.path("blocks.sqlite")).await;
    assert_eq!(blocks.get(read_key("block")).await.unwrap().unwrap(), b"a block");
}
