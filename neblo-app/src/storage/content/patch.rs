//! Serves a cleaned file without a second copy. Its patch lists the ranges of the original to serve, and holds the bytes that differ.
//!
//! A patch's file has those bytes, then its [`Table`] in CBOR, then the length of that as 8 bytes, big-endian.

use std::{
    fs::File,
    io::{self, BufWriter, Read, Seek, SeekFrom, Write},
    ops::Range,
    path::Path,
};

use bao_tree::io::sync::ReadAt;
use neblo_durable::{Durability, persist};
use neblo_traces::Recorder;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::{ContentError, Outboards, Positioned, Root, open_regular};
use crate::formats::cbor;

/// A film has at most 8 million pieces, of up to 21 bytes each.
const MAX_TABLE: usize = 192 << 20;
/// Bytes in one read of the original.
const BUFFER: usize = 64 << 10;

/// Names a saved patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Patch {
    /// The hash of its file.
    pub(crate) id: Root,
    /// Length of the cleaned file.
    pub(crate) len: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Origin {
    #[serde(rename = "o")]
    Original,
    #[serde(rename = "p")]
    Patch,
    #[serde(rename = "z")]
    Zeros,
}

/// A run of a cleaned file: where its bytes lie, their offset there, and their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Piece(Origin, u64, u64);

#[derive(Debug, Serialize, Deserialize)]
struct Table {
    pieces: Vec<Piece>,
    /// The hash of those bytes of the original that no piece has. The root of the cleaned file covers all others.
    dropped: Root,
}

/// Hashes the bytes of an original that no piece has.
fn hash_dropped(original: &File, len: u64, pieces: &[Piece]) -> io::Result<Root> {
    let mut kept: Vec<_> = pieces.iter().filter(|piece| piece.0 == Origin::Original).copied().collect();
    kept.sort_by_key(|piece| piece.1);
    kept.push(Piece(Origin::Original, len, 0));
    let mut hasher = blake3::Hasher::new();
    let mut buffer = vec![0; BUFFER];
    let mut at = 0;
    for Piece(_, start, kept_len) in kept {
        while at < start {
            let part = limit(&mut buffer, start.saturating_sub(at));
            Positioned(original).read_exact_at(at, part)?;
            hasher.update(part);
            at = at.saturating_add(part.len() as u64);
        }
        at = at.max(start.saturating_add(kept_len));
    }
    Ok(hasher.finalize().into())
}

fn limit(buffer: &mut [u8], len: u64) -> &mut [u8] {
    let len = usize::try_from(len).unwrap_or(usize::MAX).min(buffer.len());
    buffer.split_at_mut(len).0
}

/// Records a patch. It creates a file only if the cleaned file differs from its original.
#[derive(Debug)]
pub(crate) struct PatchWriter<'a> {
    outboards: &'a Outboards,
    file: Option<BufWriter<NamedTempFile>>,
    hasher: blake3::Hasher,
    pieces: Vec<Piece>,
    has_failed: bool,
}

impl<'a> PatchWriter<'a> {
    pub(crate) fn new(outboards: &'a Outboards) -> Self {
        Self { outboards, file: None, hasher: blake3::Hasher::new(), pieces: Vec::new(), has_failed: false }
    }

    /// Says whether an error of the disk concerns the patch or the original at `path`.
    pub(crate) fn explain(&self, path: &Path, error: io::Error) -> ContentError {
        match self.has_failed {
            true => self.outboards.explain_write(error),
            false => ContentError::read("read", path, error),
        }
    }

    /// Saves the patch. `None` if the original of `len` bytes is clean as it is. [`Outboards::sync`] makes it durable.
    pub(crate) fn finish(&mut self, original: &File, len: u64) -> io::Result<Option<Patch>> {
        if len == 0 || self.pieces == [Piece(Origin::Original, 0, len)] {
            return Ok(None);
        }
        let cleaned_len = self.pieces.iter().map(|piece| piece.2).sum();
        let dropped = hash_dropped(original, len, &self.pieces)?;
        let table = Table { pieces: std::mem::take(&mut self.pieces), dropped };
        let saved = self.save(&table);
        self.has_failed = saved.is_err();
        Ok(Some(Patch { id: saved?, len: cleaned_len }))
    }

