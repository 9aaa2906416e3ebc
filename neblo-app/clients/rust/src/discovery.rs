//! Finds the node that runs on this computer.

use std::env::var_os;
use std::path::{Path, PathBuf};

use neblo_platform::{desktop::find_data_folder, socket::is_listening};

use crate::error::{Error, Reason};

pub(crate) const SOCKET_FILE: &str = "neblo.sock";

/// The place at which a node takes calls.
pub(crate) enum Endpoint {
    DataDir(PathBuf),
    Port { port: u16, token: String },
}

impl Endpoint {
    pub(crate) fn find() -> Result<Self, Error> {
        match (var_os("NEBLO_TOKEN"), var_os("NEBLO_DATA_DIR")) {
            (Some(token), _) => Self::for_token(&token.to_string_lossy()),
            (None, Some(dir)) => Self::for_data_dir(dir.as_ref()),
            (None, None) => find_only_node().map(Self::DataDir),
        }
    }

    pub(crate) fn for_data_dir(dir: &Path) -> Result<Self, Error> {
        let dir = std::path::absolute(dir);
        dir.map(Self::DataDir).map_err(|error| {
            Error::new(Reason::Invalid, format!("this is no data directory: {error}")).with_source(error)
        })
    }

    pub(crate) fn for_token(token: &str) -> Result<Self, Error> {
        let token = token.trim();
        let parts = token.strip_prefix("neblo-token:").and_then(|rest| rest.split_once(':'));
        let parts = parts.filter(|(_, secret)| secret.chars().all(|sign| sign.is_ascii_alphanumeric()));
        let port = parts.and_then(|(port, _)| port.parse().ok());
        let port = port
            .ok_or_else(|| Error::new(Reason::Invalid, "this is no token: copy all that `neblo grant` has printed"))?;
        Ok(Self::Port { port, token: token.to_owned() })
    }
}

/// Returns the data directory of the user's only circle. Among several, a guess could send a post to the wrong people.
fn find_only_node() -> Result<PathBuf, Error> {
    let folder = find_data_folder().ok_or_else(|| Error::new(Reason::Invalid, "set HOME or NEBLO_DATA_DIR"))?;
    let entries = std::fs::read_dir(&folder).into_iter().flatten().flatten();
    let is_ours = |name: &str| name == "neblo" || name.starts_with("neblo-");
    let dirs = entries.filter(|entry| is_ours(&entry.file_name().to_string_lossy())).map(|entry| entry.path());
    let mut used = Vec::from_iter(dirs.filter(|dir| dir.join("identity").exists()));
    if used.len() < 2 {
        return Ok(used.pop().unwrap_or_else(|| folder.join("neblo")));
    }
    used.sort();
    let describe = |dir: &PathBuf| {
        format!("{}{}", dir.display(), if is_listening(&dir.join(SOCKET_FILE)) { "" } else { " (off)" })
    };
    let choices = Vec::from_iter(used.iter().map(describe)).join(", ");
    Err(Error::new(Reason::Invalid, format!("you are in several circles: set NEBLO_DATA_DIR to one of {choices}")))
}
