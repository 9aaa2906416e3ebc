//! Users look around and search at home, and no other node learns what they want.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Net, Node, bytes, finish, neblo, pick_ends, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 3\n[paths]\nreturn_within = 0\n";

/// Waits until a command prints so many hits, and returns them.
#[track_caller]
fn wait_for_hits(node: &Node, args: &[&str], count: usize) -> Vec<Value> {
    let args = [args, &["--json", "--allow-weak"]].concat();
    wait_until(SOON, &args.join(" "), || {
        let ran = node.run(&args);
        let hits = match ran.code {
            Some(0) => ran.json(),
            Some(4) => Vec::new(),
            _ => return None,
        };
        (hits.len() == count).then_some(hits)
    })
}

fn list_names(hits: &[Value]) -> Vec<&str> {
    hits.iter().map(|hit| hit["name"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_friend_browses_finds_a_file_inside_a_folder_and_gets_it_without_any_lookup() {
    let net = Net::with_config(10, 5, CONFIG);
    let (publisher, requester) = pick_ends(&net.wait_ready(SOON));
    let (publisher, requester) = (&net.nodes[publisher], &net.nodes[requester]);
    let (folder, film) = (net.path("Trips"), net.path("Telephoto.mp4"));
    fs::create_dir_all(folder.join("coast")).unwrap();
    (0..900).for_each(|nth| fs::write(folder.join(format!("coast/IMG_{nth:04}.jpg")), bytes(48, nth)).unwrap());
    fs::write(&film, bytes(100_000, 1)).unwrap();
    publisher.publish(&film, &[]);
    publisher.publish(&folder, &[]);

    let all = wait_for_hits(requester, &["browse"], 2);
    assert_eq!(list_names(&all), ["Trips", "Telephoto.mp4"]);
    assert_eq!(list_names(&wait_for_hits(requester, &["browse", "--by", "size"], 2)), ["Telephoto.mp4", "Trips"]);
    assert_eq!(list_names(&wait_for_hits(requester, &["browse", "--kind", "video"], 1)), ["Telephoto.mp4"]);
    assert_eq!(list_names(&wait_for_hits(requester, &["search", "photo"], 1)), ["Telephoto.mp4"]);
    let shown = wait_until(SOON, "all files are listed", || {
        Some(requester.run(&["browse", "--allow-weak"]).stdout).filter(|shown| shown.contains("and 897 more"))
    });
    assert!(shown.contains("coast/IMG_0000.jpg"), "{shown}");
    assert_eq!(publisher.status()["publications"], 2);

    let hit = wait_for_hits(requester, &["search", "g_0877"], 1).remove(0);
    assert_eq!(
        (&hit["name"], &hit["inside"], &hit["size"]),
        (&"IMG_0877.jpg".into(), &"Trips/coast".into(), &48.into())
    );
    let one = net.path("one.jpg");
    requester.run(&["get", hit["link"].as_str().unwrap(), "--allow-weak", "-o", one.to_str().unwrap()]).expect(0);
    assert_eq!(fs::read(one).unwrap(), bytes(48, 877));
    // A mail program has broken the link right after the folder's slash.
    let (mail, wrapped) = (net.path("mail.txt"), net.path("wrapped.jpg"));
    let link = hit["link"].as_str().unwrap().replace("/coast/", "/\n> coast/");
    fs::write(&mail, format!("> See {link}, the best one.")).unwrap();
    let mut get = neblo();
    get.args(["get", "-", "--allow-weak", "-o"]).arg(&wrapped).arg("--data-dir").arg(&requester.data_dir);
    finish(get.stdin(fs::File::open(mail).unwrap()).output().unwrap()).expect(0);
    assert_eq!(fs::read(wrapped).unwrap(), bytes(48, 877));
    requester.run(&["search", "nothing like it", "--allow-weak"]).expect(4);
    assert_eq!(requester.status()["counters"]["swarm_lookups"], 0);

    fs::write(folder.join("coast/IMG_0001.jpg"), "edited a moment ago").unwrap();
    let changed = publisher.run(&["publish", "--changed", "--allow-weak", "--json"]).expect(0).json().remove(0);
    assert_ne!(changed["link"], all[0]["link"]);
    publisher.run(&["unpublish", changed["link"].as_str().unwrap()]).expect(0);
    wait_for_hits(requester, &["search", "img"], 0);
}
