//! The protections that must outlast a lost database, or the return to an older one. A small file repeats them.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use neblo_durable::replace_file;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{own_files, store::RefusedCopy};
use crate::problem::Problem;

/// Name of the file in the data directory.
const FILE: &str = "protections";
/// Most revoked tokens. The oldest makes way.
const MAX_REVOKED_TOKENS: usize = 1_024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Protections {
    /// The networks in which the node stays silent without a VPN.
    pub(crate) needs_vpn: BTreeSet<String>,
    /// The hashes of revoked tokens in hex digits, the latest last.
    revoked_tokens: Vec<String>,
    /// All that the keeper has refused. `None` until its user first refuses or accepts something.
    pub(crate) refused_copies: Option<Vec<RefusedCopy>>,
}

impl Protections {
    /// A damaged file is an error, because the node would run unprotected. Blocks on the disk.
    pub(crate) fn read(data_dir: &Path) -> Result<Self, Problem> {
        let path = data_dir.join(FILE);
        match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| {
                Problem::failed(format!("the file {} is damaged", path.display()))
                    .hint("delete it; the node then has only the protections that its database knows")
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(own_files::explain(data_dir, &path, &error)),
        }
    }

    /// Returns once the change outlasts a power cut.
    pub(crate) fn change(data_dir: &Path, change: impl FnOnce(&mut Self)) -> Result<(), Problem> {
        // Two changes at once would otherwise undo each other.
        static CHANGING: Mutex<()> = Mutex::new(());
        let _alone = CHANGING.lock();
        let before = Self::read(data_dir)?;
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        let path = data_dir.join(FILE);
        let saved = serde_json::to_vec(&after).map_err(io::Error::from).and_then(|bytes| replace_file(&path, &bytes));
        saved.map_err(|error| own_files::explain(data_dir, &path, &error))
    }

    pub(crate) fn is_token_revoked(&self, hash: &[u8; 32]) -> bool {
        self.revoked_tokens.contains(&hex::encode(hash))
    }

    pub(crate) fn revoke_token(&mut self, hash: &[u8; 32]) {
        self.revoked_tokens.push(hex::encode(hash));
        self.revoked_tokens.drain(..self.revoked_tokens.len().saturating_sub(MAX_REVOKED_TOKENS));
    }
}
