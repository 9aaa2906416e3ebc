//! Running, failed and finished downloads.
//!
//! [`PartFile`](crate::content::PartFile) stores the received ranges beside the data. The database holds everything else.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use rusqlite::{Connection, OptionalExtension, Params, Row, params};
use serde::{Deserialize, Serialize};

use super::{Store, StoreError, decode_path, encode_path};
use crate::{
    formats::{
        codes::link::{Kind, Target},
        metadata::publisher::Publisher,
    },
    storage::content::Root,
};

/// Most downloads in the list. The oldest finished ones are removed first.
pub(crate) const MAX_DOWNLOADS: usize = 1000;

/// Number of a download, never reused.
pub(crate) type DownloadId = i64;

/// A new download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NewDownload {
    /// The requested link or root.
    pub target: Target,
    /// Path of the finished file or folder.
    pub destination: PathBuf,
    /// Path of the partial data.
    pub part: PathBuf,
    /// Total size in bytes; 0 until that of a folder is known.
    pub size: u64,
    /// Whether to replace an existing destination.
    pub overwrite: bool,
    /// Whether to fetch a folder's hidden files.
    pub hidden: bool,
    /// Whether it may continue with fewer than four subgroup members.
    pub allow_weak: bool,
}

/// The choices that each new request for a download replaces.
#[derive(Debug, Clone, Default)]
pub(crate) struct DownloadOptions {
    /// The rights that its files do not give, if its user chose them.
    pub umask: Option<u32>,
    /// Its place in a published folder, if it is only a part of one.
    pub inside: Option<String>,
    /// Unknown keys leave the saved ones as they are.
    pub publisher: Publisher,
    pub follow_link: Option<String>,
    pub is_update: bool,
}

/// A download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Download {
    /// Its number.
    pub id: DownloadId,
    /// The requested link or root, as text.
    pub target: String,
    /// Root of the content.
    pub root: Root,
    /// Path of the finished file or folder.
    pub destination: PathBuf,
    /// Path of the partial data.
    pub part: PathBuf,
    /// Total size in bytes.
    pub size: u64,
    /// Bytes received.
    pub present: u64,
    /// Disk space that its files and folders take besides the content.
    pub overhead: u64,
    /// Whether to replace an existing destination.
    pub overwrite: bool,
    /// Whether to fetch a folder's hidden files.
    pub hidden: bool,
    /// Whether it may continue with fewer than four subgroup members.
    pub allow_weak: bool,
    /// Its state.
    pub state: DownloadState,
    /// The reason why it failed.
    pub error: Option<String>,
    /// Time of its start, in seconds since 1970.
    pub created: i64,
    /// Time of the last change.
    pub updated: i64,
}

/// What connects a download with other versions of its content.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DownloadDetails {
    pub publisher: Publisher,
    /// The `neblo-follow:` link whose latest version the user has asked for.
    pub follow_link: Option<String>,
    /// Whether it adds to the folder of an earlier download.
    pub is_update: bool,
    /// The number of files that a folder lacked when the others were put in place.
    pub left_out: usize,
    /// Its conflicts with the user's own files.
    pub note: Option<String>,
}

/// State of a download.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DownloadState {
    /// Running, or resumed after a restart.
    Active,
    /// Complete, under its final name.
    Done,
    /// Stopped by an error. Its data stays.
    Failed,
    /// Stopped by the user.
    Cancelled,
}

impl DownloadState {
    fn code(self) -> u8 {
        match self {
            Self::Active => 0,
            Self::Done => 1,
            Self::Failed => 2,
            Self::Cancelled => 3,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Some(match code {
            0 => Self::Active,
            1 => Self::Done,
            2 => Self::Failed,
            3 => Self::Cancelled,
            _ => return None,
        })
    }
}

const COLUMNS: &str = "id, target, root, destination, part, size, present, overwrite, state, error, created, updated,
    allow_weak, hidden, overhead";

impl Store {
    /// Adds a download. An unfinished one with the same root and destination becomes active again.
    pub(crate) fn add_download(&self, new: &NewDownload, options: &DownloadOptions) -> Result<DownloadId, StoreError> {
        let now = self.unix_now();
        let added = self.write(|tx| {
            // After a restart, the download itself is in the list.
            let sql = "SELECT (SELECT count(*) FROM downloads WHERE state = 0)
                       - (SELECT count(*) FROM downloads WHERE destination = ? AND +root = ? AND +state = 0)";
            let values = params![encode_path(&new.destination), &new.target.root()[..]];
            let others: i64 = tx.prepare_cached(sql)?.query_row(values, |row| row.get(0))?;
            if usize::try_from(others).unwrap_or_default() >= MAX_DOWNLOADS {
                return Ok(None);
            }
            let id = put_download(tx, new, now)?;
            put_options(tx, id, options)?;
            remove_oldest(tx)?;
            Ok(Some(id))
        })?;
        added.ok_or(StoreError::TooMany { what: "unfinished downloads", max: MAX_DOWNLOADS })
    }

