//! One link for a folder that changes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::harness::{Download, Net, Node, Running, bytes, now, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\nallow_weak = true\n";

fn copy_database(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for name in ["neblo.sqlite", "neblo.sqlite-wal", "neblo.sqlite-shm"] {
        let _absent = fs::remove_file(to.join(name));
        if from.join(name).exists() {
            fs::copy(from.join(name), to.join(name)).unwrap();
        }
    }
}

#[test]
fn one_link_leads_to_the_latest_version_also_after_a_restored_backup() {
    let mut net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (folder, copies, backup) = (net.path("album"), net.path("copies"), net.path("backup"));
    for new in [&folder, &copies] {
        fs::create_dir(new).unwrap();
    }
    let publish = |net: &Net, text: &str| {
        fs::write(folder.join("1.txt"), text).unwrap();
        net.nodes[1].run(&["publish", folder.to_str().unwrap(), "--follow"]).expect(0).stdout.trim().to_owned()
    };
    let restart = |net: &mut Net, meanwhile: &dyn Fn(&Path)| {
        net.nodes[1].stop();
        meanwhile(&net.nodes[1].data_dir);
        net.restart(1);
        net.wait_ready(SOON);
    };
    let arrives = |text: &str| {
        wait_until(SOON, text, || (fs::read_to_string(copies.join("album/1.txt")).ok()? == text).then_some(()));
    };

    let link = publish(&net, "first");
    assert!(link.starts_with("neblo-follow:"), "{link}");
    let follower = Running::start(&net.nodes[2], &["get", &link, "--follow", "-o", copies.to_str().unwrap()]);
    arrives("first");
    assert_eq!(publish(&net, "the second"), link);
    assert_eq!(publish(&net, "and the third"), link);
    arrives("and the third");

    // This comes before the restart. The rows of an ended run stay for minutes, so that they do not tell whose they were.
    let hits = wait_until(SOON, "former versions leave searches", || {
        Some(net.nodes[2].run(&["search", "album", "--json"]).json()).filter(|hits| hits.len() == 1)
    });
    assert_eq!((&hits[0]["size"], &hits[0]["tags"]), (&13.into(), &serde_json::json!({})));
    assert!(net.nodes[0].run(&["list", &link]).expect(0).stdout.contains("13 B"));

    restart(&mut net, &|data| copy_database(data, &backup));
    assert_eq!(publish(&net, "a fourth"), link);
    assert_eq!(publish(&net, "and a fifth"), link);
    let last_signed = now();
    arrives("and a fifth");
    drop(follower);

    net.nodes[1].run(&["unpublish", &link]).expect(0);
    assert_eq!(net.nodes[1].run(&["list", "--json"]).expect(0).stdout, "");

    // A version's number grows by one each second, and with each version. So five quick ones can be ahead of the clock.
    wait_until(SOON, "the clock passes the last number", || ((now() - last_signed).as_secs() >= 5).then_some(()));

    // The publisher has forgotten its last two versions, and nobody lists them any more.
    restart(&mut net, &|data| copy_database(&backup, data));
    assert_eq!(publish(&net, "after the backup"), link);
    wait_until(SOON, "it outranks them", || {
        net.nodes[2].run(&["get", &link, "--overwrite", "--timeout", "2", "-o", copies.to_str().unwrap()]);
        (fs::read_to_string(copies.join("album/1.txt")).ok()? == "after the backup").then_some(())
    });
}

fn share(node: &Node, path: &Path) -> String {
    node.run(&["publish", path.to_str().unwrap(), "--follow"]).expect(0).stdout.trim().to_owned()
}

#[track_caller]
fn wait_for(path: &Path, content: impl AsRef<[u8]>) {
    let what = path.display().to_string();
    wait_until(SOON, &what, || (fs::read(path).ok()? == content.as_ref()).then_some(()));
}

