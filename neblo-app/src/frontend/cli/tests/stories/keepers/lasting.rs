//! Tests that a keeper's copies outlast its troubles, and that everybody is told the truth about them.

use std::fs;

use super::super::harness::{bytes, wait_until};
use super::{Circle, FRIEND, KEEPER, PUBLISHER, SOON, find_content};

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_keeper_mends_after_a_crash_finds_its_disk_again_and_adopts() {
    let mut circle = Circle::start(5, "3MB");
    let [disk, moved, drawer] = ["disk", "moved", "drawer"].map(|name| circle.dir.path().join(name));
    fs::create_dir(&disk).unwrap();
    circle.run(KEEPER, &["keep", "--dir", disk.to_str().unwrap()]).expect(0);
    let film = bytes(2 << 20, 1);
    let link = circle.publish_kept(&circle.write("film.mkv", &film));
    let huge = circle.write("huge", &bytes(4 << 20, 2));
    let said =
        circle.run(PUBLISHER, &["publish", huge.to_str().unwrap(), "--wait-kept", "--allow-weak"]).expect(1).stderr;
    assert!(said.contains("huge is published, but only this computer has it"), "{said}");

    // Nobody asks for the copy.
    circle.nodes[KEEPER].kill();
    fs::write(find_content(&disk, &film).unwrap(), vec![0; film.len()]).unwrap();
    circle.restart(KEEPER);
    wait_until(2 * SOON, "the copy is mended", || find_content(&disk, &film));
    circle.wait_for_copies(SOON, &["kept film.mkv"]);
    circle.stop(PUBLISHER);

    fs::rename(&disk, &moved).unwrap();
    let is_missed = || circle.run(KEEPER, &["status"]).expect(0).stdout.contains("its folder is missing");
    wait_until(SOON, "the status names the trouble", || is_missed().then_some(()));
    let shown = circle.run(KEEPER, &["keep", "--dir", moved.to_str().unwrap(), "--adopt", "film.mkv"]).expect(0).stdout;
    assert!(shown.contains("for good") && !shown.contains("warning"), "{shown}");
    circle.run(KEEPER, &["keep", "--adopt", "huge"]).expect(4);
    assert_eq!(fs::read(circle.get(&link, "film")).unwrap(), film);
    assert_eq!(circle.nodes[FRIEND].status()["keeping"], serde_json::Value::Null);

    fs::rename(&moved, &drawer).unwrap();
    let ended = circle.run(KEEPER, &["keep", "off"]).expect(0);
    assert!(ended.stdout.contains("copies are still in") && !ended.stderr.contains("are deleted"), "{}", ended.stderr);
    fs::rename(&drawer, &moved).unwrap();
    wait_until(SOON, "the copies are deleted", || find_content(&moved, &film).is_none().then_some(()));
}
