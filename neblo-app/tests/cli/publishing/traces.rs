//! Tests `neblo publish` in a terminal and with standard input. The stories in `cleaning.rs` have all else about cleaning.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::harness::{Net, wait_until};
#[cfg(target_os = "linux")]
use crate::terminal::run_in_terminal;

const SOON: Duration = Duration::from_secs(90);

fn locate(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files").join(name)
}

fn start() -> Net {
    let net = Net::start(4, 8);
    net.wait_ready(SOON);
    net
}

#[cfg(target_os = "linux")]
#[test]
fn terminals_and_pipes_get_cleaned_photos_and_people_are_asked_once_about_new_versions() {
    let net = start();
    let node = &net.nodes[1];
    let (photo, raw) = (locate("place.png"), locate("place.dng"));
    let said = run_in_terminal(node, &format!("publish '{}'", locate("place.jpg").display()), "").expect(0).stdout;
    assert!(said.contains("without places, names and cameras") && !said.contains("[y/N]"), "{said}");
    run_in_terminal(node, &format!("publish - --name place.png < '{}'", photo.display()), "").expect(0);
    let said = run_in_terminal(node, &format!("publish - --name raw < '{}'", raw.display()), "").expect(1).stdout;
    assert!(said.contains("raw (it is a raw photo)"), "{said}");
    let listed = node.run(&["list", "--json"]).json();
    assert_eq!(listed.len(), 2);
    for (number, publication) in listed.iter().enumerate() {
        let fetched = net.path(&format!("fetched {number}"));
        net.nodes[2].run(&["get", publication["link"].as_str().unwrap(), "-o", fetched.to_str().unwrap()]).expect(0);
        assert!(neblo_traces::inspect(&mut fs::File::open(fetched).unwrap()).unwrap().is_empty(), "{publication}");
    }
    for (name, answer, is_followed) in [("private.txt", "n\n", false), ("menu.txt", "y\n", true)] {
        fs::write(net.path(name), name).unwrap();
        node.publish(&net.path(name), &[]);
        fs::write(net.path(name), "a longer second version").unwrap();
        // The node leaves a file alone that was written a moment ago, and looks again a minute later.
        fs::File::open(net.path(name)).unwrap().set_modified(SystemTime::now() - SOON).unwrap();
        let asked = run_in_terminal(node, "list", answer).expect(0).stdout;
        assert!(asked.contains(&format!("{name} has changed. Share")), "{asked}");
        assert!(!run_in_terminal(node, "list", "y\n").stdout.contains("[y/N]"));
        let listed = node.run(&["list", "--json"]).json();
        assert_eq!(listed.iter().find(|it| it["name"] == name).unwrap()["follow"], is_followed);
    }
    let is_new = |it: &serde_json::Value| it["name"] == "menu.txt" && it["size"] == 23;
    wait_until(SOON, "the new version is shared", || {
        node.run(&["list", "--json"]).json().iter().any(is_new).then_some(())
    });
}
