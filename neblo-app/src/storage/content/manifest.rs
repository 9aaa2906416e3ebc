//! The manifest of a collection lists its files by path and root. It is content with a root of its own.

use std::{fmt, io::BufRead, marker::PhantomData};

use cbor4ii::core::utils::IoReader;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::{MAX_CONTENT_LEN, MAX_FILES, Root, empty_root, pieces::consume_bytes};
use crate::formats::{
    cbor::{self, CborError},
    names::{NameError, check_relative_path},
};

/// Longest manifest in bytes.
pub(crate) const MAX_MANIFEST: usize = 32 << 20;

/// Most folders that a download may create. A publisher lists at most as many entries.
const MAX_FOLDERS: usize = 10 * MAX_FILES;

/// The files of a collection, sorted by path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    #[serde(rename = "v")]
    version: u8,
    #[serde(rename = "f", deserialize_with = "read_list")]
    files: Vec<ManifestEntry>,
    #[serde(rename = "d", default, skip_serializing_if = "Vec::is_empty", deserialize_with = "read_list")]
    empty_folders: Vec<String>,
}

/// One file of a collection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ManifestEntry {
    /// Relative path, with `/` between its parts.
    #[serde(rename = "p")]
    pub path: String,
    /// Root of its content.
    #[serde(rename = "r", with = "crate::formats::cbor::byte_array")]
    pub root: Root,
    /// Its length.
    #[serde(rename = "l")]
    pub len: u64,
}

/// The reason why a manifest is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ManifestError {
    /// Not a valid encoding, or too long.
    #[error("bad manifest: {0}")]
    Cbor(#[from] CborError),
    /// A newer version.
    #[error("the manifest has version {0}, this program knows version 1; update it")]
    Version(u8),
    /// No files, or too many.
    #[error("a collection has 1 to {MAX_FILES} files, empty folders included; this has {0}")]
    Count(usize),
    /// An unsafe path.
    #[error("bad path {path:?} in the collection: {why}")]
    Path {
        /// The path, shortened.
        path: String,
        /// The problem with it.
        why: NameError,
    },
    /// Unsorted or duplicate paths.
    #[error("bad manifest: {0:?} is out of order or there twice")]
    Order(String),
    /// A file and a folder with the same name.
    #[error("bad manifest: {0:?} is a file and a folder at once")]
    FileAndFolder(String),
    /// Too many folders.
    #[error("bad manifest: it has more than {0} folders")]
    Folders(usize),
    /// An impossible length.
    #[error("bad manifest: {0:?} has an impossible length")]
    Length(String),
}

impl Manifest {
    /// Creates a manifest from files in any order.
    pub(crate) fn new(mut files: Vec<ManifestEntry>) -> Result<Self, ManifestError> {
        files.sort_by(|a, b| a.path.cmp(&b.path));
        let manifest = Self { version: 1, files, empty_folders: Vec::new() };
        manifest.check()?;
        Ok(manifest)
    }

    /// Adds relative paths of empty folders, in any order.
    pub(crate) fn with_empty_folders(self, mut empty_folders: Vec<String>) -> Result<Self, ManifestError> {
        empty_folders.sort();
        let manifest = Self { empty_folders, ..self };
        manifest.check()?;
        Ok(manifest)
    }

    /// The files, sorted by path.
    pub(crate) fn files(&self) -> &[ManifestEntry] {
        &self.files
    }

    /// Takes the files, sorted by path.
    pub(crate) fn into_files(self) -> Vec<ManifestEntry> {
        self.files
    }

    /// Relative paths of empty folders, sorted.
    pub(crate) fn empty_folders(&self) -> &[String] {
        &self.empty_folders
    }

