//! Runs kubo, the usual IPFS node, as a public host of the lab. It knows no peers but those of the test.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::wait_until;
use crate::lab::Host;
use crate::space::tie;

/// A running kubo.
pub(crate) struct Kubo {
    process: Child,
    pub(crate) address: String,
}

impl Kubo {
    /// Starts kubo. It relays if it has a bootstrap peer, so that nodes must find their relays in the DHT.
    ///
    /// Without one, it has an RSA key, as the public bootstrap peers do. A host keeps its identity, and forgets all notes.
    pub(crate) fn start(host: &Host, dir: &Path, bootstrap: Option<&Self>) -> Self {
        let folder = dir.join(host.public.to_string());
        let (file, log) = (folder.join("config"), dir.join(format!("{}.log", host.public)));
        let spawn = |args: &[&str]| {
            let mut command =
                tie(Command::new("ipfs").args(args).env("IPFS_PATH", &folder).env("IPFS_TELEMETRY", "off"));
            command.stdin(Stdio::null()).stdout(File::create(&log).unwrap()).stderr(Stdio::null());
            host.spawn(command).expect("kubo starts")
        };
        if file.exists() {
            fs::remove_dir_all(folder.join("datastore")).unwrap();
        } else {
            let key = if bootstrap.is_none() { "rsa" } else { "ed25519" };
            assert!(spawn(&["init", "--profile", "test", "--algorithm", key]).wait().unwrap().success());
        }
        let mut config: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        let ways = ["tcp/4001", "udp/4001/quic-v1", "udp/4001/quic-v1/webtransport"];
        let changes = json!({
            "Addresses": { "Swarm": ways.map(|way| format!("/ip4/{}/{way}", host.public)), "API": [], "Gateway": [] },
            "Bootstrap": bootstrap.iter().map(|first| &first.address).collect::<Vec<_>>(),
            "Discovery": { "MDNS": { "Enabled": false } },
            "AutoTLS": { "Enabled": false },
            "AutoConf": { "Enabled": false },
            "Routing": { "Type": "dhtserver" },
            "Provide": { "Enabled": false },
            "Internal": { "Libp2pForceReachability": "public" },
            "Swarm": {
                "DisableNatPortMap": true,
                "RelayService": { "Enabled": bootstrap.is_some() },
                "RelayClient": { "Enabled": false },
            },
        });
        config.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        fs::write(&file, config.to_string()).unwrap();
        let address = format!("/ip4/{}/tcp/4001/p2p/{}", host.public, config["Identity"]["PeerID"].as_str().unwrap());
        let kubo = Self { process: spawn(&["daemon"]), address };
        wait_until(Duration::from_secs(60), "kubo is ready", || {
            fs::read_to_string(&log).unwrap().contains("Daemon is ready").then_some(())
        });
        kubo
    }
}

impl Drop for Kubo {
    fn drop(&mut self) {
        let _ended_already = self.process.kill();
        let _reaped = self.process.wait();
    }
}
