//! A `neblo up` process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use neblo_app::api::{
    Client, ConnectEvent, Direction, Exposed, GetEvent, Lines, Listening, Peer, PublishEvent, Status, Unpublished,
};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::{
    proxy::{self, Forwarding, Proxy},
    transport::Transport,
};

/// Large enough that a path of three relays often has three different ones.
const SUBGROUP: &str = "7";

/// A `neblo up` process. Killed when dropped.
#[derive(Debug)]
pub(super) struct Node {
    child: Child,
    client: Client,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only home lines need it"))]
    data_dir: PathBuf,
    /// The address through which others join.
    pub(super) bootstrap: String,
    /// Delays everything that others send here.
    proxy: Option<Forwarding>,
}

/// An exposed port that a node has opened. Dropping this closes it.
#[derive(Debug)]
pub(crate) struct Opened {
    /// Its local address.
    pub(crate) at: String,
    _events: Lines<ConnectEvent>,
}

impl Node {
    /// Starts a node. With a round trip, others reach it only through a proxy.
    pub(super) async fn start(
        dir: &Path,
        transport: Transport,
        round_trip: Option<Duration>,
        bootstrap: Option<&str>,
    ) -> anyhow::Result<Self> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_neblo"));
        command.args(["up", "--subgroup-size", SUBGROUP, "--listen", transport.listen()]);
        Self::spawn(command, dir, round_trip, bootstrap).await
    }

    /// Does the same with a command that runs `neblo up`.
    pub(super) async fn spawn(
        mut command: Command,
        dir: &Path,
        round_trip: Option<Duration>,
        bootstrap: Option<&str>,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(dir)?;
        command.env("NEBLO_OPEN", "1");
        command.env_remove("NEBLO_DATA_DIR").args(["--json", "--network", "bench", "--data-dir"]).arg(dir);
        if let Some(bootstrap) = bootstrap {
            command.args(["--bootstrap", bootstrap]);
        }
        let proxy = match round_trip {
            Some(round_trip) => Some(Proxy::bind(round_trip).await?),
            None => None,
        };
        if let Some(proxy) = &proxy {
            command.args(["--announce", &name_address(proxy)]);
        }
        let log = fs::File::create(dir.join("log"))?;
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).kill_on_drop(true).spawn()?;
        let stdout = child.stdout.take().context("no standard output")?;
        let line = BufReader::new(stdout).lines().next_line().await?;
        let line = line.with_context(|| fs::read_to_string(dir.join("log")).unwrap_or_default())?;
        let listening: Listening = serde_json::from_str(&line)?;
        // The announced address may be in the list too.
        let own = listening.bootstrap.iter().find(|address| address.starts_with("/ip4/"));
        let own = own.context("it listens nowhere")?;
        let (bootstrap, proxy) = match proxy {
            Some(proxy) => {
                let bootstrap = format!("{}/p2p/{}", name_address(&proxy), listening.peer_id);
                let port = proxy::read_port(own)?.context("it does not listen on TCP")?;
                (bootstrap, Some(proxy.forward(port)))
            }
            None => (own.clone(), None),
        };
        Ok(Self { child, client: Client::new(dir), data_dir: dir.to_owned(), bootstrap, proxy })
    }

    pub(super) async fn status(&self) -> anyhow::Result<Status> {
        Ok(self.client.get("/v1/status").await?)
    }

    /// Runs a command, and returns its output.
    #[cfg(target_os = "linux")]
    pub(super) async fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        let output =
            Command::new(env!("CARGO_BIN_EXE_neblo")).args(args).arg("--data-dir").arg(&self.data_dir).output().await?;
        anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Lets the node fetch a link by itself, as after a command in a terminal. `route` is that of `get` or of `get --follow`.
    #[cfg(target_os = "linux")]
    pub(super) async fn fetch_unattended(&self, route: &str, link: &str, output: &Path) -> anyhow::Result<()> {
        let request = serde_json::json!({ "target": link, "output": output, "waits": true, "timeout_ms": 5_000 });
        let mut events = self.client.lines::<serde_json::Value>(route, &request).await?;
        // A download without a publisher has failed once by then, and waits.
        let _goes_on =
            tokio::time::timeout(Duration::from_secs(10), async { while let Ok(Some(_)) = events.next().await {} })
                .await;
        Ok(())
    }

    /// Returns the process id.
    pub(super) fn id(&self) -> anyhow::Result<u32> {
        self.child.id().context("a node has ended")
    }

    /// Returns the port behind the proxy, which nobody else may dial.
    pub(super) fn hidden_port(&self) -> Option<u16> {
        self.proxy.as_ref().map(Forwarding::target)
    }

    /// Returns the TCP ports that this node dialled.
    pub(super) async fn dialled_ports(&self) -> anyhow::Result<Vec<u16>> {
        let peers: Vec<Peer> = self.client.get("/v1/peers").await?;
        let mut ports = Vec::new();
        for peer in peers.iter().filter(|peer| peer.direction == Direction::Outbound) {
            ports.extend(proxy::read_port(&peer.address)?);
        }
        Ok(ports)
    }

    /// Publishes a file or folder and returns its link.
    pub(super) async fn publish(&self, path: &Path) -> anyhow::Result<String> {
        let path = path.display().to_string();
        let request = json!({ "path": path, "allow_weak": true });
        let mut events = self.client.lines("/v1/publish", &request).await?;
        while let Some(event) = events.next().await? {
            match event {
                PublishEvent::Published(publication) => return Ok(publication.link),
                PublishEvent::Error(problem) => return Err(problem.into()),
                _ => {}
            }
        }
        bail!("publishing was cut off")
    }

    pub(super) async fn unpublish(&self, link: String) -> anyhow::Result<()> {
        let _gone: Unpublished = self.client.post("/v1/unpublish", &json!({ "target": link })).await?;
        Ok(())
    }

    /// Starts a download and returns its events.
    pub(super) async fn get(&self, link: &str, output: &Path) -> anyhow::Result<Lines<GetEvent>> {
        let output = output.display().to_string();
        let request = json!({ "target": link, "output": output, "overwrite": true, "allow_weak": true });
        Ok(self.client.lines("/v1/get", &request).await?)
    }

    /// Downloads a file or folder.
    pub(super) async fn fetch(&self, link: &str, output: &Path) -> anyhow::Result<()> {
        let mut events = self.get(link, output).await?;
        while let Some(event) = events.next().await? {
            match event {
                GetEvent::Done { .. } => return Ok(()),
                GetEvent::Error(problem) => return Err(problem.into()),
                _ => {}
            }
        }
        bail!("a download was cut off")
    }

    /// Exposes a local port and returns its link.
    pub(super) async fn expose(&self, port: u16) -> anyhow::Result<String> {
        let request = json!({ "to": port.to_string(), "allow_weak": true });
        let exposed: Exposed = self.client.post("/v1/expose", &request).await?;
        Ok(exposed.link)
    }

    /// Opens an exposed port at a free local port.
    pub(super) async fn open(&self, link: &str) -> anyhow::Result<Opened> {
        let request = json!({ "link": link, "at": "0", "allow_weak": true });
        let mut events = self.client.lines("/v1/connect", &request).await?;
        while let Some(event) = events.next().await? {
            match event {
                ConnectEvent::Listening { at } => return Ok(Opened { at, _events: events }),
                ConnectEvent::Error(problem) => return Err(problem.into()),
                _ => {}
            }
        }
        bail!("connecting was cut off")
    }
}

/// Returns the address to announce for a proxy.
///
/// A node that announces a name announces nothing else. Beside an IP address on loopback it would also announce its own
/// port, and others would dial that one. The resolver answers `localhost` itself.
fn name_address(proxy: &Proxy) -> String {
    format!("/dns4/localhost/tcp/{}", proxy.port())
}
