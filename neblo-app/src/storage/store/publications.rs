//! The publications of this node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use rusqlite::{Connection, OptionalExtension, Params, Row, params};

use super::withdrawals::adopt_key;
use super::{Store, StoreError, encode_path};
use crate::{
    formats::{cbor, metadata::Metadata},
    storage::{
        content::{Attributes, Fingerprint, MAX_ATTRIBUTES, MAX_FILES, Patch, Root},
        deletion::Sighting,
    },
};

/// Most files and folders that a user can publish. The protocol allows more publications.
pub(crate) const MAX_PUBLICATIONS: usize = 10_000;

/// Row id of a publication.
pub(crate) type PublicationRow = i64;

/// One publication.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Publication {
    /// Row id; 0 before it is saved.
    pub row: PublicationRow,
    /// The announced metadata.
    pub metadata: Metadata,
    /// The file or folder.
    pub path: PathBuf,
    /// An earlier path of the same content.
    pub copy: Option<PathBuf>,
    /// Fingerprint when the file was hashed. It is unused for a folder.
    pub fingerprint: Fingerprint,
    /// Cleans the file while it is served.
    pub patch: Option<Patch>,
    /// X25519 secret key, used only for this publication.
    pub secret_key: [u8; 32],
    /// Last day of its announcement, counted from 1970.
    pub expiry_day: u32,
    /// Time of the first save, in seconds since 1970.
    pub created: i64,
    /// Whether it can be served.
    pub state: PublicationState,
    /// Whether it may be announced with fewer than four subgroup members.
    pub allow_weak: bool,
}

impl std::fmt::Debug for Publication {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publication")
            .field("name", &self.metadata.name)
            .field("root", &hex::encode(self.metadata.root))
            .field("path", &self.path)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

/// Whether a publication can be served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PublicationState {
    /// The node announces it while it runs.
    Published,
    /// The source changed or is gone, so it is neither announced nor served.
    SourceLost,
}

impl PublicationState {
    fn code(self) -> u8 {
        match self {
            Self::Published => 1,
            Self::SourceLost => 2,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Some(match code {
            // Earlier versions wrote 0 before the first acknowledgement.
            0 | 1 => Self::Published,
            2 => Self::SourceLost,
            _ => return None,
        })
    }
}

/// One file of a published collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Relative path, as in the manifest.
    pub name: String,
    /// Path on disk.
    pub path: PathBuf,
    /// Root of its content.
    pub root: Root,
    /// Fingerprint of the file on disk when it was hashed.
    pub fingerprint: Fingerprint,
    /// Cleans the file while it is served.
    pub patch: Option<Patch>,
}

impl Entry {
    /// Length of what others get.
    pub(crate) fn len(&self) -> u64 {
        self.patch.map_or(self.fingerprint.len, |patch| patch.len)
    }
}

/// Further columns of a publication. [`Publication`] is frozen, so new ones go here.
#[derive(Debug, Default)]
pub(crate) struct Details {
    /// The user's path without symbolic links.
    pub(crate) real_path: Option<PathBuf>,
    /// Identifies the user's folder.
    pub(crate) place: Option<String>,
    /// The user's choices. Their column is named `upkeep`.
    pub(crate) choices: Option<String>,
    /// The attributes of a folder's files, in the order of their names.
    pub(crate) attributes: Option<Vec<Attributes>>,
    /// The ctime of each file when it was hashed, in the same order.
    pub(crate) change_times: Option<Vec<i64>>,
    /// Lets keepers hold a copy.
    pub(crate) lease: Option<String>,
    pub(crate) sighting: Option<Sighting>,
}

/// Some [`Details`] as the database has them. Each is `None` if it cannot be read, and `Some(None)` if it is empty.
#[derive(Debug, Default)]
pub(crate) struct SavedDetails {
    pub(crate) choices: Option<Option<String>>,
    pub(crate) place: Option<Option<String>>,
    pub(crate) lease: Option<Option<String>>,
    /// The user's file or folder, if the publication is a cleaned copy of it.
    pub(crate) original: Option<Option<PathBuf>>,
}

/// Longest encoding of the ctimes of all files in a publication. Each takes at most 9 bytes.
const MAX_CHANGE_TIMES: usize = 9 * MAX_FILES + 16;

const COLUMNS: &str =
    "id, metadata, path, mtime_ns, disk_len, secret_key, expiry_day, created, state, allow_weak, copy, patch";
const ENTRY_COLUMNS: &str = "name, path, root, len, mtime_ns, patch, patched_len";