    /// Saves the number of bytes received. A power cut may undo this.
    pub(crate) fn set_download_present(&self, id: DownloadId, present: u64) -> Result<(), StoreError> {
        let sql = "UPDATE downloads SET present = ?, updated = ? WHERE id = ?";
        self.write_lazily(|tx| tx.execute(sql, params![present.cast_signed(), self.unix_now(), id])).map(drop)
    }

    /// Allows a download to continue with fewer than four subgroup members.
    pub(crate) fn allow_weak_download(&self, id: DownloadId) -> Result<(), StoreError> {
        self.execute("UPDATE downloads SET allow_weak = 1 WHERE id = ?", [id]).map(drop)
    }

    /// Saves the total size and the [overhead](Download::overhead). For a folder they are known only after its manifest has
    /// arrived. A power cut may undo this.
    pub(crate) fn set_download_size(&self, id: DownloadId, size: u64, overhead: u64) -> Result<(), StoreError> {
        let sql = "UPDATE downloads SET size = ?, overhead = ?, updated = ? WHERE id = ?";
        self.write_lazily(|tx| {
            tx.execute(sql, params![size.cast_signed(), overhead.cast_signed(), self.unix_now(), id])
        })
        .map(drop)
    }

    /// Saves the state of a download, and the error if any.
    pub(crate) fn set_download_state(
        &self,
        id: DownloadId,
        state: DownloadState,
        error: Option<&str>,
    ) -> Result<(), StoreError> {
        let sql = "UPDATE downloads SET state = ?, error = ?, updated = ? WHERE id = ?";
        self.execute(sql, params![state.code(), error, self.unix_now(), id]).map(drop)
    }

    /// Saves that a download is complete, with the number of bytes received.
    pub(crate) fn finish_download(&self, id: DownloadId, present: u64) -> Result<(), StoreError> {
        let sql = "UPDATE downloads SET state = ?, present = ?, error = NULL, updated = ? WHERE id = ?";
        self.execute(sql, params![DownloadState::Done.code(), present.cast_signed(), self.unix_now(), id]).map(drop)
    }

    /// Identifies the folder in which a download began, as the node has saved it.
    pub(crate) fn download_place(&self, id: DownloadId) -> Result<Option<String>, StoreError> {
        self.read_value("SELECT place FROM downloads WHERE id = ?", [id])
    }

    /// Saves that. `None` means that nothing of the download is left.
    pub(crate) fn set_download_place(&self, id: DownloadId, place: Option<&str>) -> Result<(), StoreError> {
        self.execute("UPDATE downloads SET place = ? WHERE id = ?", params![place, id]).map(drop)
    }

    /// The rights that the files of a download do not give, if its user chose them.
    pub(crate) fn download_umask(&self, id: DownloadId) -> Result<Option<u32>, StoreError> {
        self.read_value("SELECT umask FROM downloads WHERE id = ?", [id])
    }

    /// Saves them.
    pub(crate) fn set_download_umask(&self, id: DownloadId, umask: Option<u32>) -> Result<(), StoreError> {
        self.execute("UPDATE downloads SET umask = ? WHERE id = ?", params![umask, id]).map(drop)
    }

    /// The place of a download in a published folder, if it is only a part of one.
    pub(crate) fn download_inside(&self, id: DownloadId) -> Result<Option<String>, StoreError> {
        self.read_value("SELECT inside FROM downloads WHERE id = ?", [id])
    }

