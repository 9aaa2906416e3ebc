//! The database schema and its migrations.

use std::path::Path;

use rusqlite::{Connection, TransactionBehavior};

use super::{StoreError, convert_error, copies::make_paths_relative};

/// Each step migrates from the `user_version` of its index to the next. New steps go at the end.
pub(super) const MIGRATIONS: &[&str] = &[
    "
    CREATE TABLE publications (
        id INTEGER PRIMARY KEY,
        root BLOB NOT NULL UNIQUE CHECK (length(root) = 32),
        path BLOB NOT NULL,
        mtime_ns INTEGER NOT NULL,
        inode INTEGER NOT NULL,
        disk_len INTEGER NOT NULL,
        metadata BLOB NOT NULL,
        secret_key BLOB NOT NULL CHECK (length(secret_key) = 32),
        expiry_day INTEGER NOT NULL,
        created INTEGER NOT NULL,
        state INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE collection_entries (
        publication INTEGER NOT NULL REFERENCES publications (id) ON DELETE CASCADE,
        name TEXT NOT NULL,
        path BLOB NOT NULL,
        root BLOB NOT NULL CHECK (length(root) = 32),
        len INTEGER NOT NULL,
        mtime_ns INTEGER NOT NULL,
        inode INTEGER NOT NULL,
        PRIMARY KEY (publication, name)
    ) STRICT, WITHOUT ROWID;
    CREATE TABLE downloads (
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        target TEXT NOT NULL,
        root BLOB NOT NULL CHECK (length(root) = 32),
        destination BLOB NOT NULL,
        part BLOB NOT NULL,
        size INTEGER NOT NULL,
        present INTEGER NOT NULL,
        overwrite INTEGER NOT NULL,
        state INTEGER NOT NULL,
        error TEXT,
        created INTEGER NOT NULL,
        updated INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE settings (key TEXT PRIMARY KEY, value TEXT NOT NULL) STRICT, WITHOUT ROWID;
",
    // Whether the user accepted weak anonymity. Earlier versions kept this as a setting of each publication.
    "
    ALTER TABLE downloads ADD COLUMN allow_weak INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE publications ADD COLUMN allow_weak INTEGER NOT NULL DEFAULT 0;
    UPDATE publications SET allow_weak = 1
        WHERE 'weak/' || lower(hex(root)) IN (SELECT key FROM settings WHERE value = '1');
    DELETE FROM settings WHERE key LIKE 'weak/%';
",
    "
    ALTER TABLE publications DROP COLUMN inode;
    ALTER TABLE collection_entries DROP COLUMN inode;
",
    // An earlier path of the same content.
    "ALTER TABLE publications ADD COLUMN copy BLOB;",
    // Allows several names for one content. SQLite cannot drop a constraint, so both tables are copied. The files go
    // first, because deleting a publication deletes its files.
    "
    CREATE TABLE offers (
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        root BLOB NOT NULL CHECK (length(root) = 32),
        path BLOB NOT NULL,
        mtime_ns INTEGER NOT NULL,
        disk_len INTEGER NOT NULL,
        metadata BLOB NOT NULL,
        secret_key BLOB NOT NULL CHECK (length(secret_key) = 32),
        expiry_day INTEGER NOT NULL,
        created INTEGER NOT NULL,
        state INTEGER NOT NULL,
        allow_weak INTEGER NOT NULL DEFAULT 0,
        copy BLOB
    ) STRICT;
    CREATE TABLE files (
        publication INTEGER NOT NULL REFERENCES offers (id) ON DELETE CASCADE,
        name TEXT NOT NULL,
        path BLOB NOT NULL,
        root BLOB NOT NULL CHECK (length(root) = 32),
        len INTEGER NOT NULL,
        mtime_ns INTEGER NOT NULL,
        PRIMARY KEY (publication, name)
    ) STRICT, WITHOUT ROWID;
    INSERT INTO offers (id, root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created, state, allow_weak, copy)
        SELECT id, root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created, state, allow_weak, copy FROM publications;
    INSERT INTO files (publication, name, path, root, len, mtime_ns)
        SELECT publication, name, path, root, len, mtime_ns FROM collection_entries;
    DROP TABLE collection_entries;
    DROP TABLE publications;
    ALTER TABLE offers RENAME TO publications;
    ALTER TABLE files RENAME TO collection_entries;
    CREATE INDEX publications_by_root ON publications (root);
    CREATE INDEX entries_by_root ON collection_entries (publication, root);
",
    // Whether to fetch a folder's hidden files.
    "ALTER TABLE downloads ADD COLUMN hidden INTEGER NOT NULL DEFAULT 0;",
    // Tells quickly whether any folder has a file with some content.
    "
    DROP INDEX entries_by_root;
    CREATE INDEX entries_by_root ON collection_entries (root, publication);
",
    // Finds earlier versions of a published file.
    "CREATE INDEX publications_by_path ON publications (path);",
    // Disk space that a folder takes besides the bytes of its files.
    "ALTER TABLE downloads ADD COLUMN overhead INTEGER NOT NULL DEFAULT 0;",
    // Identifies the folder of a download or a publication, because another drive may have its path later. New files get
    // the mode that their user wants.
    "
    ALTER TABLE downloads ADD COLUMN place TEXT;
    ALTER TABLE downloads ADD COLUMN umask INTEGER;
    ALTER TABLE publications ADD COLUMN place TEXT;
    -- Dates and executable bits of a folder's files.
    ALTER TABLE publications ADD COLUMN attributes BLOB;
",
    "
    -- The place of a download in a published folder, if it is only a part of one.
    ALTER TABLE downloads ADD COLUMN inside TEXT;
    -- What the node needs to publish a source again.
    ALTER TABLE publications ADD COLUMN upkeep TEXT;
",
    "
    -- The link that a download follows, and the files that it has written.
    ALTER TABLE downloads ADD COLUMN follow TEXT;
    ALTER TABLE downloads ADD COLUMN written BLOB;
    -- The user's file or folder, if the publication is a cleaned copy of it.
    ALTER TABLE publications ADD COLUMN original BLOB;
    -- The user's path without symbolic links.
    ALTER TABLE publications ADD COLUMN real_path BLOB;
    -- The ctime of each file when it was hashed.
    ALTER TABLE publications ADD COLUMN change_times BLOB;
    CREATE INDEX publications_by_original ON publications (original);
    CREATE INDEX publications_by_real_path ON publications (real_path);
    -- Rows that a leader may still list. `owner` is the secret key of their publication.
    CREATE TABLE withdrawals (
        id INTEGER PRIMARY KEY,
        secret_key BLOB NOT NULL UNIQUE CHECK (length(secret_key) = 32),
        owner BLOB NOT NULL,
        expiry_day INTEGER NOT NULL,
        allow_weak INTEGER NOT NULL
    ) STRICT;
",
    "
    -- The key with which its publisher lets keepers hold a copy, and the keepers that have one.
    ALTER TABLE publications ADD COLUMN lease TEXT;
    CREATE TABLE revocations (lease BLOB PRIMARY KEY, last_day INTEGER NOT NULL, signed BLOB NOT NULL) STRICT, WITHOUT ROWID;
    -- The copies that this node keeps for others. `payload` is the publisher's row with the latest lease.
    CREATE TABLE kept_copies (
        key BLOB NOT NULL CHECK (length(key) = 32),
        serial INTEGER NOT NULL,
        root BLOB NOT NULL CHECK (length(root) = 32),
        is_folder INTEGER NOT NULL,
        last_day INTEGER NOT NULL,
        space INTEGER NOT NULL,
        state INTEGER NOT NULL,
        admitted INTEGER NOT NULL,
        checked_day INTEGER NOT NULL,
        payload BLOB NOT NULL,
        PRIMARY KEY (key, serial)
    ) STRICT;
    CREATE TABLE refused_copies (key BLOB NOT NULL, root BLOB NOT NULL, name TEXT NOT NULL, PRIMARY KEY (key, root)) STRICT;
",
    // The same records as in the kept folder, whose disk may be missing. The keeper moves the rows of `kept_copies` here.
    "CREATE TABLE kept_records (lease BLOB PRIMARY KEY, record BLOB NOT NULL) STRICT;",
    "
    -- What connects a download with other versions of its content.
    ALTER TABLE downloads ADD COLUMN details TEXT;
    -- The drives on which the node has last seen the user's files.
    ALTER TABLE publications ADD COLUMN sighting TEXT;
    -- The entries of `copies/` that this database has made.
    CREATE TABLE copies (name TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
    -- The patch through which a file is served, and the length that it then has.
    ALTER TABLE publications ADD COLUMN patch BLOB;
    ALTER TABLE collection_entries ADD COLUMN patch BLOB;
    ALTER TABLE collection_entries ADD COLUMN patched_len INTEGER;
    CREATE INDEX publications_by_patch ON publications (patch) WHERE patch IS NOT NULL;
    CREATE INDEX entries_by_patch ON collection_entries (patch) WHERE patch IS NOT NULL;
",
    "
    -- With these, a download reads no other downloads, and no publications.
    CREATE INDEX downloads_by_destination ON downloads (destination);
    CREATE INDEX downloads_by_root ON downloads (root);
    CREATE INDEX downloads_by_state ON downloads (state);
    CREATE INDEX publications_by_source ON publications (coalesce(real_path, original, path));
",
    "
    -- With these, work on one publication reads no others. Earlier rows have their name only in their metadata.
    ALTER TABLE publications ADD COLUMN name TEXT;
    DROP INDEX publications_by_root;
    CREATE INDEX publications_by_root ON publications (root, name);
    CREATE INDEX publications_by_copy ON publications (copy) WHERE copy IS NOT NULL;
    CREATE INDEX withdrawals_by_owner ON withdrawals (owner);
    -- The revocations that travel as posts. Earlier releases kept all of them in one setting.
    CREATE TABLE posted_revocations (digits TEXT PRIMARY KEY, state TEXT NOT NULL) STRICT;
    INSERT OR IGNORE INTO posted_revocations SELECT key, value
        FROM json_each((SELECT value FROM settings WHERE key = 'revocations for a batch' AND json_valid(value)));
    DELETE FROM settings WHERE key = 'revocations for a batch' AND json_valid(value);
",
];

/// The first schema that names the node's own copies by relative paths.
const RELATIVE_PATHS: u32 = 15;

/// Checks an opened database and migrates its schema.
pub(super) fn prepare(connection: &mut Connection, path: &Path) -> Result<(), StoreError> {
    let convert = |e| convert_error(path, e);
    connection.pragma_update(None, "synchronous", "FULL").map_err(convert)?;
    // Otherwise, macOS leaves a commit in the cache of the disk.
    connection.pragma_update(None, "fullfsync", true).map_err(convert)?;
    connection.pragma_update(None, "foreign_keys", true).map_err(convert)?;
    // Deleted data is overwritten.
    connection.pragma_update(None, "secure_delete", true).map_err(convert)?;
    connection.pragma_update(None, "trusted_schema", false).map_err(convert)?;
    // Temporary files would hold names and paths. A read-only system may have no place for them.
    connection.pragma_update(None, "temp_store", "MEMORY").map_err(convert)?;
    let report: String = connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0)).map_err(convert)?;
    if report != "ok" {
        return Err(StoreError::Corrupt { path: path.to_owned(), what: report });
    }
    migrate(connection, path)
}

fn migrate(connection: &mut Connection, path: &Path) -> Result<(), StoreError> {
    let convert = |e| convert_error(path, e);
    let known = u32::try_from(MIGRATIONS.len()).unwrap_or(u32::MAX);
    let found: u32 = connection.query_row("PRAGMA user_version", [], |row| row.get(0)).map_err(convert)?;
    if found > known {
        return Err(StoreError::Newer { path: path.to_owned(), found, known });
    }
    let done = usize::try_from(found).unwrap_or(usize::MAX);
    for (step, version) in MIGRATIONS.iter().zip(1u32..).skip(done) {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(convert)?;
        transaction.execute_batch(step).map_err(convert)?;
        if version == RELATIVE_PATHS {
            make_paths_relative(&transaction).map_err(convert)?;
        }
        transaction.pragma_update(None, "user_version", version).map_err(convert)?;
        transaction.commit().map_err(convert)?;
    }
    Ok(())
}
