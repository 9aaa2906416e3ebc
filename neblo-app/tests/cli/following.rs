//! One link for a folder that changes.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::harness::{Net, Signal, neblo, wait_until};

const SOON: Duration = Duration::from_secs(90);
const CONFIG: &str = "join_cost = 3\n[paths]\nreturn_within = 0\nallow_weak = true\n";

/// Dropping it ends the command.
struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _reaped = self.0.wait();
    }
}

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
fn one_link_leads_to_the_latest_version_and_never_back() {
    let mut net = Net::with_config(3, 12, CONFIG);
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
        net.nodes[1].signal(Signal::Interrupt);
        net.nodes[1].wait(SOON);
        meanwhile(&net.nodes[1].data_dir);
        net.restart(1);
        net.wait_ready(SOON);
    };
    let arrives = |text: &str| {
        wait_until(SOON, text, || (fs::read_to_string(copies.join("album/1.txt")).ok()? == text).then_some(()));
    };

    let link = publish(&net, "first");
    assert!(link.starts_with("neblo-follow:"), "{link}");
    let mut command = neblo();
    command.args(["get", &link, "--follow", "-o"]).arg(&copies).arg("--data-dir").arg(&net.nodes[2].data_dir);
    let follower = Follower(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    arrives("first");
    restart(&mut net, &|data| copy_database(data, &backup));
    assert_eq!(publish(&net, "the second"), link);
    assert_eq!(publish(&net, "and the third"), link);
    arrives("and the third");
    drop(follower);

    let hits = wait_until(SOON, "former versions leave searches", || {
        Some(net.nodes[2].run(&["search", "album", "--json"]).json()).filter(|hits| hits.len() == 1)
    });
    assert_eq!((&hits[0]["size"], &hits[0]["tags"]), (&13.into(), &serde_json::json!({})));
    assert!(net.nodes[0].run(&["list", &link]).expect(0).stdout.contains("13 B"));

    net.nodes[1].run(&["unpublish", &link]).expect(0);
    assert_eq!(net.nodes[1].run(&["list", "--json"]).expect(0).stdout, "");

    // A publisher with an old database signs a number that was used before. Leaders could repeat an old version in the same way.
    restart(&mut net, &|data| copy_database(&backup, data));
    assert_eq!(publish(&net, "older"), link);
    wait_until(SOON, "the older version is refused", || {
        let got = net.nodes[2].run(&["get", &link, "--overwrite", "--timeout", "2", "-o", copies.to_str().unwrap()]);
        got.stderr.contains("cannot follow your last one").then(|| got.expect(4))
    });
    arrives("and the third");
}
