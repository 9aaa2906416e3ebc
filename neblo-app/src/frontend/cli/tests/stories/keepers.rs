//! Tests keepers: a circle of a publisher, a keeper and friends who download.

mod failed_saves;
mod lasting;
mod later;
mod many;
mod privacy;
mod publisher;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::harness::{Download, Finished, Kit, NestedDir, Node, bytes, wait_until};

const SOON: Duration = Duration::from_secs(60);
/// The founder is the keeper.
const KEEPER: usize = 0;
const PUBLISHER: usize = 1;
const FRIEND: usize = 2;

struct Circle {
    nodes: Vec<Node>,
    _kit: Kit,
    dir: NestedDir,
}

impl Circle {
    /// Starts `count` members. The founder has this size for copies.
    fn start(count: usize, size: &str) -> Self {
        let (kit, dir) = (Kit::start(), NestedDir::create());
        let mut nodes = vec![Node::found(&dir.path().join("n0"), "join_cost = 0\n")];
        for number in 1..count {
            nodes.push(nodes[0].invite(&dir.path().join(format!("n{number}")), ""));
        }
        let circle = Self { nodes, _kit: kit, dir };
        circle.wait_for_members(&(0..count).collect::<Vec<_>>());
        circle.run(KEEPER, &["keep", size]).expect(0);
        circle.wait_for_keeper(&(1..count).collect::<Vec<_>>());
        circle
    }

    fn run(&self, number: usize, args: &[&str]) -> Finished {
        self.nodes[number].run(args)
    }

    fn ask(&self, number: usize, args: &[&str]) -> Vec<Value> {
        self.run(number, &[args, &["--json"]].concat()).expect(0).json()
    }

    fn wait_for_members(&self, numbers: &[usize]) {
        let is_whole = |number: &usize| self.nodes[*number].status()["subgroup"]["members"] == numbers.len();
        wait_until(SOON, "all are members", || numbers.iter().all(is_whole).then_some(()));
    }

    fn wait_for_keeper(&self, numbers: &[usize]) {
        let knows = |number: &usize| self.nodes[*number].status()["keepers_here"] == 1;
        wait_until(SOON, "all know the keeper", || numbers.iter().all(knows).then_some(()));
    }

    fn restart(&mut self, number: usize) {
        self.nodes[number].start();
    }

    /// Starts a node whose earlier publications return within these seconds.
    fn restart_with_delay(&mut self, number: usize, seconds: i64) {
        let path = self.nodes[number].data_dir.join("neblo.toml");
        let mut settings: toml_edit::DocumentMut = fs::read_to_string(&path).unwrap().parse().unwrap();
        settings["paths"]["return_within"] = toml_edit::value(seconds);
        fs::write(path, settings.to_string()).unwrap();
        self.restart(number);
    }

    fn stop(&mut self, number: usize) -> String {
        self.nodes[number].stop()
    }

    fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.dir.path().join("shared").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }

    /// Publishes, and returns the link when the keeper has a copy.
    fn publish_kept(&self, path: &Path) -> String {
        self.nodes[PUBLISHER].publish(path, &["--wait-kept"])
    }

    fn get(&self, link: &str, name: &str) -> PathBuf {
        let target = self.dir.path().join(name);
        let mut download = Download::start(&self.nodes[FRIEND], link, &target);
        assert_eq!(download.wait_end(2 * SOON), Some(0), "{:?}", download.error);
        target
    }

    fn report(&self) -> Value {
        self.ask(KEEPER, &["keep"]).remove(0)
    }

    /// Waits until the keeper has exactly these copies, each as `state name`.
    #[track_caller]
    fn wait_for_copies(&self, within: Duration, expected: &[&str]) {
        let describe = |it: &Value| format!("{} {}", it["state"].as_str().unwrap(), it["name"].as_str().unwrap());
        let list = || self.report()["copies"].as_array().unwrap().iter().map(describe).collect::<Vec<_>>();
        wait_until(within, &format!("the copies are {expected:?}"), || (list() == expected).then_some(()));
    }

    fn find_kept_folder(&self) -> PathBuf {
        self.report()["dir"].as_str().unwrap().into()
    }
}

fn list_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { list_files(&path) } else { vec![path] }).collect()
}

fn find_content(folder: &Path, content: &[u8]) -> Option<PathBuf> {
    list_files(folder).into_iter().find(|path| fs::read(path).is_ok_and(|it| it == content))
}

