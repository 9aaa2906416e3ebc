//! Finds a browser that NEBLO can set up. Any other would ignore the settings.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use neblo_platform::{SYSTEM, System, desktop::list_chromium_programs};
use tokio::{process::Command, time::timeout};

use crate::problem::{Code, Problem};

/// The answers to `--version` that fit.
const PRODUCTS: [(&str, Family); 4] = [
    ("Chromium", Family::Chromium),
    ("Google Chrome", Family::Chromium),
    ("Microsoft Edge", Family::Chromium),
    ("Mozilla Firefox", Family::Firefox),
];
/// Elsewhere, Firefox takes its time zone from the system and locks its profile in other ways. Nobody has counted its leaks there.
const TAKES_FIREFOX: bool = matches!(SYSTEM, System::Linux);
const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Browsers that take the same settings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    Chromium,
    Firefox,
}

pub(super) struct Program {
    pub(super) path: PathBuf,
    pub(super) family: Family,
}

/// Returns the `named` program or an installed one, if it fits.
pub(super) async fn find_browser(named: Option<PathBuf>) -> Result<Program, Problem> {
    let list_installed = || [list_chromium_programs(), vec!["firefox".into(), "firefox-esr".into()]].concat();
    for path in named.clone().map_or_else(list_installed, |named| vec![named]) {
        if let Some(family) = find_family(&path).await.filter(|family| TAKES_FIREFOX || *family != Family::Firefox) {
            return Ok(Program { path, family });
        }
    }
    let missing =
        if TAKES_FIREFOX { "no Chromium, Chrome or Edge, and no Firefox" } else { "no Chromium, Chrome or Edge" };
    let message = match named {
        Some(named) => format!("{} is {missing} that NEBLO can set up", named.display()),
        None => format!("found {missing}; another browser would show your IP address"),
    };
    Err(Problem::new(Code::NotFound, message)
        .hint("install one of them, but not as a Snap or Flatpak; --browser names its program"))
}

async fn find_family(program: &Path) -> Option<Family> {
    if SYSTEM == System::Windows {
        // There, `--version` opens a window.
        let name = program.file_name()?;
        let is_known = ["chrome.exe", "msedge.exe"].iter().any(|known| name.eq_ignore_ascii_case(known));
        return (is_known && program.is_file()).then_some(Family::Chromium);
    }
    let asking = Command::new(program).arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(VERSION_TIMEOUT, asking).await.ok()?.ok()?;
    let version = String::from_utf8_lossy(&output.stdout);
    // A Snap has temporary files of its own, so it would not find the profile.
    let mut lines = version.lines().filter(|line| !line.contains("snap"));
    lines.find_map(|line| PRODUCTS.into_iter().find(|(name, _)| line.starts_with(name))).map(|(_, family)| family)
}
