//! Tells the sources that are soon read. Many of those are published side by side, and all others one after the other.

use std::fs;
use std::path::Path;

/// Longest small file. Cleaning may hold several times its size in memory, and a longer one reports its own progress.
pub(crate) const MAX_SMALL_FILE: u64 = 16 << 20;
/// Most files, and most bytes, in a small folder. One thread reads so many in about the time that starting others would take.
const MAX_FOLDER_FILES: usize = 64;
const MAX_FOLDER_BYTES: u64 = 1 << 20;

/// Whether a folder with so many files and bytes is small.
pub(crate) fn is_small_folder(files: usize, bytes: u64) -> bool {
    files <= MAX_FOLDER_FILES && bytes <= MAX_FOLDER_BYTES
}

/// Whether `path` is a small file, or a small folder that holds only files. A folder inside might be a drive that hangs. Blocks on the disk.
pub(crate) fn is_small_source(path: &Path) -> bool {
    match path.metadata() {
        Ok(found) if found.is_dir() => measure_files(path).is_some_and(|(files, bytes)| is_small_folder(files, bytes)),
        Ok(found) => found.is_file() && found.len() <= MAX_SMALL_FILE,
        Err(_) => false,
    }
}

/// Counts files and bytes, until they are too many. `None` if the folder holds anything else.
fn measure_files(folder: &Path) -> Option<(usize, u64)> {
    let (mut files, mut bytes) = (0, 0u64);
    for entry in fs::read_dir(folder).ok()?.take(MAX_FOLDER_FILES + 1) {
        let entry = entry.ok()?;
        if !entry.file_type().ok()?.is_file() {
            return None;
        }
        files += 1;
        bytes = bytes.saturating_add(entry.metadata().ok()?.len());
    }
    Some((files, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_small_with_few_short_files_and_nothing_else() {
        let [few, long, nested] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        for number in 0..=MAX_FOLDER_FILES {
            assert!(is_small_source(few.path()));
            fs::write(few.path().join(number.to_string()), "a").unwrap();
        }
        let file = long.path().join("a");
        fs::File::create(&file).unwrap().set_len(MAX_FOLDER_BYTES + 1).unwrap();
        assert!(is_small_source(&file));
        fs::create_dir(nested.path().join("inside")).unwrap();
        assert!([few, long, nested].iter().all(|folder| !is_small_source(folder.path())));
    }
}
