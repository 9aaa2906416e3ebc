//! Tests that a drive which comes late, goes or does not answer harms only its own files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::harness::{Download, Net, Node, Signal, bytes, neblo, wait_until};

const CONFIG: &str = "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\n[paths]\nreturn_within = 0\n";
const SOON: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// A drive that can be removed: a folder that appears at another path. Dropping it removes it.
struct Drive {
    folder: PathBuf,
    at: PathBuf,
}

impl Drive {
    fn plug_in(net: &Net, name: &str) -> Self {
        let drive = Self { folder: net.path(&format!("{name}-disk")), at: net.path(name) };
        fs::create_dir_all(&drive.folder).unwrap();
        fs::create_dir_all(&drive.at).unwrap();
        assert!(drive.mount());
        drive
    }

    /// A USB stick with exFAT.
    fn plug_in_stick(net: &Net) -> Self {
        let stick = Self { folder: net.path("stick-image"), at: net.path("stick") };
        fs::File::create(&stick.folder).unwrap().set_len(16 * MIB).unwrap();
        fs::create_dir(&stick.at).unwrap();
        let works = |command: &mut Command| command.output().is_ok_and(|output| output.status.success());
        let is_mounted = works(Command::new("mkfs.exfat").arg(&stick.folder))
            && works(Command::new("mount").args(["-t", "exfat-fuse", "-o", "loop"]).args([&stick.folder, &stick.at]));
        assert!(is_mounted);
        stick
    }

    fn mount(&self) -> bool {
        let mounted = Command::new("mount").arg("--bind").args([&self.folder, &self.at]).output();
        mounted.is_ok_and(|mounted| mounted.status.success())
    }

    fn pull_out(&self) {
        assert!(Command::new("umount").arg("-l").arg(&self.at).status().unwrap().success());
    }
}

impl Drop for Drive {
    fn drop(&mut self) {
        let _is_out = Command::new("umount").arg("-l").arg(&self.at).output();
    }
}

/// Waits until a download waits for its drive.
#[track_caller]
fn wait_for_reason(node: &Node, path: &Path) {
    let output = path.to_str().unwrap();
    wait_until(SOON, "it waits for its drive", || {
        let all = node.run(&["transfers", "--json"]).expect(0).json();
        let transfer = all.iter().find(|it| it["output"] == output)?;
        let is_told = transfer["reason"].as_str().is_some_and(|reason| reason.contains("its drive is not there"));
        (transfer["state"] == "waiting" && is_told).then_some(())
    });
}

pub(crate) fn files_arrive_whole_on_a_drive_that_comes_late() {
    let mut net = Net::with_config(5, 12, CONFIG);
    let late = Drive::plug_in(&net, "late");
    let pulled = Drive::plug_in(&net, "pulled");
    net.wait_ready(SOON);
    let film = bytes(12 << 20, 1);
    fs::write(net.path("film.mkv"), &film).unwrap();
    let link = net.nodes[1].publish(&net.path("film.mkv"), &[]);
    fs::create_dir(late.at.join("photos")).unwrap();
    fs::write(late.at.join("photos/a.jpg"), "a").unwrap();
    net.nodes[4].publish(&late.at.join("photos"), &[]);

    // Another drive goes while the download runs, and comes back.
    let mut running = Download::start(&net.nodes[3], &link, &pulled.at.join("film.mkv"));
    running.wait_bytes(2 * MIB, SOON);
    pulled.pull_out();
    wait_for_reason(&net.nodes[3], &pulled.at.join("film.mkv"));

    // The node starts before its drive is mounted.
    let target = late.at.join("film.mkv");
    let mut begun = Download::start(&net.nodes[4], &link, &target);
    begun.wait_bytes(4 * MIB, SOON);
    net.nodes[4].signal(Signal::Terminate);
    net.nodes[4].wait(SOON);
    late.pull_out();
    net.restart(4);
    wait_for_reason(&net.nodes[4], &target);
    assert_eq!(fs::read_dir(&late.at).unwrap().count(), 0, "nothing goes to the folder below");
    let find_published = |state: &str| {
        let listed = net.nodes[4].run(&["list", "--json"]).expect(0).json();
        (listed[0]["state"] == state).then_some(())
    };
    wait_until(SOON, "the folder is missed", || find_published("missing"));

    assert!(late.mount() && pulled.mount());
    assert_eq!(running.wait_end(SOON), Some(0), "{:?}", running.error);
    assert_eq!(fs::read(pulled.at.join("film.mkv")).unwrap(), film);
    wait_until(SOON, "the film has arrived", || target.exists().then_some(()));
    assert_eq!(fs::read(&target).unwrap(), film);
    wait_until(SOON, "the folder is offered again", || find_published("offered"));
}

