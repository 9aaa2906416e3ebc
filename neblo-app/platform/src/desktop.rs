//! The user's folders, and the programs that show files.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The usual result of [`find_data_folder`], with the separator after it, as users type it.
pub const USUAL_DATA_FOLDER: &str = if cfg!(windows) { r"%LOCALAPPDATA%\" } else { "~/.local/share/" };

/// The folder in which programs keep data that belongs to this computer.
pub fn find_data_folder() -> Option<PathBuf> {
    use etcetera::BaseStrategy;
    let folders = etcetera::choose_base_strategy().ok()?;
    // On Windows, that is `AppData\Local`. Companies copy `AppData\Roaming` to other computers.
    Some(if cfg!(windows) { folders.cache_dir() } else { folders.data_dir() })
}

/// The user's home folder.
pub fn find_home() -> Option<PathBuf> {
    etcetera::home_dir().ok()
}

/// The user's folder for downloads.
pub fn find_downloads() -> Option<PathBuf> {
    dirs::download_dir().or_else(|| Some(find_home()?.join("Downloads")))
}

/// Lists the usual names and places of Chromium, Chrome and Edge, in that order. They need not exist.
pub fn list_chromium_programs() -> Vec<PathBuf> {
    match crate::SYSTEM {
        crate::System::Linux => {
            let names = [
                "chromium",
                "chromium-browser",
                "google-chrome",
                "google-chrome-stable",
                "microsoft-edge",
                "microsoft-edge-stable",
            ];
            names.map(PathBuf::from).into()
        }
        crate::System::MacOs => {
            let names = ["Chromium", "Google Chrome", "Microsoft Edge"];
            names.map(|name| format!("/Applications/{name}.app/Contents/MacOS/{name}").into()).into()
        }
        crate::System::Windows => {
            let programs = [
                r"Chromium\Application\chrome.exe",
                r"Google\Chrome\Application\chrome.exe",
                r"Microsoft\Edge\Application\msedge.exe",
            ];
            let folders = ["LOCALAPPDATA", "ProgramFiles", "ProgramFiles(x86)"].map(std::env::var_os);
            programs
                .iter()
                .flat_map(|program| folders.iter().flatten().map(move |folder| Path::new(folder).join(program)))
                .collect()
        }
    }
}

/// Shows a file or folder in the program that the user has chosen for it.
pub fn show(path: &Path) -> io::Result<()> {
    if crate::process::is_service() { start_outside_service(path) } else { open::that_detached(path) }
}

/// Lets systemd start the program. A child of the node would have its restrictions, and would end with it.
fn start_outside_service(path: &Path) -> io::Result<()> {
    // systemd replaces variables in arguments.
    let path = path.to_string_lossy().replace('$', "$$");
    let args = ["--user", "--quiet", "--collect", "--property=KillMode=process", "xdg-open", &path];
    let status = Command::new("systemd-run").args(args).stdin(Stdio::null()).stderr(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("systemd-run ended with {status}"))) }
}