impl Store {
    #[cfg(test)]
    pub(crate) fn put_publication(
        &self,
        publication: &Publication,
        entries: &[Entry],
    ) -> Result<PublicationRow, StoreError> {
        self.put_with_details(publication, entries, &Details::default())
    }

    /// Saves a publication with the files of its collection (none for a file). It replaces the row with the same id. Returns the row id.
    ///
    /// Its details are in the same transaction, so no crash can lose a choice for privacy.
    pub(crate) fn put_with_details(
        &self,
        publication: &Publication,
        entries: &[Entry],
        details: &Details,
    ) -> Result<PublicationRow, StoreError> {
        let metadata = publication.metadata.encode().map_err(|_| self.row_error("publication"))?;
        let attributes = details.attributes.as_ref().and_then(|all| cbor::encode(all, MAX_ATTRIBUTES).ok());
        let change_times = details.change_times.as_ref().and_then(|all| cbor::encode(all, MAX_CHANGE_TIMES).ok());
        let saved = self.write(|tx| {
            if publication.row == 0 && is_full(tx)? {
                return Ok(None);
            }
            adopt_key(tx, publication)?;
            tx.prepare_cached("DELETE FROM publications WHERE id = ?")?.execute([publication.row])?;
            tx.prepare_cached(
                "INSERT INTO publications (id, root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created,
                     state, allow_weak, copy, real_path, place, upkeep, attributes, change_times, lease, sighting, patch, name)
                 VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            )?.execute(
                params![
                    (publication.row != 0).then_some(publication.row),
                    &publication.metadata.root[..],
                    self.encode_source(&publication.path),
                    publication.fingerprint.mtime_ns,
                    publication.fingerprint.len.cast_signed(),
                    metadata,
                    &publication.secret_key[..],
                    publication.expiry_day,
                    if publication.created == 0 { self.unix_now() } else { publication.created },
                    publication.state.code(),
                    publication.allow_weak,
                    publication.copy.as_deref().map(|path| self.encode_source(path)),
                    details.real_path.as_deref().map(encode_path),
                    details.place,
                    details.choices,
                    attributes,
                    change_times,
                    details.lease,
                    details.sighting.as_ref().map(encode_sighting),
                    publication.patch.map(|patch| patch.id),
                    publication.metadata.name,
                ],
            )?;
            let row = tx.last_insert_rowid();
            let mut insert = tx.prepare_cached(
                "INSERT INTO collection_entries (publication, name, path, root, len, mtime_ns, patch, patched_len)
                 VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            )?;
            for entry in entries {
                insert.execute(params![
                    row,
                    entry.name,
                    self.encode_source(&entry.path),
                    &entry.root[..],
                    entry.fingerprint.len.cast_signed(),
                    entry.fingerprint.mtime_ns,
                    entry.patch.map(|patch| patch.id),
                    entry.patch.map(|patch| patch.len.cast_signed()),
                ])?;
            }
            Ok(Some(row))
        });
        saved?.ok_or(StoreError::TooMany { what: "publications", max: MAX_PUBLICATIONS })
    }

    /// Returns the earlier path of this content and deletes it from the row, so that it is tried only once.
    pub(crate) fn take_copy(&self, row: PublicationRow) -> Result<Option<PathBuf>, StoreError> {
        let taken: Option<Option<Vec<u8>>> = self.write(|tx| {
            let copy = tx.query_row("SELECT copy FROM publications WHERE id = ?", [row], |row| row.get(0));
            tx.execute("UPDATE publications SET copy = NULL WHERE id = ?", [row])?;
            copy.optional()
        })?;
        Ok(taken.flatten().map(|path| self.decode_source(&path)))
    }

    /// All publications, oldest first.
    pub(crate) fn publications(&self) -> Result<Vec<Publication>, StoreError> {
        self.select_publications("", [])
    }

    /// The row ids of all publications.
    pub(crate) fn list_publication_rows(&self) -> Result<Vec<PublicationRow>, StoreError> {
        self.read(|db| db.prepare("SELECT id FROM publications")?.query_map([], |row| row.get(0))?.collect())
    }

    /// One publication.
    pub(crate) fn publication(&self, row: PublicationRow) -> Result<Option<Publication>, StoreError> {
        Ok(self.select_publications("WHERE id = ?", [row])?.pop())
    }

    /// All publications of a root, oldest first. They have the same content but different names.
    pub(crate) fn publications_of(&self, root: &Root) -> Result<Vec<Publication>, StoreError> {
        self.select_publications("WHERE root = ?", [&root[..]])
    }

    /// The publications of a root under one name, oldest first.
    pub(crate) fn publications_named(&self, root: &Root, name: &str) -> Result<Vec<Publication>, StoreError> {
        let condition = "WHERE id IN (SELECT id FROM publications WHERE root = ?1 AND name = ?2
                         UNION ALL SELECT id FROM publications WHERE root = ?1 AND name IS NULL)";
        let mut found = self.select_publications(condition, params![&root[..], name])?;
        found.retain(|it| it.metadata.name == name);
        Ok(found)
    }

    /// All publications of the user's file or folder, oldest first. Cleaned copies count, and so do other spellings of the path.
    pub(crate) fn versions_of(&self, path: &Path, real_path: &Path) -> Result<Vec<Publication>, StoreError> {
        let plain: PathBuf = path.components().collect();
        let paths = [real_path, &plain, &plain.join("")].map(encode_path);
        self.select_publications("WHERE real_path = ?1 OR path IN (?2, ?3) OR original IN (?2, ?3)", paths)
    }

    /// The user's file or folder, if the publication is a cleaned copy of it.
    pub(crate) fn publication_original(&self, row: PublicationRow) -> Result<Option<PathBuf>, StoreError> {
        let saved: Option<Vec<u8>> = self.read_value("SELECT original FROM publications WHERE id = ?", [row])?;
        Ok(saved.map(|path| self.decode_source(&path)))
    }

    /// The ctime of each file when it was hashed, in the order of their names. Earlier releases saved none.
    pub(crate) fn change_times(&self, row: PublicationRow) -> Result<Vec<i64>, StoreError> {
        let saved: Option<Vec<u8>> = self.read_value("SELECT change_times FROM publications WHERE id = ?", [row])?;
        Ok(saved.and_then(|bytes| cbor::decode(&bytes, MAX_CHANGE_TIMES).ok()).unwrap_or_default())
    }

    pub(crate) fn set_change_times(&self, row: PublicationRow, times: &[i64]) -> Result<(), StoreError> {
        let bytes = cbor::encode(&times, MAX_CHANGE_TIMES).map_err(|_| self.row_error("list of dates"))?;
        self.execute("UPDATE publications SET change_times = ? WHERE id = ?", params![bytes, row]).map(drop)
    }

    /// Reads the publications that meet an SQL condition, oldest first.
    fn select_publications(&self, condition: &str, parameters: impl Params) -> Result<Vec<Publication>, StoreError> {
        let rows = self.read(|db| {
            db.prepare_cached(&format!("SELECT {COLUMNS} FROM publications {condition} ORDER BY created, id"))?
                .query_map(parameters, read_columns)?
                .collect::<rusqlite::Result<Vec<_>>>()
        })?;
        rows.into_iter().map(|columns| self.decode_publication(columns)).collect()
    }

    /// The files of a collection, sorted by name; none for a file.
    pub(crate) fn entries(&self, row: PublicationRow) -> Result<Vec<Entry>, StoreError> {
        self.read(|db| {
            db.prepare_cached(&format!(
                "SELECT {ENTRY_COLUMNS} FROM collection_entries WHERE publication = ? ORDER BY name"
            ))?
            .query_map([row], |row| self.read_entry(row))?
            .collect()
        })
    }

    /// The first file of a collection with this content whose name comes after `after`.
    pub(crate) fn next_entry_of(
        &self,
        row: PublicationRow,
        root: &Root,
        after: &str,
    ) -> Result<Option<Entry>, StoreError> {
        self.read(|db| {
            // Without `INDEXED BY`, SQLite takes the order from the primary key and reads the whole folder for each file.
            let sql = format!(
                "SELECT {ENTRY_COLUMNS} FROM collection_entries INDEXED BY entries_by_root
                 WHERE root = ? AND publication = ? AND name > ? ORDER BY name LIMIT 1"
            );
            db.prepare_cached(&sql)?.query_row(params![&root[..], row, after], |row| self.read_entry(row)).optional()
        })
    }

    /// The attributes of a collection's files, in the order of their names. Earlier versions did not save them.
    pub(crate) fn attributes(&self, row: PublicationRow) -> Result<Option<Vec<Attributes>>, StoreError> {
        let saved: Option<Vec<u8>> = self.read_value("SELECT attributes FROM publications WHERE id = ?", [row])?;
        Ok(saved.and_then(|bytes| cbor::decode(&bytes, MAX_ATTRIBUTES).ok()))
    }

    /// Saves them.
    pub(crate) fn set_attributes(&self, row: PublicationRow, attributes: &[Attributes]) -> Result<(), StoreError> {
        let bytes = cbor::encode(&attributes, MAX_ATTRIBUTES).map_err(|_| self.row_error("list of dates"))?;
        self.execute("UPDATE publications SET attributes = ? WHERE id = ?", params![bytes, row]).map(drop)
    }

    /// Saves the new dates of a source whose bytes are unchanged: of the file, or of these `entries` of a folder.
    pub(crate) fn set_touched(&self, row: PublicationRow, mtime_ns: i64, entries: &[Entry]) -> Result<(), StoreError> {
        self.write(|tx| {
            tx.execute("UPDATE publications SET mtime_ns = ? WHERE id = ?", [mtime_ns, row])?;
            let mut update =
                tx.prepare("UPDATE collection_entries SET mtime_ns = ? WHERE publication = ? AND name = ?")?;
            for entry in entries {
                update.execute(params![entry.fingerprint.mtime_ns, row, entry.name])?;
            }
            Ok(())
        })
    }

    /// Reads the details that a publication's record needs, with one query.
    pub(crate) fn read_details(&self, row: PublicationRow) -> Result<SavedDetails, StoreError> {
        let read = |row: &Row<'_>| {
            let original = row.get::<_, Option<Vec<u8>>>(3).ok();
            Ok(SavedDetails {
                choices: row.get(0).ok(),
                place: row.get(1).ok(),
                lease: row.get(2).ok(),
                original: original.map(|saved| saved.map(|path| self.decode_source(&path))),
            })
        };
        // A row that is gone has no details, like one of an early release.
        let sql = "SELECT upkeep, place, lease, original FROM (SELECT ? AS id) LEFT JOIN publications USING (id)";
        self.read(|db| db.prepare_cached(sql)?.query_row([row], read))
    }

    /// Says where the node has last seen the user's files. `None` if it has saved nothing readable.
    pub(crate) fn sighting(&self, row: PublicationRow) -> Result<Option<Sighting>, StoreError> {
        let saved: Option<String> = self.read_value("SELECT sighting FROM publications WHERE id = ?", [row])?;
        Ok(saved.and_then(|saved| serde_json::from_str(&saved).ok()))
    }

    /// Saves that. If a power cut undoes it, the node looks again.
    pub(crate) fn set_sighting(&self, row: PublicationRow, sighting: &Sighting) -> Result<(), StoreError> {
        let sql = "UPDATE publications SET sighting = ? WHERE id = ?";
        self.write_lazily(|tx| tx.execute(sql, params![encode_sighting(sighting), row]).map(drop))
    }

    /// Saves the key, the state, the choices and the lease of a publication.
    pub(crate) fn update_publication(
        &self,
        publication: &Publication,
        choices: &str,
        lease: Option<String>,
    ) -> Result<(), StoreError> {
        let Publication { row, secret_key, expiry_day, state, .. } = publication;
        let sql =
            "UPDATE publications SET secret_key = ?, expiry_day = ?, state = ?, upkeep = ?, lease = ? WHERE id = ?";
        self.write(|tx| {
            adopt_key(tx, publication)?;
            let values = params![&secret_key[..], expiry_day, state.code(), choices, lease, row];
            tx.prepare_cached(sql)?.execute(values).map(drop)
        })
    }

    /// Deletes a publication with its entries. Returns whether it existed.
    pub(crate) fn remove_publication(&self, row: PublicationRow) -> Result<bool, StoreError> {
        let removed = self.execute("DELETE FROM publications WHERE id = ?", [row])?;
        self.wipe()?;
        Ok(removed)
    }

    /// The roots of a publication and its files, and the ids of their patches.
    pub(crate) fn roots_of(&self, row: PublicationRow) -> Result<BTreeSet<Root>, StoreError> {
        self.read(|db| {
            db.prepare_cached(
                "SELECT root FROM publications WHERE id = ?1
                 UNION ALL SELECT root FROM collection_entries WHERE publication = ?1
                 UNION ALL SELECT patch FROM publications WHERE id = ?1 AND patch IS NOT NULL
                 UNION ALL SELECT patch FROM collection_entries WHERE publication = ?1 AND patch IS NOT NULL",
            )?
            .query_map([row], |row| row.get(0))?
            .collect()
        })
    }

    /// Keeps those of `roots` that no publication needs. Unlike [`Store::roots_in_use`], it does not read all publications.
    pub(crate) fn retain_unused(&self, roots: &mut BTreeSet<Root>) -> Result<(), StoreError> {
        self.read(|db| {
            let mut is_used = db.prepare_cached(
                "SELECT EXISTS (SELECT 1 FROM publications WHERE root = ?1)
                     OR EXISTS (SELECT 1 FROM collection_entries WHERE root = ?1)
                     OR EXISTS (SELECT 1 FROM publications WHERE patch = ?1)
                     OR EXISTS (SELECT 1 FROM collection_entries WHERE patch = ?1)",
            )?;
            for root in roots.clone() {
                if is_used.query_row([&root[..]], |row| row.get(0))? {
                    roots.remove(&root);
                }
            }
            Ok(())
        })
    }

    /// The roots of all publications and their files, and the ids of their patches. The node needs what it has saved under those.
    pub(crate) fn roots_in_use(&self) -> Result<BTreeSet<Root>, StoreError> {
        self.read(|db| {
            db.prepare(
                "SELECT root FROM publications UNION SELECT root FROM collection_entries
                 UNION SELECT patch FROM publications WHERE patch IS NOT NULL
                 UNION SELECT patch FROM collection_entries WHERE patch IS NOT NULL",
            )?
            .query_map([], |row| row.get(0))?
            .collect()
        })
    }

    fn read_entry(&self, row: &Row<'_>) -> rusqlite::Result<Entry> {
        let patch = match row.get(5)? {
            Some(id) => Some(Patch { id, len: row.get::<_, i64>(6)?.cast_unsigned() }),
            None => None,
        };
        Ok(Entry {
            patch,
            name: row.get(0)?,
            path: self.decode_source(&row.get::<_, Vec<u8>>(1)?),
            root: row.get(2)?,
            fingerprint: Fingerprint { len: row.get::<_, i64>(3)?.cast_unsigned(), mtime_ns: row.get(4)? },
        })
    }

    fn decode_publication(&self, columns: Columns) -> Result<Publication, StoreError> {
        let damaged = || self.row_error("publication");
        let metadata = Metadata::decode(&columns.metadata).map_err(|_| damaged())?;
        Ok(Publication {
            row: columns.row,
            patch: columns.patch.map(|id| Patch { id, len: metadata.len }),
            metadata,
            path: self.decode_source(&columns.path),
            copy: columns.copy.map(|path| self.decode_source(&path)),
            fingerprint: columns.fingerprint,
            secret_key: columns.secret_key,
            expiry_day: columns.expiry_day,
            created: columns.created,
            state: PublicationState::from_code(columns.state).ok_or_else(damaged)?,
            allow_weak: columns.allow_weak,
        })
    }
}

