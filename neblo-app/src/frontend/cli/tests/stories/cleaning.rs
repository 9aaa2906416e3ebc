//! Friends get photos, films and documents without places, names, cameras and dates, unless their publisher wants that.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use super::harness::{Net, Node, bytes, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\n";
const LONG_AGO: Duration = Duration::from_secs(1_000_000_000);

fn read_sample(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files").join(name)).unwrap()
}

/// Builds a photo that tells its place, and is too long to be served from memory.
fn build_photo() -> Vec<u8> {
    let small = read_sample("place.jpg");
    let (start, end) = small.split_at(small.len() - 2);
    let mut pixels = bytes(1_100_000, 1);
    pixels.retain(|byte| *byte != 0xff);
    [start, &pixels, end].concat()
}

fn write(path: &Path, content: &[u8]) {
    fs::write(path, content).unwrap();
    File::options().write(true).open(path).unwrap().set_modified(UNIX_EPOCH + LONG_AGO).unwrap();
}

fn reveals(path: &Path) -> bool {
    neblo_traces::reveals(&mut File::open(path).unwrap()).unwrap()
}

fn has_date(path: &Path) -> bool {
    path.metadata().unwrap().modified().unwrap() < UNIX_EPOCH + LONG_AGO + Duration::from_secs(2 * 86_400)
}

fn list(node: &Node) -> Vec<Value> {
    node.run(&["list", "--json"]).expect(0).json()
}

/// Starts four people, and fills the folder of the second with these samples.
fn start(samples: &[&str]) -> (Net, PathBuf) {
    let net = Net::with_config(4, 12, CONFIG);
    net.wait_ready(SOON);
    let album = net.path("album");
    fs::create_dir(&album).unwrap();
    samples.iter().for_each(|name| write(&album.join(name), &read_sample(name)));
    (net, album)
}

/// Lets a friend fetch the latest publication.
#[track_caller]
fn fetch(net: &Net, to: &str) -> PathBuf {
    let (latest, to) = (list(&net.nodes[1]).pop().unwrap(), net.path(to));
    net.nodes[2].run(&["get", latest["link"].as_str().unwrap(), "-o", to.to_str().unwrap()]).expect(0);
    to
}

fn list_patches(node: &Node) -> Vec<PathBuf> {
    let files = fs::read_dir(node.data_dir.join("outboards")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|ending| ending == "patch")).collect()
}

#[test]
fn a_folder_is_cleaned_without_a_question_and_without_a_copy() {
    let (cleaned, untouched) = (["place.heic", "place.mov", "letter.docx", "wide.jpg"], ["voice.mp3", "plain.pdf"]);
    let (net, album) = start(&[&cleaned[..], &untouched, &["place.dng"]].concat());
    let photo = build_photo();
    write(&album.join("large.jpg"), &photo);
    let published = net.nodes[1].run(&["publish", album.to_str().unwrap()]).expect(7);
    assert!(published.stderr.contains("place.dng (it is a raw photo)"), "{published:?}");
    assert!(published.stderr.contains("partly done") && published.stdout.starts_with("neblo:"), "{published:?}");
    let saved: u64 = list_patches(&net.nodes[1]).iter().map(|path| path.metadata().unwrap().len()).sum();
    assert!((1..100_000).contains(&saved), "{saved}");

    // The node makes lost patches again.
    net.nodes[1].stop();
    fs::remove_dir_all(net.nodes[1].data_dir.join("outboards")).unwrap();
    net.restart(1);
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    node.run(&["publish", "--changed"]).expect(0);
    let fetched = fetch(&net, "fetched");
    for name in cleaned.into_iter().chain(["large.jpg"]) {
        assert!(
            reveals(&album.join(name)) && !reveals(&fetched.join(name)) && !has_date(&fetched.join(name)),
            "{name}"
        );
    }
    assert!(fs::read(fetched.join("large.jpg")).unwrap().ends_with(&photo[10_000..]));
    for name in untouched {
        assert_eq!(fs::read(fetched.join(name)).unwrap(), read_sample(name), "{name}");
    }
    assert!(!fetched.join("place.dng").exists());
    assert!(node.run(&["list"]).stdout.contains("cannot clean them: place.dng"));

    // The previews must not take the time from the original.
    let list_copies = || fs::read_dir(node.data_dir.join("copies")).unwrap();
    let previews = wait_until(SOON, "the previews are made", || list_copies().next()).unwrap().path();
    assert_eq!(list_copies().count(), 1);
    assert!(memchr::memmem::find(&fs::read(previews).unwrap(), &1_580_702_706u32.to_be_bytes()).is_none());
    assert_eq!(neblo_traces::find_time_taken(&mut File::open(fetched.join("wide.jpg")).unwrap()), None);
    node.run(&["unpublish", album.to_str().unwrap()]).expect(0);
    wait_until(SOON, "the patches are gone", || list_patches(node).is_empty().then_some(()));
}

