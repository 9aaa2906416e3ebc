//! Tests what `neblo publish` does about places, names and dates in files, and the questions that it asks in a terminal.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::harness::{Net, wait_until};
#[cfg(target_os = "linux")]
use crate::terminal::run_in_terminal;

const SOON: Duration = Duration::from_secs(90);

fn locate(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("traces/tests/files").join(name)
}

fn start() -> Net {
    let net = Net::start(4, 8);
    net.wait_ready(SOON);
    net
}

#[test]
fn scripts_are_warned_and_may_leave_out_places_names_and_dates() {
    let net = start();
    let (from, to, folder) = (&net.nodes[1], &net.nodes[2], net.path("trip"));
    fs::create_dir_all(folder.join("day")).unwrap();
    let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    for name in ["place.jpg", "place.dng", "letter.odt", "plain.png"] {
        fs::copy(locate(name), folder.join("day").join(name)).unwrap();
        fs::File::open(folder.join("day").join(name)).unwrap().set_modified(long_ago).unwrap();
    }
    let share = |option: &[&str], target: &str| {
        let published = from.run(&[&["publish", folder.to_str().unwrap(), "--json"], option].concat()).expect(0);
        let link = published.json().remove(0)["link"].as_str().unwrap().to_owned();
        to.run(&["get", &link, "-o", net.path(target).to_str().unwrap()]).expect(0);
        (published.stderr, link, net.path(target).join("day"))
    };
    let is_old = |day: &Path| day.join("plain.png").metadata().unwrap().modified().unwrap() < long_ago + 2 * DAY;
    const DAY: Duration = Duration::from_secs(86_400);

    let (said, _, day) = share(&[], "as it is");
    assert!(said.contains("where a photo was taken in trip/day/place.dng, trip/day/place.jpg\n"), "{said}");
    assert!(said.contains("(Test Reader, Test Writer) in trip/day/letter.odt"), "{said}");
    assert_eq!(fs::read(day.join("place.jpg")).unwrap(), fs::read(locate("place.jpg")).unwrap());
    assert!(is_old(&day));

    fs::write(folder.join("notes.txt"), "another version").unwrap();
    assert!(!is_old(&share(&["--no-dates"], "undated").2));

    let (said, link, day) = share(&["--clean"], "cleaned");
    assert!(said.contains("cannot clean them: day/place.dng") && !said.contains("others can see"), "{said}");
    assert!(!day.join("place.dng").exists() && !is_old(&day));
    for name in ["place.jpg", "letter.odt", "plain.png"] {
        assert!(neblo_traces::inspect(&day.join(name)).unwrap().is_empty(), "{name}");
        assert_eq!(fs::read(folder.join("day").join(name)).unwrap(), fs::read(locate(name)).unwrap(), "{name}");
    }

    // The choice to keep the time holds for later versions, until it is ended.
    fs::copy(locate("wide.jpg"), folder.join("day/wide.jpg")).unwrap();
    let mut link = link;
    for (options, says, keeps) in [
        (&["--clean"][..], "use --clean --keep-time", false),
        (&["--clean", "--keep-time"], "", true),
        (&[], "with the time taken, as before", true),
        (&["--no-keep-time"], "", false),
    ] {
        let (said, next, day) = share(options, &format!("time {}", options.concat()));
        assert!(said.contains(says), "{said}");
        assert_eq!(neblo_traces::find_time_taken(&day.join("wide.jpg")).is_some(), keeps, "{options:?}");
        link = next;
    }
    from.run(&["unpublish", &link]).expect(0);
    let is_gone = || fs::read_dir(from.data_dir.join("copies")).unwrap().next().is_none().then_some(());
    wait_until(SOON, "the copy is deleted", is_gone);

    let refused = from.run(&["publish", "--clean", locate("place.dng").to_str().unwrap()]).expect(1);
    assert!(refused.stderr.contains("cannot clean"), "{}", refused.stderr);
}

#[cfg(target_os = "linux")]
#[test]
fn people_are_asked_about_traces_and_once_about_new_versions() {
    let net = start();
    let node = &net.nodes[1];
    for (name, answer, is_original) in [("place.jpg", "\n", false), ("place.png", "y\n", true)] {
        let asked = run_in_terminal(node, &format!("publish '{}'", locate(name).display()), answer).expect(0);
        assert_eq!(asked.stdout.matches("where a photo was taken").count(), 1, "{}", asked.stdout);
        let listed = node.run(&["list", "--json"]).json();
        let shared = listed.iter().find(|it| it["name"] == name).unwrap()["path"].as_str().unwrap();
        assert_eq!(neblo_traces::inspect(Path::new(shared)).unwrap().place, is_original, "{name}");
    }
    for (name, answer, is_followed) in [("private.txt", "n\n", false), ("menu.txt", "y\n", true)] {
        fs::write(net.path(name), name).unwrap();
        node.publish(&net.path(name), &[]);
        fs::write(net.path(name), "a longer second version").unwrap();
        // The node leaves a file alone that was written a moment ago, and looks again a minute later.
        fs::File::open(net.path(name)).unwrap().set_modified(SystemTime::now() - SOON).unwrap();
        let asked = run_in_terminal(node, "list", answer).expect(0).stdout;
        assert!(asked.contains(&format!("{name} has changed. Share")), "{asked}");
        assert!(!run_in_terminal(node, "list", "y\n").stdout.contains("[y/N]"));
        let listed = node.run(&["list", "--json"]).json();
        assert_eq!(listed.iter().find(|it| it["name"] == name).unwrap()["follow"], is_followed);
    }
    let is_new = |it: &serde_json::Value| it["name"] == "menu.txt" && it["size"] == 23;
    wait_until(SOON, "the new version is shared", || {
        node.run(&["list", "--json"]).json().iter().any(is_new).then_some(())
    });
}
