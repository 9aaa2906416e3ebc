//! The node's own copies in its data directory. The database names them by relative paths, so the directory works wherever it lies.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use rusqlite::{Connection, params};

use super::{Store, StoreError, decode_path, encode_path};

/// Name of their folder.
const FOLDER: &str = "copies";
/// Ends the name of a folder's previews.
pub(crate) const PREVIEWS_ENDING: &str = ".previews";

impl Store {
    pub(crate) fn locate_copies(&self) -> PathBuf {
        self.path().with_file_name(FOLDER)
    }

    /// Encodes the path of a copy, or of a user's file.
    pub(super) fn encode_source(&self, path: &Path) -> Vec<u8> {
        match path.strip_prefix(self.locate_copies()) {
            Ok(inside) => encode_relative(inside),
            Err(_) => encode_path(path),
        }
    }

    pub(super) fn decode_source(&self, saved: &[u8]) -> PathBuf {
        let path = decode_path(saved);
        match path.strip_prefix(FOLDER) {
            Ok(inside) => self.locate_copies().join(inside.components().collect::<PathBuf>()),
            Err(_) => path,
        }
    }

    /// Records an entry of that folder before it is made. The node deletes no other.
    ///
    /// A power cut may undo this until the copy is published. The copy then counts as unknown, and stays.
    pub(crate) fn add_copy(&self, name: &str) -> Result<(), StoreError> {
        self.write_lazily(|tx| tx.execute("INSERT OR IGNORE INTO copies VALUES (?)", [name]).map(drop))
    }

    pub(crate) fn list_copies(&self) -> Result<BTreeSet<String>, StoreError> {
        self.read(|db| db.prepare("SELECT name FROM copies")?.query_map([], |row| row.get(0))?.collect())
    }

    /// Whether [`add_copy`](Self::add_copy) has recorded an entry.
    pub(crate) fn has_made_copy(&self, name: &str) -> Result<bool, StoreError> {
        Ok(self.read_value::<bool>("SELECT TRUE FROM copies WHERE name = ?", [name])?.is_some())
    }

