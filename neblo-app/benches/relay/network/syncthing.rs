//! Debian's Syncthing on home lines, with one shared folder. Discovery, relays, reports and upgrades are off.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tokio::process::Child;

use super::homes::Host;
use crate::files::write_file;

const WITHIN: Duration = Duration::from_secs(900);
const OPTIONS: &str = "<gui enabled='true' tls='false'><address>127.0.0.1:8384</address><apikey>bench</apikey></gui>
<options><listenAddress>tcp://0.0.0.0:22000</listenAddress><globalAnnounceEnabled>false</globalAnnounceEnabled>
<localAnnounceEnabled>false</localAnnounceEnabled><relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled>
<stunKeepaliveStartS>0</stunKeepaliveStartS><urAccepted>-1</urAccepted><autoUpgradeIntervalH>0</autoUpgradeIntervalH>
<crashReportingEnabled>false</crashReportingEnabled><setLowPriority>false</setLowPriority></options>";

pub(super) struct Syncthing<'a> {
    pub(super) process: Child,
    pub(super) host: &'a Host,
    pub(super) folder: PathBuf,
}

/// Writes an album, and returns the names of its files.
pub(super) fn write_album(folder: &Path, files: u64, len: u64) -> anyhow::Result<Vec<String>> {
    fs::create_dir_all(folder)?;
    let names: Vec<_> = (0..files).map(|number| format!("photo-{number:04}.bin")).collect();
    for path in names.iter().map(|name| folder.join(name)) {
        write_file(&path, len, &path.to_string_lossy())?;
    }
    Ok(names)
}

impl<'a> Syncthing<'a> {
    /// Starts one on each host, and waits until all are connected.
    pub(super) async fn start_all(hosts: &'a [Host], dir: &Path) -> anyhow::Result<Vec<Self>> {
        let locate_home = |host: &Host| dir.join(format!("syncthing-{}", host.address));
        let prepare = |host: &Host, args: &[&str]| {
            let mut command = host.prepare(Path::new("syncthing"), args);
            // Without this, a second process would watch the first.
            command
                .env("STMONITORED", "1")
                .env("HOME", dir)
                .arg("--no-default-folder")
                .arg("--home")
                .arg(locate_home(host));
            command
        };
        let mut devices = String::new();
        for host in hosts {
            let output = String::from_utf8(prepare(host, &["generate", "--skip-port-probing"]).output().await?.stderr)?;
            let id = output
                .split_whitespace()
                .skip_while(|word| *word != "ID:")
                .nth(1)
                .context("this needs Debian's package syncthing")?;
            devices += &format!("<device id='{id}'><address>tcp://{}:22000</address></device>", host.address);
        }
        let mut all = Vec::new();
        for host in hosts {
            let folder = locate_home(host).join("album");
            fs::create_dir_all(folder.join(".stfolder"))?;
            let shared = format!(
                "<folder id='album' path='{}' type='sendreceive' rescanIntervalS='3600' fsWatcherEnabled='true' fsWatcherDelayS='10'>{devices}</folder>",
                folder.display()
            );
            fs::write(
                locate_home(host).join("config.xml"),
                format!("<configuration version='36'>{shared}{devices}{OPTIONS}</configuration>"),
            )?;
            let process = prepare(host, &["serve", "--no-browser", "--no-upgrade"])
                .stdout(Stdio::null())
                .kill_on_drop(true)
                .spawn()?;
            let started = Self { process, host, folder };
            wait_until(async || started.count_connected().await == Some(all.len())).await?;
            all.push(started);
        }
        Ok(all)
    }

    async fn count_connected(&self) -> Option<usize> {
        let answer: serde_json::Value = self.call("GET", "system/connections").await.ok()?.parse().ok()?;
        Some(answer["connections"].as_object()?.values().filter(|peer| peer["connected"] == true).count())
    }

    async fn call(&self, method: &str, path: &str) -> anyhow::Result<String> {
        let url = format!("http://127.0.0.1:8384/rest/{path}");
        let output = self
            .host
            .prepare(Path::new("curl"), &["-fs", "--noproxy", "*", "-H", "X-API-Key: bench", "-X", method, &url])
            .output()
            .await?;
        ensure!(output.status.success(), "Syncthing does not answer");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Lets the first one scan its folder now, and waits until all have these files.
    pub(super) async fn spread(all: &[Self], names: &[String]) -> anyhow::Result<()> {
        all[0].call("POST", "db/scan?folder=album").await?;
        wait_until(async || all.iter().all(|one| names.iter().all(|name| one.folder.join(name).exists()))).await
    }
}

async fn wait_until(condition: impl AsyncFn() -> bool) -> anyhow::Result<()> {
    let began = Instant::now();
    while !condition().await {
        ensure!(began.elapsed() < WITHIN, "Syncthing takes too long");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}