    /// Saves the version that a download fetches now.
    pub(crate) fn set_download_version(&self, id: DownloadId, version: &NewDownload) -> Result<(), StoreError> {
        let NewDownload { target, destination, part, size, .. } = version;
        let (destination, part) = (encode_path(destination), encode_path(part));
        self.execute(
            "UPDATE downloads SET target = ?, root = ?, destination = ?, part = ?, size = ?, updated = ? WHERE id = ?",
            params![target.to_string(), &target.root()[..], destination, part, size.cast_signed(), self.unix_now(), id],
        )
        .map(drop)
    }

    /// Reads the details of a download. Damaged ones count as none, so they lead to no other version or folder.
    pub(crate) fn download_details(&self, id: DownloadId) -> Result<DownloadDetails, StoreError> {
        let saved: Option<String> = self.read_value("SELECT details FROM downloads WHERE id = ?", [id])?;
        Ok(decode_details(saved))
    }

    pub(crate) fn change_download_details(
        &self,
        id: DownloadId,
        change: impl FnOnce(&mut DownloadDetails),
    ) -> Result<(), StoreError> {
        self.write(|tx| change_details(tx, id, change))
    }

    /// All downloads, in the order of their start.
    pub(crate) fn downloads(&self) -> Result<Vec<Download>, StoreError> {
        self.select_downloads("ORDER BY id", [])
    }

    /// The downloads to this path, in the same order.
    pub(crate) fn downloads_to(&self, destination: &Path) -> Result<Vec<Download>, StoreError> {
        self.select_downloads("WHERE destination = ? ORDER BY id", [encode_path(destination)])
    }

    /// The last download of some content.
    pub(crate) fn last_download_of(&self, root: &Root) -> Result<Option<Download>, StoreError> {
        Ok(self.select_downloads("WHERE root = ? ORDER BY id DESC LIMIT 1", [&root[..]])?.pop())
    }

    /// The active and the failed downloads that are known to take disk space.
    pub(crate) fn partial_downloads(&self) -> Result<Vec<Download>, StoreError> {
        self.select_downloads("WHERE state IN (0, 2) AND (present <> 0 OR overhead <> 0)", [])
    }

    fn select_downloads(&self, clauses: &str, values: impl Params) -> Result<Vec<Download>, StoreError> {
        let rows = self.read(|db| {
            db.prepare_cached(&format!("SELECT {COLUMNS} FROM downloads {clauses}"))?
                .query_map(values, read)?
                .collect::<rusqlite::Result<Vec<_>>>()
        })?;
        rows.into_iter().map(|row| row.ok_or_else(|| self.row_error("download"))).collect()
    }

    /// The roots of all folders in this list.
    pub(crate) fn downloaded_folders(&self) -> Result<BTreeSet<Root>, StoreError> {
        let is_folder = |download: &Download| matches!(download.target.parse(), Ok(Target::Link(link)) if link.kind == Kind::Collection);
        Ok(self.downloads()?.iter().filter(|it| is_folder(it)).map(|it| it.root).collect())
    }

    /// One download.
    pub(crate) fn download(&self, id: DownloadId) -> Result<Option<Download>, StoreError> {
        Ok(self.select_downloads("WHERE id = ?", [id])?.pop())
    }

    /// Removes one download from the list, or all without an `id`. Unfinished ones and all files stay. Returns the removed ones.
    pub(crate) fn forget_downloads(&self, id: Option<DownloadId>) -> Result<Vec<Download>, StoreError> {
        let rows: Vec<_> = self.write(|tx| {
            tx.prepare(&format!("DELETE FROM downloads WHERE state <> 0 AND id BETWEEN ? AND ? RETURNING {COLUMNS}"))?
                .query_map([id.unwrap_or(0), id.unwrap_or(DownloadId::MAX)], read)?
                .collect::<rusqlite::Result<_>>()
        })?;
        self.wipe()?;
        rows.into_iter().map(|row| row.ok_or_else(|| self.row_error("download"))).collect()
    }
}

/// Inserts a download, or makes the unfinished one with its root and destination active again.
fn put_download(db: &Connection, new: &NewDownload, now: i64) -> rusqlite::Result<DownloadId> {
    let NewDownload { overwrite, hidden, allow_weak, .. } = *new;
    let (target, root, size) = (new.target.to_string(), &new.target.root()[..], new.size.cast_signed());
    let (destination, part) = (encode_path(&new.destination), encode_path(&new.part));
    let sql = "SELECT id, size FROM downloads WHERE destination = ? AND +root = ? AND state <> 1 AND follow IS NULL";
    let before: Option<(DownloadId, i64)> =
        db.prepare_cached(sql)?.query_row(params![destination, root], |row| row.try_into()).optional()?;
    let Some((id, known)) = before else {
        let sql = "INSERT INTO downloads (target, root, destination, part, size, present, overwrite, state, created,
                       updated, allow_weak, hidden) VALUES (?1, ?2, ?3, ?4, ?5, 0, ?6, 0, ?7, ?7, ?8, ?9)";
        let values = params![target, root, destination, part, size, overwrite, now, allow_weak, hidden];
        return db.prepare_cached(sql)?.insert(values);
    };
    // The size of a folder may be known from before.
    let is_folder = matches!(&new.target, Target::Link(link) if link.kind == Kind::Collection);
    let size = if is_folder { size.max(known) } else { size };
    let sql = "UPDATE downloads SET target = ?, part = ?, size = ?, overwrite = ?, hidden = ?, allow_weak = ?,
                   state = 0, error = NULL, updated = ? WHERE id = ?";
    db.execute(sql, params![target, part, size, overwrite, hidden, allow_weak, now, id])?;
    Ok(id)
}

