//! Tests commands whose node sees other folders than their user, as services and containers do.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::harness::{Finished, Net, Node, bytes, finish};

const SOON: Duration = Duration::from_secs(60);

/// Runs a program after `setup`, in a place where it may mount file systems.
fn after(setup: &str, program: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", &format!("{setup} && exec \"$@\""), "sh", program]);
    command.env_remove("NEBLO_DATA_DIR").stdin(Stdio::null());
    command
}

/// Runs `neblo get` for a user with this umask.
fn get(node: &Node, umask: &str, link: &str, to: &Path) -> Finished {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("umask {umask} && exec \"$@\""), "sh", env!("CARGO_BIN_EXE_neblo")]);
    command.args(["get", "--allow-weak", link, "-o"]).arg(to).arg("--data-dir").arg(&node.data_dir);
    finish(command.stdin(Stdio::null()).output().unwrap())
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

pub(crate) fn files_arrive_where_the_user_looks_with_the_users_rights() {
    let net = Net::start(4, 12);
    let [own, read_only, shared] = ["own", "read-only", "shared"].map(|name| net.path(name));
    for folder in [&own, &read_only, &shared] {
        fs::create_dir(folder).unwrap();
    }
    let setup = format!(
        "umask 077 && mount -t tmpfs none {} && mount --bind {1} {1} && mount -o remount,bind,ro {1}",
        own.display(),
        read_only.display()
    );
    let args = ["--listen", "/ip4/127.0.0.1/tcp/0", "--network", "test", "--subgroup-size", "12", "--bootstrap"];
    let args = [&args[..], &[&net.nodes[0].bootstrap[0]]].concat();
    let (dir, program) = (net.path("service"), env!("CARGO_BIN_EXE_neblo"));
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("neblo.toml"), "join_cost = 3\n").unwrap();
    let node = Node::start_with(after(&setup, program), &dir, &args, |mut command| command.spawn());
    net.wait_ready(SOON);
    node.run(&["status", "--wait-ready"]).expect(0);

    let film = bytes(3 << 20, 1);
    fs::create_dir_all(net.path("album/more")).unwrap();
    for name in ["film.mkv", "album/a.jpg", "album/more/b.jpg"] {
        fs::write(net.path(name), &film).unwrap();
    }
    let [link, album] = ["film.mkv", "album"].map(|name| net.nodes[1].publish(&net.path(name), &[]));
    for folder in [&own, &read_only, &shared] {
        let path = folder.join("film.mkv");
        let printed = get(&node, "027", &link, folder).expect(0).stdout;
        assert_eq!((printed.trim(), mode(&path)), (path.to_str().unwrap(), 0o640));
        assert_eq!(fs::read(&path).unwrap(), film);
        assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
    }
    assert!(get(&node, "022", &link, &own).expect(0).stderr.contains("there already"));
    // The node sends one file, but no folder.
    assert!(get(&node, "022", &album, &own).expect(1).stderr.contains("sees another folder"));
    get(&node, "022", &album, &shared).expect(0);
    let found = ["album", "album/a.jpg", "album/more", "album/more/b.jpg"].map(|name| mode(&shared.join(name)));
    assert_eq!(found, [0o755, 0o644, 0o755, 0o644]);

    let file = own.join("film.mkv");
    let refused = node.run(&["publish", "--allow-weak", file.to_str().unwrap()]).expect(4);
    assert!(refused.stderr.contains("neblo publish - --name film.mkv <"), "{refused:?}");
}
