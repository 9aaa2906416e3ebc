//! Finds a browser that NEBLO can set up. Any other would ignore the settings.

use std::fs::File;
use std::io::Read;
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
/// Parts of the paths and commands that start a Snap or Flatpak.
const CONFINED_MARKS: [&str; 4] = ["/snap/bin/", "snap run ", "/flatpak/exports/bin/", "flatpak run "];
/// Bytes of a launcher that are searched for them.
const MAX_LAUNCHER_LEN: u64 = 64 * 1024;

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
    if is_confined(program) {
        return None;
    }
    let asking = Command::new(program).arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(VERSION_TIMEOUT, asking).await.ok()?.ok()?;
    let version = String::from_utf8_lossy(&output.stdout);
    let mut lines = version.lines().filter(|line| !line.contains("snap"));
    lines.find_map(|line| PRODUCTS.into_iter().find(|(name, _)| line.starts_with(name))).map(|(_, family)| family)
}

/// Returns whether a program is a Snap or Flatpak, or a launcher of one. Those have temporary files of their own, so they would not find
/// the profile. Ubuntu's `firefox` is such a launcher, and its `--version` does not say so.
fn is_confined(program: &Path) -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let on_path = || std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file());
    let Some(path) = (if program.components().count() > 1 { Some(program.to_owned()) } else { on_path() }) else {
        return false;
    };
    let mut start = Vec::new();
    if let Err(error) = File::open(&path).and_then(|file| file.take(MAX_LAUNCHER_LEN).read_to_end(&mut start)) {
        tracing::debug!(target: "neblo", %error, "cannot read a browser's launcher");
    }
    let script = if start.starts_with(b"#!") { String::from_utf8_lossy(&start) } else { "".into() };
    let target = path.canonicalize().unwrap_or_else(|_| path.clone());
    let paths = [path.to_string_lossy(), target.to_string_lossy()];
    let commands = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let mut texts = commands.chain(paths.iter().map(AsRef::as_ref));
    target.ends_with("bin/snap") || texts.any(|text| CONFINED_MARKS.iter().any(|mark| text.contains(mark)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_launcher_of_a_snap_or_flatpak_is_recognised() {
        let dir = tempfile::tempdir().unwrap();
        let launcher = dir.path().join("firefox");
        for (line, expected) in [
            ("exec /snap/bin/firefox \"$@\"", true),
            ("exec /usr/bin/flatpak run org.mozilla.firefox \"$@\"", true),
            ("# Not /snap/bin/firefox\nexec /usr/lib/firefox/firefox \"$@\"", false),
        ] {
            std::fs::write(&launcher, format!("#!/bin/sh\n{line}\n")).unwrap();
            assert_eq!(is_confined(&launcher), expected, "{line}");
        }
    }
}
