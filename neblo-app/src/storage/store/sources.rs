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
        let sql =
            "SELECT coalesce(real_path, original, path), CASE WHEN json_valid(upkeep) THEN upkeep ->> 'follow' IS 1 END
                   FROM publications WHERE coalesce(real_path, original, path) BETWEEN ? AND ?";
        let read = |row: &rusqlite::Row<'_>| {
            let is_followed = row.get::<_, Option<bool>>(1)?.unwrap_or_default();
            Ok(SharedPath { path: decode_path(&row.get::<_, Vec<u8>>(0)?), is_followed })
        };
        let mut found = Vec::new();
        self.read(|db| {
            let mut select = db.prepare_cached(sql)?;
            for range in list_related_ranges(path) {
                for source in select.query_map(range, read)? {
                    found.push(source?);
                }
            }
            Ok(())
        })?;
        // The ranges also have `/a/photos 2` for `/a/photos`.
        found.retain(|it| it.path.starts_with(path) || path.starts_with(&it.path));
        Ok(found)
    }
}

/// Lists the first and the last encoding of the paths at and below `path`, and then those of each folder above it.
fn list_related_ranges(path: &Path) -> Vec<[Vec<u8>; 2]> {
    let first = encode_path(path);
    let last = [&first[..], &[u8::MAX]].concat();
    // The path of a shared folder may end in a separator.
    let above = path.ancestors().skip(1).map(|folder| [encode_path(folder), encode_path(&folder.join(""))]);
    std::iter::once([first, last]).chain(above).collect()
}
