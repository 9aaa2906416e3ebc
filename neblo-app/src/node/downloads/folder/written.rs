//! The files that a followed link has written. All other files in its folder belong to the user.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{
    formats::{cbor, names::fold},
    problem::NodeProblem,
    storage::content::{Root, Stamp},
};

/// Longest encoding. It holds the largest folder several times, with the files that its publisher has deleted since.
const MAX_ENCODED: usize = 512 << 20;

/// A content that the follower has put at a path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Begins with the name of the followed file or folder. That of an empty folder ends in a slash.
    #[serde(rename = "p")]
    pub(super) path: String,
    #[serde(rename = "r", with = "crate::formats::cbor::byte_array")]
    pub(super) root: Root,
    /// While the file has this stamp, nobody needs to read it. `None` if it may not be there yet.
    #[serde(rename = "s")]
    pub(super) stamp: Option<Stamp>,
    /// Release 0.2.2 saved none.
    #[serde(rename = "t", default)]
    pub(super) state: Option<State>,
}

/// Tells a file that the user has removed from one that a crash has kept from its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum State {
    /// The follower is about to write or move it. If it is missing, it is fetched.
    #[serde(rename = "c")]
    Changing,
    #[serde(rename = "p")]
    Placed,
    /// The user has removed it, and has heard that it stays away.
    #[serde(rename = "r")]
    Removed,
}

impl Mark {
    pub(super) fn new(path: String, root: Root, state: State) -> Self {
        Self { path, root, stamp: None, state: Some(state) }
    }

    /// Whether only the user can have taken it away.
    pub(super) fn was_placed(&self) -> bool {
        self.state.map_or(self.stamp.is_some(), |state| state != State::Changing)
    }

    /// Whether its file or folder is there. `base` is the folder above the followed one. Blocks on the disk.
    pub(super) fn exists(&self, base: &Path) -> bool {
        let path = base.join(&self.path);
        if self.path.ends_with('/') { path.is_dir() } else { path.symlink_metadata().is_ok_and(|it| it.is_file()) }
    }
}

/// The marks by [folded](fold) path, because a disk may show one file under several spellings. While a file is replaced, it has two.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in super::super) struct Written(BTreeMap<String, Vec<Mark>>);

impl Written {
    /// Takes over files that an earlier download has written.
    pub(in super::super) fn adopt(files: impl IntoIterator<Item = (String, Root)>) -> Self {
        let mut written = Self::default();
        files.into_iter().for_each(|(path, root)| written.add(Mark::new(path, root, State::Placed)));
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

    /// Lets the next version bring back all that the user has removed. Returns whether there is any. Blocks on the disk.
    pub(in super::super) fn restore_removed(&mut self, base: &Path) -> bool {
        let removed = self.iter_mut().filter(|mark| mark.was_placed() && !mark.exists(base));
        removed.map(|mark| mark.state = Some(State::Changing)).count() > 0
    }

    /// Gives the followed file or folder another name.
    pub(in super::super) fn rename(self, old: &str, new: &str) -> Self {
        let mut renamed = Self::default();
        for mark in self.0.into_values().flatten() {
            let rest = mark.path.strip_prefix(old).filter(|rest| rest.is_empty() || rest.starts_with('/'));
            renamed.add(Mark { path: rest.map_or(mark.path.clone(), |rest| format!("{new}{rest}")), ..mark });
        }
        renamed
    }

    /// Lists the marks of what the follower has once put at exactly this path.
    pub(super) fn list_placed<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Mark> {
        self.at(path).iter().filter(move |mark| mark.path == path && mark.was_placed())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Mark> {
        self.0.values_mut().flatten()
    }

    pub(super) fn at(&self, path: &str) -> &[Mark] {
        self.0.get(&fold(path)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Mark> {
        self.0.values().flatten()
    }

    pub(super) fn list_paths(&self) -> impl Iterator<Item = &str> {
        self.iter().filter(|mark| mark.state != Some(State::Removed)).map(|mark| mark.path.as_str())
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

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&mut Mark) -> bool) {
        self.0.retain(|_, marks| {
            marks.retain_mut(&mut keeps);
            !marks.is_empty()
        });
    }
}
