//! Downloads that follow a link. Each has one row for all its versions, which stays active while the node follows.

use std::path::{Path, PathBuf};

use rusqlite::params;
use serde::{Deserialize, Serialize};

use super::{DownloadId, MAX_DOWNLOADS, Store, StoreError, encode_path};
use crate::storage::content::Root;

/// The user's subscription to each version of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Follow {
    /// The `neblo-follow:` link.
    pub(crate) link: String,
    /// The folder that all versions go into, under their own name.
    pub(crate) folder: PathBuf,
    /// Whether it goes on without a command, also after a restart.
    pub(crate) is_kept: bool,
    /// The last version that has arrived whole.
    pub(crate) fetched: Option<Root>,
    /// The latest conflict with the user's own files.
    pub(crate) note: Option<String>,
}

impl Store {
    /// Adds a download whose first version is not known yet.
    pub(crate) fn add_follow(&self, link: &str, folder: &Path) -> Result<DownloadId, StoreError> {
        let active: Option<i64> = self.read_value("SELECT count(*) FROM downloads WHERE state = 0", [])?;
        if usize::try_from(active.unwrap_or_default()).unwrap_or_default() >= MAX_DOWNLOADS {
            return Err(StoreError::TooMany { what: "unfinished downloads", max: MAX_DOWNLOADS });
        }
        let follow = Follow { link: link.to_owned(), folder: folder.to_owned(), ..Follow::default() };
        let follow = serde_json::to_string(&follow).map_err(|_| self.row_error("download"))?;
        self.write(|tx| {
            tx.execute(
                "INSERT INTO downloads (target, root, destination, part, size, present, overwrite, state, created, updated, follow)
                 VALUES (?1, zeroblob(32), ?2, x'', 0, 0, 0, 0, ?3, ?3, ?4)",
                params![link, encode_path(folder), self.unix_now(), follow],
            )?;
            Ok(tx.last_insert_rowid())
        })
    }

    /// Finds the download that follows this link into this folder.
    pub(crate) fn find_follow(&self, link: &str, folder: &Path) -> Result<Option<DownloadId>, StoreError> {
        let sql =
            "SELECT id FROM downloads WHERE CASE WHEN json_valid(follow) THEN follow ->> 'link' END = ? ORDER BY id";
        let ids: Vec<DownloadId> =
            self.read(|db| db.prepare_cached(sql)?.query_map([link], |row| row.get(0))?.collect())?;
        for id in ids {
            if self.follow(id)?.is_some_and(|follow| follow.folder == folder) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Makes such a download active, with the options of a new command.
    pub(crate) fn set_follow_options(
        &self,
        id: DownloadId,
        overwrite: bool,
        hidden: bool,
        allow_weak: bool,
    ) -> Result<(), StoreError> {
        let sql =
            "UPDATE downloads SET overwrite = ?, hidden = ?, allow_weak = ?, state = 0, error = NULL WHERE id = ?";
        self.execute(sql, params![overwrite, hidden, allow_weak, id]).map(drop)
    }

    pub(crate) fn follow(&self, id: DownloadId) -> Result<Option<Follow>, StoreError> {
        let saved: Option<String> = self.read_value("SELECT follow FROM downloads WHERE id = ?", [id])?;
        Ok(saved.and_then(|saved| serde_json::from_str(&saved).ok()))
    }

    /// Changes a subscription in one transaction. It leaves other downloads alone.
    pub(crate) fn change_follow(&self, id: DownloadId, change: impl FnOnce(&mut Follow)) -> Result<(), StoreError> {
        self.write(|tx| {
            let sql = "SELECT (SELECT follow FROM downloads WHERE id = ?)";
            let saved: Option<String> = tx.query_row(sql, [id], |row| row.get(0))?;
            let Some(mut follow) = saved.and_then(|saved| serde_json::from_str(&saved).ok()) else { return Ok(()) };
            change(&mut follow);
            let changed = serde_json::to_string(&follow).ok();
            tx.execute("UPDATE downloads SET follow = ifnull(?, follow) WHERE id = ?", params![changed, id]).map(drop)
        })
    }

    /// The encoded list of the files that such a download has written.
    pub(crate) fn written_files(&self, id: DownloadId) -> Result<Option<Vec<u8>>, StoreError> {
        self.read_value("SELECT written FROM downloads WHERE id = ?", [id])
    }

    /// Saves that list. If a power cut undid this, the follower's own files would count as edits.
    pub(crate) fn set_written_files(&self, id: DownloadId, written: &[u8]) -> Result<(), StoreError> {
        let sql = "UPDATE downloads SET written = ? WHERE id = ?";
        self.write(|tx| tx.execute(sql, params![written, id])).map(drop)
    }
}