    /// Total size of all files.
    pub(crate) fn size(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.len))
    }

    /// Encodes the manifest. Equal collections have equal bytes, and so the same root.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, ManifestError> {
        Ok(cbor::encode(self, MAX_MANIFEST)?)
    }

    /// Decodes and checks an untrusted manifest.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ManifestError> {
        let manifest: Self = cbor::decode(bytes, MAX_MANIFEST)?;
        manifest.check()?;
        Ok(manifest)
    }

    /// Decodes and checks an untrusted manifest. It frees the bytes as it reads them, because both are large.
    pub(crate) fn decode_and_free(bytes: Vec<u8>) -> Result<Self, ManifestError> {
        cbor::check_len(bytes.len(), MAX_MANIFEST)?;
        let mut deserializer = cbor4ii::serde::Deserializer::new(IoReader::new(consume_bytes(bytes)));
        let manifest = Self::deserialize(&mut deserializer).map_err(CborError::malformed)?;
        if !matches!(deserializer.into_inner().into_inner().fill_buf(), Ok([])) {
            return Err(CborError::malformed(cbor::TRAILING).into());
        }
        manifest.check()?;
        Ok(manifest)
    }

    fn check(&self) -> Result<(), ManifestError> {
        if self.version != 1 {
            return Err(ManifestError::Version(self.version));
        }
        let count = self.files.len().saturating_add(self.empty_folders.len());
        if self.files.is_empty() || count > MAX_FILES {
            return Err(ManifestError::Count(count));
        }
        let mut previous = None;
        for file in &self.files {
            check_next_path(&mut previous, &file.path)?;
            if (file.len == 0) != (file.root == empty_root()) {
                return Err(ManifestError::Length(file.path.clone()));
            }
        }
        let mut previous = None;
        for folder in &self.empty_folders {
            check_next_path(&mut previous, folder)?;
        }
        let sum = self.files.iter().try_fold(0u64, |sum, f| sum.checked_add(f.len));
        if sum.is_none_or(|sum| sum > MAX_CONTENT_LEN) {
            return Err(ManifestError::Length("all together".to_owned()));
        }
        self.count_folders(MAX_FOLDERS).map(drop)
    }

    /// Number of folders that a download creates.
    pub(crate) fn folders(&self) -> usize {
        self.count_folders(MAX_FOLDERS).unwrap_or(MAX_FOLDERS)
    }

    /// Counts the empty folders and all parent folders. Refuses more than `most`, and a path that is both a file and a
    /// folder.
    fn count_folders(&self, most: usize) -> Result<usize, ManifestError> {
        let is_file = |path: &str| self.files.binary_search_by(|file| file.path.as_str().cmp(path)).is_ok();
        let folders = self.empty_folders.iter().map(String::as_str);
        if let Some(both) = folders.clone().find(|folder| is_file(folder)) {
            return Err(ManifestError::FileAndFolder(both.to_owned()));
        }
        let mut count = self.empty_folders.len();
        let mut previous = "";
        for path in self.files.iter().map(|file| file.path.as_str()).chain(folders) {
            let mut folder = path;
            while let Some((parent, _)) = folder.rsplit_once('/') {
                // The previous path is in the same folder, so this was checked already.
                if previous.strip_prefix(parent).is_some_and(|rest| rest.starts_with('/')) {
                    break;
                }
                if is_file(parent) {
                    return Err(ManifestError::FileAndFolder(parent.to_owned()));
                }
                count = count.saturating_add(1);
                if count > most {
                    return Err(ManifestError::Folders(most));
                }
                folder = parent;
            }
            previous = path;
        }
        Ok(count)
    }
}

/// Reads at most [`MAX_FILES`] files or folders. An empty name takes one byte in the manifest, but 24 in memory.
fn read_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Vec<T>, D::Error> {
    struct List<T>(PhantomData<T>);
    impl<'de, T: Deserialize<'de>> de::Visitor<'de> for List<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "a list of at most {MAX_FILES} files or folders")
        }

        fn visit_seq<A: de::SeqAccess<'de>>(self, mut input: A) -> Result<Vec<T>, A::Error> {
            let mut list = Vec::new();
            while let Some(item) = input.next_element()? {
                if list.len() >= MAX_FILES {
                    return Err(de::Error::invalid_length(list.len().saturating_add(1), &self));
                }
                list.push(item);
            }
            Ok(list)
        }
    }
    input.deserialize_seq(List(PhantomData))
}