#[test]
fn friends_fetch_a_file_and_a_folder_while_their_publisher_is_off() {
    let mut circle = Circle::start(5, "1GB");
    let (film, photo) = (bytes(3 << 20, 1), bytes(40_000, 2));
    let file = circle.publish_kept(&circle.write("film.mkv", &film));
    circle.write("album/empty", b"");
    let folder = circle.publish_kept(circle.write("album/2026/photo.raw", &photo).ancestors().nth(2).unwrap());
    circle.nodes[PUBLISHER].publish(&circle.write("diary.txt", b"mine"), &["--no-copies"]);
    circle.nodes[PUBLISHER].publish(&circle.write("hidden.txt", b"ours"), &["--unlisted"]);
    let listed = circle.run(PUBLISHER, &["list"]).expect(0).stdout;
    assert_eq!((listed.matches("1 copy").count(), listed.matches("no copies allowed").count()), (2, 2), "{listed}");
    let said = circle.stop(PUBLISHER);
    assert!(said.contains("diary.txt") && !said.contains("film.mkv"), "{said}");

    assert_eq!(fs::read(circle.get(&file, "film")).unwrap(), film);
    let album = circle.get(&folder, "album");
    assert_eq!((fs::read(album.join("2026/photo.raw")).unwrap(), album.join("empty").is_file()), (photo, true));
    let shown = circle.ask(FRIEND, &["search", "photo"]);
    assert!(shown.iter().any(|hit| hit["name"] == "photo.raw" && hit["kept"] == true), "{shown:?}");
    circle.wait_for_copies(SOON, &["kept album", "kept film.mkv"]);

    // The choice and the copies outlast a crash.
    circle.nodes[KEEPER].kill();
    circle.restart(KEEPER);
    assert_eq!(fs::read(circle.get(&file, "film again")).unwrap(), film);

    // Without the keeper, the publisher serves again.
    let kept = circle.find_kept_folder();
    circle.run(KEEPER, &["keep", "off"]).expect(0);
    assert!(!kept.exists());
    // Its rows wait for a random time first, because all see it join.
    circle.restart_with_delay(PUBLISHER, 86_400);
    let is_waiting =
        |it: &Value| it["name"] == "film.mkv" && it["reason"].as_str().is_some_and(|it| it.contains("random time"));
    wait_until(SOON, "the row waits", || circle.ask(PUBLISHER, &["list"]).iter().any(is_waiting).then_some(()));
    circle.stop(PUBLISHER);
    circle.restart_with_delay(PUBLISHER, 0);
    let is_own_row = |hit: &Value| hit["name"] == "film.mkv" && hit["kept"] == false;
    let has_returned = || circle.run(FRIEND, &["search", "film", "--json"]).json().iter().any(is_own_row);
    wait_until(SOON, "the publisher has returned", || has_returned().then_some(()));
    assert_eq!(fs::read(circle.get(&file, "film once more")).unwrap(), film);
}