fn put_options(db: &Connection, id: DownloadId, options: &DownloadOptions) -> rusqlite::Result<()> {
    let sql = "UPDATE downloads SET umask = ?, inside = ? WHERE id = ?";
    db.prepare_cached(sql)?.execute(params![options.umask, options.inside, id])?;
    change_details(db, id, |details| {
        if options.publisher.is_known() {
            details.publisher = options.publisher;
        }
        details.follow_link.clone_from(&options.follow_link);
        details.is_update = options.is_update;
    })
}

/// Shortens the list to [`MAX_DOWNLOADS`]. Failed downloads with data make way only for others of their kind, because they count towards
/// the disk limit.
fn remove_oldest(db: &Connection) -> rusqlite::Result<()> {
    let without_data = "DELETE FROM downloads WHERE id IN
        (SELECT id FROM downloads WHERE +state <> 0 AND NOT (state = 2 AND present > 0) ORDER BY id
         LIMIT max(0, (SELECT count(*) FROM downloads) - ?))";
    let with_data = "DELETE FROM downloads WHERE id IN
        (SELECT id FROM downloads WHERE state = 2 AND present > 0 ORDER BY id DESC LIMIT -1 OFFSET ?)";
    for sql in [without_data, with_data] {
        db.prepare_cached(sql)?.execute([i64::try_from(MAX_DOWNLOADS).unwrap_or(i64::MAX)])?;
    }
    Ok(())
}

fn change_details(db: &Connection, id: DownloadId, change: impl FnOnce(&mut DownloadDetails)) -> rusqlite::Result<()> {
    let sql = "SELECT (SELECT details FROM downloads WHERE id = ?)";
    let mut details = decode_details(db.prepare_cached(sql)?.query_row([id], |row| row.get(0))?);
    change(&mut details);
    let changed = serde_json::to_string(&details).ok();
    db.prepare_cached("UPDATE downloads SET details = ? WHERE id = ?")?.execute(params![changed, id]).map(drop)
}

fn decode_details(saved: Option<String>) -> DownloadDetails {
    saved.and_then(|saved| serde_json::from_str(&saved).ok()).unwrap_or_default()
}

/// Reads a row. `None` if its state is unknown.
fn read(row: &Row<'_>) -> rusqlite::Result<Option<Download>> {
    let Some(state) = DownloadState::from_code(row.get(8)?) else {
        return Ok(None);
    };
    Ok(Some(Download {
        id: row.get(0)?,
        target: row.get(1)?,
        root: row.get(2)?,
        destination: decode_path(&row.get::<_, Vec<u8>>(3)?),
        part: decode_path(&row.get::<_, Vec<u8>>(4)?),
        size: row.get::<_, i64>(5)?.cast_unsigned(),
        present: row.get::<_, i64>(6)?.cast_unsigned(),
        overwrite: row.get(7)?,
        state,
        error: row.get(9)?,
        created: row.get(10)?,
        updated: row.get(11)?,
        allow_weak: row.get(12)?,
        hidden: row.get(13)?,
        overhead: row.get::<_, i64>(14)?.cast_unsigned(),
    }))
}