/// Makes a program wait for files below a folder `nas` while the drive is off.
const NETWORK_DRIVE: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static void wait_for(const char *path) {
  while (path && strstr(path, "/nas/") && !syscall(SYS_access, getenv("NAS_IS_OFF"), F_OK)) usleep(50000);
}
int statx(int dir, const char *path, int flags, unsigned mask, struct statx *found) {
  wait_for(path);
  return syscall(SYS_statx, dir, path, flags, mask, found);
}
int open64(const char *path, int flags, ...) {
  va_list more; va_start(more, flags); int mode = va_arg(more, int); va_end(more);
  wait_for(path);
  return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
"#;

/// Starts a node for which the folder `nas` is a network drive. It is off while the file `off` exists.
fn start_with_network_drive(net: &Net, dir: &Path) -> Node {
    let [source, library] = ["drive.c", "drive.so"].map(|name| net.path(name));
    fs::write(&source, NETWORK_DRIVE).unwrap();
    let built = Command::new("cc").args(["-shared", "-fPIC", "-w", "-o"]).args([&library, &source]).status();
    assert!(built.unwrap().success(), "Rust needs a C compiler too");
    let mut command = neblo();
    command.env("LD_PRELOAD", library).env("NAS_IS_OFF", net.path("off"));
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("neblo.toml"), CONFIG).unwrap();
    let args =
        ["--listen", "/ip4/127.0.0.1/tcp/0", "--network", "test", "--subgroup-size", "12", "--bootstrap"].into_iter();
    let args: Vec<_> = args.chain([net.nodes[0].bootstrap[0].as_str()]).collect();
    Node::start_with(command, dir, &args, |mut command| command.spawn())
}

pub(crate) fn a_network_drive_that_is_off_stops_only_its_own_files() {
    let net = Net::with_config(4, 12, CONFIG);
    let dir = net.path("user");
    let mut node = start_with_network_drive(&net, &dir);
    node.run(&["status", "--wait-ready"]).expect(0);
    let (nas, off) = (net.path("nas"), net.path("off"));
    fs::create_dir(&nas).unwrap();
    for path in [nas.join("a.txt"), net.path("b.txt")] {
        fs::write(&path, path.to_str().unwrap()).unwrap();
        node.publish(&path, &[]);
    }
    let film = bytes(12 << 20, 1);
    fs::write(net.path("film.mkv"), &film).unwrap();
    let link = net.nodes[1].publish(&net.path("film.mkv"), &[]);
    Download::start(&node, &link, &nas.join("film.mkv")).wait_bytes(2 * MIB, SOON);
    node.signal(Signal::Terminate);
    node.wait(SOON);

    fs::write(&off, "").unwrap();
    let mut node = start_with_network_drive(&net, &dir);
    node.run(&["status", "--wait-ready"]).expect(0);
    let say_why = |said: &str| assert!(said.contains("/nas does not answer"), "{said}");
    let list = || node.run(&["list", "--json"]).expect(0).json();
    say_why(list()[0]["reason"].as_str().unwrap());
    wait_until(SOON, "the other file is offered", || (list()[1]["state"] == "offered").then_some(()));
    let small = net.nodes[1].publish(&net.path("b.txt"), &[]);
    node.run(&["get", "--allow-weak", &small, "-o", net.path("c.txt").to_str().unwrap()]).expect(0);
    say_why(&node.run(&["get", "--allow-weak", &small, "-o", nas.join("c.txt").to_str().unwrap()]).expect(1).stderr);
    let transfers = node.run(&["transfers", "--json"]).expect(0).json();
    assert_eq!(transfers[0]["state"], "waiting");
    say_why(transfers[0]["reason"].as_str().unwrap());
    // Stops although threads still wait for the drive.
    node.signal(Signal::Terminate);
    assert_eq!(node.wait(SOON), Some(0));

    let node = start_with_network_drive(&net, &dir);
    fs::remove_file(&off).unwrap();
    wait_until(SOON, "the film has arrived", || nas.join("film.mkv").exists().then_some(()));
    assert_eq!(fs::read(nas.join("film.mkv")).unwrap(), film);
    wait_until(SOON, "all files are offered", || {
        let listed = node.run(&["list", "--json"]).expect(0).json();
        listed.iter().all(|it| it["state"] == "offered").then_some(())
    });
}

