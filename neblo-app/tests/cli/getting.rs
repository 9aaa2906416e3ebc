//! Tests that `neblo get` behaves as users expect from `cp`, `curl` and `rsync`.

use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::harness::{Download, Finished, Net, Signal, bytes, finish, is_member, neblo, wait_until};

const CONFIG: &str = "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\n";
const SOON: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// A publisher and a requester in a network.
struct Pair {
    net: Arc<Net>,
    publisher: usize,
    requester: usize,
}

impl Pair {
    /// Starts a network. Both pairs have the same publisher.
    fn start_two() -> [Self; 2] {
        let net = Arc::new(Net::with_config(6, 12, CONFIG));
        let statuses = net.wait_ready(SOON);
        let mut members = (1..net.nodes.len()).filter(|number| is_member(&statuses[*number]));
        let publisher = members.next().expect("a member");
        [(); 2].map(|()| Self { net: net.clone(), publisher, requester: members.next().expect("another member") })
    }

    /// Publishes a file or folder and returns its link.
    fn publish(&self, path: &Path) -> String {
        self.net.nodes[self.publisher].publish(path, &[])
    }

    /// Writes a file and publishes it.
    fn offer(&self, name: &str, content: &[u8]) -> String {
        let path = self.net.path(name);
        fs::write(&path, content).unwrap();
        self.publish(&path)
    }

    /// The command `neblo get`, run in this folder.
    fn command(&self, folder: &Path, args: &[&str]) -> Command {
        fs::create_dir_all(folder).unwrap();
        let mut command = neblo();
        command.args(["get", "--allow-weak", "--data-dir"]).arg(&self.net.nodes[self.requester].data_dir);
        command.args(args).current_dir(folder);
        command
    }

    fn get(&self, folder: &Path, args: &[&str]) -> Finished {
        finish(self.command(folder, args).output().expect("the program starts"))
    }
}