#[test]
fn a_new_version_is_cleaned_and_reads_only_what_has_changed() {
    let (net, album) = start(&["place.png"]);
    let node = &net.nodes[1];
    node.publish(&album, &["--follow"]);
    let patch = list_patches(node).remove(0);
    let find_id = || neblo_platform::file_id::identify(&patch).unwrap();
    // A second name keeps its inode number from being used again.
    fs::hard_link(&patch, net.path("first patch")).unwrap();
    let first = find_id();
    write(&album.join("place.jpg"), &read_sample("place.jpg"));
    node.run(&["publish", "--changed"]).expect(0);
    let size = read_sample("place.png").len() as u64;
    wait_until(SOON, "the node shares the new photo", || {
        matches!(&list(node)[..], [only] if only["size"].as_u64() > Some(size)).then_some(())
    });
    assert!(!reveals(&fetch(&net, "second").join("place.jpg")));
    write(&album.join("place.webp"), &read_sample("place.webp"));
    node.publish(&album, &[]);
    assert!(!reveals(&fetch(&net, "third").join("place.webp")));
    assert_eq!(find_id(), first);
}

#[test]
fn an_edit_counts_even_where_cleaning_hides_it() {
    let (net, album) = start(&[]);
    let (node, path) = (&net.nodes[1], album.join("page.html"));
    let build_page = |author: &str| format!(r#"<html><head><meta name="author" content="{author}"></head></html>"#);
    write(&path, build_page("Ann Example").as_bytes());
    node.publish(&path, &[]);
    assert!(!reveals(&fetch(&net, "first")));
    // A new date alone changes nothing.
    fs::write(&path, build_page("Ann Example")).unwrap();
    node.run(&["publish", "--changed"]).expect(0);
    fetch(&net, "second");
    fs::write(&path, build_page("Ben Example")).unwrap();
    wait_until(SOON, "the node notices the change", || (list(node)[0]["state"] == "changed").then_some(()));
}

#[test]
fn the_user_may_share_places_and_dates_and_the_list_says_so() {
    let (net, album) = start(&["place.jpg", "place.dng", "plain.png", "wide.jpg"]);
    let link = net.nodes[1].publish(&album, &["--no-clean", "--dates"]);
    let revealing = json!({ "files": 3, "examples": ["place.dng", "place.jpg", "wide.jpg"] });
    assert_eq!(list(&net.nodes[1])[0]["reveals"], revealing);
    write(&album.join("plain.png"), b"edited");
    net.nodes[1].run(&["publish", "--changed"]).expect(0);
    let fetched = fetch(&net, "as it is").join("place.jpg");
    assert!(reveals(&fetched) && has_date(&fetched));
    assert_ne!(list(&net.nodes[1])[0]["link"], link);

    // Release 0.2.6 saved these choices, and nothing about what files reveal.
    net.nodes[1].stop();
    let choices = r#"{"withheld": {"places": false, "names": true}}"#;
    let database = rusqlite::Connection::open(net.nodes[1].data_dir.join("neblo.sqlite")).unwrap();
    database.execute("UPDATE publications SET upkeep = ? WHERE real_path IS NOT NULL", [choices]).unwrap();
    drop(database);
    net.restart(1);
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    wait_until(SOON, "the node has looked at the files", || (list(node)[0]["reveals"] == revealing).then_some(()));
    assert!(node.run(&["list"]).stdout.contains("reveals places, names or cameras in place.dng, place.jpg"));
    assert!(reveals(&fetch(&net, "by the old link").join("place.jpg")));

    fs::remove_file(album.join("place.dng")).unwrap();
    let published = node.run(&["publish", album.to_str().unwrap(), "--keep-time"]).expect(0);
    assert!(published.stderr.contains("an earlier version of album stays shared"), "{published:?}");
    let fetched = fetch(&net, "cleaned").join("wide.jpg");
    assert!(!reveals(&fetched) && !has_date(&fetched));
    assert!(neblo_traces::find_time_taken(&mut File::open(fetched).unwrap()).is_some());
    assert_eq!(list(node).len(), 2);
}
