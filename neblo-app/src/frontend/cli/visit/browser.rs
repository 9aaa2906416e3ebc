//! Runs a browser with a fresh profile. The browser may go on in another process, so the profile's lock tells whether it runs.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use neblo_platform::{
    process::{ask_to_end, has_ended_well, may_use_folder},
    rights::make_folder_private,
};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{
    chromium, firefox,
    program::{Family, Program},
};
use crate::{problem::Problem, tasks};

const PROFILE: &str = "profile";
const LOG: &str = "log";
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the next process to lock the profile. Every visit ends so much later.
const SHORT_RESTART: Duration = Duration::from_secs(2);
/// The same while a process that the browser has started is still there. That may also be a viewer for a download.
const LONG_RESTART: Duration = Duration::from_secs(15);
/// Time for the browser to end, and then for its helpers to leave the profile.
const END_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Browser {
    family: Family,
    process: Child,
    /// Ends with the last process that has inherited the browser's output.
    output: JoinHandle<io::Result<u64>>,
    /// Has the profile, and all else that the browser writes.
    folder: TempDir,
}

impl Browser {
    pub(super) fn start(program: &Program, proxy: SocketAddr, url: &str) -> io::Result<Self> {
        let folder = TempDir::with_prefix("neblo-visit-")?;
        make_folder_private(folder.path())?;
        let profile = folder.path().join(PROFILE);
        let mut command = Command::new(&program.path);
        match program.family {
            Family::Chromium => chromium::set_up(&mut command, &profile, proxy)?,
            Family::Firefox => firefox::set_up(&mut command, &profile, proxy, url)?,
        }
        command.arg(write_start_page(folder.path(), url)?);
        command.envs([("TZ", "UTC"), ("LANGUAGE", "en_US"), ("LC_ALL", "en_US.UTF-8")]);
        // Launchers take further flags from the user's settings, and crash reports go there too.
        command.envs(["XDG_CONFIG_HOME", "XDG_CACHE_HOME"].map(|name| (name, folder.path())));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(folder.path().join(LOG))?);
        let mut process = command.kill_on_drop(true).spawn()?;
        let mut output = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let output = tasks::spawn(async move { tokio::io::copy(&mut output, &mut tokio::io::sink()).await });
        Ok(Self { family: program.family, process, output, folder })
    }

    /// Waits until the browser writes to the profile. One that uses another profile lacks the settings, and must not get the site.
    pub(super) async fn wait_until_started(&mut self) -> Result<(), Problem> {
        let mut settings = self.folder.path().join(PROFILE);
        if self.family == Family::Chromium {
            settings.push(chromium::SETTINGS);
        }
        let is_used = || fs::read_dir(&settings).map_or(0, Iterator::count) > 1;
        tokio::select! {
            true = wait_until(START_TIMEOUT, is_used) => return Ok(()),
            closed = timeout(START_TIMEOUT, self.wait_for_end(LONG_RESTART)) => closed.unwrap_or(Ok(()))?,
        }
        Err(Problem::failed("the browser does not use the fresh profile, so it has not got the site")
            .hint("name another one with --browser; a Snap or Flatpak does not fit"))
    }

    pub(super) async fn wait_until_closed(&mut self) -> Result<(), Problem> {
        self.wait_for_end(SHORT_RESTART).await
    }

    /// Waits until the first process has ended, and no other has had the profile for the time `gap`.
    async fn wait_for_end(&mut self, gap: Duration) -> Result<(), Problem> {
        let has_failed = !self.process.wait().await.is_ok_and(has_ended_well);
        if has_failed && !wait_until(SHORT_RESTART, || self.is_profile_locked()).await {
            return Err(self.explain_failure());
        }
        let mut last_seen = Instant::now();
        while last_seen.elapsed() < if self.output.is_finished() { gap } else { LONG_RESTART } {
            sleep(CHECK_INTERVAL).await;
            if self.is_profile_locked() {
                last_seen = Instant::now();
            }
        }
        Ok(())
    }

    fn explain_failure(&self) -> Problem {
        let log = fs::read_to_string(self.folder.path().join(LOG)).unwrap_or_default();
        let last = log.lines().last().unwrap_or("it gave no reason");
        let last = String::from_iter(last.chars().filter(|sign| !sign.is_control()).take(300));
        Problem::failed(format!("the browser has failed: {last}")).hint("run this on your desktop, and not as root")
    }

    /// On Windows, the lock is a file that goes with its process.
    fn is_profile_locked(&self) -> bool {
        self.find_lock_holder().is_some() || self.folder.path().join(PROFILE).join("lockfile").exists()
    }

    /// On Unix, the lock is a symbolic link that ends in the id of a process. It stays after a crash.
    fn find_lock_holder(&self) -> Option<u32> {
        let name = match self.family {
            Family::Chromium => "SingletonLock",
            Family::Firefox => "lock",
        };
        let lock = fs::read_link(self.folder.path().join(PROFILE).join(name)).ok()?;
        let holder = lock.to_str()?.rsplit(['-', '+', ':']).next()?.parse().ok()?;
        may_use_folder(holder, self.folder.path()).then_some(holder)
    }

    /// Ends the browser, and deletes its profile.
    pub(super) async fn remove(mut self) -> Result<(), Problem> {
        if !self.process.id().is_some_and(ask_to_end) || timeout(END_TIMEOUT, self.process.wait()).await.is_err() {
            let _ended_already = self.process.kill().await;
        }
        if self.find_lock_holder().is_some_and(ask_to_end) {
            wait_until(END_TIMEOUT, || !self.is_profile_locked() && self.output.is_finished()).await;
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

/// Returns false if the time is up first.
async fn wait_until(limit: Duration, is_met: impl Fn() -> bool) -> bool {
    let waiting = async {
        while !is_met() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    timeout(limit, waiting).await.is_ok()
}

/// Writes a page that leads to `url`. Other users can read the browser's arguments, and the host name may be all that guards the proxy.
fn write_start_page(folder: &Path, url: &str) -> io::Result<PathBuf> {
    let page = folder.join("start.html");
    let url = url.replace('&', "&amp;");
    let redirect = format!(r#"<meta http-equiv="refresh" content="0; url={url}">"#);
    fs::write(&page, format!(r#"<!doctype html><meta name="referrer" content="no-referrer">{redirect}"#))?;
    Ok(page)
}
