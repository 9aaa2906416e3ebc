//! Tests the decoder of photos: its sandbox, and a computer where it fails.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use crate::harness::{Net, Node, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 0\n[paths]\nreturn_within = 0\nallow_weak = true\n";
const PHOTO: &[u8] = include_bytes!("../../photos/tests/files/turned.heic");
const JPEG_START: [u8; 3] = [0xff, 0xd8, 0xff];

/// Counts the albums whose previews contain a thumbnail.
fn count_previews(node: &Node) -> usize {
    let copies = fs::read_dir(node.data_dir.join("copies")).into_iter().flatten().flatten();
    let contents = copies.filter_map(|copy| fs::read(copy.path()).ok());
    contents.filter(|bytes| bytes.windows(JPEG_START.len()).any(|window| window == JPEG_START)).count()
}

#[test]
fn a_fault_of_the_decoder_is_reported_and_heals() {
    let mut net = Net::with_config(3, 12, CONFIG);
    net.wait_ready(SOON);
    // The node starts its own file as the decoder, so the test can replace that.
    let programs = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = programs.path().join("neblo");
    fs::hard_link(env!("CARGO_BIN_EXE_neblo"), &program).unwrap();
    net.nodes[1].kill();
    let listen = [
        "--listen",
        "/ip4/127.0.0.1/tcp/0",
        "--network",
        "test",
        "--subgroup-size",
        "12",
        "--bootstrap",
        &net.nodes[0].bootstrap[0],
    ];
    let data_dir = net.nodes[1].data_dir.clone();
    net.nodes[1] = Node::start_with(Command::new(&program), &data_dir, &listen, |mut command| command.spawn());
    net.wait_ready(SOON);
    let node = &net.nodes[1];
    let publish_with_decoder = |name: &str, script: &str| {
        let next = programs.path().join(name);
        fs::write(&next, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&next, fs::Permissions::from_mode(0o755)).unwrap();
        fs::rename(next, &program).unwrap();
        fs::create_dir(net.path(name)).unwrap();
        fs::write(net.path(name).join(format!("{name}.heic")), PHOTO).unwrap();
        node.publish(&net.path(name), &["--keep-time"]);
    };

    publish_with_decoder("refused", "exit 71");
    wait_until(SOON, "the status names the sandbox, and the command", || {
        let status = node.run(&["status"]).stdout;
        (status.contains("sandbox") && status.contains("neblo service install")).then_some(())
    });
    // This leaves the same state as a refused sandbox does in release 0.2.4.
    publish_with_decoder("killed", "kill -9 $$");
    wait_until(SOON, "the node gives the photo up, and says so", || {
        // The previews then hold only the time at which it was taken.
        let is_given_up = fs::read_dir(node.data_dir.join("copies")).ok()?.count() == 1;
        (is_given_up && node.stderr().contains("cannot decode a photo now")).then_some(())
    });
    assert_eq!(count_previews(node), 0);

    net.nodes[1].kill();
    net.restart(1);
    wait_until(SOON, "both albums have thumbnails", || (count_previews(&net.nodes[1]) == 2).then_some(()));
    assert!(net.nodes[1].status()["decoder_fault"].is_null());
}

#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
#[test]
fn the_decoder_works_in_a_sandbox() {
    use std::io::{Read, Write};
    use std::process::Stdio;

    // A container may have filters of its own, which all its processes inherit.
    let count_filters = |process: &str| -> u32 {
        let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        status.lines().find_map(|line| line.strip_prefix("Seccomp_filters:")).unwrap().trim().parse().unwrap()
    };
    let mut command = crate::harness::neblo();
    let mut decoder = command.arg("--decode-thumbnail").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    decoder.stdin.take().unwrap().write_all(PHOTO).unwrap();
    let mut thumbnail = Vec::new();
    decoder.stdout.take().unwrap().read_to_end(&mut thumbnail).unwrap();
    // The system keeps the status of a process until its parent has waited for it.
    let filters = count_filters(&decoder.id().to_string());
    assert!(decoder.wait().unwrap().success() && thumbnail.starts_with(&JPEG_START));
    assert!(filters > count_filters("self"));
}