fn is_full(db: &Connection) -> rusqlite::Result<bool> {
    let reaches_limit = |sql| -> rusqlite::Result<bool> {
        let count: Option<i64> = db.prepare_cached(sql)?.query_row([], |row| row.get(0))?;
        Ok(count.is_some_and(|count| count >= MAX_PUBLICATIONS as i64))
    };
    // Counting reads all rows. The range of their ids mostly shows that there is room.
    Ok(reaches_limit("SELECT (SELECT max(id) FROM publications) - (SELECT min(id) FROM publications) + 1")?
        && reaches_limit("SELECT count(*) FROM publications")?)
}

/// A publication as in the database.
struct Columns {
    row: PublicationRow,
    metadata: Vec<u8>,
    path: Vec<u8>,
    copy: Option<Vec<u8>>,
    patch: Option<Root>,
    fingerprint: Fingerprint,
    secret_key: [u8; 32],
    expiry_day: u32,
    created: i64,
    state: u8,
    allow_weak: bool,
}

fn read_columns(row: &Row<'_>) -> rusqlite::Result<Columns> {
    Ok(Columns {
        row: row.get(0)?,
        metadata: row.get(1)?,
        path: row.get(2)?,
        fingerprint: Fingerprint { mtime_ns: row.get(3)?, len: row.get::<_, i64>(4)?.cast_unsigned() },
        secret_key: row.get(5)?,
        expiry_day: row.get(6)?,
        created: row.get(7)?,
        state: row.get(8)?,
        allow_weak: row.get(9)?,
        copy: row.get(10)?,
        patch: row.get(11)?,
    })
}

fn encode_sighting(sighting: &Sighting) -> String {
    // Writing such a struct never fails.
    serde_json::to_string(sighting).unwrap_or_default()
}