#[test]
fn the_node_follows_by_itself_and_keeps_the_edits_of_its_user() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (theirs, home, menu) = (net.path("trip"), net.path("home"), net.path("menu.txt"));
    let mine = home.join("trip");
    for new in [&theirs, &home] {
        fs::create_dir(new).unwrap();
    }
    for (name, text) in [("packing.txt", "tent"), ("notes", "one"), ("gone.txt", "stays")] {
        fs::write(theirs.join(name), text).unwrap();
    }
    fs::write(&menu, "soup").unwrap();
    for source in [&theirs, &menu] {
        let link = share(&net.nodes[1], source);
        net.nodes[2].run(&["get", &link, "--follow", "--background", "-o", home.to_str().unwrap()]).expect(0);
    }
    assert_eq!(fs::read(mine.join("packing.txt")).unwrap(), b"tent");

    // While the follower is off, both sides change the same files.
    net.nodes[2].kill();
    for own in [mine.join("packing.txt"), home.join("menu.txt")] {
        fs::write(own, "mine").unwrap();
    }
    ["notes", "gone.txt"].iter().for_each(|name| fs::remove_file(theirs.join(name)).unwrap());
    fs::create_dir(theirs.join("notes")).unwrap();
    fs::write(theirs.join("notes/1.txt"), "one").unwrap();
    fs::write(theirs.join("packing.txt"), "tent, map").unwrap();
    fs::write(&menu, "cake").unwrap();
    net.restart(2);
    net.wait_ready(SOON);
    [&theirs, &menu].iter().for_each(|source| drop(share(&net.nodes[1], source)));
    wait_for(&mine.join("packing (shared version).txt"), "tent, map");
    wait_for(&home.join("menu (shared version).txt"), "cake");
    for (path, text) in
        [("trip/packing.txt", "mine"), ("menu.txt", "mine"), ("trip/notes/1.txt", "one"), ("trip/gone.txt", "stays")]
    {
        wait_for(&home.join(path), text);
    }

    let list = || net.nodes[2].run(&["transfers", "--json"]).expect(0).json();
    let listed =
        wait_until(SOON, "both are complete", || Some(list()).filter(|all| all.iter().all(|it| it["state"] == "done")));
    assert_eq!(listed.iter().map(|it| &it["follow"]).collect::<Vec<_>>(), [true, true]);
    assert!(listed[0]["note"].as_str().unwrap().contains("trip/packing.txt"), "{listed:?}");
    assert_eq!(fs::read_dir(&home).unwrap().count(), 3, "no partial data is left");
    assert_eq!(net.nodes[2].run(&["transfers", "--forget", "--json"]).expect(0).stdout, "");
    net.nodes[2].run(&["transfers", "--cancel", &listed[0]["id"].to_string()]).expect(0);
    net.nodes[2].kill();
    net.restart(2);
    let listed = net.nodes[2].run(&["transfers", "--json"]).expect(0).json();
    assert_eq!(listed.iter().map(|it| it["follow"] == true).collect::<Vec<_>>(), [false, true]);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_deleted_file_stays_away_until_its_user_asks_for_it() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let [theirs, home, moved] = ["films", "home", "moved"].map(|name| net.path(name));
    [&theirs, &home].iter().for_each(|new| fs::create_dir(new).unwrap());
    ["seen", "next"].iter().for_each(|name| fs::write(theirs.join(name), name).unwrap());
    let link = share(&net.nodes[1], &theirs);
    let follow = |node: &Node, more: &[&str]| {
        node.run(&[&["get", &link, "--follow", "--background", "-o", home.to_str().unwrap()], more].concat()).expect(0)
    };
    follow(&net.nodes[2], &[]);
    net.nodes[2].kill();
    fs::remove_file(home.join("films/seen")).unwrap();
    fs::rename(home.join("films"), &moved).unwrap();
    std::os::unix::fs::symlink(&moved, home.join("films")).unwrap();
    net.restart(2);
    net.wait_ready(SOON);
    fs::write(theirs.join("next"), "changed").unwrap();
    share(&net.nodes[1], &theirs);
    wait_for(&moved.join("next"), "changed");
    follow(&net.nodes[2], &[]);
    assert_eq!(fs::read_dir(&moved).unwrap().count(), 1);
    follow(&net.nodes[2], &["--overwrite"]);
    assert_eq!(fs::read(moved.join("seen")).unwrap(), b"seen");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_new_version_during_a_download_reuses_its_data() {
    const SLOW: &str = "join_cost = 0\n[limits]\ndownload_rate = \"2 MiB/s\"\n[paths]\nallow_weak = true\n";
    let net = Net::with_config(4, 12, SLOW);
    net.wait_ready(SOON);
    let (album, film) = (net.path("album"), bytes(16 << 20, 1));
    fs::create_dir(&album).unwrap();
    fs::write(album.join("film"), &film).unwrap();
    let link = share(&net.nodes[0], &album);
    let mut downloads = [(1, &["get"][..]), (2, &["get", "--follow", "--background"])].map(|(number, args)| {
        let into = net.path(&format!("into {number}"));
        fs::create_dir(&into).unwrap();
        (Download::start_with(args, &net.nodes[number], &link, &into), into)
    });
    downloads.iter_mut().for_each(|(download, _)| download.wait_bytes(4 << 20, SOON));
    fs::rename(album.join("film"), album.join("holiday")).unwrap();
    share(&net.nodes[0], &album);
    for ((mut download, into), follows) in downloads.into_iter().zip([false, true]) {
        assert_eq!(download.wait_end(SOON), Some(0), "{:?}", download.error);
        // Without --follow, it is still the same download.
        assert!(!follows || download.resumed >= Some(4 << 20), "{:?}", download.resumed);
        assert!(fs::read(into.join("album/holiday")).unwrap() == film);
        assert_eq!([&into, &into.join("album")].map(|folder| fs::read_dir(folder).unwrap().count()), [1, 1]);
    }
}

/// A plain link names its files, so a new version without them cannot help.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_version_that_ends_before_any_file_is_complete_is_not_found() {
    const SLOW: &str = "join_cost = 0\n[limits]\ndownload_rate = \"1 MiB/s\"\n[paths]\nallow_weak = true\n";
    let net = Net::with_config(4, 12, SLOW);
    net.wait_ready(SOON);
    let album = net.path("album");
    fs::create_dir(&album).unwrap();
    fs::write(album.join("film"), bytes(64 << 20, 1)).unwrap();
    let link = net.nodes[0].publish(&album, &["--follow"]);
    let mut download = Download::start(&net.nodes[1], &link, &net.path("fetched"));
    download.wait_bytes(1 << 20, SOON);
    fs::write(album.join("film"), "another cut").unwrap();
    share(&net.nodes[0], &album);
    assert_eq!(download.wait_end(SOON), Some(4), "{:?}", download.error);
    assert!(download.error.as_ref().unwrap()["hint"].as_str().unwrap().contains("the new version"));
}
