//! One command or one request publishes many files, and another takes them back.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{Net, Node};

const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";

#[test]
fn many_files_keep_their_order_and_each_failure_stays_alone() {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(Duration::from_secs(90));
    let node = &net.nodes[1];
    let mut names: Vec<_> = (0..24).map(|number| format!("note {number}.txt")).collect();
    names[9] = "id_rsa".to_owned();
    let paths: Vec<_> = names.iter().map(|name| net.path(name).display().to_string()).collect();
    paths.iter().for_each(|path| fs::write(path, path).unwrap());
    fs::write(&paths[9], "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAAB\n")
        .unwrap();
    let run = |command: &[&str], targets: &[String]| {
        let targets: Vec<_> = targets.iter().map(String::as_str).collect();
        let ran = node.run(&[command, &targets, &["--json"]].concat()).expect(7);
        assert!(ran.stderr.contains("id_rsa"), "{}", ran.stderr);
        ran.json()
    };
    let expected: Vec<_> = names.iter().filter(|name| *name != "id_rsa").map(String::as_str).collect();

    let published = run(&["publish", "--allow-weak"], &paths);
    assert_eq!(Vec::from_iter(published.iter().filter_map(|line| line["name"].as_str())), expected);
    assert_eq!(node.status()["publications_held"], expected.len());

    let unpublished = run(&["unpublish"], &[&paths[..12], &names[12..]].concat());
    assert_eq!(Vec::from_iter(unpublished.iter().filter_map(|it| it["unpublished"][0]["name"].as_str())), expected);
    assert_eq!(node.status()["publications"], 0);
}

/// Returns the lines of the answer, in the order of the request.
fn post_drafts(node: &Node, route: &str, media_type: &str, body: &str) -> Vec<Value> {
    let head = format!("POST /v1/drafts/{route} HTTP/1.0\r\ncontent-type: {media_type}\r\n");
    let answer = node.exchange(format!("{head}content-length: {}\r\n\r\n{body}", body.len()));
    let (_, lines) = answer.split_once("\r\n\r\n").unwrap();
    let mut outcomes: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    outcomes.sort_by_key(|outcome| outcome["index"].as_u64());
    outcomes
}

#[test]
fn dropped_files_share_two_requests_and_each_keeps_its_choices_and_failures() {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(Duration::from_secs(90));
    let node = &net.nodes[1];
    let mut names: Vec<_> = (0..24).map(|number| format!("page{number}.html")).collect();
    names[9] = "../outside.html".to_owned();
    let write_part = |name: &String| {
        let page = format!(r#"<html><head><meta name="author" content="Ann Example"></head>{name}</html>"#);
        format!("--cut\r\nContent-Disposition: form-data; name=\"path={name}\"\r\n\r\n{page}\r\n")
    };
    let form = String::from_iter(names.iter().map(write_part)) + "--cut--\r\n";

    let mut made = post_drafts(node, "files", "multipart/form-data; boundary=cut", &form);
    assert_eq!(made.remove(9)["error"]["code"], "usage");
    assert!(made.len() == 23 && made.iter().all(|it| it["result"]["preview"]["traces"] == true), "{made:?}");
    assert_eq!(node.status()["publications"], 0);

    let mut orders = Vec::from_iter(made.iter().map(|it| json!({ "draft": it["result"]["draft"] })));
    orders[0]["options"] = json!({ "unlisted": true });
    orders[1]["options"] = json!({ "name": "a/b" });
    let published = post_drafts(node, "publish", "application/json", &json!(orders).to_string());
    assert_eq!(published[1]["error"]["code"], "usage");
    let listed = node.run(&["list", "--json"]).expect(0).json();
    assert_eq!(listed.len(), 22);
    for publication in &listed {
        assert!(published.iter().any(|it| it["result"]["link"] == publication["link"]), "{publication}");
        assert_eq!(publication["unlisted"] == true, publication["name"] == "page0.html");
        assert!(!fs::read_to_string(publication["path"].as_str().unwrap()).unwrap().contains("Ann"));
    }
}