#[test]
fn unpublish_reaches_a_keeper_also_if_it_was_off() {
    let mut circle = Circle::start(6, "1GB");
    let (one, other) = (circle.write("one.txt", b"the first"), circle.write("other.txt", b"the second"));
    let (_, link) = (circle.publish_kept(&one), circle.publish_kept(&other));
    let kept = circle.find_kept_folder();
    circle.run(PUBLISHER, &["unpublish", one.to_str().unwrap()]).expect(0);
    // Its user closes the laptop at once.
    circle.nodes[PUBLISHER].isolate();
    circle.wait_for_copies(Duration::from_secs(10), &["kept other.txt"]);
    circle.nodes[PUBLISHER].reconnect();
    wait_until(SOON, "the file is gone", || find_content(&kept, b"the first").is_none().then_some(()));

    circle.stop(KEEPER);
    circle.wait_for_members(&[1, 2, 3, 4, 5]);
    circle.run(PUBLISHER, &["unpublish", other.to_str().unwrap()]).expect(0);
    let is_unlisted =
        || circle.run(FRIEND, &["search", "other", "--json"]).json().iter().all(|it| it["name"].is_null());
    wait_until(SOON, "a friend knows the revocation", || is_unlisted().then_some(()));
    circle.stop(PUBLISHER);
    let target = circle.dir.path().join("taken back");
    let _asking = Download::start(&circle.nodes[FRIEND], &link, &target);
    circle.restart(KEEPER);
    circle.wait_for_copies(SOON, &[]);
    wait_until(SOON, "the files are gone", || list_files(&kept).is_empty().then_some(()));
    assert!(!target.exists());
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_keeper_fetches_only_the_changed_files_of_a_new_version() {
    let circle = Circle::start(4, "1GB");
    let (stays, before, after) = (bytes(2 << 20, 1), bytes(9_000, 2), bytes(9_000, 3));
    circle.write("album/stays", &stays);
    let album = circle.write("album/changes", &before).parent().unwrap().to_owned();
    circle.publish_kept(&album);
    let kept = circle.find_kept_folder();
    let find_date = || fs::metadata(find_content(&kept, &stays).unwrap()).unwrap().modified().unwrap();
    let date = find_date();
    circle.write("album/changes", &after);
    let link = circle.nodes[PUBLISHER].publish(&album, &["--follow", "--wait-kept"]);
    circle.wait_for_copies(SOON, &["kept album"]);
    assert_eq!(find_date(), date);
    wait_until(SOON, "the old file is gone", || find_content(&kept, &before).is_none().then_some(()));
    assert_eq!(fs::read(circle.get(&link, "got").join("changes")).unwrap(), after);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_damaged_copy_or_a_missing_disk_never_yields_wrong_bytes() {
    let circle = Circle::start(4, "1GB");
    let disk = circle.dir.path().join("disk");
    fs::create_dir(&disk).unwrap();
    let film = bytes(3 << 20, 1);
    let link = circle.publish_kept(&circle.write("film.mkv", &film));
    circle.run(KEEPER, &["keep", "--dir", disk.to_str().unwrap()]).expect(0);

    // One bit flips, and size and date stay.
    let path = find_content(&disk, &film).expect("the copy has moved");
    let (date, mut damaged) = (fs::metadata(&path).unwrap().modified().unwrap(), film.clone());
    damaged[2 << 20] ^= 1;
    fs::write(&path, &damaged).unwrap();
    fs::File::options().write(true).open(&path).unwrap().set_modified(date).unwrap();
    circle.wait_for_keeper(&[FRIEND]);
    wait_until(2 * SOON, "the copy is whole again", || {
        let got = circle.get(&link, "film");
        assert_eq!(fs::read(&got).unwrap(), film);
        fs::remove_file(got).unwrap();
        find_content(&disk, &film)
    });

    let unplugged = circle.dir.path().join("unplugged");
    fs::rename(&disk, &unplugged).unwrap();
    wait_until(SOON, "the keeper misses its disk", || (!circle.report()["trouble"].is_null()).then_some(()));
    assert_eq!(fs::read(circle.get(&link, "from the publisher")).unwrap(), film);
    assert!(!disk.exists(), "the keeper writes to the disk below the mount point");
    fs::rename(&unplugged, &disk).unwrap();
    wait_until(SOON, "the disk is back", || circle.report()["trouble"].is_null().then_some(()));
    circle.wait_for_copies(SOON, &["kept film.mkv"]);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_goes_on_from_the_publisher_when_its_keeper_dies() {
    let mut circle = Circle::start(5, "1GB");
    circle.stop(FRIEND);
    let settings = circle.nodes[FRIEND].data_dir.join("neblo.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap() + "\n[limits]\ndownload_rate = \"1 MiB/s\"\n").unwrap();
    circle.restart(FRIEND);
    circle.wait_for_members(&[0, 1, 2, 3, 4]);
    let (film, target) = (bytes(4 << 20, 1), circle.dir.path().join("film"));
    let link = circle.publish_kept(&circle.write("film.mkv", &film));
    let is_kept = || circle.nodes[FRIEND].run(&["search", "film", "--json"]).json().iter().any(|it| it["kept"] == true);
    wait_until(SOON, "the friend knows the copy", || is_kept().then_some(()));
    let mut download = Download::start(&circle.nodes[FRIEND], &link, &target);
    download.wait_bytes(1 << 20, SOON);
    circle.nodes[KEEPER].kill();
    assert_eq!(download.wait_end(2 * SOON), Some(0), "{:?}", download.error);
    assert_eq!(fs::read(target).unwrap(), film);
}

#[test]
fn a_keeper_stays_within_its_size_and_its_users_choices() {
    let circle = Circle::start(4, "3MB");
    circle.run(KEEPER, &["keep", "200"]).expect(2);
    circle.run(KEEPER, &["keep", "--refuse", "unknown"]).expect(4);
    circle.nodes[PUBLISHER].publish(&circle.write("huge", &bytes(4 << 20, 1)), &[]);
    circle.publish_kept(&circle.write("small", &bytes(100_000, 2)));
    let unwanted = circle.write("unwanted", &bytes(100_000, 3));
    circle.publish_kept(&unwanted);
    circle.wait_for_copies(SOON, &["kept small", "kept unwanted"]);
    assert_eq!(circle.report()["no_room"], 1);

    circle.run(KEEPER, &["keep", "--refuse", "unwanted"]).expect(0);
    circle.wait_for_copies(SOON, &["kept small"]);
    // The refusal holds for its next version. The keeper takes small ones first.
    circle.write("unwanted", &bytes(90_000, 4));
    circle.nodes[PUBLISHER].publish(&unwanted, &[]);
    circle.run(KEEPER, &["keep", "10MB"]).expect(0);
    circle.wait_for_copies(SOON, &["kept huge", "kept small"]);
    circle.run(KEEPER, &["keep", "--accept", "unwanted"]).expect(0);
    circle.wait_for_copies(SOON, &["kept huge", "kept small", "kept unwanted"]);

    circle.run(KEEPER, &["keep", "1MB"]).expect(0);
    circle.wait_for_copies(SOON, &["kept small", "kept unwanted"]);
    let sizes = list_files(&circle.find_kept_folder()).into_iter().filter_map(|path| fs::metadata(path).ok());
    assert!(sizes.map(|it| it.len()).sum::<u64>() < 1_000_000);
}
