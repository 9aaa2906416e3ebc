//! Users look around and search at home, also after a restart, and no other node learns what they want.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::harness::{Net, Node, bytes, pick_ends, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";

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
fn only_its_link_finds_an_unlisted_file_also_after_a_restart_or_a_change() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (letter, listed, got) = (net.path("letter.txt"), net.path("menu.txt"), net.path("got.txt"));
    fs::write(&letter, "for your eyes").unwrap();
    fs::write(&listed, "for everybody").unwrap();
    let link = net.nodes[1].publish(&letter, &["--unlisted"]);
    net.nodes[1].publish(&listed, &[]);
    let get = |net: &Net, link: &str, text: &str| {
        wait_until(SOON, "the file arrives", || {
            let done = net.nodes[2].run(&["get", link, "--overwrite", "--allow-weak", "-o", got.to_str().unwrap()]);
            (done.code == Some(0)).then_some(())
        });
        assert_eq!(fs::read_to_string(&got).unwrap(), text);
        fs::remove_file(&got).unwrap();
        for node in &net.nodes {
            assert_eq!(list_names(&wait_for_hits(node, &["search"], 1)), ["menu.txt"]);
        }
    };
    get(&net, &link, "for your eyes");
    assert!(net.nodes[1].run(&["list"]).expect(0).stdout.contains("letter.txt  (unlisted)"));

    net.nodes[1].stop();
    net.restart(1);
    net.wait_ready(SOON);
    get(&net, &link, "for your eyes");

    fs::write(&letter, "for your eyes only").unwrap();
    let changed = net.nodes[1].run(&["publish", "--changed", "--allow-weak", "--json"]).expect(0).json().remove(0);
    get(&net, changed["link"].as_str().unwrap(), "for your eyes only");
    net.nodes[1].run(&["publish", letter.to_str().unwrap(), "--unlisted", "--follow"]).expect(2);
}

#[test]
fn a_large_catalogue_is_saved_and_corrected_after_a_restart() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (folder, later) = (net.path("archive"), net.path("later.txt"));
    fs::create_dir(&folder).unwrap();
    (0..400).for_each(|nth| fs::write(folder.join(format!("{nth:x>200}.txt")), "").unwrap());
    fs::write(&later, "new").unwrap();
    let link = net.nodes[1].publish(&folder, &[]);
    wait_for_hits(&net.nodes[2], &["search", "xxx", "--limit", "1000"], 400);
    net.nodes[2].stop();
    assert!(fs::metadata(net.nodes[2].data_dir.join("catalogue")).unwrap().len() > 80_000);

    net.nodes[1].run(&["unpublish", &link]).expect(0);
    net.nodes[1].publish(&later, &[]);
    net.restart(2);
    wait_until(SOON, "the catalogue is up to date", || {
        (list_names(&net.nodes[2].run(&["search", "--json", "--allow-weak"]).json()) == ["later.txt"]).then_some(())
    });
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
    let wrapped = net.path("wrapped.jpg");
    let link = hit["link"].as_str().unwrap().replace("/coast/", "/\n> coast/");
    let mail = format!("> See {link}, the best one.");
    requester.run(&["get", &mail, "--allow-weak", "-o", wrapped.to_str().unwrap()]).expect(0);
    assert_eq!(fs::read(wrapped).unwrap(), bytes(48, 877));
    requester.run(&["search", "nothing like it", "--allow-weak"]).expect(4);
    assert_eq!(requester.status()["counters"]["swarm_lookups"], 0);

    fs::write(folder.join("coast/IMG_0001.jpg"), "edited a moment ago").unwrap();
    let changed = publisher.run(&["publish", "--changed", "--allow-weak", "--json"]).expect(0).json().remove(0);
    assert_ne!(changed["link"], all[0]["link"]);
    publisher.run(&["unpublish", changed["link"].as_str().unwrap()]).expect(0);
    wait_for_hits(requester, &["search", "img"], 0);
}
