//! Tests downloads to a disk that is full or read-only.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Download, Net, bytes};

const CONFIG: &str = "join_cost = 3\n[limits]\ndownload_rate = \"2 MiB/s\"\n";
const MIB: u64 = 1 << 20;
const SOON: Duration = Duration::from_secs(60);

/// A small file system. Dropping it unmounts it.
struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Mounts a file system at `path`.
    fn mount(path: PathBuf, options: &str) -> Self {
        fs::create_dir_all(&path).unwrap();
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", options, "neblo-test"]).arg(&path).status().unwrap();
        assert!(mounted.success());
        Self { path }
    }

    /// Takes all free space, and returns the file that has it. A download runs meanwhile, so this allocates no large buffer.
    fn fill(&self) -> PathBuf {
        let filler = self.path.join("filler");
        let error = io::copy(&mut io::repeat(1), &mut File::create(&filler).unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        filler
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _stays_if_it_fails = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

pub(crate) fn a_full_disk_keeps_partial_data() {
    let net = Net::with_config(5, 12, CONFIG);
    net.wait_ready(SOON);
    let (source, content) = (net.path("film.mkv"), bytes(12 << 20, 5));
    fs::write(&source, &content).unwrap();
    let (node, link) = (&net.nodes[2], &net.nodes[1].publish(&source, &[]));
    let failed = |mut download: Download, code: i32| -> Value {
        assert_eq!(download.wait_end(SOON), Some(code), "{:?}", download.error);
        download.error.take().expect("an error as the last line")
    };
    let below_a_file = source.join("target");
    let error = failed(Download::start(node, link, &below_a_file), 2);
    assert!(error["message"].as_str().unwrap().contains("film.mkv is a file"), "{error}");

    let disk = SmallDisk::mount(net.path("disk"), "size=14m");
    // The download fits when it starts. Then another program fills the disk.
    let target = disk.path.join("fetched");
    let mut download = Download::start(node, link, &target);
    download.wait_bytes(2 * MIB, SOON);
    let filler = disk.fill();
    let error = failed(download, 7);
    let part = disk.path.join("fetched.neblo-part");
    let said = error.to_string();
    assert_eq!(error["code"], "partial");
    assert!(said.contains("disk is full") && said.contains(part.to_str().unwrap()), "{said}");
    assert!(part.exists() && !target.exists());
    // A download that does not fit fails before it writes anything.
    let other = disk.path.join("other");
    let error = failed(Download::start(node, link, &other), 1);
    assert!(error["message"].as_str().unwrap().contains("more bytes are needed"), "{error}");
    assert!(!disk.path.join("other.neblo-part").exists());

    fs::remove_file(filler).unwrap();
    let mut again = Download::start(node, link, &target);
    assert_eq!(again.wait_end(SOON), Some(0), "{:?}", again.error);
    assert!(again.resumed > Some(0), "it started over");
    assert!(fs::read(&target).unwrap() == content, "the bytes differ");

    // Cancelling a download frees its space even on a full disk.
    fs::remove_file(&target).unwrap();
    let mut download = Download::start(node, link, &target);
    download.wait_bytes(2 * MIB, SOON);
    disk.fill();
    failed(download, 7);
    let find_listed = || {
        let all = node.run(&["transfers", "--json"]).expect(0).json();
        all.into_iter().rfind(|it| it["output"] == target.to_str().unwrap()).expect("it is listed")
    };
    let id = find_listed()["id"].to_string();
    node.run(&["transfers", "--cancel", &id]).expect(0);
    assert!(!part.exists());
    assert_eq!(find_listed()["state"], "cancelled");

    let locked = SmallDisk::mount(net.path("locked"), "size=64m,ro");
    let error = failed(Download::start(node, link, &locked.path.join("fetched")), 1);
    assert!(error["message"].as_str().unwrap().contains("Read-only"), "{error}");
}
