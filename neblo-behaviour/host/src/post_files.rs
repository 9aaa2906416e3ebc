//! Saves the records of posts as files.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use neblo_behaviour::topic::{MAX_POST, PostRecord};
use neblo_durable::{Durability, create_folder, replace_file_with, sync_folder_of};

use crate::cause::explain_file;
use crate::error::Error;

/// A longer file is no record.
const MAX_RECORD: u64 = 2 * MAX_POST as u64;

/// A folder with one file for each record of a post. A [`Storage`](crate::Storage) of your own can use it. Give each circle its own.
#[derive(Clone, Debug)]
pub struct PostFiles(PathBuf);

impl PostFiles {
    /// Uses this folder. The first post creates it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Does the work of [`Storage::load_posts`](crate::Storage::load_posts). It skips files that it cannot read.
    pub fn load(&self) -> Vec<Vec<u8>> {
        let entries = fs::read_dir(&self.0).inspect_err(|error| {
            // The first post creates the folder.
            if error.kind() != std::io::ErrorKind::NotFound {
                tracing::warn!(target: "neblo", %error, "cannot read the folder of saved posts");
            }
        });
        let entries = entries.into_iter().flatten().flatten();
        let is_record = |entry: &fs::DirEntry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            // A crash may have left a temporary file.
            !name.starts_with('.')
                && !name.ends_with(".new")
                && entry.metadata().is_ok_and(|file| file.is_file() && file.len() <= MAX_RECORD)
        };
        entries
            .filter(is_record)
            .filter_map(|entry| {
                fs::read(entry.path())
                    .inspect_err(|error| tracing::debug!(target: "neblo", %error, "cannot read a saved post"))
                    .ok()
            })
            .collect()
    }

    /// Does the work of [`Storage::save_posts`](crate::Storage::save_posts).
    ///
    /// # Errors
    ///
    /// The folder cannot be written.
    pub fn save(&self, records: &[PostRecord]) -> Result<(), Error> {
        self.try_save(records).map_err(|error| Error::Storage(explain_file(&self.0, error)))
    }

    fn try_save(&self, records: &[PostRecord]) -> io::Result<()> {
        let mut folders = fs::DirBuilder::new();
        // Other users of the computer must not see when posts have arrived.
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut folders, 0o700);
        create_folder(&self.0, |folder| folders.recursive(true).create(folder))?;
        for (record, bytes) in records.iter().filter_map(|record| Some((record, record.bytes.as_ref()?))) {
            let durability = if record.needs_sync { Durability::Batched } else { Durability::Lazy };
            replace_file_with(&self.0.join(&record.name), bytes, durability)?;
        }
        if let Some(record) = records.iter().find(|record| record.needs_sync) {
            sync_folder_of(&self.0.join(&record.name))?;
        }
        for record in records.iter().filter(|record| record.bytes.is_none()) {
            match fs::remove_file(self.0.join(&record.name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn other_users_cannot_list_the_posts() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("posts");
        PostFiles::new(&folder).save(&[]).unwrap();
        assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
}
