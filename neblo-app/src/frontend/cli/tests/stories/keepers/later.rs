//! Tests `neblo publish --later`. The circle's batches lie a week apart, until a test lets them come often.

use super::super::harness::now;
use super::*;

impl Circle {
    /// Restarts all members with batches that come every so many seconds. The first is at least a period away.
    fn set_batches(&mut self, every: i64) {
        let now = now().as_secs() as i64;
        let all = Vec::from_iter(0..self.nodes.len());
        all.iter().for_each(|number| drop(self.stop(*number)));
        for number in 0..self.nodes.len() {
            let path = self.nodes[number].data_dir.join("neblo.toml");
            let mut settings: toml_edit::DocumentMut = fs::read_to_string(&path).unwrap().parse().unwrap();
            settings["paths"]["batch_every"] = toml_edit::value(every);
            settings["paths"]["batch_offset"] = toml_edit::value(now % every);
            settings["paths"]["return_within"] = toml_edit::value(0);
            fs::write(path, settings.to_string()).unwrap();
            self.restart(number);
        }
        self.wait_for_members(&all);
        self.wait_for_keeper(&all[1..]);
    }

    /// Lists the hits of a friend's search.
    fn search(&self, word: &str) -> Vec<Value> {
        let lines = self.run(FRIEND, &["search", word, "--json"]).json();
        lines.into_iter().filter(|line| line.get("name").is_some()).collect()
    }

    fn count_rows(&self) -> u64 {
        self.nodes.iter().filter_map(|node| node.status()["directory_rows"].as_u64()).sum()
    }
}

