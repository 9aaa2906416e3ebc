//! The user's desktop: its folder for downloads, and the programs that show files.

use std::path::{Path, PathBuf};

use neblo_platform::desktop;

use crate::problem::Problem;

/// The folder for the page's downloads. Strangers choose the names in it, so it holds nothing else.
pub(crate) fn find_download_folder() -> Result<PathBuf, Problem> {
    let downloads = desktop::find_downloads();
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
    desktop::show(path).map_err(|error| {
        Problem::failed(format!("cannot start a program that shows it: {error}"))
            .hint(format!("open {} yourself", path.display()))
    })
}
