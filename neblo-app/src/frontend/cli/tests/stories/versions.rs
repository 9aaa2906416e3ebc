//! Tests that only its publisher replaces a folder, and that downloads follow its growth.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{Download, Net, Node, bytes, wait_until};

const SOON: Duration = Duration::from_secs(90);
/// The last quarter of a film takes five seconds. All of it would take twenty.
const REST_WITHIN: Duration = Duration::from_secs(15);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";
const SLOW_CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n[limits]\ndownload_rate = \"200 kB/s\"\n";

fn start(config: &str) -> Net {
    let net = Net::with_config(4, 12, config);
    net.wait_ready(SOON);
    net
}

fn write(folder: &Path, name: &str, content: impl AsRef<[u8]>) {
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join(name), content).unwrap();
}

fn list_names(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(folder).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn find_follow_link(node: &Node) -> String {
    node.run(&["list", "--json"]).expect(0).json().remove(0)["follow_link"].as_str().unwrap().to_owned()
}

fn publish_changed(node: &Node) -> String {
    node.run(&["publish", "--changed", "--json"]).expect(0).json().remove(0)["link"].as_str().unwrap().to_owned()
}

/// Posts to the node's API, and returns the lines of its answer that are JSON.
fn post(node: &Node, path: &str, body: &Value) -> Vec<Value> {
    let body = body.to_string();
    let head = format!(
        "POST {path} HTTP/1.0\r\nhost: neblo\r\ncontent-type: application/json\r\ncontent-length: {}",
        body.len()
    );
    let answer = node.exchange(format!("{head}\r\n\r\n{body}"));
    answer.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Waits until a search for everything has so many hits, and returns them.
#[track_caller]
fn wait_for_hits(node: &Node, count: usize) -> Vec<Value> {
    wait_until(SOON, "the catalogue has the folders", || {
        let mut hits = post(node, "/v1/search", &json!({"query": "*", "limit": 9, "timeout_ms": 1000}));
        hits.retain(|it| it["event"] == "hit");
        Some(hits).filter(|hits| hits.len() == count)
    })
}

fn find_hit<'a>(hits: &'a [Value], link: &str) -> &'a Value {
    hits.iter().find(|it| it["link"] == link).unwrap()
}

#[test]
fn an_edited_copy_replaces_nothing_of_the_first_publisher() {
    let net = start(CONFIG);
    let [_, ann, ben, cat] = &net.nodes[..] else { panic!("four nodes") };
    let (hers, his) = (net.path("ann/trip"), net.path("ben/trip"));
    for folder in [&hers, &his] {
        write(folder, "pay-to.txt", "Ann's account");
    }
    let link = ann.publish(&hers, &[]);
    let opened = wait_for_hits(cat, 1).remove(0)["folder"].clone();
    assert_eq!(ben.publish(&his, &[]), link);
    write(&his, "pay-to.txt", "Ben's own account");
    let false_link = ben.publish(&his, &[]);
    assert_eq!(find_hit(&wait_for_hits(cat, 2), &link)["is_outdated"], false);
    assert_eq!(post(cat, "/v1/folder/state", &opened), [json!({"is_unshared": false, "newer": null})]);

    ann.run(&["unpublish", &link]).expect(0);
    // Ben is now the only one who lists her version.
    wait_until(SOON, "her row is gone", || {
        Some(()).filter(|()| find_hit(&wait_for_hits(cat, 2), &link)["is_outdated"] == true)
    });
    let refused = cat.run(&["get", &link, "-o", net.path("got").to_str().unwrap()]).expect(4);
    assert!(!refused.stderr.contains(&false_link[..40]) && !net.path("got").exists(), "{refused:?}");
    assert_eq!(post(cat, "/v1/folder/state", &opened)[0]["newer"], Value::Null);

    ben.run(&["unpublish", &link]).expect(0);
    wait_for_hits(cat, 1);
    assert_eq!(post(cat, "/v1/folder/state", &opened), [json!({"is_unshared": true, "newer": null})]);
}

