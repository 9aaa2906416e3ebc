//! Tests what a publisher tells its keeper, and when.

use super::*;

/// Writes an album of four photos, named `a` to `d`. Returns its path and their contents.
fn write_album(circle: &Circle) -> (PathBuf, [Vec<u8>; 4]) {
    let photos = [1, 2, 3, 4].map(|seed| bytes(9_000, seed));
    for (name, photo) in ["a", "b", "c", "d"].iter().zip(&photos) {
        circle.write(&format!("album/{name}.raw"), photo);
    }
    (circle.dir.path().join("shared/album"), photos)
}

fn wait_until_deleted(circle: &Circle, content: &[u8]) {
    let kept = circle.find_kept_folder();
    wait_until(SOON, "the keeper has deleted the file", || find_content(&kept, content).is_none().then_some(()));
}

/// Waits until this key of the publisher's first publication contains `text`.
#[track_caller]
fn wait_for_listed(circle: &Circle, key: &str, text: &str) {
    let says = || circle.ask(PUBLISHER, &["list"])[0][key].as_str().is_some_and(|it| it.contains(text));
    wait_until(SOON, &format!("the list says {text:?}"), || says().then_some(()));
}

/// Returns the link of a file that the friend finds.
fn find_link(circle: &Circle, name: &str) -> Option<String> {
    let hits = circle.run(FRIEND, &["search", name, "--json"]).json();
    Some(hits.iter().find(|hit| hit["name"] == name)?["link"].as_str()?.to_owned())
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_edit_or_a_rename_takes_only_the_changed_files_from_the_keeper() {
    let mut circle = Circle::start(5, "1GB");
    let (album, [deleted, edited, renamed, untouched]) = write_album(&circle);
    circle.publish_kept(&album);
    let links = ["c.raw", "d.raw"].map(|name| wait_until(SOON, "a friend finds it", || find_link(&circle, name)));
    circle.stop(PUBLISHER);
    fs::remove_file(album.join("a.raw")).unwrap();
    fs::write(album.join("b.raw"), "another photo").unwrap();
    fs::rename(album.join("c.raw"), album.join("sunset.raw")).unwrap();
    let moved = album.with_file_name("summer");
    fs::rename(&album, &moved).unwrap();

    circle.restart_with_delay(PUBLISHER, 0);
    wait_for_listed(&circle, "note", "summer");
    [deleted, edited].iter().for_each(|photo| wait_until_deleted(&circle, photo));
    circle.stop(PUBLISHER);
    assert_eq!(fs::read(circle.get(&links[0], "renamed")).unwrap(), renamed);
    assert_eq!(fs::read(circle.get(&links[1], "untouched")).unwrap(), untouched);

    fs::remove_dir_all(moved).unwrap();
    circle.restart(PUBLISHER);
    circle.wait_for_copies(SOON, &[]);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_keeper_serves_the_last_version_until_it_has_the_next() {
    let mut circle = Circle::start(5, "1GB");
    let (album, photos) = write_album(&circle);
    let first = circle.nodes[PUBLISHER].publish(&album, &["--follow", "--wait-kept"]);
    circle.stop(PUBLISHER);
    let settings = circle.nodes[PUBLISHER].data_dir.join("neblo.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap() + "\n[limits]\nupload_rate = \"100 KiB/s\"\n").unwrap();
    circle.restart(PUBLISHER);
    circle.wait_for_members(&[0, 1, 2, 3, 4]);
    circle.write("album/film.raw", &bytes(30 << 20, 9));
    circle.nodes[PUBLISHER].publish(&album, &["--follow"]);
    let count_copies = || circle.report()["copies"].as_array().unwrap().len();
    wait_until(SOON, "the keeper has begun the new version", || (count_copies() == 2).then_some(()));
    assert!(circle.stop(PUBLISHER).contains("only this computer has album"));
    assert_eq!(fs::read(circle.get(&first, "first").join("a.raw")).unwrap(), photos[0]);

    // Unpublishing the new version ends the old one too.
    circle.restart(PUBLISHER);
    circle.wait_for_members(&[0, 1, 2, 3, 4]);
    circle.run(PUBLISHER, &["unpublish", album.to_str().unwrap()]).expect(0);
    circle.wait_for_copies(SOON, &[]);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn nothing_appears_because_its_publisher_has_joined_or_a_keeper_has_refused() {
    let mut circle = Circle::start(5, "1GB");
    let (album, [deleted, edited, ..]) = write_album(&circle);
    circle.nodes[PUBLISHER].publish(&album, &["--follow", "--wait-kept"]);
    circle.stop(PUBLISHER);
    fs::remove_file(album.join("a.raw")).unwrap();
    fs::write(album.join("b.raw"), "another photo").unwrap();
    circle.write("album/new.raw", b"a new photo");

    circle.restart(PUBLISHER);
    // The same check of the source would have published the new version first.
    wait_until_deleted(&circle, &deleted);
    wait_for_listed(&circle, "note", "random time");
    assert_eq!(find_link(&circle, "new.raw"), None);
    assert!(find_content(&circle.find_kept_folder(), &edited).is_some());

    circle.nodes[PUBLISHER].publish(&album, &["--follow", "--wait-kept"]);
    wait_until(SOON, "a friend finds the new photo", || find_link(&circle, "new.raw"));
    wait_until_deleted(&circle, &edited);
    circle.wait_for_copies(SOON, &["kept album"]);

    circle.run(KEEPER, &["keep", "--refuse", "album"]).expect(0);
    wait_for_listed(&circle, "reason", "within six hours");
    circle.run(KEEPER, &["keep", "off"]).expect(0);
    wait_for_listed(&circle, "state", "offered");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_removed_members_node_takes_its_copies_back() {
    let circle = Circle::start(5, "1GB");
    circle.publish_kept(&circle.write("diary.txt", b"mine"));
    let stays = circle.nodes[FRIEND].publish(&circle.write("recipe.txt", b"ours"), &["--wait-kept"]);
    // `neblo new` has made the first code, and the publisher came with the second.
    circle.run(KEEPER, &["remove", "2"]).expect(0);
    let list_served = || {
        let hits = circle.run(FRIEND, &["browse", "--json"]).json();
        hits.iter().filter(|hit| hit["kept"] == true).map(|hit| hit["link"].clone()).collect::<Vec<_>>()
    };
    wait_until(SOON, "only the friend's file is kept", || (list_served() == [stays.as_str()]).then_some(()));
    let said = circle.run(PUBLISHER, &["unpublish", "diary.txt"]).expect(0).stdout;
    assert_eq!(said.trim(), "no longer offered: diary.txt");
    wait_until_deleted(&circle, b"mine");
}

#[test]
fn unpublish_says_until_when_a_keeper_still_serves_a_file() {
    let mut circle = Circle::start(3, "1GB");
    let (letter, diary) = (circle.write("letter.txt", b"ours"), circle.write("diary.txt", b"mine"));
    circle.nodes[FRIEND].publish(&letter, &["--wait-kept"]);
    [&letter, &diary].iter().for_each(|path| drop(circle.publish_kept(path)));
    let last_day = circle.ask(PUBLISHER, &["list"])[0]["kept_until"].clone();
    assert_eq!(last_day.as_u64().map(|day| day % 7), Some(0));

    let kept = circle.ask(PUBLISHER, &["unpublish", "letter.txt"])[0]["still_kept"].clone();
    assert_eq!((kept[0]["cause"].as_str(), kept[0]["name"].as_str()), (Some("other_publisher"), Some("letter.txt")));

    [FRIEND, KEEPER].iter().for_each(|number| drop(circle.stop(*number)));
    circle.wait_for_members(&[PUBLISHER]);
    let said = circle.run(PUBLISHER, &["unpublish", "diary.txt"]).expect(0).stdout;
    assert!(said.contains("a keeper still serves diary.txt until 20"), "{said}");
    circle.restart(KEEPER);
    circle.wait_for_copies(SOON, &["kept letter.txt"]);
}
