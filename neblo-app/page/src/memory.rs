//! The file with the page's port and the secrets of its sessions. If it is lost, browsers need a new address.

use std::path::PathBuf;

use neblo_durable::{remove_file, replace_file};
use serde::{Deserialize, Serialize};

use crate::sessions::Secret;

#[derive(Clone, Debug, Default)]
pub(crate) struct SessionFile(Option<PathBuf>);

#[derive(Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) port: u16,
    pub(crate) secrets: Vec<Secret>,
    /// It lets an open tab go on after a restart.
    #[serde(default = "Secret::random")]
    pub(crate) pass: Secret,
    /// Another user of the computer whom the page lets in.
    #[serde(default)]
    pub(crate) guest: Option<u32>,
}

impl SessionFile {
    pub(crate) fn at(file: PathBuf) -> Self {
        Self(Some(file))
    }

    fn read(&self) -> Option<Saved> {
        serde_json::from_slice(&std::fs::read(self.0.as_ref()?).ok()?).ok()
    }

    pub(crate) fn find_port(&self) -> Option<u16> {
        Some(self.read()?.port)
    }

    /// A browser keeps a secret for one port, so those of another port are of no use.
    pub(crate) fn read_for(&self, port: u16) -> Saved {
        let new = || Saved { port, secrets: Vec::new(), pass: Secret::random(), guest: None };
        self.read().filter(|saved| saved.port == port).unwrap_or_else(new)
    }

    pub(crate) fn save(&self, saved: &Saved) {
        let (Some(path), Ok(bytes)) = (&self.0, serde_json::to_vec(saved)) else { return };
        if let Err(error) = replace_file(path, &bytes) {
            tracing::warn!(target: "neblo", %error, "cannot save the page's sessions, so a restart may end them");
        }
    }

    pub(crate) fn forget(&self) {
        if let Some(Err(error)) = self.0.as_deref().map(remove_file) {
            tracing::warn!(target: "neblo", %error, "cannot delete the page's sessions");
        }
    }
}