#[test]
fn a_publishers_own_version_replaces_a_folder_also_without_a_lease() {
    let net = start(CONFIG);
    let (ann, cat, trip) = (&net.nodes[1], &net.nodes[2], net.path("trip"));
    write(&trip, "plan.txt", "leave at nine");
    let old = ann.publish(&trip, &["--no-copies"]);
    write(&trip, "more.txt", "bring a coat");
    let new = ann.publish(&trip, &["--no-copies"]);
    let hits = wait_for_hits(cat, 2);
    assert_eq!([&old, &new].map(|link| find_hit(&hits, link)["is_outdated"].clone()), [true, false]);
    assert_eq!(post(cat, "/v1/folder/state", &find_hit(&hits, &old)["folder"])[0]["newer"]["link"], new);
}

#[test]
fn a_download_by_a_plain_link_takes_its_own_files_from_the_new_version() {
    let net = start(SLOW_CONFIG);
    let (ann, ben, album, got) = (&net.nodes[1], &net.nodes[2], net.path("album"), net.path("ben/album"));
    fs::create_dir(net.path("ben")).unwrap();
    write(&album, "film.bin", bytes(4_000_000, 1));
    let link = ann.publish(&album, &[]);
    wait_for_hits(ben, 1);
    let mut download = Download::start(ben, &link, &got);
    download.wait_bytes(3_000_000, SOON);
    write(&album, "new.txt", "new");
    assert_ne!(publish_changed(ann), link);
    assert_eq!(download.wait_end(REST_WITHIN), Some(0), "{:?}", download.error);
    assert_eq!(list_names(&got), ["film.bin"]);
    assert_eq!(fs::read(got.join("film.bin")).unwrap(), bytes(4_000_000, 1));

    // A plain link does not identify its publisher, so a later version only adds files.
    write(&album, "film.bin", "another cut");
    let link = publish_changed(ann);
    wait_until(SOON, "the version is listed", || Some(()).filter(|()| wait_for_hits(ben, 1)[0]["link"] == link));
    post(ben, "/v1/get", &json!({"target": link, "output": net.path("ben"), "waits": true}));
    assert_eq!(list_names(&got), ["film (shared version).bin", "film.bin", "new.txt"]);
    assert_eq!(fs::read(got.join("film.bin")).unwrap(), bytes(4_000_000, 1));
}

#[test]
fn the_link_of_an_unlisted_folder_leads_on_also_after_restarts() {
    let net = start(SLOW_CONFIG);
    let (album, home, got) = (net.path("album"), net.path("ben"), net.path("ben/album"));
    fs::create_dir(&home).unwrap();
    write(&album, "film.bin", bytes(4_000_000, 2));
    write(&album, "list.txt", "first");
    net.nodes[1].publish(&album, &["--unlisted"]);
    let link = find_follow_link(&net.nodes[1]);
    wait_until(SOON, "the link leads to the folder", || {
        net.nodes[2].run(&["list", &link]).code.filter(|code| *code == 0)
    });
    let mut download = Download::start(&net.nodes[2], &link, &home);
    download.wait_bytes(3_000_000, SOON);
    write(&album, "second.txt", "second");
    publish_changed(&net.nodes[1]);
    assert_eq!(download.wait_end(REST_WITHIN), Some(0), "{:?}", download.error);
    assert_eq!(list_names(&got), ["film.bin", "list.txt", "second.txt"]);
    wait_for_hits(&net.nodes[3], 0);

    for number in [1, 2] {
        net.nodes[number].stop();
        net.restart(number);
        net.wait_ready(SOON);
    }
    write(&album, "list.txt", "corrected");
    write(&album, "second.txt", "her correction");
    write(&got, "second.txt", "his edit");
    publish_changed(&net.nodes[1]);
    wait_until(SOON, "the correction arrives", || {
        net.nodes[2].run(&["get", &link, "-o", home.to_str().unwrap()]);
        Some(()).filter(|()| fs::read(got.join("list.txt")).unwrap() == b"corrected")
    });
    assert_eq!(list_names(&home), ["album"]);
    assert_eq!(list_names(&got), ["film.bin", "list.txt", "second (shared version).txt", "second.txt"]);
    assert_eq!(fs::read(got.join("second.txt")).unwrap(), b"his edit");
    assert_eq!(net.nodes[2].run(&["transfers", "--json"]).expect(0).json().len(), 1);
}
