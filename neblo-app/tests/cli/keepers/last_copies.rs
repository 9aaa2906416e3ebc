//! Tests that no doubt and no careless order destroys a last copy.

use super::*;
use crate::terminal::run_in_terminal;

const LAST_COPY: &str = "may be the last copy of";

#[test]
fn a_restored_publisher_takes_back_only_what_she_deletes_afterwards() {
    let mut circle = Circle::start(4, "1GB");
    let [first, second, deleted] = [1, 2, 3].map(|seed| bytes(9_000, seed));
    circle.write("album/first.raw", &first);
    circle.write("album/second.raw", &second);
    let album = circle.write("album/deleted.raw", &deleted).parent().unwrap().to_owned();
    circle.publish_kept(&album);
    let dump = circle.write("dump", b"piped");
    let piping = format!("publish - --name dump --wait-kept --allow-weak < '{}'", dump.display());
    run_in_terminal(&circle.nodes[PUBLISHER], &piping, "").expect(0);
    circle.stop(PUBLISHER);

    // The backup lacks the piped data, and one photo is not back yet.
    let restored = circle.dir.path().join("restored");
    fs::create_dir(&restored).unwrap();
    for file in list_files(&circle.nodes[PUBLISHER].data_dir) {
        let name = file.file_name().unwrap().to_str().unwrap();
        if ["identity", "neblo.toml", "neblo.sqlite"].iter().any(|backed_up| name.starts_with(backed_up)) {
            fs::copy(&file, restored.join(name)).unwrap();
        }
    }
    fs::remove_file(album.join("second.raw")).unwrap();
    circle.nodes[PUBLISHER].data_dir = restored;
    circle.restart_with_delay(PUBLISHER, 0);
    circle.run(PUBLISHER, &["status", "--wait-ready"]).expect(0);
    let status = wait_until(SOON, "the status names both", || {
        let status = circle.run(PUBLISHER, &["status"]).stdout;
        (status.matches("\nunclear").count() == 2).then_some(status)
    });
    assert!(status.contains("album: files are missing") && status.contains("dump: its copy"), "{status}");

    fs::remove_file(album.join("deleted.raw")).unwrap();
    let refused = circle.run(PUBLISHER, &["publish", "--changed", "--allow-weak"]);
    assert!(refused.stderr.contains("has not seen second.raw"), "{}", refused.stderr);
    let kept = circle.find_kept_folder();
    wait_until(SOON, "the deleted photo is gone", || find_content(&kept, &deleted).is_none().then_some(()));
    for name in ["album", "dump"] {
        let asked = run_in_terminal(&circle.nodes[PUBLISHER], &format!("unpublish {name}"), "\n").expect(130);
        assert!(asked.stdout.contains(LAST_COPY) && asked.stdout.contains(name), "{}", asked.stdout);
    }
    for content in [&first[..], &second, b"piped"] {
        assert!(find_content(&kept, content).is_some());
    }
}

#[test]
fn a_keeper_names_its_last_copies_and_asks() {
    let mut circle = Circle::start(3, "10MB");
    circle.publish_kept(&circle.write("film", &bytes(2 << 20, 1)));
    circle.publish_kept(&circle.write("notes", b"notes"));
    circle.run(KEEPER, &["keep", "--adopt", "notes"]).expect(0);
    let own = circle.write("own", b"its user has the file");
    circle.publish_kept(&own);
    let unpublished = run_in_terminal(&circle.nodes[PUBLISHER], "unpublish own", "").expect(0);
    assert!(!unpublished.stdout.contains(LAST_COPY), "{}", unpublished.stdout);
    circle.stop(PUBLISHER);
    circle.wait_for_copies(SOON, &["kept film", "kept notes"]);

    for (order, names) in [("--refuse notes", &["notes"][..]), ("1MB", &["film"]), ("off", &["film", "notes"])] {
        let asked = run_in_terminal(&circle.nodes[KEEPER], &format!("keep {order}"), "n\n").expect(130).stdout;
        let named: Vec<_> = asked.lines().filter_map(|line| line.strip_prefix("  ")).map(str::trim).collect();
        assert_eq!(named, names, "{asked}");
    }
    run_in_terminal(&circle.nodes[KEEPER], "keep 20MB", "").expect(0);
    circle.wait_for_copies(SOON, &["kept film", "kept notes"]);
    run_in_terminal(&circle.nodes[KEEPER], "keep --refuse notes", "y\n").expect(0);
    circle.wait_for_copies(SOON, &["kept film"]);
    // A script has nobody to ask.
    assert!(circle.run(KEEPER, &["keep", "off"]).expect(0).stderr.contains(LAST_COPY));
    circle.wait_for_copies(SOON, &[]);
}
