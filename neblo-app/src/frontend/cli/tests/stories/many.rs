//! One command publishes many files, and another takes them back.

use std::fs;
use std::time::Duration;

use super::harness::Net;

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