    fn save(&mut self, table: &Table) -> io::Result<Root> {
        let table = cbor::encode(table, MAX_TABLE).map_err(io::Error::other)?;
        self.append(&table)?;
        self.append(&(table.len() as u64).to_be_bytes())?;
        let id = self.hasher.finalize().into();
        if let Some(file) = self.file.take() {
            persist(file.into_inner()?, &self.outboards.patch_path(&id), Durability::Batched)?;
            self.outboards.release(id);
        }
        Ok(id)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(BufWriter::new(self.outboards.create_temporary()?)),
        };
        self.hasher.update(bytes);
        file.write_all(bytes)
    }

    fn push(&mut self, piece @ Piece(origin, start, len): Piece) {
        match self.pieces.last_mut() {
            _ if len == 0 => {}
            Some(last) if last.0 == origin && (origin == Origin::Zeros || last.1.saturating_add(last.2) == start) => {
                last.2 = last.2.saturating_add(len);
            }
            _ => self.pieces.push(piece),
        }
    }
}

impl Write for PatchWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(Piece(Origin::Patch, self.hasher.count(), bytes.len() as u64));
        self.append(bytes).inspect_err(|_| self.has_failed = true)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Recorder for PatchWriter<'_> {
    fn keep(&mut self, range: Range<u64>) {
        self.push(Piece(Origin::Original, range.start, range.end.saturating_sub(range.start)));
    }

    fn zero(&mut self, len: u64) {
        self.push(Piece(Origin::Zeros, 0, len));
    }
}

/// A published file as others get it. Its reader must check that the original has not changed.
#[derive(Debug)]
pub(crate) struct PatchedFile {
    pub(super) original: File,
    /// The file of the patch, and [`Table::dropped`].
    patch: Option<(File, Root)>,
    pieces: Vec<Piece>,
    /// The end of each piece in the cleaned file.
    ends: Vec<u64>,
    position: u64,
}

impl PatchedFile {
    fn new(original: File, patch: Option<(File, Root)>, pieces: Vec<Piece>) -> Self {
        let mut end = 0u64;
        let mut ends = Vec::with_capacity(pieces.len());
        for Piece(_, _, len) in &pieces {
            end = end.saturating_add(*len);
            ends.push(end);
        }
        Self { original, patch, pieces, ends, position: 0 }
    }

    /// Opens a file of `len` bytes that needs no patch.
    pub(super) fn whole(original: File, len: u64) -> Self {
        Self::new(original, None, vec![Piece(Origin::Original, 0, len)])
    }

    pub(super) fn len(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    /// Whether the original, which has `len` bytes, is unchanged where nobody gets it.
    pub(super) fn has_same_dropped_bytes(&self, len: u64) -> io::Result<bool> {
        let Some((_, dropped)) = &self.patch else { return Ok(true) };
        Ok(hash_dropped(&self.original, len, &self.pieces)? == *dropped)
    }
}

impl ReadAt for PatchedFile {
    fn read_at(&self, at: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let number = self.ends.partition_point(|end| *end <= at);
        let Some((Piece(origin, start, len), end)) = self.pieces.get(number).zip(self.ends.get(number)) else {
            return Ok(0);
        };
        let rest = end.saturating_sub(at);
        let offset = start.saturating_add(len.saturating_sub(rest));
        let buffer = limit(buffer, rest);
        match (origin, &self.patch) {
            (Origin::Original, _) => Positioned(&self.original).read_at(offset, buffer),
            (Origin::Patch, Some((patch, _))) => Positioned(patch).read_at(offset, buffer),
            _ => {
                buffer.fill(0);
                Ok(buffer.len())
            }
        }
    }
}

impl Read for PatchedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.read_at(self.position, buffer)?;
        self.position = self.position.saturating_add(read as u64);
        Ok(read)
    }
}

impl Seek for PatchedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.len().checked_add_signed(by),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

impl Outboards {
    /// Opens a published file as others get it: through its patch, if it has one. Blocks on the disk.
    pub(crate) fn open_patched(&self, path: &Path, patch: Option<Patch>) -> Result<PatchedFile, ContentError> {
        let (original, found) = open_regular(path)?;
        let Some(patch) = patch else {
            return Ok(PatchedFile::whole(original, found.len));
        };
        let outboard = self.patch_path(&patch.id);
        let damaged = || ContentError::OutboardDamaged { outboard: outboard.clone(), path: path.to_owned() };
        let (file, Table { pieces, dropped }) = read_table(&outboard).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData => damaged(),
            _ => ContentError::read("read", &outboard, error),
        })?;
        let file = PatchedFile::new(original, Some((file, dropped)), pieces);
        if file.len() == patch.len { Ok(file) } else { Err(damaged()) }
    }
}

