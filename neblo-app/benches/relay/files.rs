//! Files to send, and checks of those that arrive.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::ensure;

/// Most bytes written at once.
const BLOCK: u64 = 1 << 20;

/// Writes bytes that do not compress and differ for each seed.
pub(crate) fn write_file(path: &Path, size: u64, seed: &str) -> anyhow::Result<()> {
    let mut bytes = blake3::Hasher::new_derive_key("neblo bench file").update(seed.as_bytes()).finalize_xof();
    let mut file = fs::File::create(path)?;
    let mut block = vec![0; usize::try_from(size.min(BLOCK))?];
    let mut left = size;
    while left > 0 {
        let len = left.min(BLOCK);
        let block = &mut block[..usize::try_from(len)?];
        bytes.fill(block);
        file.write_all(block)?;
        left -= len;
    }
    Ok(())
}

/// Fails if two files differ.
pub(crate) fn check_file(source: &Path, target: &Path) -> anyhow::Result<()> {
    ensure!(hash(source)? == hash(target)?, "{} arrived with other bytes", source.display());
    Ok(())
}

/// Fails if a file of the folder `source` is missing in `target` or differs there.
pub(crate) fn check_folder(source: &Path, target: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        check_file(&entry.path(), &target.join(entry.file_name()))?;
    }
    Ok(())
}

fn hash(path: &Path) -> anyhow::Result<blake3::Hash> {
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(fs::File::open(path)?)?;
    Ok(hasher.finalize())
}
