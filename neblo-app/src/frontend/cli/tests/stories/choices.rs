//! A choice for privacy belongs to the path, and holds after a restart.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{Kit, NestedDir, Net, Node, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\nallow_weak = true\n";

fn list(node: &Node) -> Vec<Value> {
    node.run(&["list", "--json"]).expect(0).json()
}

#[track_caller]
fn wait_for_hits(node: &Node, word: &str, count: usize) {
    let hits = || node.run(&["search", word, "--json"]).json().iter().filter(|it| it["link"].is_string()).count();
    wait_until(SOON, &format!("{count} hits for {word}"), || (hits() == count).then_some(()));
}

#[test]
fn a_path_stays_unlisted_until_its_user_lists_it() {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(SOON);
    let (node, folder, alias) = (&net.nodes[1], net.path("divorce"), net.path("alias"));
    fs::create_dir(&folder).unwrap();
    std::os::unix::fs::symlink(net.path(""), &alias).unwrap();
    let publish = |path: &Path, text: &str, options: &[&str]| {
        fs::write(folder.join("lawyer.txt"), text).unwrap();
        node.run(&[&["publish", path.to_str().unwrap()], options].concat())
    };
    publish(&folder, "by mistake", &[]).expect(0);
    wait_for_hits(&net.nodes[2], "lawyer", 1);
    let hidden = publish(&folder, "first", &["--unlisted"]).expect(0);
    assert!(hidden.stderr.contains("which was listed, is no longer shared"), "{hidden:?}");
    wait_for_hits(&net.nodes[2], "lawyer", 0);
    for (path, text) in [(folder.join(""), "second"), (alias.join("divorce"), "the third")] {
        assert!(publish(&path, text, &[]).expect(0).stderr.contains("stays unlisted"));
    }
    publish(&folder, "the fourth", &["--follow"]).expect(2);
    assert!(list(node).iter().all(|it| it["unlisted"] == true));
    publish(&folder, "for all", &["--listed"]).expect(0);
    wait_for_hits(&net.nodes[2], "lawyer", 1);
}

#[test]
fn strict_cleaning_replaces_an_uncleaned_version_and_holds_for_later_ones() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (album, photo) =
        (net.path("album"), Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files/place.jpg"));
    let path = album.to_str().unwrap();
    fs::create_dir(&album).unwrap();
    fs::copy(&photo, album.join("1.jpg")).unwrap();
    net.nodes[1].run(&["publish", path, "--no-clean"]).expect(0);
    let cleaned = net.nodes[1].run(&["publish", path, "--clean", "--follow"]).expect(0);
    assert!(cleaned.stderr.contains("which was not cleaned, is no longer shared"), "{cleaned:?}");

    net.nodes[1].stop();
    net.restart(1);
    net.wait_ready(SOON);
    let (node, copies) = (&net.nodes[1], net.nodes[1].data_dir.join("copies"));
    fs::rename(album.join("1.jpg"), album.join("2.jpg")).unwrap();
    assert!(node.run(&["publish", path]).expect(0).stderr.contains("stays cleaned"));
    // The node publishes this one by itself.
    fs::copy(&photo, album.join("3.jpg")).unwrap();
    node.run(&["publish", "--changed"]).expect(0);
    wait_for_hits(&net.nodes[2], "3.jpg", 1);
    let fetched = net.path("fetched");
    net.nodes[2].run(&["get", cleaned.stdout.trim(), "-o", fetched.to_str().unwrap()]).expect(0);
    assert_eq!(fs::read_dir(&fetched).unwrap().count(), 2);
    for name in ["2.jpg", "3.jpg"] {
        assert!(neblo_traces::inspect(&mut fs::File::open(fetched.join(name)).unwrap()).unwrap().is_empty(), "{name}");
    }
    let listed = list(node);
    // The thumbnails are a file.
    let count_folders = fs::read_dir(&copies).unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count();
    assert_eq!((listed.len(), listed[0]["path"].as_str(), count_folders), (1, Some(path), 0));
    node.run(&["unpublish", path]).expect(0);
    assert_eq!(list(node).len(), 0);
    wait_until(SOON, "the thumbnails are gone", || (fs::read_dir(&copies).unwrap().count() == 0).then_some(()));
}

