//! Tests a node on a machine without any network.

use std::process::{Command, Stdio};

use tempfile::tempdir;

use crate::harness::Node;

pub(crate) fn a_node_starts_on_a_machine_that_is_offline() {
    let mut command = Command::new("unshare");
    // Many machines have no name server until they are online.
    let unnamed = "mount --bind /dev/null /etc/resolv.conf && exec \"$@\"";
    command.args(["--map-root-user", "--net", "--mount", "sh", "-c", unnamed, "sh", env!("CARGO_BIN_EXE_neblo")]);
    command.env_remove("NEBLO_DATA_DIR").stdin(Stdio::null());
    let dir = tempdir().unwrap();
    // The node waits some seconds for each IPv4 listener, so the test has only one of them.
    let listen = ["--listen", "/ip4/0.0.0.0/tcp/0", "--listen", "/ip6/::/udp/0/quic-v1"];
    let node = Node::start_with(command, &dir.path().join("data"), &listen, |mut command| command.spawn());
    assert!(node.bootstrap.is_empty());
    assert_eq!(node.status()["ready"], false);
}