fn read_table(path: &Path) -> io::Result<(File, Table)> {
    let damaged = || io::Error::from(io::ErrorKind::InvalidData);
    let file = File::open(path)?;
    let mut trailer = [0; 8];
    let end = file.metadata()?.len().checked_sub(trailer.len() as u64).ok_or_else(damaged)?;
    Positioned(&file).read_exact_at(end, &mut trailer)?;
    let len = u64::from_be_bytes(trailer);
    let start = end.checked_sub(len).ok_or_else(damaged)?;
    let mut bytes = vec![0; usize::try_from(len).ok().filter(|len| *len <= MAX_TABLE).ok_or_else(damaged)?];
    Positioned(&file).read_exact_at(start, &mut bytes)?;
    Ok((file, cbor::decode(&bytes, MAX_TABLE).map_err(|_| damaged())?))
}

#[cfg(test)]
mod tests {
    use std::{fs, ops::ControlFlow, time::UNIX_EPOCH};

    use super::*;

    /// Drops the first 100 bytes, and replaces 50 others.
    fn write_patch(outboards: &Outboards, path: &Path, original: &[u8]) -> (Option<Patch>, Vec<u8>) {
        fs::write(path, original).unwrap();
        let len = original.len() as u64;
        let mut writer = PatchWriter::new(outboards);
        writer.write_all(b"new").unwrap();
        writer.keep(100..20_000);
        writer.zero(50);
        writer.keep(20_050..len);
        let patch = writer.finish(&File::open(path).unwrap(), len).unwrap();
        (patch, [b"new", &original[100..20_000], &[0; 50], &original[20_050..]].concat())
    }

    #[test]
    fn a_patch_serves_nothing_once_any_byte_of_its_original_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let (outboards, path) = (Outboards::open(dir.path()).unwrap(), dir.path().join("photo"));
        for len in [100_000, 2_000_000] {
            let original: Vec<_> = (0..len).map(|at| (at % 251) as u8).collect();
            let (patch, cleaned) = write_patch(&outboards, &path, &original);
            assert!(outboards.patch_path(&patch.unwrap().id).metadata().unwrap().len() < 200);
            let hashed = outboards.hash_patched(&path, patch, &mut |_| ControlFlow::Continue(())).unwrap();
            assert_eq!((hashed.root, hashed.len), (blake3::hash(&cleaned).into(), cleaned.len() as u64));
            let serve_after = |bytes: &[u8]| {
                fs::write(&path, bytes).unwrap();
                File::options().write(true).open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
                let content = outboards.open_published(&path, &hashed.root, hashed.fingerprint, patch)?;
                content.encode(0..32_768, &mut Vec::new())
            };
            serve_after(&original).unwrap();
            for at in [5, 20_010, len - 1] {
                let mut edited = original.clone();
                edited[at] ^= 1;
                assert!(matches!(serve_after(&edited), Err(ContentError::SourceChanged { .. })), "{at}");
            }
            assert!(matches!(serve_after(&original[1..]), Err(ContentError::SourceChanged { .. })));
        }
    }

    #[test]
    fn a_damaged_or_lost_patch_never_lets_the_original_through() {
        let dir = tempfile::tempdir().unwrap();
        let (outboards, path) = (Outboards::open(dir.path()).unwrap(), dir.path().join("photo"));
        let (patch, _) = write_patch(&outboards, &path, &[7; 30_000]);
        let saved = outboards.patch_path(&patch.unwrap().id);
        let whole = fs::read(&saved).unwrap();
        for len in 0..whole.len() {
            fs::write(&saved, &whole[..len]).unwrap();
            assert!(matches!(outboards.open_patched(&path, patch), Err(ContentError::OutboardDamaged { .. })));
        }
        fs::remove_file(&saved).unwrap();
        assert!(matches!(outboards.open_patched(&path, patch), Err(ContentError::OutboardDamaged { .. })));
    }
}