/// The names in a folder.
fn names(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn get_behaves_like_cp() {
    let [pair, other] = Pair::start_two();
    std::thread::scope(|scope| {
        scope.spawn(|| a_download_that_is_interrupted_stops(&other));
        let link = pair.offer("notes.txt", b"notes");
        targets_are_chosen_as_with_cp(&pair, &link);
        existing_files_are_no_error(&pair, &link);
        equal_downloads_at_once_all_succeed(&pair);
        special_files_stay_what_they_are(&pair, &link);
        bytes_go_to_standard_output(&pair);
        a_private_file_stays_private(&pair, &link);
        folders_keep_dates_and_programs_and_leave_hidden_files_out(&pair);
        a_new_version_of_a_folder_updates_the_last(&pair);
        an_edited_file_is_missing_but_the_others_arrive(&pair);
    });
}

fn targets_are_chosen_as_with_cp(pair: &Pair, link: &str) {
    let folder = pair.net.path("places");
    pair.get(&folder, &[link]).expect(0);
    pair.get(&folder, &[link, "copy.txt"]).expect(0);
    pair.get(&folder, &[link, "-o", "-draft.txt"]).expect(0);
    pair.get(&folder, &[link, "--", "-another.txt"]).expect(0);
    assert_eq!(names(&folder), ["-another.txt", "-draft.txt", "copy.txt", "notes.txt"]);
    assert!(names(&folder).iter().all(|name| fs::read(folder.join(name)).unwrap() == b"notes"));
    let other = pair.offer("other.txt", b"other");
    let into = folder.join("into");
    fs::create_dir(&into).unwrap();
    let ran = pair.get(&folder, &[link, &other, "into"]).expect(0);
    assert_eq!(names(&into), ["notes.txt", "other.txt"]);
    assert_eq!(ran.stdout.lines().count(), 2, "{ran:?}");
    assert!(ran.stderr.matches("weak anonymity").count() <= 1, "{ran:?}");
    pair.get(&folder, &[link, &other, "no-such-folder"]).expect(2);
}

fn existing_files_are_no_error(pair: &Pair, link: &str) {
    let folder = pair.net.path("again");
    let first = pair.get(&folder, &[link]).expect(0);
    let file = folder.join("notes.txt");
    let written = fs::metadata(&file).unwrap().modified().unwrap();
    for args in [&[link][..], &[link, "--overwrite"]] {
        let again = pair.get(&folder, args).expect(0);
        assert_eq!(again.stdout, first.stdout);
        assert!(again.stderr.contains("is there already"), "{again:?}");
    }
    assert_eq!(fs::metadata(&file).unwrap().modified().unwrap(), written);
    // Reading a large file may take long.
    let events = pair.get(&folder, &[link, "--json"]).expect(0).json();
    assert!(events[0]["reason"].as_str().unwrap().contains("checks"), "{events:#?}");
    fs::write(&file, "my own").unwrap();
    let refused = pair.get(&folder, &[link]).expect(2);
    assert!(refused.stderr.contains("--overwrite"), "{refused:?}");
    assert_eq!(fs::read(&file).unwrap(), b"my own");
    pair.get(&folder, &[link, "--overwrite"]).expect(0);
    assert_eq!(fs::read(&file).unwrap(), b"notes");
    // A symbolic link stays one, as with `cp`.
    std::os::unix::fs::symlink("notes.txt", folder.join("latest")).unwrap();
    fs::write(&file, "old").unwrap();
    pair.get(&folder, &[link, "latest", "--overwrite"]).expect(0);
    assert_eq!(fs::read(&file).unwrap(), b"notes");
    assert!(fs::symlink_metadata(folder.join("latest")).unwrap().is_symlink());
}

fn equal_downloads_at_once_all_succeed(pair: &Pair) {
    let content = bytes(MIB as usize, 3);
    let link = pair.offer("often.bin", &content);
    let folder = pair.net.path("often");
    for round in 0..4 {
        let name = format!("{round}.bin");
        let all: Vec<_> = (0..4)
            .map(|_| {
                let mut command = pair.command(&folder, &[&link, "-o", &name]);
                command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
            })
            .collect();
        for one in all {
            finish(one.wait_with_output().unwrap()).expect(0);
        }
        assert!(fs::read(folder.join(&name)).unwrap() == content, "the bytes differ");
    }
    assert_eq!(names(&folder).len(), 4);
}

fn special_files_stay_what_they_are(pair: &Pair, link: &str) {
    let folder = pair.net.path("special");
    fs::create_dir(&folder).unwrap();
    let ran = pair.get(&folder, &[link, "-o", "/dev/null", "--overwrite"]).expect(0);
    assert!(fs::metadata("/dev/null").unwrap().file_type().is_char_device());
    assert_eq!(ran.stdout, "");
    let pipe = folder.join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let at = pipe.clone();
    let reader = std::thread::spawn(move || {
        let mut got = Vec::new();
        File::open(at).unwrap().read_to_end(&mut got).unwrap();
        got
    });
    pair.get(&folder, &[link, "-o", "pipe"]).expect(0);
    assert_eq!(reader.join().unwrap(), b"notes");
    assert!(fs::metadata(&pipe).unwrap().file_type().is_fifo());
    if Path::new("/dev/full").exists() {
        let full = pair.get(&folder, &[link, "-o", "/dev/full"]).expect(1);
        assert!(full.stderr.contains("/dev/full"), "{full:?}");
    }
    // The shell passes a file descriptor, which would be a different file in the node.
    let handed = File::create(folder.join("handed")).unwrap();
    let mut command = pair.command(&folder, &[link, "/dev/stdout"]);
    assert!(command.stdout(handed).status().unwrap().success());
    assert_eq!(fs::read(folder.join("handed")).unwrap(), b"notes");
    assert_eq!(names(&folder), ["handed", "pipe"]);
}

fn bytes_go_to_standard_output(pair: &Pair) {
    let content = bytes(8 << 20, 5);
    let link = pair.offer("film.mkv", &content);
    let folder = pair.net.path("streamed");
    let mut get = pair.command(&folder, &[&link, "-o", "-"]);
    let mut get = get.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdout = get.stdout.take().unwrap();
    let mut first = vec![0; 100_000];
    stdout.read_exact(&mut first).unwrap();
    assert!(first == content[..100_000], "the first bytes differ");
    // At 2 MiB/s the rest has not arrived yet.
    assert!(get.try_wait().unwrap().is_none());
    let mut rest = Vec::new();
    stdout.read_to_end(&mut rest).unwrap();
    assert!(rest == content[100_000..], "the rest differs");
    finish(get.wait_with_output().unwrap()).expect(0);
    // The reader of the pipe disconnects, as `head` does.
    let mut get = pair.command(&folder, &[&link, "-"]);
    let mut get = get.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(get.stdout.take());
    let left = finish(get.wait_with_output().unwrap()).expect(0);
    assert!(!left.stderr.contains("error:"), "{left:?}");
    let both = pair.get(&folder, &[&link, "-o", "-", "--json"]).expect(2);
    assert!(both.stdout.contains("--json"), "{both:?}");
    assert!(names(&folder).is_empty());
}

fn a_private_file_stays_private(pair: &Pair, link: &str) {
    let folder = pair.net.path("private");
    fs::create_dir(&folder).unwrap();
    let diary = folder.join("diary");
    fs::write(&diary, "dear diary").unwrap();
    fs::set_permissions(&diary, Permissions::from_mode(0o600)).unwrap();
    pair.get(&folder, &[link, "-o", "diary", "--overwrite"]).expect(0);
    assert_eq!((fs::read(&diary).unwrap(), mode(&diary)), (b"notes".to_vec(), 0o600));
}

/// A day in 2001.
fn long_ago() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000)
}

