//! Lists the files in a shared folder, so that searches find them.
//!
//! A publisher announces these lists as rows of their own, beside the folder. They only help to find a file: a download takes its
//! root from the folder's manifest.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MAX_ENCODED;
use crate::formats::{cbor, names::check_relative_path, root::Root};

/// Most lists of one folder. They hold about 20,000 photos, and take an eightieth of the catalogue.
const MAX_LISTS: usize = 64;
/// Most bytes of a list without its files, and of a file or subfolder without its name.
const LIST_BYTES: usize = 48;
const FILE_BYTES: usize = 9;

/// Some files of a folder.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileList {
    /// The root of the folder.
    #[serde(rename = "f", with = "crate::formats::cbor::byte_array")]
    pub(crate) folder: Root,
    /// The size of each file, by subfolder and name. The folder itself has the empty name.
    #[serde(rename = "i")]
    files: BTreeMap<String, BTreeMap<String, u64>>,
}

impl FileList {
    /// Encodes the lists of a folder from the paths and sizes of its files. Also returns how many files fit into them.
    pub(crate) fn encode_all<'a>(folder: Root, files: impl Iterator<Item = (&'a str, u64)>) -> (Vec<Vec<u8>>, usize) {
        let (mut lists, mut len, mut count) = (Vec::<Self>::new(), MAX_ENCODED, 0);
        for (path, size) in files {
            let (subfolder, name) = path.rsplit_once('/').unwrap_or(("", path));
            // A size of 4 GiB or more takes four more bytes.
            let of_file = FILE_BYTES + name.len() + if size > u32::MAX.into() { 4 } else { 0 };
            let of_subfolder = FILE_BYTES + subfolder.len();
            if len + of_file + of_subfolder > MAX_ENCODED {
                if lists.len() == MAX_LISTS {
                    break;
                }
                lists.push(Self { folder, files: BTreeMap::new() });
                len = LIST_BYTES;
            }
            let Some(list) = lists.last_mut() else { break };
            len += of_file + if list.files.contains_key(subfolder) { 0 } else { of_subfolder };
            list.files.entry(subfolder.to_owned()).or_default().insert(name.to_owned(), size);
            count += 1;
        }
        (lists.iter().filter_map(|list| cbor::encode(list, MAX_ENCODED).ok()).collect(), count)
    }

    /// Decodes an untrusted list. `None` for any other payload.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        cbor::decode(payload, MAX_ENCODED).ok()
    }

    /// Returns the names of all subfolders and files.
    pub(crate) fn list_names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().flat_map(|(subfolder, files)| [subfolder].into_iter().chain(files.keys())).map(String::as_str)
    }

    /// Returns path and size of each file that has a safe path.
    pub(crate) fn into_files(self) -> impl Iterator<Item = (String, u64)> {
        let all = self.files.into_iter().flat_map(|(subfolder, files)| {
            let above = if subfolder.is_empty() { subfolder } else { subfolder + "/" };
            files.into_iter().map(move |(name, size)| (format!("{above}{name}"), size))
        });
        all.filter(|(path, _)| check_relative_path(path).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_come_back_until_the_lists_are_full() {
        for (files, size) in [(3, 0), (5_000, 4_000_000), (5_000, u64::MAX), (100_000, 4_000_000)] {
            let paths: Vec<_> = (0..files).map(|nth| format!("{}/IMG_{nth:06}.jpg", nth / 700)).collect();
            let (lists, count) = FileList::encode_all([7; 32], paths.iter().map(|path| (path.as_str(), size)));
            assert!(lists.len() <= MAX_LISTS && count >= paths.len().min(20_000), "{count}");
            let read: Vec<_> = lists.iter().flat_map(|list| FileList::decode(list).unwrap().into_files()).collect();
            let expected: BTreeMap<_, _> = paths[..count].iter().map(|path| (path.clone(), size)).collect();
            assert_eq!(BTreeMap::from_iter(read), expected);
        }
    }

    #[test]
    fn a_path_that_leaves_its_folder_is_dropped() {
        let paths = ["../up", "a/../../up", "new\nline", "fine/one"];
        let (lists, _) = FileList::encode_all([7; 32], paths.into_iter().map(|path| (path, 1)));
        assert_eq!(FileList::decode(&lists[0]).unwrap().into_files().collect::<Vec<_>>(), [("fine/one".to_owned(), 1)]);
    }
}