pub(crate) fn names_that_a_stick_cannot_have_become_others_there_and_nowhere_else() {
    let net = Net::with_config(5, 12, CONFIG);
    let stick = Drive::plug_in_stick(&net);
    net.wait_ready(SOON);
    let names = [
        ("12:30", "12_30 (2)"),
        ("12_30", "12_30"),
        ("NUL.txt", "_NUL.txt"),
        ("a./b", "a_/b"),
        ("c", "c"),
        ("c ", "c_"),
    ];
    let (source, home) = (net.path("odd"), net.path("home"));
    fs::create_dir_all(source.join("a.")).unwrap();
    for (name, _) in names {
        fs::write(source.join(name), name).unwrap();
    }
    let link = net.nodes[1].publish(&source, &[]);
    let get = |link: &str, to: &Path| net.nodes[2].run(&["get", link, "-o", to.to_str().unwrap()]).expect(0).stderr;
    assert_eq!(get(&link, &stick.at).matches("some names are not safe").count(), 1);
    assert!(!get(&link, &home).contains("not safe"));
    let copy = stick.at.join("odd");
    for (name, on_stick) in names {
        assert_eq!(fs::read_to_string(copy.join(on_stick)).unwrap(), name);
        assert_eq!(fs::read_to_string(home.join(name)).unwrap(), name);
    }
    net.nodes[2].run(&["verify", copy.to_str().unwrap(), &link]).expect(0);
    // A second download finds all files, and adds none.
    get(&link, &stick.at);
    assert_eq!(fs::read_dir(&copy).unwrap().count(), names.len());
    assert!(get(&format!("{link}/12:30"), &stick.at).contains(r#""12:30" becomes "12_30""#));
    assert_eq!(fs::read_to_string(stick.at.join("12_30")).unwrap(), "12:30");
}

pub(crate) fn a_mount_point_without_its_drive_is_never_shared() {
    let net = Net::with_config(2, 12, "join_cost = 3\n[paths]\nallow_weak = true\n");
    net.wait_ready(SOON);
    let (node, music) = (&net.nodes[1], Drive::plug_in(&net, "music"));
    let path = music.at.to_str().unwrap();
    fs::write(music.at.join("song"), "la la").unwrap();
    let link = node.publish(&music.at, &["--follow"]);
    music.pull_out();
    fs::write(music.at.join("stray"), "not for others").unwrap();
    node.run(&["publish", "--changed"]).expect(0);
    assert!(node.run(&["publish", path]).expect(4).stderr.contains("its drive is not there"));
    let listed = node.run(&["list", "--json"]).json();
    assert_eq!(
        (listed.len(), listed[0]["link"].as_str(), listed[0]["state"].as_str()),
        (1, Some(&*link), Some("missing"))
    );
    assert_ne!(node.publish(&music.at, &["--moved"]), link);
}

/// A FUSE mount whose server never answers. Dropping it ends all waits.
struct HungDrive {
    at: PathBuf,
    _device: fs::File,
}

impl HungDrive {
    fn mount(at: PathBuf) -> Self {
        fs::create_dir_all(&at).unwrap();
        let device = fs::File::options().read(true).write(true).open("/dev/fuse").unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-i", "-c", "-t", "fuse", "-o", "fd=0,rootmode=40000,user_id=0,group_id=0", "nas"]).arg(&at);
        assert!(mount.stdin(device.try_clone().unwrap()).status().unwrap().success());
        Self { at, _device: device }
    }
}

impl Drop for HungDrive {
    fn drop(&mut self) {
        let _is_out = Command::new("umount").args(["-l", "-c", "-f"]).arg(&self.at).output();
    }
}

pub(crate) fn a_drive_that_hangs_beside_or_inside_a_folder_holds_up_no_check() {
    let net = Net::with_config(2, 12, "join_cost = 3\n[paths]\nallow_weak = true\n");
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    let [moved, album] = ["home/moved.txt", "home/album"].map(|name| net.path(name));
    fs::create_dir_all(&album).unwrap();
    for path in [&moved, &album.join("a.txt"), &album.join("b.txt")] {
        fs::write(path, path.to_str().unwrap()).unwrap();
    }
    node.publish(&moved, &[]);
    node.publish(&album, &["--follow"]);
    let _drives = [net.path("home/nas"), album.join("nas")].map(HungDrive::mount);
    fs::rename(&moved, net.path("home/renamed.txt")).unwrap();
    fs::remove_file(album.join("a.txt")).unwrap();
    // It checks all sources first.
    let said = node.run(&["publish", "--changed"]).stderr;
    let listed = node.run(&["list", "--json"]).expect(0).json();
    let read = |number: usize, key: &str| listed[number][key].as_str().unwrap_or_default();
    assert!(read(0, "note").contains("renamed.txt"), "{listed:?} {said}");
    assert!(read(1, "note").contains("album/nas does not answer"), "{listed:?} {said}");
    assert!(read(1, "reason").contains("1 of 2 files changed or are gone"), "{listed:?} {said}");
}
