//! The user's desktop: its folder for downloads, and the programs that show files.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::problem::Problem;

/// The folder for the page's downloads. Strangers choose the names in it, so it holds nothing else.
pub(crate) fn find_download_folder() -> Result<PathBuf, Problem> {
    let downloads = dirs::download_dir().or_else(|| Some(dirs::home_dir()?.join("Downloads")));
    let downloads = downloads.ok_or_else(|| Problem::failed("the node's user has no home folder").hint("set HOME"))?;
    Ok(downloads.join("NEBLO"))
}

pub(crate) fn create_folder(folder: &Path) -> Result<(), Problem> {
    std::fs::create_dir_all(folder).map_err(|error| {
        Problem::failed(format!("cannot create the folder {}: {error}", folder.display()))
            .hint("check that you may write there")
    })
}

/// Shows a file or folder in the program that the user has chosen for it.
pub(crate) fn show(path: &Path) -> Result<(), Problem> {
    let is_service = std::env::var_os("NOTIFY_SOCKET").is_some();
    let started = if is_service { start_outside_service(path) } else { open::that_detached(path) };
    started.map_err(|error| {
        Problem::failed(format!("cannot start a program that shows it: {error}"))
            .hint(format!("open {} yourself", path.display()))
    })
}

/// Lets systemd start the program. A child of the node would have its restrictions, and would end with it.
fn start_outside_service(path: &Path) -> io::Result<()> {
    // systemd replaces variables in arguments.
    let path = path.to_string_lossy().replace('$', "$$");
    let args = ["--user", "--quiet", "--collect", "--property=KillMode=process", "xdg-open", &path];
    let status = Command::new("systemd-run").args(args).stdin(Stdio::null()).stderr(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("systemd-run ended with {status}"))) }
}
