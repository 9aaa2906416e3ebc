//! Moves the data of an unfinished download to another name, when a new version of its folder has renamed the file.

use std::io;
use std::path::{Path, PathBuf};

use neblo_platform::rename::rename_new;

use super::{
    names::{PART, RANGES, part_and_ranges},
    read_progress,
};
use crate::storage::content::Root;

/// The two files of an unfinished download. All methods block on the disk.
#[derive(Debug)]
pub(crate) struct PartialData {
    pub(crate) root: Root,
    pub(crate) part: PathBuf,
    pub(crate) ranges: PathBuf,
}

impl PartialData {
    /// Reads a ranges file. `None` for any other file.
    pub(crate) fn read(ranges: &Path) -> Option<Self> {
        let stem = ranges.file_name()?.to_str()?.strip_suffix(RANGES)?;
        let part = ranges.with_file_name([stem, PART].concat());
        let root = read_progress(ranges).ok()??.root;
        part.is_file().then(|| Self { root, part, ranges: ranges.to_owned() })
    }

    /// Whether a download to `destination` would resume with it.
    pub(crate) fn is_for(&self, destination: &Path) -> bool {
        part_and_ranges(destination, &self.root).is_ok_and(|(part, _)| part == self.part)
    }

    /// Moves it to where a download to `destination` looks for it.
    pub(crate) fn move_to(self, destination: &Path) -> io::Result<Self> {
        let (part, ranges) = part_and_ranges(destination, &self.root).map_err(io::Error::other)?;
        rename_new(&self.part, &part)?;
        rename_new(&self.ranges, &ranges)?;
        Ok(Self { part, ranges, ..self })
    }
}