    /// Whether any publication has its source, or its earlier one, at or below an entry.
    pub(crate) fn is_copy_used(&self, name: &str) -> Result<bool, StoreError> {
        let sql = "SELECT TRUE FROM publications
                   WHERE path = ?1 OR path >= ?2 AND path < ?3 OR copy = ?1 OR copy >= ?2 AND copy < ?3";
        let entry = self.locate_copies().join(name);
        // Up to schema 14, a user could publish a copy by its whole path, which has stayed as it was.
        for (path, separator) in [(self.encode_source(&entry), b'/'), (encode_path(&entry), MAIN_SEPARATOR as u8)] {
            let [first, end] = [separator, separator.saturating_add(1)].map(|byte| [&path[..], &[byte]].concat());
            if self.read_value::<bool>(sql, [path, first, end])?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn forget_copies(&self, names: &[String]) -> Result<(), StoreError> {
        let sql = "DELETE FROM copies WHERE name = ?";
        self.write_lazily(|tx| names.iter().try_for_each(|name| tx.prepare_cached(sql)?.execute([name]).map(drop)))
    }
}

/// Encodes a path below the folder of copies, with the separator that all systems read.
fn encode_relative(inside: &Path) -> Vec<u8> {
    let parts: Vec<_> = [OsStr::new(FOLDER)].into_iter().chain(inside).map(OsStr::as_encoded_bytes).collect();
    parts.join(&b'/')
}

/// Whether a node has chosen this name for an entry of its folder of copies.
fn is_name_of_copy(name: &str) -> bool {
    let is_hex = |text: &str, len| text.len() == len && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex(name, 16)
        || name.strip_suffix(PREVIEWS_ENDING).is_some_and(|root| is_hex(root, 64))
        || name.strip_prefix(".tmp").is_some_and(|random| random.len() == 6)
}

/// Finds the part below the folder of copies in a path of schema 14. The directory may have moved since, so only the names can tell.
fn find_inside(saved: &[u8]) -> Option<PathBuf> {
    let path = decode_path(saved);
    let parts: Vec<_> = path.iter().collect();
    let folder = parts
        .array_windows()
        .position(|[folder, name]| *folder == FOLDER && name.to_str().is_some_and(is_name_of_copy))?;
    Some(parts.into_iter().skip(folder.saturating_add(1)).collect())
}

/// Migrates from schema 14, which names the copies by the path of the data directory at their time.
pub(super) fn make_paths_relative(db: &Connection) -> rusqlite::Result<()> {
    // Of a user's own file, the database has the real path too. Only the original of a cleaned copy shares it.
    let columns =
        [("path", "real_path IS NULL OR original NOT NULL"), ("original", "real_path IS NULL"), ("copy", "TRUE")];
    for (column, may_be_copy) in columns {
        let sql = format!("SELECT id, {column} FROM publications WHERE {column} NOT NULL AND ({may_be_copy})");
        let rows: Vec<(i64, Vec<u8>)> =
            db.prepare(&sql)?.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?;
        for (row, saved) in rows {
            let Some(inside) = find_inside(&saved) else { continue };
            let sql = format!("UPDATE publications SET {column} = ? WHERE id = ?");
            db.execute(&sql, params![encode_relative(&inside), row])?;
            db.execute("INSERT OR IGNORE INTO copies VALUES (?)", [inside.iter().next().and_then(OsStr::to_str)])?;
            if column == "path" {
                make_entries_relative(db, row)?;
            }
        }
    }
    Ok(())
}

fn make_entries_relative(db: &Connection, row: i64) -> rusqlite::Result<()> {
    let mut select = db.prepare_cached("SELECT name, path FROM collection_entries WHERE publication = ?")?;
    let entries: Vec<(String, Vec<u8>)> = select.query_map([row], |row| row.try_into())?.collect::<Result<_, _>>()?;
    let mut update = db.prepare_cached("UPDATE collection_entries SET path = ? WHERE publication = ? AND name = ?")?;
    for (name, saved) in entries {
        if let Some(inside) = find_inside(&saved) {
            update.execute(params![encode_relative(&inside), row, name])?;
        }
    }
    Ok(())
}

#[cfg(all(test, unix))]
mod tests {
    use super::super::{FILE_NAME, schema::MIGRATIONS};
    use super::*;
    use crate::formats::metadata::Metadata;

    #[test]
    fn a_database_has_another_mark_after_a_move_but_not_behind_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let [first, link, moved] = ["first", "link", "moved"].map(|name| dir.path().join(name));
        let read_mark = |folder: &Path| Store::open(folder).unwrap().mark().to_owned();
        std::fs::create_dir(&first).unwrap();
        let mark = read_mark(&first);
        std::os::unix::fs::symlink(&first, &link).unwrap();
        assert_eq!(read_mark(&link), mark);
        std::fs::rename(&first, &moved).unwrap();
        assert_ne!(read_mark(&moved), mark);
    }

    #[test]
    fn a_directory_that_has_moved_under_schema_14_finds_its_copies() {
        let dir = tempfile::tempdir().unwrap();
        let db = Connection::open(dir.path().join(FILE_NAME)).unwrap();
        MIGRATIONS[..14].iter().for_each(|step| db.execute_batch(step).unwrap());
        db.pragma_update(None, "user_version", 14).unwrap();
        let own = "/home/ann/copies/0123456789abcdef/notes";
        let rows = [
            ("/old/copies/neblo/copies/.tmpAb12Cd", None, None),
            ("data/copies/00112233445566ff/album", None, None),
            ("/old/copies/aabbccddeeff0011/files/notes", Some(own), Some(own)),
            (own, None, Some(own)),
        ];
        let metadata = Metadata::file("a".into(), [0; 32], 1).encode().unwrap();
        for (path, original, real_path) in rows {
            let sql = "INSERT INTO publications (root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created, state, original, real_path)
                       VALUES (zeroblob(32), ?, 0, 1, ?, zeroblob(32), 0, 0, 1, ?, ?)";
            let values = params![path.as_bytes(), metadata, original.map(str::as_bytes), real_path.map(str::as_bytes)];
            db.execute(sql, values).unwrap();
        }
        let entry = b"data/copies/00112233445566ff/album/a";
        db.execute("INSERT INTO collection_entries VALUES (2, 'a', ?, zeroblob(32), 1, 0)", [&entry[..]]).unwrap();
        drop(db);

        let store = Store::open(dir.path()).unwrap();
        let copies = dir.path().join("copies");
        let paths: Vec<_> = store.publications().unwrap().into_iter().map(|it| it.path).collect();
        let expected = [".tmpAb12Cd", "00112233445566ff/album", "aabbccddeeff0011/files/notes", own];
        assert_eq!(paths, expected.map(|path| copies.join(path)));
        assert_eq!(store.entries(2).unwrap()[0].path, copies.join("00112233445566ff/album/a"));
        assert_eq!(store.publication_original(3).unwrap().unwrap(), Path::new(own));
        assert_eq!(
            Vec::from_iter(store.list_copies().unwrap()),
            [".tmpAb12Cd", "00112233445566ff", "aabbccddeeff0011"]
        );
    }
}