fn write_dated(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
    File::options().write(true).open(path).unwrap().set_modified(long_ago()).unwrap();
}

fn folders_keep_dates_and_programs_and_leave_hidden_files_out(pair: &Pair) {
    let source = pair.net.path("tool");
    for name in ["run.sh", "docs/read me.txt", ".git/config", "docs/.profile"] {
        write_dated(&source.join(name), name);
    }
    fs::set_permissions(source.join("run.sh"), Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(source.join("drafts")).unwrap();
    let link = pair.net.nodes[pair.publisher].publish(&source, &["--hidden", "--dates"]);
    let folder = pair.net.path("tools");
    let got = pair.get(&folder, &[&link]).expect(0);
    let tool = folder.join("tool");
    assert_eq!(names(&tool), ["docs", "drafts", "run.sh"], "{got:?}");
    assert!(got.stderr.contains(".git/config") && got.stderr.contains("--hidden"), "{got:?}");
    assert_eq!(names(&tool.join("docs")), ["read me.txt"]);
    assert_eq!(mode(&tool.join("run.sh")) & 0o700, 0o700);
    assert_eq!(mode(&tool.join("docs/read me.txt")) & 0o111, 0);
    for name in ["run.sh", "docs/read me.txt"] {
        let date = fs::metadata(tool.join(name)).unwrap().modified().unwrap();
        let off = date.duration_since(long_ago()).unwrap_or_else(|early| early.duration());
        assert!(off < Duration::from_secs(24 * 60 * 60), "{name}: {off:?}");
    }
    // A second run keeps complete files and restores missing ones.
    pair.get(&folder, &[&link]).expect(0);
    fs::remove_file(tool.join("run.sh")).unwrap();
    pair.get(&folder, &[&link]).expect(0);
    assert_eq!(fs::read(tool.join("run.sh")).unwrap(), b"run.sh");
    assert_eq!(names(&folder), ["tool"]);
    pair.get(&folder, &[&link, "-o", "all", "--hidden"]).expect(0);
    assert_eq!(names(&folder.join("all")), [".git", "docs", "drafts", "run.sh"]);
    fs::remove_dir_all(folder.join("all")).unwrap();
    // Another folder with that name must stay untouched.
    let mine = pair.net.path("mine");
    fs::create_dir_all(mine.join("tool")).unwrap();
    fs::write(mine.join("tool/letter"), "mine").unwrap();
    pair.get(&mine, &[&link]).expect(2);
    assert_eq!(names(&mine.join("tool")), ["letter"]);
    let single = pair.net.path("single.sh");
    write_dated(&single, "echo");
    fs::set_permissions(&single, Permissions::from_mode(0o700)).unwrap();
    pair.get(&folder, &[&pair.publish(&single)]).expect(0);
    assert_eq!(mode(&folder.join("single.sh")) & 0o700, 0o700);
}

fn a_new_version_of_a_folder_updates_the_last(pair: &Pair) {
    let (source, folder) = (pair.net.path("letters"), pair.net.path("got letters"));
    fs::create_dir(&source).unwrap();
    let fetch_with = |name: &str, text: &str, more: &[&str]| {
        fs::write(source.join(name), text).unwrap();
        let link = pair.publish(&source);
        pair.get(&folder, &[&[link.as_str()], more].concat())
    };
    fetch_with("a.txt", "first", &[]).expect(0);
    let refused = fetch_with("b.txt", "second", &[]).expect(2);
    assert!(refused.stderr.contains("--overwrite"), "{refused:?}");
    fetch_with("b.txt", "second", &["--overwrite"]).expect(0);
    fetch_with("a.txt", "edited", &["--overwrite"]).expect(0);
    let read = |name: &str| fs::read_to_string(folder.join("letters").join(name)).unwrap();
    assert_eq!((read("a.txt"), read("b.txt")), ("edited".into(), "second".into()));
    assert_eq!(names(&folder), ["letters"]);
}

fn an_edited_file_is_missing_but_the_others_arrive(pair: &Pair) {
    let source = pair.net.path("texts");
    fs::create_dir(&source).unwrap();
    for number in 0..10 {
        fs::write(source.join(format!("{number}.txt")), format!("text {number}")).unwrap();
    }
    let link = pair.publish(&source);
    fs::write(source.join("4.txt"), "a better text").unwrap();
    let folder = pair.net.path("got texts");
    let got = pair.get(&folder, &[&link]).expect(7);
    assert_eq!(got.stderr.matches("4.txt").count(), 1, "{got:?}");
    let there = names(&folder.join("texts"));
    assert_eq!(there.len(), 9, "{there:?}");
    assert!(!there.contains(&"4.txt".to_owned()));
    assert_eq!(names(&folder), ["texts"]);

    // The source of a long file changes during the download.
    let source = pair.net.path("films");
    fs::create_dir(&source).unwrap();
    let long = source.join("long.mkv");
    fs::write(&long, bytes(8 << 20, 11)).unwrap();
    fs::write(source.join("short.txt"), "short").unwrap();
    let link = pair.publish(&source);
    let target = folder.join("films");
    let mut download = Download::start(&pair.net.nodes[pair.requester], &link, &target);
    download.wait_bytes(MIB, SOON);
    fs::write(&long, "cut").unwrap();
    assert_eq!(download.wait_end(SOON), Some(7), "{:?}", download.error);
    assert_eq!(names(&target), ["short.txt"]);
}

fn a_download_that_is_interrupted_stops(pair: &Pair) {
    let content = bytes(24 << 20, 9);
    let link = pair.offer("long.bin", &content);
    let folder = pair.net.path("stopped");
    let target = folder.join("long.bin");
    fs::create_dir(&folder).unwrap();
    for signal in [Signal::Interrupt, Signal::Terminate] {
        let get = pair.command(&folder, &[&link]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let kept = folder.join("long.bin.neblo-ranges");
        wait_until(SOON, "it runs", || {
            let all = pair.net.nodes[pair.requester].run(&["transfers", "--json"]).expect(0).json();
            (kept.exists() && all.last()?["state"] == "running").then_some(())
        });
        signal.send_to(get.id());
        let stopped = finish(get.wait_with_output().unwrap()).expect(130);
        assert!(stopped.stderr.contains("is stopped"), "{stopped:?}");
        let last = pair.net.nodes[pair.requester].run(&["transfers", "--json"]).expect(0).json().pop().unwrap();
        assert_eq!(last["state"], "failed", "{last}");
    }
    let mut again = Download::start(&pair.net.nodes[pair.requester], &link, &target);
    assert_eq!(again.wait_end(SOON), Some(0), "{:?}", again.error);
    assert!(again.resumed > Some(0), "it started over");
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");
}

#[test]
fn a_download_without_a_publisher_times_out_and_leaves_no_files() {
    let [pair, _] = Pair::start_two();
    let file = pair.offer("gone.bin", &bytes(MIB as usize, 1));
    let source = pair.net.path("photos");
    fs::create_dir(&source).unwrap();
    fs::write(source.join("1.jpg"), "one").unwrap();
    let photos = pair.publish(&source);
    pair.net.nodes[pair.publisher].signal(Signal::Kill);
    let folder = pair.net.path("empty");
    let (file, photos) = (file.as_str(), photos.as_str());
    // Run this immediately. Later, the leaders know that the publisher is gone, and nothing waits.
    let all = [&[file][..], &[photos], &[file, "-o", "-"], &[file, "-o", "other", "--json"]].map(|args: &[&str]| {
        let mut command = pair.command(&folder, args);
        // After two seconds, the command says that it waits.
        command.args(["--timeout", "3"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    });
    let ended = all.map(|get| finish(get.wait_with_output().unwrap()).expect(5));
    for got in &ended {
        assert!(got.stderr.contains("waiting: "), "{got:?}");
    }
    assert!(names(&folder).is_empty(), "{:?}", names(&folder));
    let json = ended[3].json();
    assert!(json.iter().any(|event| event["event"] == "waiting" && event["reason"].is_string()), "{json:#?}");
    assert_eq!(json.last().unwrap()["error"]["code"], "unreachable");
}