#[test]
fn nothing_shows_before_the_batch_and_the_choice_stays() {
    let mut circle = Circle::start(4, "10MB");
    circle.set_batches(7 * 86_400);
    let album = circle.write("album/1.raw", &bytes(300_000, 1)).parent().unwrap().to_owned();
    circle.write("album/home.jpg", include_bytes!("../../../../../../traces/tests/files/xmp.jpg"));
    let (path, rows) = (album.to_str().unwrap(), circle.count_rows());
    let said = circle.run(PUBLISHER, &["publish", path, "--later"]).expect(0).stderr;
    assert!(said.contains("it appears on") && said.contains("your first relay has seen the upload"), "{said}");
    circle.wait_for_copies(SOON, &["kept album"]);
    let cleaned = include_bytes!("../../../../../../traces/tests/files/plain.jpg");
    assert!(find_content(&circle.find_kept_folder(), cleaned).is_some());
    assert!(circle.run(PUBLISHER, &["status"]).stdout.contains("the keeper sees when you hand something over"));

    circle.write("album/2.raw", b"more");
    let said = circle.run(PUBLISHER, &["publish", path]).expect(0).stderr;
    assert!(said.contains("stays for the next batch") && said.contains("it appears on"), "{said}");
    let film = circle.write("film.mkv", &bytes(12 << 20, 2));
    let said = circle.run(PUBLISHER, &["publish", film.to_str().unwrap(), "--later"]).expect(1).stderr;
    assert!(said.contains("the keeper has no room"), "{said}");
    let listed = circle.ask(PUBLISHER, &["list"]);
    assert!(listed.len() == 1 && listed[0]["later"] == true && listed[0]["appears_at"].is_u64(), "{listed:?}");
    assert!(circle.run(PUBLISHER, &["unpublish", path]).expect(2).stderr.contains("--later"));
    assert_eq!((circle.search("album").len(), circle.count_rows()), (0, rows));

    circle.run(PUBLISHER, &["unpublish", path, "--now"]).expect(0);
    circle.wait_for_copies(SOON, &[]);
    circle.run(KEEPER, &["keep", "off"]).expect(0);
    wait_until(SOON, "the keeper is gone", || (circle.nodes[PUBLISHER].status()["keepers"] == 0).then_some(()));
    let refused = circle.run(PUBLISHER, &["publish", path, "--later"]);
    assert!(refused.stderr.contains("no keeper") && circle.ask(PUBLISHER, &["list"]).is_empty(), "{}", refused.stderr);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn versions_and_the_withdrawal_come_with_batches_while_the_publisher_is_off() {
    let mut circle = Circle::start(5, "1GB");
    circle.set_batches(8);
    let photo = bytes(2 << 20, 1);
    let album = circle.write("album/1.raw", &photo).parent().unwrap().to_owned();
    let list_links = |circle: &Circle| {
        let hits = circle.search("album").into_iter().filter(|hit| hit["name"] == "album");
        hits.inspect(|hit| assert_eq!(hit["kept"], true)).map(|hit| hit["link"].to_string()).collect::<Vec<_>>()
    };
    let wait_for_links = |circle: &Circle, links: &[&str]| {
        let expected: Vec<_> = links.iter().map(|link| Value::from(*link).to_string()).collect();
        wait_until(SOON, &format!("friends find {links:?}"), || (list_links(circle) == expected).then_some(()));
    };
    let first = circle.nodes[PUBLISHER].publish(&album, &["--later"]);
    circle.stop(PUBLISHER);
    wait_for_links(&circle, &[&first]);
    assert_eq!(fs::read(circle.get(&first, "first").join("1.raw")).unwrap(), photo);

    circle.restart(PUBLISHER);
    circle.wait_for_keeper(&[PUBLISHER]);
    circle.write("album/2.raw", b"more");
    let second = circle.nodes[PUBLISHER].publish(&album, &[]);
    wait_for_links(&circle, &[&second]);
    assert_eq!(fs::read(circle.get(&second, "second").join("2.raw")).unwrap(), b"more");

    let said = circle.run(PUBLISHER, &["unpublish", &second, "--later"]).expect(0).stdout;
    assert!(said.contains("goes with the next batch"), "{said}");
    circle.stop(PUBLISHER);
    wait_for_links(&circle, &[]);
    circle.wait_for_copies(SOON, &[]);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_publisher_who_has_lost_the_key_of_a_hidden_copy_is_told() {
    let mut circle = Circle::start(5, "10MB");
    circle.set_batches(7 * 86_400);
    let album = circle.write("album/1.raw", b"photo").parent().unwrap().to_owned();
    circle.nodes[PUBLISHER].publish(&album, &["--later"]);
    circle.stop(PUBLISHER);
    let database = rusqlite::Connection::open(circle.nodes[PUBLISHER].data_dir.join("neblo.sqlite")).unwrap();
    assert_eq!(database.execute("UPDATE publications SET lease = 'damaged'", []).unwrap(), 1);
    drop(database);
    circle.restart(PUBLISHER);
    let said = circle.run(PUBLISHER, &["unpublish", album.to_str().unwrap(), "--now"]).expect(0).stdout;
    assert!(said.contains("a keeper may still serve album") && said.contains("keep --refuse"), "{said}");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn what_is_deleted_or_replaced_is_taken_back_before_the_node_stops_or_is_named() {
    let mut circle = Circle::start(5, "10MB");
    circle.set_batches(7 * 86_400);
    let [deleted, replaced, unconfirmed] = ["deleted", "replaced", "unconfirmed"].map(|name| {
        let path = circle.write(name, name.as_bytes());
        circle.run(PUBLISHER, &["publish", path.to_str().unwrap(), "--later"]).expect(0);
        path
    });
    fs::write(&replaced, "another text").unwrap();
    circle.nodes[PUBLISHER].publish(&replaced, &[]);
    fs::remove_file(deleted).unwrap();
    let said = circle.stop(PUBLISHER);
    assert!(!said.contains("not confirmed"), "{said}");
    let has_current_files = || {
        let copies = circle.report()["copies"].as_array().unwrap().clone();
        let mut names: Vec<_> = copies.iter().map(|copy| copy["name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        (names == ["replaced", "unconfirmed"]).then_some(())
    };
    wait_until(SOON, "the keeper has only the current files", has_current_files);

    circle.restart(PUBLISHER);
    circle.wait_for_keeper(&[PUBLISHER]);
    circle.stop(3);
    circle.stop(4);
    circle.wait_for_members(&[KEEPER, PUBLISHER, FRIEND]);
    fs::remove_file(unconfirmed).unwrap();
    let said = circle.stop(PUBLISHER);
    assert!(said.lines().any(|line| line.contains("unconfirmed") && line.contains("fewer than 4")), "{said}");
}
