//! Tests realistic folders, with odd names, keys, empty folders and duplicate content.

mod traces;

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Finished, Net, Node, finish, neblo, wait_until};

const WITHIN: Duration = Duration::from_secs(20);

/// Runs a command with `input` on its standard input.
fn run_with_input(node: &Node, args: &[&str], input: &[u8]) -> Finished {
    let mut child = neblo()
        .args(args)
        .arg("--data-dir")
        .arg(&node.data_dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The command may end before it has read everything.
    let _refused_early = child.stdin.take().unwrap().write_all(input);
    finish(child.wait_with_output().unwrap())
}

fn publish(node: &Node, args: &[&str]) -> (Vec<Value>, String) {
    let ran = node.run(&[&["publish", "--allow-weak", "--json"], args].concat()).expect(0);
    (ran.json(), ran.stderr)
}

fn get(node: &Node, link: &Value, target: &Path) -> Finished {
    node.run(&["get", link.as_str().unwrap(), "--allow-weak", "-o", target.to_str().unwrap()])
}

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn folders_files_and_pipes_are_published_as_expected() {
    let net = Net::start(6, 8);
    net.wait_ready(Duration::from_secs(60));
    let (publisher, friend) = (&net.nodes[1], &net.nodes[2]);
    folders_leave_out_private_files(&net, publisher, friend);
    one_content_has_two_names(&net, publisher, friend);
    pipes_are_copied(&net, publisher, friend);
    disk_images_stay_small(&net, publisher, friend);
    touched_and_edited_files(&net, publisher, friend);
}

fn folders_leave_out_private_files(net: &Net, publisher: &Node, friend: &Node) {
    let folder = net.path("project");
    write(&folder, "readme.txt", "read me");
    write(&folder, "src/main.c", "int main() {}");
    write(&folder, ".git/config", "password = x");
    write(&folder, "deploy/server.key", "-----BEGIN PRIVATE KEY-----\nMII");
    write(&folder, "back\\slash", "odd");
    (0..40).for_each(|i| std::os::unix::fs::symlink("readme.txt", folder.join(format!("link{i}"))).unwrap());
    let (published, said) = publish(publisher, &[folder.to_str().unwrap()]);
    for (part, next) in
        [(".git", "--hidden"), ("server.key", "--secrets"), ("back\\slash", "rename"), ("40 symbolic", "")]
    {
        let lines: Vec<_> = said.lines().filter(|line| line.contains(part)).collect();
        assert!(lines.len() == 1 && lines[0].contains(next), "{part}: {said}");
    }
    let copy = net.path("project of a friend");
    get(friend, &published[0]["link"], &copy).expect(0);
    assert_eq!(fs::read_to_string(copy.join("src/main.c")).unwrap(), "int main() {}");
    assert_eq!(fs::read_dir(&copy).unwrap().count(), 2);
    let verified = friend.run(&["verify", copy.to_str().unwrap(), published[0]["link"].as_str().unwrap()]);
    verified.expect(0);
    write(&copy, "src/main.c", "int main() { return 1; }");
    let verified = friend.run(&["verify", copy.to_str().unwrap(), published[0]["link"].as_str().unwrap(), "--json"]);
    let changed = serde_json::json!([{"path": "src/main.c", "state": "changed"}]);
    assert_eq!(verified.expect(6).json()[0]["differences"], changed);

    let keys = net.path(".ssh");
    write(&keys, "known_hosts", "x");
    let refused = publisher.run(&["publish", "--allow-weak", keys.to_str().unwrap()]).expect(2);
    assert!(refused.stderr.contains("--secrets"), "{}", refused.stderr);
}

fn one_content_has_two_names(net: &Net, publisher: &Node, friend: &Node) {
    let names = ["summer.txt", "winter.txt"].map(|name| net.path(name));
    names.iter().for_each(|path| fs::write(path, "the same").unwrap());
    publish(publisher, &names.each_ref().map(|path| path.to_str().unwrap()));
    for name in ["summer", "winter"] {
        wait_until(WITHIN, "both names are found", || {
            let found = friend.run(&["search", name, "--allow-weak", "--json"]);
            found.stdout.contains(name).then_some(())
        });
    }
    // One by name and one by path.
    publisher.run(&["unpublish", "summer.txt", names[1].to_str().unwrap()]).expect(0);
    let left = publisher.run(&["list", "--json"]).expect(0);
    assert!(!left.stdout.contains("summer") && !left.stdout.contains("winter"), "{}", left.stdout);
    publisher.run(&["unpublish", "summer.txt"]).expect(4);
}

/// The image has 64 MiB, but uses only 1 MiB.
fn disk_images_stay_small(net: &Net, publisher: &Node, friend: &Node) {
    use std::os::unix::fs::MetadataExt;
    let (image, copy) = (net.path("disk.img"), net.path("friend's disk.img"));
    fs::write(&image, vec![7; 1 << 20]).unwrap();
    fs::File::options().write(true).open(&image).unwrap().set_len(64 << 20).unwrap();
    let (published, _) = publish(publisher, &[image.to_str().unwrap()]);
    get(friend, &published[0]["link"], &copy).expect(0);
    let found = fs::metadata(&copy).unwrap();
    assert_eq!(found.len(), 64 << 20);
    assert!(found.blocks() * 512 < 2 << 20, "{}", found.blocks());
}

fn pipes_are_copied(net: &Net, publisher: &Node, friend: &Node) {
    let bytes: Vec<u8> = (0..3_000_000_u32).map(|i| i.to_le_bytes()[1]).collect();
    // `neblo publish <(command)` passes such a path, which would be a different file in the node.
    for (nth, path) in ["-", "/dev/stdin"].into_iter().enumerate() {
        let name = format!("notes{nth}.tar");
        let args = ["publish", path, "--name", &name, "--allow-weak", "--json"];
        let published = run_with_input(publisher, &args, &bytes).expect(0).json().remove(0);
        assert_eq!(published["name"], name.as_str());
        let again = run_with_input(publisher, &args, &bytes).expect(0);
        assert!(!again.stderr.contains("copies"), "{again:?}");
        wait_until(WITHIN, "the second copy is deleted", || (count_copies(publisher) == 1).then_some(()));
        let copy = net.path(&name);
        get(friend, &published["link"], &copy).expect(0);
        assert!(fs::read(&copy).unwrap() == bytes);
        publisher.run(&["unpublish", &name]).expect(0);
    }
    assert_eq!(count_copies(publisher), 0);
    let key = run_with_input(publisher, &["publish", "-", "--allow-weak"], b"-----BEGIN PRIVATE KEY-----\n").expect(2);
    assert!(key.stderr.contains("--secrets"), "{}", key.stderr);
    assert_eq!(count_copies(publisher), 0);
}

fn count_copies(node: &Node) -> usize {
    fs::read_dir(node.data_dir.join("copies")).unwrap().count()
}

fn touched_and_edited_files(net: &Net, publisher: &Node, friend: &Node) {
    let folder = net.path("photos");
    (0..10).for_each(|i| write(&folder, &format!("{i}.jpg"), &format!("photo {i}")));
    let (published, _) = publish(publisher, &[folder.to_str().unwrap()]);
    let touched = fs::File::options().write(true).open(folder.join("1.jpg")).unwrap();
    touched.set_modified(std::time::UNIX_EPOCH).unwrap();
    get(friend, &published[0]["link"], &net.path("all photos")).expect(0);
    let listed = publisher.run(&["list", "--json"]).expect(0).json();
    let photos = listed.iter().find(|it| it["name"] == "photos").unwrap();
    assert_eq!(photos["state"], "offered", "{photos}");

    // Each version of a folder has its own link.
    write(&folder, "new.jpg", "another photo");
    publish(publisher, &[folder.to_str().unwrap()]);
    let withdrawn = publisher.run(&["unpublish", folder.to_str().unwrap(), "--json"]).expect(0).json().remove(0);
    assert_eq!(withdrawn["unpublished"].as_array().unwrap().len(), 2, "{withdrawn}");
    assert!(!publisher.run(&["list", "--json"]).expect(0).stdout.contains("photos"));

    // Only the last version of a file can be served.
    let note = net.path("note.txt");
    fs::write(&note, "a first").unwrap();
    let (first, _) = publish(publisher, &[note.to_str().unwrap()]);
    fs::write(&note, "a second").unwrap();
    let target = net.path("first note");
    let refused = get(friend, &first[0]["link"], &target);
    assert!(refused.code != Some(0) && !target.exists(), "{refused:?}");
    publish(publisher, &[note.to_str().unwrap()]);
    let listed = publisher.run(&["list", "--json"]).expect(0).json();
    assert_eq!(listed.iter().filter(|it| it["name"] == "note.txt").count(), 1, "{listed:#?}");
    publisher.run(&["unpublish", note.to_str().unwrap()]).expect(0);
}
