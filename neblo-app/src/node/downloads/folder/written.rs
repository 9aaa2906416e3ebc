//! The files that a followed link has written. All other files in its folder belong to the user.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    cbor,
    content::{Root, Stamp},
    names::fold,
    problem::NodeProblem,
};

/// Longest encoding. It holds the largest folder several times, with the files that its publisher has deleted since.
const MAX_ENCODED: usize = 512 << 20;

/// A content that the follower has put at a path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Begins with the name of the followed file or folder.
    #[serde(rename = "p")]
    pub(super) path: String,
    #[serde(rename = "r", with = "crate::cbor::byte_array")]
    pub(super) root: Root,
    /// While the file has this stamp, nobody needs to read it. `None` if it may not be there yet.
    #[serde(rename = "s")]
    pub(super) stamp: Option<Stamp>,
}

/// The marks by [folded](fold) path, because a disk may show one file under several spellings. While a file is replaced, it has two.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in super::super) struct Written(BTreeMap<String, Vec<Mark>>);

impl Written {
    /// Takes over files that an earlier download has written.
    pub(in super::super) fn adopt(files: impl IntoIterator<Item = (String, Root)>) -> Self {
        let mut written = Self::default();
        files.into_iter().for_each(|(path, root)| written.add(Mark { path, root, stamp: None }));
        written
    }

    /// A damaged list counts as empty. Then all files belong to the user, and none is replaced.
    pub(in super::super) fn decode(bytes: &[u8]) -> Self {
        cbor::decode(bytes, MAX_ENCODED).unwrap_or_default()
    }

    pub(in super::super) fn encode(&self) -> Result<Vec<u8>, NodeProblem> {
        cbor::encode(self, MAX_ENCODED)
            .map_err(|error| NodeProblem::failed(format!("cannot save the list of files: {error}")))
    }

    pub(super) fn at(&self, path: &str) -> &[Mark] {
        self.0.get(&fold(path)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Mark> {
        self.0.values().flatten()
    }

    pub(super) fn list_paths(&self) -> impl Iterator<Item = &str> {
        self.iter().map(|mark| mark.path.as_str())
    }

    pub(super) fn add(&mut self, mark: Mark) {
        let marks = self.0.entry(fold(&mark.path)).or_default();
        marks.retain(|other| other.path != mark.path || other.root != mark.root);
        marks.push(mark);
    }

    /// Makes `mark` the only one of its path.
    pub(super) fn replace(&mut self, mark: Mark) {
        let marks = self.0.entry(fold(&mark.path)).or_default();
        marks.retain(|other| other.path != mark.path);
        marks.push(mark);
    }

    /// Makes the follower read this file again.
    pub(super) fn distrust(&mut self, path: &str) {
        self.0.get_mut(&fold(path)).into_iter().flatten().for_each(|mark| mark.stamp = None);
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&Mark) -> bool) {
        self.0.retain(|_, marks| {
            marks.retain(&mut keeps);
            !marks.is_empty()
        });
    }
}