/// Checks a path, and that it comes after the previous one.
fn check_next_path<'a>(previous: &mut Option<&'a str>, path: &'a str) -> Result<(), ManifestError> {
    check_relative_path(path).map_err(|why| ManifestError::Path { path: path.chars().take(80).collect(), why })?;
    if previous.replace(path).is_some_and(|previous| previous >= path) {
        return Err(ManifestError::Order(path.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn entry(path: &str) -> ManifestEntry {
        ManifestEntry { path: path.into(), root: [1; 32], len: 5 }
    }

    #[test]
    fn order_of_files_does_not_matter() {
        let make = |files: [&str; 2], folders: [&str; 2]| {
            let files = Manifest::new(files.map(entry).to_vec()).unwrap();
            files.with_empty_folders(folders.map(String::from).to_vec()).unwrap()
        };
        let (a, b) = (make(["b/c", "a"], ["e", "d"]), make(["a", "b/c"], ["d", "e"]));
        assert_eq!(a.encode().unwrap(), b.encode().unwrap());
        assert_eq!(Manifest::decode(&a.encode().unwrap()).unwrap(), b);
        assert_eq!(a.size(), 10);
    }

    #[test]
    fn hostile_manifests_are_refused() {
        let refused_with = |files: Vec<ManifestEntry>, empty_folders: Vec<String>| {
            let bytes = cbor::encode(&Manifest { version: 1, files, empty_folders }, MAX_MANIFEST).unwrap();
            Manifest::decode(&bytes).unwrap_err()
        };
        let refused = |files| refused_with(files, Vec::new());
        for path in ["../x", "/etc/passwd", "a/../../x", "a\\b", "a\0", ""] {
            assert!(matches!(refused(vec![entry(path)]), ManifestError::Path { .. }), "{path}");
            let folder = refused_with(vec![entry("a")], vec![path.into()]);
            assert!(matches!(folder, ManifestError::Path { .. }), "{path}");
        }
        assert!(matches!(refused(vec![]), ManifestError::Count(0)));
        assert!(matches!(refused(vec![entry("a"), entry("a")]), ManifestError::Order(_)));
        assert!(matches!(refused(vec![entry("b"), entry("a")]), ManifestError::Order(_)));
        assert!(matches!(refused(vec![entry("a"), entry("a-b"), entry("a/b/c")]), ManifestError::FileAndFolder(_)));
        for folder in ["a", "a/b"] {
            assert!(matches!(refused_with(vec![entry("a")], vec![folder.into()]), ManifestError::FileAndFolder(_)));
        }
        assert!(matches!(refused_with(vec![entry("a")], vec!["c".into(), "b".into()]), ManifestError::Order(_)));
        let long = ManifestEntry { len: u64::MAX, ..entry("a") };
        assert!(matches!(
            refused(vec![long.clone(), ManifestEntry { path: "b".into(), ..long }]),
            ManifestError::Length(_)
        ));
        let empty = ManifestEntry { len: 0, ..entry("a") };
        assert!(matches!(refused(vec![empty]), ManifestError::Length(_)));
        let many = (0..MAX_FILES).map(|i| entry(&format!("{i:06}"))).collect();
        assert!(matches!(refused_with(many, vec!["a".into()]), ManifestError::Count(200_001)));
        let too_many = "at most 200000 files";
        assert!(refused(vec![entry("a"); MAX_FILES + 1]).to_string().contains(too_many));
        let folders = vec![String::new(); MAX_FILES + 1];
        assert!(refused_with(vec![entry("a")], folders).to_string().contains(too_many));
    }

    #[test]
    fn each_folder_counts_once() {
        let files = ["a", "b-c", "b/c/d", "b/c/e", "b/f", "g/h"].map(entry);
        let manifest = Manifest::new(files.to_vec()).unwrap();
        assert_eq!(manifest.count_folders(3).unwrap(), 3);
        assert!(matches!(manifest.count_folders(2), Err(ManifestError::Folders(2))));
        assert_eq!(manifest.with_empty_folders(vec!["e".into()]).unwrap().folders(), 4);
    }

    #[test]
    #[ignore = "runs in .ci/long-tests"]
    fn a_manifest_with_over_two_million_folders_is_refused() {
        // Each path has 500 folders of its own.
        let list_files =
            |count| (0..count).map(|number| entry(&format!("{number:04}/{}f", "a/".repeat(499)))).collect();
        assert!(Manifest::new(list_files(4_000)).is_ok());
        assert!(matches!(Manifest::new(list_files(4_001)), Err(ManifestError::Folders(2_000_000))));
    }

    #[test]
    fn without_empty_folders_the_encoding_is_that_of_version_0_1() {
        let bytes = Manifest::new(vec![entry("a")]).unwrap().encode().unwrap();
        let golden = format!("a26176016166 81a3 6170 6161 6172 5820{} 616c05", "01".repeat(32)).replace(' ', "");
        assert_eq!(hex::encode(bytes), golden);
    }

    #[test]
    fn decode_and_free_checks_the_list_too() {
        let files = (0..1000).map(|i| entry(&format!("{i:04}"))).collect();
        let manifest = Manifest::new(files).unwrap();
        let mut bytes = manifest.encode().unwrap();
        assert_eq!(Manifest::decode_and_free(bytes.clone()).unwrap(), manifest);
        bytes.push(0);
        let refused = |bytes| Manifest::decode_and_free(bytes).unwrap_err();
        assert!(refused(bytes).to_string().ends_with(cbor::TRAILING));
        assert!(refused(vec![0; MAX_MANIFEST + 1]).to_string().contains("bytes are too many"));
    }

    proptest! {
        #[test]
        fn decoding_never_panics(bytes: Vec<u8>) {
            let _ = Manifest::decode(&bytes);
        }
    }

    fn fuzz(run: Run) {
        let files = Manifest::new(["a.txt", "b/c"].map(entry).to_vec()).unwrap();
        let folders = files.clone().with_empty_folders(vec!["d".into()]).unwrap();
        let samples = [files, folders].map(|sample| sample.encode().unwrap());
        run.fuzz("manifest", &samples, |bytes| {
            let decoded = Manifest::decode(bytes).ok();
            assert_eq!(Manifest::decode_and_free(bytes.to_vec()).ok(), decoded);
            let Some(manifest) = decoded else { return false };
            assert_eq!(Manifest::decode(&manifest.encode().unwrap()).unwrap(), manifest);
            true
        });
    }

    fuzz_tests!(fuzz);
}
