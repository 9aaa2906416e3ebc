//! Runs Chromium, Chrome or Edge with a fresh profile that reaches only a proxy.
//!
//! One wrong character in these settings lets a site out. `tests/home/visit.rs` tries them with a real browser.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use neblo_platform::{
    SYSTEM, System, desktop::list_chromium_programs, process::ask_to_end, rights::make_folder_private,
};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::problem::{Code, Problem};

const FLAGS: [&str; 13] = [
    // Without this, names below `localhost` and local ports would skip the proxy.
    "--proxy-bypass-list=<-loopback>",
    // WebRTC resolves names by itself. The usual `~NOTFOUND` still sends mDNS.
    "--host-resolver-rules=MAP * ^NOTFOUND, EXCLUDE 127.0.0.1",
    // The media router would look for screens in the home network.
    "--disable-features=MediaRouter,Translate",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--disable-background-mode",
    "--no-first-run",
    "--no-default-browser-check",
    // These two leave the user's key ring alone.
    "--password-store=basic",
    "--use-mock-keychain",
    "--lang=en-US",
];
/// The answers to `--version` that fit.
const PRODUCTS: [&str; 3] = ["Chromium", "Google Chrome", "Microsoft Edge"];
const PROFILE: &str = "profile";
const LOG: &str = "log";
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the browser to end, and then for its helpers to leave the profile.
const END_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the `named` program or an installed one, if it fits. Any other browser would ignore the settings.
pub(super) async fn find_browser(named: Option<PathBuf>) -> Result<PathBuf, Problem> {
    for program in named.clone().map_or_else(list_chromium_programs, |named| vec![named]) {
        if is_fitting(&program).await {
            return Ok(program);
        }
    }
    let message = match named {
        Some(named) => format!("{} is no Chromium, Chrome or Edge that NEBLO can set up", named.display()),
        None => "found no Chromium, Chrome or Edge, and another browser would show your IP address".to_owned(),
    };
    Err(Problem::new(Code::NotFound, message)
        .hint("install one of them, but not as a Snap or Flatpak; --browser names its program"))
}

async fn is_fitting(program: &Path) -> bool {
    if SYSTEM == System::Windows {
        // There, `--version` opens a window.
        let name = program.file_name().unwrap_or_default();
        return program.is_file() && ["chrome.exe", "msedge.exe"].iter().any(|known| name.eq_ignore_ascii_case(known));
    }
    let asking = Command::new(program).arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let Ok(Ok(output)) = timeout(START_TIMEOUT, asking).await else { return false };
    let version = String::from_utf8_lossy(&output.stdout);
    // A Snap has temporary files of its own, so it would not find the profile.
    version.lines().any(|line| PRODUCTS.iter().any(|name| line.starts_with(name)) && !line.contains("snap"))
}

pub(super) struct Browser {
    process: Child,
    /// Has the profile, and all else that the browser writes.
    folder: TempDir,
}

impl Browser {
    pub(super) fn start(program: &Path, proxy: SocketAddr, url: &str) -> Result<Self, Problem> {
        let starting = create_profile().and_then(|folder| {
            let mut command = Command::new(program);
            command.arg(
                [Path::new("--user-data-dir="), &folder.path().join(PROFILE)].map(Path::as_os_str).join("".as_ref()),
            );
            command.arg(format!("--proxy-server=socks5://{proxy}")).args(FLAGS).arg(url);
            command.envs([("TZ", "UTC"), ("LANGUAGE", "en_US"), ("LC_ALL", "en_US.UTF-8")]);
            // Launchers take further flags from the user's settings, and crash reports go there too.
            command.envs(["XDG_CONFIG_HOME", "XDG_CACHE_HOME"].map(|name| (name, folder.path())));
            command.env_remove("CHROMIUM_FLAGS").env_remove("CHROMIUM_USER_FLAGS").env_remove("CHROME_EXTRA_FLAGS");
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(folder.path().join(LOG))?);
            Ok(Self { process: command.kill_on_drop(true).spawn()?, folder })
        });
        starting.map_err(|error| Problem::failed(format!("cannot start {}: {error}", program.display())))
    }

    /// Waits until the browser writes to the profile. One that uses another profile lacks the settings, and must not get the site.
    pub(super) async fn wait_until_started(&mut self) -> Result<(), Problem> {
        let began = Instant::now();
        let settings = self.folder.path().join(PROFILE).join("Default");
        while fs::read_dir(&settings).map_or(0, Iterator::count) < 2 {
            if timeout(CHECK_INTERVAL, self.wait_until_closed()).await.ok().transpose()?.is_some()
                || began.elapsed() > START_TIMEOUT
            {
                return Err(Problem::failed("the browser does not use the fresh profile, so it has not got the site")
                    .hint("name another one with --browser; a Snap or Flatpak does not fit"));
            }
        }
        Ok(())
    }

    pub(super) async fn wait_until_closed(&mut self) -> Result<(), Problem> {
        if self.process.wait().await.is_ok_and(|status| status.success()) {
            return Ok(());
        }
        let log = fs::read_to_string(self.folder.path().join(LOG)).unwrap_or_default();
        let last: String =
            log.lines().last().unwrap_or("it gave no reason").chars().filter(|it| !it.is_control()).take(300).collect();
        Err(Problem::failed(format!("the browser has failed: {last}"))
            .hint("run this on your desktop, and not as root"))
    }

    /// Ends the browser, and deletes its profile.
    pub(super) async fn remove(mut self) -> Result<(), Problem> {
        if !self.process.id().is_some_and(ask_to_end) || timeout(END_TIMEOUT, self.process.wait()).await.is_err() {
            let _ended_already = self.process.kill().await;
        }
        let began = Instant::now();
        loop {
            let removed = fs::remove_dir_all(&self.folder);
            // Its helpers may still write a last file.
            sleep(2 * CHECK_INTERVAL).await;
            if !self.folder.path().exists() {
                return Ok(());
            }
            if began.elapsed() > END_TIMEOUT {
                let reason = removed.map_or_else(|error| error.to_string(), |()| "it is still in use".to_owned());
                return Err(Problem::failed(format!(
                    "cannot delete the profile {}: {reason}",
                    self.folder.path().display()
                ))
                .hint("close the browser, and delete that folder"));
            }
        }
    }
}

fn create_profile() -> io::Result<TempDir> {
    const BLOCK: u8 = 2;
    let folder = TempDir::with_prefix("neblo-visit-")?;
    make_folder_private(folder.path())?;
    let preferences = json!({
        // The flag of the same name does not stop all of WebRTC.
        "webrtc": { "ip_handling_policy": "disable_non_proxied_udp" },
        "net": { "network_prediction_options": 2 },
        "intl": { "accept_languages": "en-US,en", "selected_languages": "en-US,en" },
        "download": { "prompt_for_download": true },
        "credentials_enable_service": false,
        "profile": {
            "default_content_setting_values": { "geolocation": BLOCK, "media_stream_camera": BLOCK, "media_stream_mic": BLOCK },
        },
    });
    let settings = folder.path().join(PROFILE).join("Default");
    fs::create_dir_all(&settings)?;
    fs::write(settings.join("Preferences"), preferences.to_string())?;
    Ok(folder)
}
