//! Tests what friends do every day: look around, take one photo, get new versions, and wait for somebody who is away.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::harness::{Finished, Net, Node, bytes, is_member, wait_until};

const SOON: Duration = Duration::from_secs(60);
const DAY: u64 = 24 * 60 * 60;
/// Publications return at once after a restart.
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";

/// Sends a request as a command in a terminal does, and returns the last event.
fn ask(node: &Node, path: &str, request: &Value) -> Value {
    let body = request.to_string();
    let head = format!("POST {path} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    let answer = node.exchange(format!("{head}\r\n\r\n{body}"));
    serde_json::from_str(answer.trim_end().lines().last().unwrap()).unwrap()
}

fn get(node: &Node, wanted: &str, to: &Path) -> Finished {
    node.run(&["get", wanted, "--allow-weak", "-o", to.to_str().unwrap()])
}

/// Writes a file that no program seems to be writing to.
fn write(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    let long_ago = SystemTime::now() - Duration::from_secs(10 * DAY);
    File::options().write(true).open(path).unwrap().set_modified(long_ago).unwrap();
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn friends_share_every_day() {
    let net = Net::with_config(5, 12, CONFIG);
    let statuses = net.wait_ready(SOON);
    let mut members = (1..net.nodes.len()).filter(|number| is_member(&statuses[*number]));
    let (founder, guest) = (members.next().expect("a member"), members.next().expect("another member"));
    one_photo_is_taken_from_a_folder(&net, &net.nodes[founder], &net.nodes[guest]);
    an_old_link_says_that_its_file_has_changed(&net, &net.nodes[founder], &net.nodes[guest]);
    a_followed_folder_replaces_its_last_version(&net, &net.nodes[founder], &net.nodes[guest]);
    a_download_waits_for_its_publisher(&net, founder, guest);
}

fn one_photo_is_taken_from_a_folder(net: &Net, founder: &Node, guest: &Node) {
    let folder = net.path("Holiday 2026");
    fs::create_dir_all(folder.join("coast & cliffs")).unwrap();
    for name in ["100%25.jpg", "coast & cliffs/Été (1).jpg", "coast & cliffs/2.jpg"] {
        write(&folder.join(name), name);
    }
    let link = founder.publish(&folder, &["--dates"]);
    let listed = guest.run(&["list", &link, "--allow-weak", "--json"]).expect(0).json();
    let paths: Vec<_> = listed.iter().map(|file| file["path"].as_str().unwrap()).collect();
    assert_eq!(paths, ["100%25.jpg", "coast & cliffs/2.jpg", "coast & cliffs/Été (1).jpg"]);

    let into = net.path("one photo");
    fs::create_dir(&into).unwrap();
    let one = get(guest, listed[2]["link"].as_str().unwrap(), &into).expect(0);
    let photo = into.join("Été (1).jpg");
    assert_eq!((one.stdout.trim(), fs::read_to_string(&photo).unwrap().as_str()), (photo.to_str().unwrap(), paths[2]));
    assert!(fs::metadata(&photo).unwrap().modified().unwrap() < SystemTime::now() - Duration::from_secs(DAY));
    get(guest, &format!("{link}/coast%20%26%20cliffs"), &into).expect(0);
    assert_eq!(fs::read_dir(into.join("coast & cliffs")).unwrap().count(), 2);
    assert!(get(guest, &format!("{link}/none.jpg"), &into).expect(4).stderr.contains("there is no none.jpg"));

    // Numbers belong to the last search from a terminal.
    assert!(get(guest, "1", &into).expect(4).stderr.contains("a piped list has no numbers"));
    let search = json!({"query": "*", "limit": 9, "timeout_ms": 7000, "allow_weak": true, "numbered": true});
    wait_until(SOON, "it is found", || (ask(guest, "/v1/search", &search)["hits"] == 1).then_some(()));
    guest.run(&["search", "nothing", "--allow-weak"]).expect(4);
    get(guest, "1/100%25.jpg", &into).expect(0);
    assert_eq!(fs::read_to_string(into.join("100%25.jpg")).unwrap(), "100%25.jpg");
    assert!(get(guest, "2", &into).expect(4).stderr.contains("found 1"));
    founder.run(&["unpublish", &link]).expect(0);
}

fn an_old_link_says_that_its_file_has_changed(net: &Net, founder: &Node, guest: &Node) {
    let (letter, to) = (net.path("letter.txt"), net.path("letter of a friend.txt"));
    write(&letter, "dear all");
    let old = founder.publish(&letter, &["--tag", "year=2026"]);
    write(&letter, "dear all, bring cake");
    let said = get(guest, &old, &to).expect(4).stderr;
    assert!(said.contains("it has changed"), "{said}");
    assert!(founder.run(&["list"]).expect(0).stderr.contains("neblo publish --changed"));
    // The new version keeps its tags.
    let new = founder.run(&["publish", "--changed", "--allow-weak"]).expect(0).stdout;
    wait_until(SOON, "others find it", || {
        (guest.run(&["search", "tag:year=2026", "--allow-weak"]).code == Some(0)).then_some(())
    });
    let said = get(guest, &old, &to).expect(4).stderr;
    // Nothing proves that the new version is by the publisher of the link.
    assert!(said.contains("next: ask for a") && !said.contains(new.trim()), "{said}");
    assert!(!to.exists());
    get(guest, new.trim(), &to).expect(0);
    assert_eq!(fs::read_to_string(&to).unwrap(), "dear all, bring cake");
}

fn a_followed_folder_replaces_its_last_version(net: &Net, founder: &Node, guest: &Node) {
    let (folder, to) = (net.path("album"), net.path("album of a friend"));
    fs::create_dir(&folder).unwrap();
    write(&folder.join("1.jpg"), "one");
    let old = founder.publish(&folder, &["--follow"]);
    write(&folder.join("1.jpg"), "one, without red eyes");
    write(&folder.join("2.jpg"), "two");
    let date = File::open(&folder).unwrap();
    date.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    // The publisher notices the change when somebody asks for the old file.
    get(guest, &old, &to);
    let now = wait_until(SOON, "the new version is shared", || {
        let listed = founder.run(&["list", "--json"]).expect(0).json();
        let albums: Vec<_> = listed.into_iter().filter(|it| it["name"] == "album").collect();
        (albums.len() == 1 && albums[0]["link"] != old.as_str()).then(|| albums[0]["link"].as_str().unwrap().to_owned())
    });
    wait_until(SOON, "others see only the new version", || {
        let hits = guest.run(&["search", "album", "--json", "--allow-weak"]).json();
        (hits.len() == 1 && hits[0]["link"] == now.as_str()).then_some(())
    });
    get(guest, &now, &to).expect(0);
    assert_eq!(fs::read_dir(&to).unwrap().count(), 2);
}

fn a_download_waits_for_its_publisher(net: &Net, founder: usize, guest: usize) {
    let (film, to) = (net.path("film.mkv"), net.path("film of a friend.mkv"));
    let content = bytes(1 << 20, 5);
    fs::write(&film, &content).unwrap();
    let link = net.nodes[founder].publish(&film, &[]);
    net.nodes[founder].kill();
    let request = json!({"target": link, "output": to, "allow_weak": true, "timeout_ms": 2000, "waits": true});
    let answer = ask(&net.nodes[guest], "/v1/get", &request);
    assert!(answer["hint"].as_str().unwrap().contains("your node goes on"), "{answer}");
    let state = || net.nodes[guest].run(&["transfers", "--json"]).expect(0).json().pop().unwrap()["state"].clone();
    assert_eq!(state(), "waiting");
    net.restart(founder);
    wait_until(2 * SOON, "it goes on by itself", || (fs::read(&to).ok()? == content).then_some(()));
}
