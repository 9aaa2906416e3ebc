//! Finds the publications whose sources lie near a path.

use std::path::{Path, PathBuf};

use super::{Store, StoreError, decode_path, encode_path};

/// A file or folder of the user that the node shares.
#[derive(Debug)]
pub(crate) struct SharedPath {
    pub(crate) path: PathBuf,
    /// Whether the node publishes its new versions by itself.
    pub(crate) is_followed: bool,
}

impl Store {
    /// Lists the sources above, at and below `path`.
    pub(crate) fn list_related_sources(&self, path: &Path) -> Result<Vec<SharedPath>, StoreError> {
        let sql = "SELECT source, CASE WHEN json_valid(upkeep) THEN upkeep ->> 'follow' IS 1 END
                   FROM (SELECT coalesce(real_path, original, path) AS source, upkeep FROM publications)
                   WHERE substr(?1, 1, length(source)) = source OR substr(source, 1, length(?1)) = ?1";
        let mut found = self.read(|db| {
            let read = |row: &rusqlite::Row<'_>| {
                let is_followed = row.get::<_, Option<bool>>(1)?.unwrap_or_default();
                Ok(SharedPath { path: decode_path(&row.get::<_, Vec<u8>>(0)?), is_followed })
            };
            db.prepare(sql)?.query_map([encode_path(path)], read)?.collect::<rusqlite::Result<Vec<_>>>()
        })?;
        // The query also finds `/a/photos 2` for `/a/photos`.
        found.retain(|it| it.path.starts_with(path) || path.starts_with(&it.path));
        Ok(found)
    }
}