#[test]
fn unpublishing_right_after_a_start_takes_a_folder_out_of_the_circles_list() {
    let (dir, _kit) = (NestedDir::create(), Kit::start());
    let [ann, ben, folder] = ["ann", "ben", "diagnosis"].map(|name| dir.path().join(name));
    fs::create_dir(&folder).unwrap();
    // With more people, another one would take over as leader while Ann is away.
    let ann = Node::found(&ann, CONFIG);
    let publisher = ann.invite(&ben, CONFIG);
    wait_until(SOON, "both are ready", || {
        [&ann, &publisher].iter().all(|it| it.status()["ready"] == true).then_some(())
    });
    fs::write(folder.join("results.txt"), "private").unwrap();
    publisher.publish(&folder, &[]);
    wait_for_hits(&ann, "results", 1);
    let rows = || ann.status()["directory_rows"].as_u64();

    // Ann's node is cut off, so no run of Ben's node can announce the folder before it is unpublished.
    ann.isolate();
    publisher.kill();
    publisher.start();
    publisher.run(&["unpublish", folder.to_str().unwrap()]).expect(0);
    publisher.kill();
    ann.reconnect();
    assert_eq!(rows(), Some(2), "the circle still lists the folder and its files");
    publisher.start();
    wait_until(SOON, "the rows are gone", || (rows() == Some(0)).then_some(()));
}

/// Calls the API, and returns the last line of the answer.
fn call(node: &Node, head: &str, body: &str) -> Value {
    let head = head.replacen('\n', " HTTP/1.0\r\n", 1);
    let request = format!("{head}content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    serde_json::from_str(node.exchange(request).lines().last().unwrap()).unwrap()
}

#[test]
fn adding_to_an_album_leaves_its_files_as_they_are() {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    let page = r#"<html><head><meta name="author" content="Ann Example"></head></html>"#;
    let add = |files: &[(&str, &str)], options: &str| {
        let draft = call(node, "POST /v1/drafts\n", r#"{"name": "album"}"#);
        for (name, content) in files {
            call(node, &format!("PUT /v1/drafts/{draft}?path=album/{name}\n"), content);
        }
        call(node, &format!("POST /v1/drafts/{draft}/publish\n"), options)
    };
    let film = "\0\u{1}no cleaner knows this";
    add(&[("film.webm", film), ("old.html", page)], r#"{"no_clean": true}"#);
    let published = add(&[("new.html", page)], r#"{"add": true}"#);
    let album = std::path::Path::new(published["path"].as_str().unwrap());
    let read = |name| fs::read_to_string(album.join(name)).unwrap();
    assert_eq!([read("film.webm"), read("old.html")], [film, page]);
    assert!(!read("new.html").contains("Ann"));
    assert_eq!(list(node).len(), 1);
    assert_eq!(list(node)[0]["reveals"], json!({ "files": 1, "examples": ["old.html"] }));

    // A keeper may still have what the data directory has lost.
    fs::remove_file(album.join("film.webm")).unwrap();
    let refused = add(&[("more.txt", "more")], r#"{"add": true}"#);
    assert!(refused["message"].as_str().unwrap().contains("has lost its file film.webm"), "{refused}");
}

#[test]
fn each_route_that_publishes_keeps_the_choices_for_privacy() {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    let publish = |head: &str, body: &str| {
        let answer = call(node, head, body);
        assert_eq!(answer["event"], "published", "{head}: {answer}");
        answer
    };
    for name in ["a.txt", "b.txt"] {
        fs::write(net.path(name), name).unwrap();
        publish("POST /v1/publish\n", &json!({ "path": net.path(name), "unlisted": true }).to_string());
    }
    fs::write(net.path("c.txt"), "listed at first").unwrap();
    node.publish(&net.path("c.txt"), &[]);
    publish("POST /v1/publish\n", &json!({ "path": net.path("c.txt"), "again": true, "unlisted": true }).to_string());
    let options = json!({ "name": "d.html", "unlisted": true });
    let page = r#"<html><head><meta name="author" content="Ann Example"></head></html>"#;
    let cleaned = publish(&format!("POST /v1/publish/bytes\nneblo-request: {options}\r\n"), page);
    assert!(!fs::read_to_string(cleaned["path"].as_str().unwrap()).unwrap().contains("Ann"));
    // The second version of the draft does not repeat the choice.
    for options in [r#"{"unlisted": true}"#, r#"{"replace": true}"#] {
        let draft = call(node, "POST /v1/drafts\n", r#"{"name": "album"}"#);
        call(node, &format!("PUT /v1/drafts/{draft}?path=album/e.txt\n"), options);
        publish(&format!("POST /v1/drafts/{draft}/publish\n"), options);
    }
    let followed = json!({ "path": net.path("a.txt"), "unlisted": true, "follow": true });
    assert_eq!(call(node, "POST /v1/publish\n", &followed.to_string())["code"], "usage");
    let listed = list(node);
    assert!(listed.len() == 5 && listed.iter().all(|it| it["unlisted"] == true), "{listed:#?}");
}
