//! Tests that the status says who learns what, and that a user's choices count for what was asked.

use serde_json::{Value, json};

use super::super::harness::{Node, wait_until};
use super::{Circle, FRIEND, KEEPER, PUBLISHER, SOON};

/// Calls the node as its page does: with a body, it posts. Returns the status code and the answer.
fn call(node: &Node, path: &str, body: Option<Value>) -> (u16, Value) {
    let (method, body) = body.map_or(("GET", String::new()), |body| ("POST", body.to_string()));
    let head =
        format!("{method} {path} HTTP/1.1\r\nHost: neblo\r\nContent-Type: application/json\r\nConnection: close");
    let answer = node.exchange(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
}

fn wait_for_observers(node: &Node, observers: &Value) {
    wait_until(SOON, &format!("the status names {observers}"), || {
        (node.status()["observers"] == *observers).then_some(())
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn the_status_names_a_leader_that_keeps_and_trust_can_be_taken_back() {
    let mut circle = Circle::start(4, "1GB");
    let publisher = &circle.nodes[PUBLISHER];
    wait_for_observers(publisher, &json!([{"role": "leader_and_keeper", "suspects": 3}]));
    assert_eq!(circle.nodes[KEEPER].status()["observers"], json!([]));
    let said = publisher.run(&["status"]).expect(0).stdout;
    assert!(
        said.contains("is a keeper too") && said.contains("one of at least 3") && !said.contains("trust"),
        "{said}"
    );

    // A yes to fewer than four does not end the warning among four.
    assert_eq!(call(publisher, "/v1/allow-weak", Some(json!(true))).0, 200);
    assert!(publisher.run(&["status"]).expect(0).stdout.contains("paths.allow_weak = false"));
    let files = ["a", "b", "c"].map(|name| circle.write(name, name.as_bytes()).display().to_string());
    assert!(publisher.run(&["publish", &files[0]]).expect(0).stderr.contains("weak anonymity"));

    circle.stop(FRIEND);
    let publisher = &circle.nodes[PUBLISHER];
    wait_for_observers(publisher, &json!([{"role": "leader_and_keeper", "suspects": 1, "knows_you": "too_few"}]));
    publisher.run(&["publish", &files[1]]).expect(0);
    assert_eq!(call(publisher, "/v1/allow-weak", Some(json!(false))).0, 200);
    let status = publisher.status();
    assert_eq!((&status["ready"], &status["allows_weak"]), (&json!(false), &json!(false)));
    assert!(publisher.run(&["publish", &files[2]]).expect(5).stderr.contains("--allow-weak"));
}

#[test]
fn a_preference_that_a_request_leaves_out_stays_and_null_clears_it() {
    let mut circle = Circle::start(1, "1GB");
    let folder = circle.write("inbox/first", b"").parent().unwrap().to_owned();
    let mut expected =
        json!({"upload_rate": 100_000, "download_rate": null, "download_folder": folder, "meet_through_ipfs": true});
    let changes = [
        expected.clone(),
        json!({}),
        json!({"download_rate": 500_000}),
        json!({"meet_through_ipfs": null}),
        json!({"upload_rate": null}),
    ];
    for change in changes {
        assert_eq!(call(&circle.nodes[0], "/v1/preferences", Some(change.clone())).0, 200, "{change}");
        for (key, value) in change.as_object().unwrap() {
            expected[key] = if key == "meet_through_ipfs" { json!(*value == true) } else { value.clone() };
        }
        assert_eq!(call(&circle.nodes[0], "/v1/preferences", None).1, expected, "after {change}");
    }
    let invalid = json!({"download_folder": null, "download_rate": 1});
    assert_eq!(call(&circle.nodes[0], "/v1/preferences", Some(invalid)).0, 400);
    circle.nodes[0].kill();
    circle.restart(0);
    assert_eq!(call(&circle.nodes[0], "/v1/preferences", None).1, expected);
}
